//! A case: its name, tier, topology and body.

use std::any::type_name_of_val;
use std::sync::Arc;

use anyhow::Result;
use fed_tests::lab::Lab;

use crate::support::{Roles, in_both_roles, in_roles};
use crate::topologies::{BRANCH, Topology};

/// When a case runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    /// In `make test`.
    Gate,
    /// In `make test-full`.
    Full,
    /// In `make test-full`, with no other lab running.
    Stress,
    /// Only when it is named, with no other lab running.
    Bench,
}

impl Tier {
    pub(crate) fn needs_the_machine(self) -> bool {
        matches!(self, Self::Stress | Self::Bench)
    }
}

type Body = Arc<dyn Fn(&mut Lab) -> Result<()> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Case {
    /// `module::function`.
    pub(crate) name: String,
    pub(crate) tier: Tier,
    pub(crate) topology: &'static Topology,
    /// Whether its lab is unfit for another case afterwards.
    pub(crate) consumes_lab: bool,
    pub(crate) owns: &'static str,
    pub(crate) body: Body,
}

/// A tier and a topology, which become a [`Case`] with a body.
#[derive(Clone, Copy)]
pub(crate) struct Slot(Tier, &'static Topology);

pub(crate) fn gate(topology: &'static Topology) -> Slot {
    Slot(Tier::Gate, topology)
}

pub(crate) fn full(topology: &'static Topology) -> Slot {
    Slot(Tier::Full, topology)
}

/// For a feature's main case once more, with an edge as the near or the far server.
pub(crate) fn at_edge() -> Slot {
    full(&BRANCH)
}

pub(crate) fn stress(topology: &'static Topology) -> Slot {
    Slot(Tier::Stress, topology)
}

pub(crate) fn bench(topology: &'static Topology) -> Slot {
    Slot(Tier::Bench, topology)
}

impl Slot {
    /// Runs `body` once.
    pub(crate) fn once(self, body: impl Fn(&mut Lab) -> Result<()> + Send + Sync + 'static) -> Case {
        self.adapt(body, |lab, body| body(lab))
    }

    /// Runs `body` with Asterisk 16 and 22 in both roles, concurrently.
    pub(crate) fn both(self, body: impl Fn(&Roles<'_>) -> Result<()> + Send + Sync + 'static) -> Case {
        self.adapt(body, |lab, body| in_both_roles(lab, body))
    }

    /// As [`Slot::both`], one after the other.
    pub(crate) fn serial(self, body: impl Fn(&Roles<'_>) -> Result<()> + Send + Sync + 'static) -> Case {
        self.adapt(body, |lab, body| {
            in_roles(lab, 0, 1, body).and_then(|()| in_roles(lab, 1, 0, body))
        })
    }

    /// Runs `body` with the second server, which is the edge, as the near one.
    pub(crate) fn near(self, body: impl Fn(&Roles<'_>) -> Result<()> + Send + Sync + 'static) -> Case {
        self.adapt(body, |lab, body| in_roles(lab, 1, 0, body))
    }

    /// Runs `body` with the second server as the far one.
    pub(crate) fn far(self, body: impl Fn(&Roles<'_>) -> Result<()> + Send + Sync + 'static) -> Case {
        self.adapt(body, |lab, body| in_roles(lab, 0, 1, body))
    }

    /// A case that is named after the function `body`, and runs it through `run`.
    pub(crate) fn adapt<F: Send + Sync + 'static>(self, body: F, run: fn(&mut Lab, &F) -> Result<()>) -> Case {
        let path = type_name_of_val(&body).trim_end_matches("::{{closure}}");
        let mut name = path.trim_start_matches("lab::").to_owned();
        // In the middle, so that the name of the other case with this body does not select both.
        if let Some(last) = name.rfind("::").filter(|_| self.1.name == BRANCH.name) {
            name.insert_str(last, "::at_edge");
        }
        Case {
            name,
            tier: self.0,
            topology: self.1,
            consumes_lab: false,
            owns: "",
            body: Arc::new(move |lab| run(lab, &body)),
        }
    }
}

impl Case {
    /// Replaces the function's name, which a closure lacks.
    pub(crate) fn named(mut self, name: &str) -> Self {
        let module = self.name.rsplit_once("::").map_or("", |(module, _)| module);
        self.name = format!("{module}::{name}");
        self
    }

    /// Declares what the case changes besides the names that the lab gives it. See [`Lab::own`].
    pub(crate) fn owning(self, owns: &'static str) -> Self {
        Self { owns, ..self }
    }

    /// Declares a change that cannot be undone, such as a new member. The next case gets a new lab.
    pub(crate) fn consuming(self) -> Self {
        Self {
            consumes_lab: true,
            ..self
        }
    }

    /// The first part of its name.
    pub(crate) fn feature(&self) -> &str {
        self.name.split("::").next().unwrap_or_default()
    }
}
