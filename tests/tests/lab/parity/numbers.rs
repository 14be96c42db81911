//! The context with the users' numbers claims those numbers and no others.

use anyhow::{Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;

use super::office::{DEADLINE, Office};

pub(crate) fn a_mistyped_blind_transfer_keeps_the_call(office: &Office<'_>) -> Result<()> {
    let (ann, cat) = (
        office.baresip("ann", office.near, "")?,
        office.baresip("cat", office.near, "")?,
    );
    // baresip itself hangs up when a transfer is refused.
    let bob = office.scripted("bob", office.far)?;
    ann.dial("1002")?;
    let call = bob.incoming(DEADLINE)?;
    for (number, expected) in [("1099", 404), ("100", 404), ("nobody", 404), ("1003", 200)] {
        ann.hears()?;
        let status = call.transfer(&format!("sip:{number}@{}", office.far.sip()))?;
        ensure!(status == expected, "{status} for a transfer to {number}");
    }
    cat.hears().and_then(|_| ann.hears()).map(drop)
}

pub(crate) fn emergency_and_other_numbers_reach_later_includes(office: &Office<'_>) -> Result<()> {
    let ann = office.baresip("ann", office.near, "")?;
    ann.dial("911")?;
    ann.hears().map(drop)
}

pub(crate) fn a_menu_collects_an_extension_and_runs_its_own_h(office: &Office<'_>) -> Result<()> {
    let (ann, bob) = (
        office.baresip("ann", office.near, "")?,
        office.baresip("bob", office.far, "")?,
    );
    ann.dial("500")?;
    ann.hears()?;
    for digit in ["1", "0", "0", "2"] {
        ann.command("sndcode", digit)?;
        // The pause between two key presses.
        std::thread::sleep(std::time::Duration::from_millis(250));
    }
    bob.hears()?;
    drop(ann);
    eventually(DEADLINE, || {
        ensure!(
            office.near.asterisk.log_lines("left the menu")? == 1,
            "h did not run once"
        );
        Ok(())
    })
}

pub(crate) fn without_fed_node(lab: &mut Lab) -> Result<()> {
    for at in 0..lab.hosts.len() {
        lab.hosts[at].node_mut()?.kill()?;
        let host = &lab.hosts[at];
        let office = Office {
            lab,
            near: host,
            far: host,
        };
        a_mistyped_blind_transfer_keeps_the_call(&office)?;
        emergency_and_other_numbers_reach_later_includes(&office)?;
    }
    Ok(())
}
