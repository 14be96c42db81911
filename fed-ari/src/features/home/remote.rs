//! Puts the other servers' numbers into a home's directory, and names each that cannot go there. Pure.

use std::collections::{BTreeMap, BTreeSet};

use fed_core::{
    features::home::{Elsewhere, Home, HomeExtension, HomeNumber, is_context, is_number},
    ids::DeviceId,
    kinds::FeatureCodes,
    map::MapView,
    services::Patterns,
};

use super::{
    dialplan::Query,
    directory::{BARRED, BEHIND_SWITCH, DIRECTORY, TRANSFER},
    includers::Includers,
    placement::{Entry, OldRoute, Origin, Placed, Placer, Verdict},
    survey::{Found, listed},
};
use crate::call::Result;

/// Asterisk searches a context linearly.
const MOST: usize = 25_000;

/// Where Asterisk sends an attended transfer whose other call is at another server.
const REPLACES: &str = "external_replaces";

/// What the administrator's own step does to send a call to another server.
const OWN_STEP: &str = "Gosub(fed-directory,${EXTEN},1(${CONTEXT}))";

/// A number of the federation, or the id of a user who has none.
struct Remote {
    name: String,
    /// Its home, and its number there.
    home: Option<(String, String)>,
}

impl Remote {
    /// The remedy for a clash with a number of this home.
    fn renumbering(&self) -> String {
        let prefix = |(home, _): &(String, String)| format!("give {home} a --prefix");
        self.home.as_ref().map_or("renumber one of them".to_owned(), prefix)
    }

    fn clash(&self, place: &str) -> String {
        format!("this dialplan has {place}: {}", self.renumbering())
    }
}

/// How a home shows a caller whose number is also one of its own, so that its dialplan does not confuse the two.
pub(super) fn qualified(home: Option<&str>, number: &str) -> String {
    format!("{}.{number}", home.unwrap_or("fed"))
}

fn remotes(view: &MapView<'_>) -> Result<Vec<Remote>> {
    let mut all = Vec::new();
    for user in view.users(None, usize::MAX)?.into_iter().map(|user| user.value) {
        let home = HomeExtension::of(view, user.id.as_str())?.and_then(|of| Some((of.home, of.number?)));
        let id = Some(user.id.to_string()).filter(|id| user.numbers.is_empty() && home.is_some() && id.contains('.'));
        let names = user
            .numbers
            .into_iter()
            .map(String::from)
            .filter(|number| is_number(number))
            .chain(id);
        all.extend(names.map(|name| Remote {
            name,
            home: home.clone(),
        }));
    }
    // A home's phones keep its own codes, and may not use the federation's.
    let sets = view.records::<FeatureCodes>()?.into_iter();
    let codes = BTreeSet::from_iter(sets.flat_map(|(_, set)| set.value.codes.into_values()));
    for name in view
        .record_numbers()?
        .into_iter()
        .map(String::from)
        .filter(|number| is_number(number) && !codes.contains(number))
    {
        let home = HomeNumber::of(view, &name)?.map(|of| (of.home, of.number));
        all.push(Remote { name, home });
    }
    all.retain(|of| of.name.len() > 1);
    Ok(all)
}

pub(super) struct Builder<'a> {
    pub(super) placer: Placer<'a>,
    pub(super) view: &'a MapView<'a>,
    pub(super) name: &'a str,
    pub(super) home: &'a Home,
    pub(super) origins: &'a [Origin],
    pub(super) elsewhere: &'a Elsewhere,
}

/// What is said once about several numbers.
#[derive(Default)]
struct Groups<'a> {
    old_routes: BTreeMap<OldRoute<'a>, BTreeSet<String>>,
    outbound: BTreeMap<String, BTreeSet<String>>,
    /// By the doubt, and whether the numbers have been added before.
    doubtful: BTreeMap<(String, bool), BTreeSet<String>>,
    unrecorded: BTreeSet<String>,
    unguarded: BTreeSet<String>,
    /// Menu keys with their places.
    delayed: BTreeSet<(String, String)>,
    restricted: BTreeSet<String>,
}

