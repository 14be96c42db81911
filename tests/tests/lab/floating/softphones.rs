//! Real phones in a takeover.

use std::fs;
use std::io::Write;

use anyhow::{Context, Result, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Baresip, Daemon, Lab, finish, password_of, run};
use fed_tests::phone::Tone;

use super::site::{FLOATING, IP, fixed_phone, let_calls_age};
use crate::support::{DEADLINE, kill_server, no_channels};

pub(super) fn linphone_resumes_silently_and_baresip_is_called_back(lab: &mut Lab) -> Result<()> {
    let (lars, bert) = (fixed_phone(lab, "lars", 1)?, fixed_phone(lab, "bert", 1)?);
    lars.phone.send_tone(Tone(2));
    ["lin", "bea"]
        .into_iter()
        .try_for_each(|id| lab.add_user(0, id, &[]).map(drop))?;
    let home = lab.hosts[1].folder.join("linphone");
    fs::create_dir_all(home.join(".local/share/linphone"))?;
    fs::write(home.join("voice.wav"), Tone(1).wav())?;
    let account = format!(
        "[sip]\ndefault_proxy=0\n[auth_info_0]\nusername=lin\npasswd={}\n\
         [proxy_0]\nreg_proxy=<sip:{IP};transport=udp>\nreg_identity=sip:lin@{IP}\nreg_expires=3600\nreg_sendregister=1\n",
        password_of("lin")
    );
    fs::write(home.join("rc"), account)?;
    run("mkfifo", &[&home.join("commands").to_string_lossy()])?;
    // Without a default route, it considers itself offline.
    let (place, _) = lab.extra_place("linphone", 61)?;
    let gateway = lab.phones_ip().to_string();
    finish(place.command("ip").args(["route", "add", "default", "via", &gateway]))?;
    let mut command = place.command("sh");
    command.args(["-c", "exec linphonec -c rc -d 5 -l debug.log <> commands"]);
    command.current_dir(&home).env_clear();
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
    let baresip = eventually(DEADLINE, || Baresip::registered(lab, "bea", FLOATING, ""))?;
    for id in ["lin", "bea"] {
        eventually(DEADLINE, || lab.hosts[1].expect_located(id, &lab.hosts[0]))?;
    }
    writeln!(commands, "call {}", lars.number)?;
    let (from_linphone, mut to_baresip) = (lars.incoming()?, bert.connect("bea")?);
    baresip.hears()?;
    let heard = || {
        anyhow::Ok(
            fs::read(home.join("heard.wav"))?
                .iter()
                .filter(|byte| **byte != 0)
                .count(),
        )
    };
    let hears_more = |before| {
        eventually(DEADLINE, || {
            (heard()? > before + 4_000).then_some(()).context("silence")
        })
    };
    hears_more(0)?;
    let_calls_age();

    kill_server(lab, 0)?;
    eventually(DEADLINE, || {
        let channels = lab.hosts[1].asterisk.channels()?;
        let is_up = |id| channels.iter().any(|channel| format!("{channel:?}").contains(id));
        ensure!(is_up("PJSIP/lin-") && is_up("PJSIP/bea-"), "{channels:?}");
        Ok(())
    })?;
    hears_more(heard()?).context("Linphone after the takeover")?;
    writeln!(commands, "play voice.wav")?;
    let hears_linphone = || from_linphone.rtp().tones().contains(&Tone(1));
    eventually(DEADLINE, || {
        hears_linphone().then_some(()).context("Linphone is not heard")
    })?;
    writeln!(commands, "terminate")?;
    from_linphone.wait_hang_up(DEADLINE)?;
    baresip.hears().context("baresip after the takeover")?;
    to_baresip.hang_up()?;
    no_channels(&[&lab.hosts[1]])
}
