//! A PBX whose `sorcery.conf` maps PJSIP's objects to realtime tables, and to nothing else.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Lab, Setup, Version, fed_node_binary, password_of};
use fed_tests::phone::Transport;
use rusqlite::Connection;

use super::{is_green, outcome};
use crate::support::DEADLINE;
use crate::support::carrier::talk;
use crate::topologies::Topology;

/// Neither has joined.
pub(super) static ONLY_TABLES: Topology = Topology {
    name: "endpoints only in tables",
    start: || {
        Lab::start_configured(&[Version::V22, Version::V16].map(Setup::labelled), |lab| {
            lab.hosts.iter().try_for_each(|host| {
                write(&host.asterisk.etc(), &host.asterisk.spool(), "200")?;
                host.asterisk.account().give(&host.asterisk.spool().join("own.db"))
            })
        })
    },
};

/// Each with its section and its columns. As in Asterisk's schema, the last two have one for every attribute.
const TABLES: [(&str, &str, &str); 6] = [
    ("res_pjsip_pubsub", "inbound-publication", "endpoint"),
    ("res_pjsip_publish_asterisk", "asterisk-publication", "device_state"),
    ("res_pjsip", "endpoint", "context, aors, auth, allow"),
    ("res_pjsip", "aor", "max_contacts"),
    (
        "res_pjsip",
        "auth",
        "username, password, auth_type, md5_cred, nonce_lifetime, realm, oauth_clientid, oauth_secret, refresh_token, \
         password_digest, supported_algorithms_uac, supported_algorithms_uas",
    ),
    (
        "res_pjsip_endpoint_identifier_ip",
        "identify",
        "endpoint, match, match_header, match_request_uri, srv_lookups",
    ),
];

/// Moves the objects into a database in `spool`, which gets one extension in the context `own`.
pub(super) fn write(etc: &Path, spool: &Path, id: &str) -> Result<()> {
    let (mut sorcery, mut families, mut sql) = (String::new(), "[settings]\n".to_owned(), String::new());
    for (section, object, columns) in TABLES {
        let table = object.replace('-', "_");
        if !sorcery.contains(&format!("[{section}]")) {
            sorcery += &format!("[{section}]\n");
        }
        sorcery += &format!("{object}=realtime,{table}\n");
        families += &format!("{table} => sqlite3,own\n");
        sql += &format!("CREATE TABLE {table} (id, {columns});");
    }
    fs::write(etc.join("sorcery.conf"), sorcery)?;
    fs::write(etc.join("extconfig.conf"), families)?;
    let database = "[own]\ndbfile=/var/spool/asterisk/own.db\nbatch=0\n";
    fs::write(etc.join("res_config_sqlite3.conf"), database)?;
    let password = password_of(id);
    sql += &format!(
        "INSERT INTO endpoint VALUES ('{id}', 'own', '{id}', '{id}', 'ulaw'); INSERT INTO aor VALUES ('{id}', '1');
         INSERT INTO auth (id, username, password) VALUES ('{id}', '{id}', '{password}');"
    );
    Ok(Connection::open(spool.join("own.db"))?.execute_batch(&sql)?)
}

pub(super) fn a_pbx_with_endpoints_only_in_tables_joins_and_keeps_its_tables(lab: &mut Lab) -> Result<()> {
    for host in &lab.hosts {
        for (file, text) in [
            ("pjsip.conf", "[forgotten]\ntype=endpoint\ncontext=own\nallow=ulaw\n"),
            ("extensions.conf", "[own]\nexten => _X.,1,Dial(PJSIP/ann)\n"),
        ] {
            let path = host.asterisk.etc().join(file);
            fs::write(&path, fs::read_to_string(&path)? + text)?;
        }
    }
    lab.federate(&fed_node_binary()?)?;
    for host in &mut lab.hosts {
        host.asterisk.kill()?;
        host.restart_asterisk()?;
    }
    lab.wait_healthy(2 * DEADLINE)?;
    is_green(&lab.hosts[0].node()?.json(&["check", "calls"])?, 2)?;
    lab.add_user(0, "ann", &[])?;
    for (at, host) in lab.hosts.iter().enumerate() {
        let (_, report) = outcome(host, "doctor --all")?;
        ensure!(report.contains("ok    service wiring"), "{report}");
        let listed = host.asterisk.cli("pjsip show endpoints")?;
        ensure!(
            listed.contains("fed-publisher") && !listed.contains("forgotten"),
            "{listed}"
        );
        for publication in ["inbound-publication", "asterisk-publication"] {
            let path = format!("/asterisk/config/dynamic/res_pjsip/{publication}/fed-publisher");
            let (status, body) = host.asterisk.ari("GET", &path)?;
            // ARI finds an inbound publication, but cannot print it.
            ensure!(status != 404, "no {publication}: {body}");
        }

        let own = lab.phone("200", &password_of("200"), Transport::Udp)?;
        own.register(host.sip())?;
        let ann = lab.registered("ann", Transport::Udp, 1 - at)?;
        eventually(DEADLINE, || host.expect_located("ann", &lab.hosts[1 - at]))?;
        talk(own.call(host.sip(), "300")?, &own, &ann)?;

        let all = ["endpoint", "aor", "auth", "identify"].map(|table| format!("SELECT id FROM {table}"));
        let query = format!("SELECT group_concat(id) FROM ({})", all.join(" UNION ALL "));
        let database = Connection::open(host.asterisk.spool().join("own.db"))?;
        let rows: String = database.query_row(&query, [], |row| row.get(0))?;
        ensure!(rows == "200,200,200", "the tables have {rows}");
    }
    Ok(())
}
