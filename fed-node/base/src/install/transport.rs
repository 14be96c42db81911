//! Over which transport this Asterisk asks the redirect server.
//!
//! Over UDP a dead redirect server is noticed after 32 s (RFC 3261, timer B), over TCP at once: the connection is refused. But TCP
//! needs a transport in the customer's `pjsip.conf`, so the file decides unless the configuration does.

use std::net::{Ipv6Addr, SocketAddr};
use std::path::Path;

use fed_ari::stanzas::ConfigObject;

use super::files;
use crate::config::{Config, RedirectTransport};

const SIP_PORT: u16 = 5060;

/// UDP or TCP, never `Auto`, with the reason in words.
#[must_use]
pub fn redirect_transport(config: &Config) -> (RedirectTransport, String) {
    match config.redirect.transport {
        RedirectTransport::Auto => {
            let over_ipv6 = config.redirect.listen.host().parse::<Ipv6Addr>().is_ok();
            found(&config.asterisk.config_dir, over_ipv6)
        }
        set => (set, "set by redirect.transport".to_owned()),
    }
}

fn found(folder: &Path, over_ipv6: bool) -> (RedirectTransport, String) {
    let path = folder.join("pjsip.conf");
    let family = if over_ipv6 { "IPv6" } else { "IPv4" };
    match files::parsed(folder, "pjsip.conf") {
        Ok(file) if file.objects().any(|object| is_tcp(object, over_ipv6)) => (
            RedirectTransport::Tcp,
            format!("{} has a TCP transport", path.display()),
        ),
        Ok(_) => (
            RedirectTransport::Udp,
            format!("{} has no TCP transport bound to an {family} address", path.display()),
        ),
        Err(error) => (RedirectTransport::Udp, error.to_string()),
    }
}

/// Whether this Asterisk's PJSIP listens anywhere, as its files say.
///
/// # Errors
/// When they cannot be read.
pub fn has_transport(config: &Config) -> Result<bool, String> {
    let file = files::parsed(&config.asterisk.config_dir, "pjsip.conf").map_err(|error| error.to_string())?;
    Ok(file.objects().any(is_transport))
}

/// Where the first UDP transport for IPv4 is bound, and whether there is any transport.
pub fn udp_transport(folder: &Path) -> (Option<SocketAddr>, bool) {
    let (bound, has_any) = udp_transports(folder);
    (bound.into_iter().find(SocketAddr::is_ipv4), has_any)
}

/// The same for all UDP transports.
pub fn udp_transports(folder: &Path) -> (Vec<SocketAddr>, bool) {
    let file = files::parsed(folder, "pjsip.conf").unwrap_or_default();
    let transports = || file.objects().filter(|object| is_transport(*object));
    let udp = transports().filter(|of| {
        of.option("protocol")
            .is_none_or(|name| name.eq_ignore_ascii_case("udp"))
    });
    let bound = udp.filter_map(|transport| bound(transport.option("bind")?, SIP_PORT));
    (bound.collect(), transports().next().is_some())
}

/// The UDP port of chan_sip, and whether anything is configured to use that driver.
pub fn chan_sip(folder: &Path) -> (u16, bool) {
    let read = ["sip.conf", "users.conf", "extconfig.conf"].map(|name| files::parsed(folder, name).map_err(|_| name));
    // What cannot be read may define peers.
    let is_unread = read
        .iter()
        .any(|file| file.as_ref().is_err_and(|name| folder.join(name).exists()));
    let [sip, users, extconfig] = read.map(Result::unwrap_or_default);
    let option = |name| sip.option("general", name);
    let default = option("bindport")
        .and_then(|port| port.parse().ok())
        .unwrap_or(SIP_PORT);
    let address = option("udpbindaddr")
        .or_else(|| option("bindaddr"))
        .and_then(|text| bound(&text, default));
    let has_peers = sip
        .objects()
        .chain(users.objects())
        .any(|of| !["general", "authentication"].contains(&of.name()));
    let is_used = has_peers || option("register").is_some() || extconfig.option("settings", "sippeers").is_some();
    (
        address.map_or(default, |address| address.port()),
        is_used || is_unread || sip.runs_programs(),
    )
}

pub(super) fn bound(text: &str, default_port: u16) -> Option<SocketAddr> {
    text.parse().ok().or_else(|| {
        Some(SocketAddr::new(
            text.trim_matches(['[', ']']).parse().ok()?,
            default_port,
        ))
    })
}

