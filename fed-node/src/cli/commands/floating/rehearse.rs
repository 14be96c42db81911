//! `floating-address rehearse`.

use std::net::IpAddr;

use fed_node_admin::client::Client;
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::floating_addresses_client::FloatingAddressesClient;
use serde_json::json;

use crate::cli::output::Rendered;
use crate::cli::{Intent, print};

pub(super) async fn run(client: &Client, address: IpAddr, intent: Intent) -> Outcome {
    if intent.dry_run {
        return Err(Failure::usage(
            "a rehearsal cannot be a dry run: `fed-node doctor` checks without moving anything",
        ));
    }
    let mut request = pb::RehearseTakeoverRequest::default();
    request.address = address.to_string();
    let reply = FloatingAddressesClient::new(client.channel())
        .rehearse_takeover(request)
        .await;
    let found = reply.map_err(Failure::of_read)?.into_inner();
    let mut text = format!(
        "{address} moved from {} to {} in {} ms\n",
        found.from, found.to, found.address_ms
    );
    let mut data = json!({ "address": address, "from": found.from, "to": found.to, "address_ms": found.address_ms });
    let parts = [("phones", found.phones), ("calls", found.calls)].map(|(name, part)| (name, part.unwrap_or_default()));
    for (name, part) in &parts {
        text += &match part.total {
            0 => format!("it had no {name}\n"),
            total => format!(
                "{} of {total} {name} followed within {} ms\n",
                total - part.left,
                part.ms
            ),
        };
        data[name] = json!({ "total": part.total, "left": part.left, "ms": part.ms });
    }
    text += "after a failure, keepalived needs about a second more to notice it";
    print(intent.output, &Rendered { text, data })?;
    match parts.iter().any(|(_, part)| part.left > 0) {
        true => Err(Failure::new(
            Exit::Warned,
            format!("some have stayed at {}; see the log of {}", found.from, found.to),
        )),
        false => Ok(()),
    }
}
