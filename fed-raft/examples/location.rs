//! Two servers share where their users are: `cargo run --example location`.

use std::time::Duration;

use fed_core::command::{Command, Reply};
use fed_core::{map::FederationMap, map::MapView, route::locate};
use fed_raft::{Cluster, Config, Consistency, WatchItem};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let config = |name| Config::new(folder.path().join(name), "127.0.0.1:0");
    Cluster::<FederationMap>::init(&config("paris"))?;
    let paris = Cluster::start(config("paris"), FederationMap).await?;
    Cluster::<FederationMap>::join(&config("oslo"), &paris.address().to_string()).await?;
    let oslo = Cluster::start(config("oslo"), FederationMap).await?;

    let (alice, digest) = ("alice".parse()?, "939e7578ed9e3c518a452acee763bce9");
    let added = paris.propose(Command::add_user(&alice, "example", digest)).await?;
    let mut watch = paris.watch(added.revision);

    // Alice registers in Paris, then moves to Oslo. A binding is valid while its server holds a session.
    for (server, name, address) in [(&paris, "paris", "192.0.2.1:5060"), (&oslo, "oslo", "192.0.2.2:5060")] {
        let (node, contact) = (server.id(), "sip:alice@192.0.2.9".parse()?);
        server.propose(Command::put_node(node, name, address)).await?;
        let opened = server.propose(Command::OpenSession { node }).await?;
        let Reply::SessionOpened { session } = opened.reply else {
            anyhow::bail!("{:?}", opened.reply)
        };
        tokio::spawn(server.clone().hold_session(session));
        let bind = Command::bind(&alice, contact, node, session, opened.revision);
        server.propose(bind).await?;

        let map = paris.read(Consistency::Linearizable, Duration::from_secs(5)).await?;
        println!(
            "seen from Paris: {:?}",
            locate(&MapView::new(&map), paris.id(), &alice)?
        );
    }
    while let Some(WatchItem::Events { events, .. }) = watch.next().await {
        events
            .iter()
            .for_each(|event| println!("{} {}", event.kind(), event.object()));
    }
    tokio::join!(oslo.shutdown(), paris.shutdown());
    Ok(())
}
