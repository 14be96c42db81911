//! Names inside Asterisk: what the federation's own objects, contexts and variables are called.

use fed_core::ids::{DeviceId, NodeId};

/// Context from which devices call, unless the setting `dialplan_context` says otherwise.
pub const DEVICES_CONTEXT: &str = "fed-users";

/// The context whose pattern gives every name a hint.
pub(crate) const HINTS_CONTEXT: &str = "fed-hints";

/// The context for text messages from devices.
pub(crate) const MESSAGES_CONTEXT: &str = "fed-messages";

/// An empty context for text messages from trunks, which would otherwise run the context for calls.
pub const NO_MESSAGES: &str = "fed-no-messages";

/// Context in which calls of other nodes and of other SIP software arrive.
pub const TRUNK_CONTEXT: &str = "fed-trunk";

/// Context through which calls go to numbers of the world outside, to which users forward them.
pub const OUTSIDE_CONTEXT: &str = "fed-outside";

/// Context in which both ask fed-node, with a limit to how long.
pub const ASKING_CONTEXT: &str = "fed-ask";

/// Extension of [`ASKING_CONTEXT`] that puts a channel (`FED_CHANNEL`) to a place in the dialplan (`FED_PLACE`: context, extension and priority).
pub const PUT_EXTEN: &str = "put";

/// The context of a phone that is away from its home.
pub(crate) const GUEST_CONTEXT: &str = "fed-guest";

/// The context with a home's own emergency routes.
pub(crate) const LOCAL_EMERGENCY: &str = "fed-local-emergency";

/// A context without extensions.
pub(crate) const NOWHERE: &str = "fed-nowhere";

/// The endpoint and context that take a home's calls to such a phone.
pub(crate) const VISIT: &str = "fed-visit";

/// How the contact begins that stands in for it at its home.
pub(crate) const STAND_IN: &str = "sip:0~v~";

/// Whether a contact is no registration, because it stands in for one at another server.
pub(crate) fn is_stand_in(contact: &str) -> bool {
    contact.starts_with(STAND_IN)
}

/// Endpoint and identify of other SIP software.
pub const PEERS: &str = "fed-peers";

/// Endpoint and aor by which it is told whether Asterisk keeps up with a crowd of new devices; there only meanwhile.
pub const PULSE: &str = "fed-pulse";

/// The scratch endpoint whose deletion shows that Asterisk has processed the endpoints before it.
pub(crate) const BARRIER: &str = "fed-barrier";

/// The scratch endpoint and aor on which profile options are tried. They exist only during a probe.
pub(crate) const PROBE: &str = "fed-probe";

/// The `contact_user` by which the redirect server recognizes an endpoint that expects a dial string, not an address.
pub(crate) const FORWARDING_CONTACT: &str = "fed-device";

/// The global variable that a dialplan sets to `yes` if it reads the states of devices that have no hint.
pub const ALL_DEVICE_STATES: &str = "FED_ALL_DEVICE_STATES";

pub(crate) const AMI_USER: &str = "fed-node";
pub(crate) const PARKING_LOT: &str = "fed";

/// The endpoint, auth and publication by which fed-node sets device and mailbox states.
pub(crate) const PUBLISHER: &str = "fed-publisher";

/// Where its requests come from. Not 127.0.0.1: an `identify` for that address would claim them before their user name is
/// considered.
pub(crate) const PUBLISHER_SOURCE: std::net::Ipv4Addr = std::net::Ipv4Addr::new(127, 102, 101, 100);

/// The field of that endpoint that holds the AMI address. fed-node reads it over ARI, so it needs no access to
/// `manager.conf`, and never tries to log in to an Asterisk without these stanzas.
pub(crate) const AMI_ADDRESS: &str = "@fed_ami";

/// The file of IAX2 trunks, and its section of `register` lines.
pub(crate) const IAX_TRUNKS: &str = "fed-iax-trunks.conf";
pub(crate) const IAX_REGISTRATIONS: &str = "fed-registrations";

/// The files that fed-node writes through AMI.
pub(crate) const QUEUES_FILE: &str = "fed-queues.conf";
pub(crate) const MUSIC_FILE: &str = "fed-music.conf";

/// Precedes the ids of queues, rooms and hold music in Asterisk.
pub(crate) const PREFIX: &str = "fed-";

const REDIRECT_SUFFIX: &str = "-fed";
const TRUNK_PREFIX: &str = "fed-node-";

