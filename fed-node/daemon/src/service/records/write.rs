//! Converts write requests to commands, and their results to replies.

use fed_core::command::{Command, Reply};
use fed_core::ids::{DeviceId, InvalidId, Number, UserId};
use fed_core::records::setting;
use fed_node_base::records::convert::{self, BadRequest};
use fed_node_base::records::settings_write::{delete_setting, put_setting};
use fed_proto::client as pb;

use crate::service::ServiceError;
use crate::service::error::refused;

const DEFAULT_RING_TIMEOUT_S: u32 = 30;

/// The command for one change.
pub(crate) fn command(change: pb::Change) -> Result<Command, BadRequest> {
    use pb::change::What;
    match change.what.ok_or(BadRequest::Missing("change"))? {
        What::PutUser(request) => put_user(request),
        What::DeleteUser(request) => delete_user(request),
        What::PutDevice(request) => put_device(request),
        What::DeleteDevice(request) => delete_device(request),
        What::PutSetting(request) => put_setting(request),
        What::DeleteSetting(request) => delete_setting(request),
    }
}

/// Several commands as one, that is done whole or not at all.
pub(crate) fn together(mut commands: Vec<Command>) -> Command {
    match (commands.len(), commands.pop()) {
        (1, Some(only)) => only,
        (_, last) => {
            commands.extend(last);
            Command::Batch(commands)
        }
    }
}

pub(crate) fn put_user(request: pb::PutUserRequest) -> Result<Command, BadRequest> {
    let mut user = request.user.ok_or(BadRequest::Missing("user"))?;
    if user.ring_timeout_s == 0 {
        user.ring_timeout_s = DEFAULT_RING_TIMEOUT_S;
    }
    let user = convert::user(user)?;
    Ok(Command::PutUser {
        user,
        expect: convert::expect(request.expect),
    })
}

pub(crate) fn delete_user(request: pb::DeleteRequest) -> Result<Command, BadRequest> {
    let id: UserId = parse("user", &request.id)?;
    Ok(Command::DeleteUser {
        id,
        expect: convert::expect(request.expect),
    })
}

pub(crate) fn put_device(request: pb::PutDeviceRequest) -> Result<Command, BadRequest> {
    let mut device = request.device.ok_or(BadRequest::Missing("device"))?;
    device.max_contacts = device.max_contacts.max(1);
    // Validation needs a realm. The federation's is filled in later, from the map.
    let omits_realm = device.realm.is_empty();
    if omits_realm {
        setting::DEFAULT_REALM.clone_into(&mut device.realm);
    }
    let mut device = convert::device(device)?;
    if omits_realm {
        device.credentials.realm.clear();
    }
    Ok(Command::PutDevice {
        device,
        expect: convert::expect(request.expect),
    })
}

pub(crate) fn delete_device(request: pb::DeleteRequest) -> Result<Command, BadRequest> {
    let id: DeviceId = parse("device", &request.id)?;
    Ok(Command::DeleteDevice {
        id,
        expect: convert::expect(request.expect),
    })
}

pub(crate) fn parse<T: std::str::FromStr<Err = InvalidId>>(what: &str, id: &str) -> Result<T, BadRequest> {
    id.parse().map_err(|why| BadRequest::field(what, "id", why))
}

/// Checks a text that may name a user, a device or a number: those of numbers are the widest names there are.
pub(crate) fn name(asked: &str) -> Result<(), BadRequest> {
    let checked = asked.parse::<Number>();
    checked
        .map(drop)
        .map_err(|InvalidId { value, rule, .. }| BadRequest::Name {
            value,
            what: "user, device or number",
            rule,
        })
}

/// Checks a text that may name a node.
pub(crate) fn node_name(asked: &str) -> Result<(), BadRequest> {
    let fine =
        (1..=40).contains(&asked.len()) && asked.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c));
    if fine {
        return Ok(());
    }
    Err(BadRequest::Name {
        value: asked.chars().take(40).flat_map(char::escape_default).collect(),
        what: "node",
        rule: "use its name, of 1 to 40 of A-Z a-z 0-9 . _ -, or its id; `fed-node node list` shows both",
    })
}

/// The reply to one command, or its refusal as an error.
pub(crate) fn reply(reply: &Reply, revision: u64) -> Result<pb::WriteReply, ServiceError> {
    match reply {
        Reply::Refused(refusal) => Err(refused(refusal)),
        Reply::BindingRefused { .. } => Err(ServiceError::internal("unexpected binding reply to a write")),
        Reply::Done { .. } | Reply::SessionOpened { .. } | Reply::Bound { .. } | Reply::Batch(_) => {
            Ok(pb::WriteReply { revision })
        }
    }
}

