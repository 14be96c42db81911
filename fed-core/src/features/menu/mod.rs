//! Voice menus.

use serde::{Deserialize, Serialize};

use super::site::Site;
use super::sound::Sound;
use super::{AtEdges, DETAILS_LEVEL, DISPLAY_NAME, Declaration};
use crate::call::{Check, Destination, Entry, Objection, Reach, Warnings};
use crate::edge::is_edge;
use crate::ids::{NodeId, Number};
use crate::kinds::FieldType::{Boolean, Integer, List, Text};
use crate::kinds::Schema;
use crate::kinds::{Access, Field, Input, InvalidField, Kind, RecordRef, rules};
use crate::kv::StoreError;
use crate::map::MapView;
use crate::route::{Dialled, resolve};

pub(super) const FEATURE: Declaration = Declaration::new(&[|| Schema::new::<Menu>(AtEdges::All)]);

const LEVEL: u32 = 9;
const LONGEST_NUMBER: usize = 15;
const KEYS: &str = "0123456789*#";

/// A greeting, and a destination for each key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Menu {
    /// Its display name.
    pub name: Option<String>,
    /// Its numbers.
    pub number: Vec<String>,
    /// The id of a sound.
    pub greeting: String,
    /// Each as `KEY=DESTINATION`.
    pub key: Vec<String>,
    /// Seconds to wait for a key after the greeting.
    pub timeout: u64,
    /// How often the greeting is repeated after silence or a wrong key.
    pub retries: u64,
    /// The [`Destination`] after the last retry; `None` ends the call.
    pub fallback: Option<String>,
    /// Whether callers may type a user's number.
    pub direct_dial: bool,
    /// The id of the [`Site`] whose prefix they may omit.
    pub site: Option<String>,
}

impl Default for Menu {
    fn default() -> Self {
        Self {
            name: None,
            number: Vec::new(),
            greeting: String::new(),
            key: Vec::new(),
            timeout: 5,
            retries: 2,
            fallback: None,
            direct_dial: false,
            site: None,
        }
    }
}

impl Menu {
    fn keys(&self) -> impl Iterator<Item = (&str, &str)> {
        self.key.iter().filter_map(|text| text.split_once('='))
    }

    /// Whether the caller may still be typing a longer number. An edge node does not know all numbers.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn awaits_more(&self, view: &MapView<'_>, here: NodeId, typed: &str) -> Result<bool, StoreError> {
        let is_edge = view.node(here)?.is_some_and(|node| is_edge(&node.value));
        let may_continue = if is_edge {
            typed.len() < LONGEST_NUMBER
        } else {
            let full = self.with_prefix(view, typed)?.map(|full| view.has_longer_number(&full));
            view.has_longer_number(typed)? || full.transpose()? == Some(true)
        };
        Ok(self.direct_dial && is_digits(typed) && may_continue)
    }

    /// The typed digits behind the prefix of its site, if that has one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    #[doc(hidden)]
    pub fn with_prefix(&self, view: &MapView<'_>, typed: &str) -> Result<Option<String>, StoreError> {
        let site = self
            .site
            .as_ref()
            .map(|id| view.record::<Site>(id))
            .transpose()?
            .flatten();
        Ok(site.and_then(|site| site.value.prefix).map(|prefix| prefix + typed))
    }

    /// Where the typed keys lead. Direct dialling reaches users only, never a feature code or an outside line.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn choice(&self, view: &MapView<'_>, typed: &str) -> Result<Option<Destination>, StoreError> {
        if let Some((_, to)) = self.keys().find(|(key, _)| *key == typed) {
            return Ok(Some(Destination::parse(to)));
        }
        if !self.direct_dial || !is_digits(typed) {
            return Ok(None);
        }
        let full = self.with_prefix(view, typed)?.filter(|_| typed.len() > 1);
        for number in [typed.to_owned()].into_iter().chain(full) {
            if let Some(Dialled::User(_)) = resolve(view, &number)? {
                return Ok(Some(Destination::Internal(number)));
            }
        }
        Ok(None)
    }
}

