//! Paging and intercom.

use anyhow::{Result, ensure};
use fed_tests::phone::{Behaviour, Incoming, Tone};
use serde_json::json;

use crate::runner::{Case, at_edge, gate};
use crate::support::carrier::{applied, contains, refused};
use crate::support::parties::{hear_each_other, hears_only};
use crate::support::records::numbered;
use crate::support::sql::{expect, rows};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        at_edge().both(a_page_crosses_to_each_server_once_and_skips_busy_phones),
        gate(&OFFICE).both(a_page_crosses_to_each_server_once_and_skips_busy_phones),
        at_edge().both(an_intercom_call_is_an_ordinary_call_that_only_permitted_phones_start),
        gate(&OFFICE).both(an_intercom_call_is_an_ordinary_call_that_only_permitted_phones_start),
    ]
}

fn auto_answered(user: &User) -> Result<Incoming> {
    let call = user.incoming()?;
    for (header, part) in [
        ("Call-Info", ";answer-after=0"),
        ("Alert-Info", ";info=alert-autoanswer"),
        ("Answer-Mode", "Auto"),
    ] {
        contains(call.invite.header(header).unwrap_or_default(), part)?;
    }
    Ok(call)
}

fn a_page_crosses_to_each_server_once_and_skips_busy_phones(t: &Roles<'_>) -> Result<()> {
    let hosts = [t.near, t.near, t.far, t.far, t.far, t.third];
    let users = hosts
        .iter()
        .map(|host| t.user("desk", host, ""))
        .collect::<Result<Vec<_>>>()?;
    users
        .iter()
        .enumerate()
        .for_each(|(index, user)| user.phone.send_tone(Tone(index)));
    let members = String::from_iter(users.iter().map(|user| format!(" --member {}", user.id)));
    let (name, number) = numbered(t, "page-group", &members)?;
    contains(
        &t.run(&format!("route {number} --from {} --explain", users[0].id))?,
        "5, at servers: 3",
    )?;
    let mut busy = users[4].connect(&users[5].number)?;

    for is_two_way in [false, true] {
        t.run(&format!("page-group set {name} --two-way {is_two_way}"))?;
        applied(t)?;
        let mut page = users[0].connect(&number)?;
        let paged = users[1..4].iter().map(auto_answered).collect::<Result<Vec<_>>>()?;
        hears_only(paged[0].rtp(), if is_two_way { &[0, 2, 3] } else { &[0] })?;
        hears_only(paged[2].rtp(), if is_two_way { &[0, 1, 2] } else { &[0] })?;
        hears_only(page.rtp(), if is_two_way { &[1, 2, 3] } else { &[] })?;
        contains(paged[1].invite.header("From").unwrap_or_default(), &users[0].number)?;
        let call = format!("(SELECT call_id FROM channels WHERE device = '{}')", users[0].id);
        let legs = rows(
            t,
            &format!("SELECT count(*) FROM channels WHERE kind = 'node' AND call_id = {call}"),
        )?;
        ensure!(legs == json!([[2]]), "{legs} ends of legs between servers");
        page.hang_up()?;
        paged
            .iter()
            .try_for_each(|call| call.wait_hang_up(DEADLINE).map(drop))?;
        let ids = Vec::from_iter(users[..4].iter().map(|user| format!("'{}'", user.id))).join(",");
        expect(
            t,
            &format!("SELECT name FROM channels WHERE device IN ({ids})"),
            json!([]),
        )?;
    }
    ensure!(
        (users[4].phone.invites(), users[5].phone.invites()) == (0, 1),
        "a busy phone was paged"
    );
    busy.hang_up()
}

fn an_intercom_call_is_an_ordinary_call_that_only_permitted_phones_start(t: &Roles<'_>) -> Result<()> {
    let class = t.name("class");
    t.run(&format!("class add {class} --feature transfer"))?;
    let (ann, bob, cat) = (
        t.user("ann", t.near, "")?,
        t.user("bob", t.far, "--name Bob")?,
        t.user("cat", t.third, &format!("--service-class {class}"))?,
    );
    let code = format!("*80{}", bob.number);
    refused(cat.call(&code)?, 403)?;

    let mut call = ann.connect(&code)?;
    let answered = auto_answered(&bob)?;
    hear_each_other((&ann.phone, call.rtp()), (&bob.phone, answered.rtp()))?;
    let other = t.user("dan", t.near, "")?;
    refused(other.call(&code)?, 486)?;
    answered.transfer(&format!("sip:{}@{}", cat.number, t.far.ip))?;
    let transferred = cat.incoming()?;
    ensure!(
        transferred.invite.header("Call-Info").is_none(),
        "the transferred call would be answered by itself"
    );
    hear_each_other((&ann.phone, call.rtp()), (&cat.phone, transferred.rtp()))?;
    transferred.hang_up()?;
    call.wait_hang_up(DEADLINE)?;

    other
        .phone
        .behave(Behaviour::Redirect(cat.number.clone().leak(), other.server));
    refused(ann.call(&format!("*80{}", other.number))?, 486)?;
    ensure!(cat.phone.invites() == 1, "a phone's forward was followed");
    Ok(())
}
