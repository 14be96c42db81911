//! The files with our own transports, and how `pjsip.conf` includes them.

use std::path::Path;

use fed_ari::stanzas::{ConfigObject, END, Stanza, install, installed, remove};
use fed_ari::trunk_encryption::{FOLDER, TRANSPORT_FILE};

use super::access::Access;
use super::files::{Change, InstallError, Plan, read_checked, unusable, with_included};
use super::{floating, freepbx, transport};

/// Endpoints that name no transport use the first of its protocol, so ours must come last. Removes our block if it has to
/// be appended again for that.
pub(super) fn with_block_last(folder: &Path, pjsip: String, floats: bool) -> Result<String, InstallError> {
    let below = with_included(
        folder,
        "pjsip.conf",
        pjsip.split_once(END).map_or("", |(_, below)| below),
    )?;
    let must_precede =
        |of: ConfigObject<'_>| of.option("protocol") == Some("tls") || floats && transport::is_transport(of);
    match below.objects().any(must_precede) {
        true => Ok(remove(&pjsip)?),
        false => Ok(pjsip),
    }
}

pub(super) fn transport_includes(floats: bool) -> String {
    let floating = floats.then(|| format!("#tryinclude {}\n", floating::TRANSPORTS_FILE));
    floating.unwrap_or_default() + &format!("#tryinclude {FOLDER}/{TRANSPORT_FILE}\n")
}

/// Plans the file with the transports on floating addresses, and its line in our block of `pjsip.conf`.
///
/// # Errors
/// If that block is missing, or a file cannot be read.
pub fn plan_floating(folder: &Path, transports: &str) -> Result<Plan, InstallError> {
    let generated = read_checked(&folder.join("pjsip.conf"))?.unwrap_or_default();
    let custom = freepbx::custom_file("pjsip.conf", &generated).filter(|_| freepbx::manages(folder));
    let path = folder.join(custom.as_deref().unwrap_or("pjsip.conf"));
    let before = read_checked(&path)?.unwrap_or_default();
    let block = installed(&before)?.filter(|block| block.contains(&transport_includes(false)));
    let block =
        block.ok_or_else(|| unusable(&path, "it lacks this release's stanzas: run `fed-node asterisk-config`"))?;
    let block = match block.contains(&transport_includes(true)) {
        true => block.to_owned(),
        false => block.replace(&transport_includes(false), &transport_includes(true)),
    };
    let after = install(&with_block_last(folder, before.clone(), true)?, &block)?;
    let change = |file, path, before, after, access| Change {
        stanza: Stanza {
            file,
            text: String::new(),
            reload: None,
        },
        path,
        before,
        after,
        access,
    };
    // It may hold the password of a TLS key.
    let (own, access) = (folder.join(floating::TRANSPORTS_FILE), Access::of(&path));
    let files = vec![
        change(
            floating::TRANSPORTS_FILE,
            own.clone(),
            read_checked(&own)?,
            transports.to_owned(),
            access,
        ),
        change("pjsip.conf", path, Some(before), after, None),
    ];
    Ok(Plan::of(files))
}
