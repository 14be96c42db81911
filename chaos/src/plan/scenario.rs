//! A plan with distances between its nodes, and with mishaps.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{Mishap, Plan, PlanError};
use crate::network::{Wire, Wires};

/// A `[[link]]` table: the distance between two nodes. It holds from the first start, and `heal` does not remove it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Link {
    /// Node numbers, from 1.
    between: [usize; 2],
    round_trip_ms: f64,
    /// In each direction.
    #[serde(default)]
    loss_percent: f64,
}

impl Link {
    fn wire(&self) -> Wire {
        Wire {
            delay_ms: self.round_trip_ms / 2.0,
            loss_percent: self.loss_percent,
            ..Wire::default()
        }
    }
}

/// A plan file: a [`Plan`] and its `[[link]]` and `[[mishap]]` tables.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Scenario {
    /// The load and the faults.
    #[serde(flatten)]
    pub plan: Plan,
    #[serde(rename = "link", skip_serializing_if = "Vec::is_empty")]
    links: Vec<Link>,
    #[serde(rename = "mishap", skip_serializing_if = "Vec::is_empty")]
    pub(crate) mishaps: Vec<Mishap>,
}

impl From<Plan> for Scenario {
    fn from(plan: Plan) -> Self {
        Self {
            plan,
            links: Vec::new(),
            mishaps: Vec::new(),
        }
    }
}

impl Scenario {
    /// Reads a file.
    ///
    /// # Errors
    /// [`PlanError`], naming the key or the rule.
    pub fn read(path: &Path) -> Result<Self, PlanError> {
        super::read(path, Self::parse)
    }

    /// Parses the text of a file.
    ///
    /// # Errors
    /// A message that names the key or the rule.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut table: toml::Table = toml::from_str(text).map_err(|error| error.to_string())?;
        let [links, mishaps] = match ["link", "mishap"].map(|name| table.remove(name)) {
            [None, None] => return Plan::parse(text).map(Self::from),
            found => found.map(|tables| tables.unwrap_or(toml::Value::Array(Vec::new()))),
        };
        let links = Vec::<Link>::deserialize(links).map_err(|error| format!("link: {error}"))?;
        let mishaps = Vec::<Mishap>::deserialize(mishaps).map_err(|error| format!("mishap: {error}"))?;
        let plan = Plan::deserialize(table).map_err(|error| error.to_string())?;
        plan.check()?;
        for link in &links {
            let ([a, b], most) = (link.between, plan.most_nodes());
            if a == b || a.min(b) == 0 || a.max(b) > most {
                return Err(format!(
                    "link [{a}, {b}]: expected two different nodes from 1 to {most}"
                ));
            }
            link.wire().check().map_err(|why| format!("link [{a}, {b}]: {why}"))?;
        }
        mishaps.iter().try_for_each(|mishap| mishap.check(&plan))?;
        Ok(Self { plan, links, mishaps })
    }

    pub(crate) fn to_toml(&self) -> String {
        toml::to_string(self).expect("strings, numbers and tables of them are TOML")
    }

    /// The wires in the absence of faults.
    pub(crate) fn wires(&self) -> Wires {
        let mut wires = Wires::whole(self.plan.most_nodes());
        for (from, to) in Wires::pairs(wires.nodes()) {
            let joins = |link: &&Link| link.between.contains(&(from + 1)) && link.between.contains(&(to + 1));
            *wires.get_mut(from, to) = self.links.iter().rfind(joins).map(Link::wire).unwrap_or_default();
        }
        wires
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_apply_in_both_directions_and_are_validated() {
        let text = include_str!("../../plans/16-three-sites.toml");
        let scenario = Scenario::parse(text).expect("valid");
        let delays = Wires::pairs(3).map(|(from, to)| scenario.wires().get(from, to).delay_ms);
        assert_eq!(delays.collect::<Vec<_>>(), [80.0, 125.0, 80.0, 40.0, 125.0, 40.0]);
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
        for (good, bad) in [
            ("[1, 2]", "[1, 1]"),
            ("[1, 2]", "[0, 2]"),
            ("[1, 2]", "[1, 4]"),
            ("= 250", "= -1"),
        ] {
            let error = Scenario::parse(&text.replace(good, bad)).expect_err(bad);
            assert!(error.starts_with("link"), "{error}");
        }
    }

    #[test]
    fn mishaps_are_kept_and_validated() {
        let text = include_str!("../../plans/17-mishaps.toml");
        let scenario = Scenario::parse(text).expect("valid");
        assert_eq!(scenario.mishaps.last(), Some(&Mishap::Rollback {}));
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
        for (good, bad) in [
            ("\"clone\"", "\"copy\""),
            ("at = 3\n", "at = 300\n"),
            ("nodes = 3", "nodes = 1"),
        ] {
            let error = Scenario::parse(&text.replace(good, bad)).expect_err(bad);
            assert!(error.contains("mishap"), "{error}");
        }
    }
}
