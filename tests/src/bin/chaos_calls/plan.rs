//! A sequence with its phones: drawn from a seed, stored as TOML, and shrunk after a failure.

use std::collections::BTreeMap;
use std::mem::discriminant;

use fed_chaos::seeded::Seeded;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::action::{Action, Fault, Party, SERVERS, Target, Verb};
use crate::adopted;
use crate::model::{Model, State};

/// The provider reaches the first two servers.
pub(crate) const GATEWAYS: usize = 2;

/// Consecutive seeds that have the same faults, so that they can be played side by side.
const SEEDS_PER_FAULT: u64 = 10;

/// How a phone differs from others. Its RTP numbering always starts at random.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Quirk {
    Alaw,
    Tcp,
    Nat,
    KeysByInfo,
    /// Omits its site's prefix.
    ShortNumbers,
    /// The provider rings by 183, and refuses with 404 or 503.
    EarlyMedia,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Setup {
    /// From 1.
    pub(crate) server: usize,
    #[serde(default)]
    pub(crate) quirks: Vec<Quirk>,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    pub(crate) about: String,
    /// Whether the phones know only the floating address of their server.
    #[serde(default)]
    pub(crate) floating: bool,
    pub(crate) steps: Vec<Action>,
    /// A phone that is not listed is at server 1, without quirks.
    #[serde(default)]
    pub(crate) phones: BTreeMap<Party, Setup>,
}

/// What the generator may use.
#[derive(Clone, Copy)]
pub(crate) struct Scope {
    pub(crate) steps: usize,
    /// Only what one hand-configured Asterisk has.
    pub(crate) is_control: bool,
    pub(crate) has_menus: bool,
    pub(crate) has_sites: bool,
    pub(crate) has_features: bool,
    pub(crate) has_homes: bool,
    pub(crate) is_floating: bool,
    pub(crate) mixes_codecs: bool,
    /// In each sequence.
    pub(crate) faults: usize,
}

/// How often a kind of action is chosen, if any of that kind is possible.
fn weight(verb: Verb) -> u64 {
    match verb {
        Verb::Press(key) if key == Target::EXIT.0 => 4,
        Verb::Answer | Verb::Attended | Verb::Call(Target::Slot(_)) | Verb::Press(_) => 16,
        Verb::Call(Target::Person(_)) | Verb::Hold | Verb::HangUp => 8,
        Verb::Call(Target::Pickup(_) | Target::Pull)
        | Verb::Blind(Target::Person(_) | Target::Group)
        | Verb::Resume => 5,
        Verb::Reject | Verb::Blind(Target::Park) | Verb::Call(Target::Queue(_) | Target::Room(_)) | Verb::Removed => 2,
        Verb::Block(_) | Verb::Mobile(_) | Verb::Record(_) => 1,
        Verb::Call(_) | Verb::Blind(_) | Verb::Move(_) | Verb::Forward(_) | Verb::Login(_) => 1,
        Verb::Suffer(..) => 0,
    }
}

fn kind(verb: Verb) -> impl PartialEq {
    let target = match verb {
        Verb::Call(target) | Verb::Blind(target) => Some(discriminant(&target)),
        _ => None,
    };
    (discriminant(&verb), target)
}

impl Scope {
    fn allows(self, action: Action) -> bool {
        let is_code = |target| matches!(target, Target::Park | Target::Pickup(_) | Target::Pull);
        match action {
            // An adopted user has the feature codes of its home, and these homes have none.
            Action(party, Verb::Call(to) | Verb::Blind(to))
                if is_code(to) && adopted::USERS.contains(&party) && self.has_homes =>
            {
                false
            }
            Action(_, Verb::Suffer(..)) if self.has_homes => false,
            Action(_, Verb::Call(Target::Menu) | Verb::Blind(Target::Menu)) => self.has_menus,
            // The model does not know which emergency calls survive a fault.
            Action(_, Verb::Call(Target::Emergency)) => self.has_sites && self.faults == 0,
            // Nor which pages and mobiles do.
            Action(_, Verb::Call(Target::Page | Target::Intercom(_)) | Verb::Mobile(_)) => {
                self.has_features && self.faults == 0
            }
            Action(_, Verb::Block(_) | Verb::Record(_) | Verb::Removed) => self.has_features,
            Action(_, Verb::Press(key)) if key == Target::EXIT.0 => self.has_features,
            Action(_, Verb::Login(_)) => self.has_sites,
            Action(_, Verb::Move(_) | Verb::Call(Target::Pull) | Verb::Suffer(..))
            | Action(Party::Dan, Verb::Blind(Target::Person(Party::Outsider))) => !self.is_control,
            _ => true,
        }
    }
}