/// The second aor of a device: its one static contact is the redirect server.
pub fn redirect_aor(device: &str) -> String {
    format!("{device}{REDIRECT_SUFFIX}")
}

/// True for an aor whose contacts are the federation's own static ones, not registrations.
pub fn is_redirect_aor(aor: &str) -> bool {
    aor.ends_with(REDIRECT_SUFFIX) || aor.starts_with(TRUNK_PREFIX) || [PEERS, PULSE, PROBE].contains(&aor)
}

/// Endpoint, aor and identify of the trunk to a node.
pub fn trunk(node: NodeId) -> String {
    format!("{TRUNK_PREFIX}{node}")
}

/// The user in the Contact of a node's requests to other nodes. It is no secret: an ACL restricts where it counts.
pub(crate) fn contact_mark(node: NodeId) -> String {
    format!("{PREFIX}from-{node}")
}

/// The node whose trunk a channel runs on.
pub(crate) fn node_of_channel(channel: &str) -> Option<NodeId> {
    let (node, _) = channel
        .strip_prefix("PJSIP/")?
        .strip_prefix(TRUNK_PREFIX)?
        .rsplit_once('-')?;
    node.parse().ok().map(NodeId)
}

/// The first characters of the user part in a native leg's URI; see `fed-trunk`. No number begins with them.
pub(crate) const PLAIN_MARK: &str = "*+";
pub(crate) const NATIVE_MARK: &str = "++";

/// An extension without the mark that may precede a capability.
pub(crate) fn unmarked(extension: &str) -> &str {
    let capability = extension
        .strip_prefix(PLAIN_MARK)
        .or(extension.strip_prefix(NATIVE_MARK));
    capability.filter(|rest| rest.contains('~')).unwrap_or(extension)
}

/// The identify of a trunk. Its name comes after all others: where an administrator has a trunk of his own from the same address, Asterisk, which goes
/// through them in that order, takes a call for his.
pub fn identify(trunk: &str) -> String {
    format!("~{trunk}")
}

/// True for an endpoint that this federation made: a trunk, or a device that lists its own redirect aor. Needed after a
/// restart of fed-node, as Asterisk does not tell a pushed endpoint from one of its files.
pub fn is_ours(endpoint: &str, aors: &str) -> bool {
    let redirect = redirect_aor(endpoint);
    [PEERS, PULSE, PROBE, BARRIER].contains(&endpoint)
        || endpoint.starts_with(TRUNK_PREFIX)
        || aors.split(',').any(|aor| aor.trim() == redirect)
}

/// The device on whose endpoint a channel such as `PJSIP/alice-0000002a` runs; `None` for other technologies and for trunks.
pub fn device_of_channel(channel: &str) -> Option<DeviceId> {
    let (endpoint, _) = channel.strip_prefix("PJSIP/")?.rsplit_once('-')?;
    if endpoint == PEERS || endpoint.starts_with(TRUNK_PREFIX) {
        return None;
    }
    DeviceId::new(endpoint).ok()
}

/// The variables that make a channel's party see a home's numbers with its prefix.
pub(crate) fn prefix_display(prefix: &str) -> [(&'static str, &str); 2] {
    [
        ("CONNECTED_LINE_SEND_SUB", "fed-prefix,s,1"),
        ("CONNECTED_LINE_SEND_SUB_ARGS", prefix),
    ]
}

/// The global variable that lists, with `&` between them, the devices that a number (or user id) rings while fed-node is down.
pub fn devices_variable(number: &str) -> String {
    format!("FED_DEVICES_{number}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channels_name_their_device() {
        assert_eq!(
            device_of_channel("PJSIP/alice-0000002a").map(|d| d.to_string()),
            Some("alice".to_owned())
        );
        assert_eq!(
            device_of_channel("PJSIP/al-ice-0000002a").map(|d| d.to_string()),
            Some("al-ice".to_owned())
        );
        for channel in [
            "PJSIP/fed-node-2-00000001",
            "PJSIP/fed-peers-00000001",
            "Local/100@x-0001;1",
            "",
            "PJSIP/",
        ] {
            assert_eq!(device_of_channel(channel), None, "{channel}");
        }
    }

    #[test]
    fn only_what_the_federation_made_is_ours() {
        assert!(is_ours("alice", "alice,alice-fed"));
        assert!(is_ours("fed-node-2", "fed-node-2"));
        assert!(is_ours("fed-peers", ""));
        assert!(!is_ours("alice", "alice"));
        assert!(!is_ours("customer", "customer,alice-fed"));
    }
}
