//! Finds what a home publishes, and what its dialplan gains, in what its Asterisk has loaded. Pure.
//!
//! What Asterisk confirms or a trace proves is taken. Anything else becomes a question.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use fed_core::{
    features::home::{
        ANSWERS_LEVEL, DOES_NOT_ROAM, Elsewhere, Home, HomeExtension, HomeNumber, NO_NUMBER, Survey, is_digits,
        is_number,
    },
    ids::{Number, UserId},
    map::MapView,
    route::resolve,
    services::Patterns,
};

use super::{
    dialplan::Caller,
    directory::{CERTAIN_EMERGENCY, Directory, PUBLISHED},
    emergency::{self, Route},
    freepbx::{self, Edition},
    listing::Listing,
    numbering::{Numbering, Reached, Role},
    pattern,
    placement::{Origin, Placer},
    remote,
    trace::{Call, End, Outcome, trace},
};
use crate::{
    call::Result,
    names::{LOCAL_EMERGENCY, PUBLISHER_SOURCE},
};

/// So many numbers of one pattern can be published.
const MOST_OF_PATTERN: usize = 1_000;
/// So many items of a list are shown in a message, or stored.
const SHOWN: usize = 12;

/// The result of a survey.
#[derive(Default)]
pub(super) struct Found {
    pub(super) survey: Survey,
    pub(super) directory: Directory,
    /// The context of its phones.
    pub(super) context: String,
    pub(super) freepbx: Option<Edition>,
    pub(super) emergency: Vec<Route>,
    /// The context of each published number's hint.
    pub(super) hints: HashMap<String, String>,
    /// The caller IDs that its dialplan would take for its own.
    pub(super) numbers: BTreeSet<String>,
    /// For the phones of each context, see [`Origin::keys`].
    pub(super) keys: HashMap<String, String>,
    pub(super) trunks: Vec<String>,
    /// Each endpoint that is neither an extension nor a trunk, with the reason.
    pub(super) open: Vec<(String, String)>,
    /// The answers that the dialplan contradicts, by endpoint.
    pub(super) wrong: BTreeMap<String, String>,
    /// Why nothing can be mirrored. It is more likely a configuration that has failed to load than an empty one.
    pub(super) failure: Option<String>,
    /// See [`HomeReport`](super::HomeReport).
    pub(super) conflicts: Vec<String>,
    pub(super) questions: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl Found {
    pub(super) fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }
}

/// The first items of a list, each once, for a message.
pub(super) fn listed(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut seen = BTreeSet::new();
    let all = Vec::from_iter(
        items
            .into_iter()
            .map(|item| item.as_ref().to_owned())
            .filter(|item| seen.insert(item.clone())),
    );
    match all.len().saturating_sub(SHOWN) {
        0 => all.join(", "),
        more => format!("{} and {more} more", all[..SHOWN].join(", ")),
    }
}

/// A home, and the federation's feature level.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) name: &'a str,
    pub(super) home: &'a Home,
    pub(super) level: u32,
}

struct Surveyor<'a> {
    listing: &'a Listing,
    view: &'a MapView<'a>,
    subject: Subject<'a>,
    numbering: &'a Numbering<'a>,
    hidden: Patterns,
}

impl Listing {
    /// It is final once [`confirm`](super::dialplan::Dialplan::confirm) has had nothing to ask.
    pub(super) fn survey(&self, view: &MapView<'_>, subject: Subject<'_>) -> Result<Found> {
        let (Subject { name, home, .. }, dialplan) = (subject, &self.dialplan);
        let extensions = view.records::<HomeExtension>()?.into_iter().map(|(_, of)| of.value);
        let mirrored = extensions
            .filter(|of| of.home == name)
            .filter_map(|of| Some((of.endpoint, of.number?)))
            .collect();
        let numbering = Numbering::of(self, home, &mirrored);
        let surveyor = Surveyor {
            listing: self,
            view,
            subject,
            numbering: &numbering,
            hidden: Patterns::of(&home.hide),
        };
        let (origins, elsewhere) = (Origin::all(dialplan, &numbering), Elsewhere::of(view, name)?);
        let of_phones = || origins.iter().filter(|origin| !origin.is_secondary);
        let mut found = Found {
            context: numbering.context.clone(),
            freepbx: Edition::of(dialplan),
            keys: of_phones()
                .map(|origin| (origin.context.clone(), origin.keys.clone()))
                .collect(),
            wrong: numbering.wrong.clone(),
            ..Found::default()
        };
        surveyor.account(&mut found);
        found.failure = surveyor.failure();
        if found.failure.is_some() {
            return Ok(found);
        }
        let others = of_phones()
            .map(|origin| origin.context.as_str())
            .filter(|of| *of != numbering.context);
        let contexts = Vec::from_iter([numbering.context.as_str()].into_iter().chain(others));
        surveyor.find_services(&mut found)?;
        let finder = emergency::Finder {
            dialplan,
            numbering: &numbering,
            home,
            elsewhere: &elsewhere,
            contexts: &contexts,
            variables: emergency::visitor_variables(dialplan, &numbering),
        };
        let is_in_use = |number: &str| {
            let record = Number::new(number).map(|number| view.record_of_number(&number));
            !matches!((resolve(view, number), record), (Ok(None), Ok(Ok(None))))
        };
        finder.find(&mut found, &is_in_use);
        surveyor.note_emergency_numbers(&mut found, &finder);
        surveyor.note_guards(&mut found);
        surveyor.find_hints(&mut found);
        let builder = remote::Builder {
            placer: Placer {
                listing: self,
                numbering: &numbering,
            },
            view,
            name,
            home,
            origins: &origins,
            elsewhere: &elsewhere,
        };
        builder.build(&mut found)?;
        if subject.level < ANSWERS_LEVEL {
            (found.survey.internal, found.survey.unadopted) = (Vec::new(), Vec::new());
        }
        Ok(found)
    }
}

