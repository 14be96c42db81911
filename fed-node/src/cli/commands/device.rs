//! `device add|set|show|list|remove`.

use fed_core::kinds::{Body, DeviceOptions, Iax2Secret, Kind, Schema};
use fed_node_admin::client::device_options::StoredOptions;
use fed_node_admin::client::reads::{all_devices, realm};
use fed_node_admin::client::{Api, Client, records};
use fed_node_base::config::Secret;
use fed_node_base::records::reserved;
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;
use pb::change::What;

use super::edit;
use crate::cli::args::{DeviceAddArgs, DeviceCommand, DeviceFields, DeviceSetArgs, PasswordArgs};
use crate::cli::change::{Intent, change, change_with_records};
use crate::cli::output::print;
use crate::cli::password;
use crate::cli::views::{DeviceView, Devices};

const IAX2: &str = "iax2";

pub(super) async fn device(client: &Client, command: DeviceCommand, intent: Intent) -> Outcome {
    let output = intent.output;
    match command {
        DeviceCommand::Add(args) => add(client, args, intent).await,
        DeviceCommand::Set(args) => set(client, args, intent).await,
        DeviceCommand::Show { id } => {
            let get = |mut api: Api, consistency| {
                let request = pb::GetRequest {
                    id: id.clone(),
                    consistency,
                    with_credentials: false,
                };
                async move { api.get_device(request).await }
            };
            print(output, &view(client, client.read(get).await?).await?)
        }
        DeviceCommand::List { user } => {
            let devices = all_devices(client, user.as_deref().unwrap_or_default(), false).await?;
            let options = match user {
                Some(_) => {
                    let ids = devices.iter().filter_map(|record| record.device.as_ref());
                    let each = ids.map(|device| StoredOptions::of(client, &device.id));
                    StoredOptions::merged(futures::future::try_join_all(each).await?)
                }
                None => StoredOptions::all(client).await?,
            };
            let views = devices
                .into_iter()
                .map(|record| DeviceView::from(record).with_options(&options));
            print(output, &Devices(views.collect()))
        }
        DeviceCommand::Remove { id } => {
            intent.confirm(&format!("Remove device {id} with its password and registrations?"))?;
            let done = format!("device {id} removed");
            let delete = What::DeleteDevice(pb::DeleteRequest { id, expect: None });
            change(client, intent, vec![delete], done).await
        }
    }
}

/// A device with its options.
pub(super) async fn view(client: &Client, record: pb::DeviceRecord) -> Outcome<DeviceView> {
    let view = DeviceView::from(record);
    let options = StoredOptions::of(client, view.id()).await?;
    Ok(view.with_options(&options))
}

async fn add(client: &Client, args: DeviceAddArgs, intent: Intent) -> Outcome {
    let (put, options) = create(client, &args.id, &args.user, args.fields, &args.password).await?;
    let done = format!("device {} added to user {}", args.id, args.user);
    change_with_records(client, intent, vec![put], options, done).await
}

/// The writes that create a device. Names are validated before the password is asked for.
pub(super) async fn create(
    client: &Client,
    id: &str,
    user: &str,
    fields: DeviceFields,
    password: &PasswordArgs,
) -> Outcome<(What, Vec<pb::record_write::What>)> {
    fed_core::ids::DeviceId::new(id).map_err(Failure::usage)?;
    reserved::new_device(id).map_err(Failure::usage)?;
    let options = DeviceOptions::new(fields.profile.as_deref(), fields.auth_name.as_deref());
    let mut writes = Vec::from_iter(StoredOptions::default().put(id, &options)?);
    let mut device = edit::new_device(id, user);
    edit::device(&mut device, fields);
    let secret = password::read(password, id)?;
    set_digest(client, &mut device, &options, &secret).await?;
    if device.technology == IAX2 {
        writes.push(put_iax2_secret(id, &secret, None)?);
    }
    let put = What::PutDevice(pb::PutDeviceRequest {
        device: Some(device),
        expect: Some(pb::Expect {
            what: Some(pb::expect::What::Absent(true)),
        }),
    });
    Ok((put, writes))
}

fn put_iax2_secret(id: &str, secret: &Secret, revision: Option<u64>) -> Outcome<pb::record_write::What> {
    let body = Body::from_iter([("secret".to_owned(), secret.reveal().into())]);
    records::put(Schema::of::<Iax2Secret>(), id, &body, revision)
}

/// Stores the new password of an IAX2 device, or deletes that of a device that no longer is one.
async fn update_iax2_secret(
    client: &Client,
    device: &pb::Device,
    secret: Option<&Secret>,
) -> Outcome<Option<pb::record_write::What>> {
    let revision = match records::get(client, Schema::of::<Iax2Secret>(), &device.id).await {
        Ok(stored) => Some(stored.revision),
        Err(failure) if failure.exit == Exit::NotFound => None,
        Err(failure) => return Err(failure),
    };
    if device.technology == IAX2 {
        return secret
            .map(|secret| put_iax2_secret(&device.id, secret, revision))
            .transpose();
    }
    let (kind, id) = (Iax2Secret::NAME.to_owned(), device.id.clone());
    Ok(revision.map(|_| pb::record_write::What::Delete(pb::DeleteRecordRequest { kind, id, expect: None })))
}

/// Computes the digest here, so that the password of a SIP device never leaves this process.
async fn set_digest(client: &Client, device: &mut pb::Device, options: &DeviceOptions, secret: &Secret) -> Outcome {
    device.realm = realm(client).await?;
    device.md5_ha1 = password::ha1(options.auth_name_or(&device.id), &device.realm, secret);
    Ok(())
}

async fn set(client: &Client, args: DeviceSetArgs, intent: Intent) -> Outcome {
    if args.fields == DeviceFields::default() && args.user.is_none() && args.password == PasswordArgs::default() {
        return Err(edit::nothing_named(&["device", "set"]));
    }
    let request = pb::GetRequest {
        id: args.id.clone(),
        ..pb::GetRequest::default()
    };
    let read = |mut api: Api| async move { api.get_device(request).await };
    let record = client.read_to_change(read).await?;
    let revision = record.stamp.unwrap_or_default().modified;
    let mut device = record.device.unwrap_or_default();
    let id = args.id.as_str();
    let stored = StoredOptions::of(client, id).await?;
    let options = stored.edited(id, args.fields.profile.as_deref(), args.fields.auth_name.as_deref());
    let mut writes = Vec::from_iter(stored.put(id, &options)?);
    let was_iax2 = device.technology == IAX2;
    edit::device(&mut device, args.fields);
    if let Some(owner) = args.user {
        device.user = owner;
    }
    let mut secret = password::read_given(&args.password)?;
    if secret.is_none() && options.auth_name_or(id) != stored.get(id).auth_name_or(id) {
        talk!("the digest depends on the authentication name, so changing the name needs the password");
        secret = Some(password::read(&args.password, id)?);
    }
    if secret.is_none() && device.technology == IAX2 && !was_iax2 {
        talk!("IAX2 cannot use the stored digest, so this change needs the password");
        secret = Some(password::read(&args.password, id)?);
    }
    if was_iax2 || device.technology == IAX2 {
        writes.extend(update_iax2_secret(client, &device, secret.as_ref()).await?);
    }
    if let Some(secret) = secret {
        set_digest(client, &mut device, &options, &secret).await?;
    }
    let expect = Some(pb::Expect {
        what: Some(pb::expect::What::Revision(revision)),
    });
    let put = What::PutDevice(pb::PutDeviceRequest {
        device: Some(device),
        expect,
    });
    let done = format!("device {id} changed");
    change_with_records(client, intent, vec![put], writes, done).await
}
