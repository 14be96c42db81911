//! Shares the states of a home's own hints, so that every server's lamps show what the home's do.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use fed_core::{
    features::home::{Home, HomeExtension, HomeNumber},
    ids::{Number, UserId},
    map::MapView,
    presence::{Entry, Lamp, Subject},
};
use tokio::sync::watch;

use super::survey::Found;
use crate::{
    ami::{Action, Ami, Packet},
    call::Result,
    runtime::Services,
};

/// Asterisk's `enum ast_extension_states`.
fn lamp(status: &str) -> Option<Lamp> {
    Some(match status {
        "0" => Lamp::Idle,
        "1" => Lamp::InUse,
        "2" => Lamp::Busy,
        "4" => Lamp::Unavailable,
        "8" => Lamp::Ringing,
        "9" => Lamp::RingingInUse,
        "16" | "17" => Lamp::OnHold,
        _ => return None,
    })
}

/// The names under which the federation knows a number of this home.
fn names(view: &MapView<'_>, (name, home): &(String, Home), number: &str) -> Result<Vec<String>> {
    let published = home.published(number);
    let user = view.number(&Number::new(published.as_str())?)?;
    let of = match &user {
        Some(user) => HomeExtension::of(view, user.as_str())?.map(|of| of.home),
        None => HomeNumber::of(view, &published)?.map(|of| of.home),
    };
    let names = user.map(UserId::into).into_iter().chain([published]);
    Ok(names.filter(|_| of.as_ref() == Some(name)).collect())
}

/// This node's entries, which it withdraws when it stops.
struct Shared<'a>(&'a Services, BTreeSet<String>);

impl Shared<'_> {
    fn set(&mut self, name: String, lamp: Option<Lamp>) {
        let key = (Subject::Hint(name.clone()), String::new());
        self.0.presence.set(key, lamp.map(Entry::Lamp));
        match lamp {
            Some(_) => self.1.insert(name),
            None => self.1.remove(&name),
        };
    }
}

impl Drop for Shared<'_> {
    fn drop(&mut self) {
        self.1.clone().into_iter().for_each(|name| self.set(name, None));
    }
}

/// Runs until the connection ends. `found` changes after each round of the mirror.
pub(super) async fn share(services: &Services, ami: &Ami, mut found: watch::Receiver<Arc<Found>>) -> Result {
    let (mut events, mut shared) = (ami.events(&["ExtensionStatus"]), Shared(services, BTreeSet::new()));
    let mut listed = HashMap::new();
    loop {
        let (hints, snapshot) = (Arc::clone(&found.borrow_and_update()), services.port.local());
        let mut known = HashMap::new();
        if let Some(home) = Home::of(&snapshot.view(), services.port.here())? {
            for (number, context) in &hints.hints {
                known.insert(
                    (context.clone(), number.clone()),
                    names(&snapshot.view(), &home, number)?,
                );
            }
        }
        let wanted = BTreeSet::from_iter(known.values().flatten().cloned());
        (&shared.1 - &wanted)
            .into_iter()
            .for_each(|name| shared.set(name, None));
        let mut show = |hint: &Packet| {
            for name in known
                .get(&(hint.get("Context").to_owned(), hint.get("Exten").to_owned()))
                .into_iter()
                .flatten()
            {
                shared.set(name.clone(), lamp(hint.get("Status")));
            }
        };
        // The listing is long, and holds back the events of calls.
        if known != listed {
            while events.try_recv().is_ok() {}
            ami.list(Action::new("ExtensionStateList"))
                .await?
                .iter()
                .for_each(&mut show);
            listed.clone_from(&known);
        }
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    Some(event) => show(&event),
                    None => return Ok(()),
                },
                changed = found.changed() => break changed?,
            }
        }
    }
}
