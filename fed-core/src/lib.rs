//! The federation's map, pure: types, commands, the state machine, routing and stored encoding.
//!
//! Nothing here waits, reads a clock, draws a random number or opens a file: what goes in is a store
//! ([`kv`]) and a command ([`command`]), what comes out is changes to the store, a reply and events. The
//! same log therefore gives the same map on every node.
//!
//! Where to start: [`records`] and [`kinds`] say what the map holds, [`command`] how it changes, [`map`] applies and
//! reads it, [`call`] and [`features`] decide where a call goes, [`machine`] is the generic applier that gives every
//! command one effect and every change a revision.

pub mod audit;
pub mod call;
pub mod capability;
pub mod command;
pub mod edge;
pub mod event;
pub mod features;
pub mod ids;
pub mod kinds;
pub mod map;
pub mod presence;
pub mod records;
pub mod route;
pub mod sealing;
pub mod services;
mod stored;
pub mod trunks;

pub use fed_machine::{codec, kv, machine};
