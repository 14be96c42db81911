//! Decides whether a number of another server can be added to a home's dialplan without changing a call of its own,
//! and where. Pure.

use std::collections::{BTreeMap, BTreeSet};

use fed_core::{features::home::is_context, services::Pattern};

use super::{
    dialplan::{Caller, Dialplan, Extension, Step},
    freepbx,
    listing::Listing,
    numbering::{Numbering, Reached},
    pattern,
    trace::{Call, End, GeneralStep, Outcome, Target, Trace, trace},
};

/// The options of `Dial` that give the caller a key: hang up, park, transfer and record.
const CALLER_KEYS: &str = "HKTWX";

/// A context from which the home's extensions are dialled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) context: String,
    /// Holds most of them, and so is what menus include.
    pub(super) holder: String,
    /// It is no phone's context. It only has a pattern that dials any endpoint by its name.
    pub(super) is_secondary: bool,
    /// Its phones cannot call those of the main context, as a hotel's rooms cannot call the staff.
    pub(super) is_restricted: bool,
    /// Those of [`CALLER_KEYS`] that every call to an extension has.
    pub(super) keys: String,
    /// Where those calls are recorded.
    pub(super) recording: Option<String>,
    /// Where those calls end for some callers, or at some times.
    pub(super) refusals: BTreeSet<String>,
}

/// Where an added extension takes the call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    /// In a context, at a priority. The steps before it are those of the administrator's pattern.
    At(String, u32),
    /// Behind the switch of a context, which keeps its precedence also for numbers that it gains later.
    Behind(String),
}

impl Entry {
    pub(super) fn context(&self) -> &str {
        let (Self::At(context, _) | Self::Behind(context)) = self;
        context
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict<'a> {
    Free {
        /// The outbound route that has taken the number so far.
        outbound: Option<String>,
        is_recorded: bool,
        /// Those of [`Origin::refusals`] that a call to the number can reach too.
        refusals: BTreeSet<String>,
    },
    /// The dialplan sends it to the federation itself.
    Routed,
    OldRoute(OldRoute<'a>),
    /// The dialplan has an extension for it, or a pattern of numbers of its length.
    Own {
        place: String,
        is_pattern: bool,
    },
    /// Why it is unknown whether it has.
    Doubtful(String),
}

/// An extension that dials over a trunk of the administrator's to another server of the federation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OldRoute<'a> {
    pub(super) place: String,
    pub(super) peer: &'a str,
    pub(super) trunk: String,
    /// Whether it does more than dial.
    pub(super) has_steps: bool,
    pub(super) context: String,
}

pub(super) struct Placed<'a> {
    pub(super) verdict: Verdict<'a>,
    /// They apply if the number is added.
    pub(super) entries: Vec<Entry>,
    /// The contexts in which an added extension would get the call first.
    pub(super) searched: Vec<&'a str>,
    /// The dialplan would dial an endpoint that is named after the number.
    pub(super) dials_endpoint: bool,
    /// What the old route sends.
    pub(super) sent: Option<String>,
}

/// The letters among the options of `Dial` that give the caller a key.
pub(super) fn caller_keys(options: &str) -> String {
    let mut depth = 0_usize;
    let is_key = |c: &char| {
        depth = (depth + usize::from(*c == '(')).saturating_sub(usize::from(*c == ')'));
        depth == 0 && CALLER_KEYS.contains(*c)
    };
    options.chars().filter(is_key).collect()
}

