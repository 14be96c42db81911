//! Plays a plan with real phones.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use fed_tests::eventually;
use fed_tests::lab::Host;
use fed_tests::phone::{Behaviour, Codec, Leg, LegState, Phone, Tone, Transport};

use crate::action::{Party, Target};
use crate::check::{Failure, Lamps, Promise};
use crate::faults::Meeting;
use crate::model::{Gesture, LineId, Model};
use crate::office::{DID_PREFIX, Office, SETUP, floating};
use crate::plan::{Plan, Quirk};
use crate::records::Placed;
use crate::stream::Stream;

pub(crate) struct Desk {
    pub(crate) phone: Phone,
    pub(crate) server: usize,
    sends_info: bool,
    dials_short: bool,
    has_early_media: bool,
}

/// A sequence in progress.
pub(crate) struct Run<'a> {
    pub(crate) office: &'a Office<'a>,
    pub(crate) lamps: &'a mut Lamps,
    pub(crate) meeting: &'a Meeting,
    pub(crate) desks: BTreeMap<Party, Desk>,
    pub(crate) legs: BTreeMap<LineId, (Party, Leg)>,
    pub(crate) placed: BTreeMap<LineId, Placed>,
    pub(crate) model: Model,
    pub(crate) stream: Option<Stream>,
}

/// Returns the first failure, with the number of steps that were played.
pub(crate) fn play(
    office: &Office<'_>,
    lamps: &mut Lamps,
    meeting: &Meeting,
    plan: &Plan,
) -> Result<Option<(usize, Failure)>> {
    lamps.renew(office)?;
    let second = UNIX_EPOCH.elapsed()?.as_secs();
    let mut run = Run::new(office, lamps, meeting, plan)?;
    // Records have whole seconds, and those of the previous sequence must not count for this one. Asterisk's
    // clock for call ids lags by a timer tick.
    sleep(Duration::from_millis(second * 1_000 + 1_020).saturating_sub(UNIX_EPOCH.elapsed()?));
    let mut failure = None;
    for (count, action) in (1..).zip(&plan.steps) {
        let (next, gesture) = run
            .model
            .after(*action)
            .with_context(|| format!("impossible: {action}"))?;
        let before = std::mem::replace(&mut run.model, next);
        let performed = match gesture {
            Gesture::Suffer(server, fault) => run.suffer(server, fault, &before.find(|line| line.server == server))?,
            _ => (run.perform(action.0, gesture)).map_err(|why| Failure::new(Promise::Calls, format!("{why:#}"))),
        };
        if let Some(stream) = &mut run.stream {
            stream.notice(office, gesture)?;
        }
        if let Err(why) = performed.and_then(|()| run.settle()).and_then(|()| run.check_stream()) {
            failure = Some((count, why));
            break;
        }
    }
    let mut ended = run.finish(failure.is_none());
    // A call that is reconnected gets another recording, and a node that crashes loses its last events.
    if failure.is_none() && office.has_features && plan.faults().is_empty() {
        ended = ended
            .and_then(|()| run.check_recordings(second))
            .and_then(|()| run.check_stories())
            .and_then(|()| run.check_history(second));
    }
    if failure.is_some() || ended.is_err() {
        run.clear()?;
    }
    Ok(failure.or(ended.err().map(|why| (plan.steps.len(), why))))
}

impl<'a> Run<'a> {
    fn new(office: &'a Office<'a>, lamps: &'a mut Lamps, meeting: &'a Meeting, plan: &Plan) -> Result<Self> {
        let mut run = Self {
            office,
            lamps,
            meeting,
            desks: BTreeMap::new(),
            legs: BTreeMap::new(),
            placed: BTreeMap::new(),
            model: plan.start(),
            stream: office
                .has_events
                .then(|| Stream::open(office, plan.start().server(Party::Bob)))
                .transpose()?,
        };
        if office.has_sites {
            office.log_in(true)?;
        }
        if office.has_features {
            office.block(false)?;
            office.give_mobile(false)?;
        }
        for party in Party::ALL {
            let setup = plan.phones.get(&party).cloned().unwrap_or_default();
            let has = |quirk| setup.quirks.contains(&quirk);
            let transport = if has(Quirk::Tcp) {
                Transport::Tcp
            } else {
                Transport::Udp
            };
            let phone = match party {
                Party::Outsider => office.provider.clone(),
                _ => office.lab().phone_of(&office.id(party), transport)?,
            };
            phone.behave(if has(Quirk::EarlyMedia) {
                Behaviour::EarlyMedia
            } else {
                Behaviour::Ring
            });
            phone.enable_keypad();
            phone.support_replaces(plan.floating);
            phone.send_tone(Tone(party as usize));
            phone.speak(&[if has(Quirk::Alaw) { Codec::Alaw } else { Codec::Ulaw }]);
            if has(Quirk::Nat) && party != Party::Outsider {
                phone.use_private_address();
            }
            let (server, sends_info) = (setup.server.saturating_sub(1), has(Quirk::KeysByInfo));
            let desk = Desk {
                phone,
                server,
                sends_info,
                has_early_media: has(Quirk::EarlyMedia),
                dials_short: has(Quirk::ShortNumbers) && party.is_at_main_site(),
            };
            run.desks.insert(party, desk);
            if party != Party::Outsider {
                run.register(party)?;
            }
        }
        Ok(run)
    }

