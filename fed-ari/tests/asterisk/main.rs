//! The ARI client against the simulated Asterisk.

mod calls;
mod common;
mod events;
mod objects;
