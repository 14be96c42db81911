//! Services for `chan_sip` phones, on the server without ARI and beside PJSIP.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Lab;
use fed_tests::phone::Behaviour;

use super::support::{BOTH, DEADLINE, MODERN, OLD, User, applied, run};

/// `ann` and `cat` use `chan_sip` at one server, and `bob` PJSIP at another.
struct Office<'a> {
    lab: &'a Lab,
    /// The first three digits of its numbers.
    block: &'a str,
    ann: User,
    bob: User,
    cat: User,
}

/// Runs `case` at both kinds of server, each with its own block of numbers.
fn at_both(lab: &Lab, blocks: [&str; 2], case: fn(&Office<'_>) -> Result<()>) -> Result<()> {
    for (host, block) in [OLD, BOTH].into_iter().zip(blocks) {
        lab.own(block);
        let id = |digit: u8| &*format!("{block}{digit}").leak();
        let office = Office {
            lab,
            block,
            ann: User::on_chan_sip(lab, id(1), host)?,
            bob: User::at(lab, id(2), MODERN, "")?,
            cat: User::on_chan_sip(lab, id(3), host)?,
        };
        let host = &lab.hosts[host];
        case(&office).with_context(|| format!("at {}", host.name))?;
        let errors = host.asterisk.log_lines("not registered")? + host.asterisk.log_lines("syntax error")?;
        ensure!(
            errors == 0,
            "the translated dialplan of {} has {errors} errors",
            host.name
        );
    }
    Ok(())
}

impl Office<'_> {
    /// In `text`, `%` stands for the block.
    fn number(&self, text: &str) -> String {
        text.replace('%', self.block)
    }

    fn run(&self, line: &str) -> Result<String> {
        let printed = run(self.lab, &self.number(line))?;
        applied(self.lab).map(|()| printed)
    }
}

pub(crate) fn rooms_queues_codes_and_mailboxes(lab: &mut Lab) -> Result<()> {
    at_both(lab, ["230", "231"], |office| {
        let Office { ann, bob, cat, .. } = office;
        office.run("room add hall% --number %0")?;
        office.run("queue add desk% --number %9 --member %1")?;
        office.run("voicemail add %2")?;
        let hall = office.number("%0");
        let room = (ann.connect(&hall)?, bob.connect(&hall)?);
        room.0.rtp().wait_voice(&bob.phone, DEADLINE)?;
        drop(room);
        cat.connect(&office.number("%9"))?
            .rtp()
            .wait_voice(&ann.phone, DEADLINE)?;

        cat.phone.behave(Behaviour::Ring);
        let mut ringing = ann.call(cat.id)?;
        ringing.wait_ringing(DEADLINE)?;
        let pickup = bob.connect(&office.number("**%3"))?;
        ringing.wait_answer(DEADLINE)?;
        pickup.rtp().wait_voice(&ann.phone, DEADLINE)?;
        drop((ringing, pickup));

        cat.connect("*78")?.wait_hang_up(DEADLINE)?;
        bob.is_refused(cat.id, 486)?;

        bob.phone.behave(Behaviour::Refuse(486));
        let mut message = ann.connect(bob.id)?;
        message.rtp().wait_prompt("beep", DEADLINE)?;
        let enough = message.rtp().sent() + 100;
        eventually(DEADLINE, || {
            ensure!(message.rtp().sent() > enough, "still speaking");
            Ok(())
        })?;
        message.hang_up()?;
        eventually(DEADLINE, || {
            let messages = office.run("voicemail messages %2")?;
            ensure!(messages.contains(ann.id), "{messages}");
            Ok(())
        })
    })
}

pub(crate) fn groups_forwards_and_lamps(lab: &mut Lab) -> Result<()> {
    at_both(lab, ["232", "233"], |office| {
        let Office { ann, bob, cat, .. } = office;
        office.run("group add all% --number %0 --member %2 --member %3")?;
        let lamp = bob.phone.subscribe(bob.server, "dialog", cat.id)?;
        bob.phone.behave(Behaviour::Ring);
        let mut call = ann.connect(&office.number("%0"))?;
        call.rtp().wait_voice(&cat.phone, DEADLINE)?;
        lamp.wait_for("<state>confirmed", DEADLINE)?;
        call.hang_up()?;
        lamp.wait_for("<state>terminated", DEADLINE)?;

        bob.phone.behave(Behaviour::Answer);
        cat.phone.behave(Behaviour::Refuse(486));
        office.run("user set %3 --forward-busy %2")?;
        ann.connect(cat.id)?.rtp().wait_voice(&bob.phone, DEADLINE)
    })
}

pub(crate) fn parking(lab: &mut Lab) -> Result<()> {
    at_both(lab, ["234", "235"], |office| {
        let (Office { ann, bob, cat, .. }, slot) = (office, office.number("%8"));
        office.run("parking-lot add lot% --first %8 --last %9 --member %1")?;
        let lamp = bob.phone.subscribe(bob.server, "dialog", &slot)?;
        for user in [ann, bob] {
            eventually(DEADLINE, || user.connect(&slot))?
                .rtp()
                .wait_prompt("pbx-invalidpark", DEADLINE)?;
        }
        for retriever in [bob, ann] {
            let mut call = cat.connect(ann.id)?;
            let incoming = ann.rung_by(cat.id)?;
            incoming.rtp().wait_voice(&cat.phone, DEADLINE)?;
            incoming.transfer(&format!("sip:{slot}@{}", ann.server))?;
            lamp.wait_for("<state>confirmed", DEADLINE)?;
            let retrieved = retriever.connect(&slot)?;
            retrieved.rtp().wait_voice(&cat.phone, DEADLINE)?;
            call.hang_up()?;
            lamp.wait_for("<state>terminated", DEADLINE)?;
        }
        Ok(())
    })
}
