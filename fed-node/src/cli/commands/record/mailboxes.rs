//! The mailboxes that have no `voicemail` record, because the user's field `mailbox` creates or names them.
//!
//! For the other kinds, these functions only read the records.

use std::collections::HashSet;

use fed_core::kinds::{Kind, Mailbox, Schema};
use fed_node_admin::client::reads::all_users;
use fed_node_admin::client::records::{self, Fetched};
use fed_node_admin::client::{Api, Client};
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;

/// With a context, the name is that of a mailbox in `app_voicemail`.
fn is_asterisks(name: &str) -> bool {
    name.contains('@')
}

/// The user's field `mailbox`, if the kind is `voicemail` and the field is set.
async fn name_of(client: &Client, schema: &Schema, id: &str) -> Outcome<Option<String>> {
    if schema.name != Mailbox::NAME {
        return Ok(None);
    }
    let get = |mut api: Api, consistency| async move {
        let request = pb::GetRequest {
            id: id.to_owned(),
            consistency,
            ..pb::GetRequest::default()
        };
        api.get_user(request).await
    };
    match client.read(get).await {
        Ok(record) => Ok(record.user.and_then(|user| user.mailbox)),
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        Err(failure) => Err(failure),
    }
}

pub(super) fn with_defaults(user: &str) -> Fetched {
    Fetched {
        id: user.to_owned(),
        body: Schema::of::<Mailbox>().defaults.clone(),
        revision: 0,
    }
}

/// The record, or `None` for a mailbox that takes calls without one.
pub(super) async fn stored(client: &Client, schema: &Schema, id: &str) -> Outcome<Option<Fetched>> {
    match records::get(client, schema, id).await {
        Err(missing) if missing.exit == Exit::NotFound => match name_of(client, schema, id).await? {
            Some(name) if is_asterisks(&name) => Err(Failure {
                message: format!(
                    "the mailbox of {id} is Asterisk's own, {name} in app_voicemail; `fed-node voicemail add {id}` \
                     creates one in the federation"
                ),
                ..missing
            }),
            Some(_) => Ok(None),
            None => Err(missing),
        },
        found => found.map(Some),
    }
}

/// Adds the mailboxes without a record to a list, and says how many are Asterisk's own.
pub(super) async fn complete(client: &Client, schema: &Schema, listed: &mut Vec<Fetched>) -> Outcome {
    if schema.name != Mailbox::NAME {
        return Ok(());
    }
    let recorded = HashSet::<String>::from_iter(listed.iter().map(|record| record.id.clone()));
    let users = all_users(client).await?.into_iter().filter_map(|record| record.user);
    let named = (users.filter(|user| !recorded.contains(&user.id))).filter_map(|user| Some((user.id, user.mailbox?)));
    let (asterisks, own): (Vec<_>, Vec<_>) = named.partition(|(_, name)| is_asterisks(name));
    listed.extend(own.iter().map(|(id, _)| with_defaults(id)));
    listed.sort_by(|a, b| a.id.cmp(&b.id));
    if let Some((id, mailbox)) = asterisks.first() {
        talk!(
            "not listed: {} mailbox(es) of Asterisk's own app_voicemail, such as {mailbox} of {id}",
            asterisks.len()
        );
    }
    Ok(())
}

/// Removing the record does not turn off a mailbox that the user's field creates.
pub(super) async fn before_removal(client: &Client, schema: &Schema, id: &str) -> Outcome {
    let name = name_of(client, schema, id).await?;
    if name.is_none_or(|name| is_asterisks(&name)) {
        return Ok(());
    }
    let remedy = format!("to turn it off, run `fed-node user set {id} --mailbox ''`");
    if stored(client, schema, id).await?.is_none() {
        let message = format!("the mailbox of {id} has no options to remove; {remedy}");
        return Err(Failure::new(Exit::NotFound, message));
    }
    talk!("the mailbox of {id} will still take messages, with the default options; {remedy}");
    Ok(())
}
