//! What is known to be in Asterisk.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::{endpoint_of, told::Lists};
use crate::{
    bridge::ObjectDrift,
    client::ObjectType,
    render::{Global, Key},
};

/// What is known to be in Asterisk, from writing it or reading it back. Outlives the link; a restart of Asterisk voids it.
#[derive(Default)]
pub(crate) struct Known {
    /// When the Asterisk that it is about started.
    pub(super) started: String,
    pub(super) objects: HashMap<Key, u64>,
    pub(super) globals: BTreeMap<String, Global>,
    /// Which variables Asterisk says it holds; none until it was asked.
    pub(super) told: Option<Lists>,
    /// Those that somebody before this process set.
    pub(super) left: BTreeSet<String>,
}

impl Known {
    /// Asterisk holds no variable any more.
    pub(crate) fn forget_variables(&mut self) {
        self.globals.clear();
        self.left.clear();
        self.told = Some(Lists::default());
    }

    /// Somebody deleted the endpoints that were written and are not listed any more: what belongs to them may be gone as well. Not so where the endpoint
    /// was never written, since more of an import came before its turn.
    pub(super) fn forget_deleted(&mut self, listed: &BTreeSet<String>) {
        let is_gone = |(kind, id): &&Key| *kind == ObjectType::Endpoint && !listed.contains(id);
        let gone: HashSet<String> = self.objects.keys().filter(is_gone).map(|key| key.1.clone()).collect();
        if !gone.is_empty() {
            self.objects.retain(|key, _| !gone.contains(endpoint_of(&key.1)));
        }
    }

    /// Whether this object is known to be in Asterisk.
    pub(crate) fn has(&self, key: &Key) -> bool {
        self.objects.contains_key(key)
    }

    /// Takes these for unknown: they were found changed.
    pub(crate) fn forget(&mut self, changed: &[ObjectDrift]) {
        for drift in changed {
            match drift {
                ObjectDrift::Global(name) => drop(self.globals.remove(name)),
                ObjectDrift::Missing(key) | ObjectDrift::Unknown(key) | ObjectDrift::Differs { key, .. } => {
                    self.objects.remove(key);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::redirect_aor;

    #[test]
    fn what_was_written_of_an_import_before_its_endpoints_is_not_forgotten() {
        use ObjectType::{Aor, Auth, Endpoint};
        let key = |kind: ObjectType, id: &str| (kind, id.to_owned());
        let mut known = Known::default();
        let there = [key(Auth, "there"), key(Aor, "there"), key(Endpoint, "there")];
        let to_come = [key(Auth, "new"), key(Aor, "new"), key(Aor, &redirect_aor("new"))];
        let deleted = [
            key(Auth, "gone"),
            key(Aor, &redirect_aor("gone")),
            key(Endpoint, "gone"),
        ];
        for key in there.iter().chain(&to_come).chain(&deleted) {
            known.objects.insert(key.clone(), 0);
        }
        known.forget_deleted(&BTreeSet::from(["there".to_owned()]));
        assert!(there.iter().chain(&to_come).all(|key| known.has(key)));
        assert!(!deleted.iter().any(|key| known.has(key)));
    }
}
