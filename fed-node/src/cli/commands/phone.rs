//! `phone url` and `phone lock-out`. The other verbs of `phone` are those of every record kind.

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, Command, Subcommand};
use fed_core::features::phone::{Phone, Provisioning};
use fed_core::kinds::{Kind, Schema};
use fed_node_admin::client::{Client, records};
use fed_node_admin::features::phone::{LOCKED, SECRETS};
use fed_node_base::text::random;
use fed_node_base::{Exit, Failure, Outcome};
use serde::Serialize;

use crate::cli::change::{Intent, change_with_records};
use crate::cli::output::{Show, print};
use crate::cli::{Output, table};

#[derive(Debug, Subcommand)]
pub(crate) enum PhoneCommand {
    /// Print the URL to enter in a phone; it contains the phone's token
    #[command(after_help = "Example:\n  fed-node phone url 00:15:65:aa:bb:cc")]
    Url {
        /// MAC address of the phone
        mac: String,
    },
    /// Replace a phone's token and its device's password, and close its enrolment window
    #[command(after_help = "Example:\n  fed-node phone lock-out 00:15:65:aa:bb:cc")]
    LockOut {
        /// MAC address of the phone
        mac: String,
    },
}

/// A phone's secrets can be replaced, but not cleared.
fn never_empty(flag: Arg) -> Arg {
    if !Phone::FIELDS
        .iter()
        .any(|field| field.is_secret() && flag.get_id() == field.name)
    {
        return flag;
    }
    let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
    flag.help(help.replace("; empty clears", ""))
        .value_parser(NonEmptyStringValueParser::new())
}

/// Extends the generic `phone` command.
fn augment(command: Command) -> Command {
    let example = "Example:\n  fed-node phone add 00:15:65:aa:bb:cc --vendor yealink --device alice";
    PhoneCommand::augment_subcommands(command.mut_subcommands(|verb| match verb.get_name() {
        "add" => verb.after_help(example).mut_args(never_empty),
        "set" => verb.mut_args(never_empty),
        _ => verb,
    }))
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    table::extend_at(root, &[Phone::NAME], augment)
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<PhoneCommand> {
    table::subcommand(matches, Phone::NAME)
}

#[derive(Serialize)]
struct Url {
    url: String,
}

impl Show for Url {
    fn text(&self) -> String {
        self.url.clone()
    }
}

pub(crate) async fn run(client: &Client, command: PhoneCommand, intent: Intent) -> Outcome {
    match command {
        PhoneCommand::Url { mac } => url(client, &mac, intent.output).await,
        PhoneCommand::LockOut { mac } => lock_out(client, &mac, intent).await,
    }
}

async fn lock_out(client: &Client, mac: &str, intent: Intent) -> Outcome {
    let mut phone = records::get(client, Schema::of::<Phone>(), mac).await?;
    intent.confirm(&format!("Lock phone {} out?", phone.id))?;
    phone.body.remove("enrol");
    phone
        .body
        .extend(SECRETS.map(|field| (field.to_owned(), format!("{LOCKED}{}", random()).into())));
    let put = records::put(Schema::of::<Phone>(), mac, &phone.body, Some(phone.revision))?;
    change_with_records(
        client,
        intent,
        Vec::new(),
        vec![put],
        format!("phone {} locked out", phone.id),
    )
    .await
}

async fn url(client: &Client, mac: &str, output: Output) -> Outcome {
    let service = records::list(client, Schema::of::<Provisioning>(), false).await?.pop();
    let off = || {
        Failure::new(
            Exit::NotFound,
            "provisioning is off: see `fed-node provisioning add --help`",
        )
    };
    let service: Provisioning = service.ok_or_else(off)?.typed()?;
    let record = records::get_with(client, Schema::of::<Phone>(), mac, true).await?;
    let (mac, phone) = (record.id.clone(), record.typed::<Phone>()?);
    // These take the URL of a file, the others that of a folder.
    let file = match phone.vendor.as_str() {
        "cisco" | "linphone" | "snom" => format!("{mac}.xml"),
        _ => String::new(),
    };
    let url = format!("{}/{file}", service.url_of(&mac, &phone.url_token.unwrap_or_default()));
    print(output, &Url { url })
}
