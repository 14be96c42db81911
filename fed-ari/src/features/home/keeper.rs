//! The tasks of a home's node: they keep the mirror and the directory in line with Asterisk and the map.

use std::{
    collections::BTreeSet,
    io,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use fed_core::{
    command::{Command, Reply},
    event::Change,
    features::home::{Home, HomeExtension, Mirror},
    ids::DeviceId,
    kinds::{Kind, RecordChange},
    services::EMERGENCY_NUMBERS,
};
use tokio::{
    sync::{OnceCell, mpsc::UnboundedReceiver, watch},
    task::spawn_blocking,
    time::{sleep, timeout, timeout_at},
};

use super::{
    callback, caller, contact,
    dialplan::Dialplan,
    directory::Directory,
    handover, lamps,
    listing::Listing,
    survey::{Found, Subject},
};
use crate::{
    ami::{Action, Ami, Packet},
    call::Result,
    client::AriClient,
    port::MapPort,
    runtime::{
        Follower, Services,
        config_file::unless_refused,
        extensions::{CHECK_EVERY, add_sentinel, was_reloaded},
        link,
    },
};

/// The context whose sentinel shows a reload of the dialplan alone, which raises no event.
const WATCHED: &str = crate::names::NOWHERE;

/// Changes and reloads come in bursts.
const SETTLE: Duration = Duration::from_millis(100);

/// For what changes without a reload, such as the objects in a database.
const SURVEY_EVERY: Duration = Duration::from_secs(600);

/// A node whose `leave` is refused is back in the map within this time.
const REFUSED_LEAVE: Duration = Duration::from_secs(10);

/// Half of the time for which the dialplan waits for an answer.
const FIRST_SURVEY: Duration = Duration::from_millis(1_500);

const READ_TIMEOUT: Duration = Duration::from_secs(2);
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
const PER_PROPOSAL: usize = 200;

/// The last survey; empty until there is one.
#[derive(Default)]
pub(super) struct Latest(pub(super) watch::Sender<Arc<Found>>, OnceLock<Instant>);

impl Latest {
    /// The survey for a call. Without one, the call would show another number and skip FreePBX's steps, so calls wait
    /// for the first. They share one deadline: a home that cannot be surveyed delays only its first calls.
    pub(super) async fn for_call(services: &Services) -> Arc<Found> {
        let Self(found, deadline) = &*services.state();
        let (mut found, deadline) = (
            found.subscribe(),
            *deadline.get_or_init(|| Instant::now() + FIRST_SURVEY),
        );
        drop(timeout_at(deadline.into(), found.wait_for(|found| !found.context.is_empty())).await);
        Arc::clone(&found.borrow())
    }
}

pub(super) fn file(ari: &AriClient) -> Result<PathBuf> {
    Ok(ari
        .store()
        .ok_or("this node shares no folder with Asterisk")?
        .directory_file())
}

/// Runs until the AMI connection ends.
pub(super) async fn run(services: &Arc<Services>, ari: &AriClient) -> Result {
    let ami = services.connected().await;
    let mut follower = Follower::new(services, &ami);
    loop {
        let is_home = || Home::of(&services.port.local().view(), services.port.here()).map(|home| home.is_some());
        let was_home = is_home()?;
        let changed = async {
            while is_home()? == was_home {
                // A node that joins under the name of a home becomes that home with its own record.
                let matters = |change: &Change| {
                    matches!(change, Change::NodePut { .. }) || Follower::is_of(change, &[Home::NAME])
                };
                if !follower.next(None, matters).await {
                    return Result::Ok(false);
                }
            }
            Ok(true)
        };
        let work = async {
            match was_home {
                true => keep(services, ari, &ami).await,
                false if file(ari).is_ok_and(|file| file.exists()) => withdraw(ari, &ami).await?,
                false => {}
            }
            std::future::pending().await
        };
        tokio::select! {
            continues = changed => if !continues? { return Ok(()) },
            failed = work => return failed,
        }
    }
}

async fn keep(services: &Arc<Services>, ari: &AriClient, ami: &Ami) {
    let (Latest(found, _), qualified) = (&*services.state(), OnceCell::new());
    tokio::join!(
        link::repeat("the mirror of this home", || follow(
            services,
            ari,
            ami.clone(),
            found,
            &qualified
        )),
        link::repeat("the contacts of phones that are away", || contact::keep(
            services, ari, ami
        )),
        link::repeat("the lamps of this home", || lamps::share(
            services,
            ami,
            found.subscribe()
        )),
        link::repeat("the transfers of phones that are away", || handover::follow(services)),
        link::repeat("the rights of other servers' parties", || caller::withhold_transfers(
            services
        )),
        link::repeat("emergency calls back", || callback::follow(services)),
    );
}

/// Removes all that a home has gained in Asterisk.
pub(in crate::features) async fn withdraw(ari: &AriClient, ami: &Ami) -> Result {
    let Some(file) = file(ari).ok().filter(|file| file.exists()) else {
        return Ok(());
    };
    let none = Directory::default();
    none.apply(ami, &mut none.loaded(&Dialplan::read(ami).await?.added, &file))
        .await?;
    contact::withdraw(ari, ami).await?;
    Ok(std::fs::remove_file(file)?)
}

/// Whether a change can alter the mirror or the directory.
fn matters(change: &Change) -> bool {
    match change {
        Change::UserPut { .. } | Change::UserDeleted { .. } => true,
        Change::DevicePut { .. } | Change::DeviceDeleted { .. } => true,
        Change::SettingPut { key } | Change::SettingDeleted { key } if key == EMERGENCY_NUMBERS => true,
        // A deleted record may have needed a user that is to go.
        _ => RecordChange::of(change)
            .is_some_and(|of| of.schema.takes_calls() || [Home::NAME, HomeExtension::NAME].contains(&of.record.kind)),
    }
}

/// Uses a short-lived AMI connection, because a long listing holds back the events of calls.
async fn list(ari: &AriClient, port: &dyn MapPort) -> Result<Listing> {
    let ami = link::connect(ari).await?.ok_or("Asterisk lacks the service stanzas")?;
    Listing::read(ari, &ami, port).await
}

/// Waits for a reload that may have changed the listing, or for the end of the events.
async fn reloaded(reloads: &mut UnboundedReceiver<Packet>) {
    while let Some(reload) = reloads.recv().await {
        let module = reload.get("Module").trim_end_matches(".so");
        if ["All", "res_pjsip"].contains(&module) || module.starts_with("pbx_") {
            return;
        }
    }
}

async fn follow(
    services: &Services,
    ari: &AriClient,
    ami: Ami,
    latest: &watch::Sender<Arc<Found>>,
    qualified: &OnceCell<()>,
) -> Result {
    let mut reloads = ami.events(&["Reload"]);
    let mut follower = Follower::new(services, &ami);
    // What the previous listing lacked too. A single one may have met a reload half way.
    let mut missing = BTreeSet::new();
    loop {
        while reloads.try_recv().is_ok() {}
        add_sentinel(&ami, WATCHED).await?;
        let (listing, listed) = (Arc::new(list(ari, &*services.port).await?), Instant::now());
        qualified.get_or_try_init(|| qualify(&ami, &listing)).await?;
        let (confirmed, mut loaded, mut is_due) = (std::mem::take(&mut missing), None, true);
        while listed.elapsed() < SURVEY_EVERY {
            if is_due {
                let Some(round) = Round::new(&*services.port, &ami, &listing).await? else {
                    return Ok(());
                };
                let saved = round.install(ari, &ami, &listing, &mut loaded).await?;
                latest.send_replace(Arc::clone(&round.found));
                let mirrored = round.mirror(services, &confirmed).await;
                round.note_namesakes(services, ari).await?;
                saved.map_err(|error| format!("failed to save the numbers of the other servers: {error}"))?;
                is_due = mirrored.is_err();
                match mirrored {
                    Ok(lacking) if !lacking.is_subset(&confirmed) => {
                        missing = lacking;
                        break;
                    }
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%error, "the mirror of this home is behind"),
                }
            }
            tokio::select! {
                () = reloaded(&mut reloads) => break,
                continues = follower.next(Some(CHECK_EVERY), matters) => if !continues { return Ok(()) },
            }
            if was_reloaded(&ami, WATCHED).await? {
                break;
            }
            is_due |= follower.has_changed;
            sleep(SETTLE).await;
        }
        sleep(SETTLE).await;
    }
}

