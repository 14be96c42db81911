//! SQL over live calls, and call records.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use serde_json::json;

use crate::runner::{Case, at_edge, full, gate};
use crate::support::office::{add, ringing_user, shows, takes};
use crate::support::sql::{expect, rows, wait_for_ami};
use crate::support::{DEADLINE, Roles, User, no_channels, restore};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().far(a_call_between_servers_is_one_row_and_keeps_its_id),
        gate(&OFFICE).both(a_call_between_servers_is_one_row_and_keeps_its_id),
        full(&OFFICE).both(a_queue_call_keeps_its_id_over_three_servers),
        full(&OFFICE).once(runaway_queries_cause_no_election_and_block_no_call),
        full(&OFFICE).once(calls_are_recorded_while_provisioning_is_down),
        full(&OFFICE).once(a_call_that_ends_while_fed_node_is_down_gets_one_record),
        full(&OFFICE)
            .once(a_call_that_ends_just_before_its_server_leaves_keeps_its_records)
            .consuming(),
        full(&OFFICE).once(records_survive_restarts_and_a_dead_asterisk_is_named),
    ]
}

/// The condition that selects the user's current call.
fn call_of(t: &Roles<'_>, caller: &User) -> Result<String> {
    let found = rows(
        t,
        &format!("SELECT call_id FROM calls WHERE caller_device = '{}'", caller.id),
    )?;
    Ok(format!("call_id = '{}'", found[0][0].as_str().context("no call")?))
}

fn shows_no_capability(t: &Roles<'_>, table: &str) -> Result<()> {
    let all = rows(t, &format!("SELECT * FROM {table}"))?.to_string();
    ensure!(all.contains("fed-trunk") && !all.contains('~'), "{all}");
    Ok(())
}

fn a_call_between_servers_is_one_row_and_keeps_its_id(t: &Roles<'_>) -> Result<()> {
    wait_for_ami(t)?;
    let (ann, bob) = (t.user("ann", t.near, "--name Ö'Hara")?, ringing_user(t, "bob", t.far)?);
    let (near, far) = (&t.near.name, &t.far.name);
    let contacts = "SELECT node, user, live, expires > unixepoch() FROM contacts JOIN bindings USING (node, device)";
    expect(
        t,
        &format!("{contacts} WHERE uri = contact AND device = '{}'", bob.id),
        json!([[far, bob.id, 1, 1]]),
    )?;

    let mut call = ann.call(&bob.number)?;
    let incoming = bob.incoming()?;
    let this = call_of(t, &ann)?;
    let calls = format!(
        "SELECT state, caller_name, caller_node, dialled, callee_device, callee_number, callee_node, legs FROM calls WHERE {this}"
    );
    let row = |state| json!([[state, "Ö'Hara", near, bob.number, bob.id, bob.number, far, 4]]);
    expect(t, &calls, row("ringing"))?;
    incoming.answer()?;
    call.wait_answer(DEADLINE)?;
    expect(t, &calls, row("up"))?;
    let bridged = format!(
        "SELECT d.user, b.node, b.channels FROM channels c JOIN devices d ON d.id = c.device
         JOIN bridges b ON b.id = c.bridge_id WHERE {this} ORDER BY 1"
    );
    expect(t, &bridged, json!([[ann.id, near, 2], [bob.id, far, 2]]))?;
    shows_no_capability(t, "channels")?;

    call.hang_up()?;
    expect(t, &calls, json!([]))?;
    let records = format!(
        "SELECT node, caller_name, caller_device, dialled, callee_device FROM cdr WHERE {this} AND disposition = 'ANSWERED'
         AND started > unixepoch() - 600 AND answered BETWEEN started AND ended ORDER BY is_origin DESC"
    );
    expect(
        t,
        &records,
        json!([
            [near, "Ö'Hara", ann.id, bob.number, null],
            [far, "Ö'Hara", null, null, bob.id]
        ]),
    )?;

    // The administrator's own Dial goes through the redirect server.
    let carl = t.user("carl", t.near, &format!("--profile {}", own_context(t)?))?;
    let mut call = carl.call(&format!("7{}", bob.id))?;
    call.wait_ringing(DEADLINE)?;
    let _ringing = bob.incoming()?;
    let this = call_of(t, &carl)?;
    expect(
        t,
        &format!("SELECT callee_device FROM calls WHERE {this}"),
        json!([[bob.id]]),
    )?;
    shows_no_capability(t, "channels")?;
    call.cancel()?;
    expect(
        t,
        &format!("SELECT count(DISTINCT node), max(answered) FROM cdr WHERE {this}"),
        json!([[2, null]]),
    )?;
    shows_no_capability(t, "cdr")
}

/// Adds a profile whose phones call in the administrator's own context.
fn own_context(t: &Roles<'_>) -> Result<String> {
    let profile = t.name("own");
    t.run(&format!(
        "profile add {profile} --set context={}",
        fed_tests::lab::CONTEXT
    ))?;
    Ok(profile)
}

fn a_queue_call_keeps_its_id_over_three_servers(t: &Roles<'_>) -> Result<()> {
    wait_for_ami(t)?;
    let (ann, agent) = (t.user("ann", t.near, "")?, ringing_user(t, "agent", t.third)?);
    let (queue, number) = add(
        t,
        "queue",
        &format!("--member {} --node {} --ring-timeout 120", agent.id, t.far.name),
    )?;
    let mut call = ann.connect(&number)?;
    let this = call_of(t, &ann)?;
    let waiting = format!("SELECT node, queue, position, caller_number FROM queue_callers WHERE {this}");
    expect(t, &waiting, json!([[t.far.name, queue, 1, ann.number]]))?;
    let _answered = takes(&agent, &call, &ann)?;
    expect(t, &waiting, json!([]))?;
    let calls = format!("SELECT dialled, callee_device, json_array_length(nodes) FROM calls WHERE {this}");
    expect(t, &calls, json!([[number, agent.id, 3]]))?;
    call.hang_up()?;
    let records = format!(
        "SELECT count(DISTINCT node), min({this}) FROM cdr WHERE caller_number = '{}'",
        ann.number
    );
    expect(t, &records, json!([[3, 1]]))
}

