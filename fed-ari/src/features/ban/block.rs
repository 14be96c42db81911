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

use super::exempt::{Exempt, Known};
use crate::{
    client::{AriClient, AriError, ObjectType},
    names::NO_MESSAGES,
    runtime::{Fault, Follower, Services, link},
};

const BANNED: &str = "fed-banned";

/// An address can become exempt without a change that is watched here.
const RECHECK: Duration = Duration::from_secs(10);

/// An identify cannot be changed in place, so the list of bans alternates between two.
const LISTS: [&str; 2] = ["~fed-banned-0", "~fed-banned-1"];

/// Addresses in one identify. Asterisk reads at most 40,960 bytes of a request.
const PART: usize = 500;

/// The addresses that this server blocks. It refuses even their right passwords, which must not count as failures.
#[derive(Default)]
pub(super) struct Blocked(pub(super) Mutex<BTreeSet<IpAddr>>);

fn part_name(list: &str, part: usize) -> String {
    if part == 0 {
        list.to_owned()
    } else {
        format!("{list}-{part}")
    }
}

async fn put_list(ari: &AriClient, list: &str, addresses: &BTreeSet<IpAddr>) -> Result<(), AriError> {
    if ari.get_object(ObjectType::Endpoint, BANNED).await?.is_none() {
        let fields = [
            ("identify_by", "ip"),
            ("context", NO_MESSAGES),
            ("deny", "0.0.0.0/0,::/0"),
        ];
        ari.put_object(ObjectType::Endpoint, BANNED, &fields).await?;
    }
    let networks = Vec::from_iter(addresses.iter().map(|address| Ban::network(*address).to_string()));
    for (part, networks) in networks.chunks(PART).enumerate() {
        let fields = [("endpoint", BANNED), ("match", &networks.join(","))];
        ari.put_object(ObjectType::Identify, &part_name(list, part), &fields)
            .await?;
    }
    Ok(())
}

/// From the last part to the first, so that an interruption leaves no gap.
async fn delete_list(ari: &AriClient, list: &str) -> Result<(), AriError> {
    let mut parts = 1;
    while ari
        .get_object(ObjectType::Identify, &part_name(list, parts))
        .await?
        .is_some()
    {
        parts += 1;
    }
    for part in (0..parts).rev() {
        ari.delete_object(ObjectType::Identify, &part_name(list, part)).await?;
    }
    Ok(())
}

/// The networks that Asterisk attributes to providers, nodes and the administrator's own peers, with names resolved.
fn identified(listing: &str) -> Vec<IpNet> {
    let sections = listing
        .split("Identify:")
        .filter(|section| !LISTS.iter().any(|list| section.trim_start().starts_with(list)));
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
    let (mut follower, mut written, mut lists) = (Follower::new(services, &ami), None, LISTS);
    let mut has_contacts = false;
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
            services.state::<Known>().read_contacts(&own).await?;
            has_contacts = true;
            continue;
        }
        if !addresses.is_empty() {
            let peers = identified(&ami.command("pjsip show identifies").await?);
            let overlap = |one: IpNet, other: &IpNet| one.contains(other) || other.contains(&one);
            addresses.retain(|address| !peers.iter().any(|peer| overlap(Ban::network(*address), peer)));
        }
        if written.as_ref() != Some(&addresses) {
            let blocked = services.state::<Blocked>();
            blocked.0.lock().extend(&addresses);
            delete_list(ari, lists[0]).await?;
            if !addresses.is_empty() {
                put_list(ari, lists[0], &addresses).await?;
            }
            delete_list(ari, lists[1]).await?;
            lists.reverse();
            blocked.0.lock().clone_from(&addresses);
            written = Some(addresses);
        }
        let matters = |change: &_| Follower::is_of(change, &[Ban::NAME, BanPolicy::NAME, Site::NAME]);
        if !follower.next(wait, matters).await {
            return Ok(());
        }
    }
}

pub(crate) async fn withdraw(ari: &AriClient) -> Result<(), AriError> {
    for list in LISTS {
        delete_list(ari, list).await?;
    }
    Ok(())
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
