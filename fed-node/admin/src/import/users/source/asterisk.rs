//! Finds the phones in `pjsip.conf`, `pjsip_wizard.conf`, `sip.conf` and `users.conf`: whatever
//! registers with a password.

use std::collections::{HashMap, HashSet};

use fed_ari::stanzas::{ConfigFile, ConfigObject};
use fed_node_base::records::fields::flag;

use super::super::check::LineError;
use super::super::row::Row;
use super::chan_sip::Peers;
use super::options::Raw;
use super::phone::{assign_users, set_caller_id};
use super::{Format, Origin, Source};
use crate::sheet::{MAX_ROWS, Unreadable, config, input};

const PROVIDED: &str = "user name numbers device password transport codecs max_contacts mailbox profile auth_name";
/// Options that become columns, or only describe the file's structure.
const CONSUMED: &str = "type aor.type auth aors callerid mailboxes mailbox aor.mailboxes aor.max_contacts host secret \
    md5secret fullname cid_number regexten hint_exten accepts_auth accepts_registrations hassip hasiax hasvoicemail";
/// Sections that need no type.
const GENERAL: [&str; 3] = ["general", "global", "authentication"];

pub(super) enum NoPhone {
    Skipped(&'static str),
    Invalid(String),
}

pub(super) const TRUNK: NoPhone = NoPhone::Skipped("not imported, trunks and devices with a fixed address");
pub(super) const OPEN: NoPhone = NoPhone::Skipped("not imported, devices without a password");

/// The credentials of a phone, and its options.
pub(super) type Phone = Result<(Row, Raw), NoPhone>;

/// Whether the file has a section with a type, or only general sections.
pub(super) fn is_for_sip(file: &ConfigFile) -> bool {
    file.objects()
        .any(|object| !kind(object).is_empty() || object.option("hassip").is_some())
        || file.objects().all(|object| GENERAL.contains(&object.name()))
}

pub(super) fn read(source: &mut Source, text: &str, origin: &Origin<'_>) -> Result<(), Unreadable> {
    let file = parse(source, text, origin)?;
    source.foreign = true;
    source.columns = PROVIDED.split(' ').map(str::to_owned).collect();
    if file.runs_programs() {
        source.notes.say("not imported: the output of #exec, which is not run");
    }
    let recoded =
        origin.encoding.is_some_and(|encoding| encoding != encoding_rs::UTF_8) || source.notes.contains(input::GUESSED);
    let objects = Objects::new(&file);
    let peers = Peers::new(&file, origin.name, objects.realm);
    for object in file.objects() {
        let phone = match (kind(object).as_str(), origin.format) {
            ("endpoint", None | Some(Format::Pjsip)) => objects.endpoint(object),
            ("wizard", None | Some(Format::Wizard)) => objects.wizard(object),
            (kind, None | Some(Format::Sip)) if peers.includes(kind, object) => peers.phone(object),
            ("", _) if !GENERAL.contains(&object.name()) => {
                Err(NoPhone::Skipped("not imported, sections without a type"))
            }
            _ => continue,
        };
        let line = object
            .locations()
            .next()
            .map_or(0, |(file, line)| source.files.line(file, line));
        let invalid = |why: &str| LineError::new(line, object.name(), &format!("device {}: {why}", object.name()));
        match phone {
            Err(NoPhone::Skipped(label)) => source.notes.add(label, object.name()),
            Err(NoPhone::Invalid(why)) => source.errors.push(invalid(&why)),
            // Asterisk hashes the bytes of the file.
            Ok((row, _)) if recoded && !row.password.is_ascii() => {
                source.errors.push(invalid(
                    "the password is not ASCII and the file not UTF-8: give its MD5 digest instead",
                ));
            }
            Ok((row, raw)) => add(source, line, row, raw),
        }
        if source.entries.len() > MAX_ROWS {
            source.entries.clear();
            return Err(Unreadable::new(
                line,
                format!("the limit is {MAX_ROWS} phones: split the file"),
            ));
        }
    }
    assign_users(&mut source.entries, &mut source.notes);
    source.config = Some(file);
    Ok(())
}

fn parse(source: &mut Source, text: &str, origin: &Origin<'_>) -> Result<ConfigFile, Unreadable> {
    let parsed = config::parse(origin.name, text, origin.folder, origin.encoding);
    let (file, guessed) = parsed.map_err(|why| Unreadable::new(1, why))?;
    if guessed {
        source.notes.say(input::GUESSED);
    }
    match file.problem() {
        Some((name, line, why)) => Err(Unreadable::new(source.files.line(name, line), why)),
        None => Ok(file),
    }
}

/// Moves the options that are columns into the row.
fn add(source: &mut Source, line: u64, mut row: Row, mut raw: Raw) {
    row.user.clone_from(&row.device);
    for (name, value) in &raw {
        match name.as_str() {
            "callerid" => set_caller_id(&mut row, value),
            "fullname" => row.name.clone_from(value),
            "cid_number" => row.numbers.clone_from(value),
            "aor.max_contacts" => row.max_contacts.clone_from(value),
            "mailbox" | "mailboxes" | "aor.mailboxes" if !value.is_empty() => {
                row.mailbox = value.split([',', '&']).next().unwrap_or_default().trim().to_owned();
                if row.mailbox != *value {
                    source.notes.add("not imported, further mailboxes of", &row.device);
                }
                if row.mailbox.ends_with(crate::import::directory::ALIAS) {
                    row.mailbox.clear();
                }
                // Without a context, it would name a new mailbox of the federation instead of `app_voicemail`'s.
                if !row.mailbox.is_empty() && !row.mailbox.contains('@') {
                    row.mailbox.push_str("@default");
                }
            }
            _ => {}
        }
    }
    if let Some((_, extension)) = raw.iter().rfind(|(name, _)| name == "hint_exten" || name == "regexten") {
        row.numbers = extension.split(['@', '&']).next().unwrap_or_default().to_owned();
    }
    if row.name == "device" {
        source
            .notes
            .add("no name, because `device` is FreePBX's placeholder", &row.device);
        row.name.clear();
    }
    raw.retain(|(name, _)| !CONSUMED.split(' ').any(|consumed| consumed == name));
    // Asterisk's default. The federation's context might allow more.
    raw.insert(0, ("context".to_owned(), "default".to_owned()));
    source.add_foreign(line, row, raw);
}

/// The `type` of a section, in lower case.
pub(in super::super) fn kind(object: ConfigObject<'_>) -> String {
    object.option("type").unwrap_or_default().to_ascii_lowercase()
}

/// The names in an option such as `aors`.
pub(in super::super) fn references<'a>(object: ConfigObject<'a>, option: &str) -> Vec<&'a str> {
    let names = object.option(option).unwrap_or_default().split(',');
    names.map(str::trim).filter(|name| !name.is_empty()).collect()
}

