//! One PBX in each style of dialplan. Its own calls are the same before joining, after adopting, and after each remedy
//! that `adopt` prints. The other site is the stand-in for FreePBX.

mod checks;

use std::fs;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::Version::{V16, V22};
use fed_tests::lab::{Host, Lab, Setup, Version, fed_node_binary, password_of};
use fed_tests::phone::{Leg, LegState};
use rusqlite::Connection;

use super::site::{Site, has_stand_in, pbx, phone, reaches, restart, run};
use crate::support::carrier::contains;
use crate::support::parties::hear_each_other;
use crate::support::{DEADLINE, User, no_channels};
use crate::topologies::Topology;

/// The PBX under test is the second host.
pub(super) static ON_22: Topology = Topology {
    name: "styles on 22",
    start: || start([V16, V22]),
};
pub(super) static ON_16: Topology = Topology {
    name: "styles on 16",
    start: || start([V22, V16]),
};

struct Style {
    name: &'static str,
    dialplan: &'static str,
    /// Three phones: each name with further lines of its endpoint.
    phones: [(&'static str, &'static str); 3],
    /// Further sections of `pjsip.conf`, which continue its global one.
    pjsip: &'static str,
    /// What the first phone dials, with what happens.
    calls: &'static [(&'static str, &'static str)],
    /// Parts of the dry run.
    says: &'static [&'static str],
    /// The options that answer the questions of `adopt`, and how many stay open.
    answers: &'static str,
    open: usize,
    /// The numbers of the first two phones.
    numbers: [&'static str; 2],
    /// The digit of the site whose carrier gets a visitor's 911.
    emergency: usize,
    more: fn(&mut Office<'_>) -> Result<()>,
}

const PLAIN: Style = Style {
    name: "",
    dialplan: include_str!("plain.conf"),
    phones: [("201", ""), ("202", ""), ("203", "")],
    pjsip: "",
    calls: &[("202", "202 rings"), ("911", "carrier gets 911")],
    says: &[],
    answers: "",
    open: 0,
    numbers: ["201", "202"],
    emergency: 2,
    more: |_| Ok(()),
};

const NAMED: [(&str, &str); 3] = [("hall", ""), ("desk", "callerid=Desk <202>"), ("away", "")];

static STYLES: &[Style] = &[
    Style {
        name: "variables",
        dialplan: include_str!("variables.conf"),
        phones: NAMED,
        calls: &[("202", "desk rings"), ("110", "desk rings"), ("911", "invalid")],
        says: &[
            "no emergency route was found",
            "question: away is not adopted",
            "110 is not published, because 110 is an emergency number in the setting emergency_numbers and at h1",
        ],
        answers: "--extension away=none --extension carrier=none",
        emergency: 1,
        more: checks::a_group_with_an_emergency_number,
        ..PLAIN
    },
    Style {
        name: "goto",
        dialplan: include_str!("goto.conf"),
        phones: [("201", "subscribe_context=lamps"), ("202", ""), ("203", "")],
        calls: &[
            ("202", "202 rings"),
            ("102", "hello-world"),
            ("911", "carrier gets 911"),
        ],
        says: &[
            "911 (traced): a visitor's call leaves on PJSIP/911@carrier (outside,s,2)",
            "102 of h1 cannot be dialled here, because this dialplan has 102 in inner: give h1 a --prefix",
        ],
        more: checks::lamps_and_a_prefix,
        ..PLAIN
    },
    Style {
        name: "database",
        dialplan: include_str!("database.conf"),
        phones: [("hall", ""), ("desk", ""), ("away", "")],
        calls: &[("+493002", "desk rings"), ("0911", "carrier gets 911")],
        says: &["0911 (traced): a visitor's call leaves on PJSIP/911@carrier"],
        answers: "--extension away=none",
        numbers: ["+493001", "+493002"],
        ..PLAIN
    },
    Style {
        name: "lua",
        dialplan: "",
        phones: [
            ("hall", "context=lua"),
            ("desk", "context=lua\ncallerid=Desk <202>"),
            ("away", "context=lua"),
        ],
        calls: &[
            ("202", "desk rings"),
            ("911", "carrier gets 911"),
            ("5550123", "carrier gets 5550123"),
        ],
        says: &[
            "question: hall is not adopted",
            "an emergency number here? the trace stops at the switch Lua in lua",
            "question: does this dialplan need",
        ],
        answers: "--extension hall=201,away=none,carrier=none --emergency 911 --no-emergency 112,000,110,999 --elsewhere XXX,*XXX",
        more: checks::wrong_answers_change_nothing,
        ..PLAIN
    },
    Style {
        name: "realtime",
        dialplan: include_str!("realtime.conf"),
        calls: &[
            ("202", "202 rings"),
            ("102", "hello-world"),
            ("911", "carrier gets 911"),
        ],
        says: &["question: does this dialplan need 102 of the other servers? the trace stops at the switch Realtime"],
        open: 1,
        more: checks::a_new_row_wins,
        ..PLAIN
    },
    Style {
        name: "contexts",
        dialplan: include_str!("contexts.conf"),
        phones: [("201", ""), ("202", "context=agents"), ("away", "context=workshop")],
        says: &["extensions: 3"],
        answers: "--context office",
        more: checks::every_context_and_the_callers_steps,
        ..PLAIN
    },
    Style {
        name: "caller ID",
        dialplan: include_str!("caller_id.conf"),
        calls: &[
            ("202", "202 rings"),
            ("911", "carrier gets 911"),
            ("999", "hello-world"),
        ],
        says: &[
            "its route is only for the caller IDs _2XX; add one for any caller ID",
            "question: is 999 an emergency number",
        ],
        answers: "--emergency 999",
        emergency: 1,
        more: checks::a_route_for_any_caller,
        ..PLAIN
    },
    Style {
        name: "rights",
        dialplan: include_str!("rights.conf"),
        phones: [
            ("201", "set_var=_LINE=carrier"),
            ("202", "set_var=_LINE=carrier"),
            ("203", "set_var=_LINE=carrier"),
        ],
        says: &["911 (traced): a visitor's call leaves on PJSIP/911@carrier"],
        answers: "--extension carrier=none",
        more: checks::barred_phones_and_a_call_back,
        ..PLAIN
    },
    Style {
        name: "guards",
        pjsip: "default_realm=own\n[lan]\ntype=acl\ndeny=0.0.0.0/0\npermit=127.0.0.0/8,10.77.0.0/25,10.77.0.200\n",
        says: &["the global ACL holds for these phones at every server"],
        more: checks::the_acl_holds_everywhere,
        ..PLAIN
    },
    Style {
        name: "old trunk",
        dialplan: include_str!("old_trunk.conf"),
        pjsip: "[old]\ntype=endpoint\ncontext=office\nallow=ulaw\naors=old\ndirect_media=no\n[old]\ntype=aor\n\
                contact=sip:10.77.0.11\n[old]\ntype=identify\nendpoint=old\nmatch=10.77.0.11\n",
        calls: &[("202", "202 rings"), ("101", "101 rings"), ("911", "carrier gets 911")],
        says: &[
            "trunks: carrier, old",
            "the route _1XX in office leads to h1 over the trunk old, and goes on carrying 101",
        ],
        more: checks::the_old_route_can_go,
        ..PLAIN
    },
];

/// The other end of the old trunk, with a route in the way of FreePBX.
const OLD_TRUNK: [(&str, &str); 2] = [
    (
        "pjsip_custom.conf",
        "[old]\ntype=endpoint\ncontext=from-internal\nallow=ulaw\naors=old\ndirect_media=no\n[old]\ntype=aor\n\
         contact=sip:10.77.0.12\n[old]\ntype=identify\nendpoint=old\nmatch=10.77.0.12\n",
    ),
    (
        "extensions_custom.conf",
        "[from-internal-additional-custom]\nexten => _8XXX,1,Dial(PJSIP/${EXTEN:1}@old)\n",
    ),
];

fn execute(host: &Host, statements: &str) -> Result<()> {
    Ok(Connection::open(host.asterisk.spool().join("own.db"))?.execute_batch(statements)?)
}

fn start(versions: [Version; 2]) -> Result<Lab> {
    let lab = Lab::start_configured(&versions.map(Setup::labelled), |lab| {
        (0..2).try_for_each(|at| pbx(at).write(&lab.hosts[at]))?;
        for (file, text) in OLD_TRUNK {
            fs::write(lab.hosts[0].asterisk.etc().join(file), text)?;
        }
        let (host, etc) = (&lab.hosts[1], lab.hosts[1].asterisk.etc());
        for (file, text) in [
            (
                "modules.conf",
                &*fs::read_to_string(etc.join("modules.conf"))?.replace("noload => pbx_lua.so\n", ""),
            ),
            ("extensions.lua", include_str!("office.lua")),
            ("extconfig.conf", "[settings]\nown_extensions => sqlite3,own\n"),
            (
                "res_config_sqlite3.conf",
                "[own]\ndbfile=/var/spool/asterisk/own.db\nbatch=0\n",
            ),
        ] {
            fs::write(etc.join(file), text)?;
        }
        execute(
            host,
            "CREATE TABLE own_extensions (context, exten, priority, app, appdata);
             INSERT INTO own_extensions VALUES ('office', '_2XX', '1', 'Dial', 'PJSIP/${EXTEN}'),
                 ('office', '102', '1', 'Playback', 'hello-world');",
        )?;
        host.asterisk.account().give(&host.asterisk.spool().join("own.db"))
    })?;
    for entry in ["+493001 PJSIP/hall", "+493002 PJSIP/desk"] {
        lab.hosts[1].asterisk.cli(&format!("database put phone {entry}"))?;
    }
    pbx(0).apply(&lab.hosts[0]).map(|()| lab)
}

/// The PBX under test with its first two phones and its carrier, and the other site.
struct Office<'a> {
    lab: &'a Lab,
    style: &'a Style,
    first: User,
    second: User,
    carrier: User,
    other: &'a mut Site,
}