impl Plan {
    pub(crate) fn generate(seed: u64, scope: Scope) -> Self {
        let mut random = Seeded::new(seed);
        let (is_alaw, mut phones) = (random.chance(50), BTreeMap::new());
        for party in Party::ALL {
            let is_phone = party != Party::Outsider;
            let is_other_law = random.chance(30) && scope.mixes_codecs;
            let [is_tcp, is_hidden] = [25; 2].map(|percent| random.chance(percent));
            let quirks = [
                (Quirk::Alaw, is_alaw != is_other_law),
                (Quirk::Tcp, is_tcp && is_phone && !scope.is_floating),
                (Quirk::Nat, is_hidden && is_phone),
                (Quirk::EarlyMedia, (is_tcp || is_hidden) && !is_phone),
                (Quirk::KeysByInfo, random.chance(30)),
                (
                    Quirk::ShortNumbers,
                    random.chance(40) && scope.has_sites && party.is_at_main_site(),
                ),
            ];
            let setup = Setup {
                server: 1 + random.below(if is_phone { SERVERS } else { GATEWAYS } as u64) as usize,
                quirks: quirks.iter().filter(|(_, has)| *has).map(|(quirk, _)| *quirk).collect(),
            };
            phones.insert(party, setup);
        }
        let (about, steps) = (format!("seed {seed}"), Vec::new());
        let mut plan = Self {
            about,
            floating: scope.is_floating,
            steps,
            phones,
        };
        let (mut all, mut model, steps) = (Action::all(), plan.start(), &mut plan.steps);
        all.retain(|action| scope.allows(*action) && !action.is_fault());
        let mut shared = Seeded::new(seed / SEEDS_PER_FAULT);
        for index in 0..scope.steps {
            for _ in (1..=scope.faults).filter(|nth| nth * scope.steps / (scope.faults + 1) == index) {
                let server = shared.below(SERVERS as u64) as usize;
                let fault = Fault::ALL[shared.below(Fault::ALL.len() as u64) as usize];
                steps.extend(lead_up_to(&mut model, server, fault));
            }
            let possible = Vec::from_iter(all.iter().filter_map(|action| Some((*action, model.after(*action)?.0))));
            let share = |verb| {
                let rivals = possible.iter().filter(|(other, _)| kind(other.1) == kind(verb));
                weight(verb) * 1_000 / rivals.count() as u64
            };
            let shares = Vec::from_iter(possible.iter().map(|(action, _)| share(action.1)));
            let mut drawn = random.below(shares.iter().sum());
            let is_drawn = |share: &u64| drawn.checked_sub(*share).map(|rest| drawn = rest).is_none();
            let (action, next) = &possible[shares.iter().position(is_drawn).unwrap_or_default()];
            steps.push(*action);
            model = next.clone();
        }
        plan
    }

    /// The office before the first step.
    pub(crate) fn start(&self) -> Model {
        let mut model = Model::new((self.phones.iter()).map(|(party, setup)| (*party, setup.server.saturating_sub(1))));
        model.is_floating = self.floating;
        model
    }

    pub(crate) fn faults(&self) -> Vec<Action> {
        Vec::from_iter(self.steps.iter().copied().filter(|action| action.is_fault()))
    }

    /// As TOML, after a comment on what went wrong.
    pub(crate) fn text(&self, comment: &str) -> String {
        let steps = String::from_iter(self.steps.iter().map(|action| format!("  \"{action}\",\n")));
        let phone = |(party, setup): (&Party, &Setup)| {
            format!(
                "{party} = {{ server = {}, quirks = {} }}\n",
                setup.server,
                json!(setup.quirks)
            )
        };
        let (comment, phones) = (
            comment.replace(char::is_control, " "),
            String::from_iter(self.phones.iter().map(phone)),
        );
        format!(
            "# {comment}\nabout = {}\n{}steps = [\n{steps}]\n\n[phones]\n{phones}",
            json!(self.about),
            if self.floating { "floating = true\n" } else { "" }
        )
    }

    pub(crate) fn fits(&self, scope: Scope) -> bool {
        self.floating <= scope.is_floating && self.steps.iter().all(|action| scope.allows(*action))
    }

    /// Rejects what could not be played.
    pub(crate) fn check(&self) -> Result<(), String> {
        for (party, setup) in &self.phones {
            let most = if *party == Party::Outsider { GATEWAYS } else { SERVERS };
            if !(1..=most).contains(&setup.server) {
                return Err(format!("the server of {party} must be 1 to {most}"));
            } else if self.floating && setup.quirks.contains(&Quirk::Tcp) {
                return Err(format!("the connection of {party} would not follow a floating address"));
            }
        }
        let possible = possible(self.start(), self.steps.iter().copied());
        match (0..self.steps.len()).find(|index| possible.get(*index) != self.steps.get(*index)) {
            Some(index) => Err(format!("step {} is impossible: {}", index + 1, self.steps[index])),
            None if self.steps.is_empty() => Err("it has no steps".to_owned()),
            None => Ok(()),
        }
    }

    /// Removes steps and quirks for as long as `fails` returns the number of steps after which the plan still fails.
    pub(crate) fn shrink(mut self, mut fails: impl FnMut(&Self) -> Option<usize>) -> Self {
        let mut tried = vec![self.clone()];
        loop {
            let smaller = self.candidates().into_iter().find_map(|mut plan| {
                let is_new = !plan.steps.is_empty() && !tried.contains(&plan);
                tried.push(plan.clone());
                let steps = is_new.then(|| fails(&plan))??;
                plan.steps.truncate(steps);
                Some(plan)
            });
            match smaller {
                Some(plan) => self = plan,
                None => return self,
            }
        }
    }

