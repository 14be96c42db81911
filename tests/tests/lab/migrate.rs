//! Two stand-alone Asterisks with registered phones follow the manual's two guides for existing servers, into a
//! federation and back. The first also has a mailbox of `app_voicemail` and a queue of `app_queue`.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::{FedNode, Host, Lab, Version, finish};
use fed_tests::phone::{Phone, Transport};
use fed_tests::{both_hear, eventually};
use md5::{Digest, Md5};

use crate::homes::has_stand_in;
use crate::runner::{Case, gate};
use crate::topologies::{EMPTY, Topology};

const PAGES: &str = concat!(
    include_str!("../../../docs/getting-started/existing-servers.md"),
    include_str!("../../../docs/getting-started/importing-servers.md"),
);
const TIMEOUT: Duration = Duration::from_secs(40);
/// What a small stand-alone server with `autoload=no` loads.
const MODULES: &str = "res_pjproject res_sorcery_config res_sorcery_memory res_sorcery_astdb res_pjsip chan_pjsip \
    res_pjsip_session res_pjsip_pubsub res_pjsip_registrar res_pjsip_authenticator_digest res_pjsip_sdp_rtp \
    res_pjsip_endpoint_identifier_user res_rtp_asterisk pbx_config app_dial bridge_simple codec_ulaw \
    res_pjsip_caller_id codec_gsm format_gsm format_wav format_wav_gsm res_adsi app_voicemail app_queue";
const APPLICATIONS: &str = "exten => 500,1,VoiceMail(101@default,s)\nexten => 600,1,Queue(sales)\n";
const PIN: &str = "0717";

/// Two small servers without fed-node.
static STANDALONE: Topology = Topology {
    name: "standalone",
    start,
};

pub(crate) fn cases() -> Vec<Case> {
    vec![
        gate(&STANDALONE)
            .once(unchanged_phones_call_each_other_swap_servers_and_return)
            .consuming(),
        gate(&STANDALONE)
            .once(adopted_phones_call_each_other_swap_servers_and_return)
            .consuming(),
    ]
}

fn start() -> Result<Lab> {
    let digest: String = Md5::digest("201:asterisk:second")
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let mut lab = (EMPTY.start)()?;
    for (version, id, credentials) in [
        (Version::V22, 101, "username=00e0aa\npassword=fir\\;st".to_owned()),
        (
            Version::V16,
            201,
            format!("auth_type=md5\nusername=201\nmd5_cred={digest}"),
        ),
    ] {
        let pjsip = "\u{feff}[global]\ntype=global\nuser_agent=Office\n[udp]\ntype=transport\nbind=0.0.0.0\n\
            [desk](!)\ntype=endpoint\ncontext=office\nallow=!all,ulaw\ndtmf_mode=info\n#include phones.conf\n";
        // The test phone sends its keys by RTP.
        let dtmf = if id == 201 { "dtmf_mode=rfc4733\n" } else { "" };
        let phones = format!(
            "[{id}](desk)\n{dtmf}auth=auth{id}\naors={id}\ncallerid=Desk <{id}>\nmailboxes={id}\n\
             [auth{id}]\ntype=auth\n{credentials}\n\
             [{id}]\ntype=aor\n[{id}](+type=aor)\nmax_contacts=1\n"
        );
        let modules: String = MODULES.split(' ').map(|name| format!("load={name}.so\n")).collect();
        lab.add_control(version, |etc| {
            fs::write(etc.join("pjsip.conf"), pjsip)?;
            fs::write(etc.join("phones.conf"), phones)?;
            fs::write(etc.join("modules.conf"), format!("[modules]\nautoload=no\n{modules}"))?;
            let mut dialplan = format!("[office]\nexten => {id},1,Dial(PJSIP/{id},20)\n");
            if id == 101 {
                dialplan += APPLICATIONS;
                let mailbox = format!("[general]\nformat=wav49|gsm|wav\n[default]\n101 => {PIN},Desk\n");
                fs::write(etc.join("voicemail.conf"), mailbox)?;
                fs::write(etc.join("queues.conf"), "[general]\n[sales]\nmember => PJSIP/101\n")?;
            }
            Ok(fs::write(etc.join("extensions.conf"), dialplan)?)
        })?;
    }
    lab.hosts = std::mem::take(&mut lab.controls);
    Ok(lab)
}

/// The phones, each registered at its own server, and the nodes that will be installed.
fn offices(lab: &Lab) -> Result<([Phone; 2], [FedNode; 2])> {
    let phones = [
        lab.phone("101", "fir;st", Transport::Udp)?,
        lab.phone("201", "second", Transport::Udp)?,
    ];
    phones[0].authenticate_as("00e0aa");
    phones[1].enable_keypad();
    register(lab, &phones, [0, 1])?;
    ensure!(
        phones[0].register(lab.hosts[1].sip()).is_err(),
        "the servers already share users"
    );
    let nodes = [
        lab.hosts[0].prepare_node("pbx1", 0)?,
        lab.hosts[1].prepare_node("pbx2", 0)?,
    ];
    Ok((phones, nodes))
}

