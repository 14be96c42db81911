//! Reads the peers of `sip.conf` and `users.conf` by the rules of `chan_sip`.

use fed_ari::stanzas::{ConfigFile, ConfigObject};
use fed_node_base::records::fields::flag;

use super::super::row::Row;
use super::asterisk::{NoPhone, OPEN, Phone, TRUNK, raw};
use super::options::Raw;

/// Options of `[general]` in `sip.conf` that are defaults for peers. In `users.conf`, all are.
const PEER_DEFAULTS: &str = "context disallow allow dtmfmode language directmedia canreinvite subscribecontext \
    allowtransfer sendrpid trustrpid rtptimeout rtpholdtimeout rtpkeepalive tos_audio tos_video contactdeny \
    contactpermit contactacl dtlsenable";
/// What `allow` adds to.
const DEFAULT_CODECS: &str = "ulaw,alaw,gsm,h263";
/// Options that the transport `webrtc` stands for.
const OF_WEBRTC: [&str; 6] = ["transport", "avpf", "force_avp", "icesupport", "rtcp_mux", "dtlsverify"];

/// What applies to all peers of a file.
pub(super) struct Peers<'a> {
    defaults: Raw,
    realm: &'a str,
    is_users_conf: bool,
}

impl<'a> Peers<'a> {
    pub(super) fn new(file: &ConfigFile, name: &str, realm: &'a str) -> Self {
        let is_users_conf = name.rsplit('/').next() == Some("users.conf")
            || !name.ends_with("sip.conf") && file.objects().any(|object| object.option("hassip").is_some());
        let general = file.objects().filter(|object| is_general(*object));
        let mut defaults: Raw = general.flat_map(|object| raw(object, "")).collect();
        defaults.retain(|(name, _)| is_users_conf || PEER_DEFAULTS.split(' ').any(|default| default == name));
        Self {
            defaults,
            realm,
            is_users_conf,
        }
    }

    /// Whether a section of this type describes a peer.
    pub(super) fn includes(&self, kind: &str, section: ConfigObject<'_>) -> bool {
        match self.is_users_conf {
            true => !is_general(section),
            false => ["friend", "peer", "user"].contains(&kind),
        }
    }

    /// `chan_sip` authenticates a registering peer by its section name, whatever `defaultuser` says.
    pub(super) fn phone(&self, peer: ConfigObject<'_>) -> Phone {
        let mut options = [self.defaults.clone(), raw(peer, "")].concat();
        if self.is_users_conf && !is_on(&options, "hassip") {
            return Err(NoPhone::Skipped("not imported, users without hassip"));
        }
        if !value(&options, "host").is_some_and(|host| host.eq_ignore_ascii_case("dynamic")) {
            return Err(TRUNK);
        }
        let mut row = Row {
            device: peer.name().to_owned(),
            realm: self.realm.to_owned(),
            ..Row::default()
        };
        match value(&options, "md5secret") {
            Some(digest) => row.md5_ha1 = digest.to_owned(),
            None => row.password = value(&options, "secret").ok_or(OPEN)?.to_owned(),
        }
        if is_on(&options, "hasvoicemail") && value(&options, "mailbox").is_none() {
            options.push(("mailbox".to_owned(), row.device.clone()));
        }
        add_default_codecs(&mut options);
        translate_dtls(&mut options);
        Ok((row, options))
    }
}

fn is_general(section: ConfigObject<'_>) -> bool {
    section.name().eq_ignore_ascii_case("general")
}

/// The last value of an option, unless it is empty.
fn value<'o>(options: &'o Raw, name: &str) -> Option<&'o str> {
    let (_, value) = options.iter().rfind(|(other, _)| other == name)?;
    Some(value.as_str()).filter(|value| !value.is_empty())
}

fn is_on(options: &Raw, name: &str) -> bool {
    value(options, name).and_then(flag) == Some(true)
}

/// `allow` and `disallow` change the default codecs. A peer without either gets those of the federation.
pub(super) fn add_default_codecs(options: &mut Raw) {
    if value(options, "allow").or(value(options, "disallow")).is_some() {
        options.insert(0, ("allow".to_owned(), DEFAULT_CODECS.to_owned()));
    }
}

/// With `dtlsenable`, `encryption` means DTLS and not SDES. Over a WebSocket, or with ICE and AVPF, that is WebRTC.
fn translate_dtls(options: &mut Raw) {
    if !is_on(options, "dtlsenable") {
        return options.retain(|(name, _)| name != "dtlsenable");
    }
    let is_webrtc = value(options, "transport").is_some_and(|transports| transports.contains("ws"))
        || is_on(options, "avpf") && is_on(options, "icesupport");
    options.retain(|(name, _)| {
        !(["encryption", "dtlsenable", "dtlssetup"].contains(&name.as_str())
            || is_webrtc && OF_WEBRTC.contains(&name.as_str()))
    });
    let (name, value) = if is_webrtc {
        ("webrtc", "yes")
    } else {
        ("media_encryption", "dtls")
    };
    options.push((name.to_owned(), value.to_owned()));
}
