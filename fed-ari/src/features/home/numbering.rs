//! Accounts for each endpoint of a home: an extension with its number, a trunk, or a question. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use fed_core::features::home::{Home, NO_NUMBER, is_context, is_number};

use super::{
    dialplan::Caller,
    endpoint::Endpoint,
    freepbx,
    listing::Listing,
    pattern,
    trace::{self, Call, Outcome, Target, trace},
};

/// A longer caller ID is more likely a public number, which an outbound route takes.
const LONGEST_INTERNAL: usize = 6;
/// So many of the most used contexts are tried as the phones' context.
const CONTEXTS_TRIED: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// An extension, and the context in which other servers dial it.
    Phone {
        number: String,
        context: String,
    },
    Trunk,
    /// The administrator has said that it is no extension.
    Excluded,
    /// Why it is none of those.
    Open(String),
}

/// What a target of `Dial` is to a home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reached<'a> {
    Phone,
    Trunk,
    /// A trunk to this server of the federation.
    Peer(&'a str),
    /// Another device of this server, or one that the trace does not know.
    Unknown,
    /// An endpoint that is not the administrator's.
    Absent,
}

pub(super) struct Numbering<'a> {
    listing: &'a Listing,
    /// The context of its phones.
    pub(super) context: String,
    pub(super) roles: BTreeMap<&'a str, Role>,
    /// The answers that the dialplan contradicts, by endpoint.
    pub(super) wrong: BTreeMap<String, String>,
    /// The answers that the trace cannot confirm.
    pub(super) unproven: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rings {
    No,
    /// Asterisk has the number and the trace stops, or it rings only after another phone.
    Maybe,
    /// Together with other phones.
    Among,
    Alone,
}

/// What a call to one number rings.
struct Rung {
    endpoints: BTreeMap<String, Rings>,
    others: Rings,
    /// Those that ring if nobody answers, once that has been traced.
    later: Option<BTreeSet<String>>,
    is_queue: bool,
    story: String,
}

struct Finder<'a> {
    listing: &'a Listing,
    /// The number that the map has for each endpoint.
    mirrored: &'a HashMap<String, String>,
    hinted: HashMap<&'a str, &'a str>,
    caller_ids: HashMap<&'a str, usize>,
    calls: HashMap<(String, String), Rung>,
    /// For each context, the numbers that ring each endpoint alone.
    tables: HashMap<String, HashMap<String, Vec<String>>>,
}

fn is_extension(text: &str) -> bool {
    is_number(text) && !text.starts_with('*')
}

impl<'a> Finder<'a> {
    fn new(listing: &'a Listing, mirrored: &'a HashMap<String, String>) -> Self {
        let (mut hinted, mut caller_ids) = (HashMap::new(), HashMap::new());
        for extension in listing.dialplan.extensions().filter(|of| is_extension(&of.name)) {
            let devices = extension.hint.iter().flat_map(|hint| hint.split(['&', ',']));
            if let [endpoint] = Vec::from_iter(devices.filter_map(|device| device.trim().strip_prefix("PJSIP/")))[..] {
                hinted.entry(endpoint).or_insert(extension.name.as_str());
            }
        }
        (listing.endpoints.iter()).for_each(|of| *caller_ids.entry(of.caller_id().1).or_default() += 1);
        Self {
            listing,
            mirrored,
            hinted,
            caller_ids,
            calls: HashMap::new(),
            tables: HashMap::new(),
        }
    }

    fn call(&mut self, context: &str, number: &str) -> &mut Rung {
        self.calls
            .entry((context.to_owned(), number.to_owned()))
            .or_insert_with(|| {
                let traced = trace(&self.listing.dialplan, Call::new(context, number, Caller::Any));
                let mut endpoints = BTreeMap::new();
                for targets in traced.ends.iter().map(trace::End::targets) {
                    let rings = if targets.iter().all(|of| of.name == targets[0].name) {
                        Rings::Alone
                    } else {
                        Rings::Among
                    };
                    let phones = targets
                        .iter()
                        .filter(|of| of.number.as_ref().is_none_or(|number| *number == of.name));
                    for endpoint in phones.filter_map(Target::endpoint) {
                        let known = endpoints.entry(endpoint.to_owned()).or_insert(rings);
                        *known = rings.max(*known);
                    }
                }
                Rung {
                    others: if traced.doubts.is_empty() {
                        Rings::No
                    } else {
                        Rings::Maybe
                    },
                    is_queue: traced.ends.iter().any(|end| end.outcome == Outcome::Queue),
                    story: traced.story(),
                    later: endpoints.is_empty().then(BTreeSet::new),
                    endpoints,
                }
            })
    }

