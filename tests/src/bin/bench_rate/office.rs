//! Servers in a ring: a SIPp at each calls a SIPp at the next.

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use fed_tests::lab::{Lab, Setup, Version};
use fed_tests::phone::{Call, Phone, Transport};
use fed_tests::sipp::load::{self, Caller, Load, Outcome};
use fed_tests::{eventually, join};

pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Plain,
    Federated,
    FewerEvents,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Plain => "static trunks, no fed-node",
            Self::Federated => "federated",
            Self::FewerEvents => "federated, --events used",
        }
    }
}

pub(crate) struct Office<'a> {
    pub(crate) lab: &'a Lab,
    pub(crate) callers: Vec<Caller>,
    /// Those of Asterisk and, if there is one, fed-node at each server.
    pub(crate) processes: Vec<Vec<u32>>,
    /// At the first server.
    pub(crate) phone: Phone,
}

impl Office<'_> {
    pub(crate) fn with(servers: usize, kind: Kind, run: impl FnOnce(&Office<'_>) -> Result<()>) -> Result<()> {
        let is_federated = kind != Kind::Plain;
        let versions = vec![
            Setup {
                call_records: true,
                fewer_events: kind == Kind::FewerEvents,
                ..Setup::of(Version::V22)
            };
            servers
        ];
        let mut lab = if is_federated {
            Lab::start_federated(&versions)?
        } else {
            Lab::start(&versions)?
        };
        let mut processes = Vec::new();
        for host in &mut lab.hosts {
            processes.push(match is_federated {
                true => host.pids()?.to_vec(),
                false => Vec::from_iter(host.asterisk.pid()),
            });
        }
        let outcome = set_up(&lab, is_federated).and_then(|(callers, _callees)| {
            let phone = lab.phone_of(&callers[0].device, Transport::Udp)?;
            let office = Office {
                lab: &lab,
                callers,
                processes,
                phone,
            };
            // Warms up.
            office.offer(servers, calls(10.0, Duration::from_secs(2)))?;
            run(&office)
        });
        outcome.inspect_err(|_| lab.keep_logs())
    }

    /// Shares the load among the first `callers`, and waits until its calls are over.
    pub(crate) fn offer(&self, callers: usize, load: Load) -> Result<Outcome> {
        let share = Load {
            rate: load.rate / callers as f64,
            ..load
        };
        thread::scope(|scope| {
            let callers = self.callers[..callers].iter();
            let runs: Vec<_> = callers
                .map(|caller| scope.spawn(move || caller.run(self.lab, share)))
                .collect();
            let mut outcome = Outcome::default();
            for run in runs {
                outcome.add(&join(run)?)?;
            }
            Ok(outcome)
        })
    }

    /// Ends what an overloaded server still holds, so that it does not burden the next step.
    pub(crate) fn clear(&self) -> Result<()> {
        for host in &self.lab.hosts {
            eventually(DEADLINE, || {
                host.asterisk.cli("channel request hangup all")?;
                let count = host.asterisk.cli("core show channels count")?;
                ensure!(count.starts_with("0 active channels"), "{}: {count}", host.name);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// A call across the first two servers, whose audio comes back.
    pub(crate) fn echo_call(&self) -> Result<Call> {
        let mut call = self.phone.call(self.callers[0].server, &self.callers[0].dialled)?;
        call.wait_answer(DEADLINE)?;
        call.rtp().wait_voice(&self.phone, DEADLINE)?;
        Ok(call)
    }
}

/// Calls without audio that last half a second.
pub(crate) fn calls(rate: f64, time: Duration) -> Load {
    Load {
        rate,
        time,
        length: Duration::from_millis(500),
        has_audio: false,
    }
}

/// The share of an [`Office::echo_call`]'s packets that come back while `during` runs.
pub(crate) fn audio_during<T>(call: &Call, during: impl FnOnce() -> T) -> (f64, T) {
    let (sent, heard) = (call.rtp().sent(), call.rtp().heard());
    let result = during();
    let share = (call.rtp().heard() - heard) as f64 / (call.rtp().sent() - sent) as f64;
    (share, result)
}

fn set_up(lab: &Lab, is_federated: bool) -> Result<(Vec<Caller>, Vec<fed_tests::sipp::SippPhone>)> {
    let device = |number: usize| format!("{}{number}", if is_federated { "user" } else { "static" });
    let (mut callers, mut callees) = (Vec::new(), Vec::new());
    for (host, number) in lab.hosts.iter().zip(1_u16..) {
        let (own, next) = (device(number.into()), usize::from(number) % lab.hosts.len() + 1);
        if is_federated {
            lab.add_user(0, &own, &["--number", &format!("200{number}")])?;
        } else {
            // Otherwise the pattern of static-in would run its Dial again after each hangup.
            let file = host.asterisk.etc().join("extensions.conf");
            fs::write(
                &file,
                fs::read_to_string(&file)? + "[static-in](+)\nexten => h,1,Hangup()\n",
            )?;
            host.asterisk.cli("dialplan reload")?;
        }
        callees.push(load::callee(lab, &own, host.sip(), 6_000 + 10 * number)?);
        callers.push(Caller {
            device: own,
            server: host.sip(),
            dialled: if is_federated {
                format!("200{next}")
            } else {
                format!("8{next}{}", device(next))
            },
            port: 8_000 + 2_000 * number,
        });
    }
    Ok((callers, callees))
}
