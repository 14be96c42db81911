//! Debian's `linphonec`, which is given only its URL and the certificate to trust.

use std::fs;
use std::io::Write;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Daemon, Lab, finish, run as run_program};
use fed_tests::phone::Tone;

use super::{certificate, served, url_of};
use crate::drain::{DEADLINE, dns, run, user};

pub(crate) fn linphone_configures_itself_calls_and_follows_a_move(lab: &mut Lab) -> Result<()> {
    served(lab, linphone)
}

fn linphone(lab: &mut Lab) -> Result<()> {
    let callee = user(lab, "lars", 2)?;
    callee.send_tone(Tone(2));
    run(lab, "profile add brief --set aor.minimum_expiration=5")?;
    lab.add_user(0, "lin", &["--profile", "brief", "--name", "Lin & Müller"])?;
    // The usual 60 s would only make the case longer.
    run(
        lab,
        "phone add 02:00:00:00:00:01 --vendor linphone --device lin --set proxy_0.reg_expires=8",
    )?;
    run(lab, "user move lin --to h2")?;
    dns::expect(lab, "lin.user.sip.test A", &["A 10.77.0.12"])?;

    let home = lab.folder().join("linphone");
    fs::create_dir_all(home.join(".local/share/linphone"))?;
    let (url, trusted) = (url_of(lab, "020000000001")?, certificate(lab));
    fs::write(
        home.join("rc"),
        format!("[misc]\nconfig-uri={url}\n[sip]\nroot_ca={}\n", trusted.display()),
    )?;
    fs::write(home.join("resolv.conf"), format!("nameserver {}\n", lab.hosts[0].ip))?;
    fs::write(home.join("voice.wav"), Tone(1).wav())?;
    run_program("mkfifo", &[&home.join("commands").to_string_lossy()])?;
    let script = "mount --bind resolv.conf /etc/resolv.conf && exec linphonec -c rc -d 5 -l debug.log <> commands";
    // Without a default route, it considers itself offline.
    let (place, _) = lab.extra_place("linphone", 61)?;
    finish(
        place
            .command("ip")
            .args(["route", "add", "default", "via", &lab.phones_ip().to_string()]),
    )?;
    let mut command = place.command("unshare");
    command
        .args(["--mount", "sh", "-c", script])
        .current_dir(&home)
        .env_clear();
    command.env("HOME", &home).env("PATH", std::env::var("PATH")?);
    let _process = Daemon::start(
        "linphonec (Debian package linphone-cli)",
        &mut command,
        &home.join("log"),
    )?;
    let mut commands = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(home.join("commands"))?;
    writeln!(commands, "soundcard use files\nrecord heard.wav")?;

    for host in [1, 0] {
        run(lab, &format!("user move lin --to h{} --deadline 30s", host + 1))?;
        eventually(DEADLINE, || lab.hosts[2].expect_located("lin", &lab.hosts[host]))?;
        fs::write(home.join("heard.wav"), "")?;
        writeln!(commands, "call lars")?;
        let call = callee.incoming(DEADLINE).with_context(|| format!("from host {host}"))?;
        let from = call.invite.header("From").unwrap_or_default();
        ensure!(from.contains("Müller"), "{from}");
        eventually(DEADLINE, || {
            let heard = fs::read(home.join("heard.wav"))?;
            ensure!(
                heard.iter().filter(|byte| **byte != 0).count() > 4_000,
                "lin hears nothing"
            );
            Ok(())
        })?;
        writeln!(commands, "play voice.wav")?;
        eventually(DEADLINE, || {
            call.rtp()
                .tones()
                .contains(&Tone(1))
                .then_some(())
                .context("lars hears nothing")
        })?;
        writeln!(commands, "terminate")?;
        call.wait_hang_up(DEADLINE)?;
    }
    run(lab, "phone remove 020000000001 --yes")?;
    for name in ["lin", "lars"] {
        run(lab, &format!("user remove {name} --yes"))?;
    }
    Ok(())
}