impl<'a> Builder<'a> {
    pub(super) fn build(&self, found: &mut Found) -> Result {
        let dialplan = &self.placer.listing.dialplan;
        let added = dialplan.added.steps.keys();
        let added = BTreeSet::from_iter(added.map(|(context, number, _)| (context.as_str(), number.as_str())));
        let (forced, emergency) = (
            Patterns::of(&self.home.elsewhere),
            Patterns::of(&found.survey.emergency),
        );
        let (mut groups, mut count, lamps) = (Groups::default(), 0, self.lamp_contexts());
        let includers = Includers::of(dialplan, self.origins);
        self.add_name(found, REPLACES, "Goto", format!("{TRANSFER}s,1"));
        for remote in remotes(self.view)? {
            let (number, home) = (
                remote.name.as_str(),
                remote.home.as_ref().map(|(home, _)| home.as_str()),
            );
            let (is_forced, mut refusals) = (forced.find(number).is_some(), Vec::new());
            let clash = self
                .elsewhere
                .clash(number)
                .map(|(place, ending)| format!("it is {place}: if it is none, {ending}"));
            if count == MOST {
                found
                    .conflicts
                    .push(format!("only {MOST} of the federation's numbers can be dialled here"));
                break;
            } else if !is_number(number) {
                self.add_name(found, number, "Gosub", step(number));
                continue;
            } else if home == Some(self.name) && found.numbers.contains(number) {
                continue;
            } else if let Some(why) = clash.or(emergency
                .find(number)
                .map(|_| "it is an emergency number here".to_owned()))
            {
                found.conflicts.push(refusal(&remote, &why));
                continue;
            }
            let has_device = DeviceId::new(number)
                .map(|id| self.view.device(&id))
                .ok()
                .transpose()?
                .flatten()
                .is_some();
            let placed = self.origins.iter().map(|origin| {
                (
                    origin,
                    self.placer
                        .place(origin, number, [added.contains(&(BEHIND_SWITCH, number)), is_forced]),
                )
            });
            let placed = placed.filter(|(origin, placed)| !origin.is_secondary || placed.dials_endpoint && has_device);
            let (mut entries, mut kept, mut is_reached) = (Vec::new(), BTreeSet::new(), false);
            for (origin, placed) in placed {
                let mut own = placed
                    .searched
                    .iter()
                    .copied()
                    .chain([&*origin.context, &*origin.holder]);
                let was_added = own.any(|context| added.contains(&(context, number)));
                let judged = match found.numbers.contains(number) {
                    true => Err(format!("this server has {number} too: {}", remote.renumbering())),
                    false => self.judge(&remote, (origin, &placed), [is_forced, was_added], &mut groups),
                };
                match judged {
                    Ok(true) => entries.extend(placed.entries.into_iter().map(|entry| (origin, entry))),
                    Ok(false) => {
                        is_reached |= matches!(placed.verdict, Verdict::OldRoute(_) | Verdict::Routed);
                        kept.extend(placed.searched);
                    }
                    Err(why) => {
                        refusals.push((origin, why));
                        kept.extend(placed.searched);
                    }
                }
            }
            // An entry for one context must not precede what another has.
            let mut free = Vec::new();
            for (origin, entry) in entries {
                let choices = [entry, Entry::At(origin.context.clone(), 1)];
                let choices = choices.into_iter().filter(|entry| match entry {
                    Entry::At(context, _) => !kept.contains(context.as_str()),
                    Entry::Behind(_) => true,
                });
                let choices = choices.map(|entry| (includers.shadowed(entry.context(), number), entry));
                match choices.min_by_key(|(shadowed, _)| shadowed.is_some()) {
                    Some((Some(own), _)) => refusals.push((origin, remote.clash(&own.place()))),
                    Some((None, entry)) => free.push(entry),
                    None => {}
                }
            }
            let entries = free;
            if let Some((origin, why)) = refusals
                .iter()
                .find(|(origin, _)| !origin.is_secondary && home != Some(self.name))
            {
                let from = if entries.is_empty() {
                    String::new()
                } else {
                    format!("for {}, ", origin.context)
                };
                found.conflicts.push(refusal(&remote, &format!("{from}{why}")));
                if entries.is_empty() && !is_reached {
                    found.numbers.insert(number.to_owned());
                    self.add_name(found, &qualified(home, number), "Gosub", step(number));
                }
            }
            count += usize::from(!entries.is_empty());
            if (is_reached || !entries.is_empty()) && !number.starts_with('*') {
                self.add_hints(found, &lamps, number);
            }
            for entry in entries {
                groups.delayed.extend(
                    includers
                        .delayed(entry.context(), number)
                        .map(|key| (key.name.clone(), key.place())),
                );
                let (context, priority) = match &entry {
                    Entry::At(context, priority) => (context.as_str(), *priority),
                    Entry::Behind(context) => {
                        found.directory.includes.insert(context.clone());
                        (BEHIND_SWITCH, 1)
                    }
                };
                found.directory.add((context, number, priority), "Gosub", step(number));
                for caller in self.placer.barred((context, number, priority)) {
                    let place = (context, &*format!("{number}/{caller}"), priority);
                    found.directory.add(place, "Gosub", BARRED.to_owned());
                }
            }
        }
        self.report(groups, found);
        Ok(())
    }

