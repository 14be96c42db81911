//! `chaos bench`: three `fed-node` processes and three etcd processes on this machine, under the same load, in turns. A
//! measurement, not a test: it fails only when one of them fails.

#[cfg(feature = "embedded")]
mod inside;
mod leader;
mod learners;
mod moves;
mod side;
mod sides;
#[cfg(feature = "embedded")]
mod size;
mod steady;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use fed_chaos::Verdict;
use fed_chaos::load::Report;
use fed_chaos::process::{Etcd, Federation};
use tokio::signal::unix::{SignalKind, signal};

use side::Side;
use sides::Sides;

/// What can be measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Row {
    /// gRPC calls that do nothing: the limit for the unary rows.
    Empty,
    /// One write a call, with 1, 64 and 256 clients.
    Writes,
    /// 64 writes in one atomic call.
    Batches,
    /// Linearizable reads, with 64 and 256 clients.
    Reads,
    /// Reads of whatever the node asked has, against etcd's serializable ones.
    Local,
    /// Writes and reads of ours by the stream of calls (`Pipeline`), against etcd's single calls.
    Stream,
    /// `Bind` of a phone at another node than before, against a plain put at that member of etcd.
    Moves,
    /// The leader killed under load, ten times.
    Leader,
    /// Reads by a node embedded in this program.
    #[cfg(feature = "embedded")]
    Inside,
    /// Twenty learners beside three voters.
    Learners,
    /// The state at several sizes: writes, memory, restart, join.
    #[cfg(feature = "embedded")]
    Size,
}

/// Arguments of the command.
#[derive(Args)]
#[command(
    after_help = "A key of ours is a user of the map whose fields hold 128 bytes of text, written by PutUser and read by \
GetUser; one of etcd's is a key with a value of 128 bytes. Both are unary calls over the same kind of client (tonic), over one \
connection for one client and six, two to each node, for more. Both sides sync before they acknowledge."
)]
pub(crate) struct Bench {
    /// Rows to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Row::value_variants().to_vec())]
    rows: Vec<Row>,
    /// Bindings of the row `size`.
    #[cfg(feature = "embedded")]
    #[arg(long, value_delimiter = ',', default_values_t = [10_000, 100_000, 1_000_000])]
    sizes: Vec<u64>,
    /// Use TLS on both sides, and a token per connection on ours. Omits the rows with an embedded node.
    #[arg(long)]
    tls: bool,
    /// What certificates and tokens cost: ours with them beside ours without, instead of etcd.
    #[arg(long, conflicts_with = "tls")]
    cost_of_tls: bool,
    /// Another fed-node, such as an earlier release, to measure instead of etcd.
    #[arg(long, value_name = "PROGRAM", conflicts_with = "cost_of_tls")]
    baseline: Option<PathBuf>,
    /// Seconds of each measurement, after one second that is not counted.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Rounds, in turns; the table shows the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=99))]
    rounds: u16,
    /// Write the figures to this file too, as a JSON list.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The fed-node to measure. Default: `FED_NODE_BINARY`, or the one beside this program.
    #[arg(long, value_name = "PROGRAM")]
    fed_node: Option<PathBuf>,
    /// The etcd to measure beside it; `none` measures ours alone.
    #[arg(long, value_name = "PROGRAM", default_value = "etcd")]
    etcd: PathBuf,
    /// Where the data folders are made, on the disk that is to be measured. Default: the folder for temporary files.
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
}

/// What every row is told.
struct Plan {
    measured: Duration,
    rounds: u16,
    plaintext: bool,
    /// What is measured beside ours.
    beside: &'static str,
}

impl Bench {
    pub(crate) fn run(self) -> Result<Verdict, Box<dyn Error>> {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let plan = Plan {
            measured: Duration::from_secs(self.seconds),
            rounds: self.rounds,
            plaintext: !self.tls && !self.cost_of_tls,
            beside: match (&self.baseline, self.cost_of_tls) {
                (Some(_), _) => "baseline",
                (None, true) => "without TLS",
                (None, false) => "etcd",
            },
        };
        let mut report = Report::beside(plan.beside);
        let done = runtime.block_on(async {
            tokio::select! {
                done = self.measure(&plan, &mut report) => done,
                // What was started is killed when it is dropped.
                () = told_to_end() => Err("interrupted".into()),
            }
        });
        // Also where a later row failed: the ones before it took their time.
        println!("{}", report.table());
        if let Some(out) = &self.out {
            std::fs::write(out, serde_json::to_vec_pretty(&report.figures())?)?;
        }
        done.map(|()| Verdict::True)
    }

