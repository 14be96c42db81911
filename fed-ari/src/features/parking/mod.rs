//! Assigns parking slots across the federation, and finds parked calls.
//!
//! A call stays at the server where it was parked, and its slot shows in presence. Until it does, the live node with
//! the lowest id reserves the slot. The two sides of a partition may fill the same slot; neither call is lost.

use crate::runtime::peers::{PeerRequest, Senders};
use std::{
    future::ready,
    sync::Arc,
    time::{Duration, Instant},
};

use fed_core::{ids::Number, kinds::ParkingLot, presence::Slot};

use crate::{
    call::{Context, Ending, Feature, Result, Step, Then, entry, label},
    names::PARKING_LOT,
    render::music_class,
    runtime::Services,
};

pub(super) const FEATURE: Feature = Feature::new(&[
    entry!("fed-park/park", park),
    entry!("fed-park/retrieve", retrieve),
    entry!("fed-park/here", unpark).unprivileged(),
])
.with_dialplan(&[include_str!("park.conf")])
.with_task(|services, _| {
    let arbiter = Arc::clone(&services);
    services.peers.handle(SERVICE, move |_, slots: Vec<u32>| {
        ready(Ok(reserve_here(&arbiter, &slots)))
    });
    Box::pin(ready(()))
});

const SERVICE: PeerRequest<Vec<u32>, Option<u32>> = PeerRequest::new("parking", Senders::AllNodes);
const RESERVATION: Duration = Duration::from_secs(5);

const FULL: Ending = Ending {
    cause: Ending::FAILED.cause,
    ..Ending::say("pbx-parkingfailed")
};
const EMPTY: Ending = Ending::say("pbx-invalidpark");

/// Parks in the slot that the argument names, or in the first free one of the user's lots.
async fn park(cx: &mut Context<'_>) -> Result<Step> {
    let slots = match cx.argument.as_str() {
        "" => Slot::of_user(&cx.map().view(), cx.user.as_ref())?,
        slot => Vec::from_iter(Slot::named(&cx.map().view(), slot)?),
    };
    let Some(slot) = reserve(cx.services, &slots).await else {
        return Ok(Step::End(FULL));
    };
    park_in(cx, slot).await
}

/// Also sets what the dialplan needs to return the call without fed-node.
async fn park_in(cx: &mut Context<'_>, slot: Slot) -> Result<Step> {
    cx.set("FED_PARK_TIME", &slot.return_after.to_string()).await?;
    cx.set("PARKINGEXTEN", &slot.number.to_string()).await?;
    let holder = cx
        .map()
        .view()
        .record_of_number(&Number::new(slot.number.to_string())?)?;
    let lot = holder
        .map(|lot| cx.map().view().record::<ParkingLot>(&lot.id))
        .transpose()?
        .flatten();
    let ParkingLot {
        return_to, name_prefix, ..
    } = lot.map(|lot| lot.value).unwrap_or_default();
    cx.set("_FED_PARK_TO", &return_to.unwrap_or_default()).await?;
    cx.set(
        "FED_PARK_LABEL",
        &label(&name_prefix.unwrap_or(format!("Parked {}:", slot.number))),
    )
    .await?;
    // A leg from another server has no music class.
    let ([class], music) = (
        cx.read(["CHANNEL(musicclass)"]).await?,
        music_class(&cx.map().view(), None)?,
    );
    if let Some(music) = music.filter(|_| ["", "default"].contains(&class.as_str())) {
        cx.set("CHANNEL(musicclass)", &music).await?;
    }
    // `Park` announces the slot unless the transfer was blind.
    let application = format!("Park({PARKING_LOT},t({})c(fed-park,return,1))", slot.return_after);
    Ok(Step::Execute(application, Then::end(FULL)))
}

/// A call to a slot retrieves it. A blind transfer to a slot parks the call there.
async fn retrieve(cx: &mut Context<'_>) -> Result<Step> {
    if cx.read(["BLINDTRANSFER"]).await? != [""] {
        return park(cx).await;
    }
    let node = cx
        .argument
        .parse()
        .ok()
        .and_then(|slot| cx.services.presence.table.lock().parked_at(slot));
    let (argument, then) = (cx.argument.clone(), Then::end(EMPTY));
    Ok(node.map_or(Step::End(EMPTY), |node| Step::Send {
        node,
        context: "fed-park",
        argument,
        then,
    }))
}

async fn unpark(cx: &mut Context<'_>) -> Result<Step> {
    let parked = format!("${{PARK_GET_CHANNEL({},{PARKING_LOT})}}", cx.argument.parse::<u32>()?);
    cx.show_party_of(&parked).await?;
    Ok(Step::Execute(
        format!("ParkedCall({PARKING_LOT},{})", cx.argument),
        Then::end(Ending::NORMAL),
    ))
}

fn is_free(services: &Services, slot: u32) -> bool {
    services.presence.table.lock().parked_at(slot).is_none()
}

fn reserve_here(services: &Services, slots: &[u32]) -> Option<u32> {
    let mut reserved = services.presence.reservations.lock();
    reserved.retain(|_, since| since.elapsed() < RESERVATION);
    let slot = slots
        .iter()
        .copied()
        .find(|slot| !reserved.contains_key(slot) && is_free(services, *slot))?;
    reserved.insert(slot, Instant::now());
    Some(slot)
}

/// Reserves the first free slot at the first node that answers.
async fn reserve(services: &Services, slots: &[Slot]) -> Option<Slot> {
    // Without AMI the call could never be found again.
    services.ami()?;
    let free: Vec<u32> = slots
        .iter()
        .map(|slot| slot.number)
        .filter(|slot| is_free(services, *slot))
        .collect();
    let number = services
        .arbitrate(SERVICE, &free, || reserve_here(services, &free))
        .await;
    slots.iter().copied().find(|slot| Some(slot.number) == number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::testing::{Office, Script};

    #[test]
    fn a_slot_is_reserved_once() {
        let office = Office::new();
        let reserved = [(); 3].map(|()| reserve_here(&office.services, &[701, 702]));
        assert_eq!(reserved, [Some(701), Some(702), None]);
    }

    #[tokio::test]
    async fn a_parked_call_carries_its_destination_and_its_label() {
        let (office, mut script) = (Office::new(), Script::of("ann"));
        office.put("parking-lot", "main", r#"{"first":701,"last":702,"return_to":"1002"}"#);
        let slot = Slot::named(&office.map.snapshot().view(), "702")
            .expect("reads")
            .expect("a slot");
        park_in(&mut office.context(&mut script), slot).await.expect("parks");
        assert_eq!(
            ["FED_PARK_TO", "FED_PARK_LABEL"].map(|name| script.get(name)),
            ["1002", "Parked%20702%3A%20"]
        );
    }

    #[tokio::test]
    async fn an_empty_slot_is_announced_and_nothing_is_parked_without_ami() {
        let office = Office::new();
        assert_eq!(
            office.call(&mut Script::of("ann"), "fed-park/retrieve", "701").await,
            Step::End(EMPTY)
        );
        let mut transferred = Script::of("ann").with("BLINDTRANSFER", "PJSIP/cat-00000002");
        assert_eq!(
            office.call(&mut transferred, "fed-park/retrieve", "701").await,
            Step::End(FULL)
        );
    }
}
