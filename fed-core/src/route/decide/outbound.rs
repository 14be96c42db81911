//! External numbers in a route. The trunk is chosen when the call is placed; the plan only explains the choice.

use super::{Decided, Follows, Router};
use crate::ids::Number;
use crate::kv::StoreError;
use crate::services::{Service, ServiceCall};
use crate::trunks::{CONTEXT, Outbound, Servers, authorize};

impl Router<'_> {
    /// The outbound route for a number, if the dialplan can follow one.
    pub(super) fn outbound_route(&self, number: &str) -> Result<Option<Outbound>, StoreError> {
        if self.call.services {
            Outbound::find(self.view, number)
        } else {
            Ok(None)
        }
    }

    pub(super) fn dial_out(&mut self, dialled: &str, outbound: &Outbound, follows: Follows) -> Decided {
        let user = authorize(self.view, self.call)?;
        self.explain_trunks(outbound, user.as_ref().map_or("", |user| user.as_str()))?;
        if let Err(reason) = user
            && !outbound.emergency
        {
            self.explain(reason);
            return Ok(self.service(ServiceCall::new(Service::Barred, "", None), follows));
        }
        Ok(self.service(ServiceCall::new(Service::Outbound, dialled, None), follows))
    }

    /// The context that dials the external target of a forward: that of the outbound routes, or the administrator's.
    pub(super) fn external_context(&mut self, to: &Number, by: Option<&Number>) -> Result<Option<String>, StoreError> {
        let Some(outbound) = self.outbound_route(to.as_str())? else {
            return self.view.outside_context();
        };
        self.explain_trunks(&outbound, by.map_or("", Number::as_str))?;
        Ok(Some(CONTEXT.to_owned()))
    }

    fn explain_trunks(&mut self, outbound: &Outbound, caller: &str) -> Result<(), StoreError> {
        let Outbound {
            id,
            pattern,
            number,
            route,
            ..
        } = outbound;
        self.explain(format!(
            "outbound-route {id} matches by the pattern {pattern} and sends {number}"
        ));
        if outbound.emergency {
            self.explain("emergency call: this site's trunks come first, and no limit applies".to_owned());
        }
        for shared in route
            .trunk
            .iter()
            .filter(|shared| shared.contains('+') && !outbound.emergency)
        {
            self.explain(format!(
                "the trunks {shared} share the calls by weight, so their order varies"
            ));
        }
        let attempts = outbound.attempts(self.view, &Servers::read(self.view, self.call.here)?, caller, 0)?;
        for (_, trunk, _) in route.shares() {
            if attempts.iter().all(|attempt| attempt.trunk != trunk) {
                self.explain(format!("trunk {trunk} is skipped: it runs at no live node"));
            }
        }
        for (count, attempt) in (1..).zip(attempts) {
            let (node, caller_id) = (
                self.called(attempt.node)?,
                attempt.caller_id.as_deref().unwrap_or("unchanged"),
            );
            self.explain(format!(
                "attempt {count}: trunk {} at {node}, caller ID {caller_id}",
                attempt.trunk
            ));
        }
        Ok(())
    }
}
