//! Adds the user alice and prints the resulting changes.

use fed_client::{Client, pb};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    run(&std::env::args().skip(1).collect::<Vec<_>>()).await
}

pub(crate) async fn run(args: &[String]) -> Result<(), Box<dyn std::error::Error>> {
    let [ca, token, nodes @ ..] = args else {
        return Err("usage: add_user CA_FILE TOKEN_FILE HOST:PORT...".into());
    };
    let client = Client::builder(nodes).ca_file(ca).token_file(token).connect().await?;
    let alice = pb::User {
        id: "alice".into(),
        numbers: vec!["1001".into()],
        ..Default::default()
    };
    let revision = client.add_user(alice, "correct horse").await?;
    for event in client.watch(Some(revision - 1)).await?.next().await?.events {
        println!("{} {}", event.kind, event.object);
    }
    Ok(())
}