impl<'a> Office<'a> {
    fn open(lab: &'a Lab, style: &'a Style, other: &'a mut Site) -> Result<Self> {
        let mut text = format!(
            "[udp]\ntype=transport\nprotocol=udp\nbind=0.0.0.0:5060\n[global]\ntype=global\n{}",
            style.pjsip
        );
        for (name, more) in style.phones.into_iter().chain([("carrier", "context=from-carrier")]) {
            let context = if more.contains("context=") && !more.contains("_context=") {
                ""
            } else {
                "context=office"
            };
            text += &format!(
                "[{name}]\ntype=endpoint\n{context}\n{more}\nallow=ulaw\nauth={name}\naors={name}\ndirect_media=no\n\
                 [{name}]\ntype=auth\nusername={name}\npassword={}\n[{name}]\ntype=aor\nmax_contacts=1\nremove_existing=yes\n",
                password_of(name)
            );
        }
        fs::write(lab.hosts[1].asterisk.etc().join("pjsip_additional.conf"), text)?;
        load(&lab.hosts[1], style.dialplan)?;
        let registered = |name: &str| phone(lab, name, &password_of(name), 1);
        Ok(Self {
            lab,
            style,
            first: registered(style.phones[0].0)?,
            second: registered(style.phones[1].0)?,
            carrier: registered("carrier")?,
            other,
        })
    }

