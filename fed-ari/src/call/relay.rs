//! Legs to other servers that stay valid while fed-node is down; see `fed-relay` in the dialplan.

use data_encoding::HEXLOWER;
use fed_core::{capability::service_key, ids::NodeId, kv::StoreError};

use super::Router;
use crate::{render::trunk, trunk_encryption::destination};

impl Router {
    /// The extension that such a leg dials; empty without a capability key.
    pub(crate) fn relay_key(&self) -> Result<String, StoreError> {
        let key = self.port.local().view().capability_key()?;
        Ok(key.map_or_else(String::new, |key| {
            format!("0~r~{}", HEXLOWER.encode(&service_key(&key, "relay")[..10]))
        }))
    }

    /// The dial string; `None` if the node does not exist.
    pub(crate) async fn relay_leg(&self, node: NodeId) -> Result<Option<String>, StoreError> {
        let snapshot = self.port.local();
        let Some(record) = snapshot.view().node(node)? else {
            return Ok(None);
        };
        let address = destination(&snapshot.view(), &record.value.sip_address)?;
        let mut leg = format!("PJSIP/{}/sip:{}@{address}", trunk(node), self.relay_key()?);
        self.resolver.rewrite(&mut leg).await;
        Ok(Some(leg))
    }
}
