//! What a candidate knows about its own calls on floating addresses, and what an heir needs to resume them.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use fed_core::{
    features::floating::FloatingAddress,
    ids::{ContactUri, DeviceId, NodeId},
};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::mirror::{Entry, Mirror, Table, Update};
use crate::{
    ami::{Action, Ami, AmiError},
    call::Result,
    features::{reconnect::Policy, recording::resumed, trunk::Line},
    live::{Change, End, Key, Model, Next, Report, Role, Side, State, key_of},
    render::wants_direct_media,
    runtime::{
        Services,
        floating::Address,
        peers::{PeerRequest, Senders},
    },
};

/// Lets the events of one answer or transfer arrive.
const SETTLE: Duration = Duration::from_millis(50);
/// Leaving a bridge is no change of the model.
const INTERVAL: Duration = Duration::from_secs(1);
/// A call whose address has moved on gets no BYE. It ends after this time without RTP.
const STRANDED: Duration = Duration::from_secs(20);
/// How often a call may come back to this server.
const MOST_RETURNS: usize = 16;

/// A phone's answered leg, by the key of its Call-ID. Nodes of different versions exchange it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dialog {
    pub(crate) address: IpAddr,
    pub(crate) channel: String,
    pub(crate) device: DeviceId,
    pub(crate) contact: ContactUri,
    /// The value of the `Replaces` header.
    pub(crate) replaces: String,
    pub(crate) codec: String,
    pub(crate) call: String,
    /// The name, number and presentation on the phone's display.
    pub(crate) shown: [String; 3],
    pub(crate) is_holding: bool,
    /// See [`resumed::BEFORE`].
    pub(crate) recorded: String,
    pub(crate) other: Other,
}

/// The other end of a conversation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Other {
    /// Behind this leg to this node.
    Leg(NodeId, Key),
    /// Another dialog of the same server.
    Partner {
        key: Key,
        address: IpAddr,
        device: DeviceId,
    },
    /// Any other party at the same server.
    Local,
    Room {
        id: String,
        is_local: bool,
    },
}

impl Entry for Dialog {
    const REQUEST: PeerRequest<Update<Self>, bool> = PeerRequest::new("floating-dialogs", Senders::Members);

    fn address(&self) -> IpAddr {
        self.address
    }
}

/// The channels that would suffer if their address moved now.
#[derive(Default)]
pub(super) struct Obstacles(pub(super) Mutex<Vec<(IpAddr, String)>>);

/// What the model knows about the channel of a phone or a provider.
#[derive(Clone, PartialEq, Eq)]
struct Listed {
    is_up: bool,
    is_incoming: bool,
    device: Option<DeviceId>,
}

/// A channel whose signalling uses a floating address.
struct Tied {
    address: IpAddr,
    /// `None` if it cannot be resumed.
    dialog: Option<(Key, Dialog)>,
    /// The end for which the display was read.
    shown_for: Option<End>,
    /// Its count of RTP packets, and when that was read.
    packets: Option<(String, Instant)>,
}

