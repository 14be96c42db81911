//! What is known to be in Asterisk.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
};

use super::{endpoint_of, told::Lists};
use crate::{
    bridge::{BridgeFault, ObjectDrift},
    client::{Fields, ObjectType},
    plan::left_out,
    render::{Global, Key, Object, annotation::PROFILE},
};

/// The `object` of a fault that concerns a profile, and so all of its devices.
const PROFILE_OPTION: &str = "option of profile";

impl BridgeFault {
    /// A fault about an option of the object's profile.
    pub(crate) fn of_profile(object: &Object, why: String) -> Self {
        Self::Object {
            object: PROFILE_OPTION,
            id: object.get(PROFILE).unwrap_or_default().to_owned(),
            why,
        }
    }

    /// The profile that the fault is about, if it reports an option that this Asterisk rejects.
    pub fn profile(&self) -> Option<&str> {
        self.object()
            .filter(|(object, _)| *object == PROFILE_OPTION)
            .map(|(_, profile)| profile)
    }
}

/// An attribute that this Asterisk does not hold as the map wants it, and that writing again would not fix.
pub(crate) struct Deviation {
    pub(super) attribute: &'static str,
    pub(crate) fault: BridgeFault,
}

impl Deviation {
    /// A rejected security option, without which the object is not written.
    pub(crate) fn blocked(object: &Object, option: &'static str) -> Self {
        let effect = "it is a security option, so on this server existing endpoints stay unchanged and new ones are not \
                      created until the profile is corrected";
        Self::rejected(object, option, effect)
    }

    /// Any other rejected option.
    pub(crate) fn left_out(object: &Object, option: &'static str) -> Self {
        Self::rejected(object, option, "left out on this server")
    }

    fn rejected(object: &Object, attribute: &'static str, effect: &str) -> Self {
        let prefix = if object.kind == ObjectType::Aor { "aor." } else { "" };
        let value = object.get(attribute).unwrap_or_default();
        let why = format!("this Asterisk does not accept {prefix}{attribute}={value} ({effect})");
        let fault = BridgeFault::of_profile(object, why);
        Self { attribute, fault }
    }
}

/// What is known to be in Asterisk, from writing it or reading it back. Outlives the link; a restart of Asterisk voids it.
#[derive(Default)]
pub(crate) struct Known {
    /// When the Asterisk that it is about started.
    pub(super) started: String,
    pub(super) objects: HashMap<Key, u64>,
    /// The objects that the last survey did not know to be as wanted, until each has been read or written.
    pub(super) pending: HashSet<Key>,
    pub(super) deviations: BTreeMap<Key, Vec<Deviation>>,
    /// Aors that turned out to come from Asterisk's own files. Their registrations are left alone from then on.
    pub(super) read_only: HashSet<Key>,
    pub(super) globals: BTreeMap<String, Global>,
    /// The variables in Asterisk's database; `None` while that is not used.
    pub(super) stored: Option<BTreeMap<String, Global>>,
    /// Which variables Asterisk says it holds; none until it was asked.
    pub(super) told: Option<Lists>,
    /// Those that somebody before this process set.
    pub(super) left: BTreeSet<String>,
    /// The faults of devices in the realtime database.
    pub(crate) realtime_faults: Vec<BridgeFault>,
}

fn digest(object: &Object) -> u64 {
    let mut hasher = DefaultHasher::new();
    object.fields.hash(&mut hasher);
    hasher.finish()
}

impl Known {
    /// True if the object needs no write.
    pub(super) fn holds(&self, object: &Object) -> bool {
        self.objects.get(&object.key()) == Some(&digest(object))
    }

    /// How many objects are known to be as wanted, and how many are pending.
    pub(crate) fn progress(&self) -> (usize, usize) {
        let outdated = self.pending.iter().filter(|key| self.objects.contains_key(*key));
        (self.objects.len() - outdated.count(), self.pending.len())
    }

    /// Records that Asterisk holds the object, with this read-back.
    pub(super) fn remember(&mut self, object: &Object, fields: &Fields) {
        self.read_only.remove(&object.key());
        self.pending.remove(&object.key());
        self.objects.insert(object.key(), digest(object));
        for option in left_out(object, fields) {
            self.deviate(object, Deviation::left_out(object, option));
        }
    }

    pub(super) fn deviate(&mut self, object: &Object, deviation: Deviation) {
        self.deviations.entry(object.key()).or_default().push(deviation);
    }

    pub(super) fn forget_object(&mut self, key: &Key) {
        self.objects.remove(key);
        self.deviations.remove(key);
    }

    /// True if this attribute is known to differ, and is reported as such.
    pub(crate) fn deviates(&self, key: &Key, attribute: &str) -> bool {
        self.deviations
            .get(key)
            .is_some_and(|all| all.iter().any(|one| one.attribute == attribute))
    }

    /// The faults of all deviations, each once.
    pub(super) fn standing_faults(&self) -> Vec<BridgeFault> {
        let mut faults = self.realtime_faults.clone();
        for Deviation { fault, .. } in self.deviations.values().flatten() {
            if !faults.contains(fault) {
                faults.push(fault.clone());
            }
        }
        faults
    }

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
