//! Repeats the delivery of an alert.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use tokio::time::sleep;

use super::Services;

/// Seconds before each attempt. Greylisting takes five minutes or more.
pub(crate) const MAIL: &[u64] = &[0, 2, 10, 30, 60, 300, 900];
/// A phone that is offline may be about to register again. Much later, a call would mislead.
pub(crate) const PHONE: &[u64] = MAIL.split_at(4).0;

/// Returns the last error. It does not keep a node that stops from closing its store.
pub(crate) async fn deliver<F: Future<Output = Result<(), String>>>(
    services: Weak<Services>,
    pauses: &[u64],
    attempt: impl Fn(Arc<Services>) -> F,
) -> Result<(), String> {
    let mut result = Ok(());
    for pause in pauses {
        sleep(Duration::from_secs(*pause)).await;
        result = attempt(services.upgrade().ok_or("the node has stopped")?).await;
        match &result {
            Ok(()) => break,
            Err(error) => tracing::warn!(error, "failed to deliver an alert"),
        }
    }
    result
}
