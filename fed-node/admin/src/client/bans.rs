//! The automatic bans, which `status`, `where` and `doctor` name: a banned phone gets 401 whatever its password.

use std::net::IpAddr;
use std::time::Duration;

use fed_core::features::ban::Ban;
use fed_core::kinds::Kind;
use fed_proto::client as pb;

use super::Client;

const TIMEOUT: Duration = Duration::from_secs(3);
const NAMED: usize = 5;

/// Private addresses first. Empty if the node does not tell.
pub async fn automatic(client: &Client) -> Vec<IpAddr> {
    let (mut records, mut found, mut after) = (client.records.clone(), Vec::new(), String::new());
    loop {
        let request = pb::ListRecordsRequest {
            kind: Ban::NAME.to_owned(),
            consistency: pb::Consistency::Local as i32,
            after,
            ..Default::default()
        };
        let Ok(Ok(reply)) = tokio::time::timeout(TIMEOUT, records.list_records(request)).await else {
            break;
        };
        let page = reply.into_inner();
        let is_automatic =
            |record: &&pb::Record| serde_json::from_str::<Ban>(&record.body).is_ok_and(|ban| ban.is_automatic());
        found.extend(
            page.records
                .iter()
                .filter(is_automatic)
                .filter_map(|record| Ban::address(&record.id)),
        );
        after = page.next;
        if after.is_empty() {
            break;
        }
    }
    found.sort_by_key(|address| !is_private(address));
    found
}

/// Whether it is more likely an office's address than a scanner's.
pub(crate) fn is_private(address: &IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_private(),
        IpAddr::V6(address) => address.is_unique_local(),
    }
}

/// `None` without bans.
pub fn describe(addresses: &[IpAddr]) -> Option<String> {
    let named = Vec::from_iter(addresses.iter().take(NAMED).map(ToString::to_string)).join(", ");
    let more = if addresses.len() > NAMED { " and others" } else { "" };
    (!named.is_empty()).then(|| {
        format!("banned after wrong passwords, so phones there get 401: {named}{more}; see `fed-node ban list`")
    })
}