    fn register(&self, party: Party) -> Result<()> {
        let desk = &self.desks[&party];
        match self.office.is_control() {
            true => eventually(SETUP, || desk.phone.register(self.office.sip(0))).map(drop),
            false if self.model.is_floating => {
                eventually(SETUP, || desk.phone.register(floating(desk.server)))?;
                let lab = self.office.lab();
                let located = |asker: &Host| asker.expect_located(desk.phone.id(), &lab.hosts[desk.server]);
                (lab.hosts.iter()).try_for_each(|asker| eventually(SETUP, || located(asker)).map(drop))
            }
            false => self.office.lab().register(&desk.phone, desk.server).map(drop),
        }
    }

    fn leg(&mut self, id: LineId) -> Result<&mut Leg> {
        Ok(&mut self.legs.get_mut(&id).context("the phone has no such call")?.1)
    }

    fn perform(&mut self, party: Party, gesture: Gesture) -> Result<()> {
        let (office, desk) = (self.office, self.desks.get_mut(&party).context("no such phone")?);
        let server = match self.model.is_floating && party != Party::Outsider {
            true => floating(desk.server),
            false => office.sip(desk.server),
        };
        let keys = if desk.dials_short {
            Office::short_number
        } else {
            Office::number
        };
        match gesture {
            Gesture::Dial(id, target) => {
                let (name, own) = (party.display_name(), office.number(Target::Person(party)));
                let from = format!("\"{name}\" <sip:{own}@{}>;tag={id}", desk.phone.address().ip());
                let (number, headers) = match party {
                    Party::Outsider => (
                        DID_PREFIX.to_owned() + &office.number(target),
                        &[("From", from.as_str())][..],
                    ),
                    _ => (keys(office, target), &[][..]),
                };
                self.placed.insert(id, Placed::now(party, &number));
                let call = desk.phone.call_with(server, &number, headers)?;
                self.legs.insert(id, (party, Leg::Placed(call.into())));
            }
            Gesture::Answer(id) => match self.leg(id)? {
                Leg::Received(call) => call.answer()?,
                Leg::Placed(_) => bail!("the phone does not ring"),
            },
            Gesture::Accept(id) => {
                self.perform(party, Gesture::Answer(id))?;
                let rtp = self.leg(id)?.rtp();
                eventually(SETUP, || {
                    (rtp.heard() > 0).then_some(()).context("the mobile hears no prompt")
                })?;
                rtp.press("1")?;
            }
            Gesture::Block(is_on) => office.block(is_on)?,
            Gesture::Mobile(is_on) => office.give_mobile(is_on)?,
            Gesture::Record(id, is_on) => self.leg(id)?.rtp().press(if is_on { "*32" } else { "*33" })?,
            Gesture::Remove(room) => {
                let (room, number) = (office.id(["a", "b"][room]), office.number(Target::Person(party)));
                office.host(0).node()?.run(&["room", "kick", &room, &number])?;
            }
            Gesture::End(id) => {
                let is_provider = desk.has_early_media;
                let leg = self.leg(id)?;
                match (leg.poll()?, leg) {
                    (LegState::Early, Leg::Received(call)) if is_provider => call.refuse([404, 503][id % 2])?,
                    (_, leg) => leg.end()?,
                }
                self.remove(id);
            }
            Gesture::Hold(id, is_held) => self.leg(id)?.hold(is_held)?,
            Gesture::Blind(id, target) => {
                self.leg(id)?
                    .transfer(&format!("sip:{}@{}", keys(office, target), server.ip()))?;
                self.remove(id);
            }
            Gesture::Attended { held, active } => {
                let uri = self.leg(active)?.replacing_uri()?;
                self.leg(held)?.transfer(&uri)?;
                self.remove(held);
            }
            Gesture::Press(id, key) if desk.sends_info => self.leg(id)?.send_key(key)?,
            Gesture::Press(id, key) => self.leg(id)?.rtp().press(&key.to_string())?,
            Gesture::Move(server) => {
                desk.server = server;
                self.register(party)?;
            }
            Gesture::Login(is_in) => office.log_in(is_in)?,
            Gesture::Suffer(..) => bail!("no phone causes a fault"),
            Gesture::Forward(None) => desk.phone.behave(Behaviour::Ring),
            Gesture::Forward(Some(to)) => {
                let number = keys(office, Target::Person(to)).leak();
                desk.phone.behave(Behaviour::Redirect(number, server));
            }
        }
        Ok(())
    }

    pub(crate) fn remove(&mut self, id: LineId) {
        self.legs.remove(&id);
        self.placed.entry(id).and_modify(Placed::end);
    }

    /// Everybody hangs up. Those who wait in a queue go first, so that no further phone rings.
    fn finish(&mut self, is_checked: bool) -> Result<(), Failure> {
        let mut ids = Vec::from_iter(self.legs.keys().copied());
        ids.sort_by_key(|id| (self.legs[id].0 == Party::AGENT, self.model.is_ringing(*id)));
        let model = std::mem::take(&mut self.model);
        for id in ids {
            // The other party may be hanging up at the same moment.
            let _ = self.leg(id).and_then(Leg::end);
            self.remove(id);
        }
        if !is_checked {
            return Ok(());
        }
        self.check_nothing_left()?;
        self.check_stream()?;
        self.check_records(&model.plain)
    }

    /// After a failure, makes the office usable for the next sequence.
    fn clear(&mut self) -> Result<()> {
        eventually(SETUP, || {
            for desk in self.desks.values() {
                while let Ok(call) = desk.phone.incoming(Duration::ZERO) {
                    Leg::Received(call.into()).end()?;
                }
            }
            let left = self.channels()?;
            for (host, channel) in &left {
                self.office
                    .host(*host)
                    .asterisk
                    .cli(&format!("channel request hangup {channel}"))?;
            }
            left.is_empty().then_some(()).context("channels cannot be hung up")
        })
    }
}
