//! One change, in the form that all kinds of objects share.

use std::mem::take;

use fed_core::features::blocklist::BlocklistPart;
use fed_core::features::phone::Phone;
use fed_core::kinds::{Body, Kind};
use fed_node_base::records::diff;
use fed_node_base::records::shape::Shape;
use fed_node_base::text::abridged;
use fed_proto::client as pb;

use crate::client::nodes::id_of_node;
use crate::client::records::Fetched;

/// What becomes of one setting, user, device or record.
#[derive(Debug, Clone)]
pub struct Change {
    pub shape: &'static Shape,
    pub id: String,
    /// Its line in the file; 0 if it has none.
    pub line: u64,
    pub before: Option<Fetched>,
    /// Every field; `None` deletes it.
    pub after: Option<Body>,
}

impl Change {
    /// Whether it only writes again what is stored.
    pub(crate) fn is_restated(&self) -> bool {
        self.after.as_ref() == self.before.as_ref().map(|stored| &stored.body)
    }

    pub fn difference(&self) -> pb::WouldChange {
        let before = self.before.as_ref().map(|stored| &stored.body);
        let new = self
            .after
            .as_ref()
            .filter(|_| before.is_none())
            .map(|body| self.shape.reduce(body));
        let object = format!("{} {}", self.shape.name, self.id);
        let mut change = diff::bodies(object, self.shape.fields, before, new.as_ref().or(self.after.as_ref()));
        for field in change.fields.iter_mut().filter(|field| field.field == "md5 ha1") {
            "password".clone_into(&mut field.field);
        }
        for field in &mut change.fields {
            (field.before, field.after) = (abridged(take(&mut field.before)), abridged(take(&mut field.after)));
        }
        change.fields.extend(self.implied_password());
        change
    }

    /// A node gives a phone that needs a password a random one, which is then also that of its device.
    pub(crate) fn implied_password(&self) -> Option<pb::FieldChange> {
        let body = self.after.as_ref().filter(|_| self.shape.name == Phone::NAME)?;
        let phone: Phone = serde_json::from_value(serde_json::json!(self.shape.reduce(body))).ok()?;
        (phone.needs_password() && phone.password.is_none()).then(|| pb::FieldChange {
            field: "password".to_owned(),
            before: String::new(),
            after: format!("a random one, which replaces that of device {}", phone.device),
        })
    }
}

/// What users and devices are converted with.
#[derive(Debug, Default)]
pub struct Context {
    pub nodes: Vec<pb::Node>,
    pub realm: String,
}

impl Context {
    /// A number stands for itself, because a user may still prefer a node that has left.
    pub fn id_of_node(&self, name: &str) -> Result<u64, String> {
        id_of_node(&self.nodes, name).or_else(|why| name.parse().map_err(|_| why))
    }
}

/// The change of a blocklist as those of its own record and of its parts. A node deletes the parts of a deleted list.
pub(super) fn with_parts(change: &Change, stored: &[Fetched]) -> Vec<Change> {
    let Some(body) = &change.after else {
        return vec![change.clone()];
    };
    let (own, mut wanted) = change.shape.split(&change.id, body);
    let parts = BlocklistPart::ids(&change.id).map(|id| Change {
        shape: Shape::of(BlocklistPart::NAME),
        line: change.line,
        before: stored.iter().find(|part| part.id == id).cloned(),
        after: wanted.remove(&id),
        id,
    });
    let own = Change {
        after: Some(own),
        ..change.clone()
    };
    parts.filter(|part| !part.is_restated()).chain([own]).collect()
}
