//! Calls from providers. The caller chooses only the DID; every destination comes from a record.

mod record;

pub use record::InboundRoute;

use super::outbound::is_internal;
use super::trunk::{Index, fill};
use super::{AtEdges, Declaration};
use crate::call::{Call, Destination, LocalTime, Origin, Plan};
use crate::kinds::Schema;
use crate::kv::StoreError;
use crate::map::MapView;

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<InboundRoute>(AtEdges::All)]);

/// What an inbound route decides for a call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inbound {
    /// The route's id.
    pub id: String,
    /// Whether the call is within the opening hours.
    pub open: bool,
    /// Where it goes, unless that has a [fault](Destination::fault).
    pub to: Destination,
}

impl Inbound {
    /// Decides a call to `did`. `clock` returns the time in a named zone; if it cannot, the route counts as open.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn find(
        view: &MapView<'_>,
        did: &str,
        clock: impl Fn(&str) -> Option<LocalTime>,
    ) -> Result<Option<Self>, StoreError> {
        let Some((_, id)) = Index::Inbound.find(view, did)? else {
            return Ok(None);
        };
        let route: InboundRoute = view.record_or_default(&id)?;
        let open = route.calendar().is_open(route.time_zone.as_deref().and_then(clock));
        let text = if open { Some(route.to) } else { route.closed_to };
        let to = text.map_or(Destination::Closed, |text| {
            Destination::parse(&fill(&text, did).unwrap_or(text))
        });
        Ok(Some(Self { id, open, to }))
    }

    /// For `route --explain`: the plan for a number that may be a DID. Unless the number is internal or a device dials
    /// it, that is the plan of a provider's call.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn explain(view: &MapView<'_>, call: &Call<'_>) -> Result<Plan, StoreError> {
        let withheld = call.withheld || call.caller.number.as_deref() == Some("anonymous");
        let call = &Call {
            is_dry_run: true,
            withheld,
            ..call.clone()
        };
        let Some(Self { id, open, to }) = Self::find(view, call.dialled, |zone| call.local_time(zone))? else {
            return Plan::of(view, call);
        };
        let (did, state) = (call.dialled, if open { "open" } else { "closed" });
        let outcome = to.fault(view)?.unwrap_or_else(|| format!("the call goes to {to}"));
        let line = format!("from a provider, {did} matches inbound-route {id}, which is {state}: {outcome}");
        if call.actor.is_some() || is_internal(view, did)? {
            let mut plan = Plan::of(view, call)?;
            plan.explanation.push(line);
            return Ok(plan);
        }
        let mut plan = Plan::of(
            view,
            &Call {
                dialled: &to.text(),
                origin: Origin::Inbound,
                ..call.clone()
            },
        )?;
        plan.explanation.insert(0, line);
        Ok(plan)
    }
}
