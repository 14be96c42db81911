//! Calls at a steady rate, placed and answered by SIPp.

use std::collections::HashMap;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{SippPhone, scenario, sipp};
use crate::figures::Figures;
use crate::lab::{Lab, capture};
use crate::phone::Transport;

/// A call that is answered later than this has failed.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// About what a call takes at a server whose overload control begins to refuse calls.
pub const PROMPT: Duration = Duration::from_millis(500);
/// SIPp gives a call up after this long without a response.
const GIVE_UP_MS: &str = "8000";
const FOREVER: &str = "1000000000";

/// Registers a device that answers any number of calls and echoes their audio.
///
/// # Errors
/// If SIPp cannot register.
pub fn callee(lab: &Lab, device: &str, server: SocketAddr, port: u16) -> Result<SippPhone> {
    SippPhone::answering_with(
        lab,
        device,
        server,
        (port, Transport::Udp),
        &["-m", FOREVER, "-timeout", "0"],
    )
}

/// A device that calls one number.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Its id.
    pub device: String,
    /// Where it sends its calls.
    pub server: SocketAddr,
    /// What it dials.
    pub dialled: String,
    /// Its SIP port. Its media ports begin 1,000 above.
    pub port: u16,
}

/// The calls of one caller.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// New calls per second.
    pub rate: f64,
    /// For how long they begin.
    pub time: Duration,
    /// How long each lasts.
    pub length: Duration,
    /// Whether they send G.711.
    pub has_audio: bool,
}

/// What became of the calls.
#[derive(Debug, Default)]
pub struct Outcome {
    /// All of them.
    pub calls: usize,
    /// Those that were answered in time and ended cleanly.
    pub completed: usize,
    /// Those that got 503.
    pub refused: usize,
    /// The time until each 503.
    pub refusals: Figures,
    /// The time until each call rang.
    pub rings: Figures,
    /// The completed calls that were answered later than [`PROMPT`].
    pub slow: usize,
}

impl Outcome {
    /// Adds the calls in the log of `load.xml`.
    ///
    /// # Errors
    /// If it has another line.
    pub fn add(&mut self, log: &str) -> Result<()> {
        let (mut began, mut answered) = (HashMap::new(), HashMap::new());
        for line in log.lines() {
            let [event, call, ms] = line
                .split(' ')
                .collect::<Vec<_>>()
                .try_into()
                .ok()
                .context(line.to_owned())?;
            let at = Duration::from_millis(ms.parse()?);
            let took = at - *began.entry(call).or_insert(at);
            match event {
                "answered" => drop(answered.insert(call, took)),
                "ringing" => self.rings.add(took),
                "ended" => {
                    let took = answered.get(call).filter(|took| **took <= ANSWER_WITHIN);
                    self.completed += usize::from(took.is_some());
                    self.slow += usize::from(took.is_some_and(|took| *took > PROMPT));
                }
                "refused" => {
                    self.refused += 1;
                    self.refusals.add(took);
                }
                _ => self.calls += 1,
            }
        }
        Ok(())
    }
}

impl Caller {
    /// Places the calls and returns their log, for [`Outcome::add`].
    ///
    /// # Errors
    /// If SIPp cannot run.
    pub fn run(&self, lab: &Lab, load: Load) -> Result<String> {
        let name = format!("{}-load", self.device);
        let (log, tone) = (lab.folder().join(format!("{name}.log")), format!("{name}.ulaw"));
        fs::write(lab.folder().join(&tone), [0x10, 0x10, 0x90, 0x90].repeat(2_000))?;
        let audio = format!(r#"<nop><action><exec rtp_stream="{tone},-1,0"/></action></nop>"#);
        let words = [
            ("@CALLED@", self.dialled.as_str()),
            ("@CALLER@", &self.device),
            ("@AUDIO@", if load.has_audio { &audio } else { "" }),
        ];
        let file = scenario(lab, &name, include_str!("load.xml"), &words)?;
        let mut command = sipp(lab, &file, &self.device, self.server, self.port, Transport::Udp);
        let calls = (load.rate * load.time.as_secs_f64()).ceil();
        let flags = format!(
            "-m {calls} -r {} -l {FOREVER} -d {} -mp {} -timeout 0 -recv_timeout {GIVE_UP_MS} -trace_logs -log_file",
            load.rate,
            load.length.as_millis(),
            self.port + 1_000
        );
        let output = capture(command.args(flags.split(' ')).arg(&log))?;
        // 1 means that calls have failed.
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(matches!(output.status.code(), Some(0 | 1)), "sipp: {said}");
        Ok(fs::read_to_string(log)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_that_was_answered_in_time_and_ended_is_complete() {
        let log = "began 1 0\nbegan 2 0\nbegan 3 5\nbegan 4 9\nanswered 1 20\nrefused 3 35\nanswered 4 40\nended 1 900\n\
            answered 2 2001\nended 2 3000\n";
        let mut outcome = Outcome::default();
        outcome.add(log).expect("a log");
        assert_eq!((outcome.calls, outcome.completed, outcome.refused), (4, 1, 1));
    }
}
