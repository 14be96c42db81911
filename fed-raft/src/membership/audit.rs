//! What is written down of the changes of the members: by the program around the leader, before each is made.

use std::time::Duration;

use bytes::Bytes;
use fed_machine::ids::NodeId;
use fed_machine::machine::Machine;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::Members;
use super::{Asked, Changed};

/// Longest wait for a notice to be written down.
const WITHIN: Duration = Duration::from_secs(3);
/// Who does not know what became of a change asks for it again, no longer than this.
const SAME_ATTEMPT: Duration = Duration::from_secs(15);

/// A membership change or leadership transfer that is about to be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// A description. The only text in it that a member controls is its own address.
    pub what: String,
    /// The requesting node, or the leader for an automatic change.
    pub asked_by: NodeId,
    /// The requester's [`MembersOrder::for_whom`](crate::MembersOrder::for_whom), or empty.
    pub for_whom: Bytes,
    /// Set if this notice reports that a change announced earlier has failed.
    pub failed: Option<String>,
}

/// The membership audit hook. It runs on the leader only.
pub trait Scribe: Send + Sync + 'static {
    /// Records the notice. The change waits for this, and is abandoned if it fails.
    fn write(&self, notice: Notice) -> BoxFuture<'_, Result<(), String>>;
}

/// What was written down last, and when, while it is not known what became of it.
#[derive(Debug, Default)]
pub(crate) struct Written(Option<(Notice, Instant)>);

impl<M: Machine> Members<M> {
    /// Has a change written down that is about to be made, once for all attempts at it.
    pub(crate) async fn write_down(&self, written: &mut Written, what: String, asked: &Asked) -> Result<(), Changed> {
        let Some(scribe) = self.scribe.get() else { return Ok(()) };
        let notice = Notice {
            what,
            asked_by: NodeId(asked.by),
            for_whom: asked.for_whom.clone(),
            failed: None,
        };
        if matches!(&written.0, Some((last, at)) if *last == notice && at.elapsed() < SAME_ATTEMPT) {
            return Ok(());
        }
        let why = match tokio::time::timeout(WITHIN, scribe.write(notice.clone())).await {
            Ok(Ok(())) => {
                written.0 = Some((notice, Instant::now()));
                return Ok(());
            }
            Ok(Err(why)) => why,
            Err(_) => "no majority confirmed it in time".to_owned(),
        };
        Err(Changed::Unknown(format!(
            "the audit entry cannot be written yet: {why}"
        )))
    }

    /// Tells the scribe what became of the change, where that is known and not what was written.
    pub(crate) async fn settle(&self, written: &mut Written, made: &Changed) {
        if matches!(made, Changed::Unknown(_)) {
            return;
        }
        if let (Some((notice, _)), Changed::Refused(why), Some(scribe)) = (written.0.take(), made, self.scribe.get()) {
            let failed = Some(why.clone());
            // Written or not, whoever asked is told.
            drop(tokio::time::timeout(WITHIN, scribe.write(Notice { failed, ..notice })).await);
        }
    }
}
