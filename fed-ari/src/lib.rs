//! Asterisk for the federation: the ARI client, the bridge, rendering, the call router and a simulated Asterisk.

pub mod ami;
pub mod bridge;
mod call;
pub mod classic;
pub mod client;
mod conf;
mod digest;
mod features;
#[cfg(test)]
#[path = "../../tests/fuzz/mod.rs"]
mod fuzzing;
mod limits;
mod live;
mod metrics;
mod names;
pub mod plan;
pub mod port;
pub mod realtime;
pub mod render;
pub mod router;
mod runtime;
pub mod services;
pub mod sim;
pub mod sip;
mod standby;
pub mod stanzas;
pub mod trunk_encryption;
#[doc(hidden)]
pub mod trunk_marks;
#[doc(hidden)]
pub mod trunk_media;
