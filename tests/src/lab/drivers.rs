//! Servers that use `chan_sip` and IAX2.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::Lab;

impl Lab {
    /// Where `chan_sip` listens on a server that has PJSIP too.
    pub const CHAN_SIP_PORT: u16 = 5070;
}

/// Makes the Asterisk of `root` load these channel drivers.
pub(super) fn configure(etc: &Path, root: &Path, drivers: &str) -> Result<()> {
    let has = |driver| drivers.split(',').any(|name| name == driver);
    let mut modules = fs::read_to_string(etc.join("modules.conf"))?;
    if has("sip") {
        modules = modules
            .replace("noload => chan_sip.so\n", "")
            .replace("noload = chan_sip.so\n", "");
        let port = if has("pjsip") { Lab::CHAN_SIP_PORT } else { 5060 };
        fs::write(
            etc.join("sip.conf"),
            format!(
                "[general]\ncontext=public\nudpbindaddr=0.0.0.0:{port}\ntcpenable=yes\ntcpbindaddr=0.0.0.0:{port}\ntransport=udp,tcp\n"
            ),
        )?;
    }
    if !has("pjsip") {
        for file in fs::read_dir(root.join("usr/lib/asterisk/modules"))? {
            let name = file?.file_name().to_string_lossy().into_owned();
            if name.contains("pjsip") || name.starts_with("res_ari") {
                modules.push_str(&format!("noload => {name}\n"));
            }
        }
    }
    Ok(fs::write(etc.join("modules.conf"), modules)?)
}
