//! An attended transfer by a phone that has changed servers between its two calls.

use anyhow::Result;

use crate::pickup::talk;
use crate::runner::{Case, at_edge, full};
use crate::support::{DEADLINE, Roles};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        full(&OFFICE).both(a_phone_transfers_after_a_move),
        at_edge().both(a_phone_transfers_after_a_move),
    ]
}

fn a_phone_transfers_after_a_move(t: &Roles<'_>) -> Result<()> {
    let (ann, mut bob) = (t.user("ann", t.third, "")?, t.user("bob", t.near, "")?);
    let cat = t.user("cat", t.third, "")?;
    let (mut first, transferee) = (bob.connect(&ann.number)?, ann.incoming()?);
    t.register(&mut bob, t.far)?;
    let (mut target, second) = (cat.connect(&bob.number)?, bob.incoming()?);
    talk((&cat, target.rtp()), (&bob, second.rtp()))?;

    first.transfer_to(&second)?;
    talk((&ann, transferee.rtp()), (&cat, target.rtp()))?;
    target.hang_up()?;
    transferee.wait_hang_up(DEADLINE).map(drop)
}
