//! The same offices on one hand-configured Asterisk. A sequence that fails here shows a mistake in the model.

use std::fmt::Write as _;
use std::fs;

use anyhow::Result;
use fed_tests::lab::{Host, password_of};

use crate::action::{Party, Target};
use crate::office::{DID_PREFIX, Office, RING_SECONDS};

pub(crate) const ENDPOINT: &str =
    "type=endpoint\nallow=!all,ulaw,alaw\ndirect_media=no\nrtp_symmetric=yes\nsend_pai=yes";

pub(crate) fn configure(host: &Host, offices: &[Office<'_>]) -> Result<()> {
    type Section = fn(&Office<'_>) -> Result<String>;
    let files: [(&str, &str, Section); 4] = [
        ("pjsip.conf", "module reload res_pjsip.so", endpoints),
        ("extensions.conf", "dialplan reload", dialplan),
        ("queues.conf", "queue reload all", queues),
        ("res_parking.conf", "module reload res_parking.so", parking),
    ];
    for (name, reload, section) in files {
        append(
            host,
            name,
            &offices.iter().map(section).collect::<Result<String>>()?,
            reload,
        )?;
    }
    Ok(())
}

pub(crate) fn append(host: &Host, name: &str, text: &str, reload: &str) -> Result<()> {
    let file = host.asterisk.etc().join(name);
    fs::write(&file, fs::read_to_string(&file)? + "\n" + text)?;
    host.asterisk.cli(reload).map(drop)
}

/// The sections of one phone.
pub(crate) fn extension(office: &Office<'_>, id: &str, party: Party, context: &str) -> Result<String> {
    let (password, number, mut text) = (password_of(id), office.number(Target::Person(party)), String::new());
    writeln!(text, "[{id}]\ntype=auth\nusername={id}\npassword={password}")?;
    writeln!(text, "[{id}]\ntype=aor\nmax_contacts=1\nremove_existing=yes")?;
    writeln!(
        text,
        "[{id}]\n{ENDPOINT}\nrewrite_contact=yes\nauth={id}\naors={id}\ncontext={context}"
    )?;
    writeln!(text, "callerid=\"{}\" <{number}>", party.display_name())?;
    Ok(text)
}

fn endpoints(office: &Office<'_>) -> Result<String> {
    let (name, provider, mut text) = (office.id(""), office.provider.address(), String::new());
    let phones = Party::ALL.into_iter().filter(|party| *party != Party::Outsider);
    for (id, party) in phones
        .map(|party| (office.id(party), party))
        .chain([(office.id("watcher"), Party::Ann)])
    {
        let class = if party == Party::Dan { "-barred" } else { "" };
        text += &extension(office, &id, party, &format!("{name}{class}"))?;
    }
    writeln!(text, "[{name}]\ntype=aor\ncontact=sip:{provider}")?;
    writeln!(
        text,
        "[{name}]\ntype=identify\nendpoint={name}\nmatch={}",
        provider.ip()
    )?;
    writeln!(
        text,
        "[{name}]\n{ENDPOINT}\ntransport=transport-udp\naors={name}\ncontext={name}-in"
    )?;
    Ok(text)
}

fn dialplan(office: &Office<'_>) -> Result<String> {
    let (name, number) = (office.id(""), |target| office.number(target));
    let phones = |users: &[Party], separator: &str| {
        let phones = Party::ALL.into_iter().filter(|phone| users.contains(&phone.user()));
        Vec::from_iter(phones.map(|phone| format!("PJSIP/{}{separator}", office.id(phone)))).join("&")
    };
    let dial = |users: &[Party]| format!("Dial({},{RING_SECONDS})", phones(users, ""));
    let mut text = format!("[{name}]\n");
    let mut add = |target, steps: &[&str]| {
        let steps = steps.join("\n same => n,");
        writeln!(text, "exten => {},1,{steps}\n same => n,Hangup()", number(target))
    };
    for user in Party::USERS {
        let mailbox = if user == Party::Dan {
            &["Answer()", "Wait(300)"][..]
        } else {
            &[]
        };
        add(Target::Person(user), &[&[dial(&[user]).as_str()], mailbox].concat())?;
        add(
            Target::Pickup(user),
            &[&format!("PickupChan({},p)", phones(&[user], "-"))],
        )?;
    }
    add(
        Target::Person(Party::Outsider),
        &[&format!("Dial(PJSIP/${{EXTEN}}@{name})")],
    )?;
    add(
        Target::Group,
        &[&format!("Set(__FORWARD_CONTEXT={name}-group)"), &dial(&Party::GROUP)],
    )?;
    add(Target::Park, &[&format!("Park({name})")])?;
    let [one, two] = Target::KEYS.map(|(_, target)| number(target));
    add(
        Target::Menu,
        &[
            "Read(KEY,,1,,,300)",
            &format!("GotoIf($[${{KEY}} = 1]?{one},1:{two},1)"),
        ],
    )?;
    for index in 0..2 {
        add(Target::Queue(index), &["Answer()", &format!("Queue({name}-{index})")])?;
        add(Target::Room(index), &["ConfBridge(${EXTEN})"])?;
        add(Target::Slot(index), &[&format!("ParkedCall({name},${{EXTEN}})")])?;
    }
    for user in Party::USERS {
        writeln!(
            text,
            "exten => {},hint,{}",
            number(Target::Person(user)),
            phones(&[user], "")
        )?;
    }
    for slot in [0, 1].map(|slot| number(Target::Slot(slot))) {
        writeln!(text, "exten => {slot},hint,park:{slot}@{name}-parked")?;
    }
    let dan = number(Target::Person(Party::Dan));
    writeln!(
        text,
        "[{name}-group]\nexten => {dan},1,{}\n same => n,Hangup()\ninclude => {name}",
        dial(&[Party::Dan])
    )?;
    writeln!(text, "[{name}-barred]\nexten => _0.,1,Hangup(21)\ninclude => {name}")?;
    writeln!(
        text,
        "[{name}-in]\nexten => _{DID_PREFIX}XXXX,1,Goto({name},${{EXTEN:4}},1)"
    )?;
    Ok(text)
}

fn queues(office: &Office<'_>) -> Result<String> {
    let (name, agent) = (office.id(""), office.id(Party::AGENT));
    let options = format!("timeout={RING_SECONDS}\nretry=1\nringinuse=no\nmember => PJSIP/{agent}");
    Ok(format!("[{name}-0]\n{options}\n[{name}-1]\n{options}\n"))
}

fn parking(office: &Office<'_>) -> Result<String> {
    let (name, [first, last]) = (office.id(""), [0, 1].map(|slot| office.number(Target::Slot(slot))));
    Ok(format!(
        "[{name}]\ncontext={name}-parked\nparkpos={first}-{last}\nparkingtime={RING_SECONDS}\n"
    ))
}
