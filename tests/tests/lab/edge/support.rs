//! Users and calls for the edge cases.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, all_objects};
use fed_tests::phone::{Call, Phone, Transport};

pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// The hosts: a member on Asterisk 22, and edges on 16 and 22.
pub(crate) const CORE: usize = 0;
pub(crate) const EDGES: [usize; 2] = [1, 2];

/// Runs a command at the member.
pub(crate) fn run(lab: &Lab, line: &str) -> Result<String> {
    lab.hosts[CORE]
        .node()?
        .run(&line.split_whitespace().collect::<Vec<_>>())
}

pub(crate) fn wait_state(lab: &Lab, host: usize, state: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let nodes = lab.hosts[CORE].node()?.json(&["node", "list"])?;
        let found = all_objects(&nodes)
            .into_iter()
            .find(|node| node["name"] == lab.hosts[host].name);
        ensure!(
            found.is_some_and(|node| node["state"] == state),
            "host {host} is not {state}: {nodes}"
        );
        Ok(())
    })
}

pub(crate) fn has_endpoint(host: &Host, user: &User) -> Result<bool> {
    Ok(host.asterisk.endpoints()?.iter().any(|name| name == user.phone.id()))
}

/// Waits until the host has no contact of the user.
pub(crate) fn wait_gone(host: &Host, user: &User) -> Result<()> {
    eventually(DEADLINE, || {
        let contacts = host.asterisk.contacts()?;
        ensure!(
            contacts.iter().all(|(aor, _)| aor != user.phone.id()),
            "at {}: {contacts:?}",
            host.name
        );
        Ok(())
    })
}

pub(crate) struct User {
    pub(crate) number: String,
    pub(crate) phone: Phone,
    pub(crate) host: usize,
}

impl User {
    pub(crate) fn offline(lab: &Lab, stem: &str, flags: &[&str]) -> Result<Self> {
        let number = lab.number();
        let id = format!("{stem}{number}");
        lab.add_user(CORE, &id, &[&["--number", number.as_str()], flags].concat())?;
        let phone = lab.phone_of(&id, Transport::Udp)?;
        phone.enable_keypad();
        Ok(Self {
            number,
            phone,
            host: CORE,
        })
    }

    pub(crate) fn at(lab: &Lab, stem: &str, host: usize) -> Result<Self> {
        let mut user = Self::offline(lab, stem, &[])?;
        user.move_to(lab, host)?;
        Ok(user)
    }

    /// One attempt, which must succeed.
    pub(crate) fn register(&mut self, lab: &Lab, host: usize) -> Result<()> {
        self.host = host;
        let registered = self.phone.register(lab.hosts[host].sip());
        registered
            .map(drop)
            .with_context(|| format!("{} registers at host {host}", self.phone.id()))
    }

    pub(crate) fn move_to(&mut self, lab: &Lab, host: usize) -> Result<()> {
        self.register(lab, host)?;
        self.wait_located(lab)
    }

    /// Asks only the member, because a query at an edge would fetch the user.
    pub(crate) fn wait_located(&self, lab: &Lab) -> Result<()> {
        eventually(DEADLINE, || {
            lab.hosts[CORE].expect_located(self.phone.id(), &lab.hosts[self.host])
        })
    }

    pub(crate) fn call(&self, lab: &Lab, dialled: &str) -> Result<Call> {
        self.phone.call(lab.hosts[self.host].sip(), dialled)
    }

    pub(crate) fn connect(&self, lab: &Lab, dialled: &str) -> Result<Call> {
        let mut call = self.call(lab, dialled)?;
        call.wait_answer(DEADLINE)
            .with_context(|| format!("{} at host {} calls {dialled}", self.phone.id(), self.host))?;
        Ok(call)
    }

    /// Dials, and waits for the callee's voice.
    pub(crate) fn reaches(&self, lab: &Lab, dialled: &str, callee: &Self) -> Result<()> {
        let mut call = self.connect(lab, dialled)?;
        call.rtp().wait_voice(&callee.phone, DEADLINE)?;
        call.hang_up()
    }

    pub(crate) fn talks_to(&self, lab: &Lab, callee: &Self) -> Result<()> {
        self.reaches(lab, &callee.number, callee)
    }
}
