//! What `fed-node adopt` shows: what a home would publish, and all that stands in its way.

use std::sync::Arc;

use fed_core::{
    features::home::{Home, HomeExtension, Mirror, Mirrored},
    kinds::{Body, Kind},
};
use futures::future::join_all;

use super::{READY, READY_TIMEOUT, contact, keeper, listing::Listing};
use crate::{
    call::Result,
    runtime::{Services, link, peers::PeerError},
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
    /// What only the administrator can tell, each with the answers.
    pub questions: Vec<String>,
    /// The endpoints that are trunks.
    pub trunks: Vec<String>,
    /// Each endpoint that is neither an extension nor a trunk, with the reason.
    pub unadopted: Vec<(String, String)>,
    /// Each emergency number, why it counts, and what becomes of a visitor's call.
    pub emergency: Vec<[String; 3]>,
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
        let stored = self
            .port
            .local()
            .view()
            .record_body(schema, &node)?
            .map(|stored| stored.value);
        let answered = serde_json::json!(stored);
        let body = stored.into_iter().flatten().chain(changes);
        let mut home: Home = serde_json::from_value(body.collect())?;
        // Before any of it reaches Asterisk. The survey chooses a context that is missing.
        let mut complete = home.clone();
        complete.context.extend(home.context.is_empty().then_some("any"));
        complete
            .validate()
            .map_err(|why| format!("{}: {}", why.field, why.why))?;
        let listing = Arc::new(Listing::read(ari, &ami, &*self.port).await?);
        let mut found = keeper::survey(&*self.port, &ami, &listing, (&node, &home)).await?;
        let mut obstacles = Vec::new();
        for (endpoint, why) in &found.wrong {
            let answer = format!("--extension {endpoint}={}", home.extension[endpoint]);
            match answered["extension"][endpoint] == home.extension[endpoint] {
                false => obstacles.push(format!("{answer} is wrong: {why}")),
                true => found.notes.push(format!(
                    "{answer} no longer holds: {why}; forget it with --extension {endpoint}="
                )),
            }
        }
        if let Some(context) = home
            .visitor_context
            .as_deref()
            .filter(|name| !listing.dialplan.has(name))
        {
            let why = format!("--visitor-context {context} is wrong: the dialplan has no such context");
            match answered["visitor_context"] == context {
                false => obstacles.push(why),
                true => found.conflicts.push(why),
            }
        }
        if let Some(failure) = found.failure {
            let reasons = obstacles.into_iter().chain([failure]).chain(found.survey.unadopted);
            return Err(Vec::from_iter(reasons).join("\n").into());
        }
        home.context = found.context;
        let mirror = Mirror::of(&self.port.local().view(), &node, &home, &found.survey)?;
        self.ask_servers(install, &mut obstacles, &mut found.notes).await?;
        let (file, directory) = (keeper::file(ari)?, &found.directory);
        let unretired = mirror.removals.iter().filter(|of| of.retirement.is_some());
        let in_asterisk = directory.distance(&directory.loaded(&listing.dialplan.added, &file))
            + usize::from(!file.exists() || !contact::has_receiver(ari).await?);
        Ok(HomeReport {
            pending: mirror.commands.len() + unretired.count() + in_asterisk,
            conflicts: [mirror.conflicts, found.conflicts].concat(),
            numbers: mirror.numbers,
            home: Some(found.survey.noted_in(&home)),
            node,
            notes: found.notes,
            obstacles,
            questions: found.questions,
            trunks: found.trunks,
            unadopted: found.open,
            emergency: Vec::from_iter(
                found
                    .emergency
                    .into_iter()
                    .map(|of| [of.name, of.evidence.to_owned(), of.way]),
            ),
        })
    }

    /// Notes the servers that cannot take visitors, and those that do not say.
    async fn ask_servers(&self, install: &str, obstacles: &mut Vec<String>, notes: &mut Vec<String>) -> Result {
        let nodes = self.port.local().view().nodes()?.into_iter().map(|node| node.value);
        let nodes = Vec::from_iter(nodes.filter(|node| node.asterisk_version.is_some()));
        let asked = nodes
            .iter()
            .map(|node| self.peers.ask(node.id, READY, &true, READY_TIMEOUT));
        let (answers, live) = (join_all(asked).await, self.live_nodes());
        for (node, answer) in nodes.iter().zip(answers).filter(|(_, answer)| *answer != Ok(true)) {
            // Without a quorum, the map still shows the session of a server that is down.
            match live.contains(&node.id) && !matches!(answer, Err(PeerError::Unreachable(_))) {
                true => obstacles.push(format!("{} cannot take visitors: upgrade it, {install}", node.name)),
                false => notes.push(format!("{} is down, so its dialplan was not checked", node.name)),
            }
        }
        Ok(())
    }
}
