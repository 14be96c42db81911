//! Two stand-alone Asterisks with registered phones follow `docs/existing-servers.md`, into a federation and back.

use std::fs;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fed_tests::lab::cases::{self, Case};
use fed_tests::lab::{FedNode, Host, Lab, Version, finish};
use fed_tests::phone::{Phone, Transport};
use fed_tests::{both_hear, eventually};
use md5::{Digest, Md5};

const PAGE: &str = include_str!("../../docs/existing-servers.md");
const TIMEOUT: Duration = Duration::from_secs(40);
/// What a small stand-alone server with `autoload=no` loads.
const MODULES: &str = "res_pjproject res_sorcery_config res_sorcery_memory res_sorcery_astdb res_pjsip chan_pjsip \
    res_pjsip_session res_pjsip_pubsub res_pjsip_registrar res_pjsip_authenticator_digest res_pjsip_sdp_rtp \
    res_pjsip_endpoint_identifier_user res_rtp_asterisk pbx_config app_dial bridge_simple codec_ulaw";

fn main() -> ExitCode {
    let name = "unchanged_phones_call_each_other_swap_servers_and_return";
    cases::main(start, &[Case { name, body: migrate }])
}

fn start() -> Result<Lab> {
    let digest: String = Md5::digest("201:asterisk:second")
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let mut lab = Lab::start(&[])?;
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
        let phones = format!(
            "[{id}](desk)\nauth=auth{id}\naors={id}\ncallerid=Desk <{id}>\n[auth{id}]\ntype=auth\n{credentials}\n\
             [{id}]\ntype=aor\n[{id}](+type=aor)\nmax_contacts=1\n"
        );
        let modules: String = MODULES.split(' ').map(|name| format!("load={name}.so\n")).collect();
        lab.add_control(version, |etc| {
            fs::write(etc.join("pjsip.conf"), pjsip)?;
            fs::write(etc.join("phones.conf"), phones)?;
            fs::write(etc.join("modules.conf"), format!("[modules]\nautoload=no\n{modules}"))?;
            let dialplan = format!("[office]\nexten => {id},1,Dial(PJSIP/{id},20)\n");
            Ok(fs::write(etc.join("extensions.conf"), dialplan)?)
        })?;
    }
    lab.hosts = std::mem::take(&mut lab.controls);
    Ok(lab)
}

fn migrate(lab: &mut Lab) -> Result<()> {
    let phones = [
        lab.phone("101", "fir;st", Transport::Udp)?,
        lab.phone("201", "second", Transport::Udp)?,
    ];
    phones[0].authenticate_as("00e0aa");
    register(lab, &phones, [0, 1])?;
    ensure!(
        phones[0].register(lab.hosts[1].sip()).is_err(),
        "the servers already share users"
    );
    let mut nodes = [
        lab.hosts[0].prepare_node("pbx1", 0)?,
        lab.hosts[1].prepare_node("pbx2", 0)?,
    ];

    follow(lab, &mut nodes, "1. Create")?;
    disable(&follow(lab, &mut nodes, "2. Import")?)?;
    follow(lab, &mut nodes, "3. Cut over")?;
    in_sync(lab, &nodes, &phones, [0, 1])?;
    call_each_other(lab, &phones, [0, 1]).context("without registering again")?;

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
    let section = PAGE.split("\n## ").find(|section| section.starts_with(heading));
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
        "systemctl stop fed-node" => node.kill()?,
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
            let line = line.replace("/etc/asterisk", &etc.to_string_lossy());
            return finish(Command::new("sh").args(["-c", &line]).current_dir(etc));
        }
    }
    Ok(String::new())
}

/// Comments out the sections that the imports list.
fn disable(output: &str) -> Result<()> {
    let listed = output
        .lines()
        .filter_map(|line| line.trim().split_once(": [")?.0.rsplit_once(':'));
    ensure!(
        listed.clone().count() == 16,
        "four sections in each import and dry run: {output}"
    );
    for (file, start) in listed {
        let (start, mut inside, mut text) = (start.parse::<u32>()?, false, String::new());
        for (number, line) in (1..).zip(fs::read_to_string(file)?.lines()) {
            inside = number == start || (inside && !line.starts_with('['));
            text += &format!("{}{line}\n", if inside { ";" } else { "" });
        }
        fs::write(file, text)?;
    }
    Ok(())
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
