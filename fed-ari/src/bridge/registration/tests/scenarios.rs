//! Exact interleavings, as tables of [scripts](super::script).

use super::script::{Case, run_all};

/// Races that occur on real Asterisk under load.
const RACES: &[Case] = &[
    (
        "a contact is not deleted while its refresh is on the way",
        "+a settle wait:11000 1 +b events run wait:3000 0 | replicate +a run",
        "sync a, ask a, read a, bind a",
        "0a",
    ),
    (
        "a contact that a resync deletes before its event arrives is restored",
        "1 +b settle 0 reconnect +a check run wait:300 check run | events run",
        "read a, read a, restore a, read a, bind a",
        "0a",
    ),
    (
        "a listing that a registration overtakes does not unbind it",
        "+a settle | -a list +b events run replicate apply run",
        "read a, read b, bind b, read b",
        "0b",
    ),
    (
        "a contact that is replaced before it is read is never bound",
        "| +a events +b run check run",
        "read a, offer b",
        "0b",
    ),
    (
        "its successor is bound without waiting for an event that is just as late",
        "| +a events +b lose settle",
        "read a, read a, offer b",
        "0b",
    ),
    (
        "contacts that come and go while a read waits for a worker are not read",
        "| +a +b +c +d +e events run",
        "read a, read a, read e, bind e",
        "0e",
    ),
    (
        "an event after the removal does not bring a contact back",
        "+a settle 1 +b settle 0 | ?a settle",
        "read a",
        "1b",
    ),
    (
        "a late response does not recreate a superseded binding",
        "+a events job job 1 replicate +b events run -b events run 0 replicate | settle",
        "read a, expire a, delete a",
        "",
    ),
    (
        "a contact replaced during a resync is not bound over its successor",
        "reconnect | +a +b +a +b events run settle",
        "offer b",
        "0b",
    ),
    (
        "a registration does not wait for a running check",
        "list | +a events run",
        "read a, bind a",
        "0a",
    ),
    (
        "one check does not delete a contact whose event is late",
        "1 +b settle 0 | +a check run events run",
        "sync a, ask a, read a, read a, bind a",
        "0a",
    ),
    (
        "an event that arrives after the phone has moved on loses",
        "+a check run 1 replicate +b events run 0 replicate | events settle",
        "read a, bind a, sync a, ask a, read a, expire a, delete a",
        "1b",
    ),
    (
        "nor does one that is seconds late",
        "+a settle 1 +b settle 0 | wait:2500 check ?a settle",
        "read a",
        "1b",
    ),
    (
        "a replaced contact that a slow listing reports does not displace its successor",
        "+a settle +b settle | wait:30000 check ?a settle",
        "read a",
        "0b",
    ),
    (
        "a contact whose deletion failed does not return when its successor's session lapses",
        "+a settle wait:11000 1 +b events run 0 replicate until:expire fail 1 reconnect 0 replicate | check run",
        "",
        "1b",
    ),
    (
        "a registration that an older one displaced while neither node had a session is bound again",
        "1 +b settle wait:11000 reconnect 0 +a events run wait:11000 reconnect 1 replicate check run 0 replicate | check run",
        "offer a",
        "0a",
    ),
];

