//! The CPU time that a workload costs each of several equal servers. Phones and callees are spread evenly.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use fed_node_base::{Failure, Outcome};
use serde::{Deserialize, Serialize};

const BUILT_IN: &[u8] = include_bytes!("costs.json");
const MAX_FILE: u64 = 64 << 10;

// What both `capacity` and `capacity plan` assume.
#[derive(Debug, Args)]
pub(super) struct Assumptions {
    /// Mean length of a call
    #[arg(long, value_name = "SECONDS", default_value_t = 120.0, value_parser = quantity)]
    pub(super) call_seconds: f64,
    /// Highest acceptable CPU load
    #[arg(long, value_name = "PERCENT", default_value_t = 70, value_parser = value_parser!(u32).range(1..=100))]
    pub(super) max_cpu: u32,
    /// Most phones at one server
    #[arg(long, value_name = "COUNT", default_value_t = 5000, value_parser = value_parser!(u32).range(1..))]
    pub(super) max_phones: u32,
    /// Unit costs from `make bench-capacity` [default: built in]
    #[arg(long, value_name = "FILE")]
    pub(super) costs: Option<PathBuf>,
}

pub(super) fn quantity(text: &str) -> Result<f64, &'static str> {
    let number = text.parse().ok().filter(|number| (0.0..=1e6).contains(number));
    number.ok_or("expected a number from 0 to 1000000")
}

/// CPU milliseconds of Asterisk and fed-node together, summed over the servers involved.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Costs {
    /// Where they were measured.
    pub(super) source: String,
    /// A second of an idle server.
    idle: f64,
    /// A second of heartbeats between the leader and one other node.
    peer: f64,
    register: f64,
    qualify: f64,
    /// Setting up and ending a call within one server.
    local_call: f64,
    /// The same between two servers.
    trunk_call: f64,
    /// What each further node adds to a call: presence, and the quorum read.
    call_per_peer: f64,
    /// A second of a G.711 call at one server.
    media: f64,
}

/// Rates per second in the whole federation.
#[derive(Default)]
pub(super) struct Workload {
    pub(super) registers: f64,
    pub(super) qualifies: f64,
    pub(super) calls: f64,
    pub(super) call_seconds: f64,
}

/// One kind of work at one server.
#[derive(Serialize)]
pub(super) struct Term {
    pub(super) work: &'static str,
    /// How `per_second` follows from the workload.
    pub(super) formula: String,
    pub(super) per_second: f64,
    pub(super) unit_ms: f64,
    pub(super) cpu_ms_per_second: f64,
}

impl Costs {
    pub(super) fn load(file: Option<&Path>) -> Outcome<Self> {
        let Some(file) = file else {
            return Self::parse(BUILT_IN).map_err(Failure::failed);
        };
        let mut bytes = Vec::new();
        let read = std::fs::File::open(file).and_then(|file| file.take(MAX_FILE).read_to_end(&mut bytes));
        let costs = read
            .map_err(|error| error.to_string())
            .and_then(|_| Self::parse(&bytes));
        costs.map_err(|why| {
            Failure::usage(format!(
                "{}: {why}; expected the JSON that `make bench-capacity` writes",
                file.display()
            ))
        })
    }

    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let costs: Self = serde_json::from_slice(json).map_err(|error| error.to_string())?;
        match costs
            .terms(&Workload::default(), 1)
            .iter()
            .find(|term| !(0.0..=1e6).contains(&term.unit_ms))
        {
            Some(term) => Err(format!("the cost of {} must be 0 to 1000000 ms", term.work)),
            None => Ok(costs),
        }
    }

    pub(super) fn terms(&self, load: &Workload, servers: u32) -> [Term; 8] {
        let (n, others) = (f64::from(servers), f64::from(servers - 1));
        let [registers, qualifies, calls, seconds] =
            [load.registers, load.qualifies, load.calls, load.call_seconds].map(rounded);
        let placed = load.calls / n;
        let term = |work, formula, per_second: f64, unit_ms: f64| Term {
            work,
            formula,
            per_second,
            unit_ms,
            cpu_ms_per_second: per_second * unit_ms,
        };
        // A call stays within its server with probability 1/n; otherwise two servers carry its media.
        let streams = placed * load.call_seconds * (1.0 + others / n);
        [
            term("idle", "1".to_owned(), 1.0, self.idle),
            term("heartbeats", format!("{others}/{n}"), others / n, self.peer),
            term(
                "REGISTER",
                format!("{registers}/{n}"),
                load.registers / n,
                self.register,
            ),
            term("qualify", format!("{qualifies}/{n}"), load.qualifies / n, self.qualify),
            term(
                "local calls",
                format!("{calls}/{n} x 1/{n}"),
                placed / n,
                self.local_call,
            ),
            term(
                "trunk calls",
                format!("{calls}/{n} x {others}/{n}"),
                placed * others / n,
                self.trunk_call,
            ),
            term(
                "presence",
                format!("{calls}/{n} x {others}"),
                placed * others,
                self.call_per_peer,
            ),
            term(
                "media",
                format!("{calls}/{n} x {seconds} x (1 + {others}/{n})"),
                streams,
                self.media,
            ),
        ]
    }

    /// CPU milliseconds per second at each server.
    pub(super) fn total(&self, load: &Workload, servers: u32) -> f64 {
        self.terms(load, servers)
            .iter()
            .map(|term| term.cpu_ms_per_second)
            .sum()
    }

    /// CPU milliseconds for one more call that a server handles, whether its phone places it or a trunk delivers it.
    pub(super) fn per_call(&self, call_seconds: f64, servers: u32) -> f64 {
        let n = f64::from(servers);
        let one_each = Workload {
            calls: n,
            call_seconds,
            ..Workload::default()
        };
        (self.total(&one_each, servers) - self.total(&Workload::default(), servers)) / (2.0 - 1.0 / n)
    }
}

pub(super) fn rounded(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzz_unit_costs() {
        crate::fuzzing::fuzz("unit costs", &[BUILT_IN.to_vec()], &["-", "e308", "null"], |bytes| {
            let per_call = Costs::parse(bytes).map(|costs| costs.per_call(120.0, 3));
            per_call.inspect(|ms| assert!(ms.is_finite() && *ms >= 0.0)).is_ok()
        });
    }
}