fn adopted_phones_call_each_other_swap_servers_and_return(lab: &mut Lab) -> Result<()> {
    let (phones, mut nodes) = offices(lab)?;
    leave_message(&lab.hosts[0], &phones[0])?;
    follow(lab, &mut nodes, "1. Create")?;
    follow(lab, &mut nodes, "2. Adopt")?;
    in_sync(lab, &nodes, &phones, [0, 1])?;
    call_each_other(lab, &phones, [0, 1]).context("without registering again")?;
    let report = String::from_utf8(nodes[0].try_run(&["doctor", "--all"])?.stdout)?;
    ensure!(report.contains("ok    dialplan applications"), "{report}");

    register(lab, &phones, [1, 0])?;
    in_sync(lab, &nodes, &phones, [1, 0])?;
    for (host, phone) in lab.hosts.iter().zip(&phones) {
        eventually(TIMEOUT, || {
            has_stand_in(host, phone.id())?.then_some(()).context("no stand-in")
        })?;
    }
    call_each_other(lab, &phones, [1, 0]).context("after the swap")?;

    follow(lab, &mut nodes, "Leave again")?;
    nodes[0].kill()?;
    let database = lab.hosts[1].asterisk.cli("database show")?;
    ensure!(
        !database.contains("/fed-variables/") && !database.contains("\"fed-node\""),
        "numbers or stand-in contacts remain: {database}"
    );
    phones[1].register(lab.hosts[1].sip())?;
    ensure!(
        phones[0].register(lab.hosts[1].sip()).is_err(),
        "the servers still share users"
    );
    Ok(())
}

fn unchanged_phones_call_each_other_swap_servers_and_return(lab: &mut Lab) -> Result<()> {
    let (phones, mut nodes) = offices(lab)?;
    leave_message(&lab.hosts[0], &phones[0])?;

    follow(lab, &mut nodes, "1. Create")?;
    follow(lab, &mut nodes, "2. Import")?;
    follow(lab, &mut nodes, "3. Cut over")?;
    in_sync(lab, &nodes, &phones, [0, 1])?;
    call_each_other(lab, &phones, [0, 1]).context("without registering again")?;

    follow(lab, &mut nodes, "4. Import")?;
    let dialplan = lab.hosts[0].asterisk.etc().join("extensions.conf");
    fs::write(&dialplan, fs::read_to_string(&dialplan)?.replace(APPLICATIONS, ""))?;
    follow(lab, &mut nodes, "5. Cut over")?;
    in_sync(lab, &nodes, &phones, [0, 1])?;
    the_message_is_heard_elsewhere(lab, &nodes[1], &phones).context("the imported message")?;
    the_queue_rings_its_member(lab, &phones).context("the imported queue")?;

    register(lab, &phones, [1, 0])?;
    in_sync(lab, &nodes, &phones, [1, 0])?;
    call_each_other(lab, &phones, [1, 0]).context("after the swap")?;
    settings_are_kept(lab)?;

    follow(lab, &mut nodes, "Return to")?;
    nodes[0].kill()?;
    ensure!(
        !lab.hosts[1]
            .asterisk
            .cli("module show like res_ari")?
            .contains("res_ari.so")
    );
    register(lab, &phones, [1, 1])?;
    call_each_other(lab, &phones, [1, 1]).context("stand-alone again")?;
    settings_are_kept(lab)
}

/// Runs the shell blocks below a heading, and returns their output.
fn follow(lab: &mut Lab, nodes: &mut [FedNode; 2], heading: &str) -> Result<String> {
    let section = PAGES.split("\n## ").find(|section| section.starts_with(heading));
    let mut output = String::new();
    for block in section.context("no such heading")?.split("<!-- run: ").skip(1) {
        let (place, rest) = block.split_once(" -->\n```sh\n").context("no shell block")?;
        let token = output.split_whitespace().rfind(|word| word.starts_with("fed1j."));
        let script = rest.replace("fed1j.TOKEN", token.unwrap_or_default());
        for (number, (host, node)) in (1..).zip(lab.hosts.iter_mut().zip(&mut *nodes)) {
            if place == "each server" || place == format!("server {number}") {
                for line in script.lines().take_while(|line| *line != "```") {
                    output += &run(host, node, line).with_context(|| format!("{}: {line}", host.name))?;
                }
            }
        }
    }
    Ok(output)
}

