//! Prints who is calling a user, at whichever server the phone rings.

use fed_client::{Client, pb};

type Result = std::result::Result<(), Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result {
    run(&std::env::args().skip(1).collect::<Vec<_>>(), |line| println!("{line}")).await
}

pub(crate) async fn run(args: &[String], print: impl Fn(String)) -> Result {
    let [user, ca, token, nodes @ ..] = args else {
        return Err("usage: who_is_calling USER CA_FILE TOKEN_FILE HOST:PORT...".into());
    };
    let client = Client::builder(nodes).ca_file(ca).token_file(token).connect().await?;
    let mut request = pb::WatchCallsRequest::default();
    request.user.push(user.clone());
    let mut calls = client.watch_calls(request).await?;
    print(format!("waiting for calls to {user}"));
    loop {
        let event = calls.next().await?;
        let rings = event
            .party
            .as_ref()
            .filter(|party| event.kind == "ringing" && party.user == *user);
        // After a transfer, the party who waits is not the one who placed the call.
        let waits = event.parties.iter().find(|party| party.state != "ringing");
        if let Some((phone, caller)) = rings.zip(waits) {
            print(format!(
                "{} <{}> is calling {user} at {}",
                caller.name, caller.number, phone.node
            ));
        }
    }
}