pub(super) fn is_transport(object: ConfigObject<'_>) -> bool {
    object
        .option("type")
        .is_some_and(|kind| kind.eq_ignore_ascii_case("transport"))
}

/// A transport that reaches the redirect server: PJSIP takes none that is bound to an address of the other family.
fn is_tcp(object: ConfigObject<'_>, over_ipv6: bool) -> bool {
    let is = |name: &str, value: &str| object.option(name).is_some_and(|set| set.eq_ignore_ascii_case(value));
    let bind = object.option("bind").unwrap_or_default();
    let bound_to_ipv6 = bind.starts_with('[') || bind.parse::<Ipv6Addr>().is_ok();
    is_transport(object) && is("protocol", "tcp") && bound_to_ipv6 == over_ipv6
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> RedirectTransport {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("pjsip.conf"), text).unwrap();
        found(folder.path(), false).0
    }

    #[test]
    fn tcp_is_used_where_the_customer_has_it() {
        let udp = "[transport-udp]\ntype=transport\nprotocol=udp\nbind=0.0.0.0\n";
        let tcp = "[lan]\ntype = transport\nprotocol => TCP\nbind=0.0.0.0\n";
        assert_eq!(of(&format!("{udp}{tcp}")), RedirectTransport::Tcp);
        assert_eq!(of(udp), RedirectTransport::Udp);
        assert_eq!(
            of(&format!("{udp};{}", tcp.replace('\n', "\n;"))),
            RedirectTransport::Udp,
            "a comment is none"
        );
        assert_eq!(of("[x]\ntype=endpoint\nprotocol=tcp\n"), RedirectTransport::Udp);
        let (transport, why) = found(Path::new("/nowhere"), false);
        assert!(
            transport == RedirectTransport::Udp && why.contains("/nowhere/pjsip.conf"),
            "{why}"
        );
    }

    #[test]
    fn only_a_transport_that_asterisk_makes_and_that_reaches_the_redirect_server_counts() {
        let tcp = "type=transport\nprotocol=tcp\nbind=0.0.0.0\n";
        assert_eq!(of(&format!("[tcp](!)\n{tcp}")), RedirectTransport::Udp, "a template");
        assert_eq!(of(&format!("[tcp](!)\n{tcp}[lan](tcp)\n")), RedirectTransport::Tcp);
        assert_eq!(
            of("[base](!)\ntype=transport\n[tcp](base)\nprotocol=tcp\n"),
            RedirectTransport::Tcp,
            "an inherited type"
        );
        let commented = format!("[udp] ;-- as it was\n[tcp]\n{tcp}--;\ntype=transport\nprotocol=udp\n");
        assert_eq!(
            of(&commented),
            RedirectTransport::Udp,
            "a comment from the middle of a line"
        );
        for bind in ["[::]", "[::]:5060", "::"] {
            let text = format!("[tcp]\n{}", tcp.replace("0.0.0.0", bind));
            assert_eq!(of(&text), RedirectTransport::Udp, "{bind} reaches no 127.0.0.1");
        }
    }

    #[test]
    fn a_transport_in_a_file_included_by_pattern_counts() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("pjsip.d")).unwrap();
        std::fs::write(folder.path().join("pjsip.conf"), "#include \"pjsip.d/*.conf\"\n").unwrap();
        let tcp = "[tcp]\ntype=transport\nprotocol=tcp\nbind=[::1]\n";
        std::fs::write(folder.path().join("pjsip.d/.old.conf"), tcp.replace("[::1]", "0.0.0.0")).unwrap();
        std::fs::write(folder.path().join("pjsip.d/10-tcp.conf"), tcp).unwrap();
        assert_eq!(found(folder.path(), true).0, RedirectTransport::Tcp);
        let (transport, why) = found(folder.path(), false);
        assert!(
            transport == RedirectTransport::Udp && why.ends_with("has no TCP transport bound to an IPv4 address"),
            "{why}"
        );
    }

    #[test]
    fn chan_sip_counts_as_used_if_its_files_cannot_be_read() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("sip.conf"), "[general]\n#include sip.d/*\n").unwrap();
        assert_eq!(chan_sip(folder.path()), (5060, false));
        std::fs::create_dir_all(folder.path().join("sip.d/old")).unwrap();
        std::fs::write(folder.path().join("sip.d/peers"), "[100]\ntype=friend\n").unwrap();
        assert_eq!(chan_sip(folder.path()), (5060, true));
    }
}
