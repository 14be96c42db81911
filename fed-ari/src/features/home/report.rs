//! What `fed-node adopt` shows: what a home would publish, and all that stands in its way.

use fed_core::{
    features::home::{Home, HomeExtension, Mirror, Mirrored},
    kinds::{Body, Kind},
};
use futures::future::join_all;

use super::{READY, READY_TIMEOUT, contact, directory::Directory, keeper, survey::Listing};
use crate::{
    call::Result,
    runtime::{Services, link},
};

/// What this node's Asterisk has, compared with the map.
#[derive(Debug, Default)]
pub struct HomeReport {
    /// The name of this node.
    pub node: String,
    /// The record that was applied; `None` after undoing.
    pub home: Option<Home>,
    /// Each published number.
    pub numbers: Vec<Mirrored>,
    /// What cannot work as it is, each with the remedy.
    pub conflicts: Vec<String>,
    /// What works with a restriction.
    pub notes: Vec<String>,
    /// What must be fixed before adopting.
    pub obstacles: Vec<String>,
    /// How many changes the map and Asterisk lack.
    pub pending: usize,
}

impl Services {
    /// Surveys this server as a home whose stored record has these changes, or with `None` as no home. Changes nothing.
    ///
    /// # Errors
    /// Why it cannot be a home.
    #[doc(hidden)]
    pub async fn survey_home(&self, changes: Option<Body>) -> std::result::Result<HomeReport, String> {
        let report = match changes {
            Some(changes) => self.as_home(changes).await,
            None => self.as_no_home(),
        };
        report.map_err(|why| why.to_string())
    }

    fn name(&self) -> Result<String> {
        let node = self.port.local().view().node(self.port.here())?;
        Ok(node.ok_or("this node is not in the map yet")?.value.name)
    }

    fn as_no_home(&self) -> Result<HomeReport> {
        let (snapshot, node) = (self.port.local(), self.name()?);
        let (view, mut report) = (snapshot.view(), HomeReport::default());
        for removal in Mirror::of_undoing(&view, |home| Ok(home == node))?.removals {
            let (name, extension) = (&removal.name, HomeExtension::of(&view, &removal.name)?);
            if extension.as_ref().is_some_and(|of| of.number.is_none()) {
                let why = "a group, queue or other record names it";
                report
                    .notes
                    .push(format!("user {name} stays, without number or password, while {why}"));
            } else {
                report.pending += 1;
                report.numbers.push(Mirrored {
                    number: extension.and_then(|of| of.number).unwrap_or_else(|| name.clone()),
                    ..Mirrored::default()
                });
            }
        }
        let file = self.ari.as_ref().and_then(|ari| keeper::file(ari).ok());
        report.pending += usize::from(file.is_some_and(|file| file.exists()));
        Ok(HomeReport { node, ..report })
    }

    async fn as_home(&self, changes: Body) -> Result<HomeReport> {
        let install = "run `fed-node asterisk-config --write` and restart Asterisk";
        let ari = self.ari.as_ref().ok_or("a home needs an Asterisk with PJSIP")?;
        let ami = link::connect(ari).await?;
        let ami = ami.ok_or_else(|| format!("Asterisk lacks the stanzas of fed-node: {install}"))?;
        let (node, schema) = (self.name()?, fed_core::kinds::Schema::of::<Home>());
        let stored = self.port.local().view().record_body(schema, &node)?;
        let body = stored.into_iter().flat_map(|stored| stored.value).chain(changes);
        let mut home: Home = serde_json::from_value(body.collect())?;
        let listing = Listing::read(ari, &ami, &home.context).await?;
        if home.context.is_empty() {
            let none =
                "no PJSIP endpoint of this server has a number in its own context; name the context with --context";
            listing.context_of_phones().ok_or(none)?.clone_into(&mut home.context);
        }
        home.validate().map_err(|why| format!("{}: {}", why.field, why.why))?;
        let snapshot = self.port.local();
        let found = listing.survey(&snapshot.view(), &home)?;
        let mirror = Mirror::of(&snapshot.view(), &node, &home, &found.survey)?;
        let (directory, undiallable) = Directory::of(&snapshot.view(), (&node, &home), &found)?;
        let (file, mut obstacles) = (keeper::file(ari)?, Vec::new());
        let nodes = snapshot.view().nodes()?.into_iter().map(|node| node.value);
        let (live, mut notes) = (self.live_nodes(), found.notes);
        let nodes = Vec::from_iter(nodes.filter(|node| node.asterisk_version.is_some()));
        let ready = join_all(
            nodes
                .iter()
                .map(|node| self.peers.ask(node.id, READY, &true, READY_TIMEOUT)),
        )
        .await;
        for (node, _) in nodes.iter().zip(ready).filter(|(_, is_ready)| *is_ready != Ok(true)) {
            match live.contains(&node.id) {
                true => obstacles.push(format!("{} cannot take visitors: upgrade it, {install}", node.name)),
                false => notes.push(format!("{} is down, so its dialplan was not checked", node.name)),
            }
        }
        home.emergency_routes = found.survey.emergency;
        let unretired = mirror.removals.iter().filter(|of| of.retirement.is_some());
        let in_asterisk = directory.distance(&directory.loaded(&ami, &file).await?)
            + usize::from(!file.exists() || !contact::has_receiver(ari).await?);
        Ok(HomeReport {
            pending: mirror.commands.len() + unretired.count() + in_asterisk,
            conflicts: [mirror.conflicts, undiallable].concat(),
            numbers: mirror.numbers,
            home: Some(home),
            node,
            notes,
            obstacles,
        })
    }
}