impl Origin {
    /// The main context first.
    pub(super) fn all(dialplan: &Dialplan, numbering: &Numbering<'_>) -> Vec<Self> {
        let mut numbers = BTreeMap::<&str, Vec<_>>::new();
        for (endpoint, number, context) in numbering.phones() {
            for context in BTreeSet::from([context, endpoint.get("context")]) {
                numbers
                    .entry(context)
                    .or_default()
                    .push((endpoint.name.as_str(), number));
            }
        }
        let mut all = Vec::from_iter(
            numbers
                .iter()
                .filter_map(|(context, phones)| Self::of(dialplan, context, phones)),
        );
        all.sort_by_key(|origin| origin.context != numbering.context);
        let of_main = numbering
            .phones()
            .filter(|(of, ..)| of.get("context") == numbering.context);
        let of_main = Vec::from_iter(of_main.map(|(of, number, _)| (of.name.as_str(), number)));
        for origin in all
            .iter_mut()
            .filter(|of| of.context != numbering.context && !of_main.is_empty())
        {
            origin.is_restricted = !of_main
                .chunks(1)
                .any(|phone| Self::of(dialplan, &origin.context, phone).is_some());
        }
        let mut others = BTreeSet::new();
        for extension in dialplan
            .extensions()
            .filter(|of| !of.is_literal() && !freepbx::manages(dialplan))
        {
            let (context, mut phones) = (&extension.context, numbering.phones());
            let phone = phones.find(|(of, number, _)| of.name == *number && pattern::matches(&extension.name, number));
            let is_new = !all.iter().any(|of| [&of.context, &of.holder].contains(&context));
            if let Some((_, number, _)) = phone.filter(|_| is_new && others.insert(context)) {
                let origin = Self::of(dialplan, context, &[(number, number)]);
                all.extend(origin.map(|origin| Self {
                    is_secondary: true,
                    ..origin
                }));
            }
        }
        all
    }

    /// `None` if it reaches none of these endpoints by its number, as the context of a lobby phone does not.
    fn of(dialplan: &Dialplan, context: &str, phones: &[(&str, &str)]) -> Option<Self> {
        let mut origin = Self {
            context: Some(context).filter(|name| is_context(name))?.to_owned(),
            holder: freepbx::EXTENSIONS.to_owned(),
            keys: CALLER_KEYS.to_owned(),
            ..Self::default()
        };
        if freepbx::manages(dialplan) {
            return dialplan.tree(context).contains(&freepbx::EXTENSIONS).then_some(origin);
        }
        let mut holders = BTreeMap::<&str, usize>::new();
        for (endpoint, number) in phones {
            let traced = trace(dialplan, Call::new(context, number, Caller::Any));
            let rings = |end: &&End<'_>| end.targets().iter().any(|of| of.endpoint() == Some(endpoint));
            let ringing = traced.ends.iter().find(rings);
            if ringing.is_none() && traced.doubts.is_empty() {
                continue;
            }
            let keys = match ringing.map(|end| &end.outcome) {
                Some(Outcome::Dials(_, options)) => caller_keys(options),
                _ => String::new(),
            };
            origin.keys.retain(|key| keys.contains(key));
            origin.recording = origin.recording.or(traced.recording.clone());
            if ringing.is_some() {
                let refusals = traced.ends.iter().filter(|end| end.refuses_caller());
                origin.refusals.extend(refusals.map(|end| end.place.clone()));
            }
            let step = ringing.into_iter().chain(&traced.ends).find_map(|end| end.last_general);
            *holders
                .entry(step.map_or(context, |of| &of.extension.context))
                .or_default() += 1;
        }
        let (holder, _) = holders.into_iter().max_by_key(|(_, phones)| *phones)?;
        origin.holder = if is_context(holder) { holder } else { context }.to_owned();
        Some(origin)
    }

    /// Where an extension is found by a single search, without a `Goto`.
    pub(super) fn nearest_holder<'a>(&'a self, dialplan: &Dialplan) -> &'a str {
        let is_included = dialplan.tree(&self.context).contains(&self.holder.as_str());
        if is_included { &self.holder } else { &self.context }
    }
}

pub(super) struct Placer<'a> {
    pub(super) listing: &'a Listing,
    pub(super) numbering: &'a Numbering<'a>,
}

impl<'a> Placer<'a> {
    fn old_route(&self, end: &End<'_>) -> Option<(OldRoute<'a>, Option<String>)> {
        let (target, taker) = end.targets().first().zip(end.taker)?;
        let Reached::Peer(peer) = self.numbering.reached(target) else {
            return None;
        };
        let is_plain =
            |application: &str| ["dial", "noop", "verbose", "hangup", "congestion", "busy"].contains(&application);
        let route = OldRoute {
            place: taker.place(),
            context: taker.context.clone(),
            peer,
            trunk: target.name.clone(),
            has_steps: !freepbx::manages(&self.listing.dialplan)
                && !taker
                    .steps
                    .iter()
                    .all(|step| is_plain(&step.application.to_ascii_lowercase())),
        };
        Some((route, target.number.clone()))
    }

