//! The contexts that are no phone's but include the extensions, such as menus and inbound routes. They gain the other
//! servers' numbers too, which must not change their own calls. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    dialplan::{Dialplan, Extension},
    placement::Origin,
};

pub(super) struct Includers<'a> {
    dialplan: &'a Dialplan,
    /// For each context, those that an includer searches after it, and no phone's context does.
    later: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// For each context, the extensions of the menus that include it.
    keys: BTreeMap<&'a str, Vec<&'a Extension>>,
}

impl<'a> Includers<'a> {
    pub(super) fn of(dialplan: &'a Dialplan, origins: &[Origin]) -> Self {
        let roots = origins.iter().flat_map(|of| [&of.context, &of.holder]);
        let of_phones = BTreeSet::from_iter(roots.flat_map(|root| dialplan.tree(root)));
        let (mut later, mut keys) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for includer in dialplan.names().filter(|name| !of_phones.contains(name)) {
            let (tree, own) = (dialplan.tree(includer), dialplan.extensions_of(includer));
            let mut applications = own.iter().flat_map(|of| &of.steps).map(|step| &step.application);
            let is_menu = applications.any(|name| ["waitexten", "background"].contains(&&*name.to_ascii_lowercase()));
            for (at, context) in tree.iter().enumerate().filter(|(_, name)| of_phones.contains(*name)) {
                let behind = tree[at..].iter().filter(|name| !of_phones.contains(*name));
                later.entry(*context).or_default().extend(behind);
                keys.entry(*context).or_default().extend(own.iter().filter(|_| is_menu));
            }
        }
        Self { dialplan, later, keys }
    }

    /// The extension that would lose a number if it were added to a context. A catch-all yields.
    pub(super) fn shadowed(&self, context: &str, number: &str) -> Option<&'a Extension> {
        let takers = |context: &str| {
            let matching = self.dialplan.matching(context, number).into_iter();
            matching.filter(|of| of.steps.iter().any(|step| step.priority == 1))
        };
        let later = self.later.get(context).filter(|_| takers(context).next().is_none())?;
        later
            .iter()
            .flat_map(|name| takers(name))
            .find(|of| !of.is_open_ended())
    }

    /// The menu keys with which a number begins. Asterisk waits for further digits after them.
    pub(super) fn delayed(&self, context: &str, number: &str) -> impl Iterator<Item = &'a Extension> {
        let keys = self.keys.get(context).into_iter().flatten().copied();
        keys.filter(move |key| key.name != number && number.starts_with(&key.name))
    }
}
