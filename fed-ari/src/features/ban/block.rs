//! Makes Asterisk attribute the requests from an address to an endpoint that accepts none.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::{Duration, SystemTime},
};

use fed_core::{
    features::{
        ban::{Ban, BanPolicy},
        site::Site,
    },
    kinds::Kind,
};
use ipnet::IpNet;
use parking_lot::Mutex;
use serde_json::json;

use super::exempt::{Exempt, Known, registered};
use crate::{
    client::{AriClient, AriError, ObjectType},
    names::NO_MESSAGES,
    runtime::{
        Fault, Follower, Services,
        declared::{Declaration, Owner, Part, Reconciler, item},
        link,
    },
    standby::{self, Requests, Standby},
};

const BANNED: &str = "fed-banned";

/// An address can become exempt without a change that is watched here.
const RECHECK: Duration = Duration::from_secs(10);

const OWNER: Owner = Owner {
    inventory: "FED_BANS",
    name: |(part, id, digest)| match part {
        Part::Identify => format!("{LIST}part{id}-{digest}"),
        _ => BANNED.to_owned(),
    },
};

/// Begins the name of each identify.
const LIST: &str = "~fed-banned-";

/// Addresses in one identify. Asterisk reads at most 40,960 bytes of a request.
const PART: usize = 500;

/// The addresses that this server blocks. It refuses even their right passwords, which must not count as failures.
#[derive(Default)]
pub(super) struct Blocked(pub(super) Mutex<BTreeSet<IpAddr>>);

