//! This host: its programs, its service manager and its addresses.

use std::ffi::OsStr;
use std::io::Write;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use fed_node_base::{Failure, Outcome};

pub(super) const ACCOUNT: &str = "fed-node";

/// Runs a program, and returns its output.
pub(in super::super) fn run(program: impl AsRef<OsStr>, words: &[&str]) -> Outcome<String> {
    run_with_input(program, words, "")
}

pub(super) fn run_with_input(program: impl AsRef<OsStr>, words: &[&str], input: &str) -> Outcome<String> {
    finish(Command::new(program), words, input)
}

/// As [`run`], with the user and group id of another account.
pub(super) fn run_as((uid, gid): (u32, u32), program: &Path, words: &[&str]) -> Outcome<String> {
    let mut command = Command::new(program);
    command.uid(uid).gid(gid);
    finish(command, words, "")
}

fn finish(mut command: Command, words: &[&str], input: &str) -> Outcome<String> {
    let line = format!("`{} {}`", command.get_program().display(), words.join(" "));
    // `su` without a login leaves these folders out.
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
    command.args(words).env("PATH", path).current_dir("/");
    let child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = child.map_err(|error| Failure::failed(format!("{line}: {error}")))?;
    // A program that does not read its input reports its own error.
    let _ = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
    let output = child.wait_with_output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(failure(&line, String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// An error of fed-node itself keeps its message and its code.
fn failure(line: &str, stderr: &str) -> Failure {
    let own = || {
        let (message, code) = stderr
            .rsplit_once("fed-node: ")?
            .1
            .strip_suffix(']')?
            .rsplit_once(" [")?;
        Some(Failure::failed(message).coded(code.parse().ok()?))
    };
    own().unwrap_or_else(|| Failure::failed(format!("{line}: {stderr}")))
}

/// `None` unless systemd is the service manager.
pub(in super::super) fn systemd_version() -> Option<u32> {
    let printed = run("systemctl", &["--version"])
        .ok()
        .filter(|_| Path::new("/run/systemd/system").is_dir())?;
    printed.split_whitespace().nth(1)?.parse().ok()
}

pub(super) fn is_active(unit: &str) -> bool {
    run("systemctl", &["is-active", "--quiet", unit]).is_ok()
}

/// A property of a unit; empty if it is unknown.
pub(super) fn property(unit: &str, name: &str) -> String {
    let line = run("systemctl", &["show", "--property", name, unit]).unwrap_or_default();
    line.split_once('=')
        .map(|(_, value)| value.trim().to_owned())
        .unwrap_or_default()
}

/// The address from which this host would reach another, or else its default route. No packet is sent.
pub(super) fn source_address(peer: Option<SocketAddr>) -> Option<IpAddr> {
    let Some(peer) = peer else {
        let anywhere = [
            ([192, 0, 2, 1], 9).into(),
            ([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1], 9).into(),
        ];
        return anywhere.into_iter().find_map(|peer| source_address(Some(peer)));
    };
    let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_loopback())
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_error_of_a_step_has_one_code() {
        let own = super::failure(
            "`fed-node join -`",
            "a note\nfed-node: the token has expired [FED-0003]",
        );
        assert_eq!(own.to_string(), "the token has expired [FED-0003]");
        assert_eq!(super::failure("`useradd`", "no [x]").message, "`useradd`: no [x]");
    }
}
