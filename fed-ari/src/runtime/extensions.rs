//! Gives each of the federation's numbers a real extension, and then takes the switches out of `fed-users`.
//!
//! Asterisk waits up to 10 ms at each lookup through a switch, also for calls that are not the federation's. A dialplan
//! reload or a restart drops the extensions and restores the switches, so no number is ever unreachable.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    future::pending,
    time::Duration,
};

use fed_core::{
    event::Change,
    features::site::{Site, short_numbers},
    ids::{DeviceId, Revision, UserId},
    kinds::Schema,
    kinds::{FeatureCodes, Kind, OutboundRoute, RecordChange},
    kv::StoreError,
    map::MapView,
    services::EMERGENCY_NUMBERS,
    trunks::outbound_patterns,
};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{Fault, Follower, Services, config_file::unless_refused};
use crate::{
    ami::{Action, Ami, AmiError},
    port::MapEvent,
};

const CONTEXT: &str = "fed-extensions";

/// The context that includes the switches. Removing a context is atomic; removing an include is not.
const LOOKUP: &str = "fed-lookup";

/// An extension that no call can reach. It is missing after a reload, which raises no AMI event.
const SENTINEL: &str = "~loaded";
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Asterisk searches a context linearly, which takes about 1 ms for this many.
const MOST: usize = 25_000;

/// The size, as one regular expression, of the outbound patterns that get exact extensions: about 2,000 of them.
const OUTBOUND_BYTES: usize = 50_000;

/// How long provisioning waits for the extensions of the same change.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// Users read from the map at once.
const PAGE: usize = 200;

/// What gives rise to some extensions.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Holder {
    User(UserId),
    Device(DeviceId),
    /// The numbers of records, feature codes and outbound routes.
    Records,
}

impl Holder {
    fn of(change: &Change) -> Option<Self> {
        match change {
            Change::UserPut { id } | Change::UserDeleted { id } => Some(Self::User(id.clone())),
            Change::DevicePut { id } | Change::DeviceDeleted { id } => Some(Self::Device(id.clone())),
            _ => RecordChange::of(change)
                .filter(|of| {
                    of.schema.takes_calls() || [FeatureCodes::NAME, OutboundRoute::NAME].contains(&of.record.kind)
                })
                .map(|_| Self::Records),
        }
    }

    fn extensions(&self, view: &MapView<'_>) -> Result<Vec<String>, StoreError> {
        let (mut names, mut numbers) = (Vec::new(), Vec::new());
        match self {
            Self::User(id) => {
                if let Some(user) = view.user(id)? {
                    numbers = user.value.numbers;
                    names.push(id.to_string());
                }
            }
            Self::Device(id) => names.extend(view.device(id)?.map(|_| id.to_string())),
            Self::Records => numbers = view.record_numbers()?,
        }
        for number in numbers {
            names.extend(short_numbers(view, number.as_str())?.into_iter().map(str::to_owned));
            names.push(number.into());
        }
        // Asterisk ignores dashes in extensions.
        names.iter_mut().for_each(|name| name.retain(|c| c != '-'));
        if *self == Self::Records {
            for (_, set) in view.records::<FeatureCodes>()? {
                names.extend(set.value.prefixes().map(|code| format!("_{code}.")));
            }
            let outbound = outbound_patterns(view, OUTBOUND_BYTES)?;
            names.extend(BTreeSet::from_iter(
                outbound.iter().flat_map(|pattern| with_dots(pattern)),
            ));
        }
        Ok(names)
    }
}

/// An outbound pattern as extensions: itself, and one for each position at which a number can have its first dot.
///
/// Asterisk ignores dashes, but not dots. A general pattern for dots would turn the 404 of unknown numbers into 484.
fn with_dots(pattern: &str) -> Vec<String> {
    let starts = pattern.char_indices().skip(1).filter(|(index, next)| {
        let before = &pattern[..*index];
        before.matches('[').count() == before.matches(']').count() && !".!".contains(*next)
    });
    let dotted = starts.map(|(index, _)| format!("_{}[.].", &pattern[..index]));
    dotted.chain([format!("_{pattern}")]).collect()
}

/// The extensions that Asterisk should have.
#[derive(Default)]
struct Wanted {
    by_holder: HashMap<Holder, Vec<String>>,
    /// How many holders each has.
    counts: BTreeMap<String, usize>,
}