    /// Every old route that the phones of a context can dial.
    pub(super) fn old_routes(&self, origin: &Origin) -> BTreeSet<OldRoute<'a>> {
        let dialplan = &self.listing.dialplan;
        let all = dialplan.extensions().filter(|_| !self.listing.peers.is_empty());
        let names = BTreeSet::from_iter(all.filter(|of| !of.is_literal()).map(|of| &of.name));
        let numbers = names.into_iter().filter_map(|name| pattern::numbers(name).next());
        let ends = numbers.flat_map(|number| trace(dialplan, Call::new(&origin.context, &number, Caller::Any)).ends);
        ends.filter_map(|end| Some(self.old_route(&end)?.0)).collect()
    }

    /// What reaches an old route without passing a context to which the other servers' numbers are added.
    pub(super) fn other_user(&self, route: &OldRoute<'_>, origins: &[Origin]) -> Option<String> {
        // FreePBX reaches its routes only through the phones' context.
        let dialplan = Some(&self.listing.dialplan).filter(|dialplan| !freepbx::manages(dialplan))?;
        let depends = |context: &str| {
            let tree = dialplan.tree(context);
            let gains = |of: &Origin| !of.is_restricted && !of.is_secondary && tree.contains(&of.holder.as_str());
            tree.contains(&route.context.as_str()) && !origins.iter().any(gains)
        };
        let jumps_there = |step: &Step| {
            let is_jump = ["go", "execif"]
                .iter()
                .any(|start| step.application.to_ascii_lowercase().starts_with(start));
            let mut words = step.data.split(|c: char| !c.is_alphanumeric() && !"._-".contains(c));
            (is_jump || step.data.contains("Local/")) && words.any(depends)
        };
        let is_served = |context: &str| origins.iter().any(|of| of.context == context && !of.is_restricted);
        let mut endpoints = self.listing.endpoints.iter().filter(|of| !is_served(of.get("context")));
        let endpoint = endpoints.find(|of| depends(of.get("context")));
        let step = dialplan.extensions().find(|of| of.steps.iter().any(jumps_there));
        (step.map(Extension::place)).or(endpoint.map(|of| format!("the endpoint {}", of.name)))
    }

    /// Asterisk cannot be asked about a number that `is_behind` a switch already. One that `is_forced` precedes the switch.
    pub(super) fn place(&self, origin: &Origin, number: &str, [is_behind, is_forced]: [bool; 2]) -> Placed<'a> {
        let call = Call {
            asks_switches: is_forced || !is_behind,
            ..Call::new(&origin.context, number, Caller::Any)
        };
        let traced = trace(&self.listing.dialplan, call);
        let is_absent = |target: &Target| target.number.is_none() && self.numbering.reached(target) == Reached::Absent;
        let is_for_phones = traced.ends.iter().any(|end| self.dials_phone(end, number));
        let is_fallback = |end: &End<'_>| {
            let is_outside = |of: &Target| !matches!(self.numbering.reached(of), Reached::Phone | Reached::Unknown);
            !matches!(end.outcome, Outcome::Queue | Outcome::Served) && end.targets().iter().all(is_outside)
        };
        let is_specific =
            |end: &&End<'_>| end.outcome != Outcome::Missing && end.taker.is_some_and(|of| !of.is_open_ended());
        let specific = traced.ends.iter().find(is_specific);
        let (old_route, sent) = specific.and_then(|end| self.old_route(end)).unzip();
        let own = traced.named.or(specific
            .filter(|_| !is_for_phones && traced.doubts.is_empty())
            .and_then(|end| end.taker));
        // The added step replaces each that would deal with the callee, so the caller passes all others.
        let replaced = (traced.ends.iter())
            .filter(|end| end.depends_on_callee || self.dials_phone(end, number))
            .filter_map(|end| end.last_general)
            .filter(|step| is_context(&step.extension.context))
            .filter(|_| is_for_phones && own.is_none() && !self.listing.matches_whole_extensions);
        let replaced = Vec::from_iter(replaced);
        // Without those, it is the first step of the holder, or else of the whole call.
        let holder = Some(&origin.holder).filter(|of| **of != origin.context && traced.searched.contains(&of.as_str()));
        let is_passed = |end: &&End<'_>| match (end.last_general, &replaced[..]) {
            (None, _) => true,
            (Some(last), []) => holder.is_some_and(|holder| *holder != last.extension.context),
            (Some(last), steps) => !steps.iter().any(|step| last.is(step)),
        };
        let is_outbound = |end: &&End<'_>| {
            end.targets()
                .iter()
                .any(|of| self.numbering.reached(of) == Reached::Trunk)
        };
        let verdict = match (old_route, own) {
            _ if traced.ends.iter().any(|end| end.outcome == Outcome::Federation) => Verdict::Routed,
            (Some(route), _) => Verdict::OldRoute(route),
            (_, Some(own)) => Verdict::Own {
                place: described(own, specific),
                is_pattern: traced.named.is_none(),
            },
            _ if !(is_for_phones || traced.doubts.is_empty() && traced.ends.iter().all(is_fallback)) => {
                Verdict::Doubtful(traced.story())
            }
            _ => Verdict::Free {
                outbound: traced
                    .ends
                    .iter()
                    .find(is_outbound)
                    .and_then(|end| end.taker)
                    .map(Extension::place),
                is_recorded: replaced.iter().any(|step| step.is_recorded),
                refusals: traced
                    .ends
                    .iter()
                    .filter(is_passed)
                    .map(|end| end.place.clone())
                    .collect(),
            },
        };
        let at = |step: &GeneralStep<'_>| Entry::At(step.extension.context.clone(), step.priority);
        let entries = match &replaced[..] {
            [] => vec![self.first_entry(origin, &traced, !is_forced && matches!(verdict, Verdict::Free { .. }))],
            steps => steps.iter().map(at).collect(),
        };
        let dials_endpoint = traced.targets().any(|of| is_absent(of) && of.name == number);
        Placed {
            searched: traced.searched,
            sent: sent.flatten(),
            dials_endpoint,
            verdict,
            entries,
        }
    }

    /// Whether the dialplan takes the number for that of a phone, which this server lacks.
    fn dials_phone(&self, end: &End<'_>, number: &str) -> bool {
        let is_its = |target: &Target| {
            target.number.is_none() && self.numbering.reached(target) == Reached::Absent && target.name.contains(number)
        };
        matches!(&end.outcome, Outcome::Dials(targets, _) if targets.is_empty() || targets.iter().any(is_its))
    }

    /// The caller IDs whose own pattern refuses a number. An added step would precede that pattern.
    pub(super) fn barred(&self, (context, number, priority): (&str, &str, u32)) -> Vec<&'a str> {
        let dialplan = &self.listing.dialplan;
        let of_others = || trace(dialplan, Call::new(context, number, Caller::Other)).story();
        let is_for_number =
            |end: &End<'_>| self.dials_phone(end, number) || end.targets().iter().any(|target| target.number.is_some());
        let is_barred = |limit: &&str| {
            let caller = pattern::numbers(limit).next().filter(|_| limit.starts_with('_'));
            let own = trace(
                dialplan,
                Call::new(context, number, Caller::Number(caller.as_deref().unwrap_or(limit))),
            );
            own.doubts.is_empty() && !own.ends.iter().any(is_for_number) && own.story() != of_others()
        };
        let patterns = dialplan.matching(context, number).into_iter();
        let patterns = patterns.filter(|of| of.steps.iter().any(|step| step.priority == priority));
        let limits = patterns.map_while(|of| of.caller.as_deref());
        Vec::from_iter(
            limits
                .filter(|limit| is_context(limit) || Pattern::parse(limit).is_ok())
                .filter(is_barred),
        )
    }

    /// Before any step of an outbound route, but behind those that all calls pass on their way to the extensions.
    fn first_entry(&self, origin: &Origin, traced: &Trace<'_>, is_free: bool) -> Entry {
        let searched = || traced.searched.iter().copied();
        let is_missing = is_free && traced.ends.iter().all(|end| end.outcome == Outcome::Missing);
        let switch =
            searched().rfind(|name| is_missing && is_context(name) && self.listing.dialplan.switch(name).is_some());
        match switch {
            Some(context) => Entry::Behind(context.to_owned()),
            None if searched().any(|name| name == origin.holder) => Entry::At(origin.holder.clone(), 1),
            None => Entry::At(origin.context.clone(), 1),
        }
    }
}

/// With the trunk that it dials, which may be an old route that the survey cannot recognize.
fn described(own: &Extension, end: Option<&End<'_>>) -> String {
    let trunk = end.and_then(|end| end.targets().iter().find(|of| of.number.is_some()));
    own.place()
        + &trunk
            .map(|of| format!(", which dials {}", of.shown()))
            .unwrap_or_default()
}
