//! Homes that keep some of their extensions in a database.

use std::fs;
use std::os::unix::fs::symlink;
use std::thread;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Version::{V16, V22};
use fed_tests::lab::pbx::{Pbx, Style};
use fed_tests::lab::{Host, Lab, Setup, password_of};
use fed_tests::phone::Transport;
use rusqlite::Connection;

use super::site::{join, run};
use crate::support::DEADLINE;
use crate::support::carrier::contains;
use crate::topologies::Topology;

/// Two hand-written PBXs, both adopted. The extension x04 of each is in SQLite.
pub(super) static WITH_DATABASE: Topology = Topology {
    name: "homes with a database",
    start: || {
        let mut lab = Lab::start_configured(&[V22, V16].map(Setup::labelled), |lab| {
            (1..).zip(&lab.hosts).try_for_each(|(site, host)| configure(site, host))
        })?;
        join(&mut lab).map(|()| lab)
    },
};

const KINDS: [&str; 3] = ["endpoint", "auth", "aor"];

fn execute(host: &Host, statements: &str) -> Result<()> {
    Ok(Connection::open(host.asterisk.spool().join("own.db"))?.execute_batch(statements)?)
}

fn configure(site: u8, host: &Host) -> Result<()> {
    Pbx::new(site, Style::Written).write(host)?;
    let each = |line: &str| KINDS.map(|kind| line.replace("{}", kind)).concat();
    let option = if site == 2 { ",allow_unqualified_fetch=no" } else { "" };
    let wizards = each(&format!(
        "{{}}=config,pjsip.conf,criteria=type={{}}\n{{}}=memory\n{{}}=realtime,own_{{}}s{option}\n"
    ));
    for (file, text) in [
        ("sorcery", format!("[res_pjsip]\n{wizards}")),
        ("extconfig", format!("[settings]\n{}", each("own_{}s => sqlite3,own\n"))),
        (
            "res_config_sqlite3",
            "[own]\ndbfile=/var/spool/asterisk/own.db\nbatch=0\n".to_owned(),
        ),
    ] {
        fs::write(host.asterisk.etc().join(format!("{file}.conf")), text)?;
    }
    let (id, password) = (format!("{site}04"), password_of(&format!("{site}04")));
    execute(
        host,
        &format!(
            "CREATE TABLE own_endpoints AS SELECT '{id}' id, 'office' context, '{id}' aors, '{id}' auth, 'ulaw' allow;
             CREATE TABLE own_auths AS SELECT '{id}' id, '{id}' username, '{password}' password;
             CREATE TABLE own_aors AS SELECT '{id}' id, '1' max_contacts;"
        ),
    )?;
    host.asterisk.account().give(&host.asterisk.spool().join("own.db"))
}

pub(super) fn a_database_that_is_down_deletes_nothing(lab: &mut Lab) -> Result<()> {
    for (at, id) in ["104", "204"].into_iter().enumerate() {
        let registers = |lab: &Lab| lab.phone_of(id, Transport::Udp)?.register(lab.hosts[1 - at].sip());
        eventually(DEADLINE, || registers(lab))?;
        let stored = |home: &Host| {
            let user = home.node()?.json(&["user", "show", id]).context("the user is gone")?;
            user["devices"][0]["revision"].as_u64().context("no device")
        };
        let before = stored(&lab.hosts[at])?;
        for table in ["own_auths", "own_aors", "own_endpoints"] {
            let home = &mut lab.hosts[at];
            let (file, moved) = (
                home.asterisk.etc().join("sorcery.conf"),
                home.asterisk.spool().join("sorcery.conf"),
            );
            // `GetConfig` refuses a file outside the configuration folder.
            if table == "own_aors" {
                fs::rename(&file, &moved)?;
                symlink("/var/spool/asterisk/sorcery.conf", &file)?;
            }
            execute(home, &format!("ALTER TABLE {table} RENAME TO down"))?;
            home.asterisk.cli("module reload res_pjsip.so")?;
            let reported = eventually(DEADLINE, || {
                contains(&home.node()?.said()?, &format!("realtime family {table}"))
            });
            stored(home)?;
            registers(lab).with_context(|| format!("without {table}"))?;
            reported?;
            let home = &mut lab.hosts[at];
            // An Asterisk that starts without its database does not list those endpoints later.
            if table == "own_endpoints" {
                home.asterisk.process()?.stop(DEADLINE)?;
                home.asterisk.start()?;
                home.asterisk.wait_ready(2 * DEADLINE)?;
            }
            execute(home, &format!("ALTER TABLE down RENAME TO {table}"))?;
            contains(&run(home, "adopt")?, id)?;
            ensure!(stored(home)? == before, "the device was written again");
            if table == "own_endpoints" {
                fs::rename(&moved, &file)?;
            }
        }
        // An empty table is no outage.
        let home = &lab.hosts[at];
        execute(home, &KINDS.map(|kind| format!("DELETE FROM own_{kind}s;")).concat())?;
        home.asterisk.cli("module reload res_pjsip.so")?;
        eventually(DEADLINE, || stored(home).err().map(drop).context("the user stays"))?;
    }
    Ok(())
}

/// Asterisk crashes if a console command prints an endpoint that has just been deleted.
pub(super) fn a_survey_survives_endpoints_that_are_deleted_meanwhile(lab: &mut Lab) -> Result<()> {
    for (home, id) in lab.hosts.iter().zip(["104", "204"]) {
        let each = |method: &str| {
            (0..400).try_for_each(|n| {
                let path = format!("/asterisk/config/dynamic/res_pjsip/endpoint/temporary-{n}");
                let (status, body) = home.asterisk.ari(method, &path)?;
                ensure!(status < 300, "{method} {path}: {status} {body}");
                Ok(())
            })
        };
        each("PUT")?;
        thread::scope(|scope| {
            let deletions = scope.spawn(|| each("DELETE"));
            while !deletions.is_finished() {
                contains(&run(home, "adopt --dry-run")?, id)?;
            }
            deletions.join().expect("the thread ends")
        })?;
    }
    Ok(())
}