impl Wanted {
    /// Stops early if there are too many.
    async fn read(services: &Services) -> Result<(Self, Revision), StoreError> {
        let (snapshot, mut wanted, mut after) = (services.port.local(), Self::default(), None);
        wanted.update(&snapshot.view(), Holder::Records)?;
        while !wanted.is_too_many() {
            let page = snapshot.view().users(after.as_ref(), PAGE)?;
            let Some(last) = page.last() else { break };
            after = Some(last.value.id.clone());
            for user in page {
                for device in snapshot.view().device_ids_of(&user.value.id)? {
                    wanted.update(&snapshot.view(), Holder::Device(device))?;
                }
                wanted.update(&snapshot.view(), Holder::User(user.value.id))?;
            }
            tokio::task::yield_now().await;
        }
        Ok((wanted, snapshot.revision))
    }

    /// Patterns have a bound of their own.
    fn is_too_many(&self) -> bool {
        // They begin with `_`, which precedes this character.
        let patterns = || self.counts.range("_".to_owned().."`".to_owned()).count();
        self.counts.len() > MOST && self.counts.len() - patterns() > MOST
    }

    /// Rereads one holder. Returns the extensions that may have appeared or disappeared.
    fn update(&mut self, view: &MapView<'_>, holder: Holder) -> Result<Vec<String>, StoreError> {
        let (new, old) = (
            holder.extensions(view)?,
            self.by_holder.remove(&holder).unwrap_or_default(),
        );
        for name in &new {
            *self.counts.entry(name.clone()).or_default() += 1;
        }
        for name in &old {
            let count = self.counts.remove(name).filter(|count| *count > 1);
            self.counts.extend(count.map(|count| (name.clone(), count - 1)));
        }
        self.by_holder.extend((!new.is_empty()).then(|| (holder, new.clone())));
        Ok([new, old].concat())
    }
}

impl Services {
    /// Waits until the numbers of `revision` can be dialled, so that nothing reports a user as ready before that.
    pub(crate) async fn extensions_written(&self, revision: Revision) {
        let mut written = self.extensions.subscribe();
        let _ = timeout(
            LONGEST_WAIT,
            written.wait_for(|written| written.is_none_or(|at| at >= revision)),
        )
        .await;
    }
}

/// Runs until Asterisk has lost the extensions.
pub(super) async fn keep(services: &Services, ami: &Ami) -> Result<(), Fault> {
    /// Also when the task is cancelled.
    struct Reset<'a>(&'a Services);
    impl Drop for Reset<'_> {
        fn drop(&mut self) {
            self.0.extensions.send_replace(None);
        }
    }
    let _reset = Reset(services);
    // Older stanzas lack the context, and an edge does not know every number.
    if !exists(ami, CONTEXT).await? || exists(ami, "fed-edge").await? {
        return Ok(());
    }
    let kept = follow(services, ami).await;
    if !ami.is_closed() {
        restore_switches(ami).await?;
    }
    if kept? == Ended::TooMany {
        tracing::info!("calls take the slower lookup: the federation has over {MOST} numbers and names");
        services.extensions.send_replace(None);
        withdraw(ami).await?;
        pending::<()>().await;
    }
    Ok(())
}

#[derive(PartialEq, Eq)]
enum Ended {
    Lost,
    TooMany,
}

async fn follow(services: &Services, ami: &Ami) -> Result<Ended, Fault> {
    let (mut wanted, revision) = Wanted::read(services).await?;
    let mut watch = services.port.watch(revision);
    if wanted.is_too_many() {
        return Ok(Ended::TooMany);
    }
    let listed = unless_refused(ami.list(Action::new("ShowDialPlan").with("Context", CONTEXT)).await)?;
    let mut present: BTreeSet<String> = listed
        .iter()
        .flatten()
        .map(|item| item.get("Extension").to_owned())
        .collect();
    present.retain(|name| !["", SENTINEL].contains(&name.as_str()));
    add_sentinel(ami, CONTEXT).await?;
    let mut stale: BTreeSet<String> = present.iter().chain(wanted.counts.keys()).cloned().collect();
    let (mut revision, mut has_switches, mut checks) = (revision, true, interval(CHECK_EVERY));
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // Asterisk keeps a sorted list, so it inserts fastest in descending order.
        while let Some(name) = stale.pop_last() {
            if wanted.counts.contains_key(&name) {
                if !present.contains(&name) {
                    add(ami, CONTEXT, &name).await?;
                    present.insert(name);
                }
            } else if present.remove(&name) {
                let remove = Action::new("DialplanExtensionRemove").with("Context", CONTEXT);
                unless_refused(ami.send(remove.with("Extension", name)).await)?;
            }
        }
        services.extensions.send_replace(Some(revision));
        // Changes that arrived during the first load come before the switches go.
        tokio::select! {
            biased;
            event = watch.next() => {
                let MapEvent::Changes { revision: next, changes } = event else { return Ok(Ended::Lost) };
                let snapshot = services.port.local();
                if changes.iter().any(|change| changes_short_numbers(&snapshot.view(), change)) {
                    wanted = Wanted::read(services).await?.0;
                    stale.extend(present.iter().chain(wanted.counts.keys()).cloned());
                }
                for holder in changes.iter().filter_map(Holder::of) {
                    stale.extend(wanted.update(&snapshot.view(), holder)?);
                }
                if wanted.is_too_many() {
                    return Ok(Ended::TooMany);
                }
                revision = next;
            }
            _ = checks.tick() => {
                if std::mem::take(&mut has_switches) && exists(ami, LOOKUP).await? {
                    ami.command(&format!("dialplan remove context {LOOKUP}")).await?;
                }
                if was_reloaded(ami, CONTEXT).await? {
                    return Ok(Ended::Lost);
                }
            }
        }
    }
}

