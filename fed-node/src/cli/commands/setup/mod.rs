//! `setup`: from a running Asterisk to a checked member of a federation. It finds what is missing, so a second run
//! completes an interrupted one, and it leaves the work to `init`, `join`, `asterisk-config`, `check calls` and `doctor`.

pub(super) mod asterisk;
mod feature_codes;
mod files;
pub(super) mod host;
mod plan;
pub(super) mod steps;

use std::io::IsTerminal;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches};
use fed_node_admin::client::Client;
use fed_node_admin::client::access::Access;
use fed_node_admin::doctor::{self, Grade};
use fed_node_base::config::{ConfigFlags, DEFAULT_FILE};
use fed_node_base::{Exit, Failure, Outcome, talk};
use fed_proto::client as pb;
use fed_proto::client::homes_client::HomesClient;
use tokio::time::{Instant, sleep};

use self::plan::Plan;
use self::steps::Step;
use crate::cli::table::{Invocation, below};
use crate::cli::{Intent, Output, print};

/// Includes the start of a node that loads a large map.
const READY_WITHIN: Duration = Duration::from_secs(180);

/// Install fed-node beside the running Asterisk, start it, and test calls
///
/// Shows its plan and every obstacle first, and asks before it changes anything or restarts Asterisk. A second run
/// completes what is missing, or upgrades the installed program to this one.
#[derive(Debug, Args)]
pub(crate) struct SetupArgs {
    /// Output of `fed-node token join`; - asks for it, or reads stdin. Without it, a new federation is created
    #[arg(long, value_name = "TOKEN")]
    join: Option<String>,
    /// IP address or name at which the other servers reach this one [default: by its routes]
    #[arg(long, value_name = "HOST")]
    address: Option<String>,
    /// Name of this node, unique in the federation [default: the host name]
    #[arg(long, alias = "node-name")]
    name: Option<String>,
}

pub(in crate::cli) fn extend(root: Command) -> Command {
    root.subcommand(SetupArgs::augment_args(Command::new("setup")))
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<SetupArgs> {
    SetupArgs::from_arg_matches(below(matches, &["setup"])?).ok()
}

pub(in crate::cli) async fn execute(call: &Invocation<'_>, mut args: SetupArgs) -> Outcome {
    if ["config", "server"].iter().any(|flag| call.matches.contains_id(flag)) {
        return Err(Failure::usage(format!(
            "setup acts on this host and {DEFAULT_FILE}: omit --config and --server"
        )));
    }
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::usage("run setup as root"));
    }
    if args.join.as_deref() == Some("-") {
        args.join = Some(match std::io::stdin().is_terminal() {
            true => crate::cli::password::prompt("Join token: ")?.reveal().to_owned(),
            false => std::io::read_to_string(std::io::stdin())?,
        });
    }
    let (plan, intent) = (Plan::make(&args).await?, call.intent);
    print(intent.output, &plan)?;
    if !plan.obstacles.is_empty() {
        return Err(Failure::usage(
            "nothing was changed; remove the obstacles, and run setup again",
        ));
    }
    if intent.dry_run {
        talk!("nothing was changed (--dry-run)");
        return Ok(());
    }
    if !plan.steps.is_empty() {
        intent.confirm("Go ahead?")?;
    }
    for step in &plan.steps {
        talk!("* {step}");
        let again = |failure: Failure| Failure {
            message: format!(
                "{}\nsetup is incomplete; once that is corrected, run it again to continue",
                failure.message
            ),
            ..failure
        };
        if matches!(step, Step::FeatureCodes(_)) {
            wait_until_ready(call).await?;
        }
        step.apply(&plan.program, intent).map_err(again)?;
    }
    let client = wait_until_ready(call).await?;
    talk!("* fed-node check calls");
    let calls = run_aloud(&plan, &["check", "calls"], intent)?;
    talk!("* fed-node doctor");
    let mut report = doctor::examine(None, &ConfigFlags::default(), &Access::default()).await;
    match intent.output {
        Output::Json => talk!("{}", report.lines()),
        output => print(output, &report)?,
    }
    advise(&client).await?;
    if offer_adoption(&client, &plan, intent).await? {
        report.checks.retain(|row| row.check != doctor::RESOLVED_BY_ADOPTION);
    }
    match report.checks.iter().map(|row| row.grade).fold(calls, Grade::max) {
        Grade::Ok | Grade::Skipped => {
            talk!("this server is ready");
            Ok(())
        }
        Grade::Warn => Err(Failure::new(
            Exit::Warned,
            "this server is set up, with the warnings above",
        )),
        Grade::Fail => Err(Failure::new(
            Exit::Broken,
            "this server is set up, but see the failures above",
        )),
    }
}

