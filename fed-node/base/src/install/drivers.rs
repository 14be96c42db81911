//! A server's channel drivers, as `asterisk-config` records them for the node: `DRIVERS AMI-ADDRESS`.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use fed_ari::classic::Drivers;

use super::realtime;
use crate::config::Config;

pub fn path(config: &Config) -> PathBuf {
    realtime::folder(config).join("drivers")
}

/// `None` for a server with PJSIP alone.
pub fn read(config: &Config) -> io::Result<Option<(Drivers, SocketAddr)>> {
    if !path(config).exists() {
        return Ok(None);
    }
    let damaged = || io::Error::other("the file is damaged; run `fed-node asterisk-config --write --drivers LIST`");
    parse(&fs::read_to_string(path(config))?).map(Some).ok_or_else(damaged)
}

fn parse(text: &str) -> Option<(Drivers, SocketAddr)> {
    let (drivers, ami) = text.trim().split_once(' ')?;
    Some((drivers.parse().ok()?, ami.parse().ok()?))
}

/// Whether the server is known to have no PJSIP and no ARI.
pub fn is_without_ari(config: &Config) -> bool {
    matches!(read(config), Ok(Some((drivers, _))) if !drivers.has_pjsip())
}

/// Returns whether the record has changed.
pub fn write(config: &Config, record: Option<(Drivers, SocketAddr)>) -> io::Result<bool> {
    if read(config).is_ok_and(|stored| stored == record) {
        return Ok(false);
    }
    // Root must not follow a link in the node's folder.
    match fs::remove_file(path(config)) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    if let Some((drivers, ami)) = record {
        let mut file = File::create_new(path(config))?;
        file.set_permissions(Permissions::from_mode(0o644))?;
        writeln!(file, "{drivers} {ami}")?;
        file.sync_all()?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_read_and_damage_is_noticed() {
        let (drivers, ami) = parse("sip,iax2 [::1]:5038\n").unwrap();
        assert_eq!((drivers.to_string().as_str(), ami.port()), ("sip,iax2", 5038));
        for damaged in ["", "sip", "sip 127.0", "\0 127.0.0.1:5038"] {
            assert_eq!(parse(damaged), None, "{damaged:?}");
        }
    }
}