const INVARIANTS: &[Case] = &[
    (
        "a found contact waits for the node with a newer binding to return",
        "watermark +a lose reconnect 1 +b events run reconnect 0 replicate | check run wait:290000 check run",
        "",
        "1b",
    ),
    (
        "a found contact is bound if the node with a newer binding stays away",
        "watermark 1 +b settle reconnect 0 +a lose reconnect replicate | check run wait:301000 check run",
        "offer a",
        "0a",
    ),
    (
        "a new registration takes one read and one log entry",
        "| +a qualify settle",
        "read a, bind a",
        "0a",
    ),
    ("a refresh proposes nothing", "+a settle | +a +a settle", "", "0a"),
    (
        "a check that finds no difference proposes nothing",
        "+a settle | check settle",
        "",
        "0a",
    ),
    (
        "a new session confirms its bindings",
        "+a settle | reconnect settle",
        "offer a",
        "0a",
    ),
    (
        "a contact that has gone again is never bound",
        "| +a +b -b events run",
        "read a, read a",
        "",
    ),
    (
        "queued refreshes are coalesced",
        "+a events | +b +b +b +b events run",
        "read a, read b, bind b",
        "0b",
    ),
    (
        "a refresh costs no request once the contact is known to have returned",
        "+a settle -a events run wait:1 +a events run replicate | +a events run",
        "",
        "0a",
    ),
    (
        "an event after a read that a second removal overtakes binds nothing",
        "+a settle -a events run wait:1 +a events work -a events run replicate | ?a events run",
        "read a",
        "",
    ),
    (
        "a lagging replica does not make a registration look like a refresh",
        "+a settle -a events run wait:61000 | +a events run",
        "read a, bind a",
        "0a",
    ),
    (
        "the basis is taken when the event arrives",
        "+a events 1 +c events run 0 replicate | run",
        "sync a, ask a, read a, expire a, delete a",
        "1c",
    ),
    (
        "the second check deletes a contact that had no event",
        "1 +b settle 0 | +a lose check settle",
        "sync a, ask a, read a, sync a, ask a, read a, expire a, delete a, read a",
        "1b",
    ),
    (
        "the watermark dates a contact that had no event",
        "1 +b settle 0 watermark | +a reconnect settle",
        "sync a, ask a, read a, bind a",
        "0a",
    ),
    (
        "an outdated listing does not displace a newer contact",
        "+a list events +b events run replicate run | apply run",
        "read a, read b",
        "0b",
    ),
    (
        "a check does not rebind a superseded contact",
        "+a settle 1 +b events run -b events run 0 | check replicate settle",
        "sync a, read a, expire a, delete a",
        "",
    ),
    (
        "a late removal does not outlast a silent return",
        "+a settle | -a +a check event lose settle",
        "read a",
        "0a",
    ),
    (
        "a surplus contact is deleted and the bound one stays",
        "+a settle | &b reconnect settle",
        "offer a, sync b, read b, sync b, read b, expire b, delete b, read b",
        "0a",
    ),
    (
        "of two unknown contacts the one that expires later stays",
        "| +b wait:3000 &a reconnect settle",
        "offer a, sync b, read b, expire b, delete b, read b",
        "0a",
    ),
    (
        "a refresh before the write cancels the deletion",
        "+a settle 1 +b events run 0 replicate until:read | +a events run",
        "read a, bind a",
        "0a",
    ),
    (
        "a refresh survives a deletion whose response is lost",
        "+a settle 1 +b events run 0 replicate until:expire +a work fail | events settle",
        "sync a, read a, read a, restore a, read a, bind a",
        "0a",
    ),
    (
        "a failed bind is repeated by a check",
        "1 +b settle 0 +a events job | fail settle",
        "sync a, ask a, read a, bind a",
        "0a",
    ),
];