/// Runs until the AMI connection ends.
pub(super) async fn collect(services: &Services, own: &[Address]) -> Result {
    let matters = |change: &Change| {
        matches!(change, Change::State(_) | Change::Key(..) | Change::Ended(..)) || change.path().is_some()
    };
    let (ami, mut changes) = services.follow_calls(matters).await;
    let (mut known, mut read_as) = (BTreeMap::<String, Option<Tied>>::new(), BTreeMap::new());
    loop {
        let channels = services.calls(parties);
        known.retain(|name, _| channels.get(name).is_some_and(|now| read_as.get(name) == Some(now)));
        let new = channels.iter().filter(|(name, _)| !known.contains_key(*name));
        let read =
            new.map(async |(name, listed)| Some((name.clone(), tie(services, &ami, own, name, listed).await.ok()?)));
        let read = join_all(read).await;
        known.extend(read.into_iter().flatten());
        read_as = channels;
        let is_on = known.is_empty() || Policy::read(&services.port.local().view())?.is_on;
        let table = if is_on {
            describe(services, &ami, &mut known).await
        } else {
            Table::new()
        };
        // Channels that have vanished with Asterisk are the heir's to resume.
        if ami.is_closed() || !services.knows_calls() {
            return Ok(());
        }
        let obstacles = known.iter().filter_map(|(name, tied)| {
            let tied = tied.as_ref()?;
            let listed = tied.dialog.as_ref().and_then(|(key, _)| table.get(key));
            (listed.is_none_or(|dialog| dialog.is_holding)).then(|| (tied.address, name.clone()))
        });
        *services.state::<Obstacles>().0.lock() = obstacles.collect();
        services.state::<Mirror<Dialog>>().publish(table);
        let tied = known.iter_mut().filter_map(|(name, tied)| Some((name, tied.as_mut()?)));
        join_all(tied.map(|(name, tied)| tied.end_if_stranded(services, &ami, name))).await;
        if let Ok(None) = timeout(INTERVAL, changes.recv()).await {
            return Ok(());
        }
        sleep(SETTLE).await;
        while changes.try_recv().is_ok() {}
    }
}

fn parties(model: &Model) -> BTreeMap<String, Listed> {
    let channels = model.channels();
    let channels = channels.filter(|(name, _)| name.starts_with("PJSIP/") && !matches!(Role::of(name), Role::Node(_)));
    BTreeMap::from_iter(channels.map(|(name, channel)| {
        let device = (channel.party.as_ref()).and_then(|party| DeviceId::new(&party.device).ok());
        let (is_up, is_incoming) = (channel.state == State::Up, channel.is_incoming);
        (
            name.clone(),
            Listed {
                is_up,
                is_incoming,
                device,
            },
        )
    }))
}

fn floating_contacts(services: &Services, device: &DeviceId) -> Vec<(IpAddr, ContactUri)> {
    let bindings = services.port.local().view().bindings_of(device).unwrap_or_default();
    let contacts = bindings.into_iter().map(|binding| binding.value.contact);
    Vec::from_iter(contacts.filter_map(|uri| Some((FloatingAddress::of_contact(uri.as_str())?, uri))))
}

/// The host and port of a SIP URI.
pub(super) fn host_of(uri: &str) -> Option<&str> {
    let rest = uri.split_once(':')?.1.rsplit('@').next()?;
    let host = rest.split([';', '>', '?']).next()?;
    Some(host.strip_suffix(":5060").unwrap_or(host)).filter(|host| !host.is_empty())
}

/// `None` unless each part is plain text. The phone chooses two of them.
fn replaces(call_id: &str, phones_tag: &str, own_tag: &str) -> Option<String> {
    let is_plain =
        |text: &&str| (1..=256).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_graphic() && c != b';');
    ([call_id, phones_tag, own_tag].iter().all(is_plain))
        .then(|| format!("{call_id};to-tag={phones_tag};from-tag={own_tag}"))
}

async fn read<const N: usize>(
    ami: &Ami,
    channel: &str,
    names: [&str; N],
) -> std::result::Result<[String; N], AmiError> {
    let values = join_all(names.map(|name| ami.variable(channel, name))).await;
    let mut values = values
        .into_iter()
        .collect::<std::result::Result<Vec<_>, _>>()?
        .into_iter();
    Ok(names.map(|_| values.next().unwrap_or_default()))
}

/// Whether a channel has dialled an emergency number, or is that call's leg to a provider.
pub(super) async fn is_emergency(ami: &Ami, channel: &str) -> bool {
    let has_dialled = async |channel| (ami.variable(channel, "FED_ROUND").await).is_ok_and(|round| !round.is_empty());
    let parent = ami.variable(channel, "FED_PARENT").await.unwrap_or_default();
    has_dialled(channel).await || !parent.is_empty() && has_dialled(&parent).await
}