    fn host(&self) -> &'a Host {
        &self.lab.hosts[1]
    }

    /// What a caller experiences: who answers, with audio both ways, or else the prompt, or the end.
    fn outcome(&self, caller: &User, dialled: &str) -> Result<String> {
        let site = &*self.other;
        let parties = [
            &self.first,
            &self.second,
            &self.carrier,
            &site.first,
            &site.second,
            &site.carrier,
        ];
        let before = parties.map(|party| party.phone.invites());
        let mut call = Leg::Placed(caller.call(dialled)?.into());
        let (rung, heard) = eventually(DEADLINE, || {
            let (state, heard) = (call.poll()?, call.rtp().prompts());
            let rung = (0..parties.len()).find(|at| parties[*at].phone.invites() > before[*at]);
            let is_over = state == LegState::Ended || state == LegState::Up && rung.is_some();
            ensure!(is_over, "{} dials {dialled}: {state:?}, {heard:?}", caller.id);
            Ok((rung, heard))
        })?;
        let Some(at) = rung else {
            return Ok(heard.into_iter().next().unwrap_or("refused".to_owned()));
        };
        let (party, incoming) = (parties[at], parties[at].incoming()?);
        hear_each_other((&caller.phone, call.rtp()), (&party.phone, incoming.rtp()))?;
        call.end()?;
        incoming.wait_hang_up(DEADLINE)?;
        let to = incoming.invite.header("To").and_then(|to| to.split([':', '@']).nth(1));
        Ok(match at {
            2 => format!("carrier gets {}", to.unwrap_or_default()),
            5 => format!("the other carrier gets {}", to.unwrap_or_default()),
            _ => format!("{} rings", party.id),
        })
    }

    fn expect(&self, caller: &User, dialled: &str, expected: &str) -> Result<()> {
        let outcome = self.outcome(caller, dialled)?;
        ensure!(
            outcome == expected,
            "{} dials {dialled}: {outcome} instead of {expected}",
            caller.id
        );
        Ok(())
    }

    fn own_calls(&self) -> Result<()> {
        let mut calls = self.style.calls.iter();
        calls.try_for_each(|(dialled, expected)| self.expect(&self.first, dialled, expected))
    }

    /// Registers a phone at a host, and waits until every server knows.
    fn roam(lab: &Lab, user: &mut User, (home, host): (usize, usize)) -> Result<()> {
        lab.register(&user.phone, host)?;
        user.server = lab.hosts[host].sip();
        eventually(DEADLINE, || {
            ensure!(
                has_stand_in(&lab.hosts[home], &user.id)? == (host != home),
                "{} at {host}",
                user.id
            );
            Ok(())
        })
    }

    /// Runs a check while the other site's first phone is here.
    fn with_visitor(&mut self, check: impl Fn(&Self, &User) -> Result<()>) -> Result<()> {
        Self::roam(self.lab, &mut self.other.first, (0, 1))?;
        check(self, &self.other.first)?;
        Self::roam(self.lab, &mut self.other.first, (0, 0))
    }

    /// Runs a check while the first phone is at the other site.
    fn with_phone_away(&mut self, check: impl Fn(&Self) -> Result<()>) -> Result<()> {
        Self::roam(self.lab, &mut self.first, (1, 0))?;
        check(self)?;
        Self::roam(self.lab, &mut self.first, (1, 1))
    }

    /// Also waits until the other site has this one's numbers.
    fn adopt(&self, options: &str) -> Result<String> {
        let report = run(self.host(), &format!("adopt {options}"))?;
        run(&self.lab.hosts[0], "adopt").map(|_| report)
    }

    fn joined(&mut self) -> Result<()> {
        let (style, plan) = (self.style, run(self.host(), "adopt --dry-run")?);
        style.says.iter().try_for_each(|part| contains(&plan, part))?;
        let report = self.adopt(style.answers)?;
        ensure!(report.matches("\nquestion:").count() == style.open, "{report}");
        self.own_calls().context("after adopting")?;
        let ([own, colleague], other) = (style.numbers, &self.other.first);
        reaches(other, colleague, &self.second, &other.id).context("from the other site")?;
        reaches(&self.first, &other.id, other, own).context("to the other site")?;
        let carrier = ["the other carrier gets 911", "carrier gets 911"][style.emergency - 1];
        self.with_visitor(|office, visitor| office.expect(visitor, "911", carrier))?;
        (style.more)(self)?;
        no_channels(&Vec::from_iter(&self.lab.hosts))?;
        self.adopt("--undo").map(drop)
    }
}

fn load(host: &Host, dialplan: &str) -> Result<()> {
    fs::write(host.asterisk.etc().join("extensions_additional.conf"), dialplan)?;
    [
        "module reload res_pjsip.so",
        "module reload res_pjsip_acl.so",
        "dialplan reload",
    ]
    .into_iter()
    .try_for_each(|command| host.asterisk.cli(command).map(drop))
}

pub(super) fn a_pbx_of_any_style_keeps_its_own_calls_and_gains_the_others(lab: &mut Lab) -> Result<()> {
    let mut other = Site::at(lab, 0)?;
    for style in STYLES {
        let office = Office::open(lab, style, &mut other)?;
        office
            .own_calls()
            .with_context(|| format!("{}, before joining", style.name))?;
    }
    lab.federate(&fed_node_binary()?)?;
    restart(lab)?;
    lab.wait_healthy(2 * DEADLINE)?;
    run(&lab.hosts[0], "adopt")?;
    for style in STYLES {
        Office::open(lab, style, &mut other)?.joined().context(style.name)?;
    }
    Ok(())
}
