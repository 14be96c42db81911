//! Which calls are recorded.

use serde::{Deserialize, Serialize};

use super::LEVEL;
use super::codes::Code;
use super::{AtEdges, Declaration, Permission};
use crate::call::service::Service;
use crate::call::{Check, Objection, Planner, Warnings};
use crate::kinds::Schema;
use crate::kinds::{
    Access, FeatureCodes, Field, FieldType, Input, InvalidField, Kind, Owner, Profile, Queue, RecordRef, Sound, Trunk,
    rules,
};
use crate::kv::StoreError;
use crate::map::MapView;

pub(crate) const PERMISSION: Permission = Permission::new("record", LEVEL);

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<RecordingPolicy>(AtEdges::All)])
    .with_permissions(&[PERMISSION])
    .with_codes(&[
        Code::new("record", "*32", Service::StartRecording, Some(PERMISSION)).since(LEVEL),
        Code::new("record-pause", "*33", Service::PauseRecording, Some(PERMISSION)).since(LEVEL),
    ]);

/// The users, queues and trunks whose calls are recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct RecordingPolicy {
    /// User ids.
    pub user: Vec<String>,
    /// Queue ids.
    pub queue: Vec<String>,
    /// Trunk ids.
    pub trunk: Vec<String>,
    /// Whether its users, or without any all users, start recordings themselves.
    pub on_request: bool,
    /// The [`Sound`] that both parties hear when a recording starts.
    pub announcement: Option<String>,
    /// Days after which a recording is deleted.
    pub retention_days: u64,
}

impl Default for RecordingPolicy {
    fn default() -> Self {
        Self {
            user: Vec::new(),
            queue: Vec::new(),
            trunk: Vec::new(),
            on_request: false,
            announcement: None,
            retention_days: 30,
        }
    }
}

impl RecordingPolicy {
    /// The first policy that records every call of a user, queue or trunk, with its id.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn recording(view: &MapView<'_>, kind: &str, id: &str) -> Result<Option<(String, Self)>, StoreError> {
        Self::first(view, |policy| {
            !policy.on_request
                && policy
                    .subjects()
                    .any(|subject| subject.kind == kind && subject.id == id)
        })
    }

    /// The first policy that lets the user start a recording, with its id.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn on_request(view: &MapView<'_>, user: &str) -> Result<Option<(String, Self)>, StoreError> {
        Self::first(view, |policy| {
            policy.on_request && (policy.user.is_empty() || policy.user.iter().any(|id| id == user))
        })
    }

    fn first(view: &MapView<'_>, matches: impl Fn(&Self) -> bool) -> Result<Option<(String, Self)>, StoreError> {
        let mut policies = view
            .records::<Self>()?
            .into_iter()
            .map(|(id, policy)| (id, policy.value));
        Ok(policies.find(|(_, policy)| matches(policy)))
    }

    fn subjects(&self) -> impl Iterator<Item = RecordRef> {
        let lists = [
            (Owner::User.name(), &self.user),
            (Queue::NAME, &self.queue),
            (Trunk::NAME, &self.trunk),
        ];
        lists
            .into_iter()
            .flat_map(|(kind, ids)| ids.iter().map(move |id| RecordRef::new(kind, id)))
    }
}

impl Kind for RecordingPolicy {
    const NAME: &'static str = "recording-policy";
    const HELP: &'static str = "Users, queues and trunks whose calls are recorded";
    const ACCESS: Access = Profile::ACCESS;
    const FIELDS: &'static [Field] = &[
        Field::new("user", FieldType::List, LEVEL, "User whose calls are recorded")
            .labelled("Users")
            .input(Input::Reference(&["user"])),
        Field::new(
            "queue",
            FieldType::List,
            LEVEL,
            "Queue whose answered calls are recorded",
        )
        .labelled("Queues")
        .input(Input::Reference(&["queue"])),
        Field::new("trunk", FieldType::List, LEVEL, "Trunk whose calls are recorded")
            .labelled("Trunks")
            .input(Input::Reference(&["trunk"])),
        Field::new(
            "on_request",
            FieldType::Boolean,
            LEVEL,
            "Its users (default: all) start each recording by feature code",
        ),
        Field::new(
            "announcement",
            FieldType::Text,
            LEVEL,
            "Sound that both parties hear when a recording starts",
        )
        .input(Input::Reference(&["sound"])),
        Field::new(
            "retention_days",
            FieldType::Integer,
            LEVEL,
            "Days after which a recording is deleted (default 30)",
        ),
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"announcement":"example","on_request":true,"queue":["example"],"retention_days":7,"#,
        r#""trunk":["example"],"user":["example"]}"#
    );

    fn validate(&self) -> Result<(), InvalidField> {
        if self.subjects().next().is_none() && !self.on_request {
            return Err(InvalidField::new(
                "user",
                "give a user, a queue or a trunk, or record on request",
            ));
        }
        rules::list("user", &self.user, 250, rules::id)?;
        rules::list("queue", &self.queue, 100, rules::id)?;
        rules::list("trunk", &self.trunk, 100, rules::id)?;
        rules::optional("announcement", &self.announcement, rules::id)?;
        rules::range("retention_days", self.retention_days, 1..=3_660)
    }

    fn references(&self) -> Vec<RecordRef> {
        self.subjects()
            .chain(self.announcement.iter().map(|id| RecordRef::new(Sound::NAME, id)))
            .collect()
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        self.announcement
            .as_ref()
            .map_or(Ok(None), |sound| Sound::fault(check.view, sound))
    }

    fn warnings(&self, check: &Check<'_>) -> Warnings {
        let sets = check.view.records::<FeatureCodes>()?;
        let has_code = sets.iter().any(|(_, set)| set.value.codes.contains_key("record"));
        let found = [
            (
                !has_code,
                "no feature code starts a recording: set one for the action record",
            ),
            (
                self.queue.len() + self.trunk.len() > 0,
                "its queues and trunks are not recorded, because it records on request",
            ),
        ];
        Ok(rules::warnings(found.into_iter().filter(|_| self.on_request)))
    }
}

/// Explains a plan that leads through a user, queue or trunk.
pub(crate) fn explain(planner: &mut Planner<'_>, kind: &str, id: &str) -> Result<(), StoreError> {
    // A call is recorded when it is answered, so a real one need not know.
    if planner.call.is_dry_run
        && let Some((policy, _)) = RecordingPolicy::recording(planner.view, kind, id)?
    {
        planner.explain(format!("recording-policy {policy} records the calls of {kind} {id}"));
    }
    Ok(())
}
