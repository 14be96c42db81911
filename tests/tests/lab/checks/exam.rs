//! Plants one real misconfiguration after another. `doctor` or `check calls` must name each, and neither may name it
//! while it is absent.

use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use fed_tests::eventually;
use fed_tests::lab::{Host, Lab, Setup, Version, finish};
use fed_tests::phone::Transport;

use super::{is_green, outcome};
use crate::support::DEADLINE;
use crate::topologies::Topology;

pub(super) static EXAM: Topology = Topology {
    name: "exam",
    start: || Lab::start_federated(&[Version::V22, Version::V16].map(Setup::labelled)),
};

/// A name, the host, the steps that plant it and that repair it, and the cause that must be named.
///
/// Steps are separated by ` | `. Each is `drop` and an nftables expression, `accept`, `rx` and a command of Asterisk,
/// `fed` and one of fed-node, or a shell command. That runs in Asterisk's folder, with `$DATA` for the data folder.
type Fault = (&'static str, usize, &'static str, &'static str, &'static str);

const RELOAD_PJSIP: &str = "mv etc/saved etc/pjsip.conf | rx module reload res_pjsip.so";

const LOSE_INCLUDE: &str = "cp -p etc/extensions.conf etc/saved | sed -i '0,/^include => fed-users/{//d}' etc/extensions.conf | rx dialplan reload";
const RELOAD_DIALPLAN: &str = "mv etc/saved etc/extensions.conf | rx dialplan reload";
const SUSPEND_BRIDGES: &str = "rx bridge technology suspend simple_bridge | rx bridge technology suspend softmix";
const RESUME_BRIDGES: &str = "rx bridge technology unsuspend simple_bridge | rx bridge technology unsuspend softmix";

#[rustfmt::skip]
const OF_CALLS: &[Fault] = &[
    ("RTP is blocked towards Asterisk 16", 1, "drop udp dport 10000-20000", "accept", "RTP from h1 does not reach h2"),
    ("RTP is blocked towards Asterisk 22", 0, "drop udp dport 10000-20000", "accept", "RTP from h2 does not reach h1"),
    ("SIP is blocked one way", 1, "drop ip saddr 10.77.0.11 udp dport 5060", "accept", "h2 does not respond to SIP from h1"),
    ("a firewall drops RFC 4733 events", 0, "drop udp dport 10000-20000 udp length 24", "accept", "keys are lost"),
    ("a wrong NAT address for media", 0,
        "cp -p etc/pjsip.conf etc/saved | sed -i '/^.transport-udp.$/a external_media_address=10.77.0.99' etc/pjsip.conf | rx module reload res_pjsip.so",
        RELOAD_PJSIP, "h1 asks for audio at 10.77.0.99"),
    ("a wrong NAT address for signalling", 0,
        "cp -p etc/pjsip.conf etc/saved | sed -i '/^.transport-udp.$/a external_signaling_address=10.77.0.99' etc/pjsip.conf | rx module reload res_pjsip.so",
        RELOAD_PJSIP, "h1 names sip:10.77.0.99"),
    ("an ACL denies a server", 0,
        "cp -p etc/pjsip.conf etc/saved | printf '[wall]\\ntype=acl\\ndeny=10.77.0.12\\n' >>etc/pjsip.conf | rx module reload res_pjsip.so",
        RELOAD_PJSIP, "h1 does not accept the address from which h2 calls"),
    ("a prompt is missing", 1, "mv prompts/vm-intro.ulaw .", "mv vm-intro.ulaw prompts", "at h2, Asterisk cannot play 1 stock prompt(s): vm-intro"),
    ("the digits are unreadable", 0, "chmod 0 prompts/digits", "chmod 755 prompts/digits", "stock prompt(s): digits/0"),
    ("WAV files have no module", 0, "rx module unload format_wav.so", "rx module load format_wav.so", "load format_wav.so"),
    ("Asterisk cannot enter the sounds", 1, "chmod g-x $DATA-realtime/sounds", "chmod g+x $DATA-realtime/sounds", "at h2, Asterisk cannot play the sounds in"),
    ("fed-node cannot write sounds", 0, "chmod u-w $DATA-realtime/sounds", "chmod u+w $DATA-realtime/sounds", "at h1, fed-node cannot write sounds"),
    ("queues have no module", 1, "rx module unload app_queue.so", "rx module load app_queue.so", "at h2, app_queue.so is not running"),
    ("the file of queues is read-only", 0, "chmod a-w etc/fed-queues.conf", "chmod u+w etc/fed-queues.conf", "at h1, Asterisk cannot write fed-queues.conf"),
    ("queues.conf was replaced", 1, "mv etc/queues.conf etc/saved | echo [general] >etc/queues.conf", "mv etc/saved etc/queues.conf", "at h2, Asterisk does not load fed-queues.conf"),
    ("the spool is read-only", 0, "chmod a-w spool/recording/fed", "chmod u+w spool/recording/fed", "at h1, Asterisk cannot record into"),
    ("the spool has a lost+found", 1, "mkdir -m 700 spool/recording/lost+found", "rmdir spool/recording/lost+found", "at h2, Asterisk cannot list"),
    ("recording has no module", 0, "rx module unload app_record.so", "rx module load app_record.so", "at h1, app_record.so is not running"),
    ("ARI has no recordings", 1, "rx module unload res_ari_recordings.so", "rx module load res_ari_recordings.so", "load res_ari_recordings.so"),
    ("a stateful firewall admits only replies from a server", 1, "drop ip saddr 10.77.0.11 udp dport 5060 ct state new", "accept", "h2 does not respond to SIP from h1"),
    ("the phones' context has lost its include", 0, LOSE_INCLUDE, RELOAD_DIALPLAN, "at h1, the loaded context [customer] does not have"),
    ("no bridge is available", 1, SUSPEND_BRIDGES, RESUME_BRIDGES, "at h2, Asterisk does not bridge two channels"),
    ("a firewall covers loopback", 1, "drop tcp dport 303", "accept", "h2 cannot run services"),
];