fn run(host: &mut Host, node: &mut FedNode, line: &str) -> Result<String> {
    match line {
        "systemctl start fed-node" => node.start().and_then(|()| node.wait_ready(TIMEOUT))?,
        "systemctl stop fed-node" => node.process()?.stop(TIMEOUT).map(drop)?,
        "systemctl restart asterisk" => {
            host.asterisk.process()?.stop(TIMEOUT)?;
            host.restart_asterisk()?;
        }
        _ => {
            let etc = host.asterisk.etc();
            // The lab's Asterisk is not in the PATH, where fed-node would find its version.
            let write = format!("--write --asterisk-version {}", host.asterisk.version().release());
            let line = line
                .replace("fed-node ", &format!("{} ", node.shell()))
                .replace("--write", &write);
            let spool = host.asterisk.spool();
            fs::create_dir_all(spool.join("voicemail"))?;
            let line = line
                .replace("voicemail.conf", "voicemail.conf --spool /var/spool/asterisk/voicemail")
                .replace("/var/spool/asterisk", &spool.to_string_lossy())
                .replace("/etc/asterisk", &etc.to_string_lossy());
            return finish(Command::new("sh").args(["-c", &line]).current_dir(etc));
        }
    }
    Ok(String::new())
}

fn register(lab: &Lab, phones: &[Phone; 2], at: [usize; 2]) -> Result<()> {
    phones
        .iter()
        .zip(at)
        .try_for_each(|(phone, at)| phone.register(lab.hosts[at].sip()).map(drop))
}

fn in_sync(lab: &Lab, nodes: &[FedNode; 2], phones: &[Phone; 2], at: [usize; 2]) -> Result<()> {
    eventually(TIMEOUT, || {
        nodes[0].run(&["drift"])?;
        for (phone, at) in phones.iter().zip(at) {
            lab.hosts[1 - at].expect_all_located([(phone.id(), &lab.hosts[at])])?;
        }
        Ok(())
    })
}

fn call_each_other(lab: &Lab, phones: &[Phone; 2], at: [usize; 2]) -> Result<()> {
    for (caller, callee, at) in [(&phones[0], &phones[1], at[0]), (&phones[1], &phones[0], at[1])] {
        let mut call = caller.call(lab.hosts[at].sip(), callee.id())?;
        call.wait_answer(TIMEOUT)
            .with_context(|| format!("calling {}", callee.id()))?;
        let incoming = callee.incoming(TIMEOUT)?;
        both_hear(&call, caller, &incoming, callee)?;
        call.hang_up()?;
        incoming.wait_hang_up(TIMEOUT)?;
    }
    Ok(())
}

fn leave_message(host: &Host, caller: &Phone) -> Result<()> {
    let mut call = caller.call(host.sip(), "500")?;
    call.wait_answer(TIMEOUT)?;
    let mailbox = host.asterisk.spool().join("voicemail/default/101");
    eventually(TIMEOUT, || {
        let mut sizes = fs::read_dir(mailbox.join("tmp"))?.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        sizes.find(|size| *size > 30_000).context("less than 2 s are recorded")
    })?;
    call.hang_up()?;
    eventually(TIMEOUT, || {
        Ok(fs::metadata(mailbox.join("INBOX/msg0000.txt")).map(drop)?)
    })
}

fn the_message_is_heard_elsewhere(lab: &Lab, node: &FedNode, [owner, listener]: &[Phone; 2]) -> Result<()> {
    let listed = node.json(&["voicemail", "messages", "101"])?;
    ensure!(listed[0]["caller"] == "101" && listed[1].is_null(), "{listed}");
    let lamp = owner.subscribe(lab.hosts[0].sip(), "message-summary", "101")?;
    lamp.wait_for("Voice-Message: 1/0", TIMEOUT)?;
    let mut call = listener.call(lab.hosts[1].sip(), "*97101")?;
    call.wait_answer(TIMEOUT)?;
    eventually(TIMEOUT, || (call.rtp().heard() > 0).then_some(()).context("no prompt"))?;
    call.rtp().press(&format!("{PIN}#"))?;
    // The stock prompts have no labels that would show when the menu takes the key.
    eventually(TIMEOUT, || {
        call.rtp().press("1")?;
        call.rtp().wait_voice(owner, Duration::from_secs(4))
    })?;
    call.hang_up()
}

fn the_queue_rings_its_member(lab: &Lab, [member, caller]: &[Phone; 2]) -> Result<()> {
    let mut call = caller.call(lab.hosts[1].sip(), "600")?;
    call.wait_answer(TIMEOUT)?;
    let incoming = member.incoming(TIMEOUT)?;
    both_hear(&call, caller, &incoming, member)?;
    call.hang_up()?;
    incoming.wait_hang_up(TIMEOUT).map(drop)
}

fn settings_are_kept(lab: &Lab) -> Result<()> {
    for host in &lab.hosts {
        for (command, value) in [
            ("pjsip show settings", ": Office"),
            ("pjsip show endpoint 101", ": info"),
        ] {
            let shown = host.asterisk.cli(command)?;
            ensure!(shown.contains(value), "{}: no {value:?} in {shown}", host.name);
        }
    }
    Ok(())
}
