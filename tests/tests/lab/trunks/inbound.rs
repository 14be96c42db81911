//! Inbound routes.

use anyhow::{Context, Result};
use fed_tests::lab::{Lab, run};

use crate::runner::{Case, gate};
use crate::support::carrier::{Public, contains, did, refused};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&OFFICE)
            .once(a_did_reaches_each_kind_of_destination_within_its_hours)
            .owning("sales help board block"),
    ]
}

fn a_did_reaches_each_kind_of_destination_within_its_hours(lab: &mut Lab) -> Result<()> {
    let t = &Roles::new(lab, 0, 1);
    let (public, ann) = (Public::new(lab)?, t.user("ann", t.third, "")?);
    let (id, [group, queue, room]) = (&ann.id, [(); 3].map(|()| t.number()));
    t.run(&format!("voicemail add {id}"))?;
    t.run(&format!("group add sales --number {group} --member {id}"))?;
    t.run(&format!("queue add help --number {queue} --member {id}"))?;
    t.run(&format!("room add board --number {room}"))?;
    t.run("inbound-route add block --did 1666XXX --to 2XXX")?;
    // Open from this hour for two hours, on a clock that is nine hours ahead of UTC.
    let hour = run("date", &["-u", "+%H"])?.trim().parse::<u32>()? + 9;
    let hours = format!(
        "--to {id} --hours mon-sun/{}:00-{}:00 --time-zone",
        hour % 24,
        (hour + 2) % 24
    );
    let open = did(t, &format!("{hours} Asia/Tokyo"))?;
    let closed = did(t, &format!("{hours} Europe/London --closed-to mailbox:{id}"))?;
    let unattended = did(t, &format!("{hours} Europe/London"))?;
    contains(
        &t.run(&format!("route {closed} --explain"))?,
        "which is closed: the call goes to the mailbox",
    )?;

    let block = |number: &str| format!("1666{}", &number[1..]);
    for (did, host) in [(open, "h1"), (block(&group), "h2"), (block(&queue), "h1")] {
        public.reaches(&format!("PJSIP/{did}@{host}"), &ann)?;
    }
    for (did, prompt) in [(block(&room), "conf-onlyperson"), (closed, "vm-intro")] {
        let mut call = public.dial(&format!("PJSIP/{did}@h2"))?;
        call.wait_answer(DEADLINE).context(prompt)?;
        call.rtp().wait_prompt(prompt, DEADLINE)?;
        call.hang_up()?;
    }
    refused(public.dial(&format!("PJSIP/{unattended}@h1"))?, 480)?;
    refused(public.dial("PJSIP/1666999@h1")?, 404)
}
