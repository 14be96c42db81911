//! Queues.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::lab::cases::Case;

use crate::office::{OUTSIDE, add, hears, prepare, ringing_user, shows, takes};
use crate::support::{DEADLINE, Roles, cases, kill_server};

pub(crate) const CASES: &[Case] = cases![both callers_at_different_servers_wait_in_one_order];
pub(crate) const DESTRUCTIVE: &[Case] = cases![once callers_keep_their_order_when_the_owner_dies];

fn callers_at_different_servers_wait_in_one_order(t: &Roles<'_>) -> Result<()> {
    prepare(t)?;
    let (ann, bob, agent) = (
        t.user("ann", t.near, "--profile lines")?,
        t.user("bob", t.far, "--profile lines")?,
        ringing_user(t, "agent", t.near)?,
    );
    let flags = format!(
        "--member {} --node {} --max-callers 2 --overflow 030123",
        agent.id, t.far.name
    );
    let (name, number) = add(t, "queue", &flags)?;
    let status = |text| shows(t.far, &format!("queue show fed-{name}"), text);
    hears(&agent, "*47", "activated")?;
    status("(paused")?;
    let mut first = ann.connect(&number)?;
    status("has 1 calls")?;
    let mut second = bob.connect(&number)?;
    status("has 2 calls")?;
    hears(&ann, &number, OUTSIDE)?;

    // This recreates the queue in Asterisk, with its callers.
    t.run(&format!("queue set {name} --strategy in-order"))?;
    status("has 2 calls (max 2) in 'linear'")?;
    ensure!(agent.phone.invites() == 0, "a paused member rang");
    hears(&agent, "*48", "de-activated")?;
    takes(&agent, &first, &ann)?.hang_up()?;
    first.wait_hang_up(DEADLINE)?;
    takes(&agent, &second, &bob)?;
    second.hang_up()?;
    // The h extension of the callers' own context runs.
    for (host, caller) in [(t.near, &ann), (t.far, &bob)] {
        shows(host, "dialplan show globals", &format!("ENDED_{}={number}", caller.id))?;
    }

    hears(&agent, &format!("*46{number}"), "agent-loggedoff")?;
    hears(&bob, &number, OUTSIDE)?;
    hears(&ann, "*45", "pbx-invalid")?;
    t.run(&format!("queue set {name} --max-wait 2"))?;
    hears(&agent, "*45", "agent-loginok")?;
    hears(&ann, &number, OUTSIDE)?;
    t.run(&format!("queue remove {name} --yes"))?;
    status("No such queue")
}

fn callers_keep_their_order_when_the_owner_dies(lab: &mut Lab) -> Result<()> {
    let t = Roles::new(lab, 0, 1);
    let (ann, bob, agent) = (
        t.user("ann", t.far, "")?,
        t.user("bob", t.near, "")?,
        ringing_user(&t, "agent", t.far)?,
    );
    let (name, number) = add(
        &t,
        "queue",
        &format!("--member {} --node {} --ring-timeout 60", agent.id, t.third.name),
    )?;
    let status = format!("queue show fed-{name}");
    let mut first = ann.connect(&number)?;
    let ringing = agent.incoming()?;
    // Paused, so that both callers are at the next owner before the member is free.
    t.run(&format!("user-options add {} --paused", agent.id))?;
    let mut second = bob.connect(&number)?;
    shows(t.third, &status, "has 2 calls")?;

    kill_server(lab, 2)?;
    ringing.wait_cancel(DEADLINE)?;
    let t = Roles::new(lab, 0, 1);
    eventually(DEADLINE, || {
        let both = t.near.asterisk.cli(&status)? + &t.far.asterisk.cli(&status)?;
        ensure!(both.contains("has 2 calls"), "{both}");
        t.run(&format!("user-options set {} --paused false", agent.id))
    })?;
    takes(&agent, &first, &ann)?;
    first.hang_up()?;
    takes(&agent, &second, &bob)?;
    second.hang_up()
}