/// After a start, Asterisk's queues skip a phone until its first qualify, which may take a whole interval.
async fn qualify(ami: &Ami, listing: &Listing) -> Result {
    for endpoint in listing.endpoints.iter().filter(|of| of.awaits_qualify()) {
        unless_refused(
            ami.send(Action::new("PJSIPQualify").with("Endpoint", &endpoint.name))
                .await,
        )?;
    }
    Ok(())
}

/// Applies a listing to the present map, and asks Asterisk about what only a switch knows.
pub(super) async fn survey(
    port: &dyn MapPort,
    ami: &Ami,
    listing: &Arc<Listing>,
    (name, home): (&str, &Home),
) -> Result<Found> {
    loop {
        let (snapshot, level) = (port.local(), port.feature_level());
        let (shared, name, home) = (Arc::clone(listing), name.to_owned(), home.clone());
        let found = spawn_blocking(move || {
            shared.survey(
                &snapshot.view(),
                Subject {
                    name: &name,
                    home: &home,
                    level,
                },
            )
        })
        .await??;
        if !listing.dialplan.confirm(ami).await? {
            return Ok(found);
        }
    }
}

/// One listing, applied to the present map.
struct Round {
    name: String,
    home: Home,
    found: Arc<Found>,
}

impl Round {
    /// `None` if this server is no home.
    async fn new(port: &dyn MapPort, ami: &Ami, listing: &Arc<Listing>) -> Result<Option<Self>> {
        let Some((name, home)) = Home::of(&port.local().view(), port.here())? else {
            return Ok(None);
        };
        let mut found = survey(port, ami, listing, (&name, &home)).await?;
        if let Some(failure) = found.failure.take() {
            return Err(failure.into());
        }
        let found = Arc::new(found);
        Ok(Some(Self { name, home, found }))
    }

