//! The bridge, the router and the stanzas between simulated Asterisks and a map in memory.

mod bare;
mod calls;
mod compared;
mod crowds;
mod faults;
mod followed;
mod later;
mod leaving;
mod moves;
mod numbers;
mod objects;
mod refused;
mod returning;
mod settled;
mod site;
mod stanzas;
