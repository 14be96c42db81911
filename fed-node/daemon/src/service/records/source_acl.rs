//! Applies a profile's `deny` and `permit` for an external registrar, as Asterisk does for its own phones.

use std::net::IpAddr;

use fed_core::features::home::HomeExtension;
use fed_core::ids::DeviceId;
use fed_core::kinds::Profile;
use fed_core::kv::StoreError;
use fed_core::map::MapView;
use fed_proto::client as pb;
use ipnet::IpNet;

use super::lookup::found;
use super::write;
use crate::service::error::damaged;
use crate::service::{ApiService, Caller, ServiceError, ServiceResult};

impl ApiService {
    pub(crate) async fn check_source(
        &self,
        caller: &Caller,
        request: pb::CheckSourceRequest,
    ) -> ServiceResult<pb::CheckSourceReply> {
        let run = async {
            let device: DeviceId = write::parse("device", &request.device)?;
            let address = request.address.parse::<IpAddr>();
            let address = address.map_err(|_| ServiceError::invalid_argument("address is not an IP address"))?;
            let profile = profile_of(&self.0.services.port.local().view(), &device).map_err(|error| damaged(&error))?;
            let profile = found("device", device.as_str(), profile)?;
            let mut reply = pb::CheckSourceReply::default();
            reply.allowed = admits(profile.endpoint_options(), address.to_canonical());
            Ok(reply)
        };
        self.call(caller, "CheckSource", run).await
    }
}

fn profile_of(view: &MapView<'_>, device: &DeviceId) -> Result<Option<Profile>, StoreError> {
    if view.device(device)?.is_none() {
        return Ok(None);
    }
    Ok(Some(match HomeExtension::of(view, device.as_str())? {
        Some(extension) => extension.profile(),
        None => view.profile_of(&view.device_options(device)?)?,
    }))
}

/// The last rule that matches decides. A named ACL exists only in Asterisk, so it admits nobody here.
fn admits<'a>(options: impl Iterator<Item = (&'static str, &'a str)>, address: IpAddr) -> bool {
    let mut is_allowed = true;
    for (name, value) in options {
        match name {
            "acl" => return false,
            "deny" | "permit" => {
                let mut rules = value.split(',').map(str::trim);
                if let Some(rule) = rules.rfind(|rule| contains(rule.trim_start_matches('!'), address)) {
                    is_allowed = (name == "permit") != rule.starts_with('!');
                }
            }
            _ => {}
        }
    }
    is_allowed
}

fn contains(network: &str, address: IpAddr) -> bool {
    let with_mask = || {
        let (base, mask) = network.split_once('/')?;
        IpNet::with_netmask(base.parse().ok()?, mask.parse().ok()?).ok()
    };
    let parsed = network.parse().ok().or_else(with_mask);
    parsed.map_or(network.parse() == Ok(address), |network| network.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_matching_rule_decides() {
        let options = [
            ("deny", "0.0.0.0/0.0.0.0,::/0"),
            ("permit", "192.0.2.0/24,!192.0.2.7,2001:db8::1"),
        ];
        let addresses = ["192.0.2.1", "192.0.2.7", "198.51.100.1", "2001:db8::1", "2001:db8::2"];
        let verdicts = addresses.map(|address| admits(options.into_iter(), address.parse().unwrap()));
        assert_eq!(verdicts, [true, false, false, true, false]);
        let address = IpAddr::from([192, 0, 2, 1]);
        assert!(admits([("allow", "ulaw")].into_iter(), address));
        assert!(!admits([("acl", "office")].into_iter(), address));
    }
}
