//! A plain Asterisk as an IAX2 phone. It answers every call with an echo.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Lab, password_of};

use super::support::{BOTH, DEADLINE, MODERN, OLD, User, evicted, fails_with, knows_emergency, located, run, words};

pub(crate) fn configure(etc: &Path) -> Result<()> {
    let modules = "res_crypto res_timing_timerfd chan_iax2 pbx_config app_echo res_clioriginate codec_ulaw".split(' ');
    let modules: String = modules.map(|module| format!("load={module}.so\n")).collect();
    fs::write(etc.join("modules.conf"), format!("[modules]\nautoload=no\n{modules}"))?;
    // The packaged file enables encryption, which no reload turns off. Encrypted calls between two Asterisks sometimes
    // lose their audio (Asterisk issue 457).
    fs::write(etc.join("iax.conf"), "[general]\n")?;
    let dialplan = "[phone]\nexten => _[0-9s]!,1,Answer()\n same => n,Echo()\n";
    Ok(fs::write(etc.join("extensions.conf"), dialplan)?)
}

/// The phone as one device at one server.
struct Account<'a> {
    lab: &'a Lab,
    login: String,
}

impl<'a> Account<'a> {
    fn register(lab: &'a Lab, id: &str, password: &str, host: usize) -> Result<Self> {
        let (phone, login) = (
            &lab.controls[0].asterisk,
            format!("{id}:{password}@{}", lab.hosts[host].ip),
        );
        let user = |name| format!("[{name}]\ntype=user\nsecret={password}\ncontext=phone\n");
        let text = format!(
            "[general]\nallow=!all,ulaw\nregister => {login}\n{}{}",
            user(id),
            user("line")
        );
        lab.own("iax.conf");
        fs::write(phone.etc().join("iax.conf"), text)?;
        phone.cli("iax2 reload")?;
        Ok(Self { lab, login })
    }

    fn dial(&self, number: &str) -> Result<()> {
        let command = format!("channel originate IAX2/{}/{number} application Echo", self.login);
        self.lab.controls[0].asterisk.cli(&command).map(drop)
    }

    /// The same Asterisk is the provider, so the call returns to it.
    fn reaches_provider(&self, number: &str) -> Result<()> {
        let phone = &self.lab.controls[0].asterisk;
        let is_connected = |expected: bool| {
            eventually(DEADLINE, || {
                let channels = phone.cli("core show channels concise")?;
                ensure!(
                    channels.contains(&format!("!phone!{number}!2!Up!")) == expected,
                    "{number}: {channels}"
                );
                Ok(())
            })
        };
        phone.cli("channel request hangup all")?;
        is_connected(false)?;
        self.dial(number)?;
        is_connected(true)?;
        phone.cli("channel request hangup all").map(drop)
    }

    /// `chan_iax2` sets the state "Request Sent" after it has sent the request, which can overwrite the result until the
    /// next refresh. A reload registers again.
    fn wait_until(&self, state: &str) -> Result<()> {
        let phone = &self.lab.controls[0].asterisk;
        let file = phone.etc().join("iax.conf");
        eventually(DEADLINE, || {
            let reached = eventually(DEADLINE / 5, || {
                let registry = phone.cli("iax2 show registry")?;
                ensure!(registry.contains(state), "not {state}: {registry}");
                Ok(())
            });
            if reached.is_err() {
                fs::write(&file, fs::read_to_string(&file)? + "\n")?;
                phone.cli("iax2 reload")?;
            }
            reached
        })
    }
}

