//! Reads of the map that several commands need.

use fed_core::records::setting;
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::voicemail_client::VoicemailClient;

use super::pages;
use super::{Api, Client};

/// Every user, page by page.
///
/// # Errors
/// When the node cannot be asked.
pub async fn all_users(client: &Client) -> Outcome<Vec<pb::UserRecord>> {
    let request = pb::ListRequest::default();
    pages::all(client, request, |mut api, request| async move {
        api.list_users(request).await
    })
    .await
}

/// Every device, or those of one user, page by page.
///
/// # Errors
/// When the node cannot be asked.
pub async fn all_devices(client: &Client, user: &str, with_credentials: bool) -> Outcome<Vec<pb::DeviceRecord>> {
    let request = pb::ListRequest {
        user: user.to_owned(),
        with_credentials,
        ..pb::ListRequest::default()
    };
    pages::all(client, request, |mut api, request| async move {
        api.list_devices(request).await
    })
    .await
}

/// Every node.
///
/// # Errors
/// When the node cannot be asked.
pub async fn all_nodes(client: &Client) -> Outcome<Vec<pb::NodeRecord>> {
    let list = |mut api: Api, consistency| async move {
        api.list_nodes(pb::ListRequest {
            consistency,
            ..pb::ListRequest::default()
        })
        .await
    };
    Ok(client.read(list).await?.nodes)
}

/// The realm of the federation.
///
/// # Errors
/// When the node cannot be asked.
pub async fn realm(client: &Client) -> Outcome<String> {
    value_of(client, setting::REALM).await
}

/// What applies of a setting.
pub async fn value_of(client: &Client, key: &str) -> Outcome<String> {
    let request = pb::GetRequest {
        id: key.to_owned(),
        ..pb::GetRequest::default()
    };
    let read = |mut api: Api| async move { api.get_setting(request).await };
    Ok(client.read_to_change(read).await?.value)
}

/// The dialplan context that dials numbers of the world outside; empty where there is none.
pub async fn outside_context(client: &Client) -> Outcome<String> {
    value_of(client, setting::OUTSIDE_CONTEXT).await
}

pub async fn place_of(client: &Client, who: &str) -> Outcome<pb::WhereReply> {
    let ask = |mut api: Api, consistency| {
        let request = pb::GetRequest {
            id: who.to_owned(),
            consistency,
            ..pb::GetRequest::default()
        };
        async move { api.r#where(request).await }
    };
    client.read(ask).await
}

/// Whether there is somebody for a call that is forwarded to `dialled`: a number, an alias, a user or a device, or the world outside.
///
/// # Errors
/// When the node cannot be asked.
pub async fn leads_somewhere(client: &Client, dialled: &str) -> Outcome<bool> {
    match place_of(client, dialled).await {
        Ok(_) => Ok(true),
        Err(failure) if failure.exit == Exit::NotFound => {
            // Groups, queues and rooms have no location, but a route.
            let request = pb::RouteRequest {
                dialled: dialled.to_owned(),
                ..pb::RouteRequest::default()
            };
            let route = client
                .api
                .clone()
                .route(request)
                .await
                .map_err(Failure::of_read)?
                .into_inner();
            let known = route.cause.is_some_and(|cause| cause.sip_status != 404);
            Ok(known || !outside_context(client).await?.is_empty())
        }
        Err(failure) => Err(failure),
    }
}

/// A user's messages and greetings, oldest first.
pub async fn messages(client: &Client, user: &str) -> Outcome<Vec<pb::VoicemailMessage>> {
    let call = |_, consistency| async move {
        let request = pb::ListMessagesRequest {
            user: user.to_owned(),
            consistency,
        };
        VoicemailClient::new(client.channel())
            .max_decoding_message_size(fed_client::LARGEST_REPLY)
            .list_messages(request)
            .await
    };
    Ok(client.read(call).await?.messages)
}
