//! What users expect of their calls when a server fails; see `docs/administration/server-failures.md`.

use crate::action::{Fault, Party, SERVERS};
use crate::model::{LineId, Model, State};

impl Model {
    /// The lines whose fate is not certain, or whose phones may ring again. The fault is impossible while there is one.
    pub(crate) fn uncertain(&self, server: usize, fault: Fault) -> Vec<LineId> {
        let ids = self.lines.keys().copied();
        ids.filter(|id| !self.is_certain(*id, server, fault)).collect()
    }

    fn is_certain(&self, id: LineId, server: usize, fault: Fault) -> bool {
        let line = &self.lines[&id];
        let is_lost = |id: LineId| {
            let line = &self.lines[&id];
            fault.loses_calls() && line.server == server && (line.party != Party::Outsider || line.is_placed)
        };
        let is_simple = |id: LineId| {
            let party = self.lines[&id].party;
            let is_only_call = self.find(|line| line.party == party) == [id];
            party != Party::Outsider && is_only_call && !self.lines[&id].is_held && !self.is_forwarding(party)
        };
        match (fault, line.state) {
            (Fault::NodeRestarts, state) => state != State::Menu,
            (Fault::NodeCrashes | Fault::NodeIsCutOff, state) => !matches!(state, State::Menu | State::Queued(..)),
            (_, State::Talking(other)) if self.is_floating => is_simple(id) && is_simple(other),
            (_, State::Talking(other)) => is_lost(id) && is_lost(other) || is_simple(id) && is_simple(other),
            // If the trunk's server dies too, nobody can cancel the call at the provider.
            (_, State::Ringing(caller)) => is_lost(caller) && line.party != Party::Outsider,
            // If a transfer at another server has brought it there, that server calls the phone back.
            (_, State::Queued(..) | State::Menu | State::Mailbox) => is_lost(id) && line.is_as_dialled,
            (_, State::Room(_)) => fault.loses_calls() && line.server != server && line.is_as_dialled && is_simple(id),
            _ => is_lost(id),
        }
    }

    /// Conversations go on: a phone whose server died registers at the next one, is called back and answers. Its other
    /// calls are gone. With a floating address, it stays as it is and nothing rings.
    pub(crate) fn suffer(&mut self, server: usize, fault: Fault) -> Option<()> {
        self.uncertain(server, fault).is_empty().then_some(())?;
        if fault.loses_calls() || fault == Fault::ServerIsCutOff {
            self.plain.clear();
        }
        if !fault.loses_calls() {
            return Some(());
        }
        let (lost, next) = (self.find(|line| line.server == server), (server + 1) % SERVERS);
        if self.is_floating {
            for id in lost {
                if !matches!(self.lines.get(&id).map(|line| line.state), Some(State::Talking(_))) {
                    self.end(id);
                }
            }
            return Some(());
        }
        for id in &lost {
            match self.lines.get(id).map(|line| line.state) {
                Some(State::Talking(other)) if !lost.contains(&other) => self.lines.get_mut(id)?.server = next,
                _ => self.end(*id),
            }
        }
        for party in Party::ALL {
            if party != Party::Outsider && self.server(party) == server {
                self.servers.insert(party, next);
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Action;

    #[test]
    fn a_conversation_outlives_one_of_its_servers() {
        let lines = |steps: &str| {
            let start = Model::new([(Party::Bob, 1), (Party::Cat, 1)].into_iter());
            let step = |model: Model, step: &str| Some(model.after(Action::try_from(step.to_owned()).ok()?)?.0);
            let model = steps.split(", ").try_fold(start, step)?;
            Some(Vec::from_iter(model.lines.values().map(|line| line.server + 1)))
        };
        assert_eq!(lines("dan calls bob, bob answers, server 2 dies"), Some(vec![1, 3]));
        assert_eq!(lines("cat calls bob, bob answers, server 2 dies"), Some(vec![]));
        assert_eq!(lines("bob calls dan, server 2 loses its Asterisk"), Some(vec![]));
        assert_eq!(lines("bob calls dan, server 2 loses its fed-node"), Some(vec![2, 1]));
        assert_eq!(lines("dan calls bob, server 2 dies"), None);
    }
}