fn is_digits(typed: &str) -> bool {
    typed.bytes().all(|key| key.is_ascii_digit())
}

impl Kind for Menu {
    const NAME: &'static str = "menu";
    const HELP: &'static str = "Voice menus";
    const ACCESS: Access = rules::OPERATOR;
    const FIELDS: &'static [Field] = &[
        Field::new("number", List, LEVEL, "Number of the menu").labelled("Numbers"),
        Field::new("greeting", Text, LEVEL, "Sound that callers hear")
            .input(Input::Reference(&["sound"]))
            .required(),
        Field::new(
            "key",
            List,
            LEVEL,
            "KEY=DESTINATION, such as 1=1001, 2=menu:sales or 9=mailbox:ann",
        )
        .labelled("Keys")
        .input(Input::Key),
        Field::new(
            "timeout",
            Integer,
            LEVEL,
            "Seconds to wait for a key after the greeting (default 5)",
        )
        .advanced(),
        Field::new(
            "retries",
            Integer,
            LEVEL,
            "Repeats after silence or a wrong key (default 2)",
        )
        .advanced(),
        Field::new(
            "fallback",
            Text,
            LEVEL,
            "Destination after the last retry (default: the call ends)",
        )
        .input(Input::Destination),
        Field::new("direct_dial", Boolean, LEVEL, "Callers may type a user's number"),
        Field::new("site", Text, DETAILS_LEVEL, "Site whose short numbers callers may type")
            .input(Input::Reference(&["site"]))
            .advanced(),
        DISPLAY_NAME,
    ];
    const EXAMPLE: &'static str = concat!(
        r#"{"direct_dial":true,"fallback":"mailbox:example","greeting":"example","key":["1=example"],"#,
        r#""name":"Main menu","number":["700"],"retries":1,"site":"example","timeout":3}"#
    );
    const ENTRY: Option<Entry> = Some(Entry::handler(Reach::Terminal));

    fn validate(&self) -> Result<(), InvalidField> {
        rules::optional("name", &self.name, rules::display_name)?;
        rules::list("number", &self.number, 100, rules::number)?;
        if self.greeting.is_empty() {
            return Err(InvalidField::new("greeting", "name the sound that callers hear"));
        }
        rules::value("greeting", &self.greeting, rules::id)?;
        rules::list("key", &self.key, KEYS.len(), |text| match text.split_once('=') {
            Some((key, _)) if self.keys().filter(|(other, _)| *other == key).count() > 1 => {
                Err("that key has another destination too".to_owned())
            }
            Some((key, to)) if key.len() == 1 && KEYS.contains(key) => Destination::check(to),
            _ => Err("write KEY=DESTINATION, with one of 0-9, * and # as the key".to_owned()),
        })?;
        rules::range("timeout", self.timeout, 1..=60)?;
        rules::range("retries", self.retries, 0..=9)?;
        rules::optional("site", &self.site, rules::id)?;
        rules::optional("fallback", &self.fallback, Destination::check)
    }

    fn numbers(&self) -> Vec<Number> {
        rules::stored_numbers(&self.number)
    }

    fn references(&self) -> Vec<RecordRef> {
        let site = self.site.iter().map(|id| RecordRef::new(Site::NAME, id));
        site.chain([RecordRef::new(Sound::NAME, &self.greeting)]).collect()
    }

    fn destinations(&self) -> Vec<Destination> {
        self.keys()
            .map(|(_, to)| to)
            .chain(self.fallback.as_deref())
            .map(Destination::parse)
            .collect()
    }

    fn warnings(&self, _: &Check<'_>) -> Warnings {
        let leads_nowhere = self.key.is_empty() && !self.direct_dial && self.fallback.is_none();
        Ok(rules::warnings([(
            leads_nowhere,
            "it leads nowhere: give it a key, direct dial or a fallback",
        )]))
    }

    fn objection(&self, check: &Check<'_>) -> Objection {
        Sound::fault(check.view, &self.greeting)
    }
}
