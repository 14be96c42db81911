//! Debian's baresip as a lab phone: an independent SIP client, driven through its control socket.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{Daemon, Lab, password_of};
use crate::eventually;

const DEADLINE: Duration = Duration::from_secs(20);

/// A registered baresip that answers every call and sends a tone. Dropping it hangs up and ends the process.
#[derive(Debug)]
pub struct Baresip {
    id: String,
    server: String,
    control: Mutex<BufReader<TcpStream>>,
    log: PathBuf,
    _process: Daemon,
}

/// The audio stream of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audio {
    /// The codec being received, by its SDP name, such as `G722`.
    pub codec: String,
    /// Whether the stream is SRTP.
    pub encrypted: bool,
}

impl Baresip {
    /// Starts a phone and waits until it is registered at `server` with the lab's password for `id`.
    ///
    /// `account` holds further account parameters, such as `;mediaenc=srtp-mand` or `;auth_user=NAME`.
    ///
    /// # Errors
    /// If baresip is not installed or cannot register.
    pub fn registered(lab: &Lab, id: &str, server: SocketAddr, account: &str) -> Result<Self> {
        Self::start(lab, id, server.to_string(), &format!("{account};regint=600"), "")
    }

    /// As [`Baresip::registered`], knowing only a DNS name, which the lab's nodes resolve. It registers for `seconds`.
    ///
    /// # Errors
    /// If baresip is not installed or cannot register.
    pub fn by_name(lab: &Lab, id: &str, name: &str, seconds: u32) -> Result<Self> {
        let resolvers: String = lab
            .hosts
            .iter()
            .map(|host| format!("dns_server {}:53\n", host.ip))
            .collect();
        Self::start(lab, id, name.to_owned(), &format!(";regint={seconds}"), &resolvers)
    }

    fn start(lab: &Lab, id: &str, server: String, account: &str, more_config: &str) -> Result<Self> {
        static NEXT_PORT: AtomicU16 = AtomicU16::new(7000);
        // SIP over TLS takes the port after the SIP port.
        let port = NEXT_PORT.fetch_add(3, Ordering::Relaxed);
        let control = SocketAddr::from((Ipv4Addr::LOCALHOST, port + 2));
        let home = lab.folder().join(format!("baresip-{id}-{port}"));
        fs::create_dir_all(&home)?;
        fs::write(
            home.join("config"),
            config(SocketAddr::new(lab.phones_ip(), port), control, account) + more_config,
        )?;
        let password = password_of(id);
        fs::write(
            home.join("accounts"),
            format!("<sip:{id}@{server}>{account};auth_pass={password};answermode=auto\n"),
        )?;
        let log = home.join("log");
        let mut command = lab.phones().command("stdbuf");
        command.args(["-oL", "baresip", "-4", "-s", "-f"]).arg(&home);
        let mut process = Daemon::start("baresip (Debian package baresip-core)", &mut command, &log)?;
        let stream = eventually(DEADLINE, || {
            process.check()?;
            Ok(lab.phones().enter(move || TcpStream::connect(control))??)
        })?;
        stream.set_read_timeout(Some(DEADLINE))?;
        let phone = Self {
            id: id.to_owned(),
            server,
            control: Mutex::new(BufReader::new(stream)),
            log,
            _process: process,
        };
        phone.wait_line(&["200 OK", "binding"]).context("registration failed")?;
        Ok(phone)
    }

    /// Calls a number at the phone's server.
    ///
    /// # Errors
    /// If baresip refuses the command.
    pub fn dial(&self, number: &str) -> Result<()> {
        self.command("dial", &format!("sip:{number}@{}", self.server)).map(drop)
    }

    /// Requests a blind transfer of the current call.
    ///
    /// # Errors
    /// If there is no call.
    pub fn transfer(&self, number: &str) -> Result<()> {
        self.command("transfer", &format!("sip:{number}@{}", self.server))
            .map(drop)
    }