/// Runs a command of the installed program, and grades its exit code. With JSON output, stdout has only the plan.
fn run_aloud(plan: &Plan, words: &[&str], intent: Intent) -> Outcome<Grade> {
    let mut command = std::process::Command::new(&plan.program);
    if intent.output == Output::Json {
        command.stdout(std::io::stderr());
    }
    Ok(match command.args(words).status()?.code() {
        Some(0) => Grade::Ok,
        Some(9) => Grade::Warn,
        _ => Grade::Fail,
    })
}

/// Waits for a quorum and for Asterisk. A node that answers is checked in any case, because `doctor` names the cause.
async fn wait_until_ready(call: &Invocation<'_>) -> Outcome<Client> {
    let (started, mut answered) = (Instant::now(), None);
    loop {
        let client = call.client().await;
        if let Ok(client) = &client
            && let Ok(status) = client.api.clone().status(pb::StatusRequest {}).await
        {
            let status = status.into_inner();
            let is_ready = status.quorum && status.asterisk.is_some_and(|of| of.connected && of.trouble.is_empty());
            if is_ready || answered.get_or_insert_with(Instant::now).elapsed() > READY_WITHIN / 6 {
                return Ok(client.clone());
            }
        }
        if started.elapsed() > READY_WITHIN {
            return Err(Failure::new(
                Exit::Unavailable,
                "fed-node does not answer; see `journalctl -u fed-node`",
            ));
        }
        sleep(Duration::from_millis(250)).await;
    }
}

async fn advise(client: &Client) -> Outcome {
    let members = client
        .api
        .clone()
        .status(pb::StatusRequest {})
        .await
        .map_err(Failure::of_read)?
        .into_inner()
        .members;
    match members.iter().filter(|member| member.role != "edge").count() {
        1 => talk!("\nTo add a server, run `fed-node token join` here, and `fed-node setup --join TOKEN` there."),
        2 => talk!(
            "\nChanges need a majority of the servers. With two, the loss of either stops changes and new calls between \
             them; each keeps its local calls. Add a third voter. Any small machine without Asterisk will do: set \
             `enabled = false` under [asterisk] in its {DEFAULT_FILE}, and run `fed-node setup --join TOKEN` there."
        ),
        _ => {}
    }
    Ok(())
}

/// Returns whether the server's own extensions have been adopted, or that is the next step and nobody could be asked.
async fn offer_adoption(client: &Client, plan: &Plan, intent: Intent) -> Outcome<bool> {
    let survey = HomesClient::new(client.channel())
        .survey_home(pb::SurveyHomeRequest::default())
        .await;
    let unadopted = survey
        .map(tonic::Response::into_inner)
        .ok()
        .filter(|survey| survey.pending > 0);
    let count = unadopted.map_or(0, |survey| {
        survey.numbers.iter().filter(|of| !of.endpoint.is_empty()).count()
    });
    if count == 0 {
        return Ok(false);
    }
    talk!(
        "\nThis server has {count} extension(s) of its own. `fed-node adopt` makes them reachable from all servers, and \
         leaves their configuration as it is; `fed-node adopt --dry-run` shows how."
    );
    if intent.yes || !std::io::stdin().is_terminal() {
        return Ok(true);
    }
    Ok(intent.confirm("Adopt them now?").is_ok() && run_aloud(plan, &["adopt"], intent)? != Grade::Fail)
}

fn flags(keys: &[(&'static str, String)]) -> ConfigFlags {
    ConfigFlags::from_pairs(keys.iter().map(|(key, value)| (*key, value.as_str())))
}
