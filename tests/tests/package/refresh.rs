//! An upgrade of the package rewrites and reloads the stanzas, during a call.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Server;

use super::{PATIENCE, ServiceManager, install, shell, start_service};

/// Makes the dialplan an earlier release's.
pub(super) const OUTDATE: &str =
    r"sed -i 's/^; Stanzas, revision.*/[fed-earlier]\nexten => 1,1,NoOp()/' /etc/asterisk/extensions.conf";

pub(super) fn an_upgrade_refreshes_the_stanzas(server: &Server, log: &Path) -> Result<()> {
    let cli = |line: &str| server.run("/usr/sbin/asterisk", &["-rx", line]);
    let files = || shell(server, "cd /etc/asterisk; md5sum $(ls *.conf | grep -v ^fed-)");
    shell(
        server,
        r"printf '[talk]\nexten => s,1,Answer()\nsame => n,Wait(600)\n' >>/etc/asterisk/extensions.conf",
    )?;
    let current = files()?;
    shell(server, OUTDATE)?;
    shell(
        server,
        "sed -i '/^; END fed-node/i [fed-earlier]' /etc/asterisk/manager.conf /etc/asterisk/pjsip.conf",
    )?;
    cli("core waitfullybooted")?;
    cli("dialplan reload")?;
    let originated = cli("channel originate Local/s@talk/n application Wait 600")?;
    let call_is_up = || {
        let channels = cli("core show channels concise")?;
        ensure!(
            channels.contains("!talk!s!2!Up!Wait!"),
            "no call: {originated}{channels}"
        );
        Ok(())
    };
    eventually(PATIENCE, call_is_up)?;
    let (outdated, is_loaded) = (files()?, || {
        anyhow::Ok(cli("dialplan show fed-earlier")?.contains("NoOp"))
    });
    ensure!(is_loaded()? && outdated != current);

    // None of these obstacles fails the installation or changes a file.
    let manager = ServiceManager::listen(server)?;
    let mut service = start_service(server, log)?;
    manager.hears("READY=1")?;
    let said = install(server, "true")?;
    ensure!(said.contains("the previous fed-node still runs"), "{said}");
    service.stop(Duration::from_secs(10))?;
    for (file, edit, expected) in [
        (
            "sorcery.conf",
            "/^; END fed-node/i ; earlier",
            "sorcery.conf only at its start",
        ),
        (
            "ari.conf",
            "s/^password=/&x/",
            "another asterisk.username or its password",
        ),
        ("extensions.conf", "/^; END fed-node/d", "no matching marker"),
    ] {
        let path = format!("/etc/asterisk/{file}");
        shell(server, &format!("cp {path} /root/saved; sed -i '{edit}' {path}"))?;
        let (before, said) = (
            files()?,
            shell(
                server,
                "DPKG_MAINTSCRIPT_PACKAGE=fed-node /var/lib/dpkg/info/fed-node.postinst configure 1",
            )?,
        );
        ensure!(
            said.contains(expected) && said.contains("the package is upgraded"),
            "{said}"
        );
        ensure!(files()? == before, "{file}: {said}");
        shell(server, &format!("cp /root/saved {path}"))?;
    }
    shell(server, "fed-node asterisk-config --refresh --dry-run")?;
    ensure!(files()? == outdated && is_loaded()?);
    call_is_up().context("before the refresh")?;

    let said = install(server, "true")?;
    eprintln!("{said}");
    ensure!(files()? == current, "the options have changed: {said}");
    ensure!(!is_loaded()? && !said.contains("the package is upgraded"), "{said}");
    call_is_up().context("after the refresh")?;
    let said = shell(server, "fed-node asterisk-config --refresh")?;
    ensure!(said.contains("up to date"), "{said}");
    let own = r"printf '[own]\ntype=endpoint\n' >>/etc/asterisk/pjsip.conf";
    let said = shell(server, &format!("{own}; fed-node asterisk-config --refresh"))?;
    ensure!(said.contains("takes effect at Asterisk's next restart"), "{said}");
    Ok(())
}
