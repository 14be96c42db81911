//! Checks the trunks that the administrator configured.

use std::time::Duration;

use fed_ari::client::AriClient;
use fed_ari::render::LOCATE_DIRECTLY;
use fed_ari::services::check_trunks;
use fed_ari::stanzas::{OpenLine, OwnTrunk, WIZARD_FILE};
use fed_core::ids::NodeId;
use fed_core::records::setting;
use fed_node_base::address::Address;
use fed_node_base::install;
use tokio::time::timeout;

use super::super::{Facts, Finding, Known, fail, ok, warn};
use super::asterisk::asterisk;
use crate::client::reads::all_nodes;

/// The name of the check that [`loaded`] supersedes.
pub(in crate::doctor) const OWN: &str = "trunks between the servers";
const NONE_INTERCEPTS: &str = "none intercepts the federation's calls";
const TIMEOUT: Duration = Duration::from_secs(15);

/// Whether calls go astray between them and the federation's, by what Asterisk has loaded. `None` if it does not say.
pub(in crate::doctor) async fn loaded(known: &Known) -> Option<Finding> {
    let (config, _) = known.asterisk()?;
    let parsed = |name| install::parsed(&config.asterisk.config_dir, name).unwrap_or_default();
    let (pjsip, wizards) = (parsed("pjsip.conf"), parsed(WIZARD_FILE));
    let aors = pjsip.objects().filter(|object| object.option("type") == Some("aor"));
    let aors = Vec::from_iter(aors.chain(wizards.objects()).map(|aor| aor.name().to_owned()));
    let checked = async {
        let nodes = match &known.client {
            Some(client) => all_nodes(client).await.ok()?,
            None => Vec::new(),
        };
        let nodes = nodes.into_iter().filter_map(|record| record.node);
        let peers = Vec::from_iter(nodes.map(|node| (NodeId(node.id), node.name, node.sip_address)));
        check_trunks(&AriClient::new(config.asterisk.ari()).ok()?, &peers, &aors)
            .await
            .ok()
    };
    Some(match timeout(TIMEOUT, checked).await.ok()??.into_iter().next() {
        Some(problem) => fail(problem.cause, problem.remedy),
        None => ok(NONE_INTERCEPTS),
    })
}

/// Whether one of them may take the federation's calls, by the files alone.
pub(super) fn own(facts: &Facts) -> Finding {
    let asterisk = match asterisk(facts) {
        Ok(asterisk) => asterisk,
        Err(why) => return why,
    };
    let nodes = facts.node.as_ref().map_or(&[][..], |node| &node.sip_addresses);
    let host = |address: &str| address.parse::<Address>().map(|address| address.host().to_owned());
    let from = |trunk: &&OwnTrunk| {
        let takes = |(_, address): &&(String, String)| host(address).is_ok_and(|host| trunk.takes.contains(&host));
        nodes.iter().find(takes)
    };
    let found = asterisk
        .own_trunks
        .iter()
        .find_map(|trunk| Some((trunk, from(&trunk)?)));
    let Some((OwnTrunk { endpoint, .. }, (node, _))) = found else {
        return ok(NONE_INTERCEPTS);
    };
    warn(
        format!(
            "{endpoint} matches the address of {node}, and AMI does not show whether it takes the federation's calls"
        ),
        "fed-node asterisk-config --write, then: systemctl restart asterisk",
    )
}

/// Whether a phone's redirect could go out by one of them.
pub(super) fn open(facts: &Facts) -> Finding {
    let asterisk = match asterisk(facts) {
        Ok(asterisk) => asterisk,
        Err(why) => return why,
    };
    let (settings, nodes) = facts
        .node
        .as_ref()
        .map_or((&[][..], &[][..]), |node| (&node.settings[..], &node.sip_addresses[..]));
    let direct = settings
        .iter()
        .any(|known| known.key == setting::LOCATE && known.value == LOCATE_DIRECTLY);
    let between_servers = |line: &&OpenLine| {
        let hosts = nodes.iter().filter_map(|(_, address)| address.parse::<Address>().ok());
        hosts
            .map(|address| address.host().to_owned())
            .any(|host| line.to.contains(&host))
    };
    match asterisk.open_lines.iter().find(|line| !between_servers(line)) {
        None => ok("none found"),
        Some(_) if !direct => ok("Asterisk ignores the address in a phone's redirect"),
        Some(OpenLine { endpoint, to }) => warn(
            format!(
                "{endpoint} ({to}) authenticates by this server's address, so anyone with a phone's password could \
                 call through it"
            ),
            "require a password on the trunk (outbound_auth), or run `fed-node setting unset locate`; see Security \
             in the manual",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::Grade;
    use super::super::super::facts::testing::facts;
    use super::*;

    #[test]
    fn a_trunk_that_may_take_the_federations_calls_is_named() {
        let mut facts = facts();
        let trunk = |from: &str| OwnTrunk {
            endpoint: "pbx2".to_owned(),
            context: "from-pbx".to_owned(),
            takes: vec![from.to_owned()],
        };
        facts.asterisk.as_mut().unwrap().own_trunks = vec![trunk("192.0.2.99")];
        assert_eq!(own(&facts).grade, Grade::Ok);
        facts.asterisk.as_mut().unwrap().own_trunks.push(trunk("192.0.2.2"));
        let found = own(&facts);
        assert_eq!(found.grade, Grade::Warn);
        assert!(
            found.seen.starts_with("pbx2") && !found.mend.contains("include"),
            "{found:?}"
        );
    }

    #[test]
    fn a_line_that_goes_by_the_address_is_told_of_unless_no_redirect_is_followed() {
        let mut facts = facts();
        let line = |to: &str| OpenLine {
            endpoint: "carrier".to_owned(),
            to: to.to_owned(),
        };
        facts.asterisk.as_mut().unwrap().open_lines = vec![line("sip:192.0.2.2:5060")];
        facts
            .asterisk
            .as_mut()
            .unwrap()
            .open_lines
            .push(line("sip:carrier.example"));
        assert_eq!(open(&facts).grade, Grade::Ok);
        facts
            .node
            .as_mut()
            .unwrap()
            .settings
            .push(fed_proto::client::SettingRecord {
                key: "locate".to_owned(),
                value: "direct".to_owned(),
                ..Default::default()
            });
        let found = open(&facts);
        assert_eq!(found.grade, Grade::Warn);
        assert!(found.mend.contains("outbound_auth"), "{found:?}");
        facts.asterisk.as_mut().unwrap().open_lines.pop();
        assert_eq!(open(&facts).grade, Grade::Ok, "another server of the federation");
    }
}
