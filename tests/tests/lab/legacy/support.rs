//! Users, phones and calls for the cases.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, Located, Namespace};
use fed_tests::phone::{Call, Incoming, Phone, Transport};

pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

/// Asterisk 22 with PJSIP and IAX2.
pub(crate) const MODERN: usize = 0;
/// Asterisk 16 with `chan_sip` and IAX2, without ARI.
pub(crate) const OLD: usize = 1;
/// Asterisk 16 with PJSIP and `chan_sip`.
pub(crate) const BOTH: usize = 2;

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs a command at the server without ARI.
pub(crate) fn run(lab: &Lab, line: &str) -> Result<String> {
    lab.hosts[OLD].node()?.run(&words(line))
}

pub(crate) fn fails_with<T>(result: Result<T>, text: &str) -> Result<()> {
    let error = format!("{:#}", result.err().with_context(|| format!("no error about {text}"))?);
    ensure!(error.contains(text), "{error}");
    Ok(())
}

/// Waits until calls for the device go to `host`, or nowhere.
pub(crate) fn located(lab: &Lab, device: &str, host: Option<&Host>) -> Result<()> {
    eventually(DEADLINE, || match host {
        Some(host) => lab.hosts[MODERN].expect_located(device, host),
        None => {
            let found = lab.hosts[MODERN].locate(device)?;
            ensure!(found == Located::Refused(480), "{device}: {found:?}");
            Ok(())
        }
    })
}

/// Waits until no driver of `host` has a registration of the device.
pub(crate) fn evicted(host: &Host, device: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let entries = host.asterisk.cli("database show")?;
        let keys = [format!("/Registry/{device} "), format!("/contact/{device};")];
        ensure!(
            !keys.iter().any(|key| entries.contains(key)),
            "{device} is still at {}",
            host.name
        );
        Ok(())
    })
}

/// A test phone as a provider, with a trunk of the same name.
pub(crate) struct Provider {
    pub(crate) phone: Phone,
    _place: Namespace,
}

impl Provider {
    /// The trunk runs at `host`, and presents `15550` and the last `octet` of the provider's address.
    pub(crate) fn at(lab: &Lab, name: &str, octet: u8, host: usize) -> Result<Self> {
        let (place, ip) = lab.extra_place(name, octet)?;
        let phone = Phone::new(&place, ip, name, "none", Transport::Udp)?;
        let (port, node) = (phone.address().port(), &lab.hosts[host].name);
        run(
            lab,
            &format!("provider add {name} --host {ip} --port {port} --transport transport-udp --qualify 0"),
        )?;
        run(
            lab,
            &format!("trunk add {name} --provider {name} --node {node} --caller-id 15550{octet}"),
        )?;
        eventually(DEADLINE, || {
            let status = lab.hosts[host].node()?.json(&["status"])?;
            let mut trunks = status["trunks"].as_array().into_iter().flatten();
            ensure!(
                trunks.any(|row| row["trunk"] == name && row["state"] == "unmonitored"),
                "{status}"
            );
            Ok(())
        })?;
        Ok(Self { phone, _place: place })
    }

    /// Checks that `caller` reaches it, with audio in both directions, and what it receives as (number, caller ID).
    pub(crate) fn is_called(&self, caller: &User, dialled: &str, (number, caller_id): (&str, &str)) -> Result<()> {
        self.phone.forget_incoming();
        let mut call = caller.connect(dialled)?;
        let incoming = self.phone.incoming(DEADLINE)?;
        for (header, user) in [("To", number), ("From", caller_id)] {
            let found = incoming.invite.header(header).unwrap_or_default();
            ensure!(
                found.contains(&format!("sip:{user}@")),
                "{header}: {found} instead of {user}"
            );
        }
        call.rtp().wait_voice(&self.phone, DEADLINE)?;
        incoming.rtp().wait_voice(&caller.phone, DEADLINE)?;
        call.hang_up()?;
        incoming.wait_hang_up(DEADLINE).map(drop)
    }
}

