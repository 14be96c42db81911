//! Sites: the variables by which the dialplan locates a phone, and what follows an emergency call.

mod alert;
mod behind;
mod callback;
mod emergency;

use std::collections::BTreeMap;

use fed_core::{
    features::site::{Location, Site, Sites},
    ids::{DeviceId, NodeId},
    kv::StoreError,
    map::MapView,
    route::resolve,
    services::emergency_numbers,
};

use self::emergency::Emergency;
pub(super) use self::{
    callback::{Caller, ENDPOINT, UNREACHED, WINDOW_S, called_back, is_same_number},
    emergency::report,
};
use crate::{
    ami::Ami,
    call::{Feature, entry},
    runtime::{Services, link},
};

pub(super) const FEATURE: Feature = Feature::new(&[entry!("fed-site-phone/here", callback::ring)])
    .with_dialplan(&[include_str!("site.conf")])
    .with_task(|services, _| {
        alert::serve(&services);
        callback::serve(&services);
        Box::pin(async move {
            tokio::join!(
                link::repeat("emergency alerts", || emergency::follow(&services)),
                link::repeat("the sites of remote parties", || behind::follow(&services)),
                callback::announce(&services)
            );
        })
    });

/// A variable on the channel of an alert, or of the dispatcher's call back.
pub(super) const IS_EMERGENCY: &str = "FED_IS_EMERGENCY";

/// Whether the channel has placed an emergency call, also through the administrator's dialplan, or is such an alert or
/// call back.
pub(super) async fn is_emergency(services: &Services, ami: &Ami, channel: &str) -> bool {
    let read = async |name| ami.variable(channel, name).await.unwrap_or_default();
    let (context, mark, dialled) = tokio::join!(read("CONTEXT"), read(IS_EMERGENCY), read("CALLERID(dnid)"));
    let snapshot = services.port.local();
    let view = snapshot.view();
    let is_listed = emergency_numbers(&view).is_ok_and(|numbers| numbers.find(&dialled).is_some());
    context == "fed-emergency" || !mark.is_empty() || is_listed && matches!(resolve(&view, &dialled), Ok(None))
}

/// Where a caller is, according to the map.
pub(super) struct Place {
    pub(super) id: String,
    pub(super) site: Site,
    device: Option<DeviceId>,
    location: Option<Location>,
}

impl Place {
    pub(super) fn of(view: &MapView<'_>, device: Option<&DeviceId>, here: NodeId) -> Result<Option<Self>, StoreError> {
        Self::at(view, device, here, None)
    }

    /// With the address from which the device has called.
    pub(super) fn at(
        view: &MapView<'_>,
        device: Option<&DeviceId>,
        here: NodeId,
        address: Option<std::net::IpAddr>,
    ) -> Result<Option<Self>, StoreError> {
        let sites = Sites::read(view)?;
        let Some((id, site)) = sites.of_caller_at(view, device, here, address)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            id: id.to_owned(),
            site: site.clone(),
            device: device.cloned(),
            location: device.map(|id| Location::of(view, id)).transpose()?.flatten(),
        }))
    }

    pub(super) fn own_callback(&self) -> Option<&str> {
        self.location.as_ref()?.callback.as_deref()
    }

    /// A call from here to an emergency number, now.
    pub(super) fn emergency(&self, dialled: &str) -> Emergency {
        Emergency {
            at: emergency::now(),
            dialled: dialled.to_owned(),
            site: self.id.clone(),
            device: self.device.clone(),
            namesake: None,
            caller: String::new(),
        }
    }
}

/// The global variables that `fed-site` reads. Those of single devices are rendered with their users.
pub(super) fn variables(
    view: &MapView<'_>,
    sites: &Sites,
    here: NodeId,
) -> Result<BTreeMap<String, String>, StoreError> {
    let mut values = BTreeMap::new();
    if let Some((id, _)) = sites.of_caller(view, None, here)? {
        values.insert("FED_SERVER_SITE".to_owned(), id.to_owned());
    }
    for (digits, id) in sites.address_table() {
        values.insert(format!("FED_NET_{digits}"), id.to_owned());
    }
    for (id, site) in sites.iter() {
        values.insert("FED_SITES".to_owned(), "1".to_owned());
        values.extend(
            site.prefix
                .clone()
                .map(|prefix| (format!("FED_SITE_PREFIX_{id}"), prefix)),
        );
    }
    Ok(values)
}
