//! Removes the federation's objects from the Asterisk of a node that has left, so that phones register elsewhere.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    bridge::{
        BridgeFault,
        provision::{
            apply::{keys_of_endpoint, told},
            database::Database,
            owner::{Owner, REFRESH},
            read::is_federation_endpoint,
        },
    },
    client::{AriClient, AriError, IN_BULK, ObjectType, patiently},
};

/// How long an Asterisk that does not answer is asked again, and how often.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

const TAKING_OUT: [ObjectType; 4] = [
    ObjectType::Identify,
    ObjectType::Aor,
    ObjectType::Endpoint,
    ObjectType::Auth,
];

/// As [`Bridge::withdraw`](crate::bridge::Bridge::withdraw) says, which has stopped.
async fn withdraw(client: &AriClient, identity: &str) -> Result<usize, BridgeFault> {
    let owner = Owner::new(identity);
    owner
        .claim(client)
        .await
        .map_err(|error| BridgeFault::of_error(&error))??;
    tokio::select! {
        done = take_out(client) => {
            let endpoints = done.map_err(|error| BridgeFault::of_error(&error))?;
            owner.forget(client).await.map_err(|error| BridgeFault::of_error(&error))?;
            Ok(endpoints)
        }
        Err(fault) = keep(&owner, client) => Err(fault),
    }
}

/// The same, again while Asterisk does not answer: it may only be busy, and one that is restarted meanwhile has nothing of it left.
pub(crate) async fn withdraw_patiently(client: &AriClient, identity: &str) -> Result<usize, BridgeFault> {
    let end = Instant::now() + PATIENCE;
    loop {
        match withdraw(client, identity).await {
            Err(BridgeFault::NoAri(why)) if Instant::now() < end => {
                tracing::debug!(why, "Asterisk is not responding; retrying");
                tokio::time::sleep(PAUSE).await;
            }
            done => return done,
        }
    }
}

/// Nobody else takes this Asterisk before everything is out.
async fn keep(owner: &Owner, client: &AriClient) -> Result<Infallible, BridgeFault> {
    loop {
        tokio::time::sleep(REFRESH).await;
        // An Asterisk that does not answer is noticed by whoever deletes.
        if let Ok(Err(fault)) = owner.claim(client).await {
            return Err(fault);
        }
    }
}

async fn take_out(client: &AriClient) -> Result<usize, AriError> {
    // An Asterisk that has just started may be loading the standby configuration, which would bring the objects back.
    crate::standby::wait_until_loaded(client).await?;
    // First, because a stand-in contact survives a restart of Asterisk, and keeps its phone from registering.
    crate::features::withdraw_home(client).await;
    let client = &client.clone().without_realtime();
    crate::features::withdraw(client).await;
    let listed = client.endpoints("PJSIP").await?;
    let ours: Vec<String> = stream::iter(listed)
        .map(|endpoint| async move {
            let id = endpoint.resource;
            let ours = patiently(|| is_federation_endpoint(client, &id)).await?;
            Ok::<_, AriError>(ours.then_some(id))
        })
        .buffer_unordered(IN_BULK)
        .try_filter_map(|id| std::future::ready(Ok(id)))
        .try_collect()
        .await?;
    stream::iter(&ours)
        .map(Ok)
        .try_for_each_concurrent(IN_BULK, |id| take_out_endpoint(client, id))
        .await?;
    if let Some(database) = Database::open(client).await
        && let Err(error) = database.clear().await
    {
        tracing::warn!(%error, "failed to remove the numbers: run `database deltree fed-variables` in Asterisk");
    }
    let lists = told::read(client).await?;
    let numbers: BTreeSet<String> = told::names(&lists);
    stream::iter(&numbers)
        .map(Ok)
        .try_for_each_concurrent(IN_BULK, |name| client.remove_global(name))
        .await?;
    stream::iter(lists.into_keys())
        .map(Ok)
        .try_for_each_concurrent(IN_BULK, |list| told::write(client, list, ""))
        .await?;
    Ok(ours.len())
}

/// The endpoint goes late, as it is what the rest is found by, and its auth last: nobody is to call from it without a password.
async fn take_out_endpoint(client: &AriClient, id: &str) -> Result<(), AriError> {
    let mut keys = keys_of_endpoint(id);
    keys.sort_by_key(|(kind, _)| TAKING_OUT.iter().position(|other| other == kind));
    for (kind, id) in keys {
        match patiently(|| client.delete_object(kind, &id)).await {
            // It stands in Asterisk's own files.
            Err(AriError::Refused { status: 403, .. }) => {}
            deleted => drop(deleted?),
        }
    }
    Ok(())
}