    fn rings(&mut self, context: &str, number: &str, endpoint: &str) -> Rings {
        let (listing, rung) = (self.listing, self.call(context, number));
        let rings = rung.endpoints.get(endpoint).copied().unwrap_or(rung.others);
        let later = || {
            let traced = trace(&listing.dialplan, Call::new(context, number, Caller::Any).unanswered());
            traced
                .targets()
                .filter_map(Target::endpoint)
                .map(str::to_owned)
                .collect()
        };
        match rings {
            Rings::No if rung.later.get_or_insert_with(later).contains(endpoint) => Rings::Maybe,
            rings => rings,
        }
    }

    /// Every number that the configuration mentions in a name, a caller ID, an extension or the key of a value.
    fn candidates(&self) -> BTreeSet<String> {
        let dialplan = &self.listing.dialplan;
        let of_endpoints = self
            .listing
            .endpoints
            .iter()
            .flat_map(|of| [of.name.as_str(), of.caller_id().1]);
        let keys = dialplan
            .database
            .keys()
            .chain(dialplan.globals.keys().filter(|name| !name.starts_with("FED_")));
        let mentioned = of_endpoints
            .chain(keys.map(String::as_str))
            .flat_map(pattern::numbers_in);
        let literals = dialplan
            .extensions()
            .filter(|of| of.is_literal())
            .map(|of| pattern::without_dashes(&of.name));
        mentioned
            .map(str::to_owned)
            .chain(literals)
            .filter(|number| is_extension(number))
            .collect()
    }

    /// The numbers that ring only this endpoint.
    fn table(&mut self, context: &str, endpoint: &str) -> Vec<String> {
        if !self.tables.contains_key(context) {
            let mut table = HashMap::<_, Vec<_>>::new();
            // A switch would be asked about each of them, and prove nothing.
            let has_only_switch = self
                .listing
                .dialplan
                .tree(context)
                .iter()
                .all(|name| self.listing.dialplan.extensions_of(name).is_empty());
            for number in self.candidates().into_iter().filter(|_| !has_only_switch) {
                let rung = self
                    .call(context, &number)
                    .endpoints
                    .iter()
                    .filter(|(_, rings)| **rings == Rings::Alone);
                rung.for_each(|(endpoint, _)| table.entry(endpoint.clone()).or_default().push(number.clone()));
            }
            self.tables.insert(context.to_owned(), table);
        }
        self.tables[context].get(endpoint).cloned().unwrap_or_default()
    }

    /// The first number that the endpoint declares as its own, and that rings it at least so surely.
    fn declared(&mut self, context: &str, endpoint: &'a Endpoint, least: Rings) -> Option<String> {
        let (name, caller_id) = (endpoint.name.as_str(), endpoint.caller_id().1);
        let is_sure = least > Rings::Maybe;
        let is_internal = caller_id.len() <= LONGEST_INTERNAL && (is_sure || self.caller_ids[caller_id] == 1);
        let declared = [
            (Some(name), least.min(Rings::Among)),
            (is_internal.then_some(caller_id), least),
            (self.hinted.get(name).copied(), least),
            (self.mirrored.get(name).map(String::as_str), least),
            (is_sure.then_some(caller_id), least),
        ];
        let mut declared = declared
            .into_iter()
            .filter_map(|(number, least)| Some((number?, least)));
        let found =
            declared.find(|(number, least)| is_extension(number) && self.rings(context, number, name) >= *least);
        found.map(|(number, _)| number.to_owned())
    }

    /// Its number in its own context. A gateway can have a number too, which gives an outside line, but not there.
    fn number(&mut self, endpoint: &'a Endpoint) -> Result<String, String> {
        let context = endpoint.get("context");
        if let Some(number) = self.declared(context, endpoint, Rings::Alone) {
            return Ok(number);
        }
        let (name, mirrored) = (&endpoint.name, self.mirrored.get(&endpoint.name));
        if let Some(number) = mirrored.filter(|number| self.rings(context, number, name) == Rings::Maybe) {
            return Ok(number.clone());
        }
        // A proven number may be only an alias, such as 0 for the operator.
        let mut numbers = self.table(context, name);
        if !numbers.is_empty() && is_extension(name) && self.rings(context, name, name) == Rings::Maybe {
            numbers.push(name.clone());
        }
        match &numbers[..] {
            [number] => return Ok(number.clone()),
            [] => {}
            several => {
                return Err(format!(
                    "several numbers ring it: {}",
                    several[..several.len().min(5)].join(", ")
                ));
            }
        }
        let least = if endpoint.takes_registrations() {
            Rings::Maybe
        } else {
            Rings::Among
        };
        self.declared(context, endpoint, least).ok_or_else(|| {
            let own = [endpoint.name.as_str(), endpoint.caller_id().1]
                .into_iter()
                .find(|of| is_extension(of));
            let story = own.map(|number| format!(" (of {number}, {})", self.call(context, number).story));
            format!(
                "no number is known to ring it in its context {context}{}",
                story.unwrap_or_default()
            )
        })
    }

