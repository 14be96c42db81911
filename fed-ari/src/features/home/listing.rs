//! Reads from Asterisk all that a survey needs.

use std::{collections::HashMap, net::IpAddr, time::Duration};

use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use tokio::{net::lookup_host, time::timeout};

use super::{database::Families, dialplan::Dialplan, endpoint::Endpoint, guards::Guards, trace};
use crate::{
    ami::Ami,
    call::Result,
    client::{AriClient, IN_BULK},
    names::{PREFIX, PUBLISHER, TRUNK_CONTEXT},
    port::MapPort,
};

const LOOKUP: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Listing {
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) dialplan: Dialplan,
    pub(super) guards: Guards,
    /// The name and SIP addresses of each server of the federation, also this one.
    pub(super) servers: Vec<(String, Vec<IpAddr>)>,
    /// The server to which each of the administrator's trunks leads, if it is one of those.
    pub(super) peers: HashMap<String, String>,
    /// With `extenpatternmatchnew`, a call does not continue in a pattern if an extension lacks a priority.
    pub(super) matches_whole_extensions: bool,
    /// The table of the channel drivers that are loaded.
    pub(super) channel_types: String,
}

/// The addresses of the host in a SIP URI or in `host:port`.
async fn addresses(place: &str) -> Vec<IpAddr> {
    let place = place.trim_start_matches("sips:").trim_start_matches("sip:");
    let place = place
        .split(';')
        .next()
        .and_then(|uri| uri.rsplit('@').next())
        .unwrap_or_default();
    let host = match place.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => place.split(':').next(),
    };
    let found = timeout(LOOKUP, lookup_host((host.unwrap_or_default(), 0))).await;
    Vec::from_iter(found.into_iter().flatten().flatten().map(|address| address.ip()))
}

impl Listing {
    pub(super) fn lacks_driver(&self, technology: &str) -> bool {
        let has = |name: &str| {
            let mut names = self
                .channel_types
                .lines()
                .filter_map(|line| line.split_whitespace().next());
            names.any(|known| known.eq_ignore_ascii_case(name))
        };
        has("PJSIP") && !has(technology)
    }

    /// Fails unless all of it was read, so that nothing is taken for deleted.
    pub(super) async fn read(ari: &AriClient, ami: &Ami, port: &dyn MapPort) -> Result<Self> {
        let mut listing = Self {
            endpoints: Self::endpoints(ari, ami).await?,
            dialplan: Dialplan::read(ami).await?,
            guards: Guards::read(ami).await?,
            channel_types: ami.command("core show channeltypes").await?,
            // There, `h` has one step, and a pattern has more.
            matches_whole_extensions: ami
                .variable("", &format!("DIALPLAN_EXISTS({TRUNK_CONTEXT},h,2)"))
                .await?
                != "1",
            ..Self::default()
        };
        let nodes = Vec::from_iter(port.local().view().nodes()?.into_iter().map(|node| node.value));
        let found = join_all(nodes.iter().map(|node| addresses(&node.sip_address))).await;
        listing.servers = nodes.iter().map(|node| node.name.clone()).zip(found).collect();
        let dialled = trace::trunks(&listing.dialplan);
        for trunk in listing.endpoints.iter().filter(|of| dialled.contains(&of.name)) {
            let mut uris = Vec::new();
            for aor in trunk.get("aors").split(',').filter(|aor| !aor.is_empty()) {
                uris.extend(ari.contact_uris(aor.trim()).await?.unwrap_or_default());
            }
            let far = join_all(uris.iter().map(|uri| addresses(uri))).await.concat();
            let mut others = nodes
                .iter()
                .zip(&listing.servers)
                .filter(|(node, _)| node.id != port.here());
            let peer = others.find(|(_, (_, addresses))| addresses.iter().any(|address| far.contains(address)));
            listing
                .peers
                .extend(peer.map(|(node, _)| (trunk.name.clone(), node.name.clone())));
        }
        Ok(listing)
    }

    async fn endpoints(ari: &AriClient, ami: &Ami) -> Result<Vec<Endpoint>> {
        let families = Families::read(ami).await?;
        families.load(ami).await?;
        let listed = ari.endpoints("PJSIP").await?;
        if !listed.iter().any(|of| of.resource == PUBLISHER) {
            return Err("Asterisk has not loaded its PJSIP endpoints".into());
        }
        let own = listed.into_iter().filter(|of| !of.resource.starts_with(PREFIX));
        let reads = stream::iter(own).map(|of| Endpoint::read(ari, of.resource, of.state));
        let endpoints: Vec<_> = reads.buffered(IN_BULK).try_collect().await?;
        families.check(ami).await?;
        let (mut endpoints, mut tied) = (Vec::from_iter(endpoints.into_iter().flatten()), HashMap::new());
        for endpoint in endpoints.iter_mut().filter(|of| !of.get("transport").is_empty()) {
            let transport = endpoint.get("transport").to_owned();
            if !tied.contains_key(&transport) {
                let option = |name| format!("AST_SORCERY(res_pjsip,transport,{transport},{name})");
                let is_udp = ami.variable("", &option("protocol")).await? == "udp";
                let is_ipv6 = ami.variable("", &option("bind")).await?.starts_with('[');
                tied.insert(transport.clone(), !is_udp || is_ipv6);
            }
            endpoint.is_tied = tied.get(&transport) == Some(&true);
        }
        endpoints.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(endpoints)
    }
}
