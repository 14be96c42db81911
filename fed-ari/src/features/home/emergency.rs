//! Finds a home's emergency numbers, and the way that a visitor's call to each of them takes. Pure.
//!
//! A number counts if the administrator states it, FreePBX marks it, or its path provably ends at a trunk. One that has
//! counted stays until the trace disproves it.

use std::collections::{BTreeMap, BTreeSet};

use fed_core::{
    features::home::{Elsewhere, Home, is_context, is_digits, is_number},
    services::{Pattern, Patterns},
};

use super::{
    dialplan::{Caller, Dialplan},
    endpoint::variables,
    freepbx,
    numbering::{Numbering, Reached},
    pattern,
    survey::{Found, listed},
    trace::{Call, ENDPOINT, End, Outcome, Target, Trace, UNKNOWN, trace},
};

/// A pattern for longer numbers would give visitors an outside line.
const LONGEST_BY_PATTERN: usize = 6;
const MOST_CALLER_PATTERNS: usize = 8;
/// A pattern for more numbers was not written for single services.
const MOST_OF_SHORT_PATTERN: usize = 10;

/// Tells `fed-emergency-here` the caller ID that a route sets on a Local channel, which the call's own never gets.
const PRESENTED: &str = "FED_PRESENTED";

/// An emergency number of a home.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Route {
    /// A number or pattern.
    pub(super) name: String,
    /// Why it counts.
    pub(super) evidence: &'static str,
    /// What becomes of a visitor's call.
    pub(super) way: String,
    /// Each extension of `fed-local-emergency`, with the context in which it dials.
    pub(super) entries: Vec<(String, String)>,
    /// The home's own phones pass these extensions too, because its dialplan includes `fed-users` before the route.
    pub(super) is_shared: bool,
    /// The variables that the call gets before it enters the route.
    pub(super) variables: Vec<(String, String)>,
    /// It is more than a listed number that a general outbound route happens to take.
    pub(super) is_certain: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// It provably reaches nobody.
    Fails,
    /// It provably reaches a phone or an application of this server, or another site.
    Internal,
    Unsure,
    Leaves,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Stated,
    Marked,
    Listed,
    /// A listed number behind the digit for an outside line.
    Prefixed,
}

pub(super) struct Finder<'a> {
    pub(super) dialplan: &'a Dialplan,
    pub(super) numbering: &'a Numbering<'a>,
    pub(super) home: &'a Home,
    pub(super) elsewhere: &'a Elsewhere,
    /// The phones' contexts, the main one first.
    pub(super) contexts: &'a [&'a str],
    /// See [`visitor_variables`].
    pub(super) variables: Vec<(String, String)>,
}

/// The phones' `set_var` that the dialplan reads, as a visitor has them: with the value that all phones share, or else
/// empty. Its Local channel has no endpoint.
pub(super) fn visitor_variables(dialplan: &Dialplan, numbering: &Numbering<'_>) -> Vec<(String, String)> {
    let (mut values, phones) = (BTreeMap::<_, Vec<_>>::new(), numbering.phones().count());
    for (name, value) in numbering.phones().flat_map(|(of, ..)| variables(&of.fields)) {
        values.entry(name).or_default().push(value);
    }
    let is_plain = |text: &str, more: &[u8]| text.bytes().all(|c| c.is_ascii_alphanumeric() || more.contains(&c));
    let steps = || dialplan.extensions().flat_map(|of| &of.steps);
    values.retain(|name, _| {
        let bare = name.trim_start_matches('_');
        let reads = [format!("${{{bare}}}"), format!("${{{bare}:")];
        is_plain(name, b"_") && steps().any(|step| reads.iter().any(|read| step.data.contains(read)))
    });
    let of_visitor = values.into_iter().filter_map(|(name, values)| {
        let is_shared = values.len() == phones && values.iter().all(|value| *value == values[0]);
        let value = Some(values[0]).filter(|value| is_shared && is_plain(value, b"_+-./@"));
        let is_global = dialplan.globals.contains_key(name.trim_start_matches('_'));
        (value.is_some() || !is_global).then(|| (name.to_owned(), value.unwrap_or_default().to_owned()))
    });
    of_visitor.chain([(ENDPOINT.to_owned(), String::new())]).collect()
}

/// One traced call.
struct Attempt<'a> {
    verdict: Verdict,
    context: &'a str,
    trace: Trace<'a>,
}

