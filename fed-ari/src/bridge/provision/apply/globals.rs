//! The variables of numbers: whom they ring while fed-node is down.

use std::collections::{BTreeMap, BTreeSet};

use fed_core::ids::UserId;
use futures::{StreamExt, TryStreamExt, stream};

use super::{Applied, Applier, ApplyError, told, told::Lists};
use crate::{
    ami::AmiError,
    bridge::{
        blocking,
        provision::database::{self, Database},
    },
    client::{AriError, IN_BULK},
    port::MapSnapshot,
    render::{Global, NUMBERS_LOADED, Scope, render_scope},
};

impl Applier {
    /// Writes the variables of all numbers.
    ///
    /// # Errors
    /// What an ARI call met, or the map.
    pub(crate) async fn apply_globals(&self, snapshot: &MapSnapshot, applied: &mut Applied) -> Result<(), ApplyError> {
        self.recall().await?;
        let left = self.known.lock().left.clone();
        let mut globals = blocking::render(snapshot, &self.target, self.realtime).await?.globals;
        self.known.lock().stored = None;
        if let Some(database) = Database::open(&self.client).await {
            let wanted = take_fitting(&mut globals);
            match async { database.replace(&database.read().await?, &wanted).await }.await {
                Ok(written) => (applied.written, self.known.lock().stored) = (applied.written + written, Some(wanted)),
                Err(error) => {
                    tracing::warn!(%error, "failed to write Asterisk's database; numbers are kept in global variables");
                    globals.extend(wanted);
                }
            }
        }
        let gone = left.into_iter().filter(|name| !globals.contains_key(name));
        let gone: Vec<String> = gone.collect();
        self.write_globals(globals, |_| true, gone, applied).await?;
        Ok(self.client.set_global(NUMBERS_LOADED, "1").await?)
    }

    pub(crate) fn uses_database(&self) -> bool {
        self.known.lock().stored.is_some()
    }

    /// Writes the variables of some users.
    pub(super) async fn apply_globals_of(
        &self,
        snapshot: &MapSnapshot,
        users: &BTreeSet<UserId>,
        applied: &mut Applied,
    ) -> Result<(), ApplyError> {
        if users.is_empty() {
            return Ok(());
        }
        let mut globals = BTreeMap::new();
        for user in users {
            globals.extend(render_scope(&snapshot.view(), &self.target, &Scope::User(user.clone()))?.globals);
        }
        let covers = |global: &Global| users.contains(&global.user);
        match self.store(&mut globals, covers).await {
            Ok(written) => applied.written += written,
            Err(_) => return self.apply_globals(snapshot, applied).await,
        }
        Ok(self.write_globals(globals, covers, Vec::new(), applied).await?)
    }

    /// Moves what fits from `globals` into the database, if that is in use, and deletes the rest of what it `covers`.
    async fn store(
        &self,
        globals: &mut BTreeMap<String, Global>,
        covers: impl Fn(&Global) -> bool,
    ) -> Result<u64, AmiError> {
        let (wanted, present) = {
            let known = self.known.lock();
            let Some(stored) = &known.stored else { return Ok(0) };
            let wanted = take_fitting(globals);
            let present = stored
                .iter()
                .filter(|(name, global)| covers(global) || wanted.contains_key(*name));
            if present.clone().eq(&wanted) {
                return Ok(0);
            }
            let present = BTreeMap::from_iter(present.map(|(name, global)| (name.clone(), global.value().to_owned())));
            (wanted, present)
        };
        let database = Database::open(&self.client).await.ok_or(AmiError::Closed)?;
        let written = database.replace(&present, &wanted).await?;
        if let Some(stored) = &mut self.known.lock().stored {
            stored.retain(|name, _| !present.contains_key(name));
            stored.extend(wanted);
        }
        Ok(written)
    }

    /// Asks Asterisk, once, which variables somebody before this process set.
    async fn recall(&self) -> Result<(), AriError> {
        if self.known.lock().told.is_some() {
            return Ok(());
        }
        let told = told::read(&self.client).await?;
        let mut known = self.known.lock();
        known.left = told::names(&told);
        known.told = Some(told);
        Ok(())
    }

    /// Sets the variables that are not as wanted, and removes those that it `covers` and nobody wants, and those that are `gone`.
    async fn write_globals(
        &self,
        wanted: BTreeMap<String, Global>,
        covers: impl Fn(&Global) -> bool,
        gone: Vec<String>,
        applied: &mut Applied,
    ) -> Result<(), AriError> {
        self.recall().await?;
        let (set, unset) = {
            let known = self.known.lock();
            let set: Vec<(String, Global)> = wanted
                .iter()
                .filter(|(name, global)| known.globals.get(*name) != Some(global))
                .map(|(n, g)| (n.clone(), g.clone()))
                .collect();
            let unneeded = known
                .globals
                .iter()
                .filter(|(name, global)| covers(global) && !wanted.contains_key(*name));
            let unset: BTreeSet<String> = unneeded.map(|(name, _)| name.clone()).chain(gone).collect();
            (set, unset)
        };
        applied.written += (set.len() + unset.len()) as u64;
        let added: BTreeSet<&str> = set.iter().map(|(name, _)| name.as_str()).collect();
        self.tell(&added, &added).await?;
        stream::iter(&set)
            .map(Ok)
            .try_for_each_concurrent(IN_BULK, |(name, global)| async move {
                match self.client.set_global(name, global.value()).await {
                    // Periodic verification finds the difference and retries.
                    Err(error) if error.concerns_one_object() => tracing::warn!(%error, "failed to write a variable"),
                    written => written?,
                }
                self.known.lock().globals.insert(name.clone(), global.clone());
                Ok(())
            })
            .await?;
        for name in &unset {
            self.client.remove_global(name).await?;
            let mut known = self.known.lock();
            known.globals.remove(name);
            known.left.remove(name);
        }
        let removed = unset.iter().map(String::as_str).collect();
        self.tell(&BTreeSet::new(), &removed).await
    }

    /// Writes the lists of the variables' names that hold any of `changed`, with those that are `coming`.
    async fn tell(&self, coming: &BTreeSet<&str>, changed: &BTreeSet<&str>) -> Result<(), AriError> {
        if changed.is_empty() {
            return Ok(());
        }
        let lists: Lists = {
            let known = self.known.lock();
            let there: BTreeSet<&str> = known.globals.keys().chain(&known.left).map(String::as_str).collect();
            let lists = told::lists(there.union(coming).copied(), changed);
            let written = known.told.as_ref();
            let is_new = |list: &u32, names: &String| written.and_then(|told| told.get(list)) != Some(names);
            lists.into_iter().filter(|(list, names)| is_new(list, names)).collect()
        };
        stream::iter(lists)
            .map(Ok)
            .try_for_each_concurrent(IN_BULK, |(list, names)| async move {
                told::write(&self.client, list, &names).await?;
                if let Some(told) = &mut self.known.lock().told {
                    told.insert(list, names);
                }
                Ok(())
            })
            .await
    }
}

fn take_fitting(globals: &mut BTreeMap<String, Global>) -> BTreeMap<String, Global> {
    globals
        .extract_if(.., |name, global| database::fits(name, global))
        .collect()
}
