//! This host: configuration, folder, disk, memory, names, clock.

use std::net::{IpAddr, Ipv4Addr};

use super::super::{Check, Facts, Finding, SecretFile, Subject, fail, ok, skipped, warn};
use super::bytes;

/// Where Debian's installer puts the host's own name.
const DEBIAN_OWN_NAME: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1));

pub(super) static CHECKS: &[Check] = &[
    Check {
        name: "configuration",
        on: Subject::Host,
        why: "fed-node does not start with an unknown key or an invalid value",
        judge: configuration,
    },
    Check {
        name: "data folder",
        on: Subject::Host,
        why: "it stores this node's identity, log and map",
        judge: data_folder,
    },
    Check {
        name: "permissions of the data folder",
        on: Subject::Host,
        why: "it contains password digests, which are equivalent to passwords",
        judge: permissions,
    },
    Check {
        name: "files with secrets",
        on: Subject::Host,
        why: "the ARI password and the keys grant administrator access",
        judge: secrets,
    },
    Check {
        name: "disk space",
        on: Subject::Host,
        why: "with little space only deletions are accepted, and a full disk stops the node",
        judge: space,
    },
    Check {
        name: "file names left",
        on: Subject::Host,
        why: "no file can be created without free inodes, even if there is free space",
        judge: inodes,
    },
    Check {
        name: "speed of the disk",
        on: Subject::Host,
        why: "every write waits for a majority of the disks, and a disk slower than the election timeout causes \
            elections",
        judge: fsync,
    },
    Check {
        name: "memory",
        on: Subject::Host,
        why: "a host that swaps misses heartbeats, and the system may kill Asterisk or fed-node",
        judge: memory,
    },
    Check {
        name: "time synchronisation",
        on: Subject::Host,
        why: "logs, certificates and the capabilities of calls need clocks that agree to a second or so",
        judge: time,
    },
    Check {
        name: "host name",
        on: Subject::Host,
        why: "Asterisk resolves its host name for every call; if that fails, calls stall for hundreds of milliseconds",
        judge: host_name,
    },
    Check {
        name: "advertised address",
        on: Subject::Host,
        why: "peer.advertise must be reachable from the other nodes and match the address in the membership",
        judge: advertised,
    },
];

fn configuration(facts: &Facts) -> Finding {
    match &facts.config {
        Ok(_) => ok("valid"),
        Err(why) => fail(
            why.lines().collect::<Vec<_>>().join("; "),
            "correct the listed lines; `fed-node example-config` shows every key",
        ),
    }
}

fn data_folder(facts: &Facts) -> Finding {
    let Ok(config) = &facts.config else {
        return skipped("the configuration does not give its location");
    };
    let path = config.data_dir.display();
    match &facts.host.folder.identity {
        Ok(Some(node)) => match config.node.id {
            Some(wanted) if wanted != *node => fail(
                format!("{path} belongs to node {node}, but node.id is {wanted}"),
                "correct node.id or data_dir",
            ),
            _ => ok(format!("{path} belongs to node {node}")),
        },
        Ok(None) => fail(
            format!("{path} is not initialized"),
            "fed-node setup or fed-node init (the first node), or fed-node setup --join TOKEN (from fed-node token join)",
        ),
        Err(why) => fail(
            why.clone(),
            "see the message; `fed-node explain FED-0039` lists the recovery options",
        ),
    }
}

fn permissions(facts: &Facts) -> Finding {
    let Ok(config) = &facts.config else {
        return skipped("the configuration does not give its location");
    };
    let path = config.data_dir.display();
    match facts.host.folder.mode {
        None => skipped(format!("{path} is not accessible")),
        Some(mode) if mode & 0o022 != 0 => fail(
            format!("{path} is writable by other users (mode {mode:03o})"),
            format!("chmod go-rwx {path}"),
        ),
        Some(mode) if mode & 0o005 != 0 => warn(
            format!("{path} is accessible to all users (mode {mode:03o})"),
            format!("chmod o-rwx {path}"),
        ),
        Some(mode) => ok(format!("mode {mode:03o}")),
    }
}