async fn exists(ami: &Ami, place: &str) -> Result<bool, AmiError> {
    Ok(ami.variable("", &format!("DIALPLAN_EXISTS({place})")).await? == "1")
}

pub(crate) async fn add_sentinel(ami: &Ami, context: &str) -> Result<(), AmiError> {
    add(ami, context, SENTINEL).await
}

/// Whether the dialplan was reloaded since [`add_sentinel`].
pub(crate) async fn was_reloaded(ami: &Ami, context: &str) -> Result<bool, AmiError> {
    Ok(!exists(ami, &format!("{context},{SENTINEL},1")).await?)
}

/// The call continues in `fed-call`, and stays in the context in which it was dialled.
async fn add(ami: &Ami, context: &str, name: &str) -> Result<(), AmiError> {
    let add = Action::new("DialplanExtensionAdd")
        .with("Context", context)
        .with("Extension", name);
    let add = add
        .with("Priority", 1)
        .with("Application", "Goto")
        .with("ApplicationData", 9001);
    ami.send(add.with("Replace", "yes")).await.map(drop)
}

async fn restore_switches(ami: &Ami) -> Result<(), AmiError> {
    if !exists(ami, LOOKUP).await? {
        ami.command(&format!("dialplan add include fed-numbers into {LOOKUP}"))
            .await?;
    }
    Ok(())
}

/// Returns to the switches, until the next dialplan reload.
pub(crate) async fn withdraw(ami: &Ami) -> Result<(), AmiError> {
    if exists(ami, CONTEXT).await? {
        restore_switches(ami).await?;
        ami.command(&format!("dialplan remove context {CONTEXT}")).await?;
    }
    Ok(())
}

/// Whether a change can add or remove short numbers, or the emergency numbers that the sites route.
fn changes_short_numbers(view: &MapView<'_>, change: &Change) -> bool {
    let is_setting = matches!(change, Change::SettingPut { key } | Change::SettingDeleted { key }
        if key == EMERGENCY_NUMBERS);
    Follower::is_of(change, &[Site::NAME]) || is_setting && view.record_count(Schema::of::<Site>()) != Ok(0)
}

#[cfg(test)]
mod tests {
    use fed_core::{
        command::{Command, Expect},
        ids::Number,
        records::User,
    };

    use super::*;
    use crate::port::memory::MemoryMap;

    #[test]
    fn a_dot_may_follow_each_position_but_the_last() {
        assert_eq!(with_dots("0[1-4]X"), ["_0[.].", "_0[1-4][.].", "_0[1-4]X"]);
        assert_eq!(with_dots("0Z."), ["_0[.].", "_0Z."]);
    }

    #[test]
    fn an_extension_stays_while_any_holder_needs_it() {
        let (map, mut wanted) = (MemoryMap::new(), Wanted::default());
        let mut put = |id: &str, numbers: &[&str]| {
            let mut user = User::new(UserId::new(id).expect("an id"));
            user.numbers = numbers
                .iter()
                .map(|number| Number::new(*number).expect("a number"))
                .collect();
            let (holder, expect) = (Holder::User(user.id.clone()), Expect::Any);
            map.apply(Command::PutUser { user, expect });
            wanted.update(&map.snapshot().view(), holder).expect("reads");
            Vec::from_iter(wanted.counts.keys().cloned()).join(" ")
        };
        assert_eq!(put("ann", &["10-01", "7"]), "1001 7 ann");
        assert_eq!(put("bob", &["1001"]), "1001 7 ann bob");
        assert_eq!(put("ann", &[]), "1001 ann bob");
        assert_eq!(put("bob", &[]), "ann bob");
    }
}
