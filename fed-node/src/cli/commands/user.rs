//! `user add|set|show|list|remove` and `where`.

use fed_core::kinds::{Class, Schema};
use fed_core::records::setting;
use fed_node_admin::client::nodes::{id_of_node, name_of_node};
use fed_node_admin::client::reads::{all_nodes, all_users, leads_somewhere, place_of};
use fed_node_admin::client::{Api, Client, records, sites};
use fed_node_base::records::{convert, reserved};
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;

use super::edit;
use crate::cli::args::{DeviceFields, Output, PasswordArgs, UserAddArgs, UserCommand, UserFields, UserSetArgs};
use crate::cli::change::{Intent, change, change_with_records};
use crate::cli::output::print;
use crate::cli::views::{RefusalView, UserDetail, UserView, Users, WhereView};

pub(super) async fn user(client: &Client, command: UserCommand, intent: Intent) -> Outcome {
    let output = intent.output;
    match command {
        UserCommand::Add(args) => add(client, args, intent).await,
        UserCommand::Set(args) => set(client, args, intent).await,
        UserCommand::Show { id } => show(client, &id, output).await,
        UserCommand::List => list(client, output).await,
        UserCommand::Remove { id } => remove(client, id, intent).await,
        UserCommand::Import(_) | UserCommand::Export => unreachable!("dispatched to the roster"),
    }
}

async fn add(client: &Client, args: UserAddArgs, intent: Intent) -> Outcome {
    if args.no_device && (args.device_fields != DeviceFields::default() || args.password != PasswordArgs::default()) {
        return Err(Failure::usage(
            "--no-device cannot be combined with a password or device options",
        ));
    }
    let preferred = preferred(client, &args.fields.preferred_nodes).await?;
    let mut user = edit::new_user(&args.id);
    edit::user(&mut user, args.fields.clone(), preferred);
    // Before a password is asked for.
    convert::user(user.clone()).map_err(Failure::usage)?;
    reserved::user(&user.id, user.numbers.iter().map(String::as_str), None).map_err(Failure::usage)?;
    let absent = Some(pb::Expect {
        what: Some(pb::expect::What::Absent(true)),
    });
    use pb::change::What;
    let mut changes = vec![What::PutUser(pb::PutUserRequest {
        user: Some(user),
        expect: absent,
    })];
    let mut records = Vec::new();
    if !args.no_device {
        let id = args.device.as_deref().unwrap_or(&args.id);
        let (device, options) = super::device::create(client, id, &args.id, args.device_fields, &args.password).await?;
        changes.push(device);
        records.extend(options);
    }
    let with = if args.no_device {
        "without a device"
    } else {
        "with its device"
    };
    change_with_records(
        client,
        intent,
        changes,
        records,
        format!("user {} added {with}", args.id),
    )
    .await?;
    warn_of_loose_ends(client, &args.id, &args.fields).await;
    Ok(())
}

/// Ids of nodes that may be named by name or id; an empty name alone is none of them, and `None` says that nothing was named.
async fn preferred(client: &Client, named: &[String]) -> Outcome<Option<Vec<u64>>> {
    if named.is_empty() {
        return Ok(None);
    }
    let named: Vec<String> = named.iter().filter(|name| !name.is_empty()).cloned().collect();
    if named.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let nodes: Vec<pb::Node> = all_nodes(client).await?.into_iter().filter_map(|r| r.node).collect();
    let ids = named
        .iter()
        .map(|text| id_of_node(&nodes, text))
        .collect::<Result<_, _>>();
    ids.map(Some).map_err(Failure::usage)
}

/// Says which of the fields lead nowhere, or back to the user. They may all the same: whom they are for may be added afterwards.
async fn warn_of_loose_ends(client: &Client, user: &str, fields: &UserFields) {
    let forwards = [
        ("--forward-always", &fields.forward_always),
        ("--forward-busy", &fields.forward_busy),
        ("--forward-no-answer", &fields.forward_no_answer),
        ("--forward-offline", &fields.forward_offline),
    ];
    for (flag, to) in forwards {
        let to = to.as_deref().unwrap_or_default();
        // Where it cannot be looked up, nothing is known against it.
        if to.is_empty() {
            continue;
        }
        match place_of(client, to).await {
            Ok(place) if place.user == user => {
                talk!("warning: {flag} {to} leads back to {user}: such calls fail as a forwarding loop");
            }
            Err(_) if matches!(leads_somewhere(client, to).await, Ok(false)) => talk!(
                "warning: {flag} {to} matches no number, user or device; external numbers need the setting {}",
                setting::OUTSIDE_CONTEXT
            ),
            Ok(_) | Err(_) => {}
        }
    }
    if let Some(class) = fields.service_class.as_deref().filter(|class| !class.is_empty())
        && let Err(failure) = records::get(client, Schema::of::<Class>(), class).await
        && failure.exit == Exit::NotFound
    {
        talk!("warning: service class {class} is not defined, so it has no effect; see `fed-node class add`");
    }
}

