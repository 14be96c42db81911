//! Pickup and call pull: sends the caller to the node that has the channel to take over.

use std::{io, sync::Arc};

use async_trait::async_trait;
use fed_core::{
    ids::UserId,
    kv::StoreError,
    presence::{Call, directed_pickup, group_pickup, pull},
};

use super::Services;
use crate::router::{Handler, Session};

/// Handles the query `pickup`, whose parameter is `group`, `directed` or `pull`.
pub(super) struct Pickup(pub(super) Arc<Services>);

impl Pickup {
    fn choose(&self, session: &Session<'_>) -> Result<Option<Call>, StoreError> {
        let (snapshot, device) = (self.0.port.local(), session.device());
        let (view, table) = (snapshot.view(), self.0.presence.table.lock());
        match (session.parameter(0), session.user(), UserId::new(session.argument())) {
            ("group", Some(user), _) => group_pickup(&view, &table, &user, device.as_ref()),
            ("directed", _, Ok(ringing)) => directed_pickup(&view, &table, &ringing),
            ("pull", Some(user), _) => pull(&view, &table, &user, device.as_ref()),
            _ => Ok(None),
        }
    }
}

#[async_trait]
impl Handler for Pickup {
    async fn handle(&self, session: &mut Session<'_>) -> io::Result<()> {
        let Some(call) = self.choose(session).map_err(io::Error::other)? else {
            return Ok(());
        };
        let context = if session.parameter(0) == "pull" {
            "fed-pull"
        } else {
            "fed-pickup"
        };
        session
            .send_to(
                call.node,
                context,
                &call.channel.trim_start_matches("PJSIP/").replace('/', "~"),
            )
            .await
    }
}
