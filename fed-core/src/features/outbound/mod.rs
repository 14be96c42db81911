//! Calls to external numbers: their routes, and the order of trunks.

mod plan;
mod record;

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) use plan::{dial, forward, forward_context};
pub use record::OutboundRoute;

use super::class::emergency_numbers;
use super::codes::Code;
use super::site::{Site, Sites};
use super::trunk::{Index, Servers, Shape, caller_id_key, fill, rewrite};
use super::{AtEdges, Declaration};
use crate::call::Warnings;
use crate::call::pattern::Patterns;
use crate::ids::{NodeId, Number};
use crate::kinds::Schema;
use crate::kinds::{InboundRoute, Trunk, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Dialled, resolve};

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<OutboundRoute>(AtEdges::All)]);

/// A trunk that fails at one node may work at another, whose uplink differs.
const NODES_PER_TRUNK: usize = 2;

/// An emergency call tries this many, the further ones after all other trunks.
const EMERGENCY_NODES_PER_TRUNK: usize = 8;

/// How many numbers one emergency pattern yields for [`emergency_routes`].
const NUMBERS_PER_PATTERN: usize = 10;

/// A DID pattern with a shorter literal prefix is a catch-all, not a block of own numbers.
const SHORTEST_BLOCK: usize = 5;

/// A shorter number is an extension, although perhaps not one of the federation's.
const SHORTEST_OUTSIDE: usize = 7;

/// A number and the outbound route that matches it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outbound {
    /// The route's id; empty for an emergency number that only the sites route.
    pub id: String,
    /// The route.
    pub route: OutboundRoute,
    /// The pattern that matched.
    pub pattern: String,
    /// The number after rewriting.
    pub number: String,
    /// Whether the dialled number is an emergency number.
    pub emergency: bool,
    /// The caller's, if it is known.
    site: Option<Site>,
}

/// One way to place a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attempt {
    /// The trunk's id.
    pub trunk: String,
    /// The node whose Asterisk calls the provider.
    pub node: NodeId,
    /// `None` keeps the caller's own.
    pub caller_id: Option<String>,
    /// The called number in the trunk's format.
    pub number: String,
    /// The number for the `Diversion` header of a forwarded outside call.
    pub diverted_by: Option<String>,
    /// Whether the phone's own callback number, if it has one, replaces the caller ID.
    pub takes_callback: bool,
}

impl Attempt {
    /// The caller ID for a phone with this callback number of its own.
    #[must_use]
    pub fn presents<'a>(&'a self, callback: Option<&'a str>) -> Option<&'a str> {
        callback.filter(|_| self.takes_callback).or(self.caller_id.as_deref())
    }
}

