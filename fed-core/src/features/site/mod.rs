//! Sites: where a phone is, which decides its emergency trunks and its short numbers.

mod location;
mod record;
mod short;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

pub use location::Location;
pub(crate) use record::description;
pub use record::{Recipient, Site};
pub(crate) use short::expand;
pub use short::{expand_at, expand_for, short_numbers};

use super::{AtEdges, Declaration};
use crate::ids::{DeviceId, NodeId};
use crate::kinds::Schema;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::records::Binding;

pub(super) const FEATURE: Declaration = Declaration::new(&[
    || Schema::new::<Site>(AtEdges::All),
    || Schema::new::<Location>(AtEdges::WithOwner),
]);

/// The feature level that introduced sites, phones, hot desking, bans and daily caps.
pub(crate) const LEVEL: u32 = 10;

/// All sites, by id.
#[derive(Debug, Clone, Default)]
pub struct Sites(BTreeMap<String, Site>);

impl FromIterator<(String, Site)> for Sites {
    fn from_iter<I: IntoIterator<Item = (String, Site)>>(sites: I) -> Self {
        Self(BTreeMap::from_iter(sites))
    }
}

impl Sites {
    /// Reads them from the map.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn read(view: &MapView<'_>) -> Result<Self, StoreError> {
        if !exist(view)? {
            return Ok(Self::default());
        }
        let records = view.records::<Site>()?.into_iter();
        Ok(records.map(|(id, record)| (id, record.value)).collect())
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each with its id.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Site)> {
        self.0.iter().map(|(id, site)| (id.as_str(), site))
    }

    /// A phone's site: its `own`, else that of the narrowest network with its `contact`, else that of its `server`.
    #[must_use]
    pub fn find(&self, own: Option<&str>, contact: &str, server: &str) -> Option<(&str, &Site)> {
        self.iter()
            .find(|(id, _)| Some(*id) == own)
            .or_else(|| self.at(address_of(contact)?))
            .or_else(|| {
                self.iter()
                    .find(|(_, site)| site.node.iter().any(|name| name == server))
            })
    }

    /// The site with the narrowest network that contains the address.
    #[must_use]
    pub fn at(&self, address: IpAddr) -> Option<(&str, &Site)> {
        let matching = self.networks().filter(|(network, ..)| network.contains(&address));
        let (_, id, site) = matching.max_by_key(|(network, ..)| network.prefix_len())?;
        Some((id, site))
    }

    /// The site of a registered phone.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_binding(&self, view: &MapView<'_>, binding: &Binding) -> Result<Option<(&str, &Site)>, StoreError> {
        self.locate(view, Some(&binding.device), binding.contact.as_str(), binding.node)
    }

    /// The site of a caller at the node `here`. A caller without a device or a registration is at that node.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn of_caller(
        &self,
        view: &MapView<'_>,
        device: Option<&DeviceId>,
        here: NodeId,
    ) -> Result<Option<(&str, &Site)>, StoreError> {
        self.of_caller_at(view, device, here, None)
    }

    /// As [`Sites::of_caller`]. Of several registrations, that with the address of the call counts.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    #[doc(hidden)]
    pub fn of_caller_at(
        &self,
        view: &MapView<'_>,
        device: Option<&DeviceId>,
        here: NodeId,
        address: Option<IpAddr>,
    ) -> Result<Option<(&str, &Site)>, StoreError> {
        let is_source = |binding: &Binding| address.is_some() && address_of(binding.contact.as_str()) == address;
        let bindings = device.filter(|_| !self.is_empty()).map(|id| view.bindings_of(id));
        let bindings = bindings.transpose()?.unwrap_or_default();
        match bindings
            .iter()
            .max_by_key(|of| (is_source(&of.value), of.value.node == here, of.modified))
        {
            Some(binding) => self.of_binding(view, &binding.value),
            None => self.locate(view, device, "", here),
        }
    }

    fn locate(
        &self,
        view: &MapView<'_>,
        device: Option<&DeviceId>,
        contact: &str,
        node: NodeId,
    ) -> Result<Option<(&str, &Site)>, StoreError> {
        if self.is_empty() {
            return Ok(None);
        }
        let location = device.map(|id| Location::of(view, id)).transpose()?.flatten();
        let server = view.node(node)?.map(|node| node.value.name).unwrap_or_default();
        Ok(self.find(location.as_ref().map(|of| of.site.as_str()), contact, &server))
    }

    /// The networks as a table for the dialplan, which can only compare text. A key is `4` or `6` and the leading hex
    /// digits of an address; the longest key that an address begins with gives its site.
    #[must_use]
    pub fn address_table(&self) -> BTreeMap<String, &str> {
        let mut networks = Vec::from_iter(self.networks());
        // A narrower network replaces a wider one that has the same keys.
        networks.sort_by_key(|(network, ..)| network.prefix_len());
        let mut table = BTreeMap::new();
        for (network, id, _) in networks {
            let digits = network.prefix_len().div_ceil(4);
            for subnet in network.subnets(4 * digits).into_iter().flatten() {
                table.insert(hex(subnet.addr())[..=usize::from(digits)].to_owned(), id);
            }
        }
        table
    }

    fn networks(&self) -> impl Iterator<Item = (IpNet, &str, &Site)> {
        self.iter().flat_map(|(id, site)| {
            let networks = site.network.iter().filter_map(|text| text.parse().ok());
            networks.map(move |network| (network, id, site))
        })
    }
}

/// Whether the address of a device's call is needed to tell its site.
///
/// # Errors
/// [`StoreError`] when the store fails.
#[doc(hidden)]
pub fn needs_address(view: &MapView<'_>, device: &DeviceId) -> Result<bool, StoreError> {
    Ok(exist(view)? && view.bindings_of(device)?.len() > 1)
}

/// One read, which is all that a federation without sites pays for them.
fn exist(view: &MapView<'_>) -> Result<bool, StoreError> {
    Ok(view.record_count(Schema::of::<Site>())? > 0)
}

fn hex(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("4{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("6{:032x}", address.to_bits()),
    }
}

/// The host of a contact, which Asterisk has rewritten to the source of the REGISTER. `None` for a name.
#[must_use]
pub fn address_of(contact: &str) -> Option<IpAddr> {
    let (_scheme, rest) = contact.split(';').next()?.split_once(':')?;
    let host = rest.rsplit('@').next()?;
    let with_port = host.parse::<SocketAddr>().map(|address| address.ip());
    let address = with_port.or_else(|_| host.trim_matches(['[', ']']).parse());
    Some(address.ok()?.to_canonical())
}
