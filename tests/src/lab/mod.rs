//! The lab: hosts as network namespaces on a bridge, each with a real Asterisk and a fed-node, and a network of phones.
//!
//! Everything is named after the process that made it, is removed with the [`Lab`], and what a dead run left behind is removed by the
//! next one. Logs stay when a test failed, and the failure says where.

mod accounts;
mod asterisk;
mod baresip;
mod command;
mod container;
mod customer;
mod daemon;
mod drivers;
mod federation;
mod floating;
mod http;
mod locate;
mod namespace;
mod network;
mod node;
pub mod pbx;

mod provisioning;
mod roots;
mod run_id;
mod scope;
mod server;
mod setup;

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;

pub use accounts::Account;
pub use asterisk::Asterisk;
pub use baresip::{Audio, Baresip};
pub use command::{Following, capture, finish, run};
pub use container::Container;
pub use customer::CONTEXT;
pub use daemon::Daemon;
pub use federation::{all_objects, leader};
pub use http::request as http_request;
pub use locate::{Asker, Located};
pub use namespace::Namespace;
pub use network::Network;
pub use node::{FedNode, binary as fed_node_binary};
pub use provisioning::Provisioning;
pub use roots::{Installation, Version, available, checkout, replacements};
pub use server::Server;
pub use setup::{Reached, Setup};

use crate::phone::{Phone, Transport};
use asterisk::Place;
use run_id::RunId;

/// A file whose presence keeps the folder of a failed run.
const KEPT: &str = "kept-for-its-logs";
/// How long an Asterisk may take to boot; three at once on two busy cores need a while.
const BOOT: Duration = Duration::from_secs(60);

/// One host: a namespace with an Asterisk in it.
#[derive(Debug)]
pub struct Host {
    /// `h1`, `h2`, ..: its host name and its port on the bridge.
    pub name: String,
    /// Its address.
    pub ip: IpAddr,
    /// `host:port` at which the other nodes call its Asterisk.
    pub advertised: String,
    /// Its network.
    pub namespace: Namespace,
    /// Its Asterisk.
    pub asterisk: Asterisk,
    node: Option<FedNode>,
    keepalived: floating::Keepalived,
    /// How it was set up.
    pub setup: Setup,
    /// Where its fed-node speaks to the others in clear text, if it does.
    clear: Option<IpAddr>,
    /// Where its logs and data lie.
    pub folder: PathBuf,
}

impl Host {
    /// Where its Asterisk listens for SIP.
    pub fn sip(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.setup.sip_port)
    }
}

/// Hosts, wires and phones of one run.
#[derive(Debug)]
pub struct Lab {
    /// The hosts, in the order asked for.
    pub hosts: Vec<Host>,
    /// Hosts outside the federation, from [`Lab::add_control`].
    pub controls: Vec<Host>,
    /// The wires between them.
    pub network: Network,
    phones: Namespace,
    phones_ip: IpAddr,
    root: PathBuf,
    scratch: PathBuf,
    scope: Mutex<scope::Scope>,
    keep: bool,
}

impl Lab {
    /// Makes the hosts and boots their Asterisks.
    ///
    /// # Errors
    /// When anything cannot be made or an Asterisk does not boot; what was made until then is removed again.
    pub fn start(hosts: &[impl Into<Setup> + Copy]) -> Result<Self> {
        Self::start_configured(hosts, |_| Ok(()))
    }

    /// As [`Lab::start`], with a fed-node beside each Asterisk, all one federation, everything up.
    ///
    /// # Errors
    /// As [`Lab::start`], or when the federation cannot be founded.
    pub fn start_federated(hosts: &[impl Into<Setup> + Copy]) -> Result<Self> {
        Self::start_with_program(hosts, &fed_node_binary()?)
    }

    /// As [`Lab::start_federated`], with this fed-node program at every host.
    ///
    /// # Errors
    /// As [`Lab::start_federated`].
    pub fn start_with_program(hosts: &[impl Into<Setup> + Copy], program: &Path) -> Result<Self> {
        let mut lab = Self::start_configured(hosts, |lab| {
            lab.federate(program)?;
            // The customer's context includes the federation's, so his own extensions work for federated phones too.
            lab.hosts[0]
                .node()?
                .run(&["setting", "set", "dialplan_context", CONTEXT])
                .map(drop)
        })?;
        lab.wait_healthy(BOOT).inspect_err(|_| lab.keep_logs())?;
        Ok(lab)
    }