impl Outbound {
    /// The route for a dialled number, in which `-` and `.` are ignored.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn find(view: &MapView<'_>, dialled: &str) -> Result<Option<Self>, StoreError> {
        let dialled = dialled.replace(['-', '.'], "");
        let Some((shape, id)) = Index::Outbound.find(view, &dialled)? else {
            return Self::of_sites(view, dialled);
        };
        let route: OutboundRoute = view.record_or_default(&id)?;
        let prepend = route.prepend.as_deref().unwrap_or_default();
        let rest = dialled.get(route.strip as usize..);
        let emergencies = emergency_numbers(view)?;
        let emergency = emergencies.find(&dialled).is_some();
        let number = if emergency && shape.length().is_none() {
            // The rules for ordinary numbers would turn 911 into 11, or 112 into +49112.
            let unprefixed = rest.filter(|rest| emergencies.find(rest).is_some());
            Some(unprefixed.unwrap_or(dialled.as_str()).to_owned())
        } else {
            rest.map(|rest| format!("{prepend}{rest}"))
        };
        let number = number.filter(|number| !number.is_empty());
        Ok(number.map(|number| Self {
            id,
            route,
            pattern: shape.text(),
            number,
            emergency,
            site: None,
        }))
    }

    /// An emergency number without a route of its own uses the sites' trunks.
    fn of_sites(view: &MapView<'_>, number: String) -> Result<Option<Self>, StoreError> {
        let trunk = trunks_of_sites(view)?;
        if trunk.is_empty() {
            return Ok(None);
        }
        Ok(emergency_numbers(view)?.find(&number).map(|pattern| Self {
            id: String::new(),
            route: OutboundRoute {
                trunk,
                ..OutboundRoute::default()
            },
            pattern: pattern.to_owned(),
            number: number.clone(),
            emergency: true,
            site: None,
        }))
    }

    /// The same for a caller at this site.
    #[must_use]
    pub fn at(self, site: Option<&Site>) -> Self {
        Self {
            site: site.cloned(),
            ..self
        }
    }

    /// The site's emergency trunks, if they apply.
    fn own_trunks(&self) -> &[String] {
        let site = self.site.as_ref().filter(|_| self.emergency);
        site.map_or(&[], |site| &site.emergency_trunk)
    }

    /// Each trunk that the call may use, as (position, id, weight).
    fn shares(&self) -> impl Iterator<Item = (usize, &str, u16)> {
        let own = self.own_trunks();
        let others = self.route.shares().filter(|(_, id, _)| own.iter().all(|own| own != id));
        let own = own.iter().enumerate().map(|(position, id)| (position, id.as_str(), 1));
        own.chain(others)
    }

    /// What to try, in order, for the user with the id or number `caller`. `seed` decides among weighted trunks.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn attempts(
        &self,
        view: &MapView<'_>,
        servers: &Servers,
        caller: &str,
        seed: u64,
    ) -> Result<Vec<Attempt>, StoreError> {
        self.forwarded_attempts(view, servers, caller, "", seed)
    }

    /// As [`Outbound::attempts`], for a call from the number `origin` that the user has forwarded.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn forwarded_attempts(
        &self,
        view: &MapView<'_>,
        servers: &Servers,
        caller: &str,
        origin: &str,
        seed: u64,
    ) -> Result<Vec<Attempt>, StoreError> {
        let is_outside = !self.emergency
            && origin.len() >= SHORTEST_OUTSIDE
            && rules::external_number(origin).is_ok()
            && !is_internal(view, origin)?;
        let presented = self.caller_id(view, caller)?;
        let mut ranked = Vec::new();
        for (position, id, weight) in self.shares() {
            let Some(trunk) = view.sealed_record::<Trunk>(id)? else {
                continue;
            };
            let main = trunk.value.caller_id.clone();
            let is_own = match (&self.site, self.emergency) {
                (Some(site), false) => self.route.prefer_site && site.owns(id, &trunk.value),
                _ => self.own_trunks().iter().any(|own| own == id),
            };
            // Without a trunk of the site, the nearest comes first.
            let by_distance = self.emergency && !is_own;
            let remoteness = if by_distance {
                servers.remoteness(&trunk.value)
            } else {
                0
            };
            // Emergency services locate the caller by the trunk's number.
            let caller_id = match self.emergency {
                true => main.or(presented.clone()),
                false => presented.clone().or(main),
            };
            let shown = |number: &str| rewrite::apply(&trunk.value.rewrite_caller_id, number);
            let (caller_id, diverted_by) = match caller_id.as_deref().map(shown) {
                Some(own) if is_outside && trunk.value.diversion => (Some(shown(origin)), Some(own)),
                own => (own, None),
            };
            // Another site's provider may refuse a number that is not its own.
            let located = self.site.as_ref();
            let located = located.filter(|site| self.emergency && (is_own || site.emergency_trunk.is_empty()));
            let caller_id = located.and_then(|site| site.callback.clone()).or(caller_id);
            let number = match self.emergency {
                true => self.number.clone(),
                false => rewrite::apply(&trunk.value.rewrite_number, &self.number),
            };
            let gateways = servers.gateways(id, &trunk, self.emergency, seed);
            let most = if self.emergency {
                EMERGENCY_NODES_PER_TRUNK
            } else {
                NODES_PER_TRUNK
            };
            for (round, node) in gateways.into_iter().take(most).enumerate() {
                let attempt = Attempt {
                    trunk: id.to_owned(),
                    node: node.id,
                    caller_id: caller_id.clone(),
                    number: number.clone(),
                    diverted_by: diverted_by.clone(),
                    takes_callback: located.is_some(),
                };
                let is_relayed = by_distance && node.id != servers.here;
                ranked.push((
                    (
                        round >= NODES_PER_TRUNK,
                        !is_own,
                        remoteness,
                        round,
                        is_relayed,
                        position,
                        draw(id, weight, seed),
                    ),
                    attempt,
                ));
            }
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        Ok(ranked.into_iter().map(|(_, attempt)| attempt).collect())
    }

    /// The user's own DID, or else the route's caller ID.
    fn caller_id(&self, view: &MapView<'_>, caller: &str) -> Result<Option<String>, StoreError> {
        let mut names: Vec<String> = Vec::new();
        if !self.emergency
            && let Some(Dialled::User(id)) = resolve(view, caller)?
            && let Some(user) = view.user(&id)?
        {
            names.extend(user.value.numbers.into_iter().map(String::from));
            names.push(id.into());
        }
        for name in &names {
            if let Some(route) = view.record_of_key(&caller_id_key(name))? {
                return Ok(view
                    .record_or_default::<InboundRoute>(&route.id)?
                    .did
                    .into_iter()
                    .next());
            }
        }
        let extension = names.first().map_or("", String::as_str);
        Ok(self
            .route
            .caller_id
            .as_deref()
            .and_then(|template| fill(template, extension)))
    }

    /// Whether the provider would send the call back. A forward there could loop, and each pass is a new, paid call.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn is_own_did(&self, view: &MapView<'_>) -> Result<bool, StoreError> {
        let found = Index::Inbound.find(view, &self.number)?;
        Ok(found.is_some_and(|(shape, _)| shape.prefix_length() >= SHORTEST_BLOCK))
    }
}

