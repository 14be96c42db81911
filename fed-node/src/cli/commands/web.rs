//! `web`: prints a one-time login link for the web console.

use axum::http::Uri;
use clap::{Args, Command};
use fed_node_admin::client::Client;
use fed_node_base::address::Address;
use fed_node_base::{Outcome, talk, time};
use fed_proto::client as pb;
use fed_proto::client::console_client::ConsoleClient;
use serde::Serialize;

use crate::cli::{Intent, Show, print, table, tell_made};

#[derive(Debug, Default, Args)]
pub(crate) struct WebArgs {
    /// Role of the session, at most your own [default: your own]
    #[arg(long, value_parser = ["reader", "operator", "admin"])]
    role: Option<String>,
    /// URL at which the browser reaches the console through a tunnel or proxy
    #[arg(long, value_parser = parse_origin)]
    url: Option<String>,
}

pub(in crate::cli) fn extend(root: clap::Command) -> clap::Command {
    root.subcommand(command())
}

pub(in crate::cli) fn select(matches: &clap::ArgMatches) -> Option<WebArgs> {
    table::arguments(table::below(matches, &["web"])?).ok()
}

fn command() -> Command {
    WebArgs::augment_args(Command::new("web"))
        .about("Print a one-time login link for the web console")
        .after_help("Example:\n  fed-node web --role operator")
}

#[derive(Serialize)]
pub(super) struct Link {
    pub(super) url: String,
    role: String,
    expires: String,
}

impl Show for Link {
    fn text(&self) -> String {
        self.url.clone()
    }
}

pub(crate) async fn run(client: &Client, args: WebArgs, intent: Intent) -> Outcome {
    if intent.dry_run {
        return tell_made(
            intent.output,
            "login link".to_owned(),
            vec![("role", args.role.unwrap_or_default())],
        );
    }
    let link = create_link(client, args).await?;
    print(intent.output, &link)?;
    talk!(
        "this link signs in once, as {}, and expires at {}",
        link.role,
        link.expires
    );
    if let Some(address) = address_of(&link.url).filter(Address::is_loopback) {
        talk!(
            "from another computer, first run: ssh -L {}:{address} SERVER",
            address.port()
        );
    }
    Ok(())
}

pub(super) async fn create_link(client: &Client, args: WebArgs) -> Outcome<Link> {
    let request = pb::CreateLoginRequest {
        role: args.role.unwrap_or_default(),
    };
    let login = ConsoleClient::new(client.channel())
        .create_login(request)
        .await?
        .into_inner();
    let origin = match (args.url, address_of(&login.url)) {
        (Some(url), _) => url,
        (None, Some(bound)) if bound.is_wildcard() => format!("https://{}", client.address.with_port(bound.port())),
        (None, _) => login.url,
    };
    Ok(Link {
        // Browsers do not send the fragment, so the code appears in no access log.
        url: format!("{origin}/#login={}", login.code),
        role: login.role,
        expires: time::utc(login.expires_at_unix),
    })
}

fn address_of(url: &str) -> Option<Address> {
    url.parse::<Uri>().ok()?.authority()?.as_str().parse().ok()
}

fn parse_origin(text: &str) -> Result<String, &'static str> {
    let uri: Uri = text.parse().unwrap_or_default();
    match (uri.scheme_str(), uri.authority(), uri.path(), uri.query()) {
        (Some(scheme @ ("http" | "https")), Some(host), "/", None) => Ok(format!("{scheme}://{host}")),
        _ => Err("use a URL without a path, such as https://pbx.example.com"),
    }
}
