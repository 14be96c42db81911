//! One connection that was let in, and who is at the other end.

use std::future::Future;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use super::NodeName;
use super::guests::{Known, Seat};
use crate::platform::net::Stream;

/// The remote end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caller {
    /// The node that its certificate names, if a trusted CA issued it.
    pub name: Option<NodeName>,
    /// The [fingerprint](super::fingerprint) of that CA.
    pub authority: Option<[u8; 32]>,
    /// The SHA-256 of the certificate that it presented, if any.
    pub certificate: Option<[u8; 32]>,
    /// Whether that certificate is marked with [`NEWCOMER`](super::NEWCOMER).
    pub newcomer: bool,
    /// Whether the connection is encrypted.
    pub secure: bool,
    /// The remote address.
    pub address: SocketAddr,
}

/// The connection of a request, found in the request's extensions.
#[derive(Debug, Clone)]
pub struct Visit {
    /// The remote end.
    pub caller: Caller,
    /// The node and CA of a recently expired certificate. It authenticates nothing but a request for a new one.
    pub(crate) renewable: Option<(NodeName, [u8; 32])>,
    known: Known,
    refused: Arc<AtomicU32>,
    cut: CancellationToken,
}

/// Refused calls after which a connection that is not known ends.
const REFUSALS: u32 = 64;

impl Visit {
    /// Marks the connection as authenticated, which exempts it from eviction and from
    /// [`Limits::stranger`](super::Limits::stranger).
    pub fn make_known(&self) {
        self.known.set();
    }

    /// Counts a request that failed authentication. An unauthenticated connection is closed after 64.
    pub fn refused(&self) {
        if !self.known.is_set() && self.refused.fetch_add(1, Ordering::Relaxed) + 1 >= REFUSALS {
            self.cut.cancel();
        }
    }
}

/// A connection accepted by a [listener](super::Door).
pub struct Connection {
    stream: Bytes,
    caller: Caller,
    pub(super) renewable: Option<(NodeName, [u8; 32])>,
    seat: Seat,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
    /// None once the connection is known.
    allowance: Option<Allowance>,
    refused: Arc<AtomicU32>,
}

enum Bytes {
    Plain(Stream),
    Tls(Box<TlsStream<Stream>>),
}

/// What a stranger may use of this node.
struct Allowance {
    bytes: usize,
    until: Pin<Box<Sleep>>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("caller", &self.caller)
            .finish_non_exhaustive()
    }
}

impl Connection {
    pub(super) fn plain(stream: Stream, address: SocketAddr, seat: Seat) -> Self {
        let caller = Caller {
            name: None,
            authority: None,
            certificate: None,
            newcomer: false,
            secure: false,
            address,
        };
        Self::new(Bytes::Plain(stream), caller, seat)
    }

    pub(super) fn tls(stream: TlsStream<Stream>, caller: Caller, seat: Seat) -> Self {
        Self::new(Bytes::Tls(Box::new(stream)), caller, seat)
    }

    fn new(stream: Bytes, caller: Caller, seat: Seat) -> Self {
        let cut = Box::pin(seat.cut.clone().cancelled_owned());
        Self {
            stream,
            caller,
            seat,
            cut,
            renewable: None,
            allowance: None,
            refused: Arc::default(),
        }
    }

    /// Lets it send so many bytes, and stay so long, until it is known.
    pub(super) fn limit(&mut self, bytes: usize, stay: std::time::Duration) {
        let until = Box::pin(tokio::time::sleep(stay));
        self.allowance = Some(Allowance { bytes, until });
    }

    /// The remote end.
    #[must_use]
    pub fn caller(&self) -> Caller {
        self.caller
    }

    /// Ready when it must end, with the reason.
    fn ended(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let ended = |why| Poll::Ready(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        if self.cut.as_mut().poll(cx).is_ready() {
            return ended(
                "connection closed: the node was removed, its CA is no longer trusted, it was evicted by newer \
                 connections, or all its requests were denied",
            );
        }
        if let Some(allowance) = self.allowance()
            && allowance.until.as_mut().poll(cx).is_ready()
        {
            return ended("unauthenticated connection timed out");
        }
        Poll::Pending
    }

    fn allowance(&mut self) -> Option<&mut Allowance> {
        if self.seat.known.is_set() {
            self.allowance = None;
        }
        self.allowance.as_mut()
    }
}

impl Connected for Connection {
    type ConnectInfo = Visit;

    fn connect_info(&self) -> Visit {
        Visit {
            caller: self.caller,
            renewable: self.renewable,
            known: self.seat.known.clone(),
            refused: self.refused.clone(),
            cut: self.seat.cut.clone(),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        // One that never stops sending is cut off too.
        if this.seat.cut.is_cancelled() {
            return this.ended(cx).map(Err);
        }
        let before = buf.filled().len();
        let read = match &mut this.stream {
            Bytes::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            Bytes::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
        };
        if read.is_pending() {
            return this.ended(cx).map(Err);
        }
        if let Some(allowance) = this.allowance() {
            let read = buf.filled().len() - before;
            let left = allowance.bytes.checked_sub(read);
            allowance.bytes = left.ok_or_else(|| io::Error::other("unauthenticated connection sent too much data"))?;
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = match &mut self.stream {
            Bytes::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Bytes::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
        };
        if written.is_pending() {
            self.ended(cx).map(Err)
        } else {
            written
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = match &mut self.stream {
            Bytes::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, bytes),
            Bytes::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, bytes),
        };
        if written.is_pending() {
            self.ended(cx).map(Err)
        } else {
            written
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Bytes::Plain(stream) => stream.is_write_vectored(),
            Bytes::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Bytes::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Bytes::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.seat.cut.is_cancelled() {
            // Nobody waits for one that was cut off.
            return Poll::Ready(ready!(self.ended(cx)).kind().into()).map(Err);
        }
        match &mut self.stream {
            Bytes::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Bytes::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