/// The reply to one of many commands.
pub(crate) fn result(reply: &Reply, revision: u64) -> pb::WriteResult {
    match reply {
        Reply::Refused(refusal) => pb::WriteResult {
            revision: 0,
            refusal: refusal.to_string(),
        },
        _ => pb::WriteResult {
            revision,
            refusal: String::new(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, value: &str) -> Result<Command, BadRequest> {
        put_setting(pb::PutSettingRequest {
            key: key.to_owned(),
            value: value.to_owned(),
            expect: None,
        })
    }

    #[test]
    fn a_misspelt_setting_is_refused_with_the_right_name() {
        let request = pb::PutSettingRequest {
            key: "relm".to_owned(),
            value: "x".to_owned(),
            expect: None,
        };
        assert!(
            put_setting(request)
                .unwrap_err()
                .to_string()
                .contains("did you mean \"realm\"")
        );
        let note = |key: &str| pb::PutSettingRequest {
            key: key.to_owned(),
            value: "x".to_owned(),
            expect: None,
        };
        assert!(put_setting(note("x-site-contact")).is_ok());
        let turned = pb::PutSettingRequest {
            value: "call \u{202e}1001".to_owned(),
            ..note("x-site-contact")
        };
        let turned = put_setting(turned).unwrap_err().to_string();
        assert!(turned.contains("U+202A") && !turned.contains('\u{202e}'), "{turned}");
        let unmarked = put_setting(note("site-contact")).unwrap_err().to_string();
        assert!(unmarked.contains("begin with x-"), "{unmarked}");
        let bad_realm = pb::PutSettingRequest {
            key: "realm".to_owned(),
            value: "a;b".to_owned(),
            expect: None,
        };
        assert!(put_setting(bad_realm).unwrap_err().to_string().contains("SIP realm"));
    }

    #[test]
    fn an_unknown_locate_mode_is_refused() {
        let set = |value: &str| put("locate", value);
        for fine in ["redirect", "ask"] {
            assert!(set(fine).is_ok(), "{fine}");
        }
        for wrong in ["", "asked", "Ask", "no"] {
            let told = set(wrong).unwrap_err().to_string();
            assert!(told.contains("use direct, redirect or ask"), "{wrong}: {told}");
        }
    }

    #[test]
    fn the_context_for_the_world_outside_is_one_of_the_administrators_own() {
        let set = |value: &str| put("outside_context", value);
        assert!(set("from-internal").is_ok());
        for wrong in ["", "fed-users", "Fed-Outside", "a,b", "a&b", "a b"] {
            assert!(set(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn codecs_between_servers_are_names_separated_by_commas() {
        let set = |value: &str| put("trunk_codecs", value);
        for fine in ["g729,alaw", "opus", "alaw,h264"] {
            assert!(set(fine).is_ok(), "{fine}");
        }
        for (wrong, why) in [
            ("", "such as g729,alaw"),
            ("g729, alaw", "such as g729,alaw"),
            ("alaw,,ulaw", "such as g729,alaw"),
            ("alaw,foo", "Asterisk has no codec foo"),
            ("!all,alaw", "Asterisk has no codec !all"),
            ("alaw,alaw", "alaw is listed twice"),
            ("h264", "an audio codec"),
        ] {
            let told = set(wrong).unwrap_err().to_string();
            assert!(told.contains(why), "{wrong}: {told}");
        }
    }

    #[test]
    fn phones_do_not_call_in_the_context_of_calls_between_servers() {
        let set = |value: &str| put("dialplan_context", value);
        for taken in ["fed-trunk", "fed-ask", "Fed-Trunk"] {
            let told = set(taken).unwrap_err().to_string();
            assert!(told.contains("fed-users"), "{taken}: {told}");
        }
        for fine in ["fed-users", "internal"] {
            assert!(set(fine).is_ok(), "{fine}");
        }
    }

    #[test]
    fn other_sip_software_is_named_by_addresses_networks_and_names_that_are_some() {
        let set = |value: &str| put("sip_peers", value);
        let list = |first: &str, rest: u32| {
            let networks = (1..=rest).map(|n| format!(",{n}.0.0.0/8"));
            format!("{first}{}", networks.collect::<String>())
        };
        // Everything in pieces, one network too much, and the most there may be, with some of it twice.
        let (halves, seventeen, sixteen) = (list("0.0.0.0/8", 255), list("0.0.0.0/8", 16), list("10.0.0.0/9", 16));
        for fine in [
            "",
            &sixteen,
            "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,100.64.0.0/10,fd00::/16",
            "192.0.2.7",
            "192.0.2.0/24, 2001:db8::/32",
            "2001:db8::7",
            "pbx.example.com",
            "192.0.2.7:5060",
            "10.0.0.1/8",
        ] {
            assert!(set(fine).is_ok(), "{fine}");
        }
        for (wrong, why) in [
            ("0.0.0.0/0", "0.0.0.0/0 matches every address"),
            ("192.0.2.7,::/0", "::/0 matches every address"),
            ("0.0.0.0/1,128.0.0.0/1", "0.0.0.0/1 is too wide"),
            ("10.0.0.0/7", "10.0.0.0/7 is too wide"),
            ("2000::/15", "2000::/15 is too wide"),
            ("::ffff:0:0/96", "::ffff:0:0/96 covers IPv4"),
            (&halves, "together these networks are so wide"),
            (&seventeen, "together these networks are so wide"),
            ("10.0.0.0/99", "10.0.0.0/99 is not a valid network"),
            ("10.0.0.0/", "is not a valid network"),
            ("pbx.example.com/24", "is not a valid network"),
            ("999.1.1.1", "999.1.1.1 is not a valid IPv4 address"),
            ("10.1", "10.1 is not a valid IPv4 address"),
            ("192.0.2.7,,192.0.2.8", "an empty entry"),
        ] {
            let told = set(wrong).unwrap_err().to_string();
            assert!(told.contains(why), "{wrong}: {told}");
        }
    }
}