    /// The first of the contexts in which a number that the administrator has stated may ring the endpoint.
    fn stated(&mut self, contexts: [&str; 2], endpoint: &str, number: &str) -> Result<Role, String> {
        let context = contexts.into_iter().max_by_key(|context| {
            let rings = self.rings(context, number, endpoint);
            (
                rings.max(if self.call(context, number).is_queue {
                    Rings::Maybe
                } else {
                    Rings::No
                }),
                *context == contexts[0],
            )
        });
        let context = context.unwrap_or_default();
        match self.rings(context, number, endpoint) > Rings::No || self.call(context, number).is_queue {
            true if is_extension(number) && is_context(context) => Ok(phone(number, context)),
            _ => Err(format!(
                "{number} does not ring {endpoint}: {}; if no number does, add `exten => NUMBER,1,Dial(PJSIP/{endpoint})` \
                 to {context} with a free number, and reload",
                self.call(context, number).story
            )),
        }
    }
}

fn phone(number: &str, context: &str) -> Role {
    Role::Phone {
        number: number.to_owned(),
        context: context.to_owned(),
    }
}

impl<'a> Numbering<'a> {
    /// An empty context in `home` is replaced by the one from which most phones ring.
    pub(super) fn of(listing: &'a Listing, home: &Home, mirrored: &'a HashMap<String, String>) -> Self {
        let (mut finder, dialplan) = (Finder::new(listing, mirrored), &listing.dialplan);
        let (trunks, is_freepbx) = (trace::trunks(dialplan), freepbx::manages(dialplan));
        let mut own = BTreeMap::new();
        for endpoint in &listing.endpoints {
            let (name, context) = (endpoint.name.as_str(), endpoint.get("context"));
            let number = match (home.extension.get(name), freepbx::number_of(dialplan, name)) {
                (Some(stated), _) => Some(stated.clone())
                    .filter(|stated| stated != NO_NUMBER)
                    .ok_or(String::new()),
                (_, Some(number)) if is_freepbx => number.map(str::to_owned),
                _ if is_freepbx => Err("it is no device of FreePBX".to_owned()),
                _ if trunks.contains(name) => finder.declared(context, endpoint, Rings::Alone).ok_or(String::new()),
                _ => finder.number(endpoint),
            };
            own.insert(name, (endpoint, number));
        }
        let numbered = Vec::from_iter(
            own.values()
                .filter_map(|(endpoint, number)| Some((*endpoint, number.clone().ok()?))),
        );
        let mut reaches = |context: &str, (endpoint, number): &(&Endpoint, String)| match is_freepbx {
            true => dialplan.tree(context).contains(&freepbx::EXTENSIONS),
            false => finder.rings(context, number, &endpoint.name) > Rings::No,
        };
        let main = match home.context.as_str() {
            "" => {
                let mut used = BTreeMap::<&str, [usize; 2]>::new();
                numbered
                    .iter()
                    .for_each(|(of, _)| used.entry(of.get("context")).or_default()[0] += 1);
                listing
                    .endpoints
                    .iter()
                    .for_each(|of| used.entry(of.get("context")).or_default()[1] += 1);
                let mut used = Vec::from_iter(
                    used.into_iter()
                        .filter(|(name, _)| is_context(name))
                        .map(|(name, users)| (users, name)),
                );
                used.sort_unstable();
                let tried = used.into_iter().rev().take(CONTEXTS_TRIED);
                let scores =
                    tried.map(|(users, name)| (numbered.iter().filter(|of| reaches(name, of)).count(), users, name));
                scores.max().map_or("", |(.., name)| name)
            }
            context => context,
        };
        // A context that shares no phone with that one may be another company's.
        let contexts = BTreeSet::from_iter(numbered.iter().map(|(of, _)| of.get("context")));
        let mut is_linked =
            |own: &&str| is_context(own) && numbered.iter().any(|of| reaches(main, of) && reaches(own, of));
        let linked = BTreeSet::from_iter(contexts.into_iter().filter(|own| is_linked(own)));
        let mut numbering = Self {
            listing,
            context: main.to_owned(),
            roles: BTreeMap::new(),
            wrong: BTreeMap::new(),
            unproven: Vec::new(),
        };
        for (name, (endpoint, number)) in own {
            let (context, stated) = (endpoint.get("context"), home.extension.get(name));
            let is_trunk = trunks.contains(name)
                || endpoint.get("aors").is_empty()
                || !endpoint.takes_registrations() && !endpoint.get("outbound_auth").is_empty();
            let role = match (number, stated) {
                (Err(_), Some(_)) => Role::Excluded,
                (Ok(number), Some(_)) => finder.stated([main, context], name, &number).unwrap_or_else(|why| {
                    numbering.wrong.insert(name.to_owned(), why.clone());
                    Role::Open(why)
                }),
                (Ok(number), _)
                    if is_freepbx || finder.rings(main, &number, name) >= finder.rings(context, &number, name) =>
                {
                    phone(&number, main)
                }
                (Ok(number), _) if linked.contains(context) => phone(&number, context),
                (Ok(number), _) => Role::Open(format!(
                    "{number} rings it in {context}, which shares no phone with {main}"
                )),
                (Err(_), _) if is_trunk => Role::Trunk,
                // Its own context may allow it only a few calls.
                (Err(why), _) => match (!is_freepbx)
                    .then(|| finder.declared(main, endpoint, Rings::Alone))
                    .flatten()
                {
                    Some(number) if number == name || number == endpoint.caller_id().1 => phone(&number, main),
                    _ => Role::Open(why),
                },
            };
            if let (Role::Phone { number, context }, Some(_)) = (&role, stated)
                && finder.call(context, number).others == Rings::Maybe
                && finder.rings(context, number, name) == Rings::Maybe
            {
                let story = &finder.call(context, number).story;
                numbering.unproven.push(format!("{name}={number} ({story})"));
            }
            numbering.roles.insert(name, role);
        }
        numbering.reject_second_meanings(home);
        for name in home
            .extension
            .keys()
            .filter(|name| !numbering.roles.contains_key(name.as_str()))
        {
            numbering
                .wrong
                .insert(name.clone(), format!("Asterisk has no endpoint {name}"));
        }
        numbering
    }