    /// Whether to add the number for one context. `Err` tells why it cannot be dialled there.
    fn judge(
        &self,
        remote @ Remote { name: number, home }: &Remote,
        (origin, placed): (&Origin, &Placed<'a>),
        [is_forced, was_added]: [bool; 2],
        groups: &mut Groups<'a>,
    ) -> std::result::Result<bool, String> {
        let is_own = home.as_ref().is_some_and(|(home, _)| home == self.name);
        let note = |numbers: &mut BTreeSet<String>| numbers.extend((!is_own).then(|| number.clone()));
        let yielding = |place: &str| {
            format!(
                "{}, or send it there with `{}`",
                remote.clash(place),
                self.forcing([number])
            )
        };
        match &placed.verdict {
            Verdict::Routed => Ok(false),
            _ if origin.is_restricted && !was_added => {
                groups.restricted.insert(origin.context.clone());
                Ok(false)
            }
            Verdict::Own {
                place,
                is_pattern: false,
            } => Err(remote.clash(place)),
            Verdict::OldRoute(route) if !is_forced || !route.place.starts_with('_') => {
                let sent = placed.sent.as_ref();
                match home
                    .as_ref()
                    .filter(|(home, own)| home == route.peer && (sent == Some(own) || sent == Some(number)))
                {
                    Some(_) => note(groups.old_routes.entry(route.clone()).or_default()),
                    None => return Err(yielding(&format!("{}, which leads to {}", route.place, route.peer))),
                }
                Ok(false)
            }
            Verdict::Free {
                outbound,
                is_recorded,
                refusals,
            } => {
                outbound
                    .iter()
                    .for_each(|route| note(groups.outbound.entry(route.clone()).or_default()));
                groups
                    .unrecorded
                    .extend(origin.recording.clone().filter(|_| !is_recorded && !is_own));
                groups
                    .unguarded
                    .extend(origin.refusals.difference(refusals).filter(|_| !is_own).cloned());
                Ok(true)
            }
            _ if is_forced => Ok(true),
            Verdict::Doubtful(doubt) => {
                // The dialled number can be part of a story.
                note(
                    groups
                        .doubtful
                        .entry((doubt.replace(number, "N"), was_added))
                        .or_default(),
                );
                Ok(was_added)
            }
            Verdict::Own { place, .. } | Verdict::OldRoute(OldRoute { place, .. }) => Err(yielding(place)),
        }
    }

    fn forcing<'t>(&'t self, numbers: impl IntoIterator<Item = &'t String>) -> String {
        let numbers = Vec::from_iter(numbers.into_iter().map(String::as_str));
        match numbers.len() {
            ..=LISTED => format!("fed-node adopt --elsewhere {}", numbers.join(",")),
            _ => "fed-node adopt --elsewhere PATTERN".to_owned(),
        }
    }

    /// Adds an extension that is no number, unless the dialplan has it.
    fn add_name(&self, found: &mut Found, name: &str, application: &str, data: String) {
        let dialplan = &self.placer.listing.dialplan;
        let query = Query::first_step(name);
        let is_meant = |origin: &&Origin| !origin.is_secondary && (name == REPLACES || !origin.is_restricted);
        for origin in self.origins.iter().filter(is_meant) {
            if !dialplan
                .search(&origin.context, &query)
                .steps
                .iter()
                .any(|(of, _)| of.is_literal())
            {
                found
                    .directory
                    .add((origin.nearest_holder(dialplan), name, 1), application, data.clone());
            }
        }
    }

    /// For each context in which lamp keys subscribe: all that it includes, and the one for new hints.
    fn lamp_contexts(&self) -> Vec<(Vec<&'a str>, &'a str)> {
        let (dialplan, main) = (&self.placer.listing.dialplan, self.origins.first());
        let dials = |context: &str| self.origins.iter().any(|of| of.context == context && !of.is_secondary);
        let phones = self
            .placer
            .numbering
            .phones()
            .filter(|(of, ..)| dials(of.get("context")));
        let roots = BTreeSet::from_iter(
            phones
                .map(|(of, ..)| of.lamp_context())
                .chain(main.map(|of| of.context.as_str())),
        );
        let contexts = roots.into_iter().filter(|root| is_context(root)).map(|root| {
            let tree = dialplan.tree(root);
            let holder = tree
                .iter()
                .find(|name| self.origins.iter().any(|of| of.holder == **name));
            (tree.clone(), holder.copied().unwrap_or(root))
        });
        contexts.collect()
    }

    fn add_hints(&self, found: &mut Found, lamps: &[(Vec<&str>, &str)], number: &str) {
        for (tree, usual) in lamps {
            let mut hints = tree
                .iter()
                .flat_map(|context| self.placer.listing.dialplan.matching(context, number));
            let context = match hints.find(|of| of.hint.is_some()) {
                Some(own) if own.is_literal() => continue,
                Some(pattern) if is_context(&pattern.context) => &pattern.context,
                _ => *usual,
            };
            found.directory.hints.insert((context.to_owned(), number.to_owned()));
        }
    }

