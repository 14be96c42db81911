//! `phone url`, `file`, `resync` and `lock-out`. The other verbs of `phone` are those of every record kind.

use clap::builder::NonEmptyStringValueParser;
use clap::{Arg, Command, Subcommand};
use fed_core::features::phone::{Phone, Provisioning};
use fed_core::kinds::{Kind, Schema};
use fed_node_admin::client::{Client, records};
use fed_node_admin::features::phone::{LOCKED, SECRETS};
use fed_node_base::text::random;
use fed_node_base::time::utc;
use fed_node_base::{Exit, Failure, Outcome};
use fed_proto::client as pb;
use fed_proto::client::phones_client::PhonesClient;
use serde::Serialize;
use serde_json::{Value, json};

use crate::cli::change::{Intent, change_with_records};
use crate::cli::output::{Rendered, Show, print};
use crate::cli::{Output, table};

#[derive(Debug, Subcommand)]
pub(crate) enum PhoneCommand {
    /// Print the URL to enter in a phone; it contains the phone's token
    #[command(after_help = "Example:\n  fed-node phone url 00:15:65:aa:bb:cc")]
    Url {
        /// MAC address of the phone
        mac: String,
    },
    /// Print the file that a phone gets; it contains passwords
    #[command(after_help = "Example:\n  fed-node phone file 00:15:65:aa:bb:cc")]
    File {
        /// MAC address of the phone
        mac: String,
        /// Name of the file, such as phonebook.xml [default: that with the account]
        name: Option<String>,
    },
    /// Tell a registered phone to fetch its file now
    #[command(after_help = "Example:\n  fed-node phone resync 00:15:65:aa:bb:cc")]
    Resync {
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
        PhoneCommand::File { mac, name } => {
            let mut request = pb::PhoneFileRequest::default();
            (request.mac, request.name) = (mac, name.unwrap_or_default());
            let reply = PhonesClient::new(client.channel()).get_phone_file(request).await;
            let text = reply.map_err(Failure::of_read)?.into_inner().text;
            print(
                intent.output,
                &Rendered {
                    data: json!({ "text": text }),
                    text,
                },
            )
        }
        PhoneCommand::Resync { mac } => resync(client, &mac, intent).await,
        PhoneCommand::LockOut { mac } => lock_out(client, &mac, intent).await,
    }
}

fn request(mac: &str) -> pb::PhoneRequest {
    let mut request = pb::PhoneRequest::default();
    mac.clone_into(&mut request.mac);
    request
}

async fn resync(client: &Client, mac: &str, intent: Intent) -> Outcome {
    if intent.dry_run {
        return Err(Failure::usage(
            "this command does not change the federation: omit --dry-run",
        ));
    }
    let reply = PhonesClient::new(client.channel()).resync_phone(request(mac)).await;
    let nodes = reply.map_err(Failure::of_read)?.into_inner().nodes;
    let text = format!(
        "NOTIFY sent from {}; `fed-node phone show {mac}` shows the fetch",
        nodes.join(", ")
    );
    print(
        intent.output,
        &Rendered {
            text,
            data: json!({ "nodes": nodes }),
        },
    )
}

/// Adds the last fetch and refusal to what `phone show` prints. Earlier releases know neither.
pub(super) async fn add_activity(shown: &mut Rendered<Value>, client: &Client, mac: &str) {
    let Ok(reply) = PhonesClient::new(client.channel())
        .get_phone_activity(request(mac))
        .await
    else {
        return;
    };
    let (activity, mut lines) = (reply.into_inner(), Vec::new());
    for (key, contact) in [("fetch", activity.fetch), ("refusal", activity.refusal)] {
        let Some(pb::PhoneContact {
            unix_ms,
            node,
            source,
            detail,
            ..
        }) = contact
        else {
            continue;
        };
        lines.push(format!(
            "last {key}: {}, from {source} at {node}: {detail}",
            utc(unix_ms / 1_000)
        ));
        shown.data[format!("last_{key}")] =
            json!({"unix_ms": unix_ms, "node": node, "source": source, "detail": detail});
    }
    if lines.is_empty() {
        lines.push("no running node has had a request from it; the nodes log failed TLS handshakes".to_owned());
    }
    shown.text = format!("{}\n\n{}", shown.text, lines.join("\n"));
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