    /// The smallest come first. One that loses the last step cannot fail in the same way.
    fn candidates(&self) -> Vec<Self> {
        let without = |is_dropped: &dyn Fn(usize) -> bool| {
            let kept = self.steps.iter().enumerate().filter(|(index, _)| !is_dropped(*index));
            Self {
                steps: possible(self.start(), kept.map(|(_, action)| *action)),
                ..self.clone()
            }
        };
        let (count, mut plans) = (self.steps.len(), Vec::new());
        plans.extend(Party::ALL.map(|party| without(&|index| self.steps[index].0 == party)));
        plans.extend((1..count).map(|start| without(&|index| index < start)));
        plans.extend((0..count).map(|dropped| without(&|index| index == dropped)));
        plans.extend((1..count).map(|second| without(&|index| index + 1 == second || index == second)));
        plans.retain(|plan| plan.steps.last() == self.steps.last());
        plans.sort_by_key(|plan| plan.steps.len());
        for quirks in [
            &[Quirk::Tcp, Quirk::Nat, Quirk::KeysByInfo, Quirk::ShortNumbers][..],
            &[Quirk::EarlyMedia],
            &[Quirk::Alaw],
        ] {
            let mut plan = self.clone();
            (plan.phones.values_mut()).for_each(|setup| setup.quirks.retain(|quirk| !quirks.contains(quirk)));
            plans.push(plan);
        }
        plans
    }
}

/// Ends the calls whose fate would be uncertain, and then takes the fault.
fn lead_up_to(model: &mut Model, server: usize, fault: Fault) -> Vec<Action> {
    let mut steps = Vec::new();
    while !steps.last().is_some_and(|last: &Action| last.is_fault()) {
        let mut lines = Vec::from_iter(model.uncertain(server, fault).into_iter().map(|id| &model.lines[&id]));
        // Ending any other call first could offer these to the agent.
        lines.sort_by_key(|line| !matches!(line.state, State::Queued(..)));
        let ends = lines
            .into_iter()
            .chain(model.lines.values())
            .map(|line| Action(line.party, Verb::HangUp));
        let mut candidates = std::iter::once(Action::fault(server, fault)).chain(ends);
        let (action, next) = (candidates.find_map(|action| Some((action, model.after(action)?.0))))
            .expect("every call has a party who can hang up");
        steps.push(action);
        *model = next;
    }
    steps
}

/// The steps without those that are impossible when their turn comes.
fn possible(mut model: Model, steps: impl Iterator<Item = Action>) -> Vec<Action> {
    let is_possible = |action: &Action| model.after(*action).map(|(next, _)| model = next).is_some();
    steps.filter(is_possible).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCOPE: Scope = Scope {
        steps: 30,
        is_control: false,
        has_menus: true,
        has_sites: true,
        has_features: true,
        has_homes: false,
        is_floating: false,
        mixes_codecs: true,
        faults: 2,
    };

    #[test]
    fn seeds_give_playable_plans_that_survive_toml_and_use_every_kind_of_action() {
        let mut used = Vec::new();
        for seed in 0..30 {
            let plan = Plan::generate(seed, SCOPE);
            assert_eq!(plan.check(), Ok(()));
            assert_eq!(toml::from_str(&plan.text("a\nb")), Ok(plan.clone()));
            assert_eq!(plan.faults(), Plan::generate(seed / 10 * 10, SCOPE).faults());
            used.extend(plan.steps.iter().map(|action| kind(action.1)));
            let calm = Plan::generate(seed, Scope { faults: 0, ..SCOPE });
            used.extend(calm.steps.iter().map(|action| kind(action.1)));
        }
        for Action(_, verb) in Action::all() {
            use Target::{Emergency, Intercom, Page, Park, Pickup, Pull, Slot};
            let is_never_possible = matches!(
                verb,
                Verb::Call(Park) | Verb::Blind(Slot(_) | Pickup(_) | Pull | Emergency | Page | Intercom(_))
            );
            assert_eq!(used.contains(&kind(verb)), !is_never_possible, "{verb:?}");
        }
    }

    #[test]
    fn a_failure_shrinks_to_the_steps_that_it_needs() {
        let fails = |plan: &Plan| Some(1 + plan.steps.iter().position(|action| action.1 == Verb::Resume)?);
        let mut plans = (0..).map(|seed| Plan::generate(seed, Scope { faults: 0, ..SCOPE }));
        let mut plan = plans.find(|plan| fails(plan) > Some(15)).expect("a plan");
        plan.steps.truncate(fails(&plan).expect("it fails"));
        let shrunk = plan.shrink(fails);
        assert!(shrunk.steps.len() <= 5, "{shrunk:?}");
        assert!(shrunk.phones.values().all(|setup| setup.quirks.is_empty()));
    }
}
