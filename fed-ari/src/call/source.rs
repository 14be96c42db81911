//! Where a call comes from, as the channel's variables tell it.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use fed_core::{
    call::{Diversions, Live, LocalTime, Origin},
    features::{
        home::{Home, HomeExtension, HomeNumber},
        site::needs_address,
    },
    ids::{DeviceId, NodeId, UserId},
    kv::StoreError,
    map::MapView,
    presence::CallState,
    route::{Dialled, resolve},
};

use super::{
    Ask, Variables,
    channel::{Channel, read},
};
use crate::{
    ami::text::endpoint,
    call::Router,
    names::{node_of_channel, prefix_display},
    port::MapSnapshot,
    runtime::{Services, local_time},
};

/// The values of `FED_ORIGIN`.
const ORIGINS: [(&str, Origin); 3] = [
    ("queue", Origin::Queue),
    ("overflow", Origin::Overflow),
    ("inbound", Origin::Inbound),
];

/// The default stands for a dialplan that reports nothing, and cannot run services.
#[derive(Debug, Default)]
pub(crate) struct Source {
    pub(super) channel: String,
    pub(crate) origin: Origin,
    /// The device that dialled, forwarded or transferred the call.
    pub(crate) device: Option<DeviceId>,
    /// See [`Source::read_address`].
    pub(crate) address: Option<IpAddr>,
    pub(super) services: bool,
    /// Whether the call was last sent to several users, or by a queue.
    pub(super) is_shared: bool,
    /// Whether a phone or provider has only just placed the call. Overload control refuses no other.
    pub(super) is_new: bool,
    pub(super) is_withheld: bool,
    /// The caller's number as the provider sent it, if a trunk has rewritten it.
    pub(super) received: Option<String>,
}

impl Source {
    /// What [`Source::new`] takes the values of.
    pub(super) const VARIABLES: [&str; 4] = ["BLINDTRANSFER", "FORWARDERNAME", "TRANSFERERNAME", "FED_ORIGIN"];

    /// On a leg from another server: the phone of this home that has dialled there.
    pub(crate) const GUEST: &str = "FED_GUEST";

    pub(super) fn new(channel: &str, [blind, forwarder, transferrer, origin]: [&str; 4], router: &Router) -> Self {
        let known = ORIGINS.into_iter().find(|(name, _)| *name == origin);
        let undiverted = known.map_or(Origin::Dialled, |(_, origin)| origin);
        let (origin, actor) = Diversions::new(channel, [blind, forwarder, transferrer]).actor(undiverted);
        let device = actor.and_then(|actor| router.device_of_channel(actor));
        Self {
            channel: channel.to_owned(),
            origin,
            device,
            address: None,
            services: true,
            is_shared: false,
            is_new: false,
            is_withheld: false,
            received: None,
        }
    }

    /// Notes the address of a phone that has dialled, if its device has other registrations, which may be at other sites.
    pub(super) async fn read_address(&mut self, channel: &mut dyn Channel, snapshot: &MapSnapshot) -> io::Result<()> {
        let is_own_call = self.origin == Origin::Dialled && self.channel.starts_with("PJSIP/");
        let device = self.device.as_ref().filter(|_| is_own_call);
        if device.is_some_and(|device| needs_address(&snapshot.view(), device).unwrap_or(false)) {
            let [address] = read(channel, ["CHANNEL(pjsip,remote_addr)"]).await?;
            self.address = address.parse().ok().map(|from: SocketAddr| from.ip().to_canonical());
        }
        Ok(())
    }

    /// Completes the source of a call from a home's own dialplan, which outside callers reach too. Returns the variables
    /// that add the home's prefix to the caller ID `shown`, and to later updates on the call's legs.
    pub(super) fn at_home(
        &mut self,
        view: &MapView<'_>,
        here: NodeId,
        guest: &str,
        shown: &str,
    ) -> Result<Variables, StoreError> {
        let is_dialled = self.origin == Origin::Dialled;
        if is_dialled && node_of_channel(&self.channel).is_some() {
            self.device = DeviceId::new(guest).ok();
        }
        let own = HomeExtension::user_at(view, here, endpoint(&self.channel).unwrap_or_default())?;
        let user = self.device.as_ref().map(|device| view.user_at_id(device)).transpose()?;
        if is_dialled && own.or(user.flatten()).is_none() {
            (self.origin, self.device) = (Origin::Inbound, None);
        }
        let Some((
            name,
            home @ Home {
                prefix: Some(prefix), ..
            },
        )) = &Home::of(view, here)?
        else {
            return Ok(Variables::new());
        };
        let inherited = prefix_display(prefix).map(|(name, value)| (format!("_{name}"), value.to_owned()));
        let (published, mut set) = (home.published(shown), Variables::from(inherited));
        let of = match resolve(view, &published)? {
            Some(Dialled::User(user)) => HomeExtension::of(view, user.as_str())?.map(|of| of.home),
            _ => HomeNumber::of(view, &published)?.map(|of| of.home),
        };
        if of.as_ref() == Some(name) {
            set.push(("CALLERID(num)".to_owned(), published));
        }
        Ok(set)
    }

    pub(super) fn actor(&self, ask: &Ask) -> Option<DeviceId> {
        if self.services {
            self.device.clone()
        } else {
            ask.device.clone()
        }
    }

    /// The value of `FED_ORIGIN` for an origin.
    pub(super) fn name_of(origin: Origin) -> &'static str {
        ORIGINS
            .into_iter()
            .find(|(_, known)| *known == origin)
            .map_or("", |(name, _)| name)
    }
}

/// [`Live`] as one channel sees it. An empty channel name stands for a dry run, which changes nothing.
pub(super) struct ChannelView<'a>(pub(super) Option<&'a Arc<Services>>, pub(super) &'a str);

impl Live for ChannelView<'_> {
    fn calls(&self, user: &UserId) -> usize {
        let Some(services) = self.0 else { return 0 };
        let (calls, here) = (services.calls_of_user(user), services.port.here());
        let others = calls.iter().filter(|call| call.node != here || call.channel != self.1);
        others.filter(|call| call.state != CallState::Ringing).count()
    }

    fn turn(&self, group: &str) -> usize {
        self.0.map_or(0, |services| services.take_turn(group, self.1))
    }

    fn local_time(&self, zone: &str) -> Option<LocalTime> {
        local_time(zone)
    }

    fn holder(&self, address: IpAddr) -> Option<NodeId> {
        self.0?.holders(address).first().copied()
    }
}