/// Orders that no sequence of events shows. Only the result is compared.
const ORDERS: &[(&str, &str, &str)] = &[
    (
        "a REGISTER with a shorter interval wins against a contact without a date",
        "+a settle watermark stop start settle wait:3000 1 short +b",
        "1b",
    ),
    (
        "a move to a stopped node wins with a shorter interval",
        "1 +b settle wait:45000 0 watermark stop short wait:3000 +a start",
        "0a",
    ),
    (
        "a move survives any number of failed proposals",
        "1 +b settle wait:3000 0 +a events fail:12",
        "0a",
    ),
    (
        "an old refresh does not revive a contact whose successor has unregistered",
        "+a settle wait:20000 +a settle wait:20000 1 +b events run -b events run 0 replicate",
        "",
    ),
    (
        "an event that is dated seconds late loses against a longer lifetime",
        "+a wait:3000 1 +b events run 0 replicate delay",
        "1b",
    ),
    (
        "a later REGISTER wins with a shorter interval",
        "+a settle wait:3000 1 short +b",
        "1b",
    ),
    (
        "after a partition, the later REGISTER wins although its node has restarted",
        "watermark isolate 1 +b settle wait:3000 0 +a events stop start",
        "0a",
    ),
    (
        "after a partition, the earlier REGISTER loses although its rival has restarted",
        "isolate +a events wait:3000 1 +b settle stop start settle 0 heal",
        "1b",
    ),
    (
        "after a partition, the later REGISTER wins although its rival has restarted",
        "isolate 1 +b settle stop start settle wait:3000 0 +a events heal",
        "0a",
    ),
    (
        "after a partition, ages order REGISTERs against an earlier release",
        "isolate 1 released +b settle 0 +a events heal",
        "0a",
    ),
    (
        "a move to a stopped node wins over a REGISTER after its watermark",
        "watermark stop 1 +b settle wait:3000 0 +a start",
        "0a",
    ),
    (
        "a move to a stopped node loses against a later one to a third",
        "1 +b settle 0 watermark stop +a wait:3000 2 +c settle 0 start",
        "2c",
    ),
    (
        "a server that returns long after the phone's previous one takes the phone back",
        "+a settle watermark stop wait:3000 1 +b settle watermark stop 0 start settle wait:600000 1 start",
        "1b",
    ),
    (
        "a phone that visits a stopped node and returns stays where it is",
        "+a settle 1 watermark stop wait:3000 +b wait:3000 0 +a settle 1 start",
        "0a",
    ),
    (
        "the same without refresh events",
        "silent +a settle 1 watermark stop wait:3000 +b wait:3000 0 +a settle 1 start",
        "0a",
    ),
    (
        "a return before the move is applied wins",
        "+a settle wait:20000 1 +b events run 0 +a events wait:20000",
        "0a",
    ),
    (
        "a return during a resync wins",
        "+a settle watermark wait:3000 1 +b events run wait:3000 0 +a reconnect",
        "0a",
    ),
    (
        "a restarted Asterisk's first qualify does not revive a contact",
        "+a qualify settle watermark restart 1 +b events run 0 replicate qualify events",
        "1b",
    ),
    (
        "a qualify after a restart of both does not revive a contact",
        "+a settle watermark restart stop 1 +b settle 0 start qualify events",
        "1b",
    ),
    (
        "a return counts although the phone does not answer a qualify",
        "+a unreachable settle 1 +b events run 0 replicate +a",
        "0a",
    ),
    (
        "a phone that unregisters and registers the contact that is being deleted keeps it",
        "+a settle wait:20000 1 +b events run 0 replicate until:expire -a +a run",
        "0a",
    ),
    (
        "after a restart, a return that is read before its event arrives wins",
        "+a settle qualify settle stop start settle wait:5000 1 +b events run 0 replicate until:read +a job events",
        "0a",
    ),
    (
        "a REGISTER in the millisecond of a deletion is no copy",
        "+a settle stop start settle wait:20000 1 +b events run 0 replicate until:expire freeze +a run thaw",
        "0a",
    ),
    (
        "the same if each event is delivered twice",
        "+a settle copies wait:20000 1 +b events run 0 replicate until:expire freeze +a run thaw",
        "0a",
    ),
    (
        "the copies of a deletion's events are no REGISTER",
        "copies +a qualify settle 1 +b",
        "1b",
    ),
    (
        "an update of the aor does not revive a contact that the phone has left",
        "+a settle 1 +b events run 0 update run events replicate",
        "1b",
    ),
    (
        "an update of the aor waits for a deletion",
        "+a settle 1 +b events run 0 replicate until:expire update",
        "1b",
    ),
    (
        "chan_sip loses a contact that has moved",
        "classic +a settle wait:20000 1 +b",
        "1b",
    ),
    (
        "chan_sip keeps a refresh that is reported before the removal",
        "classic +a settle wait:20000 1 +b events run 0 replicate until:expire +a events run",
        "0a",
    ),
    (
        "a resync finds a move that a reload has left without an event",
        "1 +b settle wait:3000 0 untracked +a wait:10000 tracked check",
        "0a",
    ),
    (
        "a poll finds a move to an untracked aor",
        "1 +b settle 0 untracked poll +a poll",
        "0a",
    ),
    (
        "a poll finds the second of two moves since the previous poll",
        "untracked poll 1 +b events run 0 replicate wait:2000 +a poll",
        "0a",
    ),
    (
        "a poll that missed a contact dates it after a REGISTER that was not bound yet",
        "1 +b events 0 untracked poll 1 run 0 replicate +a poll",
        "0a",
    ),
    (
        "a polled move in the second of a binding that its node has seen wins",
        "untracked poll 1 +b events run 0 replicate +a poll",
        "0a",
    ),
    (
        "a polled move in the next second wins",
        "1 untracked poll 0 wait:600 +b events run 1 replicate wait:200 +a poll",
        "1a",
    ),
    (
        "a move in the second of a polled binding wins",
        "untracked poll +a poll run 1 replicate +b",
        "1b",
    ),
    (
        "the start of tracking does not date a polled contact after such a move",
        "untracked poll +a poll run 1 replicate +b events run 0 wait:500 tracked !a events",
        "1b",
    ),
    (
        "a poll finds the first of two moves since the previous poll",
        "untracked poll +a wait:1000 1 +b events run 0 replicate poll",
        "1b",
    ),
    (
        "a phone returns to an aor that was untracked when its contact was deleted",
        "untracked poll +a poll settle 1 +b settle 0 tracked +a",
        "0a",
    ),
    (
        "a polled contact that Asterisk first reports during its deletion is not restored",
        "untracked poll +a poll settle wait:20000 1 +b events run 0 replicate until:expire tracked !a",
        "1b",
    ),
    (
        "the same if each event is delivered twice",
        "untracked poll +a poll settle wait:20000 1 +b events run 0 replicate until:expire copies !a",
        "1b",
    ),
    (
        "a REGISTER after that report is restored",
        "untracked poll +a poll settle wait:20000 1 +b events run 0 replicate until:expire tracked !a +a",
        "0a",
    ),
    (
        "a REGISTER during the deletion of a polled contact that has been reported is restored",
        "untracked poll +a poll settle wait:5000 tracked !a settle wait:20000 1 +b events run 0 replicate until:expire +a",
        "0a",
    ),
];