/// Asterisk knows it only for an incoming channel. A trunk may name its transport.
async fn local_address(services: &Services, ami: &Ami, channel: &str, listed: &Listed) -> Result<Option<IpAddr>> {
    Ok(match Role::of(channel) {
        _ if listed.is_incoming => {
            let local = ami.variable(channel, "CHANNEL(pjsip,local_addr)").await?;
            local.parse::<SocketAddr>().ok().map(|local| local.ip())
        }
        Role::Trunk(id) => {
            let transport = Line::find(&*services.port, id)?.and_then(|line| line.provider.transport);
            transport.and_then(|name| FloatingAddress::of_transport(&name))
        }
        _ => None,
    })
}

async fn tie(services: &Services, ami: &Ami, own: &[Address], channel: &str, listed: &Listed) -> Result<Option<Tied>> {
    let device = listed.device.as_ref();
    let mut contacts = device
        .map(|device| floating_contacts(services, device))
        .unwrap_or_default();
    if !contacts.is_empty() {
        // The target has lost the name of its transport, which the binding has.
        let target = ami.variable(channel, "CHANNEL(pjsip,target_uri)").await?;
        contacts.retain(|(_, uri)| host_of(uri.as_str()) == host_of(&target));
    }
    let contact = contacts.pop();
    let address = match &contact {
        Some((address, _)) => Some(*address),
        None => local_address(services, ami, channel, listed).await?,
    };
    let Some(address) = address.filter(|ip| own.iter().any(|of| of.ip == *ip)) else {
        return Ok(None);
    };
    let mut tied = Tied {
        address,
        dialog: None,
        shown_for: None,
        packets: None,
    };
    if !listed.is_up || contact.is_none() {
        return Ok(Some(tied));
    }
    let names = [
        "CHANNEL(pjsip,call-id)",
        "CHANNEL(pjsip,remote_tag)",
        "CHANNEL(pjsip,local_tag)",
        "CHANNEL(audionativeformat)",
        "FED_ROUND",
    ];
    let [call_id, phones_tag, own_tag, formats, round] = read(ami, channel, names).await?;
    // Direct media outlives the server.
    let is_relayed = |device: &&DeviceId| {
        let snapshot = services.port.local();
        let profile = (snapshot.view().device_options(device)).and_then(|options| snapshot.view().profile_of(&options));
        profile.is_ok_and(|profile| !wants_direct_media(&profile))
    };
    let dialog = || {
        let dialog = Dialog {
            address,
            channel: channel.to_owned(),
            device: device.filter(is_relayed)?.clone(),
            contact: contact?.1,
            replaces: replaces(&call_id, &phones_tag, &own_tag)?,
            codec: formats.trim_matches(['(', ')']).split('|').next()?.to_owned(),
            call: String::new(),
            shown: Default::default(),
            is_holding: false,
            recorded: String::new(),
            other: Other::Local,
        };
        Some((key_of(&call_id), dialog))
    };
    tied.dialog = dialog().filter(|_| round.is_empty());
    Ok(Some(tied))
}

/// The channel in which a phone's conversation ends at this server, or finally leaves it.
fn last_channel(model: &Model, here: NodeId, channel: &str) -> Option<String> {
    let mut last = model.terminal(channel, Side::Bridge)?;
    for _ in 0..MOST_RETURNS {
        let mut route = model.report(&last).into_iter().flat_map(Report::route);
        let returning = route.find_map(|next| match next {
            Next::Leg(to, key) if *to == here => Some(key),
            _ => None,
        });
        let Some(key) = returning else { return Some(last) };
        let leg = model.linked_nodes().find_map(|node| model.leg_with(node, key))?;
        last = model.terminal(leg, Side::Bridge)?;
    }
    None
}

/// `None` while the phone talks to an application, or waits.
fn other_end(model: &Model, here: NodeId, channel: &str, known: &BTreeMap<String, Option<Tied>>) -> Option<Other> {
    let last = last_channel(model, here, channel);
    match model.end(channel, Side::Bridge) {
        End::Room(id) => {
            let is_local = last.is_none();
            return Some(Other::Room { id, is_local });
        }
        End::Open => return None,
        End::Party(_) | End::Unknown => {}
    }
    let last = last?;
    if let (Role::Node(node), Some(leg)) = (Role::of(&last), &model.channel(&last)?.leg) {
        return Some(Other::Leg(node, leg.dialog.clone()?.1));
    }
    Some(match known.get(&last).and_then(|tied| tied.as_ref()?.dialog.as_ref()) {
        Some((key, partner)) => Other::Partner {
            key: key.clone(),
            address: partner.address,
            device: partner.device.clone(),
        },
        None => Other::Local,
    })
}

