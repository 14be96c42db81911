//! What the routing cases share: outside lines and assertions on calls.

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab};
use fed_tests::phone::{Behaviour, Call, Incoming};

use crate::support::{DEADLINE, Roles, User, append_config};

/// What a caller hears on an outside line.
pub(crate) const OUTSIDE: &str = "hello-world";

const LINES: &str = "[lines]
exten => _[01]X.,1,Answer()
 same => n,Playback(hello-world)
 same => n,Wait(60)
exten => 8,1,Dial(PJSIP/${PJSIP_HEADER(read,X-Device)},20)
exten => h,1,Set(GLOBAL(ENDED_${CHANNEL:6:-9})=${CALLERID(dnid)})
include => fed-users
";

/// Adds the profile `lines` with a context that has outside lines.
pub(crate) fn add_lines(lab: &Lab) -> Result<()> {
    for host in &lab.hosts {
        append_config(lab, host, "extensions.conf", LINES)?;
        host.asterisk.cli("dialplan reload")?;
    }
    Roles::new(lab, 0, 1)
        .run("profile add lines --set context=lines")
        .map(drop)
}

/// Sends forwards and overflows to the outside lines too.
pub(crate) fn prepare(t: &Roles<'_>) -> Result<()> {
    t.lab.own("outside_context");
    t.run("setting set outside_context lines").map(drop)
}

/// Adds a group, queue or room, and returns its name and number.
pub(crate) fn add(t: &Roles<'_>, kind: &str, flags: &str) -> Result<(String, String)> {
    let (name, number) = (t.name(kind), t.number());
    // A server that has just restarted hosts nothing until it has connected to AMI.
    eventually(DEADLINE, || {
        let nodes = t.run("-o json node list")?;
        ensure!(nodes.matches("\"services\"").count() >= t.members().count(), "{nodes}");
        Ok(())
    })?;
    t.run(&format!("{kind} add {name} --number {number} {flags}"))?;
    known_everywhere(t, &number)?;
    Ok((name, number))
}

/// What the dialplan finds in a number's variable: the global one, or else that in AstDB.
pub(crate) fn number_variable(host: &Host, name: &str) -> Result<String> {
    let (_, body) = host
        .asterisk
        .ari("GET", &format!("/asterisk/variable?variable={name}"))?;
    let global: serde_json::Value = serde_json::from_str(&body)?;
    if let Some(value) = global["value"].as_str().filter(|value| !value.is_empty()) {
        return Ok(value.to_owned());
    }
    let entry = host.asterisk.cli(&format!("database get fed-variables {name}"))?;
    Ok(entry.trim().strip_prefix("Value: ").unwrap_or_default().to_owned())
}

fn known_everywhere(t: &Roles<'_>, number: &str) -> Result<()> {
    t.members().try_for_each(|host| {
        eventually(DEADLINE, || {
            let devices = number_variable(host, &format!("FED_DEVICES_{number}"))?;
            ensure!(devices.contains('&'), "{} does not know {number}", host.name);
            Ok(())
        })
    })
}

/// A user whose phone rings until the case answers it.
pub(crate) fn ringing_user(t: &Roles<'_>, stem: &str, host: &Host) -> Result<User> {
    let user = t.user(stem, host, "")?;
    user.phone.behave(Behaviour::Ring);
    Ok(user)
}

pub(crate) fn hears(user: &User, dialled: &str, prompt: &str) -> Result<()> {
    let mut call = user.connect(dialled)?;
    call.rtp()
        .wait_prompt(prompt, DEADLINE)
        .with_context(|| format!("{} dials {dialled}", user.id))?;
    if prompt == OUTSIDE {
        call.hang_up()
    } else {
        call.wait_hang_up(DEADLINE).map(drop)
    }
}

pub(crate) fn refused(user: &User, dialled: &str, status: u16) -> Result<()> {
    let ended = user
        .call(dialled)?
        .wait_refusal(DEADLINE)
        .with_context(|| format!("{} dials {dialled}", user.id))?;
    ensure!(
        ended.status == status,
        "{} dials {dialled}: {} instead of {status}",
        user.id,
        ended.status
    );
    Ok(())
}

/// Answers the callee's next call, which must be `call`.
pub(crate) fn takes(callee: &User, call: &Call, caller: &User) -> Result<Incoming> {
    let incoming = callee
        .incoming()
        .with_context(|| format!("{} waits for {}", callee.id, caller.id))?;
    let from = incoming.invite.header("From").unwrap_or_default();
    ensure!(
        from.contains(&format!(":{}@", caller.number)),
        "{from} calls instead of {}",
        caller.id
    );
    incoming.answer()?;
    call.rtp().wait_voice(&callee.phone, DEADLINE)?;
    Ok(incoming)
}

/// Waits until a console command prints `text`.
pub(crate) fn shows(host: &Host, command: &str, text: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let output = host.asterisk.cli(command)?;
        ensure!(
            output.contains(text),
            "{command} at {}: no {text:?} in {output}",
            host.name
        );
        Ok(())
    })
}

/// Waits until every running node has added the number to its dialplan.
pub(crate) fn wait_extension(t: &Roles<'_>, number: &str) -> Result<()> {
    for host in t.members() {
        if host.node()?.was_started() {
            shows(
                host,
                &format!("dialplan show {number}@fed-extensions"),
                &format!("'{number}' =>"),
            )?;
        }
    }
    Ok(())
}

/// Waits until the near node's explanation contains `text`.
pub(crate) fn explains(t: &Roles<'_>, caller: &User, dialled: &str, text: &str) -> Result<()> {
    eventually(DEADLINE, || {
        let output = t.run(&format!("route {dialled} --from {} --explain", caller.phone.id()))?;
        ensure!(output.contains(text), "no {text:?} in {output}");
        Ok(())
    })
}
