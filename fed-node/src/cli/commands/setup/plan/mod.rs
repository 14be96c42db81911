//! Compares this host with a finished installation, and lists the steps, the obstacles and the ports. Changes nothing.

mod pbx;
mod service;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fed_node_base::address::Address;
use fed_node_base::config::{self, Config, DEFAULT_FILE};
use fed_node_base::identity::{JoinToken, connect_back};
use fed_node_base::install::release::{self, Release};
use fed_node_base::{Exit, Failure, Outcome, datadir};
use pbx::realm;
use serde::Serialize;

use super::asterisk::Asterisk;
use super::files::Toml;
use super::steps::Step;
use super::{SetupArgs, feature_codes, flags, host};
use crate::cli::Show;

type Keys = Vec<(&'static str, String)>;

#[derive(Default, Serialize)]
pub(super) struct Plan {
    found: Vec<String>,
    pub(super) steps: Vec<Step>,
    pub(super) obstacles: Vec<String>,
    ports: Vec<String>,
    /// The installed one.
    #[serde(skip)]
    pub(super) program: PathBuf,
}

impl Show for Plan {
    fn text(&self) -> String {
        let steps = Vec::from_iter(self.steps.iter().map(Step::to_string));
        let parts = [
            ("Found", &self.found),
            ("Plan", &steps),
            ("Open these ports in your firewall", &self.ports),
            ("Obstacles", &self.obstacles),
        ];
        let parts = parts.into_iter().filter(|(_, lines)| !lines.is_empty());
        let text = String::from_iter(parts.map(|(title, lines)| format!("{title}:\n  - {}\n", lines.join("\n  - "))));
        text + if steps.is_empty() && self.obstacles.is_empty() {
            "Nothing needs to change."
        } else {
            ""
        }
    }
}

fn load(keys: &Keys) -> Outcome<Config> {
    config::load(None, &flags(keys)).map_err(|errors| Failure::of(Exit::Usage, &errors))
}

/// A new node's peer address. The other servers may not know this host's name, so an IP address is used.
fn own_host(config: &Config, args: &SetupArgs, seed: Option<SocketAddr>, is_set: bool) -> Result<Address, String> {
    let configured = (is_set || !config.peer.listen.is_wildcard()).then(|| config.peer_advertised().host().to_owned());
    let given = args
        .address
        .as_ref()
        .map(|host| host.trim_matches(['[', ']']).to_owned());
    let host = given
        .or(configured)
        .or_else(|| Some(host::source_address(seed)?.to_string()));
    let host = host.ok_or("this host has no default route: give its address with --address")?;
    Address::new(&host, config.peer.listen.port()).map_err(|why| format!("--address: {why}"))
}

/// The keys with a new node's addresses.
fn addresses(peer: &Address, sip: Option<SocketAddr>, is_given: bool) -> Keys {
    let sip = sip.map(|sip| match sip.ip().is_unspecified() || is_given {
        true => peer.with_port(sip.port()).to_string(),
        false => sip.to_string(),
    });
    let sip = sip.filter(|sip| *sip != peer.with_port(5060).to_string());
    let sip = sip.map(|sip| ("sip.advertise", sip));
    [("peer.advertise", peer.to_string())].into_iter().chain(sip).collect()
}

impl Plan {
    pub(super) async fn make(args: &SetupArgs) -> Outcome<Self> {
        let (mut plan, mut keys) = (Self::default(), Keys::new());
        let before = load(&keys)?;
        let text = fs::read_to_string(DEFAULT_FILE).unwrap_or_else(|_| config::example());
        let file = Toml::parse(&text).map_err(Failure::usage)?;
        let asterisk = before
            .asterisk
            .enabled
            .then(Asterisk::find)
            .and_then(|found| plan.unless_obstacle(found));
        let (mut identity, seed) = plan
            .identity(&before, args.join.as_deref(), asterisk.as_ref().map(realm))
            .await;
        let host = match identity {
            Some(_) => plan.unless_obstacle(own_host(&before, args, seed, file.has("peer.advertise"))),
            None => Some(before.peer_advertised()),
        };
        let resolved = async { host.as_ref()?.resolve().await.ok() }.await.unwrap_or_default();
        let is_ipv6 = !resolved.is_empty() && resolved.iter().all(SocketAddr::is_ipv6);
        let mut additions = Vec::new();
        let sip = asterisk.as_ref().and_then(|asterisk| {
            keys.extend(plan.layout(asterisk, &before));
            plan.sip(asterisk, is_ipv6, &mut additions)
        });
        if let Some(peer) = host.filter(|_| identity.is_some()) {
            keys.extend(addresses(&peer, sip, args.address.is_some()));
        }
        if is_ipv6 && before.peer.listen.host() == "0.0.0.0" {
            keys.push(("peer.listen", format!("[::]:{}", before.peer.listen.port())));
        }
        keys.retain(|(key, _)| !file.has(key) || *key == "peer.advertise" && args.address.is_some());
        keys.extend(
            args.name
                .clone()
                .map(|name| ("node.name", name))
                .filter(|(_, name)| *name != before.node.name),
        );
        let config = load(&keys)?;
        if identity.is_none()
            && args
                .address
                .as_ref()
                .is_some_and(|host| host.trim_matches(['[', ']']) != config.peer_advertised().host())
        {
            plan.obstacles.push(format!(
                "this node has another address: change it in {DEFAULT_FILE}, and omit --address"
            ));
        }
        plan.found.push(format!(
            "this node is {}, at {}",
            config.node.name,
            config.peer_advertised()
        ));
        plan.ports.insert(
            0,
            format!(
                "TCP {} (fed-node), to the other servers only",
                config.peer.listen.port()
            ),
        );
        plan.account(&config, asterisk.is_some());
        if !keys.is_empty() || !Path::new(DEFAULT_FILE).exists() {
            plan.steps.push(Step::Configure(file.with(&keys), keys));
        }
        plan.service(&config, identity.is_some())?;
        if let Some(Step::Join(token)) = identity.as_ref().filter(|_| plan.obstacles.is_empty()) {
            plan.connect_back(&config, token).await;
        }
        let is_new = identity.is_some();
        let mut codes = Some(feature_codes::pending(&config));
        match &mut identity {
            Some(Step::Init { pending_codes, .. }) => {
                codes = codes.filter(|_| asterisk.as_ref().is_none_or(|asterisk| plan.has_free_codes(asterisk)));
                pending_codes.clone_from(&codes);
            }
            _ => codes = codes.filter(|pending| pending.exists()),
        }
        plan.steps.extend(identity);
        if let Some(asterisk) = &asterisk {
            plan.protections(asterisk, is_new).await;
            plan.wiring(&config, asterisk, additions).await;
        }
        plan.start(&config);
        let is_rewritten = plan.steps.iter().any(|step| matches!(step, Step::Stanzas { .. }));
        let is_outdated = asterisk.is_some() && !is_rewritten && release::of(&config) != Release::This;
        plan.steps.extend(is_outdated.then_some(Step::Refresh));
        plan.steps.extend(codes.map(Step::FeatureCodes));
        Ok(plan)
    }

    fn unless_obstacle<T>(&mut self, found: Result<T, String>) -> Option<T> {
        found.map_err(|obstacle| self.obstacles.push(obstacle)).ok()
    }

    /// The step that makes this a node, unless it is one, and the address of the node that it joins.
    async fn identity(
        &mut self,
        config: &Config,
        token: Option<&str>,
        realm: Option<String>,
    ) -> (Option<Step>, Option<SocketAddr>) {
        if datadir::is_edge(&config.data_dir) || config.security.plaintext {
            self.obstacles
                .push("setup is not for edge nodes or security.plaintext: follow the manual".to_owned());
        }
        let stored = fed_raft::inspect(&datadir::cluster_dir(&config.data_dir)).map_err(|error| error.to_string());
        let parsed = token.map(|token| token.parse::<JoinToken>().map_err(|error| error.to_string()));
        let parsed = parsed.and_then(|parsed| self.unless_obstacle(parsed));
        if let Some(stored) = self.unless_obstacle(stored).flatten() {
            if parsed.is_some_and(|token| token.node.cluster != stored.cluster) {
                let folder = config.data_dir.display();
                self.obstacles.push(format!(
                    "this server belongs to another federation; to give up its users and settings, stop fed-node and \
                     move {folder} aside"
                ));
            }
            return (None, None);
        }
        let Some(JoinToken { address, .. }) = parsed else {
            return (
                Some(if token.is_some() {
                    Step::Join(String::new())
                } else {
                    Step::Init {
                        realm,
                        pending_codes: None,
                    }
                }),
                None,
            );
        };
        let seed = address.resolve_one().await.map_err(|error| error.to_string());
        let connect = |seed| {
            std::net::TcpStream::connect_timeout(&seed, Duration::from_secs(3)).map_err(|error| error.to_string())
        };
        if let Err(why) = seed.clone().and_then(connect) {
            self.obstacles.push(format!(
                "the node at {address} cannot be reached ({why}): start it, and open that port"
            ));
        }
        (token.map(|token| Step::Join(token.to_owned())), seed.ok())
    }

    /// A port that is taken is reported with the others.
    async fn connect_back(&mut self, config: &Config, token: &str) {
        let listener = async { tokio::net::TcpListener::bind(config.peer.listen.resolve_one().await?).await };
        let (Ok(listener), Ok(token)) = (listener.await, token.parse()) else {
            return;
        };
        let address = config.peer_advertised();
        match self.unless_obstacle(connect_back::request(config, &token, listener).await) {
            Some(true) => self
                .found
                .push(format!("the federation's leader reaches it at {address}")),
            Some(false) => self
                .found
                .push(format!("not checked: the leader's release cannot try {address}")),
            None => {}
        }
    }
}
