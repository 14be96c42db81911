//! What the cases share: roles, users with phones, and faults.

pub(crate) mod browser;
pub(crate) mod carrier;
pub(crate) mod office;
pub(crate) mod parties;
pub(crate) mod records;
pub(crate) mod sql;

use std::net::SocketAddr;
use std::time::Duration;
use std::{fs, panic, thread};

use anyhow::{Context, Result, bail, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Call, Incoming, Phone, Subscription, Transport};

pub(crate) const DEADLINE: Duration = Duration::from_secs(30);
/// Longer than any hang-up takes, and shorter than the timers that end a forgotten call.
pub(crate) const HANG_UP: Duration = Duration::from_secs(10);

pub(crate) fn in_both_roles(lab: &Lab, case: impl Fn(&Roles<'_>) -> Result<()> + Sync) -> Result<()> {
    thread::scope(|scope| {
        let reversed = scope.spawn(|| in_roles(lab, 1, 0, &case));
        let first = in_roles(lab, 0, 1, &case);
        match (first, reversed.join().unwrap_or_else(|why| panic::resume_unwind(why))) {
            (Err(first), Err(second)) => bail!("{first:#}\n    {second:#}"),
            (first, second) => first.and(second),
        }
    })
}

pub(crate) fn in_roles(lab: &Lab, near: usize, far: usize, case: impl Fn(&Roles<'_>) -> Result<()>) -> Result<()> {
    let version = |host: usize| lab.hosts[host].asterisk.version().number();
    case(&Roles::new(lab, near, far)).with_context(|| format!("near {}, far {}", version(near), version(far)))
}

/// The three servers, as one run of a case uses them. In a pair, the third is the first.
pub(crate) struct Roles<'a> {
    pub(crate) lab: &'a Lab,
    pub(crate) near: &'a Host,
    pub(crate) far: &'a Host,
    pub(crate) third: &'a Host,
}

impl<'a> Roles<'a> {
    pub(crate) fn new(lab: &'a Lab, near: usize, far: usize) -> Self {
        let [near, far, third] = [near, far, 3 - near - far].map(|host| &lab.hosts[host % lab.hosts.len()]);
        Self { lab, near, far, third }
    }

    /// An id that no other case uses.
    pub(crate) fn name(&self, stem: &str) -> String {
        self.lab.name(stem)
    }

    /// A number that no other case uses.
    pub(crate) fn number(&self) -> String {
        self.lab.number()
    }

    /// The host, or the third if it is an edge: an edge has no client API, and hosts no trunks, queues or rooms.
    pub(crate) fn member(&self, host: &'a Host) -> &'a Host {
        if host.setup.edge { self.third } else { host }
    }

    /// The hosts that know every user.
    pub(crate) fn members(&self) -> impl Iterator<Item = &'a Host> + use<'a> {
        self.lab.hosts.iter().filter(|host| !host.setup.edge)
    }

    /// Runs a fed-node command at the near server.
    pub(crate) fn run(&self, line: &str) -> Result<String> {
        self.member(self.near)
            .node()?
            .run(&line.split_whitespace().collect::<Vec<_>>())
    }

    /// A new user, registered at `host`. `flags` are those of `user add`.
    pub(crate) fn user(&self, stem: &str, host: &Host, flags: &str) -> Result<User> {
        let mut user = self.offline_user(stem, flags)?;
        self.register(&mut user, host)?;
        Ok(user)
    }

    pub(crate) fn offline_user(&self, stem: &str, flags: &str) -> Result<User> {
        let (id, number) = (self.name(stem), self.number());
        let phone = self.add_phone(&id, &format!("user add {id} --number {number} {flags}"))?;
        Ok(User {
            id,
            number,
            phone,
            server: self.near.sip(),
        })
    }

    /// Another device of `user`, registered at `host`.
    pub(crate) fn device(&self, user: &User, host: &Host) -> Result<User> {
        let id = self.name("device");
        let phone = self.add_phone(&id, &format!("device add {id} --user {}", user.id))?;
        let mut device = User { phone, ..user.clone() };
        self.register(&mut device, host)?;
        Ok(device)
    }

    /// Registers the user's phone, and waits until every running node routes to it.
    pub(crate) fn register(&self, user: &mut User, host: &Host) -> Result<()> {
        user.server = host.sip();
        eventually(DEADLINE, || user.phone.register(host.sip()))?;
        for asker in self.members() {
            if asker.node()?.was_started() {
                eventually(DEADLINE, || asker.expect_located(user.phone.id(), host))?;
            }
        }
        Ok(())
    }

    fn add_phone(&self, device: &str, command: &str) -> Result<Phone> {
        let args: Vec<_> = command.split_whitespace().chain(["--password-stdin"]).collect();
        self.member(self.near)
            .node()?
            .run_with_input(&args, &fed_tests::lab::password_of(device))?;
        let phone = self.lab.phone_of(device, Transport::Udp)?;
        phone.enable_keypad();
        Ok(phone)
    }
}

/// A user at one of their phones.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) id: String,
    pub(crate) number: String,
    pub(crate) phone: Phone,
    pub(crate) server: SocketAddr,
}

impl User {
    pub(crate) fn call(&self, dialled: &str) -> Result<Call> {
        self.phone.call(self.server, dialled)
    }

    /// Calls and waits for the answer.
    pub(crate) fn connect(&self, dialled: &str) -> Result<Call> {
        let mut call = self.call(dialled)?;
        call.wait_answer(DEADLINE)
            .with_context(|| format!("{} calls {dialled}", self.id))?;
        Ok(call)
    }

    pub(crate) fn incoming(&self) -> Result<Incoming> {
        self.phone.incoming(DEADLINE)
    }

    pub(crate) fn subscribe(&self, event: &str, target: &str) -> Result<Subscription> {
        self.phone.subscribe(self.server, event, target)
    }
}

/// Appends to one of Asterisk's configuration files, until the end of the case.
pub(crate) fn append_config(lab: &Lab, host: &Host, file: &str, text: &str) -> Result<()> {
    lab.own(file);
    let file = host.asterisk.etc().join(file);
    Ok(fs::write(&file, format!("{}\n{text}", fs::read_to_string(&file)?))?)
}

/// Waits until no call is left at these servers.
pub(crate) fn no_channels(hosts: &[&Host]) -> Result<()> {
    hosts.iter().try_for_each(|host| {
        eventually(HANG_UP, || {
            let channels = host.asterisk.channels()?;
            ensure!(channels.is_empty(), "left behind at {}: {channels:#?}", host.name);
            Ok(())
        })
    })
}

/// Unplugs a server, then kills its fed-node and its Asterisk.
pub(crate) fn kill_server(lab: &mut Lab, host: usize) -> Result<()> {
    lab.kill_host(host)
}

/// Cuts a server off from the others. Phones still reach it.
pub(crate) fn isolate(lab: &mut Lab, host: usize) -> Result<()> {
    let name = &lab.hosts[host].name;
    let mut others = lab.hosts.iter().filter(|other| other.name != *name);
    others.try_for_each(|other| lab.network.cut(name, &other.name))
}

/// Heals the network, restarts what was killed, and waits until the federation is healthy.
pub(crate) fn restore(lab: &mut Lab) -> Result<()> {
    lab.network.heal()?;
    for host in &mut lab.hosts {
        if !host.asterisk.is_running() {
            lab.network.plug(&host.name, true)?;
            host.restart_asterisk()?;
        }
        if let Ok(node) = host.node_mut()
            && !node.is_running()
        {
            node.start()?;
        }
        host.start_keepalived()?;
    }
    match lab.hosts.iter().all(|host| host.node().is_ok()) {
        true => lab.wait_healthy(2 * DEADLINE),
        false => Ok(()),
    }
}
