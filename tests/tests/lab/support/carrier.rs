//! The providers: a plain Asterisk, whose one phone stands for the public network, and scripted ones.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{Host, Lab, Namespace, Version};
use fed_tests::phone::{Call, Phone, Transport};
use fed_tests::{eventually, write_private};

use crate::support::{DEADLINE, Roles, User};

pub(crate) const PASSWORD: &str = "canary-of-the-trunk";

/// A call that it receives rings the phone, with `ACCOUNT NUMBER CALLER` as the caller's name.
const DIALPLAN: &str = "[from-pbx]
exten => _[0-9+].,1,Set(CALLERID(name)=${ACCOUNT} ${EXTEN} ${CALLERID(num)})
 same => n,Dial(PJSIP/static4)
[customer]
exten => _[0-9+].,1,Set(CALLERID(num)=15550199)
 same => n,Dial(${PJSIP_HEADER(read,X-Dial)})
 same => n,Hangup()
";

fn configure(etc: &Path) -> Result<()> {
    let endpoint = |name: &str| {
        format!(
            "[{name}]\ntype=endpoint\ncontext=from-pbx\ntransport=transport-udp\nallow=ulaw\ndirect_media=no\n\
             trust_id_inbound=yes\nset_var=ACCOUNT={name}\naors={name}"
        )
    };
    let mut pjsip = fs::read_to_string(etc.join("pjsip.conf"))?
        .replace("type=global\n", "type=global\nendpoint_identifier_order=username,ip\n");
    let mut iax = "[general]\nallow=!all,ulaw\nautokill=yes\n".to_owned();
    for name in ["shared", "sip-h1", "sip-h2", "sos-h1", "sos-h2"] {
        writeln!(
            pjsip,
            "{}\nauth={name}\n[{name}]\ntype=aor\nmax_contacts=1\nremove_existing=yes",
            endpoint(name)
        )?;
        writeln!(pjsip, "[{name}]\ntype=auth\nusername={name}\npassword={PASSWORD}")?;
    }
    for host in 1..=3 {
        let (name, ip) = (format!("h{host}"), format!("10.77.0.1{host}"));
        writeln!(pjsip, "{}\n[{name}]\ntype=aor\ncontact=sip:{ip}", endpoint(&name))?;
        writeln!(pjsip, "[{name}]\ntype=identify\nendpoint={name}\nmatch={ip}")?;
        writeln!(
            iax,
            "[iax-{name}]\ntype=friend\nhost=dynamic\nusername=iax-{name}\nauth=md5\nsecret={PASSWORD}"
        )?;
        writeln!(iax, "context=from-pbx\nsetvar=ACCOUNT=iax-{name}")?;
    }
    fs::write(etc.join("pjsip.conf"), pjsip)?;
    fs::write(etc.join("iax.conf"), iax)?;
    Ok(fs::write(etc.join("extensions.conf"), DIALPLAN)?)
}

/// Adds the providers `sip` and `iax`, and the trunks `h1` and `h2`, which authenticate by address.
pub(crate) fn connect(mut lab: Lab) -> Result<Lab> {
    lab.add_control(Version::V22, configure)?;
    let (t, ip) = (Roles::new(&lab, 0, 1), lab.controls[0].ip);
    t.run("feature-codes add default")?;
    t.run(&format!("provider add sip --host {ip} --transport transport-udp"))?;
    t.run(&format!("provider add iax --host {ip} --protocol iax2"))?;
    for host in [1, if t.far.setup.edge { 3 } else { 2 }] {
        t.run(&format!(
            "trunk add h{host} --provider sip --node h{host} --caller-id 1555010{host}"
        ))?;
    }
    eventually(DEADLINE, || t.run("class add national --deny 0XXXX900."))?;
    Ok(lab)
}

/// The flag that gives this password.
pub(crate) fn password(t: &Roles<'_>, password: &str) -> Result<String> {
    let file = t.lab.folder().join(t.name("password"));
    write_private(&file, password)?;
    Ok(format!("--password-file {}", file.display()))
}

/// Waits until `status` shows the trunk in this state, and returns the node.
pub(crate) fn reaches(t: &Roles<'_>, trunk: &str, state: &str) -> Result<String> {
    // On a busy machine, chan_iax2 can show "Request Sent" instead of the result until its refresh, after 50 s.
    eventually(3 * DEADLINE, || {
        let trunks = t.near.node()?.json(&["status"])?["trunks"].take();
        let row = trunks
            .as_array()
            .into_iter()
            .flatten()
            .find(|row| row["trunk"] == trunk && row["state"] == state);
        let node = row.and_then(|row| row["node"].as_str());
        Ok(node
            .with_context(|| format!("{trunk} is not {state}: {trunks}"))?
            .to_owned())
    })
}

pub(crate) fn contains(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "no {part:?} in {text}");
    Ok(())
}