    fn report(&self, mut groups: Groups<'a>, found: &mut Found) {
        for route in self
            .origins
            .iter()
            .take(1)
            .flat_map(|origin| self.placer.old_routes(origin))
        {
            groups.old_routes.entry(route).or_default();
        }
        for (route, numbers) in groups.old_routes {
            let (OldRoute { place, peer, trunk, .. }, numbers) = (&route, listed(&numbers));
            let is_home = self.view.record::<Home>(peer).is_ok_and(|home| home.is_some());
            let advice = match self.placer.other_user(&route, self.origins) {
                _ if numbers.is_empty() && !is_home => {
                    format!("; keep it until {peer} is adopted, and then run this again")
                }
                _ if numbers.is_empty() => {
                    format!("; keep it: it carries no number that {peer} publishes, as the federation dials it")
                }
                Some(user) => format!(
                    ", and goes on carrying {numbers}; keep it, because {user} uses it; for the trunk to go, replace its \
                     Dial by {OWN_STEP}"
                ),
                None => {
                    let steps = format!("; to keep its other steps, replace only its Dial by {OWN_STEP}");
                    format!(
                        ", and goes on carrying {numbers}; it can go, unless you need it for numbers that {peer} does not publish{}",
                        if route.has_steps { &steps } else { "" }
                    )
                }
            };
            found.note(format!(
                "the route {place} leads to {peer} over the trunk {trunk}{advice}"
            ));
        }
        for (route, numbers) in groups.outbound {
            found.note(format!(
                "calls to {} go to the other servers, and no longer out through {route}; if one of them is an emergency \
                 number here, state it with --emergency",
                listed(&numbers)
            ));
        }
        for context in groups.restricted {
            found.note(format!(
                "the phones in {context} cannot call those in {}, and so not the other servers; to allow that, give the \
                 numbers an extension there that ends in {OWN_STEP}",
                found.context
            ));
        }
        for place in groups.unrecorded {
            found.note(format!(
                "calls to other servers do not pass the recording at {place}; to record them, give their numbers an extension \
                 that ends in {OWN_STEP}"
            ));
        }
        let own = || self.placer.numbering.phones().map(|(_, number, _)| number);
        groups
            .delayed
            .retain(|(key, _)| !own().any(|number| number.starts_with(key)));
        if !groups.delayed.is_empty() {
            found.note(format!(
                "these menu keys wait for further digits, because numbers of other servers begin with them: {}; to shorten \
                 that, set TIMEOUT(digit) in the menu",
                listed(groups.delayed.iter().map(|(_, place)| place))
            ));
        }
        if !groups.unguarded.is_empty() {
            found.note(format!(
                "some callers are refused the extensions at {}, but can call the other servers; to refuse them there too, give \
                 those numbers an extension with the same condition that ends in {OWN_STEP}",
                listed(&groups.unguarded)
            ));
        }
        for ((doubt, was_added), numbers) in groups.doubtful.iter().filter(|(_, numbers)| !numbers.is_empty()) {
            let (all, answer) = (listed(numbers), self.forcing(numbers));
            let question =
                format!("does this dialplan need {all} of the other servers? {doubt}; if not, answer with `{answer}`");
            found.questions.push(question + ", or else give their home a --prefix");
            if !was_added {
                found.conflicts.push(format!(
                    "{all} cannot be dialled here, because this dialplan may need them: see the question"
                ));
            }
        }
        for (name, other) in self.view.records::<Home>().unwrap_or_default() {
            let own = Patterns::of(&found.survey.emergency);
            let numbers = other
                .value
                .internal_numbers
                .iter()
                .filter(|number| name != self.name && other.value.prefix.is_none() && own.find(number).is_some());
            for number in numbers {
                let ending = self.elsewhere.clash(number).map_or(
                    format!("run `fed-node adopt --no-emergency {number}`"),
                    |(_, ending)| ending,
                );
                found.conflicts.push(format!(
                    "{number} of {name} cannot be dialled here, because it is an emergency number: if it is none, {ending}; \
                     otherwise give {name} a --prefix"
                ));
            }
        }
    }
}

/// So many numbers fit into a command that a message proposes.
const LISTED: usize = 40;

fn step(number: &str) -> String {
    format!("{DIRECTORY}{number},1(${{CONTEXT}})")
}

fn refusal(Remote { name, home }: &Remote, why: &str) -> String {
    match home {
        Some((home, _)) => format!("{name} of {home} cannot be dialled here, because {why}"),
        None => format!("the federation's {name} cannot be dialled here, because {why}"),
    }
}