    /// As [`Lab::start`], after `before_boot` has changed the configuration.
    ///
    /// # Errors
    /// As [`Lab::start`], or that of `before_boot`.
    pub fn start_configured(
        hosts: &[impl Into<Setup> + Copy],
        before_boot: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let mut wanted = Vec::from_iter(hosts.iter().map(|host| (*host).into()));
        for (host, version) in wanted.iter_mut().zip(roots::replacements()?.into_iter().cycle()) {
            let needs_chan_sip = host
                .drivers
                .is_some_and(|list| list.split(',').any(|driver| driver == "sip"));
            if !needs_chan_sip || version.root()?.join("usr/lib/asterisk/modules/chan_sip.so").exists() {
                host.version = version;
            }
        }
        run_id::sweep()?;
        let run = RunId::new(NEXT.fetch_add(1, Ordering::Relaxed))?;
        let folder = run.folder();
        fs::create_dir_all(&folder)?;
        run_id::remove_on_signal();
        let network = Network::make(&run)?;
        let (phones, phones_ip) = network.attach("phones", 200)?;
        let mut lab = Self {
            hosts: Vec::new(),
            controls: Vec::new(),
            network,
            phones,
            phones_ip,
            scratch: folder.clone(),
            root: folder,
            scope: Mutex::default(),
            keep: true,
        };
        let hosts = u8::try_from(wanted.len())?;
        for (number, wanted) in (1..=hosts).zip(wanted) {
            let host = lab.make_host(number, hosts, wanted)?;
            lab.hosts.push(host);
        }
        before_boot(&mut lab)?;
        for host in &mut lab.hosts {
            host.asterisk.start()?;
        }
        for host in &mut lab.hosts {
            host.asterisk.wait_ready(BOOT)?;
        }
        lab.keep = false;
        Ok(lab)
    }

    fn make_host(&self, number: u8, hosts: u8, wanted: Setup) -> Result<Host> {
        let name = format!("h{number}");
        let (namespace, ip) = self.network.attach(&name, 10 + number)?;
        namespace.ip(&[
            "addr",
            "add",
            &format!("{}/24", customer::static_ip(number)),
            "dev",
            "eth0",
        ])?;
        let v6 = customer::ipv6(number);
        namespace.ip(&["addr", "add", &format!("{v6}/64"), "dev", "eth0", "nodad"])?;
        let folder = self.root.join(&name);
        fs::create_dir_all(&folder)?;
        let place = Place {
            name: &name,
            number,
            hosts,
            namespace: &namespace,
            ip,
            folder: &folder,
            setup: wanted,
        };
        let asterisk = Asterisk::prepare(&place)?;
        let port = wanted.sip_port;
        let advertised = match wanted.reached {
            Reached::V4 => format!("{ip}:{port}"),
            Reached::V6 => format!("[{v6}]:{port}"),
            Reached::Name => format!("{}:{port}", customer::host_name(number)),
        };
        let clear = wanted
            .clear
            .then(|| Network::attach_loopback(&namespace, 10 + number))
            .transpose()?;
        Ok(Host {
            name,
            ip,
            clear,
            advertised,
            namespace,
            asterisk,
            node: None,
            keepalived: Default::default(),
            setup: wanted,
            folder,
        })
    }

    /// Boots a plain Asterisk without a fed-node, after `configure` has edited its `/etc/asterisk`.
    ///
    /// # Errors
    /// If it cannot be configured or does not boot.
    pub fn add_control(&mut self, version: Version, configure: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let number = u8::try_from(self.hosts.len() + self.controls.len() + 1)?;
        let mut host = self.make_host(number, number, version.into())?;
        configure(&host.asterisk.etc())?;
        host.restart_asterisk()?;
        self.controls.push(host);
        Ok(())
    }

    /// A phone for that device.
    ///
    /// # Errors
    /// When its sockets cannot be opened.
    pub fn phone(&self, id: &str, password: &str, transport: Transport) -> Result<Phone> {
        Phone::new(&self.phones, self.phones_ip, id, password, transport)
    }

    /// One more place on the network, for SIP software that is neither a host nor a phone. It is removed with the value given.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn extra_place(&self, name: &str, last: u8) -> Result<(Namespace, IpAddr)> {
        self.network.attach(name, last)
    }

    /// Where the phones are.
    pub fn phones(&self) -> &Namespace {
        &self.phones
    }

    /// The phones' address.
    pub fn phones_ip(&self) -> IpAddr {
        self.phones_ip
    }

    /// The folder with the logs of all hosts.
    pub fn logs(&self) -> &Path {
        &self.root
    }

    /// Keeps the folder when the lab goes: something failed, and the logs tell what.
    pub fn keep_logs(&mut self) {
        self.keep = true;
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for host in self.hosts.iter_mut().chain(&mut self.controls) {
            let _ = host.node.as_mut().map(FedNode::kill);
            let _ = host.asterisk.kill();
            let _ = fs::remove_dir_all(host.folder.join(node::PROGRAMS));
        }
        if self.keep {
            let _ = fs::write(self.root.join(KEPT), "");
            eprintln!("lab: the logs are in {}", self.root.display());
        } else {
            let _ = fs::remove_dir_all(&self.root);
        }
    }
}

/// The password the lab gives a device.
pub fn password_of(device: &str) -> String {
    format!("pw-of-{device}")
}