impl Surveyor<'_> {
    fn failure(&self) -> Option<String> {
        let (dialplan, context) = (&self.listing.dialplan, &self.numbering.context);
        let is_empty = |name: &&str| dialplan.extensions_of(name).is_empty() && dialplan.switch(name).is_none();
        if context.is_empty() {
            return Some("this server has no PJSIP endpoint with a context of its own".to_owned());
        } else if dialplan.tree(context).iter().all(is_empty) {
            return Some(format!("the context {context} does not exist or is empty"));
        } else if self.numbering.phones().next().is_none() {
            return Some(format!(
                "no phone has a number in the context {context}; if its dialplan has none, add a line such as \
                 `exten => 101,1,Dial(PJSIP/ENDPOINT)` and reload"
            ));
        }
        self.numbering.phones().find_map(|(_, number, context)| {
            let own = trace(dialplan, Call::new(context, number, Caller::Any)).behind_federation??;
            Some(format!(
                "{context} includes fed-users before {own}, which has {number}: reverse that"
            ))
        })
    }

    /// Whether the federation can store the number yet.
    fn is_storable(&self, number: &str) -> bool {
        is_digits(number) || self.subject.level >= ANSWERS_LEVEL
    }

    fn account(&self, found: &mut Found) {
        let mut refused = Vec::new();
        for endpoint in &self.listing.endpoints {
            let name = &endpoint.name;
            found.numbers.extend(is_number(name).then(|| name.clone()));
            match &self.numbering.roles[name.as_str()] {
                Role::Trunk => found.trunks.push(name.clone()),
                Role::Excluded => {}
                Role::Open(why) => found.open.push((name.clone(), why.clone())),
                Role::Phone { number, .. } if self.hidden.find(number).is_some() => {}
                Role::Phone { number, .. } if !self.is_storable(number) => {
                    found
                        .conflicts
                        .push(format!("{number} is not published before every server is upgraded"));
                }
                Role::Phone { number, .. } if UserId::new(name.as_str()).is_err() => {
                    let why = "the name of its endpoint has characters that a device id cannot have";
                    found.conflicts.push(format!("{number} {DOES_NOT_ROAM}: {why}"));
                    found.survey.services.push(number.clone());
                }
                Role::Phone { number, .. } => {
                    let mut phone = endpoint.phone(number, &self.listing.guards);
                    let of_user = freepbx::name_of(&self.listing.dialplan, number).filter(|_| name != number);
                    phone.name = of_user.map_or(phone.name, |name| name.chars().take(80).collect());
                    let replaces = endpoint.aor.as_ref().and_then(|aor| aor.get("remove_existing")) == Some("true");
                    refused
                        .extend((phone.login.is_ok() && phone.max_contacts == Some(1) && !replaces).then_some(number));
                    found.survey.phones.push(phone);
                }
            }
        }
        if !refused.is_empty() {
            found.notes.push(format!(
                "the first REGISTER after a visit is refused for {}; to prevent that, set remove_existing=yes in the aor",
                listed(refused)
            ));
        }
        if !self.numbering.unproven.is_empty() {
            found.notes.push(format!(
                "taken as stated, without proof: {}. Other servers' callers enter that path with your phones' rights, so \
                 call each number, and check that it rings its phone and gives no dial tone",
                listed(&self.numbering.unproven)
            ));
        }
        for (_, number, context) in self.numbering.phones() {
            found.numbers.insert(number.to_owned());
            if context != self.numbering.context {
                found
                    .directory
                    .add((PUBLISHED, number, 1), "Goto", format!("{context},{number},1"));
            }
        }
        let unadopted = Vec::from_iter(found.open.iter().map(|(name, why)| {
            let answer = format!("`fed-node adopt --extension {name}=NUMBER`, or {name}={NO_NUMBER} if it needs none");
            format!("{name} is not adopted: {why}; answer with {answer}").replace(char::is_control, " ")
        }));
        // `home show` prints a list in one paragraph.
        let sentences = unadopted.iter().take(SHOWN).map(|line| format!("{line}."));
        found.survey.unadopted.extend(sentences);
        let more = unadopted.len().checked_sub(SHOWN).filter(|more| *more > 0);
        found
            .survey
            .unadopted
            .extend(more.map(|more| format!("and {more} more; see `fed-node adopt --dry-run`")));
        found.questions.extend(unadopted);
    }

    /// Groups, queues, and what the administrator publishes.
    fn find_services(&self, found: &mut Found) -> Result {
        let (dialplan, Subject { name, home, .. }) = (&self.listing.dialplan, self.subject);
        let literals = dialplan
            .extensions()
            .filter(|of| of.is_literal() && !of.steps.is_empty());
        let literals = literals.map(|of| pattern::without_dashes(&of.name));
        let (asked, mut unpublished) = (Patterns::of(&home.publish), Vec::new());
        let of_freepbx = BTreeSet::from_iter(
            found
                .freepbx
                .iter()
                .flat_map(|_| freepbx::published(dialplan, &self.numbering.context)),
        );
        let before = published_before(self.view, name)?;
        let expanded = home.publish.iter().filter(|of| !of.ends_with(['.', '!']));
        let expanded = expanded.flat_map(|of| pattern::numbers(of).take(MOST_OF_PATTERN));
        let all = BTreeSet::from_iter(literals.chain(expanded));
        let own = BTreeSet::from_iter(self.numbering.phones().map(|(_, number, _)| number));
        for number in all
            .into_iter()
            .filter(|number| is_number(number) && !own.contains(number.as_str()))
        {
            let (is_asked, is_known) = (asked.find(&number).is_some(), of_freepbx.contains(number.as_str()));
            let is_hidden = [number.as_str(), number.trim_start_matches('*')]
                .iter()
                .any(|of| self.hidden.find(of).is_some());
            if is_hidden
                || !self.is_storable(&number)
                || !is_asked && (found.freepbx.is_some() && !is_known || number.len() < 2)
            {
                continue;
            }
            let is_service = is_known || {
                let traced = trace(dialplan, Call::new(&self.numbering.context, &number, Caller::Any));
                let reaches = |end: &End<'_>, what| end.targets().iter().any(|of| self.numbering.reached(of) == what);
                let is_inside = |end: &End<'_>| {
                    end.targets().iter().all(|of| match self.numbering.reached(of) {
                        Reached::Phone | Reached::Absent => true,
                        // A member need not have a number.
                        Reached::Unknown => of.endpoint().is_some(),
                        Reached::Trunk | Reached::Peer(_) => false,
                    })
                };
                let rings = traced
                    .ends
                    .iter()
                    .any(|end| end.outcome == Outcome::Queue || reaches(end, Reached::Phone) && is_inside(end));
                let is_specific =
                    |end: &End<'_>| end.outcome != Outcome::Missing && end.taker.is_some_and(|of| !of.is_open_ended());
                let is_own = traced.named.is_some() && traced.behind_federation.is_none();
                let is_proven =
                    is_own && rings && is_digits(&number) && (traced.doubts.is_empty() || before.contains(&number));
                let exists = traced.named.is_some()
                    || !traced.doubts.is_empty()
                    || traced
                        .ends
                        .iter()
                        .any(|end| is_specific(end) || end.outcome == Outcome::Served)
                    || home.publish.contains(&number) && traced.ends.iter().any(End::calls);
                let is_outside = traced
                    .ends
                    .iter()
                    .any(|end| end.calls() && !reaches(end, Reached::Phone) && end.outcome != Outcome::Queue);
                unpublished.extend(
                    (is_own && !is_proven && !is_asked && !is_outside && is_digits(&number)).then(|| number.clone()),
                );
                is_proven || is_asked && exists && traced.behind_federation.is_none()
            };
            found.survey.services.extend(is_service.then_some(number));
        }
        found.numbers.extend(found.survey.services.iter().cloned());
        for pattern in &home.publish {
            let (asked, context) = (Patterns::of([pattern]), &self.numbering.context);
            if !found.numbers.iter().any(|number| asked.find(number).is_some()) {
                let why = if !self.is_storable(pattern.trim_start_matches('_').get(..1).unwrap_or_default()) {
                    "not every server is upgraded".to_owned()
                } else if pattern.ends_with(['.', '!']) {
                    format!("{context} has no single number that matches; to publish a pattern, give it a fixed length")
                } else {
                    format!("{context} lacks it")
                };
                found.notes.push(format!("{pattern} is not published: {why}"));
            }
        }
        if !unpublished.is_empty() {
            found.notes.push(format!(
                "not published, because they are no extension, group or queue: {}; see --publish",
                listed(unpublished)
            ));
        }
        Ok(())
    }

    /// Adds the routes to the directory, and notes the own numbers that are emergency numbers elsewhere.
    fn note_emergency_numbers(&self, found: &mut Found, finder: &emergency::Finder<'_>) {
        for route in &found.emergency {
            // The home's own phones must keep their numbers.
            let callback = self
                .subject
                .home
                .callback
                .as_deref()
                .filter(|_| !route.is_shared)
                .unwrap_or_default();
            // One step, because a second could be that of a pattern in the phones' context.
            let set = (route.variables.iter()).map(|(name, value)| format!("${{SET({name}={value}):0:0}}"));
            let set = String::from_iter(set);
            for (extension, context) in &route.entries {
                let target = format!("{set}fed-emergency-here,${{EXTEN}}~{context}~{callback},1");
                found.directory.add((LOCAL_EMERGENCY, extension, 1), "Goto", target);
                if route.is_certain {
                    found
                        .directory
                        .add((CERTAIN_EMERGENCY, extension, 1), "NoOp", route.evidence.to_owned());
                }
            }
        }
        let own = Patterns::of(&found.survey.emergency);
        found.survey.services.retain(|number| own.find(number).is_none());
        let literals = self
            .listing
            .dialplan
            .extensions()
            .filter(|of| of.is_literal())
            .map(|of| &of.name);
        for number in BTreeSet::from_iter(found.numbers.iter().chain(literals))
            .into_iter()
            .filter(|of| is_digits(of) && own.find(of).is_none())
        {
            if let Some((place, _)) = finder.elsewhere.clash(number)
                && (found.numbers.contains(number) || finder.is_internal(number))
            {
                found.survey.internal.push(number.clone());
                found.notes.push(format!(
                    "{number} is {place}; this server's phones keep it at other servers, unless it is stated there or has a \
                     route of its own"
                ));
            }
        }
    }

    fn note_guards(&self, found: &mut Found) {
        let servers = self
            .listing
            .servers
            .iter()
            .flat_map(|(name, all)| all.iter().map(move |address| (name, *address)));
        for acl in self.listing.guards.acls.iter().flatten() {
            if let Some(line) = acl.remedy(PUBLISHER_SOURCE.into()).filter(|_| !acl.is_of_contact) {
                let section = &acl.section;
                found.conflicts.push(format!(
                    "the global ACL {section} bars the lamps of the other servers' phones: end its list with {line}"
                ));
            }
            for (server, line) in servers
                .clone()
                .filter_map(|(name, address)| Some((name, acl.remedy(address)?)))
            {
                let section = &acl.section;
                found.conflicts.push(format!(
                    "the global ACL {section} bars the calls of the server {server}: end its list with {line}"
                ));
            }
        }
        if self.listing.guards.options().is_ok_and(|options| !options.is_empty()) {
            found.notes.push(
                "the global ACL holds for these phones at every server: they roam only where it permits".to_owned(),
            );
        }
    }

    fn find_hints(&self, found: &mut Found) {
        let dialplan = &self.listing.dialplan;
        let lamps = BTreeSet::from_iter(self.numbering.phones().map(|(of, ..)| of.lamp_context()));
        let contexts = [self.numbering.context.as_str()]
            .into_iter()
            .chain(lamps)
            .flat_map(|root| dialplan.tree(root));
        for extension in contexts
            .flat_map(|name| dialplan.extensions_of(name))
            .filter(|of| of.hint.is_some() && is_number(&of.name))
        {
            found
                .hints
                .entry(extension.name.clone())
                .or_insert_with(|| extension.context.clone());
        }
    }
}

/// The groups, queues and other numbers that the map has of a home.
fn published_before(view: &MapView<'_>, home: &str) -> Result<BTreeSet<String>> {
    let all = view.records::<HomeNumber>()?.into_iter().map(|(_, of)| of.value);
    Ok(all.filter(|of| of.home == home).map(|of| of.number).collect())
}