impl<'a> Finder<'a> {
    fn verdict(&self, end: &End<'_>, number: &str, source: Source) -> Verdict {
        let is_listed = |sent: &str| self.elsewhere.listed.iter().any(|listed| sent == listed);
        let is_general = end.taker.is_some_and(|of| of.is_open_ended());
        let verdicts = end.targets().iter().map(|target| {
            let sent = target.number.as_deref().unwrap_or(UNKNOWN);
            match self.numbering.reached(target) {
                Reached::Trunk if source == Source::Prefixed => match number.get(1..) == Some(sent) {
                    true => Verdict::Leaves,
                    false => Verdict::Fails,
                },
                // A route such as `_9X.` takes the first digit for its prefix.
                Reached::Trunk if source == Source::Listed && number.ends_with(sent) && !is_listed(sent) => {
                    Verdict::Fails
                }
                // A catch-all that sends other digits may have been written for other numbers.
                Reached::Trunk if source == Source::Listed && is_general && sent != number => Verdict::Unsure,
                Reached::Trunk => Verdict::Leaves,
                Reached::Peer(_) if is_general || end.taker.is_some_and(|of| of.is_literal()) => Verdict::Unsure,
                Reached::Peer(_) | Reached::Phone => Verdict::Internal,
                Reached::Unknown
                    if end
                        .targets()
                        .iter()
                        .any(|of| self.numbering.reached(of) == Reached::Phone) =>
                {
                    Verdict::Internal
                }
                Reached::Unknown => Verdict::Unsure,
                Reached::Absent => Verdict::Fails,
            }
        });
        match end.outcome {
            Outcome::Queue | Outcome::Served => Verdict::Internal,
            _ => verdicts.max().unwrap_or(Verdict::Fails),
        }
    }

