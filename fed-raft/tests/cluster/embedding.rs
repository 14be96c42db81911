//! What a host program does cannot stop its node, and a node does not end its host without need or without a reason.

use std::process::Output;
use std::sync::Arc;
use std::time::Duration;

use fed_core::machine::WINDOW;
use fed_raft::{ClientId, Cluster, Config, ProposeError, Request};
use futures::FutureExt;
use tokio::runtime::{Builder, Runtime};

use crate::lab::{Lab, PATIENCE, until};
use crate::machine::{Command, Form, Reply, Values};

fn request(sequence: u64, command: Command) -> Request<Command> {
    let client = ClientId(7);
    Request {
        client,
        sequence,
        command,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_cannot_be_decoded_is_refused_at_every_node() {
    let lab = Lab::of(3).await;
    for number in 0..3 {
        let refused = lab.node(number).propose(Command::Json(serde_json::json!([1]))).await;
        assert!(matches!(refused, Err(ProposeError::Refused(_))), "{refused:?}");
        lab.put(number, "after", "1").await;
    }
}

#[test]
fn a_peer_connection_does_not_depend_on_the_runtime_of_its_first_caller() {
    let own = Runtime::new().expect("a runtime");
    let lab = own.block_on(Lab::of(1));
    let node = lab.node(0);
    node.answer_with(Arc::new(|_, request| async { Ok(request) }.boxed()));
    let echo = || node.ask(lab.id(0), "echo".into(), PATIENCE);
    // It runs its tasks only within `block_on`.
    let stalling = Builder::new_current_thread().enable_all().build().expect("a runtime");
    assert_eq!(stalling.block_on(echo()).expect("an answer"), "echo");
    assert_eq!(own.block_on(echo()).expect("an answer"), "echo");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_that_cannot_be_stored_or_sent_affects_only_its_request() {
    let lab = Lab::of(3).await;
    let (leader, follower) = (lab.node(lab.leader().await), lab.node(lab.followers().await[0]));
    for (sequence, form) in (1..).zip([Form::Json, Form::Flattened, Form::Text(65 << 20)]) {
        let propose = |sequence, command| leader.propose_request(request(sequence, command), PATIENCE);
        assert!(propose(sequence, Command::Answer(form)).await.is_ok(), "{form:?}");
        let repeated = propose(sequence, Command::Answer(form)).await.expect("answered");
        assert_eq!((repeated.reply, repeated.duplicate), (Reply::Forgotten, true));
        let same_slot = propose(sequence + WINDOW, Command::AskVersion).await;
        assert_eq!(same_slot.expect("applied").reply, Reply::Counted(0));

        let (failed, beside) = tokio::join!(
            follower.propose(Command::Answer(form)),
            follower.propose(Command::AskVersion)
        );
        assert!(
            matches!(&failed, Err(ProposeError::OutcomeUnknown { why }) if why.contains("was applied")),
            "{form:?}: {:?}",
            failed.map(drop)
        );
        assert_eq!(beside.expect("applied").reply, Reply::Counted(0));
    }
    lab.agree().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_larger_than_a_peer_request_reaches_a_follower() {
    let lab = Lab::of(2).await;
    let follower = lab.node(lab.followers().await[0]);
    let answer = follower.propose(Command::Answer(Form::Text(9 << 20))).await;
    assert!(matches!(answer.expect("applied").reply, Reply::Text(text) if text.len() == 9 << 20));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_held_by_a_snapshot_is_reported_as_such() {
    let mut lab = Lab::of(1).await;
    let held = lab.node(0).local();
    lab.stop(0).await;
    let refused = Cluster::start(lab.hosts[0].config.clone(), Values::default()).await;
    let why = refused.expect_err("the snapshot holds the database").to_string();
    assert!(why.contains("handle") && why.contains("Snapshot"), "{why}");
    drop(held);
    lab.start(0).await;
}

/// On one thread, the tasks of the dropped node cannot release the folder before the next start has begun.
#[tokio::test]
async fn a_start_waits_for_the_previous_node_to_close_its_databases() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = Config::new(folder.path().join("data"), "127.0.0.1:0");
    let identity = Cluster::<Values>::init(&config).expect("created");
    drop(Cluster::start(config.clone(), Values::default()).await.expect("starts"));
    let node = Cluster::start(config, Values::default()).await.expect("restarts");
    assert_eq!(node.identity(), &identity);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_restarts_often_still_takes_snapshots() {
    let mut lab = Lab::tuned(1, |config| config.snapshot_bytes = 100_000).await;
    for _ in 0..4 {
        // Not compressible below half.
        let value: String = (0..2_000_u64)
            .map(|n| format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&n.to_be_bytes())))
            .collect();
        lab.put(0, "key", &value).await;
        lab.stop(0).await;
        lab.start(0).await;
    }
    until("a snapshot", async || lab.node(0).status().snapshot_index > 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hooks_from_the_start_answer_the_first_request_and_do_not_outlive_the_shutdown() {
    let mut lab = Lab::of(2).await;
    let id = lab.id(1);
    lab.stop(1).await;
    for _ in 0..2 {
        let started = Cluster::start_with(lab.hosts[1].config.clone(), Values::default(), |node, hooks| {
            let node = node.clone();
            let answer = move |_, _| futures::future::ok(node.id().to_string().into()).boxed();
            hooks.request_handler = Some(std::sync::Arc::new(answer));
        });
        let node = started.await.expect("the folder is free");
        let answer = lab.node(0).ask(id, "who".into(), PATIENCE).await;
        assert_eq!(answer.expect("answered"), id.to_string());
        node.shutdown().await;
    }
}

/// Runs `host` in a process of its own, by starting the calling test again.
fn in_a_process(test: &str, host: impl FnOnce(Config)) -> Output {
    const FOLDER: &str = "FED_TEST_HOST_FOLDER";
    if let Some(folder) = std::env::var_os(FOLDER) {
        host(Config::new(folder, "127.0.0.1:0"));
        std::process::exit(0);
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = std::process::Command::new(std::env::current_exe().expect("this program"));
    command.args(["--exact", test]).env(FOLDER, folder.path());
    command.output().expect("it runs")
}

#[test]
fn dropping_the_runtime_during_writes_ends_the_node_and_not_the_host() {
    let test = "embedding::dropping_the_runtime_during_writes_ends_the_node_and_not_the_host";
    let output = in_a_process(test, |config| {
        for round in 0..100 {
            let config = Config::new(config.data_dir.join(round.to_string()), &config.listen);
            Cluster::<Values>::init(&config).expect("an empty folder");
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(4)
                .enable_all()
                .build();
            let runtime = runtime.expect("threads");
            let node = runtime
                .block_on(Cluster::start(config, Values::default()))
                .expect("starts");
            runtime.block_on(node.propose(Command::AskVersion)).expect("applied");
            for node in std::iter::repeat_n(node.clone(), 8) {
                runtime.spawn(async move { while node.propose(Command::StoreVersion).await.is_ok() {} });
            }
            std::thread::sleep(Duration::from_millis(3));
            drop(runtime);
            assert!(node.status().stopped.is_some(), "round {round}");
        }
    });
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_fatal_error_is_printed_without_a_tracing_subscriber() {
    let test = "embedding::a_fatal_error_is_printed_without_a_tracing_subscriber";
    let output = in_a_process(test, |config| {
        Cluster::<Values>::init(&config).expect("an empty folder");
        config.faults.fail_sync(true);
        tokio::runtime::Runtime::new().expect("threads").block_on(async {
            let _node = Cluster::start(config, Values::default()).await;
            tokio::time::sleep(PATIENCE).await;
        });
    });
    assert_eq!(output.status.code(), Some(70), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("a synced write failed"),
        "{output:?}"
    );
}
