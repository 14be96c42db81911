//! Every way that a call can take from a record, as a tree. A [`Plan`] is one of those ways, at one moment.
//!
//! The branches come from the field descriptions, and the planner judges each of them.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Call, Clock, Destination, Live, LocalTime, Origin, Plan};
use crate::features::trunk::placeholders;
use crate::features::voicemail::has_mailbox;
use crate::ids::{NodeId, UserId};
use crate::kinds::{self, Body, Group, InboundRoute, Input, Kind, Owner, RecordRef, Schedule, Schema, Sound};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::User;
use crate::route::{Caller, Cause};

/// Users and records whose branches one tree shows.
const MOST_EXPANDED: usize = 60;

type Read<T> = Result<T, StoreError>;

/// A place that a call reaches, and where it can go from there.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Flow {
    /// When a call comes here from the place before, such as `Key 1`.
    pub via: String,
    /// The kind of the record or `user`; empty if it is neither.
    pub kind: &'static str,
    /// The id within that kind.
    pub id: String,
    /// What it is called.
    pub title: String,
    /// Its numbers or DIDs.
    pub numbers: Vec<String>,
    /// Why calls cannot be served here until the configuration changes.
    pub dead_ends: Vec<String>,
    /// Why a call would not be served now.
    pub warning: Option<String>,
    /// For a place with opening hours, whether it is open now.
    pub is_open: Option<bool>,
    /// Its branches are left out, because the tree has them elsewhere or is full.
    pub is_cut: bool,
    /// Its branches.
    pub next: Vec<Flow>,
}

impl Flow {
    /// The flow from a record, as node `here` would route an outside call now. `None` if there is no such record.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of(view: &MapView<'_>, record: &RecordRef, here: NodeId, clock: Clock) -> Result<Option<Self>, StoreError> {
        let (caller, live) = (
            Caller {
                device: None,
                number: None,
                hops: 0,
            },
            Idle(clock),
        );
        let call = Call {
            origin: Origin::Inbound,
            live: Some(&live),
            ..Call::new(here, &caller, "")
        };
        let mut walk = Walk {
            view,
            call: &call,
            clock,
            expanded: BTreeSet::new(),
        };
        view.exists(record)?.then(|| walk.place(record, true)).transpose()
    }

    fn leaf(via: &str, title: String) -> Self {
        Self {
            via: via.to_owned(),
            title,
            ..Self::default()
        }
    }

    fn unanswered() -> Self {
        Self {
            warning: Some("no mailbox or other destination takes it".to_owned()),
            ..Self::leaf("No answer", "the call ends".to_owned())
        }
    }

    fn has_dead_end(&self) -> bool {
        !self.dead_ends.is_empty() || self.next.iter().any(Self::has_dead_end)
    }
}

/// A federation without calls in progress.
struct Idle(Clock);

impl Live for Idle {
    fn calls(&self, _: &UserId) -> usize {
        0
    }

    fn turn(&self, _: &str) -> usize {
        0
    }

    fn local_time(&self, zone: &str) -> Option<LocalTime> {
        self.0(zone)
    }
}

struct Walk<'a> {
    view: &'a MapView<'a>,
    call: &'a Call<'a>,
    clock: Clock,
    expanded: BTreeSet<RecordRef>,
}

