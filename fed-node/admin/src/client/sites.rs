//! The sites, as commands read them.

use fed_core::features::site::{Location, Site, Sites};
use fed_core::kinds::Schema;
use fed_node_base::{Exit, Outcome};

use super::Client;
use super::records::{self, Fetched};

/// None at a node of a release that lacks the kind.
pub async fn all(client: &Client) -> Outcome<Sites> {
    let listed = match records::list(client, Schema::of::<Site>(), false).await {
        Err(failure) if matches!(failure.exit, Exit::NotFound | Exit::Usage) => Vec::new(),
        listed => listed?,
    };
    let site = |record: Fetched| Ok((record.id.clone(), record.typed()?));
    listed.into_iter().map(site).collect()
}

pub async fn get(client: &Client, id: &str) -> Outcome<Site> {
    records::get(client, Schema::of::<Site>(), id).await?.typed()
}

pub async fn location(client: &Client, device: &str) -> Outcome<Option<Location>> {
    match records::get(client, Schema::of::<Location>(), device).await {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        record => record?.typed().map(Some),
    }
}
