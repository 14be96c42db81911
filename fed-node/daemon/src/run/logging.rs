//! Log lines on stderr: text for people, JSON for collectors. Under systemd the journal adds the time itself.

use fed_node_base::colour;
use fed_node_base::config::{LogConfig, LogFormat};
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets, filter_fn};
use tracing_subscriber::fmt::layer;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::telemetry::event_log::LineLayer;

/// Starts logging; a second call changes nothing. The last lines are also kept in memory, for `fed-node logs`.
pub(super) fn start(config: &LogConfig) {
    let registry = tracing_subscriber::registry()
        .with(filter(&config.level))
        .with(filter_fn(has_no_secrets))
        .with(LineLayer);
    let under_systemd = std::env::var_os("JOURNAL_STREAM").is_some();
    let colours = colour::on(&std::io::stderr());
    let text = || {
        layer()
            .with_writer(std::io::stderr)
            .with_ansi(colours)
            .with_target(false)
    };
    // An error means that somebody (a test) has set a subscriber before.
    let _ = match config.format {
        LogFormat::Json => registry
            .with(layer().json().flatten_event(true).with_writer(std::io::stderr))
            .try_init(),
        LogFormat::Text if under_systemd => registry.with(text().without_time()).try_init(),
        LogFormat::Text => registry.with(text()).try_init(),
    };
}

/// Logs every heartbeat at `info`, so that level includes it only if the filter names openraft.
const RAFT_CORE: &str = "openraft::core::raft_core";

fn filter(level: &str) -> Targets {
    // The configuration has been checked: a filter that does not parse cannot come here.
    let given: Targets = level.parse().unwrap_or_default();
    // Filters name modules by their released paths, such as `fed_node::service`.
    let moved = given.iter().flat_map(|(target, level)| {
        let module = target.strip_prefix("fed_node::").into_iter();
        module.flat_map(move |module| ["base", "daemon"].map(|part| (format!("fed_node_{part}::{module}"), level)))
    });
    let filter = given.clone().with_targets(moved);
    if filter.default_level() == Some(LevelFilter::INFO) && !level.contains("openraft") {
        return filter.with_target(RAFT_CORE, Level::WARN);
    }
    filter
}

/// False for the one thing that nobody is shown, whatever they ask for: at `trace` the library of the event socket writes out whole requests, and
/// with them the password of the ARI.
fn has_no_secrets(metadata: &Metadata<'_>) -> bool {
    !(metadata.target().starts_with("tungstenite") && *metadata.level() == Level::TRACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_module_path_still_selects_its_module() {
        let filter = filter("warn,fed_node::run=debug");
        assert!(filter.would_enable(module_path!(), &Level::DEBUG));
        assert!(!filter.would_enable("fed_node_daemon::service", &Level::DEBUG));
    }

    #[test]
    fn heartbeats_are_logged_only_on_request() {
        for (level, logged) in [("info", false), ("info,openraft=info", true), ("debug", true)] {
            assert_eq!(filter(level).would_enable(RAFT_CORE, &Level::INFO), logged, "{level}");
            assert!(filter(level).would_enable("fed_raft", &Level::INFO), "{level}");
        }
    }
}
