//! Translates the options of PJSIP, `chan_sip` and FreePBX to a profile and a list of codecs.

use std::collections::BTreeMap;

use fed_core::kinds::{Kind, Profile};
use fed_core::records::CODECS;
use fed_node_base::records::fields::flag;

use super::Notes;

/// Lower-case names and values, in the order in which Asterisk applies them.
pub(super) type Raw = Vec<(String, String)>;

#[derive(Default)]
pub(super) struct Translated {
    pub(super) codecs: String,
    pub(super) webrtc: bool,
    pub(super) profile: Option<usize>,
    pub(super) error: Option<String>,
}

/// Foreign names of PJSIP options.
const RENAMED: &[(&str, &str)] = &[
    ("allowsubscribe", "allow_subscribe"),
    ("allowtransfer", "allow_transfer"),
    ("avpf", "use_avpf"),
    ("busylevel", "device_state_busy_at"),
    ("callgroup", "call_group"),
    ("canreinvite", "direct_media"),
    ("codecs", "allow"),
    ("contactacl", "contact_acl"),
    ("contactdeny", "contact_deny"),
    ("contactpermit", "contact_permit"),
    ("directmedia", "direct_media"),
    ("dtmfmode", "dtmf_mode"),
    ("fromdomain", "from_domain"),
    ("icesupport", "ice_support"),
    ("maximum_expiration", "aor.maximum_expiration"),
    ("minimum_expiration", "aor.minimum_expiration"),
    ("mohsuggest", "moh_suggest"),
    ("namedcallgroup", "named_call_group"),
    ("namedpickupgroup", "named_pickup_group"),
    ("pickupgroup", "pickup_group"),
    ("qualifyfreq", "aor.qualify_frequency"),
    ("rtpholdtimeout", "rtp_timeout_hold"),
    ("rtpkeepalive", "rtp_keepalive"),
    ("rtptimeout", "rtp_timeout"),
    ("sendrpid", "send_rpid"),
    ("setvar", "set_var"),
    ("subscribecontext", "subscribe_context"),
    ("tonezone", "tone_zone"),
    ("trustrpid", "trust_id_inbound"),
    ("vmexten", "voicemail_extension"),
];

/// These name an object or address of one server, while a profile applies on all.
const LOCAL: [&str; 3] = ["transport", "media_address", "outbound_auth"];
/// Dropping one of these would lift a restriction.
const RESTRICTIONS: [&str; 8] = [
    "context",
    "acl",
    "deny",
    "permit",
    "contact_acl",
    "contact_deny",
    "contact_permit",
    "media_encryption",
];
const DROPPED: &str = "not imported, options";
const MAX_DEVICE_CODECS: usize = 16;

/// Appends the resulting profile, if any, to `profiles`.
pub(super) fn translate(raw: &Raw, profiles: &mut Vec<Profile>, notes: &mut Notes) -> Translated {
    let mut result = Translated::default();
    let (mut options, mut codecs) = (BTreeMap::<String, String>::new(), Vec::new());
    for (name, value) in raw {
        let (name, value) = pjsip_form(name, value);
        match name {
            "allow" | "disallow" => apply_codecs(&mut codecs, name == "allow", value, notes),
            "webrtc" => result.webrtc = flag(value) == Some(true),
            "aor.remove_existing" | "aor.support_path" if flag(value) == Some(true) => {}
            "deny" | "permit" | "contact_deny" | "contact_permit" => add_rules(&mut options, name, value),
            "cidr" => {
                add_rules(&mut options, "deny", "0.0.0.0/0,::/0");
                add_rules(&mut options, "permit", value);
            }
            // A device without a context would get the federation's, which might allow more.
            _ if value.is_empty() && name != "context" => drop(options.remove(name)),
            "set_var" => append(&mut options, name, ';', value),
            "acl" | "contact_acl" => append(&mut options, name, ',', value),
            _ => drop(options.insert(name.to_owned(), value.to_owned())),
        }
    }
    match codecs.len() {
        ..=MAX_DEVICE_CODECS => result.codecs = codecs.join(" "),
        // Not every Asterisk knows every name.
        all if all == CODECS.len() => drop(options.insert("allow".to_owned(), "all".to_owned())),
        _ => notes.add(DROPPED, "allow"),
    }
    let mut profile = Profile::default();
    for (name, value) in options {
        match valid_spelling(&name, &value) {
            Some(value) if !LOCAL.contains(&name.as_str()) => drop(profile.options.insert(name, value)),
            _ if RESTRICTIONS.contains(&name.as_str()) => {
                result.error = Some(format!(
                    "a profile cannot hold this value of {name}: correct or remove it"
                ));
            }
            // What precedes the `=` of a mistyped line may be part of a password.
            _ => notes.add(DROPPED, name.split([' ', '\t', ':']).next().unwrap_or_default()),
        }
    }
    // FreePBX exports no certificate, and DTLS does not work without one.
    if profile
        .options
        .get("media_encryption")
        .is_some_and(|value| value == "dtls")
        && !profile.options.contains_key("dtls_cert_file")
    {
        profile
            .options
            .insert("dtls_auto_generate_cert".to_owned(), "yes".to_owned());
    }
    if profile.validate().is_err() {
        result.error = Some("a minimum expiry or session timer exceeds its maximum".to_owned());
    }
    if !profile.options.is_empty() {
        result.profile = Some(profiles.len());
        profiles.push(profile);
    }
    result
}

