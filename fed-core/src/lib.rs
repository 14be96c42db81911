//! The federation's map, pure: types, commands, the state machine, routing and stored encoding.
//!
//! Nothing here waits, reads a clock, draws a random number or opens a file: what goes in is a store
//! ([`kv`]) and a command ([`command`]), what comes out is changes to the store, a reply and events. The
//! same log therefore gives the same map on every node.
//!
//! Where to start: [`records`] and [`kinds`] say what the map holds, [`command`] how it changes, [`map`] applies and
//! reads it, [`call`] and [`features`] decide where a call goes, [`machine`] is the generic applier that gives every
//! command one effect and every change a revision.
//!
//! Without the default feature `federation`, only [`machine`], [`kv`], [`codec`] and [`ids`] are built.

#[cfg(feature = "federation")]
pub mod audit;
#[cfg(feature = "federation")]
pub mod call;
#[cfg(feature = "federation")]
pub mod capability;
pub mod codec;
#[cfg(feature = "federation")]
pub mod command;
#[cfg(feature = "federation")]
pub mod edge;
#[cfg(feature = "federation")]
pub mod event;
#[cfg(feature = "federation")]
pub mod features;
pub mod ids;
#[cfg(feature = "federation")]
pub mod kinds;
pub mod kv;
pub mod machine;
#[cfg(feature = "federation")]
pub mod map;
#[cfg(feature = "federation")]
pub mod presence;
#[cfg(feature = "federation")]
pub mod records;
#[cfg(feature = "federation")]
pub mod route;
#[cfg(feature = "federation")]
pub mod sealing;
#[cfg(feature = "federation")]
pub mod services;
#[cfg(feature = "federation")]
mod stored;
#[cfg(feature = "federation")]
pub mod trunks;