/// The SIP user of an endpoint. One that is identified by its authentication name registers under that of its aor.
pub(in super::super) fn sip_user(endpoint: ConfigObject<'_>) -> &str {
    match references(endpoint, "aors")[..] {
        [aor] if references(endpoint, "identify_by").contains(&"auth_username") => aor,
        _ => endpoint.name(),
    }
}

pub(super) fn raw(object: ConfigObject<'_>, prefix: &str) -> Raw {
    object
        .entries()
        .map(|(name, value)| (format!("{prefix}{name}").to_ascii_lowercase(), value.to_owned()))
        .collect()
}

fn set<'a>(object: ConfigObject<'a>, option: &str) -> Option<&'a str> {
    object.option(option).filter(|value| !value.is_empty())
}

/// What a section refers to.
struct Objects<'a> {
    by_kind_and_name: HashMap<(String, &'a str), ConfigObject<'a>>,
    /// Endpoints that are identified by address or that register elsewhere.
    trunks: HashSet<&'a str>,
    realm: &'a str,
}

impl<'a> Objects<'a> {
    fn new(file: &'a ConfigFile) -> Self {
        let mut all = Self {
            by_kind_and_name: HashMap::new(),
            trunks: HashSet::new(),
            realm: "asterisk",
        };
        for object in file.objects() {
            if object.name().eq_ignore_ascii_case("general") {
                all.realm = set(object, "realm").unwrap_or(all.realm);
            }
            all.realm = set(object, "default_realm").unwrap_or(all.realm);
            if set(object, "match").or(set(object, "server_uri")).is_some() {
                all.trunks.extend(object.option("endpoint"));
            }
            all.by_kind_and_name
                .entry((kind(object), object.name()))
                .or_insert(object);
        }
        all
    }

