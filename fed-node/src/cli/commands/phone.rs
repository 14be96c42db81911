//! `phone url` and `phone lock-out`. The other verbs of `phone` are those of every record kind.

use std::time::SystemTime;

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, ArgMatches, Command, FromArgMatches, Subcommand};
use fed_core::features::phone::{Phone, Provisioning};
use fed_core::kinds::{Body, Kind, REDACTED, Schema};
use fed_node_admin::client::{Client, records};
use fed_node_base::records::shape::text;
use fed_node_base::text::random;
use fed_node_base::{Exit, Failure, Outcome};
use serde::Serialize;

use crate::cli::Output;
use crate::cli::change::{Intent, change_with_records};
use crate::cli::output::{Show, print};

/// Begins the secrets that `lock-out` generates. Files do not replace those, since they may hold the lost phone's.
const LOCKED: &str = "Locked";
const SECRETS: [&str; 2] = ["url_token", "password"];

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
pub(crate) fn augment(command: Command) -> Command {
    let example = "Example:\n  fed-node phone add 00:15:65:aa:bb:cc --vendor yealink --device alice";
    PhoneCommand::augment_subcommands(command.mut_subcommands(|verb| match verb.get_name() {
        "add" => verb.after_help(example).mut_args(never_empty),
        "set" => verb.mut_args(never_empty),
        _ => verb,
    }))
}

pub(crate) fn parse(matches: &ArgMatches) -> Option<PhoneCommand> {
    PhoneCommand::from_arg_matches(matches.subcommand_matches(Phone::NAME)?).ok()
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

/// Whether `lock-out` generated this secret of a phone that was read with its secrets.
pub(super) fn is_locked(stored: &Body, field: &str) -> bool {
    let rest = text(stored, field).strip_prefix(LOCKED);
    rest.is_some_and(|rest| rest.len() == random().len() && rest.bytes().all(|c| c.is_ascii_alphanumeric()))
}

/// The fields with which a file's phone could admit a lost one again.
pub(super) fn admitting(file: &Body) -> impl Iterator<Item = &'static str> + use<> {
    let is_past = humantime::parse_rfc3339(text(file, "enrol")).is_ok_and(|end| end <= SystemTime::now());
    let fields = SECRETS.into_iter().chain((!is_past).then_some("enrol"));
    Vec::from_iter(fields.filter(|field| !["", REDACTED].contains(&text(file, field)))).into_iter()
}

/// Removes from a file's phone what would undo the lock-out of the `stored` one. Returns a note for each such field.
pub(super) fn keep_locked_out(mac: &str, file: &mut Body, stored: &Body) -> Vec<String> {
    let mut notes = Vec::new();
    for field in admitting(file) {
        // An open enrolment window hands out the password.
        let secret = if field == "enrol" { "password" } else { field };
        if is_locked(stored, secret) && file.get(field) != stored.get(field) {
            file.remove(field);
            notes.push(ignored(mac, field));
        }
    }
    notes
}

pub(super) fn ignored(mac: &str, field: &str) -> String {
    let flag = match field {
        "enrol" => "enrol 1h",
        "url_token" => "url-token-file FILE",
        _ => "password-file FILE",
    };
    format!(
        "phone {mac} is locked out, so the file's {field} is ignored: replace or remove it in the file, then run \
         `fed-node phone set {mac} --{flag}`"
    )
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
