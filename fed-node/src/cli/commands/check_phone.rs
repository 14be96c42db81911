//! `check phone`: rings one phone, and reports its audio in both directions.

use clap::{Arg, Command};
use fed_node_admin::client::Client;
use fed_node_base::{Failure, Outcome, talk};
use fed_proto::client as pb;
use fed_proto::client::diagnosis_client::DiagnosisClient;

use super::check_calls::report;
use crate::cli::{Intent, table};

pub(in crate::cli) fn extend(root: Command) -> Command {
    table::extend_at(root, &["check"], |check| {
        let who = Arg::new("who").value_name("USER").required(true);
        let phone = Command::new("phone")
            .about("Ring a phone, and test its audio in both directions")
            .long_about(
                "Ring a phone, and test its audio in both directions.\n\n\
             The callee is asked to press 5. Exits with 10 if the call or its audio fails, and with 9 if nobody\n\
             answers or nothing confirms that the phone hears the server.",
            );
        check.subcommand(phone.arg(who.help("A user, a number or a device")))
    })
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<String> {
    table::below(matches, &["check", "phone"])?.get_one("who").cloned()
}

pub(crate) async fn run(client: &Client, who: String, intent: Intent) -> Outcome {
    if intent.dry_run {
        return Err(Failure::usage(
            "this command does not change the federation: omit --dry-run",
        ));
    }
    talk!("calling {who}: answer, and press 5");
    let mut request = pb::CheckPhoneRequest::default();
    request.user = who;
    let reply = DiagnosisClient::new(client.channel()).check_phone(request).await;
    report(&reply.map_err(Failure::of_read)?.into_inner(), intent)
}