async fn set(client: &Client, args: UserSetArgs, intent: Intent) -> Outcome {
    if args.fields == UserFields::default() {
        return Err(edit::nothing_named(&["user", "set"]));
    }
    let preferred = preferred(client, &args.fields.preferred_nodes).await?;
    let request = pb::GetRequest {
        id: args.id.clone(),
        ..pb::GetRequest::default()
    };
    let read = |mut api: Api| async move { api.get_user(request).await };
    let record = client.read_to_change(read).await?;
    let revision = record.stamp.unwrap_or_default().modified;
    let mut user = record.user.unwrap_or_default();
    edit::user(&mut user, args.fields.clone(), preferred);
    let expect = Some(pb::Expect {
        what: Some(pb::expect::What::Revision(revision)),
    });
    let put = pb::change::What::PutUser(pb::PutUserRequest {
        user: Some(user),
        expect,
    });
    change(client, intent, vec![put], format!("user {} changed", args.id)).await?;
    warn_of_loose_ends(client, &args.id, &args.fields).await;
    Ok(())
}

async fn show(client: &Client, id: &str, output: Output) -> Outcome {
    let get = |mut api: Api, consistency| {
        let request = pb::GetRequest {
            id: id.to_owned(),
            consistency,
            ..pb::GetRequest::default()
        };
        async move { api.get_user(request).await }
    };
    let user: UserView = client.read(get).await?.into();
    let devices = |mut api: Api, consistency| {
        let request = pb::ListRequest {
            user: id.to_owned(),
            consistency,
            ..pb::ListRequest::default()
        };
        async move { api.list_devices(request).await }
    };
    let records = client.read(devices).await?.devices;
    let mut devices = Vec::new();
    for record in records {
        devices.push(super::device::view(client, record).await?);
    }
    let preferred = match user.preferred_nodes() {
        [] => Vec::new(),
        ids => {
            let nodes: Vec<pb::Node> = all_nodes(client).await?.into_iter().filter_map(|r| r.node).collect();
            ids.iter().map(|id| name_of_node(&nodes, *id)).collect()
        }
    };
    print(
        output,
        &UserDetail {
            user,
            devices,
            preferred,
        },
    )
}

async fn list(client: &Client, output: Output) -> Outcome {
    let users = all_users(client).await?.into_iter().map(Into::into).collect();
    print(output, &Users(users))
}

async fn remove(client: &Client, id: String, intent: Intent) -> Outcome {
    if !intent.yes && !intent.dry_run {
        let devices = fed_node_admin::client::reads::all_devices(client, &id, false).await?;
        let ids: Vec<&str> = devices
            .iter()
            .flat_map(|record| &record.device)
            .map(|device| device.id.as_str())
            .collect();
        if !ids.is_empty() {
            intent.confirm(&format!(
                "Remove user {id} with its devices ({}), passwords and registrations?",
                ids.join(", ")
            ))?;
        }
    }
    let delete = pb::change::What::DeleteUser(pb::DeleteRequest {
        id: id.clone(),
        expect: None,
    });
    change(
        client,
        intent,
        vec![delete],
        format!("user {id} and its devices removed"),
    )
    .await
}

pub(super) async fn whereabouts(client: &Client, who: &str, output: Output) -> Outcome {
    let place = place_of(client, who).await?;
    if place.devices.iter().any(|device| device.bindings.is_empty())
        && let Some(banned) =
            fed_node_admin::client::bans::describe(&fed_node_admin::client::bans::automatic(client).await)
    {
        fed_node_base::talk!("note: {banned}");
    }
    let refusals = match place.devices.iter().all(|device| !device.bindings.is_empty()) {
        true => Vec::new(),
        false => refusals(client, &place.user).await,
    };
    let (mut view, all) = (WhereView::from(place), sites::all(client).await?);
    view.refusals = refusals;
    if !view.servers().is_empty() {
        match fed_node_admin::client::findings::of(client, view.servers(), false).await {
            Ok(found) => view.add_findings(found),
            Err(why) => fed_node_base::talk!("warning: the servers' findings are unknown: {why}"),
        }
    }
    for device in view.devices.iter_mut().filter(|_| !all.is_empty()) {
        let location = sites::location(client, device.id()).await?;
        device.locate(&all, location.as_ref().map(|location| location.site.as_str()));
    }
    print(output, &view)
}

/// Empty for a reader, and at an earlier release.
async fn refusals(client: &Client, user: &str) -> Vec<RefusalView> {
    let mut request = pb::ListRefusalsRequest::default();
    user.clone_into(&mut request.user);
    let reply = pb::checks_client::ChecksClient::new(client.channel())
        .list_refusals(request)
        .await;
    let refusals = reply.map(|reply| reply.into_inner().refusals).unwrap_or_default();
    refusals.into_iter().map(Into::into).collect()
}
