//! The channel drivers that predate PJSIP: `chan_sip` and `chan_iax2`.
//!
//! They load peers from the [realtime database](crate::realtime), and are watched and controlled over AMI. A server
//! may use them beside PJSIP, or instead of PJSIP and ARI.

mod driver;

use std::{collections::HashMap, fmt, net::SocketAddr, str::FromStr};

use fed_core::{ids::DeviceId, records::Technology};
use parking_lot::Mutex;

pub(crate) use self::driver::Driver;
use crate::{
    ami::{Ami, AmiError},
    names::device_of_channel,
    port::MapPort,
};

/// The capability of a node whose calls with other nodes use `chan_sip`.
pub const WITHOUT_PJSIP: &str = "without_pjsip";

/// The user in `From` of calls to such a node. `chan_sip` would challenge a caller's number that is also a device id.
pub(crate) const FROM_USER: &str = "fed-node";

/// The AMI user that receives `PeerStatus`.
pub(crate) const AMI_USER: &str = "fed-node-peers";

/// The file beside the realtime database that gives `chan_sip` the federation's realm.
pub(crate) const REALM_FILE: &str = "sip.conf";

/// The family in Asterisk's database that holds the dialplan's variables on a server without PJSIP.
pub(crate) const VARIABLES: &str = "fed-variables";

/// The family in AstDB of the variables for outbound and emergency routes.
pub(crate) const ROUTES: &str = "fed-routes";

/// The channel drivers with which a server serves the federation, written like `pjsip,sip,iax2`. The default is `pjsip`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drivers {
    pjsip: bool,
    sip: bool,
    iax2: bool,
}

impl Default for Drivers {
    fn default() -> Self {
        Self {
            pjsip: true,
            sip: false,
            iax2: false,
        }
    }
}

impl FromStr for Drivers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names: Vec<&str> = text.split(',').collect();
        if let Some(name) = names.iter().find(|name| !Self::NAMES.contains(name)) {
            return Err(format!(
                "unknown driver {name:?}; use pjsip, sip and iax2, separated by commas"
            ));
        }
        let [pjsip, sip, iax2] = Self::NAMES.map(|name| names.contains(&name));
        if !pjsip && !sip {
            return Err("calls between servers use SIP; add pjsip or sip".to_owned());
        }
        Ok(Self { pjsip, sip, iax2 })
    }
}

impl fmt::Display for Drivers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Self::NAMES.into_iter().zip([self.pjsip, self.sip, self.iax2]);
        let names: Vec<&str> = names.filter_map(|(name, is_used)| is_used.then_some(name)).collect();
        f.write_str(&names.join(","))
    }
}

impl Drivers {
    const NAMES: [&str; 3] = ["pjsip", "sip", "iax2"];

    /// Whether the server uses PJSIP, and so ARI.
    pub fn has_pjsip(self) -> bool {
        self.pjsip
    }

    /// The files of the drivers besides PJSIP.
    pub fn files(self) -> Vec<&'static str> {
        self.classic().map(Driver::file).collect()
    }

    /// The modules that the drivers besides PJSIP need.
    pub fn modules(self) -> Vec<&'static str> {
        let of = |driver: Driver| [driver.module(), "func_db.so", "func_realtime.so", "res_crypto.so"];
        self.classic().flat_map(of).collect()
    }

    /// False for the modules of PJSIP and ARI on a server without them.
    pub fn may_need(self, module: &str) -> bool {
        self.pjsip
            || !["_pj", "res_ari", "stasis", "sorcery"]
                .iter()
                .any(|part| module.contains(part))
    }

    /// The device of a channel. Other drivers' names prove nothing: a guest of `chan_sip` chooses its own.
    pub fn device_of_channel(self, channel: &str) -> Option<DeviceId> {
        match Driver::split(channel) {
            Some((driver, name)) if self.has(driver) => device_of_channel(&format!("PJSIP/{name}")),
            _ => device_of_channel(channel),
        }
    }

    pub(crate) fn has(self, driver: Driver) -> bool {
        match driver {
            Driver::Sip => self.sip,
            Driver::Iax2 => self.iax2,
        }
    }

    pub(crate) fn classic(self) -> impl Iterator<Item = Driver> + Send {
        let used = |driver| self.has(driver).then_some(driver);
        used(Driver::Sip).into_iter().chain(used(Driver::Iax2))
    }

    /// Without PJSIP, `chan_sip` takes its place.
    pub(crate) fn serves(self, driver: Driver, technology: Technology) -> bool {
        self.has(driver)
            && (Driver::of_technology(technology) == Some(driver) || (driver == Driver::Sip && !self.pjsip))
    }

    /// Whether `name` is a device that this driver serves, as opposed to a peer of the administrator's.
    pub(crate) fn has_peer(self, port: &dyn MapPort, driver: Driver, name: &str) -> bool {
        let device = DeviceId::new(name)
            .ok()
            .and_then(|id| port.local().view().device(&id).ok()?);
        device.is_some_and(|device| self.serves(driver, device.value.technology))
    }
}

/// The classic drivers of one Asterisk.
pub(crate) struct Classic {
    pub(crate) drivers: Drivers,
    /// Where AMI listens.
    pub(crate) address: SocketAddr,
    /// The connection of the bridge's latest link.
    pub(crate) connection: Mutex<Option<Ami>>,
    /// The contact that was last reported for each peer. The event that ends it does not name it.
    pub(crate) reported: Mutex<HashMap<(Driver, String), String>>,
}

impl Classic {
    pub(crate) fn ami(&self) -> Result<Ami, AmiError> {
        self.connection.lock().clone().ok_or(AmiError::Closed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_drivers_needs_a_sip_driver() {
        for text in ["pjsip", "sip", "pjsip,sip,iax2"] {
            assert_eq!(
                text.parse::<Drivers>().map(|drivers| drivers.to_string()).as_deref(),
                Ok(text)
            );
        }
        for text in ["", "iax2", "sip,", "sip,dahdi"] {
            assert!(text.parse::<Drivers>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_channels_of_enabled_drivers_name_a_device() {
        let drivers: Drivers = "pjsip,iax2".parse().expect("valid drivers");
        for (channel, device) in [
            ("IAX2/a-b-47", Some("a-b")),
            ("IAX2/192.0.2.1:4569-47", None),
            ("SIP/a-00000001", None),
        ] {
            assert_eq!(
                drivers.device_of_channel(channel).as_ref().map(DeviceId::as_str),
                device
            );
        }
    }
}
