//! The feature code that leads straight to a user's mailbox.

use anyhow::{Result, ensure};
use fed_tests::phone::{Call, Incoming};

use crate::runner::{Case, full};
use crate::support::parties::{dialogue, has_message, speak};
use crate::support::{DEADLINE, Roles, User};
use crate::topologies::OFFICE;

pub(crate) fn cases() -> Vec<Case> {
    vec![full(&OFFICE).both(a_caller_reaches_a_mailbox_by_dialling_and_by_transfer)]
}

fn a_caller_reaches_a_mailbox_by_dialling_and_by_transfer(t: &Roles<'_>) -> Result<()> {
    let (ann, reception) = (t.user("ann", t.near, "")?, t.user("reception", t.far, "")?);
    let call_reception = || -> Result<(Call, Incoming)> {
        let (call, incoming) = (ann.connect(&reception.number)?, reception.incoming()?);
        incoming.rtp().wait_voice(&ann.phone, DEADLINE)?;
        Ok((call, incoming))
    };
    let code = |owner: &User| format!("*98{}", owner.number);
    let leave_message = |mut call: Call| speak(&call).and_then(|()| call.hang_up());
    let owner = |stem| t.user(stem, t.third, "--mailbox 1");
    let owners = [owner("dialled")?, owner("blind")?, owner("attended")?];

    let call = ann.connect(&code(&owners[0]))?;
    dialogue(&call, &[("beep", "")])?;
    leave_message(call)?;

    let (call, incoming) = call_reception()?;
    incoming.transfer(&format!("sip:{}@{}", code(&owners[1]), t.far.ip))?;
    dialogue(&call, &[("beep", "")])?;
    leave_message(call)?;

    let (call, incoming) = call_reception()?;
    let mut consultation = reception.connect(&code(&owners[2]))?;
    dialogue(&consultation, &[("beep", "")])?;
    consultation.transfer_to(&incoming)?;
    leave_message(call)?;

    owners.iter().try_for_each(|owner| {
        ensure!(owner.phone.invites() == 0, "the phone of {} rang", owner.id);
        has_message(owner, &ann).map_err(|why| why.context(owner.id.clone()))
    })
}