#[rustfmt::skip]
const OF_THE_INSTALLATION: &[Fault] = &[
    ("Dial has no module", 0, "rx module unload app_dial.so", "rx module load app_dial.so", "not running: app_dial.so"),
    ("rooms have no module", 1, "rx module unload -f app_confbridge.so | fed room add r --number 500", "fed room remove r --yes | rx module load app_confbridge.so", "h2 cannot run rooms"),
    ("the dialplan was replaced", 0, "mv etc/extensions.conf etc/saved | echo [customer] >etc/extensions.conf", "mv etc/saved etc/extensions.conf", "missing or outdated in extensions.conf"),
    ("sorcery.conf was replaced", 1, "mv etc/sorcery.conf etc/saved", "mv etc/saved etc/sorcery.conf", "missing or outdated in sorcery.conf"),
    ("fed-trunk is included first", 1,
        "cp -p etc/extensions.conf etc/saved | printf '[old]\\ninclude => fed-trunk\\ninclude => static-in\\n' >>etc/extensions.conf | rx dialplan reload",
        "mv etc/saved etc/extensions.conf | rx dialplan reload", "[old] includes fed-trunk"),
    ("Asterisk cannot read a file", 0, "chown 0:0 etc/sorcery.conf | chmod 640 etc/sorcery.conf", "chown --reference etc etc/sorcery.conf", "sorcery.conf (root:root 0640)"),
    ("the AMI password was changed", 0, "cp -p etc/manager.conf etc/saved | sed -i 's/^secret=/&x/' etc/manager.conf | rx manager reload",
        "mv etc/saved etc/manager.conf | rx manager reload", "service wiring"),
    ("the node cannot read its key", 0, "chown root $DATA/security/node.key", "chown --reference $DATA $DATA/security/node.key", "cannot read"),
    ("everybody can read its key", 1, "chmod o+r $DATA/security/node.key", "chmod o-r $DATA/security/node.key", "world-readable or world-writable"),
    ("everybody can write its data", 0, "chmod 777 $DATA", "chmod 700 $DATA", "is writable by other users"),
    ("the phones' context is misspelt", 1, "fed setting set dialplan_context custmer", "fed setting set dialplan_context customer", "has no context [custmer]"),
    ("a trunk has no emergency route", 0, "fed provider add p --host 10.77.0.98 | fed trunk add t --provider p", "fed trunk remove t --yes | fed provider remove p --yes", "emergency routes"),
    ("the phones' context has lost its include", 1, LOSE_INCLUDE, RELOAD_DIALPLAN, "at h2, the loaded context [customer] does not have"),
    ("the own dialplan captures an emergency number", 0,
        "fed provider add p --host 10.77.0.98 | fed trunk add t --provider p | fed outbound-route add sos --pattern 911 --trunk t | cp -p etc/extensions.conf etc/saved | sed -i '/^.customer.$/a exten => _9XX,1,Dial(PJSIP/${EXTEN})' etc/extensions.conf | rx dialplan reload",
        "mv etc/saved etc/extensions.conf | rx dialplan reload | fed outbound-route remove sos --yes | fed trunk remove t --yes | fed provider remove p --yes",
        "your extension _9XX in [customer] takes the emergency number 911"),
    ("RTP has no module", 0, "rx module unload res_rtp_asterisk.so", "rx module load res_rtp_asterisk.so", "res_rtp_asterisk.so is not running"),
    ("AstDB is unwritable", 0, "chmod a-w lib", "chmod u+w lib", "Asterisk's database"),
    ("no bridge is available", 0, SUSPEND_BRIDGES, RESUME_BRIDGES, "no module that bridges calls is running"),
    ("the certificate for phones has expired", 1,
        "cp -p etc/pjsip.conf etc/saved | install -m 644 $EXPIRED etc/phones.pem | printf '[tls]\\ntype=transport\\nprotocol=tls\\ncert_file=/etc/asterisk/phones.pem\\n' >>etc/pjsip.conf",
        "mv etc/saved etc/pjsip.conf", "phones.pem of [tls] has expired on 2020-01-03"),
    ("an option is misspelt", 0,
        "cp -p etc/pjsip.conf etc/saved | printf '[old]\\ntype=endpoint\\ncontxt=own\\n' >>etc/pjsip.conf | rx module reload res_pjsip.so",
        "mv etc/saved etc/pjsip.conf | touch etc/pjsip.conf | rx module reload res_pjsip.so", "Asterisk has rejected a part of pjsip.conf"),
    ("SIP is blocked", 0, "drop ip saddr 10.77.0.12 udp sport 5060", "accept", "no answer over UDP from h2"),
    ("the ARI password was changed", 1, "cp -p etc/ari.conf etc/saved | sed -i 's/^password=/&x/' etc/ari.conf | rx module reload res_ari.so",
        "mv etc/saved etc/ari.conf | rx module reload res_ari.so", "FAIL  ARI: "),
];

