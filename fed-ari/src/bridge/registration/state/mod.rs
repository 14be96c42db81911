//! The registration state machine of one device. Pure: the map and the time are arguments.
//!
//! An event is a hint (`events`), a read of Asterisk decides what is registered (`reads`), and `plan` chooses the next
//! request from the resulting state. A device runs one request at a time. One that fails is not replayed: the device
//! pauses until its next event or check.

mod bindings;
mod device;
mod events;
mod inherit;
mod io;
mod order;
mod outcomes;
mod plan;
mod reads;
mod removal;

use self::device::Step;
pub(super) use self::{
    bindings::{DeviceBindings, Rival},
    device::DeviceState,
    io::{Action, Arrival, Effect, Event, Failure, Input, Job, Listing, Now, Outcome, SOON, When},
    order::{Answer, Answers, Evidence},
};

/// Applies one input. The caller must answer each [`Effect::Run`] with exactly one [`Input::Done`], and each
/// [`Effect::Grant`] with one [`Input::Release`].
pub(super) fn step(device: &mut DeviceState, input: Input, map: &DeviceBindings, now: Now) -> Vec<Effect> {
    let mut step = Step {
        device,
        map,
        now,
        effects: Vec::new(),
    };
    let mut progress = None;
    events::follow_map(&mut step);
    match input {
        Input::Event(uri, event) => events::contact_changed(&mut step, &uri, event),
        Input::Superseded(uri) => events::superseded(&mut step, &uri),
        Input::Listed(listing) => reads::listed(&mut step, &listing),
        Input::Holdings => step.device.takeover_failed = false,
        Input::Reserve => step.device.reservations += 1,
        Input::Release(restored) => events::released(&mut step, &restored),
        Input::Done(outcome) => progress = outcomes::finish(&mut step, outcome),
    }
    events::follow_map(&mut step);
    plan::start_next(&mut step, progress);
    step.effects
}
