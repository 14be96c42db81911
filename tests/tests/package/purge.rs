//! A purge of the package keeps the backups and their keys.

use anyhow::{Result, ensure};
use fed_tests::lab::Server;

use super::{install, shell, traces};

/// One key is where the manual puts it, and one in the data folder.
pub(super) const BACK_UP: &str = "umask 027
    for key in /etc/fed-node/backup.key /var/lib/fed-node/other.key; do
        echo secret-of-$key >$key; chgrp fed-node $key
        fed-node backup create /var/backups/fed-node/${key##*/}.fedbackup --key-file $key
    done
    sed -i '/^\\[backup]/a key_file = \"/var/lib/fed-node/other.key\"' /etc/fed-node/fed-node.toml";

/// Ends with the package installed again.
pub(super) fn backups_open_after_a_purge(server: &Server) -> Result<()> {
    let said = shell(server, "dpkg --purge fed-node")?;
    ensure!(said.contains("kept your files in /etc/fed-node"), "{said}");
    let left = traces(server)?;
    ensure!(
        left.iter()
            .eq(["/etc/fed-node", "/root/fed-node.deb", "/var/backups/fed-node"]),
        "{left:?}"
    );
    let kept = shell(server, "cd /etc/fed-node; stat -c '%n %u:%g %a' *")?;
    ensure!(kept == "backup.key 0:0 640\nother.key 0:0 600\n", "{kept}");
    install(server, "true")?;
    for key in ["backup.key", "other.key"] {
        let verify =
            format!("fed-node backup verify /var/backups/fed-node/{key}.fedbackup --key-file /etc/fed-node/{key}");
        shell(server, &verify)?;
    }
    Ok(())
}
