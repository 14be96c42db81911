//! What a host needs for its floating addresses: keepalived's configuration, a sysctl, and Asterisk's transports.
//!
//! Everything is checked and rendered before a file is written. The functions here are pure.

mod keepalived;
mod transports;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use fed_ari::stanzas::ConfigFile;
use fed_core::features::floating::FloatingAddress;
use ipnet::IpNet;

pub use self::keepalived::INCLUDE;

/// In Asterisk's configuration folder.
pub const TRANSPORTS_FILE: &str = "fed-floating.conf";
/// In keepalived's folder.
pub const KEEPALIVED_FILE: &str = "fed-node.conf";
const SCRIPT_FILE: &str = "fed-node.sh";
/// In `sysctl.d`.
pub const SYSCTL_FILE: &str = "60-fed-node-floating.conf";

const NOTICE: &str = "Written by `fed-node floating-address install`. Changes are overwritten.";

/// An address for which this server is a candidate.
#[derive(Clone, Debug)]
pub struct Candidacy {
    pub address: IpAddr,
    pub record: FloatingAddress,
    /// This server's position among the candidates.
    pub rank: usize,
    /// The own addresses of the other candidates.
    pub peers: Vec<IpAddr>,
}

/// This host as it is.
pub struct Host<'a> {
    /// That of `sip.advertise`.
    pub own: IpAddr,
    pub interfaces: &'a [(IpNet, String)],
    /// With what it includes.
    pub pjsip: &'a ConfigFile,
    pub asterisk_dir: &'a Path,
    pub data_dir: &'a Path,
    /// `/etc`.
    pub etc: &'a Path,
}

/// A file to write.
#[derive(Debug, PartialEq, Eq)]
pub struct File {
    pub path: PathBuf,
    pub text: String,
    pub mode: u32,
}

/// The files for these addresses. Without any, they hold only a comment.
///
/// # Errors
/// Why an address cannot work on this host, with the remedy.
pub fn files(host: &Host<'_>, candidacies: &[Candidacy]) -> Result<Vec<File>, String> {
    let (mut transports, mut instances) = (format!("; {NOTICE}\n"), format!("# {NOTICE}\n"));
    let (folder, mut sysctl) = (host.etc.join("keepalived"), format!("# {NOTICE}\n"));
    for candidacy in candidacies {
        let named = |why| format!("floating address {}: {why}", candidacy.address);
        transports += &transports::render(host, candidacy).map_err(named)?;
        if !candidacy.record.external {
            instances += &keepalived::instance(host, candidacy, &folder.join(SCRIPT_FILE)).map_err(named)?;
        }
    }
    for (family, is_v4) in [("ipv4", true), ("ipv6", false)] {
        if candidacies.iter().any(|one| one.address.is_ipv4() == is_v4) {
            sysctl += &format!("net.{family}.ip_nonlocal_bind = 1\n");
        }
    }
    let file = |path, text, mode| File { path, text, mode };
    let mut files = vec![
        file(host.etc.join("sysctl.d").join(SYSCTL_FILE), sysctl, 0o644),
        file(host.asterisk_dir.join(TRANSPORTS_FILE), transports, 0o644),
    ];
    if candidacies.iter().any(|one| !one.record.external) || folder.join(KEEPALIVED_FILE).exists() {
        files.push(file(folder.join(SCRIPT_FILE), keepalived::script(), 0o755));
        files.push(file(folder.join(KEEPALIVED_FILE), instances, 0o644));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str =
        "[udp]\ntype=transport\nbind=0.0.0.0:5070\n[tcp]\ntype=transport\nprotocol=tcp\nbind=0.0.0.0:5070\n";

    fn rendered(address: &str, pjsip: &str, change: impl FnOnce(&mut FloatingAddress)) -> Result<String, String> {
        let mut record = FloatingAddress::default();
        change(&mut record);
        let host = Host {
            own: [192, 0, 2, 11].into(),
            interfaces: &["192.0.2.11/24", "192.0.2.10/32", "192.0.2.20/24"]
                .map(|network| (network.parse().expect("an address"), "eth0".to_owned())),
            pjsip: &ConfigFile::parse(pjsip, |_| Vec::new()),
            asterisk_dir: Path::new("/none/asterisk"),
            data_dir: Path::new("/none/data"),
            etc: Path::new("/none"),
        };
        let candidacy = Candidacy {
            address: address.parse().expect("an address"),
            record,
            rank: 1,
            peers: vec![[192, 0, 2, 12].into()],
        };
        Ok(files(&host, &[candidacy])?.into_iter().map(|file| file.text).collect())
    }

    #[test]
    fn an_address_gets_a_transport_for_each_own_protocol_and_a_vrrp_instance() {
        let text = rendered("192.0.2.10", OWN, |_| {}).expect("it can work");
        for line in [
            "net.ipv4.ip_nonlocal_bind = 1",
            "[fed-float-192.0.2.10-udp]",
            "[fed-float-192.0.2.10-tcp]",
            "external_media_address=192.0.2.11",
            "virtual_router_id 10",
            "interface eth0",
        ] {
            assert!(text.lines().any(|own| own.trim() == line), "{line} in\n{text}");
        }
        let elsewhere = rendered("198.51.100.1", OWN, |record| record.external = true).expect("it can work");
        assert!(elsewhere.contains("bind=198.51.100.1:5060") && !elsewhere.contains("vrrp"));
    }

    #[test]
    fn an_address_that_cannot_work_is_refused() {
        let old = format!("{OWN}[old]\ntype=transport\nbind=0.0.0.0\n");
        for (address, pjsip, tls_port, why) in [
            ("198.51.100.1", OWN, 0, "is not in 192.0.2.0/24"),
            ("192.0.2.255", OWN, 0, "is no host address"),
            ("192.0.2.20", OWN, 0, "eth0 has it as 192.0.2.20/24"),
            ("192.0.2.10", old.as_str(), 0, "the transport old is on port 5060"),
            ("192.0.2.10", "", 0, "has no UDP transport"),
            ("192.0.2.10", OWN, 5061, "has no TLS transport"),
        ] {
            let error = rendered(address, pjsip, |record| record.tls_port = tls_port).expect_err("it cannot work");
            assert!(error.contains(why), "{error}");
        }
    }
}