/// Waits until a global variable contains `part`.
pub(crate) fn has_global(host: &Host, name: &str, part: &str) -> Result<()> {
    eventually(DEADLINE, || {
        contains(
            &host
                .asterisk
                .ari("GET", &format!("/asterisk/variable?variable={name}"))?
                .1,
            part,
        )
    })
}

/// Adds an outbound route, and returns its name, which is also the prefix that it strips.
pub(crate) fn route(t: &Roles<'_>, flags: &str) -> Result<String> {
    let prefix = format!("0{}", t.number());
    t.run(&format!(
        "outbound-route add {prefix} --pattern {prefix}. --strip 5 {flags}"
    ))?;
    t.lab
        .hosts
        .iter()
        .try_for_each(|host| has_global(host, "FED_OUTBOUND", &prefix))?;
    Ok(prefix)
}

/// Adds an inbound route, and returns its name, which is also its DID.
pub(crate) fn did(t: &Roles<'_>, flags: &str) -> Result<String> {
    let did = format!("1555{}", t.number());
    t.run(&format!("inbound-route add {did} --did +{did} {flags}"))?;
    applied(t)?;
    Ok(did)
}

/// Waits until every replica has all changes, by a linearizable read at each.
pub(crate) fn applied(t: &Roles<'_>) -> Result<()> {
    t.members()
        .try_for_each(|host| host.node()?.run(&["provider", "show", "sip"]).map(drop))
}

pub(crate) fn refused(mut call: Call, status: u16) -> Result<()> {
    let ended = call
        .wait_refusal(DEADLINE)
        .with_context(|| format!("expected {status}"))?;
    ensure!(ended.status == status, "{} instead of {status}", ended.status);
    Ok(())
}

/// Checks that `callee` answers and both hear each other, and hangs up. Returns the `From` that the callee saw.
pub(crate) fn talk(mut call: Call, caller: &Phone, callee: &Phone) -> Result<String> {
    call.wait_answer(DEADLINE)
        .with_context(|| format!("{} calls {}", caller.id(), callee.id()))?;
    let incoming = callee.incoming(DEADLINE)?;
    call.rtp().wait_voice(callee, DEADLINE)?;
    incoming.rtp().wait_voice(caller, DEADLINE)?;
    call.hang_up()?;
    incoming.wait_hang_up(DEADLINE)?;
    Ok(incoming.invite.header("From").unwrap_or_default().to_owned())
}

/// The phone at the plain Asterisk.
pub(crate) struct Public(User);

impl Public {
    pub(crate) fn new(lab: &Lab) -> Result<Self> {
        let (phone, server) = (lab.phone_of("static4", Transport::Udp)?, lab.controls[0].sip());
        phone.register(server)?;
        Ok(Self(User {
            id: String::new(),
            number: String::new(),
            phone,
            server,
        }))
    }

    pub(crate) fn phone(&self) -> &Phone {
        &self.0.phone
    }

    /// Makes the provider dial this.
    pub(crate) fn dial(&self, dial_string: &str) -> Result<Call> {
        self.0.phone.call_with(self.0.server, "100", &[("X-Dial", dial_string)])
    }

    pub(crate) fn reaches(&self, dial_string: &str, callee: &User) -> Result<()> {
        let from = talk(self.dial(dial_string)?, &self.0.phone, &callee.phone).context(dial_string.to_owned())?;
        contains(&from, "15550199")
    }

    /// Checks that the provider receives the call as `ACCOUNT NUMBER CALLER`.
    pub(crate) fn receives(&self, call: Call, caller: &Phone, expected: &str) -> Result<()> {
        contains(
            &talk(call, caller, &self.0.phone).context(expected.to_owned())?,
            expected,
        )
    }
}

/// A test phone as a provider, for responses and requests that Asterisk does not send.
pub(crate) struct Scripted {
    pub(crate) phone: Phone,
    pub(crate) trunk: String,
    _place: Namespace,
}

impl Scripted {
    /// With a trunk at `hosts`.
    pub(crate) fn new(t: &Roles<'_>, hosts: &[&Host], flags: &str) -> Result<Self> {
        Self::named(t, "s", hosts, flags)
    }

    pub(crate) fn named(t: &Roles<'_>, stem: &str, hosts: &[&Host], flags: &str) -> Result<Self> {
        let trunk = t.name(stem);
        let (place, ip) = t.lab.extra_place(&t.name("s"), t.lab.free_octet())?;
        let phone = Phone::new(&place, ip, &trunk, "none", Transport::Udp)?;
        let nodes: Vec<_> = hosts.iter().map(|host| format!("--node {}", host.name)).collect();
        let port = phone.address().port();
        t.run(&format!(
            "provider add {trunk} --host {ip} --port {port} --transport transport-udp --qualify 0"
        ))?;
        t.run(&format!(
            "trunk add {trunk} --provider {trunk} {} {flags}",
            nodes.join(" ")
        ))?;
        hosts
            .iter()
            .try_for_each(|host| has_global(host, "FED_LINES", &format!(r#"Identify\",\"{trunk}\""#)))?;
        Ok(Self {
            phone,
            trunk,
            _place: place,
        })
    }
}