fn secrets(facts: &Facts) -> Finding {
    let that = |is: fn(&SecretFile) -> bool| {
        let files = facts.host.secrets.iter().filter(|file| is(file));
        files.map(|file| file.path.as_str()).collect::<Vec<_>>()
    };
    let open = that(|file| file.mode & 0o007 != 0);
    if !open.is_empty() {
        return fail(
            format!("world-readable or world-writable: {}", open.join(", ")),
            format!("chmod o-rwx {}", open.join(" ")),
        );
    }
    let closed = that(|file| file.closed_to_node);
    if !closed.is_empty() {
        return fail(
            format!("the user who runs the node cannot read {}", closed.join(", ")),
            format!("chgrp fed-node {0} && chmod 640 {0}", closed.join(" ")),
        );
    }
    match facts.host.secrets.len() {
        0 => skipped("none found"),
        files => ok(format!("{files} found, none accessible to all users")),
    }
}

fn space(facts: &Facts) -> Finding {
    let Some((free, total)) = facts.host.space else {
        return skipped("it could not be measured");
    };
    let seen = format!("{} of {} free", bytes(free), bytes(total));
    let needed = facts.config.as_ref().map_or(0, |config| config.disk.min_free_mb << 20);
    if free < needed {
        return fail(
            format!("{seen}, less than disk.min_free_mb: changes are refused"),
            "free some space, or lower disk.min_free_mb",
        );
    }
    if free < needed.saturating_mul(4) || free < total / 20 {
        return warn(
            seen,
            "free some space, because recordings stop at four times disk.min_free_mb: df -h, journalctl --vacuum-size=500M",
        );
    }
    ok(seen)
}

fn inodes(facts: &Facts) -> Finding {
    match facts.host.inodes {
        None | Some((_, 0)) => skipped("this file system does not report inodes"),
        Some((free, total)) if free < 1_000 => {
            fail(format!("{free} of {total} free"), "remove small files there: df -i")
        }
        Some((free, total)) if free < total / 50 => {
            warn(format!("{free} of {total} free"), "remove small files there: df -i")
        }
        Some((free, total)) => ok(format!("{free} of {total} free")),
    }
}

fn fsync(facts: &Facts) -> Finding {
    let fsync = match &facts.host.fsync {
        None => return skipped("the data folder does not exist"),
        Some(Err(why)) => return fail(why.clone(), "run doctor as the node's user, and check dmesg"),
        Some(Ok(fsync)) => fsync,
    };
    let election = facts.config.as_ref().map_or(750, |config| config.raft.election_min_ms) * 1_000;
    let ms = |micros: u64| micros as f64 / 1_000.0;
    let seen = format!(
        "fsync takes {:.1} ms (median), {:.1} ms (p99), {:.1} ms (max)",
        ms(fsync.p50_us),
        ms(fsync.p99_us),
        ms(fsync.max_us)
    );
    let mend = "use a local SSD for data_dir, move other load from it, or raise raft.election_min_ms and raft.election_max_ms on every node; then: fed-node check perf";
    // Of so few samples, the 99th percentile is the slowest. Any disk has one slow write.
    if fsync.p50_us > election / 5 {
        return fail(seen, mend);
    }
    if fsync.p50_us > election / 15 || fsync.max_us > election {
        return warn(seen, mend);
    }
    ok(seen)
}

fn memory(facts: &Facts) -> Finding {
    match facts.host.memory {
        None | Some((_, 0)) => skipped("not reported by the system"),
        Some((available, total)) => {
            let seen = format!("{} of {} available", bytes(available), bytes(total));
            if available < (256 << 20).min(total / 10) {
                warn(seen, "add memory or reduce the load: ps aux --sort=-rss | head")
            } else {
                ok(seen)
            }
        }
    }
}

fn time(facts: &Facts) -> Finding {
    match facts.host.time_synced {
        None => skipped("this system does not keep its own clock, or does not report on it"),
        Some(true) => ok("the clock is synchronized"),
        Some(false) => warn("the clock is not synchronized", "timedatectl set-ntp true"),
    }
}

fn host_name(facts: &Facts) -> Finding {
    let name = &facts.host.name;
    match &facts.host.name_leads_to {
        Ok(addresses) if !addresses.is_empty() => ok(format!("{name} resolves to {}", list(addresses))),
        _ => warn(
            format!("{name} does not resolve"),
            format!("echo '127.0.1.1 {name}' >> /etc/hosts"),
        ),
    }
}

