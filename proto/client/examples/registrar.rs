//! A registrar of its own in a running federation.
//!
//! It runs beside a node without an Asterisk. Each line on stdin, `DEVICE CONTACT`, stands for a REGISTER that it has
//! authenticated. It prints when one of its devices moves to another server.

use std::collections::BTreeMap;
use std::time::Duration;

use fed_client::{Client, Event};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, BufReader};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let variable = |name| std::env::var(name).map_err(|_| "set FED_NODE (HOST:PORT), FED_CA and FED_TOKEN");
    let builder = Client::builder([variable("FED_NODE")?])
        .ca(variable("FED_CA")?)
        .token(variable("FED_TOKEN")?);
    serve(&builder.connect().await?, BufReader::new(tokio::io::stdin()), |line| {
        println!("{line}")
    })
    .await
}

pub(crate) async fn serve(
    client: &Client,
    input: impl AsyncBufRead + Unpin,
    report: impl Fn(String),
) -> Result<(), Error> {
    let (mut lines, mut watch) = (input.lines(), client.watch(None).await?);
    let (mut contacts, mut synced) = (BTreeMap::<String, String>::new(), 0);
    let mut ticks = tokio::time::interval(Duration::from_secs(5));
    loop {
        tokio::select! {
            line = lines.next_line() => {
                let Some(line) = line? else { return Ok(()) };
                let (device, contact) = line.split_once(' ').ok_or("expected DEVICE CONTACT")?;
                match client.bind(device, contact).await {
                    Ok(_) => {
                        contacts.insert(device.to_owned(), contact.to_owned());
                        report(format!("{device} is registered"));
                    }
                    Err(why) => report(format!("{device} is refused: {why}")),
                }
                continue;
            }
            events = watch.next_events() => {
                if !events?.iter().any(|event| matches!(event, Event::Unbound(binding, _) if contacts.contains_key(&binding.device))) {
                    continue;
                }
            }
            _ = ticks.tick() => {}
        }
        // This restores the bindings after a restart of the node, and names those that are superseded.
        let all = contacts
            .iter()
            .map(|(device, contact)| (device.as_str(), contact.as_str()));
        let reply = client.sync_bindings(all, synced).await?;
        synced = reply.revision;
        for stale in reply.stale {
            contacts.remove(&stale.device);
            report(format!("{} is no longer here", stale.device));
        }
    }
}
