//! Trunks: the objects through which other nodes, and other SIP software, reach this Asterisk.

use fed_core::{
    ids::NodeId,
    kinds::Profile,
    kv::StoreError,
    map::MapView,
    records::{Node, setting::LOCATE},
};

use super::{
    LOCATE_DIRECTLY, NO_MESSAGES, Object, PEERS, TRUNK_CONTEXT, Target, identify, music_class, profile::MUSIC, trunk,
};
use crate::{classic, client::ObjectType, names::contact_mark, trunk_encryption, trunk_marks, trunk_media};

/// A frame hook that traces nothing, and so keeps the leg off the native RTP bridge.
///
/// That bridge relays the phone's sequence numbers, while hold music and prompts get Asterisk's own. Debian's Asterisk 22
/// drops all audio that it has to decode after the numbers step back. With the hook, a leg has one continuous stream.
pub(crate) const NO_NATIVE_BRIDGE: &str = "FRAME_TRACE(white)=none";

pub(crate) fn wants_direct_media(profile: &Profile) -> bool {
    profile.options.get("direct_media").is_some_and(|value| value == "yes")
}

/// Whether a node's trunks give every leg [`NO_NATIVE_BRIDGE`]. Otherwise its dialplan adds it.
///
/// This does not depend on the other nodes, because Asterisk refuses calls while an endpoint is replaced to remove it.
pub(crate) fn hooks_every_leg(view: &MapView<'_>, here: NodeId) -> Result<bool, StoreError> {
    Ok(!has_direct_media(view)? && !trunk_media::is_native_at(view, here)?)
}

/// Whether trunks allow direct media.
pub(crate) fn has_direct_media(view: &MapView<'_>) -> Result<bool, StoreError> {
    let profiles = view.records::<Profile>()?;
    Ok(profiles.iter().any(|(_, profile)| wants_direct_media(&profile.value))
        && trunk_encryption::port(view)?.is_none())
}

/// The objects of [`to_node`] for every other node.
pub(super) fn to_all(view: &MapView<'_>, target: &Target) -> Result<Vec<Object>, StoreError> {
    let mut objects = Vec::new();
    for node in view.nodes()?.iter().filter(|node| node.value.id != target.here) {
        objects.extend(to_node(view, target, &node.value)?);
    }
    Ok(objects)
}

/// Endpoint, aor and identify for another node.
pub(super) fn to_node(view: &MapView<'_>, target: &Target, node: &Node) -> Result<Vec<Object>, StoreError> {
    let id = trunk(node.id);
    let mut objects = vec![target.object(
        ObjectType::Aor,
        &id,
        vec![
            ("max_contacts", "0".into()),
            ("qualify_frequency", "0".into()),
            (
                "contact",
                format!("sip:{}", trunk_encryption::destination(view, &node.sip_address)?),
            ),
        ],
    )];
    let codecs = view.trunk_codecs()?;
    let own = view.node(target.here)?;
    let sources = own.and_then(|own| trunk_marks::sources(&own.value.capabilities, node));
    // A direct leg leaves by the device's endpoint, which has no mark.
    let is_direct = view
        .setting(LOCATE)?
        .is_some_and(|set| set.value.as_str() == LOCATE_DIRECTLY);
    let address = if sources.is_none() || is_direct {
        host(&node.sip_address)
    } else {
        ""
    };
    let [mut endpoint, mut identify] = inbound(target, &codecs, &id, &id, address, "yes");
    let header = sources
        .as_ref()
        .map(|_| format!("Contact: /:{}@/", contact_mark(node.id)));
    identify.fields.push(("match_header", header.unwrap_or_default()));
    endpoint.fields.push(("contact_user", contact_mark(target.here)));
    if let Some(sources) = sources {
        let permit = Vec::from_iter(sources.iter().map(ToString::to_string)).join(",");
        endpoint
            .fields
            .extend([("deny", "0.0.0.0/0,::/0".into()), ("permit", permit)]);
    }
    if has_direct_media(view)? {
        endpoint.fields.retain(|(name, _)| *name != "direct_media");
        endpoint.fields.push(("direct_media", "yes".into()));
    }
    if hooks_every_leg(view, target.here)? {
        endpoint.fields.push(("set_var", NO_NATIVE_BRIDGE.into()));
    }
    endpoint
        .fields
        .extend(music_class(view, None)?.map(|class| (MUSIC, class)));
    if node.capabilities.iter().any(|name| name == classic::WITHOUT_PJSIP) {
        endpoint.fields.push(("from_user", classic::FROM_USER.into()));
    }
    if let Some(port) = trunk_encryption::port(view)? {
        endpoint.fields.extend([
            ("transport", trunk_encryption::transport_id(port)),
            ("media_encryption", "sdes".into()),
        ]);
    } else {
        // UDPTL cannot be encrypted.
        let fax = [("t38_udptl", "yes".into()), ("t38_udptl_ec", "redundancy".into())];
        endpoint.fields.extend(fax);
    }
    objects.extend([endpoint, identify]);
    Ok(objects)
}