fn advertised(facts: &Facts) -> Finding {
    let Ok(config) = &facts.config else {
        return skipped("not available from the configuration");
    };
    let address = config.peer_advertised();
    // Port 0 is known only once it is bound.
    let known = facts.node.as_ref().ok().and_then(|node| {
        let own = node
            .status
            .members
            .iter()
            .find(|member| member.id == node.status.node)?;
        let differs = !own.address.is_empty() && address.port() != 0 && own.address != address.to_string();
        differs.then_some(&own.address)
    });
    let listens_on_ipv4 = config.peer.listen.host().parse::<Ipv4Addr>().is_ok();
    let alone = facts.node.as_ref().is_ok_and(|node| node.status.members.len() <= 1);
    match (&facts.host.advertised_leads_to, known) {
        (Err(why), _) => fail(
            format!("{address}: {why}"),
            "set peer.advertise to a name or address that every node can resolve",
        ),
        (Ok(_), Some(known)) => warn(
            format!("the configured address is {address}, but the membership still has {known}"),
            "systemctl restart fed-node announces the address once there is a leader; if another node uses it, the \
             log says which",
        ),
        (Ok(addresses), None) if listens_on_ipv4 && !addresses.is_empty() && addresses.iter().all(IpAddr::is_ipv6) => {
            fail(
                format!(
                    "{address} is an IPv6 address, but this node listens at {}",
                    config.peer.listen
                ),
                format!(
                    "set peer.listen = \"[::]:{}\", and restart fed-node",
                    config.peer.listen.port()
                ),
            )
        }
        (Ok(addresses), None) if addresses.contains(&DEBIAN_OWN_NAME) && address.host() != "127.0.1.1" && !alone => {
            skipped(format!(
                "/etc/hosts gives {address} a local address; only the other hosts can resolve it"
            ))
        }
        (Ok(addresses), None) if !addresses.is_empty() && addresses.iter().all(IpAddr::is_loopback) && !alone => warn(
            format!(
                "{address} resolves to {}, which other hosts cannot reach",
                list(addresses)
            ),
            "set peer.advertise to this host's name or address in the network",
        ),
        (Ok(addresses), None) => ok(format!("{address} resolves to {}", list(addresses))),
    }
}