    /// The federation knows a number once, so it cannot lead to two contexts.
    fn reject_second_meanings(&mut self, home: &Home) {
        let mut contexts = HashMap::new();
        for (_, number, context) in self
            .phones()
            .filter(|(.., context)| *context == self.context)
            .chain(self.phones())
        {
            contexts.entry(number.to_owned()).or_insert(context.to_owned());
        }
        for (name, role) in &mut self.roles {
            if let Role::Phone { number, context } = role
                && contexts[number.as_str()] != *context
            {
                let why = format!("{number} is also another extension, in {}", contexts[number.as_str()]);
                (self.wrong).extend(
                    home.extension
                        .contains_key(*name)
                        .then(|| ((*name).to_owned(), why.clone())),
                );
                *role = Role::Open(why);
            }
        }
    }

    /// Each extension with its number and context.
    pub(super) fn phones(&self) -> impl Iterator<Item = (&'a Endpoint, &str, &str)> {
        self.listing
            .endpoints
            .iter()
            .filter_map(|endpoint| match self.roles.get(endpoint.name.as_str())? {
                Role::Phone { number, context } => Some((endpoint, number.as_str(), context.as_str())),
                _ => None,
            })
    }

    pub(super) fn reached(&self, target: &Target) -> Reached<'a> {
        let Some(endpoint) = target.endpoint() else {
            let is_trunk = target.number.is_some() && !target.is_unknown();
            return match is_trunk {
                true if self.listing.lacks_driver(&target.technology) => Reached::Absent,
                true => Reached::Trunk,
                false => Reached::Unknown,
            };
        };
        match (self.roles.get(endpoint), self.listing.peers.get(endpoint)) {
            (None, _) => Reached::Absent,
            (Some(Role::Phone { .. }), _) if target.number.as_ref().is_none_or(|number| number == endpoint) => {
                Reached::Phone
            }
            (_, Some(peer)) => Reached::Peer(peer),
            (Some(role), _) if *role == Role::Trunk || target.number.is_some() => Reached::Trunk,
            _ => Reached::Unknown,
        }
    }
}
