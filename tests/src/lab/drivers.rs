//! A lab whose servers use `chan_sip` and IAX2.

use std::fs;

use anyhow::Result;

use super::{BOOT, Host, Lab, Version, Wanted};

impl Lab {
    /// Where `chan_sip` listens on a server that has PJSIP too.
    pub const CHAN_SIP_PORT: u16 = 5070;

    /// As [`Lab::start_with_labelled_prompts`], with a value of `asterisk-config --drivers` for each host. A host
    /// without `pjsip` loads no module of PJSIP or ARI.
    ///
    /// # Errors
    /// As [`Lab::start_federated`].
    pub fn start_with_drivers(hosts: &[(Version, &str)]) -> Result<Self> {
        let mut lab = Self::make(hosts.iter().map(|(version, _)| Wanted::from(*version)), |lab| {
            for (host, (_, drivers)) in lab.hosts.iter().zip(hosts) {
                host.asterisk.label_prompts()?;
                install(host, drivers)?;
            }
            lab.federate(&[])
        })?;
        lab.wait_healthy(BOOT).inspect_err(|_| lab.keep_logs())?;
        Ok(lab)
    }
}

fn install(host: &Host, drivers: &str) -> Result<()> {
    let (etc, has) = (host.asterisk.etc(), |driver| {
        drivers.split(',').any(|name| name == driver)
    });
    let mut modules = fs::read_to_string(etc.join("modules.conf"))?;
    if has("sip") {
        modules = modules.replace("noload => chan_sip.so\n", "");
        let port = if has("pjsip") { Lab::CHAN_SIP_PORT } else { 5060 };
        fs::write(
            etc.join("sip.conf"),
            format!("[general]\ncontext=public\nudpbindaddr=0.0.0.0:{port}\n"),
        )?;
    }
    if !has("pjsip") {
        for file in fs::read_dir(host.asterisk.version().root()?.join("usr/lib/asterisk/modules"))? {
            let name = file?.file_name().to_string_lossy().into_owned();
            if name.contains("pjsip") || name.starts_with("res_ari") {
                modules.push_str(&format!("noload => {name}\n"));
            }
        }
    }
    fs::write(etc.join("modules.conf"), modules)?;
    let node = host.prepare_node(&host.name, 0)?;
    node.run(&["asterisk-config", "--write", "--drivers", drivers])
        .map(drop)
}