/// Endpoint and identify for other SIP software that may bring capabilities (setting `sip_peers`, separated by commas). Its word on who calls is not trusted.
pub(super) fn from_peers(view: &MapView<'_>, target: &Target) -> Result<Vec<Object>, StoreError> {
    let peers = view.sip_peers()?;
    let addresses: Vec<&str> = peers.iter().map(|peer| host(peer)).collect();
    if addresses.is_empty() {
        return Ok(Vec::new());
    }
    Ok(inbound(target, &view.trunk_codecs()?, PEERS, "", &addresses.join(","), "no").into())
}

fn inbound(target: &Target, codecs: &str, id: &str, aors: &str, addresses: &str, trusted: &str) -> [Object; 2] {
    [
        target.object(
            ObjectType::Endpoint,
            id,
            vec![
                ("context", TRUNK_CONTEXT.into()),
                ("message_context", NO_MESSAGES.into()),
                ("aors", aors.into()),
                ("allow", allow(codecs)),
                // What the caller prefers and nothing beside it, as on one server: of several, Asterisk takes the first that it has here, and
                // would have to convert what it cannot. Of what is offered to it, which is several only from older servers and by redirect, it sends
                // the first that it has here whatever it answered: so it has to answer that.
                ("incoming_call_offer_pref", "local_first".into()),
                ("outgoing_call_offer_pref", "remote_first".into()),
                ("direct_media", "no".into()),
                ("rtp_symmetric", "yes".into()),
                ("force_rport", "yes".into()),
                ("identify_by", "ip".into()),
                ("trust_id_inbound", trusted.into()),
                ("trust_id_outbound", trusted.into()),
                ("send_pai", trusted.into()),
                ("allow_transfer", "no".into()),
            ],
        ),
        target.object(
            ObjectType::Identify,
            identify(id),
            vec![("endpoint", id.into()), ("match", addresses.into())],
        ),
    ]
}

/// The codecs of a trunk, with the common video codecs unless the setting names one itself.
fn allow(codecs: &str) -> String {
    const VIDEO: [&str; 4] = ["h264", "vp8", "vp9", "h263"];
    match codecs.split(',').any(|codec| VIDEO.contains(&codec)) {
        true => format!("!all,{codecs}"),
        false => format!("!all,{codecs},{}", VIDEO.join(",")),
    }
}

/// The host of `host:port`, `[v6]:port`, `host` or `10.0.0.0/24`, without brackets.
fn host(address: &str) -> &str {
    if let Some(rest) = address.strip_prefix('[') {
        return rest.split(']').next().unwrap_or(rest);
    }
    match address.split_once(':') {
        Some((host, port)) if !port.contains(':') => host,
        _ => address,
    }
}

#[cfg(test)]
mod tests {
    use fed_core::command::{Command, Expect};

    use super::*;
    use crate::{
        client::{AsteriskVersion, Capabilities},
        port::memory::MemoryMap,
        trunk_marks::{READS, SENDS, testing::node},
    };

    #[test]
    fn a_mark_replaces_the_address_only_together_with_an_acl() {
        let (mark, literal, named) = ("Contact: /:fed-from-2@/", "192.0.2.2:5060", "pbx.example:5060");
        let resolved = [READS, "reads_trunk_mark:2=192.0.2.7", "reads_trunk_mark:22=192.0.2.8"];
        for (own, theirs, address, locate, expected) in [
            (&[READS][..], &[SENDS][..], literal, "redirect", ["", mark, "192.0.2.2"]),
            (&[READS], &[SENDS], literal, "direct", ["192.0.2.2", mark, "192.0.2.2"]),
            (&resolved, &[SENDS], named, "redirect", ["", mark, "192.0.2.7"]),
            (&[READS], &[SENDS], named, "redirect", ["pbx.example", "", ""]),
            (&[READS], &[], literal, "redirect", ["192.0.2.2", "", ""]),
            (&[], &[SENDS], literal, "redirect", ["192.0.2.2", "", ""]),
        ] {
            let (map, here, expect) = (MemoryMap::new(), node(1, "192.0.2.1:5060", own), Expect::Any);
            let (key, value) = (LOCATE.into(), locate.to_owned().into());
            map.apply(Command::PutSetting { key, value, expect });
            map.apply(Command::PutNode { node: here, expect });
            let target = Target {
                here: NodeId(1),
                capabilities: Capabilities::of_version(AsteriskVersion::new(22, 0, 0)),
                redirect: String::new(),
            };
            let objects = to_node(&map.snapshot().view(), &target, &node(2, address, theirs)).expect("renders");
            let field = |name| objects.iter().find_map(|object| object.get(name)).unwrap_or_default();
            assert_eq!(
                ["match", "match_header", "permit"].map(field),
                expected,
                "{own:?} {theirs:?} {locate}"
            );
            assert_eq!(field("deny").is_empty(), field("match_header").is_empty());
            assert_eq!(field("contact_user"), "fed-from-1");
        }
    }

    #[test]
    fn hosts_lose_their_port_and_brackets() {
        for (address, expected) in [
            ("10.0.0.1:5060", "10.0.0.1"),
            ("[2001:db8::1]:5060", "2001:db8::1"),
            ("2001:db8::1", "2001:db8::1"),
            ("pbx.example:5060", "pbx.example"),
            ("pbx.example", "pbx.example"),
            ("10.0.0.0/24", "10.0.0.0/24"),
        ] {
            assert_eq!(host(address), expected, "{address}");
        }
    }
}
