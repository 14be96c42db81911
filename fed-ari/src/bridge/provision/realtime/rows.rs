//! Turns a user's rendered objects into rows.

use fed_core::{ids::UserId, kv::StoreError, map::MapView};

use crate::{
    bridge::{
        BridgeFault,
        provision::apply::{Deviation, Probes},
    },
    classic::Drivers,
    client::{AriClient, AriError},
    plan::payload::{self, Probed},
    realtime::{Row, tables::one_assignment},
    render::{Object, Scope, Target, render_scope},
};

/// What the file should hold for one user.
#[derive(Default)]
pub(super) struct UserRows {
    pub(super) own: Vec<Row>,
    /// Rows that other users may need too.
    pub(super) shared: Vec<Row>,
    pub(super) faults: Vec<BridgeFault>,
    /// Objects that become rows in [`UserRows::probe`].
    unprobed: Vec<Object>,
}

/// Renders a user. One that does not exist has no rows.
pub(super) fn of_user(
    view: &MapView<'_>,
    target: &Target,
    drivers: Drivers,
    user: &str,
) -> Result<UserRows, StoreError> {
    let mut rows = UserRows::default();
    let Ok(user) = UserId::new(user) else { return Ok(rows) };
    let desired = render_scope(view, target, &Scope::User(user))?;
    let (peers, unserved) = super::classic::of_devices(view, drivers, &desired)?;
    rows.own = peers;
    rows.faults
        .extend(unserved.into_iter().map(|(id, why)| BridgeFault::Object {
            object: BridgeFault::PEER,
            id,
            why,
        }));
    for (name, global) in desired.globals {
        let list = if global.is_shared() {
            &mut rows.shared
        } else {
            &mut rows.own
        };
        list.push(Row::variable(&name, global.value()));
    }
    for object in desired.objects.into_values().filter(|_| drivers.has_pjsip()) {
        match payload::needs_probe(&object, None) {
            true => rows.unprobed.push(object),
            false => rows.add(&object, &Probed::default()),
        }
    }
    Ok(rows)
}

impl UserRows {
    /// Adds the objects that have profile options. In a row, Asterisk would ignore an unknown option without a
    /// message, and drop the whole object for an invalid value.
    pub(super) async fn probe(&mut self, client: &AriClient, probes: &Probes) -> Result<(), AriError> {
        for object in std::mem::take(&mut self.unprobed) {
            match probes.of(client, &object).await {
                Err(error @ AriError::Refused { status: 400, .. }) => {
                    self.keep(&object, BridgeFault::of_write(&object.key(), &error));
                }
                probed => self.add(&object, &*probed?),
            }
        }
        Ok(())
    }

    fn add(&mut self, object: &Object, probed: &Probed) {
        if let Some(option) = probed.rejected.iter().find(|name| payload::is_security_option(name)) {
            return self.keep(object, Deviation::blocked(object, option).fault);
        }
        for option in &probed.rejected {
            self.faults.push(Deviation::left_out(object, option).fault);
        }
        let variables = object.fields.iter().filter(|(name, _)| *name == "set_var");
        if variables.clone().count() > 1 && one_assignment(variables.map(|(_, value)| value.as_str())).is_none() {
            let why = "with realtime provisioning, set_var takes 100 variables with 511 bytes of values; only the last \
                variable applies on this server";
            self.faults.push(BridgeFault::of_profile(object, why.into()));
        }
        let fields = payload::to_create(object, probed).0;
        self.own.push(Row::new(object.kind.as_str(), &object.id, fields));
    }

    fn keep(&mut self, object: &Object, fault: BridgeFault) {
        self.own.push(Row::new(object.kind.as_str(), &object.id, []));
        self.faults.push(fault);
    }
}