    async fn measure(&self, plan: &Plan, report: &mut Report) -> Result<(), Box<dyn Error>> {
        let folder = match &self.dir {
            Some(dir) => {
                std::fs::create_dir_all(dir)?;
                tempfile::tempdir_in(dir)?
            }
            None => tempfile::tempdir()?,
        };
        let fed_node = crate::fed_node_binary(self.fed_node.as_deref())?;
        let etcd = Some(self.etcd.clone()).filter(|program| program.as_os_str() != "none" && self.baseline.is_none());
        let (root, etcd) = (folder.path(), etcd.as_deref());
        if self.rows.contains(&Row::Empty) {
            steady::empty_calls(plan, report).await?;
        }
        self.on_three_nodes(&fed_node, etcd, root, plan, report).await?;
        if self.rows.contains(&Row::Learners) {
            learners::measure(&fed_node, &subfolder(root, "learners")?, plan, report).await?;
        }
        #[cfg(feature = "embedded")]
        if self.rows.contains(&Row::Size) && plan.plaintext {
            size::measure(&fed_node, etcd, root, plan, &self.sizes, report).await?;
        }
        Ok(())
    }

    /// The rows that share one federation and one etcd with [`KEYS`](fed_chaos::load::KEYS) keys.
    async fn on_three_nodes(
        &self,
        fed_node: &Path,
        etcd: Option<&Path>,
        root: &Path,
        plan: &Plan,
        report: &mut Report,
    ) -> Result<(), Box<dyn Error>> {
        let apart = |row: &Row| match row {
            Row::Empty | Row::Learners => true,
            #[cfg(feature = "embedded")]
            Row::Size => true,
            _ => false,
        };
        if self.rows.iter().all(apart) {
            return Ok(());
        }
        eprintln!("starting three nodes of each side in {}", root.display());
        let fed = Federation::start(fed_node, &subfolder(root, "three")?, 3, plan.plaintext).await?;
        if let Some(program) = self.baseline.as_deref().or(self.cost_of_tls.then_some(fed_node)) {
            let theirs = Some(Federation::start(program, &subfolder(root, "three-beside")?, 3, !self.tls).await?);
            return self.on_both(Sides { fed, theirs }, root, plan, report).await;
        }
        let certificates = self.tls.then(|| fed.nodes[0].data_dir().join("security"));
        let theirs = match etcd {
            Some(program) => {
                Some(Etcd::start_with(program, &subfolder(root, "three-etcd")?, 3, certificates.as_deref()).await?)
            }
            None => None,
        };
        self.on_both(Sides { fed, theirs }, root, plan, report).await
    }

    #[cfg_attr(
        not(feature = "embedded"),
        expect(unused_variables, reason = "the row inside alone has a folder of its own")
    )]
    async fn on_both<Theirs: Side>(
        &self,
        mut sides: Sides<Theirs>,
        root: &Path,
        plan: &Plan,
        report: &mut Report,
    ) -> Result<(), Box<dyn Error>> {
        sides.fill().await?;
        steady::measure(&sides, &self.rows, plan, report).await?;
        if self.rows.contains(&Row::Leader) {
            leader::measure(&mut sides, report).await?;
        }
        #[cfg(feature = "embedded")]
        if self.rows.contains(&Row::Inside) && plan.plaintext {
            inside::measure(&sides.fed, root, plan, report).await?;
        }
        Ok(())
    }
}

/// Comes back when somebody, or a terminal that closes, wants this program to end; never where that cannot be heard of.
async fn told_to_end() {
    let heard = |kind| async move {
        match signal(kind) {
            Ok(mut signal) => drop(signal.recv().await),
            Err(_) => std::future::pending().await,
        }
    };
    tokio::select! {
        () = heard(SignalKind::interrupt()) => {}
        () = heard(SignalKind::terminate()) => {}
        () = heard(SignalKind::hangup()) => {}
    }
}

fn subfolder(root: &Path, name: &str) -> std::io::Result<PathBuf> {
    let folder = root.join(name);
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}