    /// Needs no quorum. The inner error is that of the file, without which the numbers last until the next reload.
    async fn install(
        &self,
        ari: &AriClient,
        ami: &Ami,
        listing: &Listing,
        loaded: &mut Option<Directory>,
    ) -> Result<io::Result<()>> {
        let (file, found) = (file(ari)?, Arc::clone(&self.found));
        let loaded = loaded.get_or_insert_with(|| found.directory.loaded(&listing.dialplan.added, &file));
        let saved = spawn_blocking(move || found.directory.save(&file)).await?;
        self.found.directory.apply(ami, loaded).await?;
        Ok(saved)
    }

    /// Removes only what is `confirmed` as missing. Returns all that is missing and not yet retired.
    async fn mirror(&self, services: &Services, confirmed: &BTreeSet<String>) -> Result<BTreeSet<String>> {
        let snapshot = services.port.linearizable(READ_TIMEOUT).await?;
        let (name, home, found) = (self.name.clone(), self.home.clone(), Arc::clone(&self.found));
        let mut mirror = spawn_blocking(move || Mirror::of(&snapshot.view(), &name, &home, &found.survey)).await??;
        let missing = BTreeSet::from_iter(mirror.removals.iter().map(|of| of.name.clone()));
        mirror.removals.retain(|of| confirmed.contains(&of.name));
        // A refusal may be due to what is still to be removed. Otherwise only a change can help.
        if let Some(why) = write(&*services.port, mirror)
            .await?
            .filter(|_| missing.is_subset(confirmed))
        {
            tracing::warn!(why, "a part of this home is not mirrored");
        }
        Ok(missing)
    }

    /// Keeps the phones of this server from being taken for the devices that have their names.
    async fn note_namesakes(&self, services: &Services, ari: &AriClient) -> Result {
        for device in self
            .found
            .survey
            .phones
            .iter()
            .filter_map(|of| DeviceId::new(of.endpoint.as_str()).ok())
        {
            let user = HomeExtension::user_at(&services.port.local().view(), services.port.here(), device.as_str())?;
            if user.is_some_and(|user| user.as_str() != device.as_str()) != ari.is_foreign(&device) {
                ari.check_foreign(&*services.port, &device).await?;
            }
        }
        Ok(())
    }
}

/// The replies that are refusals, by the position of their command.
async fn propose(port: &dyn MapPort, commands: Vec<Command>) -> Result<Vec<Option<String>>> {
    let mut refusals = Vec::new();
    for part in commands.chunks(PER_PROPOSAL) {
        let replies = timeout(WRITE_TIMEOUT, port.propose_many(part.to_vec())).await??;
        refusals.extend(replies.into_iter().map(|proposed| match proposed.reply {
            Reply::Refused(refusal) => Some(refusal.to_string()),
            _ => None,
        }));
    }
    Ok(refusals)
}

/// Returns the first refusal.
async fn write(port: &dyn MapPort, mirror: Mirror) -> Result<Option<String>> {
    let refusals = propose(port, mirror.removals.iter().map(|of| of.command.clone()).collect()).await?;
    let mut commands = Vec::new();
    for (removal, why) in mirror.removals.into_iter().zip(refusals) {
        if let Some((retirement, why)) = removal.retirement.zip(why) {
            tracing::warn!(
                user = removal.name,
                why,
                "a user whose extension is gone stays, without number or password"
            );
            commands.push(retirement);
        }
    }
    commands.extend(mirror.commands);
    Ok(propose(port, commands).await?.into_iter().flatten().next())
}

/// At the first member: removes the mirror of a home that was undone, or whose server has left.
pub(super) async fn remove_former(services: &Services) -> Result {
    let port = &*services.port;
    loop {
        let seen = port.applied();
        let former = Mirror::of_former_homes(&port.local().view())?;
        let has_leftovers = !former.removals.is_empty();
        if has_leftovers && services.members().first() == Some(&port.here()) {
            let homes = port.local().view().records::<Home>()?;
            if homes
                .iter()
                .any(|(name, _)| Home::node(&port.local().view(), name) == Ok(None))
            {
                sleep(REFUSED_LEAVE).await;
            }
            let snapshot = port.linearizable(READ_TIMEOUT).await?;
            let former = Mirror::of_former_homes(&snapshot.view())?;
            write(port, former).await?;
        }
        let matters = move |change: &Change| match change {
            Change::NodeDeleted { .. } => true,
            Change::SessionOpened { .. } | Change::SessionEnded { .. } => has_leftovers,
            _ => RecordChange::of(change)
                .is_some_and(|of| of.record.kind == Home::NAME || has_leftovers && of.schema.takes_calls()),
        };
        if !Follower::changed(port, seen, matters).await {
            return Ok(());
        }
    }
}
