//! The files that Asterisk writes for fed-node. It cannot create them in a folder of root's, as after `make install`.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::PathBuf;

use fed_ari::stanzas::FILES_WRITTEN_BY_AMI;
use rustix::fs::{Mode, OFlags};

use crate::config::{Config, asterisk_group};

/// Those that Asterisk's account can neither write nor create.
pub fn missing(config: &Config) -> Vec<PathBuf> {
    let (folder, Some(group)) = (&config.asterisk.config_dir, asterisk_group(config)) else {
        return Vec::new();
    };
    let is_writable = |found: std::fs::Metadata| match found.uid() {
        0 => found.gid() == group && found.mode() & 0o020 != 0,
        _ => found.mode() & 0o200 != 0,
    };
    let files = FILES_WRITTEN_BY_AMI.iter().map(|name| folder.join(name));
    files
        .filter(|file| !file.metadata().or_else(|_| folder.metadata()).is_ok_and(is_writable))
        .collect()
}

/// Creates them, or keeps their content, for Asterisk's group to write. Only root can.
pub fn prepare(config: &Config) -> io::Result<()> {
    for path in missing(config).iter().filter(|_| rustix::process::geteuid().is_root()) {
        let flags = OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::RUSR)?);
        // Asterisk's account may own the folder, and have linked another file there.
        if !file.metadata().is_ok_and(|found| found.is_file() && found.nlink() == 1) {
            return Err(io::Error::other(format!("{} is not a plain file", path.display())));
        }
        fchown(&file, None, asterisk_group(config))?;
        file.set_permissions(Permissions::from_mode(0o660))?;
    }
    Ok(())
}