#[test]
fn races_seen_under_load_lose_no_registration() {
    run_all(1, RACES);
}

#[test]
fn the_last_register_wins() {
    let cases = ORDERS
        .iter()
        .map(|(name, script, registered)| (*name, *script, "", *registered));
    run_all(1, &Vec::from_iter(cases));
}

#[test]
fn a_lowered_limit_keeps_the_later_contact_after_a_new_session() {
    let script = "+a settle wait:3000 1 +b settle one 0 reconnect";
    run_all(2, &[("a lowered limit", script, "", "1b")]);
}

#[test]
fn invariants_hold() {
    run_all(1, INVARIANTS);
}

#[test]
fn a_device_may_have_several_contacts() {
    run_all(
        2,
        &[
            (
                "a found contact leaves room for a newer binding at a node that has yet to return",
                "+a settle watermark &b lose reconnect 1 +c events run reconnect 0 replicate | check run",
                "offer a, sync b",
                "0b 1c",
            ),
            (
                "a contact that came and went unread is found if the event of its return is lost",
                "| +a events &b -b events &b lose settle",
                "read a, bind a, offer b",
                "0a 0b",
            ),
            (
                "reported and found contacts are bound",
                "reconnect | &a events &b lose settle",
                "offer a, offer b",
                "0a 0b",
            ),
            (
                "an unbind makes room before the next bind",
                "1 +c settle 0 +a settle | -a +b events run",
                "read a, read b, unbind a, bind b",
                "0b 1c",
            ),
        ],
    );
}