fn perform(host: &Host, steps: &str) -> Result<()> {
    for step in steps.split(" | ") {
        match step.split_once(' ').unwrap_or((step, "")) {
            ("drop", expression) => host.namespace.drop_incoming(expression)?,
            ("accept", _) => host.namespace.accept_incoming()?,
            ("rx", line) => drop(host.asterisk.cli(line)?),
            ("fed", line) => drop(host.node()?.run(&Vec::from_iter(line.split(' ')))?),
            _ => {
                let mut shell = Command::new("sh");
                shell.args(["-ec", step]).env("DATA", host.node()?.data_dir());
                shell.env(
                    "EXPIRED",
                    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/checks/expired.pem"),
                );
                finish(shell.current_dir(host.asterisk.etc().join("..")))?;
            }
        }
    }
    Ok(())
}

/// The findings of a command, without the lines of the checks that have passed.
pub(super) fn findings(host: &Host, command: &str) -> Result<String> {
    let (_, text) = outcome(host, command)?;
    let is_finding = |line: &&str| {
        ["FAIL  ", "WARN  ", "      log:", "      fix:"]
            .iter()
            .any(|start| line.starts_with(start))
    };
    Ok(Vec::from_iter(text.lines().filter(is_finding)).join("\n"))
}

/// Goes on after a miss, so that one run shows all of them.
fn examine(lab: &Lab, faults: &[Fault], find: impl Fn(&Host, &str) -> Result<()>) -> Result<()> {
    let mut misses = Vec::new();
    for (name, host, plant, repair, cause) in faults {
        let host = &lab.hosts[*host];
        perform(host, plant).context(*name)?;
        misses.extend(find(host, cause).err().map(|miss| format!("{name}: {miss:#}")));
        perform(host, repair).context(*name)?;
    }
    ensure!(
        misses.is_empty(),
        "{} of {} were missed:\n{}",
        misses.len(),
        faults.len(),
        misses.join("\n")
    );
    Ok(())
}

pub(super) fn names(host: &Host, command: &str, cause: &str) -> Result<()> {
    let found = findings(host, command)?;
    ensure!(
        found.contains(cause),
        "`{command}` does not say {cause:?}, but: {found}"
    );
    Ok(())
}

pub(super) fn each_fault_of_calls_is_named(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "ann", &["--number", "1001"])?;
    let check = || is_green(&lab.hosts[0].node()?.json(&["check", "calls"])?, 2);
    check()?;
    examine(lab, OF_CALLS, |host, cause| names(host, "check calls", cause))?;
    check()
}

pub(super) fn each_fault_of_the_installation_is_named(lab: &mut Lab) -> Result<()> {
    lab.add_user(0, "ann", &["--number", "1001"])?;
    // The lab's own dialplan and this machine can have findings.
    let healthy = findings(&lab.hosts[0], "doctor")? + &findings(&lab.hosts[1], "doctor")?;
    if let Some((name, ..)) = OF_THE_INSTALLATION.iter().find(|(.., cause)| healthy.contains(cause)) {
        bail!("a healthy system is said to have the fault {name:?}: {healthy}");
    }
    // A node reports some faults only after its second attempt.
    examine(lab, OF_THE_INSTALLATION, |host, cause| {
        eventually(DEADLINE / 3, || names(host, "doctor", cause))
    })?;

    let phone = lab.phone("1002", "mistyped", Transport::Udp)?;
    (0..30).for_each(|_| drop(phone.register(lab.hosts[0].sip())));
    let banned = format!("phones there get 401: {}", lab.phones_ip());
    eventually(DEADLINE, || names(&lab.hosts[0], "doctor", &banned))
}
