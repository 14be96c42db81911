//! The child process of the HTTP routes for files and `doctor`.

use std::io::Write;
use std::path::PathBuf;

use clap::{Arg, ArgMatches, Command};
use fed_node_admin::{doctor, job};
use fed_node_base::config::ConfigFlags;
use fed_node_base::job::{COMMAND, FAILED, Job, JobFailure};
use fed_node_base::{Failure, Outcome};
use prost::Message;

use super::connect;
use crate::cli::emit;
use crate::cli::table::{Invocation, arguments, below};

pub(in crate::cli) fn extend(root: Command) -> Command {
    let command = Command::new(COMMAND).about("Do a job of the HTTP API").hide(true);
    root.subcommand(command.args([
        Arg::new("job").help("The job as JSON").required(true),
        Arg::new("plaintext").help("The node's security.plaintext"),
    ]))
}

pub(in crate::cli) fn select(matches: &ArgMatches) -> Option<&String> {
    below(matches, &[COMMAND])?.get_one("job")
}

pub(in crate::cli) async fn execute(call: &Invocation<'_>, job: &str) -> Outcome {
    match reply(call, serde_json::from_str(job).map_err(Failure::usage)?).await {
        Ok(reply) => {
            let mut stdout = std::io::stdout();
            Ok(stdout.write_all(&reply).and_then(|()| stdout.flush())?)
        }
        Err(Failure { exit, code, message }) => {
            let failure = JobFailure {
                exit: exit.code(),
                code: code.to_string(),
                message,
            };
            emit(&serde_json::to_string(&failure).map_err(Failure::failed)?)?;
            std::process::exit(FAILED)
        }
    }
}

async fn reply(call: &Invocation<'_>, job: Job) -> Outcome<Vec<u8>> {
    let plaintext = below(call.matches, &[COMMAND]).and_then(|own| own.get_one::<String>("plaintext"));
    let flags = ConfigFlags::from_pairs(plaintext.map(|value| ("security.plaintext", value.as_str())));
    let client = async || connect(&arguments(call.matches)?, call.config(&flags)).await;
    Ok(match job {
        Job::Import { kind, options } => job::import(&client().await?, kind.as_deref(), &options)
            .await?
            .encode_to_vec(),
        Job::Export { kind } => job::export(&client().await?, kind.as_deref()).await?.into(),
        Job::Doctor => {
            let file = call.matches.get_one("config").map(PathBuf::as_path);
            job::doctor(doctor::examine(file, &flags, &arguments(call.matches)?).await).encode_to_vec()
        }
    })
}