    fn attempt(&self, context: &'a str, number: &str, caller: Caller<'_>, source: Source) -> Attempt<'a> {
        let call = Call {
            variables: &self.variables,
            ..Call::new(context, number, caller)
        };
        let trace = trace(self.dialplan, call);
        let verdicts = Vec::from_iter(trace.ends.iter().map(|end| self.verdict(end, number, source)));
        let verdict = match (verdicts.iter().min(), verdicts.iter().max()) {
            (Some(Verdict::Leaves), _) if trace.doubts.is_empty() => Verdict::Leaves,
            (_, Some(Verdict::Leaves)) => Verdict::Unsure,
            _ if trace.ends.iter().any(End::calls) && self.leaves_later(call, source) => Verdict::Unsure,
            // A menu that asks before it rings the sales team is no way outside.
            (_, Some(Verdict::Internal)) if trace.named.is_some() && trace.ends.iter().any(End::calls) => {
                Verdict::Internal
            }
            _ if !trace.doubts.is_empty() => Verdict::Unsure,
            (_, most) => most.copied().unwrap_or(Verdict::Fails),
        };
        Attempt {
            verdict,
            context,
            trace,
        }
    }

    /// Whether a trunk gets the number, or one of the setting `emergency_numbers`.
    fn sends_listed(&self, end: &End<'_>, number: &str) -> bool {
        let is_its = |sent: &String| number.ends_with(sent) || self.elsewhere.listed.contains(sent);
        let is_trunk = |of: &&Target| self.numbering.reached(of) == Reached::Trunk;
        end.targets()
            .iter()
            .filter(is_trunk)
            .flat_map(|of| &of.number)
            .any(is_its)
    }

    /// Whether a trunk gets the number after a first `Dial`, such as one to the security desk or to a trunk that is gone.
    fn leaves_later(&self, call: Call<'_>, source: Source) -> bool {
        trace(self.dialplan, call.unanswered()).ends.iter().any(|end| {
            self.verdict(end, call.number, source) == Verdict::Leaves
                && (source == Source::Stated || self.sends_listed(end, call.number))
        })
    }

    /// The call of a visitor, in the first context that has a way for it.
    fn visitor(&self, number: &str, source: Source) -> Option<Attempt<'a>> {
        let caller = self.home.callback.as_deref().map_or(Caller::Other, Caller::Number);
        let mut attempts = self
            .contexts
            .iter()
            .map(|context| self.attempt(context, number, caller, source));
        let main = attempts.next()?;
        let other = (main.verdict == Verdict::Fails).then(|| attempts.find(|of| of.verdict >= Verdict::Unsure));
        Some(other.flatten().unwrap_or(main))
    }

    /// The surest come first: the first number also takes the calls to other homes' emergency numbers.
    fn candidates(&self, found: &mut Found, is_in_use: &dyn Fn(&str) -> bool) -> Vec<(String, Source)> {
        let mut all = Vec::from_iter(
            self.home
                .emergency
                .iter()
                .map(|number| (number.clone(), Source::Stated)),
        );
        let contexts = self.contexts.iter().flat_map(|context| self.dialplan.tree(context));
        for marked in contexts
            .flat_map(|name| self.dialplan.extensions_of(name))
            .filter(|of| freepbx::is_emergency_route(of))
        {
            let name = pattern::without_dashes(&marked.name);
            let is_short = pattern::numbers(&name)
                .next()
                .is_some_and(|number| number.len() <= LONGEST_BY_PATTERN);
            if (marked.is_literal() || is_short && !marked.is_open_ended())
                && name.len() <= 20
                && Pattern::parse(&name).is_ok()
            {
                all.push((name, Source::Marked));
            } else {
                found.note(format!(
                    "the emergency route {name} is too broad for visitors; name its numbers with --emergency"
                ));
            }
        }
        let mut listed = Vec::from_iter(self.elsewhere.listed.iter().filter(|number| is_digits(number)));
        listed.sort_by_cached_key(|number| {
            let is_named = self
                .visitor(number, Source::Listed)
                .is_some_and(|of| of.trace.named.is_some());
            (!is_named, !["112", "911"].contains(&number.as_str()))
        });
        all.extend(listed.iter().map(|number| ((*number).clone(), Source::Listed)));
        let excluded = Patterns::of(&self.home.not_emergency);
        let prefixed = listed.iter().filter(|number| excluded.find(number).is_none());
        let prefixed = prefixed.flat_map(|number| (0..=9).map(move |digit| format!("{digit}{number}")));
        all.extend(
            prefixed
                .filter(|number| !is_in_use(number))
                .map(|number| (number, Source::Prefixed)),
        );
        all.retain(|(name, source)| {
            *source == Source::Stated || excluded.find(name).is_none() && !self.home.not_emergency.contains(name)
        });
        all
    }

    /// Whether a number provably leads to something of this home.
    pub(super) fn is_internal(&self, number: &str) -> bool {
        self.visitor(number, Source::Listed)
            .is_some_and(|of| of.verdict == Verdict::Internal && of.trace.named.is_some())
    }

    /// `is_in_use` tells whether the federation has a number.
    pub(super) fn find(&self, found: &mut Found, is_in_use: &dyn Fn(&str) -> bool) {
        let mut unsure = Vec::<(String, Vec<String>)>::new();
        for (name, source) in self.candidates(found, is_in_use) {
            let is_own = found.survey.phones.iter().any(|of| of.number == name)
                || found.freepbx.is_some() && found.survey.services.contains(&name);
            let is_guessed = matches!(source, Source::Listed | Source::Prefixed);
            let number = pattern::numbers(&name)
                .next()
                .filter(|_| !(found.survey.emergency.contains(&name) || is_own && is_guessed));
            let Some((number, visitor)) =
                number.and_then(|number| Some((number.clone(), self.visitor(&number, source)?)))
            else {
                continue;
            };
            // The callers for whom the dialplan has extensions of their own.
            let callers = visitor
                .trace
                .callers
                .iter()
                .take(MOST_CALLER_PATTERNS)
                .filter_map(|limit| {
                    let caller = pattern::numbers(limit).next()?;
                    Some((
                        *limit,
                        self.attempt(visitor.context, &number, Caller::Number(&caller), source),
                    ))
                });
            let callers = Vec::from_iter(callers.filter(|(_, attempt)| attempt.verdict >= Verdict::Unsure));
            let best = callers
                .iter()
                .map(|(_, of)| of)
                .chain([&visitor])
                .max_by_key(|of| of.verdict)
                .unwrap_or(&visitor);
            let evidence = match (source, best.verdict) {
                (Source::Stated, _) => Some("stated"),
                (Source::Marked, _) => Some("marked by FreePBX"),
                (_, Verdict::Leaves) => Some("traced"),
                _ if !self.home.emergency_routes.contains(&name) => None,
                (_, Verdict::Unsure) => Some("found earlier"),
                // One reload may lack a file, and a database may be down.
                _ => (best.trace.ends.iter().all(|end| end.outcome == Outcome::Missing)).then_some("found earlier"),
            };
            if best.verdict == Verdict::Unsure && (source == Source::Listed || is_guessed && evidence.is_some()) {
                // It may also ring the desk, but is no group that other servers could dial.
                if best.trace.ends.iter().any(|end| self.sends_listed(end, &number)) {
                    found.survey.services.retain(|service| *service != name);
                    found.numbers.remove(&name);
                }
                let story = best.trace.story();
                match unsure.iter_mut().find(|(known, _)| *known == story) {
                    Some((_, numbers)) => numbers.push(name.clone()),
                    None => unsure.push((story, vec![name.clone()])),
                }
            }
            if let Some(evidence) = evidence {
                let route = self.route(name, (evidence, is_guessed), &visitor, &callers, found);
                found.survey.emergency.push(route.name.clone());
                found.emergency.push(route);
            }
        }
        self.note_short_numbers(found);
        for (story, numbers) in unsure {
            let (stated, numbers) = (
                String::from_iter(self.home.emergency.iter().map(|of| format!("{of},"))),
                numbers.join(","),
            );
            found.questions.push(format!(
                "is {numbers} an emergency number here? {story}; answer with `fed-node adopt --emergency {stated}{numbers}` \
                 or `fed-node adopt --no-emergency {numbers}`, for each number as it applies"
            ));
        }
    }

    /// Only the administrator knows whether 144 is an ambulance or a directory service.
    fn note_short_numbers(&self, found: &mut Found) {
        let (known, excluded) = (
            Patterns::of(&found.survey.emergency),
            Patterns::of(&self.home.not_emergency),
        );
        let contexts = self.contexts.iter().flat_map(|context| self.dialplan.tree(context));
        let extensions = contexts.flat_map(|name| self.dialplan.extensions_of(name));
        let numbers = extensions.filter(|of| !of.is_open_ended()).flat_map(|of| {
            let numbers = Vec::from_iter(pattern::numbers(&of.name).take(MOST_OF_SHORT_PATTERN + 1));
            Some(numbers).filter(|numbers| numbers.len() <= MOST_OF_SHORT_PATTERN)
        });
        let mut numbers = BTreeSet::from_iter(numbers.flatten());
        numbers.retain(|number| {
            let is_sent = |of: Attempt<'_>| {
                of.verdict == Verdict::Leaves && of.trace.targets().any(|of| of.number.as_ref() == Some(number))
            };
            (2..=3).contains(&number.len())
                && is_digits(number)
                && known.find(number).or(excluded.find(number)).is_none()
                && self.visitor(number, Source::Stated).is_some_and(is_sent)
        });
        if !numbers.is_empty() {
            found.note(format!(
                "the short numbers {} lead to a trunk, and a visitor's call to them leaves at its home; name any emergency \
                 number among them with --emergency",
                listed(numbers)
            ));
        }
    }

    fn route(
        &self,
        name: String,
        (evidence, is_guessed): (&'static str, bool),
        visitor: &Attempt<'_>,
        callers: &[(&str, Attempt<'_>)],
        found: &mut Found,
    ) -> Route {
        // `fed-users` leads to these entries, so they must begin behind it.
        let entry = |extension: String, of: &Attempt<'_>| {
            let context = of.trace.behind_federation.unwrap_or(Some(of.context))?;
            (of.verdict > Verdict::Fails && is_context(context)).then(|| (extension, context.to_owned()))
        };
        let (open, story) = (entry(name.clone(), visitor), visitor.trace.story());
        let limited = callers
            .iter()
            .filter(|(limit, _)| Pattern::parse(limit).is_ok() && self.home.callback.is_none());
        let limited = limited
            .filter(|_| open.is_none())
            .filter_map(|(limit, of)| entry(format!("{name}/{limit}"), of));
        let entries = Vec::from_iter(limited.chain(open.clone()));
        let lines = visitor
            .trace
            .ends
            .iter()
            .flat_map(|end| end.targets().iter().map(move |of| (of, &end.place)));
        let lines = lines.filter(|(of, _)| self.numbering.reached(of) == Reached::Trunk);
        let lines = listed(lines.map(|(of, place)| format!("{} ({place})", of.shown())));
        let way = match visitor.verdict {
            _ if open.is_none() => "takes the next choice".to_owned(),
            Verdict::Leaves => format!("leaves on {lines}"),
            _ => format!("is tried in {}, where {story}", visitor.context),
        };
        if open.is_none() {
            let remedy = match listed(callers.iter().map(|(limit, _)| *limit)).as_str() {
                "" => format!("give it a route in {}", visitor.context),
                limits => format!("its route is only for the caller IDs {limits}; add one for any caller ID"),
            };
            let or_remove = format!(", or remove it with `fed-node adopt --no-emergency {name}`");
            found.conflicts.push(format!(
                "a visitor's call to {name} does not leave here, because {story}: {remedy}{}",
                if is_guessed { &or_remove } else { "" }
            ));
        }
        let leaving = visitor.trace.ends.iter().filter(|end| end.calls());
        let presented = BTreeSet::from_iter(leaving.map(|end| (end.caller.as_str(), end.is_local)));
        let presented = match Vec::from_iter(presented)[..] {
            [(number, true)] if is_number(number) => Some((PRESENTED.to_owned(), number.to_owned())),
            [("", _)] if open.is_some() => {
                found.conflicts.push(format!(
                    "a visitor's call to {name} presents no number, because its route has none for an unknown phone: before \
                     its Dial, add ExecIf(${{EXISTS(${{FED_VISITOR}})}}?Set(CALLERID(num)=NUMBER))"
                ));
                None
            }
            _ => None,
        };
        let shared = self.variables.iter().filter(|(_, value)| !value.is_empty());
        Route {
            variables: shared.cloned().chain(presented).collect(),
            is_certain: !is_guessed || visitor.trace.named.is_some(),
            is_shared: visitor.trace.behind_federation.is_some(),
            name,
            evidence,
            way,
            entries,
        }
    }
}