    fn get(&self, kind: &str, name: &'a str) -> Result<ConfigObject<'a>, NoPhone> {
        let missing = || {
            NoPhone::Invalid(format!(
                "its {kind} section is missing: import the file that includes both"
            ))
        };
        self.by_kind_and_name
            .get(&(kind.to_owned(), name))
            .copied()
            .ok_or_else(missing)
    }

    fn endpoint(&self, endpoint: ConfigObject<'a>) -> Phone {
        let (device, aors) = (sip_user(endpoint), references(endpoint, "aors"));
        if aors.is_empty() || self.trunks.contains(endpoint.name()) {
            return Err(TRUNK);
        }
        let aor = self.get("aor", aors[0])?;
        if set(aor, "contact").is_some() && set(aor, "max_contacts").is_none_or(|max| max == "0") {
            return Err(TRUNK);
        }
        let auth = match references(endpoint, "auth")[..] {
            [] => return Err(OPEN),
            [auth] if aors.len() == 1 => self.get("auth", auth)?,
            _ => return Err(NoPhone::Skipped("not imported, endpoints with several auths or aors")),
        };
        Ok((
            self.credentials(device, auth, "")?,
            [raw(aor, "aor."), raw(endpoint, "")].concat(),
        ))
    }

    fn wizard(&self, wizard: ConfigObject<'a>) -> Phone {
        let on = |option| wizard.option(option).and_then(flag) == Some(true);
        if set(wizard, "remote_hosts").is_some() || on("sends_registrations") {
            return Err(TRUNK);
        } else if !on("accepts_auth") {
            return Err(OPEN);
        }
        let options = raw(wizard, "")
            .into_iter()
            .filter(|(name, _)| !name.starts_with("inbound_auth/"));
        let options = options.map(|(name, value)| (name.replace("endpoint/", "").replace("aor/", "aor."), value));
        Ok((
            self.credentials(wizard.name(), wizard, "inbound_auth/")?,
            options.collect(),
        ))
    }

    fn credentials(&self, device: &str, auth: ConfigObject<'a>, prefix: &str) -> Result<Row, NoPhone> {
        let option = |name: &str| set(auth, &format!("{prefix}{name}"));
        let digests = format!("{prefix}password_digest");
        let digest = auth
            .values(&digests)
            .find_map(|value| value.strip_prefix("MD5:").or(value.strip_prefix("md5:")));
        let md5_only = option("auth_type").is_some_and(|kind| kind.eq_ignore_ascii_case("md5"));
        let mut row = Row {
            device: device.to_owned(),
            auth_name: option("username").unwrap_or_default().to_owned(),
            realm: option("realm")
                .filter(|realm| *realm != "*")
                .unwrap_or(self.realm)
                .to_owned(),
            ..Row::default()
        };
        match (option("password").filter(|_| !md5_only), digest.or(option("md5_cred"))) {
            (Some(password), _) => row.password = password.to_owned(),
            (None, Some(digest)) => row.md5_ha1 = digest.to_owned(),
            (None, None) => {
                return Err(NoPhone::Invalid(
                    "it has neither a password nor an MD5 digest".to_owned(),
                ));
            }
        }
        Ok(row)
    }
}