impl Walk<'_> {
    fn destination(&mut self, via: &str, to: &Destination) -> Read<Flow> {
        let (kind, id) = match to {
            Destination::Mailbox(user) => (Owner::User.name(), user.as_str()),
            Destination::Announcement(sound) => (Sound::NAME, sound.as_str()),
            _ => ("", ""),
        };
        let mut flow = match to.target(self.view)? {
            Some(target) if self.view.exists(&target)? => Flow {
                via: via.to_owned(),
                ..self.place(&target, true)?
            },
            _ => Flow {
                kind,
                id: id.to_owned(),
                ..Flow::leaf(via, to.to_string())
            },
        };
        let plan = Plan::by(self.view, self.call, |planner| planner.send(to, None, None))?;
        match plan.cause {
            _ if !plan.steps.is_empty() || flow.has_dead_end() => {}
            Cause::Offline | Cause::Busy | Cause::DoNotDisturb => {
                flow.warning = Some(format!("a call would be refused now: {}", plan.cause));
            }
            // The last line only names the cause.
            _ => flow
                .dead_ends
                .extend(plan.explanation.iter().rev().take(2).next_back().cloned()),
        }
        Ok(flow)
    }

    /// A user or record. A member only rings: its own forwards, overflow and mailbox do not apply.
    fn place(&mut self, place: &RecordRef, is_destination: bool) -> Read<Flow> {
        let mut flow = Flow {
            kind: place.kind,
            id: place.id.clone(),
            ..Flow::leaf("", place.id.clone())
        };
        if let Some(schema) = kinds::named(place.kind) {
            let body = self
                .view
                .record_body(schema, &place.id)?
                .map(|stored| stored.value)
                .unwrap_or_default();
            let numbers = schema
                .fields
                .iter()
                .filter(|field| ["number", "did"].contains(&field.name));
            flow.numbers = numbers
                .flat_map(|field| field.texts(&body))
                .map(str::to_owned)
                .collect();
            if let Some(name) = body
                .get(crate::features::DISPLAY_NAME.name)
                .and_then(|name| name.as_str())
            {
                name.clone_into(&mut flow.title);
            }
            flow.is_open = self.is_open(place)?;
            flow.is_cut = !(is_destination && self.expands(place));
            if !flow.is_cut {
                flow.next = self.branches(schema, &body, flow.is_open.is_some())?;
            }
            flow.dead_ends = schema.warnings(self.view, &place.id, self.clock)?;
            flow.dead_ends
                .retain(|why| !flow.next.iter().any(|next| next.dead_ends.contains(why)));
        } else if let Some(user) = self
            .view
            .user(&UserId::stored(place.id.clone()))?
            .map(|user| user.value)
        {
            flow.numbers = user.numbers.iter().map(ToString::to_string).collect();
            if !user.display_name.is_empty() {
                flow.title.clone_from(&user.display_name);
            }
            let has_phone = !self.view.phones_of(&user.id)?.is_empty();
            flow.is_cut = is_destination && !self.expands(place);
            if is_destination && !flow.is_cut {
                flow.next = self.forwards(&user)?;
                if !has_phone && flow.next.is_empty() {
                    flow.dead_ends
                        .push("the user has no device, forward or mailbox".to_owned());
                } else if flow.next.is_empty() {
                    flow.next.push(Flow::unanswered());
                }
            } else if !has_phone {
                flow.warning = Some("the user has no device".to_owned());
            }
        }
        Ok(flow)
    }

    fn expands(&mut self, place: &RecordRef) -> bool {
        self.expanded.len() < MOST_EXPANDED && self.expanded.insert(place.clone())
    }

    fn is_open(&self, record: &RecordRef) -> Read<Option<bool>> {
        let now = |zone: &Option<String>| zone.as_deref().and_then(self.clock);
        Ok(match record.kind {
            Schedule::NAME => {
                let schedule: Schedule = self.view.record_or_default(&record.id)?;
                Some(schedule.is_open(now(&schedule.time_zone)))
            }
            InboundRoute::NAME => {
                let route: InboundRoute = self.view.record_or_default(&record.id)?;
                let calendar = route.calendar();
                calendar.closes().then(|| calendar.is_open(now(&route.time_zone)))
            }
            _ => None,
        })
    }

    fn branches(&mut self, schema: &Schema, body: &Body, has_hours: bool) -> Read<Vec<Flow>> {
        let (typed, mut next) = (schema.links_of(body).destinations, Vec::new());
        for field in schema.fields {
            let via = match field.name {
                "to" | "open_to" if has_hours => "Open".to_owned(),
                "to" => String::new(),
                "closed_to" => "Closed".to_owned(),
                _ => field.label(),
            };
            for text in field.texts(body) {
                let key = text.split_once('=').map(|(key, to)| (format!("Key {key}"), to));
                let (via, text) = key.as_ref().map_or((&via, text), |(via, to)| (via, to));
                next.push(match (field.input, field.name) {
                    (Input::Destination | Input::Key, _) => match typed.iter().find(|to| to.text() == text) {
                        None if placeholders(text) > 0 => Flow::leaf(via, format!("{text}, by the DID's last digits")),
                        to => self.destination(via, to.unwrap_or(&Destination::parse(text)))?,
                    },
                    (_, "mailbox") => self.destination(via, &Destination::Mailbox(text.to_owned()))?,
                    (_, "member") => Flow {
                        via: "Member".to_owned(),
                        ..self.place(&Group::reference(text), false)?
                    },
                    _ => continue,
                });
            }
        }
        if has_hours && !body.contains_key("closed_to") {
            next.push(self.destination("Closed", &Destination::Closed)?);
        }
        if schema.name == Group::NAME && !body.contains_key("overflow") && !body.contains_key("mailbox") {
            next.push(Flow::unanswered());
        }
        Ok(next)
    }

    fn forwards(&mut self, user: &User) -> Read<Vec<Flow>> {
        let (all, mut next) = (&user.forwards, Vec::new());
        let forwards = [
            ("Always", &all.always),
            ("Busy", &all.busy),
            ("No answer", &all.no_answer),
            ("Offline", &all.offline),
        ];
        for (via, to) in forwards.into_iter().take(if all.always.is_some() { 1 } else { 4 }) {
            if let Some(to) = to {
                next.push(self.destination(via, &Destination::Number(to.to_string()))?);
            }
        }
        if has_mailbox(self.view, user)? {
            next.push(self.destination("Mailbox", &Destination::Mailbox(user.id.to_string()))?);
        }
        Ok(next)
    }
}
