//! Validates the requests that write a setting.

use fed_core::command::Command;
use fed_core::records::{SettingValue, setting};
use fed_core::sealing::is_sealed;
use fed_proto::client as pb;

use super::convert::{self, BadRequest};
use super::settings;
use super::sql_settings::{MEMORY_MB, RETENTION_DAYS};

/// Keys that the federation does not read are notes of the administrator's, marked as such: a slip of the hand is none.
pub fn put_setting(request: pb::PutSettingRequest) -> Result<Command, BadRequest> {
    own(&request.key)?;
    if is_sealed(&request.value) {
        let why = "the value looks sealed, and only nodes may seal values".to_owned();
        return Err(BadRequest::field(
            format!("setting {}", request.key.escape_debug()),
            "value",
            why,
        ));
    }
    if settings::known(&request.key).is_none() && !request.key.starts_with(settings::NOTE) {
        let why = match settings::nearest(&request.key) {
            Some(nearest) => format!("there is no such setting; did you mean {nearest:?}?"),
            None => format!(
                "there is no such setting; the settings are {}, and your own notes, which begin with {}",
                settings::names(),
                settings::NOTE
            ),
        };
        return Err(BadRequest::field(
            format!("setting {}", request.key.escape_debug()),
            "key",
            why,
        ));
    }
    // Here and not in the map, which goes on taking what it took: members of different versions must agree on what a command does.
    let value = &request.value;
    let checked = match request.key.as_str() {
        setting::REALM => settings::check_realm(value),
        setting::SIP_PEERS => settings::check_sip_peers(value),
        setting::DIALPLAN_CONTEXT => settings::check_dialplan_context(value),
        setting::LOCATE => settings::check_locate(value),
        setting::OUTSIDE_CONTEXT => settings::check_outside_context(value),
        setting::TRUNK_CODECS => settings::check_trunk_codecs(value),
        setting::TRUNK_MEDIA => fed_ari::trunk_media::check(value),
        setting::QUALIFY_FREQUENCY => settings::check_qualify_frequency(value),
        key if key == RETENTION_DAYS.key => RETENTION_DAYS.parse(value).map(drop),
        key if key == MEMORY_MB.key => MEMORY_MB.parse(value).map(drop),
        _ => Ok(()),
    };
    if let Err(why) = checked {
        return Err(BadRequest::field(format!("setting {}", request.key), "value", why));
    }
    // Here, because the map sees it sealed only: with a wrong key every call between two servers would be refused.
    if request.key == setting::CAPABILITY_KEY && !settings::is_capability_key(&request.value) {
        let why = "use 64 lower-case hexadecimal digits, for example from: openssl rand -hex 32".to_owned();
        return Err(BadRequest::field(format!("setting {}", request.key), "value", why));
    }
    let value = SettingValue::from(request.value);
    value.check(&request.key)?;
    Ok(Command::PutSetting {
        key: request.key,
        value,
        expect: convert::expect(request.expect),
    })
}

/// The key of the capabilities may be changed, never taken away: without it every call between two servers is refused.
pub fn delete_setting(request: pb::DeleteRequest) -> Result<Command, BadRequest> {
    own(&request.id)?;
    if request.id == setting::CAPABILITY_KEY {
        return Err(BadRequest::field(
            format!("setting {}", request.id),
            "key",
            "without it every call between two servers is refused; to change it, set another of 64 hexadecimal digits"
                .to_owned(),
        ));
    }
    Ok(Command::DeleteSetting {
        key: request.id,
        expect: convert::expect(request.expect),
    })
}

/// Refuses a setting that the nodes keep themselves: with another key's id in it nothing could be opened any more, with another authority's nobody
/// be believed.
fn own(key: &str) -> Result<(), BadRequest> {
    if !setting::KEPT_BY_THE_LEADER.contains(&key) {
        return Ok(());
    }
    let why = "this setting is managed by the nodes".to_owned();
    Err(BadRequest::field(format!("setting {key}"), "key", why))
}