fn runaway_queries_cause_no_election_and_block_no_call(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let term = || t.near.node()?.json(&["status"])?["term"].as_u64().context("no term");
    let before = term()?;
    let endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n";
    let start = |_| t.near.node()?.follow(&["sql", "--timeout", "4m", "--map", endless]);
    let runaways = (0..4).map(start).collect::<Result<Vec<_>>>()?;
    let every_worker_is_busy = || {
        let output = t
            .far
            .node()?
            .try_run(&["sql", "--timeout", "1s", "--map", "SELECT 1"])?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(errors.matches("too many SQL queries").count() == 3, "{errors}");
        Ok(())
    };
    eventually(DEADLINE, every_worker_is_busy)?;
    for _ in 0..3 {
        let mut call = ann.connect(&bob.number)?;
        call.rtp().wait_voice(&bob.phone, DEADLINE)?;
        call.hang_up()?;
    }
    eventually(DEADLINE, every_worker_is_busy)?;
    ensure!(term()? == before, "there was an election");
    drop(runaways);
    eventually(DEADLINE, || rows(&t, "SELECT * FROM calls")).map(drop)
}

fn calls_are_recorded_while_provisioning_is_down(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let mut call = ann.connect(&bob.number)?;
    let this = call_of(&t, &ann)?;
    t.far.asterisk.cli("module unload res_ari_asterisk.so")?;
    let live = format!("SELECT live FROM nodes WHERE name = '{}'", t.far.name);
    let recorded = expect(&t, &live, json!([[0]])).and_then(|()| {
        call.hang_up()?;
        let records = format!("SELECT count(DISTINCT node) FROM cdr WHERE {this}");
        expect(&t, &records, json!([[2]]))
    });
    t.far.asterisk.cli("module load res_ari_asterisk.so")?;
    lab.wait_healthy(DEADLINE)?;
    recorded
}

fn a_call_that_ends_while_fed_node_is_down_gets_one_record(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let (ann, bob) = (t.user("ann", t.near, "--name Ö'Hara(&Co)")?, t.user("bob", t.far, "")?);
    // The first call's records arrive as events too.
    ann.connect(&bob.number)?.hang_up()?;
    let mut call = ann.connect(&bob.number)?;
    call.rtp().wait_voice(&bob.phone, DEADLINE)?;
    for host in &mut lab.hosts[..2] {
        host.node_mut()?.kill()?;
    }
    call.hang_up()?;
    no_channels(&[&lab.hosts[0], &lab.hosts[1]])?;
    restore(lab)?;
    let t = Roles::new(lab, 0, 1);
    let calls = format!(
        "SELECT direction, caller_name, dialled, callee_device, disposition, records FROM cdr_calls
         WHERE started > unixepoch() - 600 AND caller_device = '{}'",
        ann.id
    );
    let row = json!(["internal", "Ö'Hara(&Co)", bob.number, bob.id, "ANSWERED", 2]);
    expect(&t, &calls, json!([row, row]))?;
    for host in &lab.hosts[..2] {
        shows(host, "database show fed-cdr", "0 results")?;
    }
    expect(&t, &calls, json!([row, row]))
}

/// Asterisk still has its copy of the record when the handover begins.
fn a_call_that_ends_just_before_its_server_leaves_keeps_its_records(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    ann.connect(&bob.number)?.hang_up()?;
    let calls = format!(
        "SELECT callee_device, call_outcome, records FROM cdr_calls
         WHERE started > unixepoch() - 600 AND caller_device = '{}'",
        ann.id
    );
    let expected = json!([[bob.id, "answered", 2]]);
    expect(&t, &calls, expected.clone())?;
    t.near.node()?.run(&["leave", "--yes"])?;
    let left = format!("SELECT count(*) FROM nodes WHERE name = '{}'", t.near.name);
    expect(&t, &left, json!([[0]]))?;
    expect(&t, &calls, expected)
}

fn records_survive_restarts_and_a_dead_asterisk_is_named(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    wait_for_ami(&t)?;
    let (ann, bob) = (t.user("ann", t.near, "")?, t.user("bob", t.far, "")?);
    let mut call = ann.connect(&bob.number)?;
    let this = call_of(&t, &ann)?;
    lab.hosts[1].node_mut()?.kill()?;
    lab.hosts[1].restart_node()?;
    let t = Roles::new(lab, 0, 1);
    expect(&t, &format!("SELECT legs FROM calls WHERE {this}"), json!([[4]]))?;
    call.hang_up()?;
    let records = format!("SELECT count(DISTINCT node) FROM cdr WHERE {this}");
    expect(&t, &records, json!([[2]]))?;

    lab.hosts[1].asterisk.kill()?;
    let t = Roles::new(lab, 0, 1);
    let output = t.near.node()?.try_run(&["sql", "SELECT device FROM contacts"])?;
    let [found, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    let is_named = errors.contains(&format!("without {}:", t.far.name));
    ensure!(
        output.status.code() == Some(8) && is_named && found.contains(&ann.id),
        "{output:?}"
    );
    expect(&t, &records, json!([[2]]))
}