fn pjsip_form<'a>(name: &'a str, value: &'a str) -> (&'a str, &'a str) {
    match (name, value.to_ascii_lowercase().as_str()) {
        ("dtmfmode", "rfc2833") => ("dtmf_mode", "rfc4733"),
        ("dtmfmode", "shortinfo") => ("dtmf_mode", "info"),
        ("sendrpid", "pai") => ("send_pai", "yes"),
        ("sendrpid", "rpid" | "both") => ("send_rpid", "yes"),
        ("encryption", _) => (
            "media_encryption",
            if flag(value) == Some(true) { "sdes" } else { "no" },
        ),
        _ => (
            RENAMED
                .iter()
                .find(|(foreign, _)| *foreign == name)
                .map_or(name, |(_, ours)| ours),
            value,
        ),
    }
}

/// Asterisk accepts more spellings than profiles do.
fn valid_spelling(name: &str, value: &str) -> Option<String> {
    let spellings = [value.to_owned(), value.replace(", ", ","), value.to_ascii_lowercase()];
    let boolean = flag(value).map(|on| if on { "yes" } else { "no" }.to_owned());
    spellings
        .into_iter()
        .chain(boolean)
        .find(|value| Profile::from_iter([(name, value.as_str())]).validate().is_ok())
}

fn append(options: &mut BTreeMap<String, String>, name: &str, separator: char, value: &str) {
    let list = options.entry(name.to_owned()).or_default();
    if !list.is_empty() {
        list.push(separator);
    }
    list.push_str(value);
}

/// The last matching rule of an ACL wins, and a profile applies `deny` before `permit`. A `deny` that follows a
/// `permit` therefore becomes a negated `permit`.
fn add_rules(options: &mut BTreeMap<String, String>, name: &str, value: &str) {
    let permit = name.replace("deny", "permit");
    for rule in value.split([',', '&']).map(str::trim).filter(|rule| !rule.is_empty()) {
        if name != permit && options.contains_key(&permit) {
            append(options, &permit, ',', format!("!{rule}").trim_start_matches("!!"));
        } else {
            append(options, name, ',', rule);
        }
    }
}

fn apply_codecs(codecs: &mut Vec<&'static str>, allow: bool, list: &str, notes: &mut Notes) {
    for word in list
        .to_ascii_lowercase()
        .split([',', '|', '&', ';', ' '])
        .filter(|word| !word.is_empty())
    {
        // `ulaw:20` also sets the packet time.
        let name = word.trim_start_matches('!').split(':').next().unwrap_or_default();
        if name != "all" && !CODECS.contains(&name) {
            notes.add("not imported, codecs", name);
        }
        for codec in CODECS.iter().filter(|codec| name == "all" || name == **codec) {
            if allow == word.starts_with('!') {
                codecs.retain(|listed| listed != codec);
            } else if !codecs.contains(codec) {
                codecs.push(codec);
            }
        }
    }
}
