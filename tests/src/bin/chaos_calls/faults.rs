//! Injects a fault once for all offices that play side by side, and plays what their users do meanwhile.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, anyhow};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::{Leg, Phone};
use parking_lot::{Condvar, Mutex, RwLock};

use crate::action::{Fault, Party, SERVERS};
use crate::check::{Failure, Promise, within};
use crate::office::{SETUP, floating};
use crate::play::Run;

/// How long a repair may take: failure detection, and then what any step may take.
const REPAIR: Duration = Duration::from_secs(15);
/// From the end of a session until both sides of a cut have given the other up.
const GIVING_UP: Duration = Duration::from_secs(5);

/// A barrier that an office leaves when its sequence has ended.
#[derive(Default)]
pub(crate) struct Meeting {
    state: Mutex<Attendance>,
    changed: Condvar,
}

#[derive(Default)]
struct Attendance {
    expected: usize,
    waiting: usize,
    round: usize,
    error: Option<String>,
}

impl Meeting {
    pub(crate) fn of(offices: usize) -> Self {
        let meeting = Self::default();
        meeting.state.lock().expected = offices;
        meeting
    }

    pub(crate) fn leave(&self) {
        self.state.lock().expected -= 1;
        self.changed.notify_all();
    }

    /// Waits for the other offices. One of them then runs `act`.
    fn meet(&self, lab: &RwLock<Lab>, act: impl FnOnce(&mut Lab) -> Result<()>) -> Result<()> {
        let mut state = self.state.lock();
        let round = state.round;
        state.waiting += 1;
        (self.changed).wait_while(&mut state, |state| {
            state.round == round && state.waiting < state.expected
        });
        if state.round == round {
            state.error = act(&mut lab.write()).err().map(|why| format!("{why:#}"));
            (state.waiting, state.round) = (0, round + 1);
            self.changed.notify_all();
        }
        state.error.clone().map_or(Ok(()), |why| Err(anyhow!(why)))
    }
}

/// Returns when the other nodes have ended the server's session, if they do.
fn inject(lab: &mut Lab, server: usize, fault: Fault, is_floating: bool) -> Result<()> {
    // A call in its first half second is not reconnected.
    sleep(Duration::from_millis(500));
    let others = [1, 2].map(|offset| (server + offset) % SERVERS);
    let mut names = others.map(|other| lab.hosts[other].name.clone()).to_vec();
    // If the phones reached two holders, ARP would decide between them.
    names.extend(is_floating.then(|| "phones".to_owned()));
    let host = &mut lab.hosts[server];
    match fault {
        Fault::NodeRestarts => return host.stop_node_for_restart(),
        Fault::NodeCrashes => host.node_mut()?.kill()?,
        Fault::NodeIsCutOff => host.isolate_node()?,
        Fault::ServerIsCutOff => names.iter().try_for_each(|other| lab.network.cut(&host.name, other))?,
        Fault::AsteriskCrashes => return host.asterisk.kill(),
        Fault::HostDies => return lab.kill_host(server),
    }
    (others.iter()).try_for_each(|other| lab.hosts[*other].wait_peer_down(&lab.hosts[server], SETUP))?;
    if fault == Fault::ServerIsCutOff {
        sleep(GIVING_UP);
    }
    Ok(())
}

fn recover(lab: &mut Lab, server: usize, is_floating: bool) -> Result<()> {
    lab.network.heal()?;
    let host = &mut lab.hosts[server];
    lab.network.plug(&host.name, true)?;
    host.namespace.accept_incoming()?;
    if !host.asterisk.is_running() {
        host.restart_asterisk()?;
    }
    if !host.node_mut()?.is_running() {
        host.restart_node()?;
    }
    host.start_keepalived()?;
    lab.wait_healthy(2 * SETUP)?;
    lab.hosts[server].wait_short_path(SETUP)?;
    crate::office::wait_hosting(lab)?;
    let mut servers = (0..SERVERS).filter(|_| is_floating);
    servers.try_for_each(|server| lab.move_address(floating(server).ip(), server))
}

impl Run<'_> {
    /// `lost` are the lines of the failed server, and the model is that after the fault.
    pub(crate) fn suffer(&mut self, server: usize, fault: Fault, lost: &[usize]) -> Result<Result<(), Failure>> {
        let is_floating = self.model.is_floating;
        let moves = is_floating && (fault.loses_calls() || fault == Fault::ServerIsCutOff);
        self.meeting
            .meet(self.office.lab, |lab| inject(lab, server, fault, is_floating))?;
        let mut survived = match fault {
            _ if moves => self.follow_address(lost),
            Fault::ServerIsCutOff => Ok(()),
            _ if fault.loses_calls() => self.come_back(lost),
            _ => self.settle_calls(Duration::ZERO),
        };
        self.meeting
            .meet(self.office.lab, |lab| recover(lab, server, is_floating))?;
        self.lamps.renew(self.office)?;
        if moves {
            // The address has been moved back.
            survived = survived.and_then(|()| self.follow_address(lost));
        } else if fault == Fault::ServerIsCutOff {
            // The majority's call backs, which are cancelled when the parties are joined again.
            survived = within(REPAIR, Duration::ZERO, || self.check_conversations());
            self.desks
                .values()
                .map(|desk| &desk.phone)
                .for_each(Phone::forget_incoming);
        }
        Ok(survived)
    }

    /// The phones of the address that has moved replace the legs of their conversations, and give up their other calls.
    fn follow_address(&mut self, lines: &[usize]) -> Result<(), Failure> {
        for id in lines {
            match self.legs.get_mut(id) {
                Some((party, leg)) if self.model.lines.contains_key(id) => (leg.wait_replaced(REPAIR))
                    .map_err(|_| Failure::new(Promise::Calls, format!("the call of {party} is not resumed")))?,
                Some(_) => self.remove(*id),
                None => {}
            }
        }
        self.settle_calls(REPAIR)
    }

    /// The users of the failed server give up their dead calls, register elsewhere, and answer when called back.
    fn come_back(&mut self, lost: &[usize]) -> Result<(), Failure> {
        let failed = |why: anyhow::Error| Failure::new(Promise::Calls, format!("{why:#}"));
        lost.iter().for_each(|id| self.remove(*id));
        for (party, desk) in &mut self.desks {
            let server = self.model.server(*party);
            if *party != Party::Outsider && std::mem::replace(&mut desk.server, server) != server {
                eventually(SETUP, || desk.phone.register(self.office.sip(server))).map_err(failed)?;
            }
        }
        for id in lost.iter().filter(|id| self.model.lines.contains_key(id)) {
            let party = self.model.lines[id].party;
            let call = self.desks[&party].phone.incoming(REPAIR);
            let call = call.map_err(|_| failed(anyhow!("{party} is not called back")))?;
            call.answer().map_err(failed)?;
            self.legs.insert(*id, (party, Leg::Received(call.into())));
        }
        self.settle_calls(REPAIR)
    }
}
