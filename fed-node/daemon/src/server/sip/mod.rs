//! The SIP redirect server (RFC 3261 section 8.3).
//!
//! It answers an INVITE with `302 Moved Temporarily` and the node at which the device is registered. It holds no calls
//! and carries no media. `message` parses, `decision` and `response` are pure, and `server` owns the sockets. The map
//! comes in through [`Locator`], time and nonces through [`Stamper`].
//!
//! No input causes a panic or a response larger than the request's headers plus 1,200 bytes. Responses go only to the
//! source address, and only to allowed sources. Memory, connections and lookups are bounded. A response from a stale
//! replica carries `X-Fed-Stale: yes`.

mod config;
mod connections;
mod decision;
pub(super) mod limiter;
mod local_address;
mod locator;
mod lookup;
mod message;
mod response;
mod retransmissions;
mod server;
mod stats;
mod stream;
mod tcp;
mod udp;

#[cfg(test)]
mod tests;

pub use config::{LOOPBACK, RedirectConfig, TargetTransport};
pub use locator::{Located, Locator, Place, Stamp, Stamper, SystemStamper, Target};
pub use lookup::MapLocator;
pub use server::{RedirectServer, StartError};
pub use stats::{Counts, Stats};