async fn describe(services: &Services, ami: &Ami, known: &mut BTreeMap<String, Option<Tied>>) -> Table<Dialog> {
    let resumable = known
        .iter()
        .filter(|(_, tied)| tied.as_ref().is_some_and(|tied| tied.dialog.is_some()));
    let mut present = services.calls(|model| {
        BTreeMap::from_iter(resumable.filter_map(|(name, _)| {
            let (channel, other) = (
                model.channel(name)?,
                other_end(model, services.port.here(), name, known)?,
            );
            let end = model.end(name, Side::Bridge);
            Some((name.clone(), (channel.call.clone(), channel.is_holding, other, end)))
        }))
    });
    let present = known
        .iter_mut()
        .filter_map(|(name, tied)| Some((tied.as_mut()?, present.remove(name)?)));
    let entries = Vec::from_iter(present)
        .into_iter()
        .map(async |(tied, (call, is_holding, other, end))| {
            let (key, dialog) = tied.dialog.as_mut()?;
            if tied.shown_for.replace(end.clone()) != Some(end) {
                let names = ["CONNECTEDLINE(name)", "CONNECTEDLINE(num)", "CONNECTEDLINE(pres)"];
                dialog.shown = read(ami, &dialog.channel, names).await.unwrap_or_default();
            }
            (dialog.call, dialog.is_holding, dialog.other) = (call, is_holding, other);
            dialog.recorded = resumed::for_heir(services, &dialog.channel).await;
            Some((key.clone(), dialog.clone()))
        });
    join_all(entries).await.into_iter().flatten().collect()
}

impl Tied {
    async fn end_if_stranded(&mut self, services: &Services, ami: &Ami, channel: &str) {
        let is_up = services.calls(|model| model.channel(channel).is_some_and(|of| of.state == State::Up));
        if !is_up || services.floating.current().holds(self.address) {
            self.packets = None;
        } else if self.packets.as_ref().is_none_or(|(_, at)| at.elapsed() >= STRANDED)
            && let Ok(count) = ami.variable(channel, "CHANNEL(rtcp,rxcount)").await
            && let Some((before, _)) = self.packets.replace((count.clone(), Instant::now()))
            && before == count
            && !is_emergency(ami, channel).await
            // Direct media does not pass this server.
            && (ami.variable(channel, "CHANNEL(rtp,direct)").await).is_ok_and(|to| to.parse::<SocketAddr>().is_err())
        {
            tracing::info!(channel, "ending a silent call whose floating address has moved on");
            let _ = ami.send(Action::new("Hangup").with("Channel", channel)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_matches_a_contact_by_host_and_port() {
        let contact = host_of("sip:a@192.0.2.9:5060;x-ast-txp=fed-float-192.0.2.1-udp");
        assert_eq!(contact, host_of("<sip:b;x@192.0.2.9>"));
        assert_ne!(contact, host_of("sip:a@192.0.2.9:5062"));
    }

    mod fuzz {
        #[test]
        fn a_phones_ids_add_nothing_to_the_header() {
            crate::fuzzing::fuzz(
                "dialog ids",
                &[b"c@h t".to_vec()],
                &[";", "\r\n", "to-tag=", " "],
                |bytes| {
                    let text = String::from_utf8_lossy(bytes);
                    let (call_id, tag) = text.split_once(' ').unwrap_or_default();
                    let _ = super::super::host_of(&text);
                    let header = super::super::replaces(call_id, tag, "own");
                    header
                        .inspect(|header| assert_eq!(header.split([';', '\r', '\n', ' ']).count(), 3, "{header}"))
                        .is_some()
                },
            );
        }
    }
}
