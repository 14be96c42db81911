//! The variables of numbers in Asterisk's database.
//!
//! Asterisk searches all global variables for each variable that a channel lacks, so one per number would slow down every
//! call. They stay global only without AMI, with an older dialplan, or if they do not [fit](fits).

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::timeout;

use crate::{
    ami::{Action, Ami, AmiError},
    classic::VARIABLES,
    client::{AriClient, IN_BULK},
    limits::AMI_VALUE,
    render::{CODES, Global},
    runtime::{Fault, config_file::unless_refused, link},
};

/// Whether the dialplan would find this variable in the database.
pub(crate) fn fits(name: &str, global: &Global) -> bool {
    name != CODES && global.value().len() <= AMI_VALUE
}

/// A connection of its own, because provisioning precedes the shared one. Asterisk wakes each session for every event, so
/// it is not kept.
pub(crate) struct Database(Ami);

impl Database {
    /// `None` unless the dialplan reads the database, and AMI can write it.
    pub(crate) async fn open(client: &AriClient) -> Option<Self> {
        let open = async {
            let Some(ami) = link::connect(client).await? else {
                return Ok(None);
            };
            ami.send(Action::new("Events").with("EventMask", "off")).await?;
            if ami.variable("", "DIALPLAN_EXISTS(fed-database)").await? != "1" {
                return Ok(None);
            }
            let module = ami.send(Action::new("ModuleCheck").with("Module", "func_db")).await;
            Ok::<_, Fault>(unless_refused(module)?.map(|_| Self(ami)))
        };
        let opened = timeout(client.config().timeouts.request, open).await;
        opened.unwrap_or_else(|late| Err(late.into())).unwrap_or_else(|error| {
            tracing::debug!(%error, "Asterisk's database is unavailable; numbers are kept in global variables");
            None
        })
    }

    pub(crate) async fn read(&self) -> Result<BTreeMap<String, String>, AmiError> {
        self.0.database(VARIABLES).await
    }

    /// Turns the `present` entries into the `wanted` ones, and returns how many that has changed.
    pub(crate) async fn replace(
        &self,
        present: &BTreeMap<String, String>,
        wanted: &BTreeMap<String, Global>,
    ) -> Result<u64, AmiError> {
        let action = |action, name: &str| Action::new(action).with("Family", VARIABLES).with("Key", name);
        let mut actions = Vec::new();
        for (name, global) in wanted {
            if present.get(name).map(String::as_str) != Some(global.value()) {
                actions.push(action("DBPut", name).with("Val", global.value()));
            }
        }
        actions.extend(
            present
                .keys()
                .filter(|name| !wanted.contains_key(*name))
                .map(|name| action("DBDel", name)),
        );
        let count = actions.len() as u64;
        let sent = stream::iter(actions)
            .map(|action| self.0.send(action))
            .buffer_unordered(IN_BULK);
        sent.try_for_each(|_| std::future::ready(Ok(()))).await.map(|()| count)
    }

    pub(crate) async fn clear(&self) -> Result<(), AmiError> {
        unless_refused(self.0.send(Action::new("DBDelTree").with("Family", VARIABLES)).await).map(drop)
    }
}
