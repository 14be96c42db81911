//! The registration state machine of one device. Pure: the map and the time are arguments.
//!
//! An input updates the state of a contact at once and may queue tasks. A device runs one task at a time, in order.
//! A task that fails is not replayed: the device is checked, and the listing of its contacts yields new tasks.

mod bindings;
mod device;
mod echo;
mod events;
mod io;
mod listing;
mod tasks;

use std::time::Instant;

use self::device::Step;
pub(super) use self::{
    bindings::{Age, Ages, DeviceBindings, Rival},
    device::DeviceState,
    io::{Action, Arrival, Effect, Failure, Input, Job, Listing, Outcome, SOON, When},
};

/// Applies one input. The caller must answer each [`Effect::Run`] with exactly one [`Input::Done`].
pub(super) fn step(device: &mut DeviceState, input: Input, map: &DeviceBindings, now: Instant) -> Vec<Effect> {
    let mut step = Step {
        device,
        map,
        now,
        effects: Vec::new(),
    };
    match input {
        Input::ContactUp(uri, arrival) => events::contact_up(&mut step, &uri, arrival),
        Input::ContactDown(uri, at) => events::contact_down(&mut step, &uri, at),
        Input::Superseded(uri) => events::superseded(&mut step, &uri),
        Input::Listed(listing) => listing::reconcile(&mut step, &listing),
        Input::Done(outcome) => tasks::finish(&mut step, outcome),
    }
    tasks::start_next(&mut step);
    step.effects
}