fn list(addresses: &[IpAddr]) -> String {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use fed_proto::client as pb;

    use super::super::super::facts::testing::facts;
    use super::super::super::{Folder, Grade};
    use super::*;

    #[test]
    fn a_healthy_host_is_all_well() {
        let facts = facts();
        for check in CHECKS {
            let found = (check.judge)(&facts);
            assert_eq!(found.grade, Grade::Ok, "{}: {found:?}", check.name);
        }
    }

    #[test]
    fn permissions_are_judged_by_who_may_do_what() {
        let mut facts = facts();
        for (mode, grade) in [
            (0o700, Grade::Ok),
            (0o750, Grade::Ok),
            (0o755, Grade::Warn),
            (0o777, Grade::Fail),
        ] {
            facts.host.folder.mode = Some(mode);
            assert_eq!(permissions(&facts).grade, grade, "{mode:o}");
        }
        facts.host.secrets.push(SecretFile {
            path: "/var/lib/fed-node/ari-password".to_owned(),
            mode: 0o644,
            closed_to_node: false,
        });
        let found = secrets(&facts);
        assert_eq!(found.grade, Grade::Fail);
        assert_eq!(found.mend, "chmod o-rwx /var/lib/fed-node/ari-password");
        facts.host.secrets = vec![SecretFile {
            path: "/etc/fed-node/backup.key".to_owned(),
            mode: 0o600,
            closed_to_node: true,
        }];
        let found = secrets(&facts);
        assert_eq!(found.grade, Grade::Fail);
        assert_eq!(
            found.mend,
            "chgrp fed-node /etc/fed-node/backup.key && chmod 640 /etc/fed-node/backup.key"
        );
    }

    #[test]
    fn space_is_judged_by_the_limit_of_the_configuration() {
        let mut facts = facts();
        for (mib, grade) in [
            (511, Grade::Fail),
            (600, Grade::Warn),
            (4_000, Grade::Warn),
            (60_000, Grade::Ok),
        ] {
            facts.host.space = Some((mib << 20, 100_000 << 20));
            assert_eq!(space(&facts).grade, grade, "{mib} MiB");
        }
        facts.host.space = None;
        assert_eq!(space(&facts).grade, Grade::Skipped);
        facts.host.inodes = Some((10, 1_000_000));
        assert_eq!(inodes(&facts).grade, Grade::Fail);
    }

    #[test]
    fn a_disk_warns_as_soon_as_recordings_stop() {
        let mut facts = facts();
        let reserve = facts.config.as_ref().unwrap().disk.min_free_mb << 20;
        for (free, grade) in [(3 * reserve, Grade::Warn), (5 * reserve, Grade::Ok)] {
            facts.host.space = Some((free, 10 * reserve));
            assert_eq!(space(&facts).grade, grade);
        }
    }

    #[test]
    fn a_disk_is_judged_by_the_election_timeout() {
        let mut facts = facts();
        for (us, grade) in [(2_000, Grade::Ok), (60_000, Grade::Warn), (160_000, Grade::Fail)] {
            facts.host.fsync = Some(Ok(pb::Latency {
                samples: 60,
                p50_us: us,
                p99_us: us,
                max_us: us,
            }));
            assert_eq!(fsync(&facts).grade, grade, "{us}");
        }
        facts.host.fsync = Some(Ok(pb::Latency {
            samples: 60,
            p50_us: 2_000,
            p99_us: 200_000,
            max_us: 200_000,
        }));
        assert_eq!(fsync(&facts).grade, Grade::Ok, "one slow write");
        facts.host.fsync = Some(Err("read-only".to_owned()));
        assert_eq!(fsync(&facts).grade, Grade::Fail);
    }

    #[test]
    fn folders_clocks_and_names_that_are_not_right_are_named() {
        let mut facts = facts();
        facts.host.folder = Folder {
            mode: Some(0o700),
            identity: Ok(None),
        };
        assert_eq!(data_folder(&facts).grade, Grade::Fail);
        facts.host.time_synced = Some(false);
        assert_eq!(time(&facts).grade, Grade::Warn);
        facts.host.advertised_leads_to = Ok(vec![DEBIAN_OWN_NAME]);
        assert_eq!(advertised(&facts).grade, Grade::Skipped);
        facts.host.advertised_leads_to = Ok(vec![[0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into()]);
        assert!(advertised(&facts).mend.contains("[::]:7401"));
        facts.host.name_leads_to = Err("unknown".to_owned());
        assert!(host_name(&facts).mend.contains("/etc/hosts"));
        facts.host.advertised_leads_to = Ok(vec![IpAddr::from([127, 0, 0, 1])]);
        assert_eq!(advertised(&facts).grade, Grade::Warn, "with other members");
        facts.host.advertised_leads_to = Ok(vec![IpAddr::from([192, 0, 2, 1])]);
        assert_eq!(advertised(&facts).grade, Grade::Ok);
        let own = |facts: &mut Facts, address: String| {
            facts.node.as_mut().unwrap().status.members[0].address = address;
        };
        own(&mut facts, "192.0.2.9:7401".to_owned());
        let moved = advertised(&facts);
        assert!(
            moved.grade == Grade::Warn
                && moved.seen.contains("still has 192.0.2.9:7401")
                && moved.mend.contains("restart"),
            "{moved:?}"
        );
        let configured = facts.config.as_ref().unwrap().peer_advertised().to_string();
        own(&mut facts, configured);
        assert_eq!(advertised(&facts).grade, Grade::Ok);
        facts.config = Err("line 3: no such key".to_owned());
        assert_eq!(configuration(&facts).grade, Grade::Fail);
        assert_eq!(
            data_folder(&facts).grade,
            Grade::Skipped,
            "what cannot be known is not taken for well"
        );
        facts.host.memory = Some((10 << 20, 1 << 30));
        assert_eq!(memory(&facts).grade, Grade::Warn);
    }
}
