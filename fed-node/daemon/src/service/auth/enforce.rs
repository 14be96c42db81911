//! Applies roles, limits and auditing to every service method, whichever protocol called it.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::authenticate::{REAUTHORIZE_EVERY, token_revoked};
use super::rules::path_of;
use crate::service::{ApiService, Authenticator, Caller, ErrorKind, ServiceResult};

/// The replies of a streaming method.
pub(crate) type Replies<T> = BoxStream<'static, ServiceResult<T>>;

impl ApiService {
    /// Runs the body of a method if `caller` is authorized for `operation`. Boxed, because the write path's future is
    /// large and deeply nested.
    pub(crate) fn call<'a, T: Send + 'a>(
        &'a self,
        caller: &'a Caller,
        operation: &'a str,
        run: impl Future<Output = ServiceResult<T>> + Send + 'a,
    ) -> BoxFuture<'a, ServiceResult<T>> {
        let run: BoxFuture<'a, _> = Box::pin(run);
        Box::pin(async move { Ok(enforce(&self.0.door, caller, operation, run).await?.0) })
    }

    /// [`Self::call`] for a streaming method. The stream ends with an error if the token is revoked or expires.
    pub(crate) async fn stream<T, S>(
        &self,
        caller: &Caller,
        operation: &str,
        run: impl Future<Output = ServiceResult<S>>,
    ) -> ServiceResult<Replies<T>>
    where
        T: Send + 'static,
        S: Stream<Item = ServiceResult<T>> + Send + 'static,
    {
        let (replies, caller) = enforce(&self.0.door, caller, operation, run).await?;
        Ok(while_authorized(self.0.door.clone(), caller, replies.boxed()))
    }
}

/// Returns the result of `run`, and the caller with the request's permits.
pub(super) async fn enforce<T>(
    auth: &Authenticator,
    caller: &Caller,
    operation: &str,
    run: impl Future<Output = ServiceResult<T>>,
) -> ServiceResult<(T, Caller)> {
    // A listener may authorize a request early, to avoid reading the body of one that will be denied.
    let caller = if caller.authorized_for == Some(operation) {
        caller.clone()
    } else {
        auth.authorize(caller, &path_of(operation))?
    };
    let reply = run.await.inspect_err(|error| {
        if error.kind == ErrorKind::PermissionDenied {
            auth.refused_inside(&caller.who, &path_of(operation));
        }
    })?;
    Ok((reply, caller))
}

pub(super) fn while_authorized<T: Send + 'static>(
    auth: Arc<Authenticator>,
    caller: Caller,
    replies: Replies<T>,
) -> Replies<T> {
    use std::task::Poll::Ready;
    let mut check = interval_at(Instant::now() + REAUTHORIZE_EVERY, REAUTHORIZE_EVERY);
    check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut replies = Some(replies);
    let stream = futures::stream::poll_fn(move |cx| {
        let Some(open) = &mut replies else { return Ready(None) };
        while check.poll_tick(cx).is_ready() {
            if !auth.may_stay(&caller) {
                replies = None;
                return Ready(Some(Err(token_revoked())));
            }
        }
        open.poll_next_unpin(cx)
    });
    stream.boxed()
}
