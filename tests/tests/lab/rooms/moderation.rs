//! Moderators, and the commands for participants.

use anyhow::{Result, ensure};
use fed_tests::phone::Tone;
use fed_tests::write_private;
use serde_json::json;

use crate::runner::{Case, full};
use crate::support::office::add;
use crate::support::parties::{dialogue, hears_only};
use crate::support::sql::expect;
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![full(&OFFICE).both(participants_wait_for_the_moderator_and_can_be_muted_and_removed)]
}

fn participants_wait_for_the_moderator_and_can_be_muted_and_removed(t: &Roles<'_>) -> Result<()> {
    let users = [
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "")?,
        t.user("chair", t.third, "")?,
    ];
    users
        .iter()
        .enumerate()
        .for_each(|(index, user)| user.phone.send_tone(Tone(index)));
    let pin = t.lab.folder().join(t.name("pin"));
    write_private(&pin, "8150")?;
    let flags = format!(
        "--node {} --max-members 2 --moderator-pin-file {} --wait-for-moderator true",
        t.far.name,
        pin.display()
    );
    let (name, number) = add(t, "room", &flags)?;
    let enter = |user: &User, keys| {
        let call = user.connect(&number)?;
        dialogue(&call, &[("conf-getpin", keys)]).map(|()| call)
    };
    let states =
        format!("SELECT caller_number, moderator, waiting, muted FROM room_members WHERE room = '{name}' ORDER BY 1");
    let [first, second, chair] = users.each_ref().map(|user| &user.number);

    let (mut ann, mut bob) = (enter(&users[0], "#")?, enter(&users[1], "#")?);
    expect(t, &states, json!([[first, 0, 1, 0], [second, 0, 1, 0]]))?;
    hears_only(ann.rtp(), &[])?;
    let mut moderator = enter(&users[2], "8150#")?;
    hears_only(ann.rtp(), &[1, 2])?;
    hears_only(moderator.rtp(), &[0, 1])?;

    t.run(&format!("room mute {name} all"))?;
    expect(
        t,
        &states,
        json!([[first, 0, 0, 1], [second, 0, 0, 1], [chair, 1, 0, 0]]),
    )?;
    hears_only(ann.rtp(), &[2])?;
    t.run(&format!("room unmute {name} {first}"))?;
    hears_only(moderator.rtp(), &[0])?;
    let listed = t.third.node()?.json(&["room", "participants", &name])?;
    ensure!(listed.as_array().is_some_and(|all| all.len() == 3), "{listed}");

    t.run(&format!("room kick {name} {first}"))?;
    ann.wait_hang_up(DEADLINE)?;
    ensure!(
        t.run(&format!("room kick {name} {first}")).is_err(),
        "nobody was left to remove"
    );
    moderator.hang_up()?;
    expect(t, &states, json!([[second, 0, 1, 1]]))?;
    bob.hang_up()
}
