//! `token join`.

use fed_node_admin::client::Client;
use fed_node_base::codes::Code;
use fed_node_base::{Failure, Outcome, talk};
use fed_node_daemon::service::check_join_ttl;
use fed_proto::client as pb;
use pb::plan_members_request::Action;
use serde::Serialize;

use super::plan::{PlanView, planned};
use super::token::all_tokens;
use crate::cli::change::{Intent, Would, made};
use crate::cli::output::{Show, print};

#[derive(Serialize)]
struct Invitation {
    token: String,
    expires_at_unix: u64,
}

impl Show for Invitation {
    fn text(&self) -> String {
        self.token.clone()
    }
}

/// The token that would be made, and the federation once it has been used.
#[derive(Serialize)]
struct WouldInvite {
    #[serde(flatten)]
    would: Would,
    then: PlanView,
}

impl Show for WouldInvite {
    fn text(&self) -> String {
        format!("{}\nonce it is used, {}", self.would.text(), self.then.text())
    }
}

/// Prints the token alone, so that it can be handed on by a script; how to use it is said beside it.
pub(super) async fn join(client: &Client, ttl_s: u64, intent: Intent) -> Outcome {
    if intent.dry_run {
        check_join_ttl(ttl_s).map_err(|why| Failure::usage(why).coded(Code::Malformed))?;
        // Whoever may not look at tokens may not make one either.
        all_tokens(client).await?;
        let fields = vec![("within", format!("{} minutes", ttl_s / 60))];
        let token = made("a join token".to_owned(), fields);
        let would = WouldInvite {
            would: vec![token].into(),
            then: planned(client, Action::Join(pb::JoinNode {})).await?.into(),
        };
        print(intent.output, &would)?;
        talk!("nothing was changed (--dry-run)");
        return Ok(());
    }
    let request = pb::CreateJoinTokenRequest { ttl_s };
    let reply = client.api.clone().create_join_token(request).await?.into_inner();
    talk!(
        "run `fed-node setup --join TOKEN` on the new node within {} minutes; keep the token secret, it admits any one node",
        ttl_s / 60
    );
    print(
        intent.output,
        &Invitation {
            token: reply.text,
            expires_at_unix: reply.expires_at_unix,
        },
    )
}
