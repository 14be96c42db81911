//! The host's protections that also stop calls: SELinux and fail2ban.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use fed_ari::services::Check;
use fed_core::features::site::address_of;
use fed_node_base::address::Address;
use ipnet::IpNet;
use tokio::process::Command;
use tokio::time::timeout;

use super::{Finding, Grade, Known, Probe, fail, ok, skipped, warn};
use crate::client::reads::all_devices;

pub(super) const PROBES: &[Probe] = &[
    Probe {
        name: "SELinux",
        why: "its policy lets Asterisk connect only to named ports, and neither write its folder nor read fed-node's",
        run: |known| Box::pin(selinux_here(known)),
    },
    Probe {
        name: "fail2ban",
        why: "it bans an address after ten requests for unknown endpoints, as while a restarted Asterisk is provisioned",
        run: |known| Box::pin(fail2ban(known)),
    },
];

const TIMEOUT: Duration = Duration::from_secs(10);
/// The name of the policy module that the remedy makes.
const MODULE: &str = "fed_asterisk";
/// So many phones at one address reach the default `maxretry` with one retry each.
const OFFICE: usize = 5;

/// The output of a program that succeeds.
async fn output(program: &str, words: &[&str]) -> Option<String> {
    let mut command = Command::new(program);
    command.args(words).stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(TIMEOUT, command.output()).await.ok()?.ok()?;
    (output.status.success()).then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// `None` unless SELinux enforces its policy on the Asterisk with this folder in `/proc`.
pub async fn selinux(process: &Path) -> Option<Finding> {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    if !is_confined(
        &read(Path::new("/sys/fs/selinux/enforce")),
        &read(&process.join("attr/current")),
    ) {
        return None;
    }
    Some(judge_selinux(output("semodule", &["-l"]).await.as_deref()))
}

async fn selinux_here(known: &Known) -> Option<Finding> {
    let finding = selinux(&super::readable::process(known.asterisk()?.0)?.0).await?;
    let here = known.facts.node.as_ref().map_or("", |node| &node.status.node_name);
    let mut own = known
        .findings
        .iter()
        .filter(|of| of.node == here && of.check == Check::CALLS.name);
    Some(
        match finding.grade == Grade::Warn && own.any(|of| of.grade == Grade::Ok) {
            true => skipped("it confines Asterisk, and calls are answered; `fed-node check calls` tries the services"),
            false => finding,
        },
    )
}

fn is_confined(enforce: &str, label: &str) -> bool {
    enforce.trim() == "1" && label.split(':').nth(2) == Some("asterisk_t")
}

/// `semanage permissive` installs a module too.
fn judge_selinux(modules: Option<&str>) -> Finding {
    let has = |name| modules.is_some_and(|listed| listed.split_whitespace().any(|word| word == name));
    match modules {
        None => skipped("it confines Asterisk, and only root can list the exceptions"),
        _ if has("permissive_asterisk_t") => ok("Asterisk's domain is permissive"),
        _ if has(MODULE) => skipped(format!(
            "it confines Asterisk; `fed-node check calls` shows whether {MODULE} allows enough"
        )),
        _ => warn(
            "SELinux confines Asterisk, and its stock policy keeps Asterisk from fed-node",
            format!(
                "semanage permissive -a asterisk_t. To confine it again, run `fed-node check calls`, then: ausearch -m \
                 avc -c asterisk | audit2allow -M {MODULE}; semodule -i {MODULE}.pp; semanage permissive -d asterisk_t"
            ),
        ),
    }
}

/// A jail that reads Asterisk's log, or repeats the bans of others.
#[derive(Debug, Default)]
pub struct Jail {
    /// As `fail2ban-client` has it.
    pub name: String,
    ignored: Vec<IpNet>,
    banned: Vec<IpNet>,
}

fn networks(text: &str) -> Vec<IpNet> {
    let network = |word: &str| word.parse().ok().or_else(|| Some(word.parse::<IpAddr>().ok()?.into()));
    text.split_whitespace().filter_map(network).collect()
}

/// `None` unless fail2ban answers, which needs root.
pub async fn jails() -> Option<Vec<Jail>> {
    let (status, mut jails) = (output("fail2ban-client", &["status"]).await?, Vec::new());
    for name in status.split_once("Jail list:")?.1.split(',').map(str::trim) {
        if ["asterisk", "sip", "recidive"]
            .iter()
            .any(|part| name.to_lowercase().contains(part))
        {
            let status = output("fail2ban-client", &["status", name]).await?;
            jails.push(Jail {
                name: name.to_owned(),
                ignored: networks(&output("fail2ban-client", &["get", name, "ignoreip"]).await?),
                banned: networks(status.split_once("Banned IP list:").map_or("", |(_, list)| list)),
            });
        }
    }
    Some(jails)
}

async fn fail2ban(known: &Known) -> Option<Finding> {
    known.asterisk()?;
    let Some(jails) = jails().await else {
        let runs = Path::new("/run/fail2ban/fail2ban.pid").exists();
        return runs.then(|| skipped("it runs, and only root can ask it"));
    };
    let (Some(client), Ok(node)) = (known.client.as_ref(), &known.facts.node) else {
        return (!jails.is_empty()).then(|| super::checks::no_answer(&known.facts));
    };
    let mut users = BTreeMap::<IpAddr, (String, usize)>::new();
    let Ok(Ok(devices)) = timeout(TIMEOUT, all_devices(client, "", false)).await else {
        return (!jails.is_empty()).then(|| skipped("the devices could not be listed"));
    };
    let bindings = devices.iter().flat_map(|device| &device.bindings);
    for (address, binding) in bindings.filter_map(|of| Some((address_of(&of.contact)?, of))) {
        users
            .entry(address)
            .or_insert((format!("phone {}", binding.device), 0))
            .1 += 1;
    }
    for (name, address) in node
        .sip_addresses
        .iter()
        .filter(|(name, _)| *name != node.status.node_name)
    {
        let resolved = async { address.parse::<Address>().ok()?.resolve_one().await.ok() }.await;
        users.extend(resolved.map(|at| (at.ip(), (format!("server {name}"), OFFICE))));
    }
    judge_jails(&jails, &users)
}

/// `users` has who is at each address, and how many phones that counts for.
fn judge_jails(jails: &[Jail], users: &BTreeMap<IpAddr, (String, usize)>) -> Option<Finding> {
    let covers = |list: &[IpNet], address: &IpAddr| list.iter().any(|network| network.contains(address));
    let exempt = |jail: &Jail, addresses: &str| {
        format!(
            "add {addresses} to ignoreip of [{}] in jail.local or in FreePBX's firewall, then: fail2ban-client reload",
            jail.name
        )
    };
    for jail in jails {
        if let Some((address, (who, _))) = users.iter().find(|(address, _)| covers(&jail.banned, address)) {
            let remedy = format!(
                "fail2ban-client set {} unbanip {address}; {}",
                jail.name,
                exempt(jail, &address.to_string())
            );
            return Some(fail(
                format!("the jail {} has banned {address}, the address of {who}", jail.name),
                remedy,
            ));
        }
    }
    for jail in jails.iter().filter(|jail| jail.name != "recidive") {
        let exposed = users
            .iter()
            .filter(|(address, (_, count))| *count >= OFFICE && !covers(&jail.ignored, address));
        let exposed = Vec::from_iter(exposed.map(|(address, _)| address.to_string())).join(" ");
        if !exposed.is_empty() {
            let seen = format!(
                "the jail {} can ban other servers or whole offices: {exposed}",
                jail.name
            );
            return Some(warn(seen, exempt(jail, &exposed)));
        }
    }
    let banned: usize = jails.iter().map(|jail| jail.banned.len()).sum();
    (!jails.is_empty()).then(|| {
        ok(format!(
            "of its {banned} bans, none is on a server or a registered phone"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selinux_counts_only_if_it_confines_asterisk_without_an_exception() {
        let confined = "system_u:system_r:asterisk_t:s0\0";
        assert!(is_confined("1", confined) && !is_confined("0", confined));
        assert!(!is_confined("1", "system_u:system_r:unconfined_service_t:s0"));
        let modules = [None, Some("asterisk\n"), Some("asterisk\npermissive_asterisk_t\n")];
        let grades = modules.map(|listed| judge_selinux(listed).grade);
        assert_eq!(grades, [Grade::Skipped, Grade::Warn, Grade::Ok]);
    }

    #[test]
    fn a_jail_may_ban_strangers_and_single_phones_but_no_office() {
        let users = [([192, 0, 2, 1], OFFICE), ([203, 0, 113, 1], 1)];
        let users = BTreeMap::from(users.map(|(address, count)| (IpAddr::from(address), ("x".to_owned(), count))));
        let grade = |(ignored, banned)| {
            let jail = Jail {
                name: "asterisk".to_owned(),
                ignored: networks(ignored),
                banned: networks(banned),
            };
            judge_jails(&[jail], &users).map(|finding| finding.grade)
        };
        let listed = "These IP addresses/networks are ignored:\n|- 127.0.0.0/8\n`- 192.0.2.0/24";
        let cases = [
            (listed, "\t198.51.100.9"),
            ("", ""),
            (listed, "\t198.51.100.9 203.0.113.1"),
        ];
        assert_eq!(cases.map(grade), [Grade::Ok, Grade::Warn, Grade::Fail].map(Some));
    }
}
