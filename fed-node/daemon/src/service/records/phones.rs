//! Gives a phone its token and password, and keeps its device's digest in line with that password.

use fed_core::command::{Command, Expect};
use fed_core::features::phone::Phone;
use fed_core::ids::DeviceId;
use fed_core::kinds::{REDACTED, RecordCommand, Schema};
use fed_core::map::MapView;
use fed_node_base::text::random;

use super::lookup::missing;
use crate::service::error::{damaged, refused};
use crate::service::{ServiceError, ServiceResult};

const FIRST_ENROLMENT: &str = "1h";

/// Completes the put of a phone. Returns the put of its device that must accompany a new password.
pub(super) fn complete(command: &mut Command, view: &MapView<'_>, level: u32) -> ServiceResult<Option<Command>> {
    let Some((mut phone, put)) = RecordCommand::of(command).and_then(|put| Some((put.value::<Phone>()?, put))) else {
        return Ok(None);
    };
    let stored = view
        .record_body(put.schema, &put.record.id)
        .map_err(|error| damaged(&error))?;
    if stored.is_none() {
        phone.enrol.get_or_insert(FIRST_ENROLMENT.to_owned());
    }
    // Only a new phone gets these, so that an upgrade neither moves nor locks one.
    if stored.is_none() && put.schema.field("placement").is_some_and(|field| field.level <= level) {
        phone.placement.get_or_insert(Phone::AT_SITE.to_owned());
        // Some phones take only digits.
        let digits = || format!("{:012}", rand::random_range(0..10_u64.pow(12)));
        phone.admin_password.get_or_insert_with(digits);
    }
    let stored = stored.map(|stored| stored.value).unwrap_or_default();
    phone.placement = phone
        .placement
        .or_else(|| Some(stored.get("placement")?.as_str()?.to_owned()));
    let is_same_device = stored.get("device") == Some(&phone.device.as_str().into());
    // A secret that is omitted stays, because a new one would lock the phone out.
    let kept = |field| stored.contains_key(field).then(|| REDACTED.to_owned());
    phone.admin_password = phone.admin_password.or(kept("admin_password"));
    phone.url_token = phone.url_token.or(kept("url_token")).or(Some(random()));
    phone.password = phone
        .password
        .or(kept("password"))
        .filter(|password| password != REDACTED || is_same_device);
    let id = DeviceId::new(&phone.device).map_err(|why| ServiceError::invalid_argument(why.to_string()))?;
    let device = view.device(&id).map_err(|error| damaged(&error))?;
    let device = device.ok_or_else(|| missing("device", id.as_str()))?;
    if phone.password.is_none() && phone.needs_password() {
        if !is_same_device && !view.bindings_of(&id).map_err(|error| damaged(&error))?.is_empty() {
            return Err(ServiceError::failed_precondition(format!(
                "{}: a new password would lock out the phone that is registered as {id}; give its password, or a new \
                 one, with --password-file",
                put.record
            )));
        }
        phone.password = Some(random());
    }
    *command = RecordCommand::put(&put.record.id, &phone, put.expect)
        .map_err(|why| refused(&why))?
        .into();
    let Some(password) = phone.password.filter(|password| password != REDACTED) else {
        return Ok(None);
    };
    let (expect, mut device) = (Expect::Revision(device.modified), device.value);
    let options = view.device_options(&id).map_err(|error| damaged(&error))?;
    device.credentials.md5_ha1 =
        fed_client::ha1(options.auth_name_or(id.as_str()), &device.credentials.realm, &password);
    Ok(Some(Command::PutDevice { device, expect }))
}

/// Refuses a sealed command that would give a device another digest than that of its phone's password.
pub(super) fn check_digest(command: &Command, view: &MapView<'_>) -> ServiceResult<()> {
    let Command::PutDevice { device, .. } = command else {
        return Ok(());
    };
    let phone = || {
        let Some(mac) = Phone::of_device(view, &device.id)? else {
            return Ok(None);
        };
        let is_kept = view
            .device(&device.id)?
            .is_some_and(|stored| stored.value.credentials == device.credentials);
        let has_password = view
            .record_body(Schema::of::<Phone>(), &mac)?
            .is_some_and(|phone| phone.value.contains_key("password"));
        Ok((has_password && !is_kept).then_some(mac))
    };
    match phone().map_err(|error| damaged(&error))? {
        None => Ok(()),
        Some(mac) => Err(ServiceError::failed_precondition(format!(
            "device {} gets its password from its phone: `fed-node phone set {mac} --password-file FILE`",
            device.id
        ))),
    }
}
