//! Asterisk for the federation: the ARI client, the bridge, rendering, the call router and a simulated Asterisk.

pub mod ami;
pub mod bridge;
pub mod classic;
pub mod client;
mod digest;
#[cfg(test)]
#[path = "../../tests/fuzz/mod.rs"]
mod fuzzing;
mod limits;
pub mod plan;
pub mod port;
pub mod realtime;
pub mod render;
pub mod router;
pub mod services;
pub mod sim;
pub mod sip;
mod standby;
pub mod stanzas;
pub mod trunk_encryption;