fn declare(addresses: &BTreeSet<IpAddr>) -> Declaration {
    let networks = Vec::from_iter(addresses.iter().map(|address| Ban::network(*address).to_string()));
    let mut wanted = Declaration::new();
    let mut add = |part, id: &str, kind, options: &[(&'static str, &str)]| {
        let options = Vec::from_iter(options.iter().map(|(name, value)| (*name, (*value).to_owned())));
        wanted.insert(
            item(part, id, &format!("{options:?}")),
            vec![vec![(Some(kind), options)]],
        );
    };
    let endpoint = [
        ("identify_by", "ip"),
        ("context", NO_MESSAGES),
        ("deny", "0.0.0.0/0,::/0"),
    ];
    for (number, networks) in networks.chunks(PART).enumerate() {
        add(Part::Endpoint, "", ObjectType::Endpoint, &endpoint);
        let identify = [("endpoint", BANNED), ("match", &networks.join(","))];
        add(Part::Identify, &number.to_string(), ObjectType::Identify, &identify);
    }
    wanted
}

/// The requests that create the same objects, which a returning fed-node therefore keeps.
fn requests(ari: &AriClient, wanted: &Declaration) -> Requests {
    let mut requests = Requests::new(ari);
    requests.set_global(OWNER.inventory, &json!(Vec::from_iter(wanted.keys())).to_string());
    for (item, alternatives) in wanted {
        for (kind, options) in alternatives.iter().flatten() {
            if let Some(kind) = kind {
                requests.put(kind.as_str(), &(OWNER.name)(item), options);
            }
        }
    }
    requests
}

/// Deletes the two lists of an earlier release, from the last part to the first so that an interruption leaves no gap.
async fn delete_released_lists(ari: &AriClient) -> Result<(), AriError> {
    for list in 0..2 {
        let mut names = vec![format!("{LIST}{list}")];
        loop {
            let next = format!("{LIST}{list}-{}", names.len());
            match ari.get_object(ObjectType::Identify, &next).await? {
                Some(_) => names.push(next),
                None => break,
            }
        }
        for name in names.iter().rev() {
            ari.delete_object(ObjectType::Identify, name).await?;
        }
    }
    Ok(())
}

/// The networks that Asterisk attributes to providers, nodes and the administrator's own peers, with names resolved.
fn identified(listing: &str) -> Vec<IpNet> {
    let sections = listing
        .split("Identify:")
        .filter(|section| !section.trim_start().starts_with(LIST));
    let matches = sections
        .flat_map(str::lines)
        .filter_map(|line| line.trim().strip_prefix("Match:"));
    let network = |text: &str| {
        let (host, length) = text.trim().split_once('/')?;
        let address = host.parse::<SocketAddr>().map(|with_port| with_port.ip());
        IpNet::new(
            address.or_else(|_| host.trim_matches(['[', ']']).parse()).ok()?,
            length.parse().ok()?,
        )
        .ok()
    };
    matches.filter_map(network).collect()
}

/// Keeps Asterisk's list in line with the map until the AMI connection ends. Bans end on time also without a quorum.
pub(super) async fn enforce(services: &Services, ari: &AriClient) -> Result<(), Fault> {
    let ami = services.connected().await;
    let (mut follower, mut objects) = (Follower::new(services, &ami), Reconciler::open(ari, OWNER).await?);
    let (mut has_contacts, mut is_first) = (false, true);
    loop {
        let (exempt, now) = (Exempt::read(services).await?, SystemTime::now());
        let (mut addresses, mut wait) = (BTreeSet::new(), None);
        for (id, ban) in services.port.local().view().records::<Ban>()? {
            let left = ban.value.end().map_or(Ok(RECHECK), |end| end.duration_since(now));
            if let (Ok(left), Some(address)) = (left, Ban::address(&id)) {
                wait = Some(left.min(wait.unwrap_or(RECHECK)));
                addresses.extend(Some(address).filter(|address| !exempt.covers(*address)));
            }
        }
        if !addresses.is_empty() && !has_contacts {
            // On a connection of its own, because a long list holds back the events of calls.
            let own = link::connect(ari).await?.ok_or("Asterisk lacks the service stanzas")?;
            services.state::<Known>().read_contacts(services, &own).await?;
            has_contacts = true;
            continue;
        }
        if !addresses.is_empty() {
            let peers = identified(&ami.command("pjsip show identifies").await?);
            let overlap = |one: IpNet, other: &IpNet| one.contains(other) || other.contains(&one);
            addresses.retain(|address| !peers.iter().any(|peer| overlap(Ban::network(*address), peer)));
            // Only known addresses can be registered, and reading all bindings is slow.
            if addresses.iter().any(|address| services.knows_address(*address)) {
                let registered = registered(services.port.local()).await?;
                addresses.retain(|address| !registered.contains(&Ban::network(*address)));
            }
        }
        let blocked = services.state::<Blocked>();
        blocked.0.lock().extend(&addresses);
        let wanted = declare(&addresses);
        objects.require(ari, &wanted).await?;
        if std::mem::take(&mut is_first) {
            delete_released_lists(ari).await?;
        }
        *blocked.0.lock() = addresses;
        if let Some(saved) = Standby::of(ari) {
            saved.save(standby::Part::Bans, requests(ari, &wanted)).await;
        }
        let matters = |change: &_| Follower::is_of(change, &[Ban::NAME, BanPolicy::NAME, Site::NAME]);
        if !follower.next(wait, matters).await {
            return Ok(());
        }
    }
}

pub(crate) async fn withdraw(ari: &AriClient) -> Result<(), AriError> {
    Reconciler::open(ari, OWNER)
        .await?
        .require(ari, &Declaration::new())
        .await?;
    delete_released_lists(ari).await
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_networks_of_other_identifies_are_read() {
        let listing = " Identify:  <Identify/Endpoint...>\n      Match:  <criteria...>\n\n Identify:  a/a\n      \
            Match: 192.0.2.0/24\n      Match: 198.51.100.1:5080/32\n Identify:  ~fed-banned-1/fed-banned\n      \
            Match: 203.0.113.7/32\n Identify:  b/b\n      Match: [2001:db8::1]:5060/128\n      Match: 2001:db8::/48\n";
        let networks = Vec::from_iter(super::identified(listing).iter().map(ToString::to_string));
        assert_eq!(
            networks,
            ["192.0.2.0/24", "198.51.100.1/32", "2001:db8::1/128", "2001:db8::/48"]
        );
    }

    mod fuzz {
        #[test]
        fn damaged_listings_give_networks_or_nothing() {
            let corpus = [b" Identify:  a/a\n  Match: 192.0.2.0/24\n  Match: [2001:db8::1]:5060/128\n".to_vec()];
            crate::fuzzing::fuzz(
                "pjsip show identifies",
                &corpus,
                &["Identify:", "Match:", "/", "[", "\n"],
                |bytes| {
                    let text = String::from_utf8_lossy(bytes);
                    !super::super::identified(&text).is_empty()
                },
            );
        }
    }
}