/// An exponentially distributed sort key, which is the lowest with a probability proportional to `weight`.
fn draw(id: &str, weight: u16, seed: u64) -> u64 {
    let uniform = xxh3_64_with_seed(id.as_bytes(), seed) as f64 / u64::MAX as f64;
    (-uniform.ln() / f64::from(weight) * 1e12) as u64
}

/// The first enabled emergency trunk of each site, as many as a route can have.
pub(crate) fn trunks_of_sites(view: &MapView<'_>) -> Result<Vec<String>, StoreError> {
    let sites = Sites::read(view)?;
    let is_enabled = |id: &&String| matches!(view.sealed_record::<Trunk>(id), Ok(Some(trunk)) if !trunk.value.disabled);
    let first = sites.iter().map(|(_, site)| &site.emergency_trunk);
    let first = BTreeSet::from_iter(first.filter_map(|trunks| trunks.iter().find(is_enabled).or(trunks.first())));
    Ok(first.into_iter().take(record::MOST_TRUNKS).cloned().collect())
}

/// Whether the federation itself takes calls to this number, before any outbound route.
pub(crate) fn is_internal(view: &MapView<'_>, number: &str) -> Result<bool, StoreError> {
    Ok(resolve(view, number)?.is_some()
        || view.record_of_number(&Number::stored(number.to_owned()))?.is_some()
        || Code::parse(view, number)?.is_some())
}

/// The emergency numbers that have an outbound route. Of a pattern, only the ten lowest numbers are listed.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn emergency_routes(view: &MapView<'_>) -> Result<BTreeMap<String, Outbound>, StoreError> {
    let mut routes = BTreeMap::new();
    for number in lowest_numbers(&emergency_numbers(view)?) {
        if let Some(outbound) = Outbound::find(view, &number)?
            && !is_internal(view, &number)?
        {
            routes.insert(number, outbound);
        }
    }
    Ok(routes)
}

fn lowest_numbers(patterns: &Patterns) -> Vec<String> {
    let of_pattern = |pattern| {
        let mut shapes = vec![Shape::of(pattern)];
        while !shapes[0].split().is_empty() {
            shapes = shapes.iter().flat_map(Shape::split).take(NUMBERS_PER_PATTERN).collect();
        }
        Vec::from_iter(shapes.iter().map(Shape::example))
    };
    patterns.iter().flat_map(of_pattern).collect()
}

/// Those of these emergency numbers that lead to an extension instead.
pub(crate) fn hidden_numbers(view: &MapView<'_>, patterns: &Patterns) -> Result<Vec<String>, StoreError> {
    let hidden = |number: String| is_internal(view, &number).map(|is| is.then_some(number)).transpose();
    lowest_numbers(patterns).into_iter().filter_map(hidden).collect()
}

/// The warnings of a record that carries emergency calls.
pub(crate) fn hidden_warnings(view: &MapView<'_>) -> Warnings {
    let warning = |number| {
        format!(
            "the emergency number {number} reaches an extension instead: give that extension another number, or list \
             only your own numbers in the setting emergency_numbers"
        )
    };
    Ok(hidden_numbers(view, &emergency_numbers(view)?)?
        .into_iter()
        .map(warning)
        .collect())
}
