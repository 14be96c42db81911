//! One of Asterisk's configuration files, with its templates and includes resolved.

pub(crate) mod block;
mod comment;
pub mod disable;
mod parse;

use std::collections::HashMap;
use std::sync::Arc;

/// A file name and a line number.
type Location = (Arc<str>, u32);

/// A configuration file as its administrator wrote it: our own block is not part of it.
#[derive(Clone, Debug, Default)]
pub struct ConfigFile {
    categories: Vec<Category>,
    /// Positions in `categories`, by lower-case name.
    index: HashMap<String, Vec<usize>>,
    problem: Option<(Location, String)>,
    ends_in_comment: bool,
    /// An `#exec` line adds what is not known here.
    runs_programs: bool,
}

/// What one `[..]` line opens; a second line of the same name opens another one.
#[derive(Clone, Debug)]
struct Category {
    name: String,
    /// `[name](!)`: only there to be inherited from.
    template: bool,
    /// What it inherits, then its own, in order.
    options: Vec<Arc<(String, String)>>,
    locations: Vec<Location>,
}

/// One object of a file: no template, with what it inherits.
#[derive(Clone, Copy, Debug)]
pub struct ConfigObject<'a>(&'a Category);

impl<'a> ConfigObject<'a> {
    /// The name of its section.
    pub fn name(&self) -> &'a str {
        &self.0.name
    }

    /// The file and line of its header, and of each `(+)` that continues it.
    pub fn locations(&self) -> impl Iterator<Item = (&'a str, u32)> + use<'a> {
        self.0.locations.iter().map(|(file, line)| (&**file, *line))
    }

    /// The name and value of every option, inherited ones first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = (&'a str, &'a str)> + use<'a> {
        self.0
            .options
            .iter()
            .map(|option| (option.0.as_str(), option.1.as_str()))
    }

    /// Every value of an option that may be there several times, in order.
    pub fn values(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let options = self.entries();
        let named = options.filter(move |(there, _)| there.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value)
    }

    /// The value that counts: the last.
    pub fn option(&self, name: &str) -> Option<&'a str> {
        let mut options = self.entries().rev();
        let found = options.find(|(there, _)| there.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value)
    }
}

impl ConfigFile {
    /// Reads a file's text; `included` answers the texts of the files that the name or pattern of an `#include` line means. They count
    /// where the line stands, as Asterisk reads them.
    pub fn parse(text: &str, mut included: impl FnMut(&str) -> Vec<String>) -> Self {
        Self::parse_named("", text, |pattern| {
            included(pattern)
                .into_iter()
                .map(|text| (pattern.to_owned(), text))
                .collect()
        })
    }

    /// As [`ConfigFile::parse`], with file names for locations: `included` returns the name and text of each file.
    pub fn parse_named(name: &str, text: &str, mut included: impl FnMut(&str) -> Vec<(String, String)>) -> Self {
        parse::parse(name, text, &mut included)
    }

    /// The first defect that leaves the result incomplete, such as a missing template: file, line and description.
    pub fn problem(&self) -> Option<(&str, u32, &str)> {
        self.problem
            .as_ref()
            .map(|((file, line), why)| (&**file, *line, why.as_str()))
    }

    fn named(&self, name: &str) -> &[usize] {
        self.index.get(&name.to_ascii_lowercase()).map_or(&[], Vec::as_slice)
    }

    /// True where a block comment is open at the end of the file: what is added there is not read.
    pub fn ends_in_comment(&self) -> bool {
        self.ends_in_comment
    }

    /// True where programs add to it (`#exec`): it may hold more than what is read here.
    pub fn runs_programs(&self) -> bool {
        self.runs_programs
    }

    /// Every object that the file makes, in order; two may have the same name.
    pub fn objects(&self) -> impl Iterator<Item = ConfigObject<'_>> {
        self.read_categories().map(ConfigObject)
    }

    /// True where the section is opened anywhere, be it as a template.
    pub fn has_section(&self, section: &str) -> bool {
        !self.named(section).is_empty()
    }

    /// True where the section is opened as one that Asterisk reads: templates are not.
    pub fn is_read(&self, section: &str) -> bool {
        self.read_categories().any(|category| category.is(section))
    }

    fn read_categories(&self) -> impl Iterator<Item = &Category> {
        self.categories.iter().filter(|category| !category.template)
    }

    /// Every value of an option, in order; what stands in a template counts where it is inherited.
    pub fn options(&self, section: &str, name: &str) -> Vec<String> {
        let options = self
            .read_categories()
            .filter(|c| c.is(section))
            .flat_map(|c| ConfigObject(c).entries());
        options
            .filter(|(there, _)| there.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.to_owned())
            .collect()
    }

    /// The value that counts: the last.
    pub fn option(&self, section: &str, name: &str) -> Option<String> {
        self.options(section, name).pop()
    }
}

impl Category {
    fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }
}

/// A file that cannot be extended as it is.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StanzaError {
    /// A section of ours is there already, written by somebody else.
    #[error(
        "{file} already has a section [{section}] that fed-node did not write; rename or remove it, then run this command again"
    )]
    SectionTaken {
        /// The file.
        file: &'static str,
        /// The section.
        section: String,
    },
    /// What is added at the end would be part of a comment.
    #[error("{file} ends inside a comment that a `;--` opens: close it with `--;`, then run this command again")]
    OpenComment {
        /// The file.
        file: &'static str,
    },
    /// Objects of this type go to a database first.
    #[error(
        "{file} maps {object} to {wizard}, which would store fed-node's objects in its database; put a line `TYPE=memory` before each such mapping of endpoint, auth, aor and identify, or remove it; then run this command again"
    )]
    MappedElsewhere {
        /// The file.
        file: &'static str,
        /// The object type.
        object: &'static str,
        /// The mapping there is.
        wizard: String,
    },
    /// A name or password that could change the meaning of the file.
    #[error("{what} {value:?} is not allowed in a configuration file; use letters, digits, - and _ only")]
    Unsafe {
        /// What it is.
        what: &'static str,
        /// Its value; a password is not shown.
        value: String,
    },
    /// An end without a begin, or the other way round.
    #[error(
        "{what} in the file has no matching marker; remove the marker lines and everything between them, then run this command again"
    )]
    BrokenMarkers {
        /// The marker.
        what: &'static str,
    },
}
