//! The texts that `setup` writes, and its choice of SIP port. Pure.

use std::path::Path;

use fed_node_base::config::Config;
use fed_node_base::install::additions::{SECOND_SIP_PORT, SIP_PORT};
use fed_node_base::install::realtime;
use toml_edit::{DocumentMut, Item, TomlError};

pub(super) const UNIT: &str = include_str!("fed-node.service");
pub(super) const PACKAGED_PROGRAM: &str = "/usr/bin/fed-node";

/// Earlier versions do not know `@system-service`, and would allow no system call.
const FILTERS_SINCE: u32 = 239;

/// A configuration file. Its comments and other keys stay as they are.
pub(super) struct Toml(DocumentMut);

impl Toml {
    pub(super) fn parse(text: &str) -> Result<Self, TomlError> {
        text.parse().map(Self)
    }

    pub(super) fn has(&self, key: &str) -> bool {
        key.split_once('.')
            .and_then(|(section, name)| self.0.get(section)?.get(name))
            .is_some()
    }

    pub(super) fn with(mut self, keys: &[(&str, String)]) -> String {
        for ((section, name), value) in keys
            .iter()
            .filter_map(|(key, value)| Some((key.split_once('.')?, value)))
        {
            self.0.entry(section).or_insert_with(toml_edit::table)[name] = Item::from(value.as_str());
        }
        self.0.to_string()
    }
}

/// What the unit needs for this installation; `None` if it fits as it is.
pub(super) fn drop_in(config: &Config, program: &Path, systemd: u32) -> Option<String> {
    let quoted = |path: &Path| path.display().to_string().replace('%', "%%");
    let (mut unit, mut service) = (String::new(), String::new());
    let identity = format!("ConditionPathExists={}\n", quoted(&config.data_dir.join("cluster")));
    if !UNIT.contains(&identity) {
        unit = format!("[Unit]\nConditionPathExists=\n{identity}");
        service += &format!("ReadWritePaths=\"{}\"\n", quoted(&config.data_dir));
    }
    let tls = config.asterisk.config_dir.join(fed_ari::trunk_encryption::FOLDER);
    for path in [&config.backup.dir, &realtime::folder(config), &tls].map(|path| quoted(path)) {
        if !UNIT.contains(&format!("ReadWritePaths=-{path}\n")) {
            service += &format!("ReadWritePaths=\"-{path}\"\n");
        }
    }
    if program != Path::new(PACKAGED_PROGRAM) {
        service += &format!("ExecStart=\nExecStart={} run\n", quoted(program));
    }
    if systemd < FILTERS_SINCE {
        service += "SystemCallFilter=\n";
    }
    (!service.is_empty())
        .then(|| format!("# Written by `fed-node setup`, which replaces it.\n{unit}[Service]\n{service}"))
}

/// PJSIP's port, and whether chan_sip must be switched off for it. `pjsip` is the port of an existing transport.
/// `chan_sip` is its port if it runs, and whether it has peers.
pub(super) fn sip_port(pjsip: Option<u16>, chan_sip: Option<(u16, bool)>) -> Result<(u16, bool), String> {
    let wanted = pjsip.unwrap_or(SIP_PORT);
    match (chan_sip.filter(|(port, _)| *port == wanted), pjsip) {
        (None, _) => Ok((wanted, false)),
        (Some((_, false)), _) => Ok((wanted, true)),
        (Some(_), None) => Ok((SECOND_SIP_PORT, false)),
        (Some(_), Some(_)) => Err(format!(
            "sip.conf and pjsip.conf both use port {wanted}: give one of them another"
        )),
    }
}

#[cfg(test)]
mod tests {
    use fed_node_base::config::{ConfigFlags, example, load_with};

    use super::*;

    #[test]
    fn chan_sip_loses_its_port_only_if_it_has_no_peers() {
        assert_eq!(sip_port(None, None), Ok((5060, false)));
        assert_eq!(sip_port(None, Some((5060, false))), Ok((5060, true)));
        assert_eq!(sip_port(None, Some((5060, true))), Ok((5160, false)));
        assert_eq!(sip_port(Some(5070), Some((5060, true))), Ok((5070, false)));
        assert!(sip_port(Some(5060), Some((5060, true))).is_err());
    }

    #[test]
    fn keys_are_added_without_losing_a_line() {
        let keys = [
            ("peer.advertise", "192.0.2.1:7401".to_owned()),
            ("node.name", "a\"b".to_owned()),
        ];
        for before in [
            example(),
            "# mine\npeer.listen = \"0.0.0.0:7401\"\n".to_owned(),
            String::new(),
        ] {
            let after = Toml::parse(&before).unwrap().with(&keys);
            assert!(before.lines().all(|line| after.contains(line)), "{after}");
            let read: toml::Table = after.parse().unwrap();
            assert_eq!(read["node"]["name"].as_str(), Some("a\"b"));
            assert!(Toml::parse(&after).unwrap().has("peer.advertise"));
        }
    }

    #[test]
    fn the_unit_follows_the_folders_the_program_and_an_old_systemd() {
        let config =
            |keys: &[(&str, &str)]| load_with(None, [], &ConfigFlags::from_pairs(keys.iter().copied())).unwrap();
        assert_eq!(drop_in(&config(&[]), Path::new(PACKAGED_PROGRAM), 252), None);
        let moved = config(&[("data_dir", "/srv/fed"), ("asterisk.config_dir", "/opt/etc")]);
        let text = drop_in(&moved, Path::new("/usr/local/bin/fed-node"), 219).unwrap();
        for line in [
            "ConditionPathExists=/srv/fed/cluster",
            "ReadWritePaths=\"/srv/fed\"",
            "ReadWritePaths=\"-/srv/fed-realtime\"",
            "ReadWritePaths=\"-/opt/etc/fed-tls\"",
            "ExecStart=/usr/local/bin/fed-node run",
            "SystemCallFilter=",
        ] {
            assert!(text.lines().any(|own| own == line), "{line} in {text}");
        }
    }
}