    /// Waits until the current call has received another 0.2 s of audio.
    ///
    /// # Errors
    /// If there is no call or it stays silent.
    pub fn hears(&self) -> Result<Audio> {
        let mut first = None;
        eventually(DEADLINE, || {
            let report = self.command("audio_debug", "")?;
            let (_, received) = report.split_once("decode: ").context("no audio stream")?;
            let counts = report
                .lines()
                .filter_map(|line| line.split_once("rcvd=")?.1.parse::<u64>().ok());
            let packets: u64 = counts.sum();
            ensure!(packets >= *first.get_or_insert(packets) + 10, "only {packets} packets");
            Ok(Audio {
                codec: received.split(' ').next().unwrap_or_default().to_owned(),
                encrypted: report.contains("secure=yes"),
            })
        })
        .with_context(|| format!("{} hears nothing; see {}", self.id, self.log.display()))
    }

    /// Everything the phone has logged, including each SIP message.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(&self.log)?).into_owned())
    }

    /// Waits until one line of the log contains all of `parts`.
    ///
    /// # Errors
    /// If no such line appears.
    pub fn wait_line(&self, parts: &[&str]) -> Result<()> {
        eventually(DEADLINE, || {
            let found = self
                .log()?
                .lines()
                .any(|line| parts.iter().all(|part| line.contains(part)));
            ensure!(found, "no line with {parts:?} in {}", self.log.display());
            Ok(())
        })
    }

    /// Runs a command of baresip's menu, such as `hangup` or `sndcode`, and returns its output.
    ///
    /// # Errors
    /// If the command fails.
    pub fn command(&self, command: &str, params: &str) -> Result<String> {
        let mut control = self.control.lock();
        let request = json!({ "command": command, "params": params }).to_string();
        control
            .get_mut()
            .write_all(format!("{}:{request},", request.len()).as_bytes())?;
        loop {
            let message = read_netstring(&mut control)?;
            if message["response"] == true {
                ensure!(message["ok"] == true, "{} failed to run {command}: {message}", self.id);
                return Ok(message["data"].as_str().unwrap_or_default().to_owned());
            }
        }
    }
}

impl Drop for Baresip {
    fn drop(&mut self) {
        // The BYE is sent by the time the second command is answered.
        let _ = self.command("hangup", "").and_then(|_| self.command("listcalls", ""));
    }
}

/// Reads one `LENGTH:JSON,`.
fn read_netstring(input: &mut BufReader<TcpStream>) -> Result<Value> {
    let mut prefix = Vec::new();
    input.read_until(b':', &mut prefix)?;
    let length: usize = String::from_utf8(prefix)?.trim_end_matches(':').parse()?;
    let mut body = vec![0; length + 1];
    input.read_exact(&mut body)?;
    Ok(serde_json::from_str(&String::from_utf8_lossy(&body[..length]))?)
}

/// The jitter buffer is off: that of baresip 1.0 can drop all audio after an early change of SSRC.
fn config(sip: SocketAddr, control: SocketAddr, account: &str) -> String {
    // Loading dtls_srtp generates a key, which is slow.
    let encryption = if account.contains("dtls_srtp") {
        "dtls_srtp"
    } else {
        "srtp"
    };
    let modules = ["g711", "g722", "ausine", "aubridge", "ice", encryption];
    let modules = modules.map(|name| format!("module {name}.so\n")).concat();
    format!(
        "sip_listen {sip}\nnet_interface {ip}\nctrl_tcp_listen {control}\nrtcp_mux yes\njitter_buffer_delay 0-0\n\
         audio_source ausine,400\nausrc_srate 48000\nausrc_channels 2\n\
         audio_player aubridge,call\naudio_alert aubridge,alert\n\
         module_path /usr/lib/baresip/modules\n{modules}\
         module_app account.so\nmodule_app menu.so\nmodule_app ctrl_tcp.so\n",
        ip = sip.ip()
    )
}
