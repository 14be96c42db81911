//! Wraps a response body to hold the request's permits until the client has read it, and to discard buffered messages
//! once the token is revoked or expires.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use fed_core::audit::Actor;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::HeaderMap;

use crate::service::auth::authenticate::{Authenticator, REAUTHORIZE_EVERY, token_revoked};
use crate::service::auth::caller::Caller;

/// The body of an answer to somebody who may not stay for ever.
pub(crate) struct WhileAllowed {
    inner: Body,
    door: Arc<Authenticator>,
    caller: Caller,
    look: Pin<Box<Sleep>>,
    ended: bool,
}

impl WhileAllowed {
    /// Puts the look around `inner`; nothing of it is read after a look that found the caller gone.
    pub(crate) fn around(inner: Body, door: Arc<Authenticator>, caller: Caller) -> Body {
        // Of the others there is nothing to look up.
        if inner.is_end_stream() || !matches!(caller.who, Actor::Token(_)) {
            return inner;
        }
        Body::new(Self {
            inner,
            door,
            caller,
            look: Box::pin(sleep_until(Instant::now() + REAUTHORIZE_EVERY)),
            ended: false,
        })
    }
}

impl HttpBody for WhileAllowed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if this.ended {
            return Poll::Ready(None);
        }
        loop {
            // By the clock and not by the timer, which is only set by an answer that makes its caller wait.
            if Instant::now() >= this.look.deadline() {
                this.look.as_mut().reset(Instant::now() + REAUTHORIZE_EVERY);
                if !this.door.may_stay(&this.caller) {
                    this.ended = true;
                    let mut trailers = HeaderMap::new();
                    let told = Status::from(token_revoked()).add_header(&mut trailers);
                    return Poll::Ready(Some(told.map(|()| Frame::trailers(trailers))));
                }
            }
            if let Poll::Ready(frame) = Pin::new(&mut this.inner).poll_frame(cx) {
                return Poll::Ready(frame);
            }
            if this.look.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.ended || self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