pub(crate) fn a_phone_registers_calls_and_moves(lab: &mut Lab) -> Result<()> {
    lab.add_user(
        OLD,
        "fax-1",
        &words("--number 2100 --technology iax2 --service-class local"),
    )?;
    let users = [User::at(lab, "2101", MODERN, "")?, User::at(lab, "2102", OLD, "")?];
    for (host, other) in [(MODERN, OLD), (OLD, MODERN)] {
        let account = Account::register(lab, "fax-1", &password_of("fax-1"), host)?;
        located(lab, "fax-1", Some(&lab.hosts[host]))?;
        evicted(&lab.hosts[other], "fax-1")?;
        // This drops the peer from Asterisk's cache.
        run(lab, &format!("user set fax-1 --name Fax{host}"))?;
        for user in &users {
            user.hears_echo("2100")?;
            account.dial(user.id)?;
            let call = user.rung_by("2100")?;
            call.rtp().wait_voice(&user.phone, DEADLINE)?;
            call.hang_up()?;
        }
        account.dial("2999")?;
        eventually(DEADLINE, || {
            ensure!(
                lab.hosts[host].node()?.said()?.contains("bars 2999"),
                "the class did not apply"
            );
            Ok(())
        })?;
    }
    Account::register(lab, "fax-1", &password_of("fax-1"), MODERN)?;
    evicted(&lab.hosts[OLD], "fax-1")?;
    users[1].hears_echo("2100")
}

pub(crate) fn a_phone_needs_its_current_password(lab: &mut Lab) -> Result<()> {
    let node = lab.hosts[OLD].node()?;
    let set = |password| node.run_with_input(&words("device set ata --technology iax2 --password-stdin"), password);
    lab.add_user(OLD, "ata", &[])?;
    fails_with(run(lab, "device set ata --technology iax2"), "needs the password")?;
    fails_with(set("a;b"), "semicolons")?;
    set("first-canary")?;
    Account::register(lab, "ata", "first-canary", OLD)?.wait_until("Registered")?;
    set("second-canary")?;
    Account::register(lab, "ata", "first-canary", OLD)?.wait_until("Rejected")?;
    Account::register(lab, "ata", "second-canary", OLD)?.wait_until("Registered")?;
    let printed = run(lab, "iax2-secret show ata")? + run(lab, "audit list")?.as_str() + node.said()?.as_str();
    ensure!(!printed.contains("-canary"), "{printed}");
    let mut grep = std::process::Command::new("grep");
    let found = grep.args(["-rl", "second-canary"]).arg(node.data_dir()).output()?;
    ensure!(found.stdout.is_empty(), "the password is not sealed: {found:?}");

    // The command reports the resulting fault too, which is not what this checks.
    node.try_run(&words("iax2-secret remove ata --yes"))?;
    located(lab, "ata", None)?;
    eventually(DEADLINE, || {
        let status = String::from_utf8(node.try_run(&words("status -o json"))?.stdout)?;
        ensure!(status.contains("device set ata --password-stdin"), "{status}");
        Ok(())
    })?;
    run(lab, "user remove ata --yes").map(drop)
}

pub(crate) fn old_drivers_use_the_trunk_of_another_server(lab: &mut Lab) -> Result<()> {
    lab.add_user(MODERN, "door", &words("--number 2120 --technology iax2"))?;
    let (ann, password) = (User::at(lab, "2121", OLD, "")?, password_of("door"));
    let door = Account::register(lab, "door", &password, MODERN)?;
    door.wait_until("Registered")?;
    run(
        lab,
        &format!("provider add carrier --protocol iax2 --host {}", lab.controls[0].ip),
    )?;
    let file = lab.folder().join("trunk-password");
    fs::write(&file, password)?;
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600))?;
    run(
        lab,
        &format!(
            "trunk add main --provider carrier --node h1 --username line --password-file {}",
            file.display()
        ),
    )?;
    run(lab, "outbound-route add all --pattern 0Z. --pattern 112 --trunk main")?;
    // The trunk has reloaded chan_iax2, which must not cost the device its registration.
    for number in ["030123", "112", "2120"] {
        eventually(DEADLINE, || ann.hears_echo(number))?;
    }
    let bob = User::on_chan_sip(lab, "2122", BOTH)?;
    knows_emergency(&lab.hosts[BOTH], "112")?;
    for number in ["040123", "112"] {
        bob.hears_echo(number)?;
        door.reaches_provider(number)?;
    }

    let old = &mut lab.hosts[OLD];
    old.node_mut()?.kill()?;
    // AstDB is committed once a second, and at an orderly stop.
    old.asterisk.process()?.stop(DEADLINE)?;
    old.restart_asterisk()?;
    let called = ann.phone.register(ann.server).and_then(|_| ann.hears_echo("112"));
    old.restart_node()?;
    lab.wait_healthy(DEADLINE)?;
    called.context("after a restart without fed-node")
}
