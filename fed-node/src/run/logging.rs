//! Log lines on stderr: text for people, JSON for collectors. Under systemd the journal adds the time itself.

use tracing::{Level, Metadata};
use tracing_subscriber::filter::{Targets, filter_fn};
use tracing_subscriber::fmt::layer;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::base::colour;
use crate::config::{LogConfig, LogFormat};
use crate::telemetry::event_log::LineLayer;

/// Starts logging; a second call changes nothing. The last lines are also kept in memory, for `fed-node logs`.
pub(super) fn start(config: &LogConfig) {
    // The configuration has been checked: a filter that does not parse cannot come here.
    let filter: Targets = config.level.parse().unwrap_or_default();
    let registry = tracing_subscriber::registry()
        .with(filter)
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

/// False for the one thing that nobody is shown, whatever they ask for: at `trace` the library of the event socket writes out whole requests, and
/// with them the password of the ARI.
fn has_no_secrets(metadata: &Metadata<'_>) -> bool {
    !(metadata.target().starts_with("tungstenite") && *metadata.level() == Level::TRACE)
}