/// Waits until every server has all changes, by a linearizable read at each.
pub(crate) fn applied(lab: &Lab) -> Result<()> {
    lab.hosts
        .iter()
        .try_for_each(|host| host.node()?.run(&words("class show local")).map(drop))
}

/// Waits until the server's Asterisk routes an emergency number.
pub(crate) fn knows_emergency(host: &Host, number: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let globals = host.asterisk.cli("dialplan show globals")?;
        ensure!(globals.contains(&format!("FED_SOS_{number}=")), "{globals}");
        Ok(())
    })
}

/// A user whose id is also the number and the device id, which `chan_sip` must not confuse with a caller on a trunk.
pub(crate) struct User {
    pub(crate) id: &'static str,
    pub(crate) phone: Phone,
    pub(crate) server: SocketAddr,
}

impl User {
    pub(crate) fn at(lab: &Lab, id: &'static str, host: usize, flags: &str) -> Result<Self> {
        lab.add_user(host, id, &words(flags))?;
        let (phone, server) = (lab.phone_of(id, Transport::Udp)?, lab.hosts[host].sip());
        let mut user = Self { id, phone, server };
        user.register(lab, &lab.hosts[host], server.port())?;
        Ok(user)
    }

    /// At a server that has `chan_sip`, with that driver.
    pub(crate) fn on_chan_sip(lab: &Lab, id: &'static str, host: usize) -> Result<Self> {
        lab.add_user(host, id, &words("--technology sip"))?;
        let (phone, server) = (lab.phone_of(id, Transport::Udp)?, lab.hosts[host].sip());
        let mut user = Self { id, phone, server };
        user.register(
            lab,
            &lab.hosts[host],
            if host == BOTH {
                Lab::CHAN_SIP_PORT
            } else {
                server.port()
            },
        )?;
        Ok(user)
    }

    pub(crate) fn register(&mut self, lab: &Lab, host: &Host, port: u16) -> Result<()> {
        self.server = SocketAddr::new(host.ip, port);
        eventually(DEADLINE, || self.phone.register(self.server))?;
        located(lab, self.id, Some(host))
    }

    pub(crate) fn call(&self, dialled: &str) -> Result<Call> {
        self.phone.call(self.server, dialled)
    }

    pub(crate) fn connect(&self, dialled: &str) -> Result<Call> {
        let mut call = self.call(dialled)?;
        call.wait_answer(DEADLINE)
            .with_context(|| format!("{} at {} calls {dialled}", self.id, self.server))?;
        Ok(call)
    }

    pub(crate) fn is_refused(&self, dialled: &str, status: u16) -> Result<()> {
        let ended = self.call(dialled)?.wait_refusal(DEADLINE)?;
        ensure!(ended.status == status, "{} calls {dialled}: {ended:?}", self.id);
        Ok(())
    }

    pub(crate) fn rung_by(&self, number: &str) -> Result<Incoming> {
        let incoming = self
            .phone
            .incoming(DEADLINE)
            .with_context(|| format!("{number} calls {}", self.id))?;
        let from = incoming.invite.header("From").unwrap_or_default();
        ensure!(
            from.contains(&format!("sip:{number}@")),
            "{} sees {from} instead of {number}",
            self.id
        );
        Ok(incoming)
    }

    /// A whole call, with the caller ID and audio in both directions.
    pub(crate) fn talks_to(&self, callee: &Self) -> Result<()> {
        let mut call = self.connect(callee.id)?;
        let incoming = callee.rung_by(self.id)?;
        call.rtp().wait_voice(&callee.phone, DEADLINE)?;
        incoming.rtp().wait_voice(&self.phone, DEADLINE)?;
        call.hang_up()?;
        incoming.wait_hang_up(DEADLINE).map(drop)
    }

    /// Calls the IAX2 phone, which echoes.
    pub(crate) fn hears_echo(&self, dialled: &str) -> Result<()> {
        self.connect(dialled)?.rtp().wait_voice(&self.phone, DEADLINE)
    }
}
