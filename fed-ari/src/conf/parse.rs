//! The syntax of Asterisk's configuration files, in time and memory linear in their size.

use std::sync::Arc;

use super::block::without_block;
use super::comment::Comments;
use super::{Category, ConfigFile, ConfigObject, Location};

/// Asterisk's own limit.
const MAX_DEPTH: usize = 10;
const MAX_INCLUDES: usize = 200_000;
/// Bounds inherited options, appended bytes and searches: templates can multiply a small file.
const MAX_WORK: usize = 20_000_000;

/// Resolves the argument of an `#include` to names and texts.
type Resolver<'a> = &'a mut dyn FnMut(&str) -> Vec<(String, String)>;

pub(super) fn parse(name: &str, text: &str, included: Resolver<'_>) -> ConfigFile {
    let mut parser = Parser {
        file: ConfigFile::default(),
        included,
        includes_left: MAX_INCLUDES,
        work: 0,
    };
    parser.file.ends_in_comment = parser.read(name, text, None, 0);
    parser.file
}

struct Parser<'a> {
    file: ConfigFile,
    included: Resolver<'a>,
    includes_left: usize,
    work: usize,
}

impl Parser<'_> {
    /// Reads one file, starting in `section`. Returns whether it ends inside a comment.
    fn read(&mut self, name: &str, text: &str, mut section: Option<usize>, depth: usize) -> bool {
        let name: Arc<str> = name.into();
        let mut comments = Comments::default();
        for (number, raw) in (1..).zip(without_block(text).trim_start_matches('\u{feff}').lines()) {
            let line = comments.without(raw);
            let line = line.trim_ascii();
            let at = || (name.clone(), number);
            if let Some(rest) = line.strip_prefix('[') {
                section = Some(self.open(rest, &at()));
            } else if let Some(rest) = line.strip_prefix('#') {
                self.directive(rest, &at(), section, depth);
            } else if let (Some((name, value)), Some(section)) = (line.split_once('='), section) {
                self.set(section, name, value);
            }
            if self.work > MAX_WORK {
                self.problem(&at(), "templates and additions expand to more than 20 million options");
                break;
            }
        }
        comments.is_open()
    }

    fn problem(&mut self, at: &Location, why: impl Into<String>) {
        self.file.problem.get_or_insert_with(|| (at.clone(), why.into()));
    }

    fn directive(&mut self, text: &str, at: &Location, section: Option<usize>, depth: usize) {
        let (word, argument) = text.split_once([' ', '\t', '"', '<']).unwrap_or((text, ""));
        let (word, pattern) = (word.to_ascii_lowercase(), argument.trim().trim_matches(['"', '<', '>']));
        self.file.runs_programs |= word == "exec";
        if !matches!(word.as_str(), "include" | "tryinclude") || pattern.is_empty() {
            return;
        }
        if depth == MAX_DEPTH || self.includes_left == 0 {
            self.includes_left = 0;
            return self.problem(at, "includes are circular, too deeply nested or too many");
        }
        let files = (self.included)(pattern);
        self.includes_left = self.includes_left.saturating_sub(files.len());
        if files.is_empty() && word == "include" && !pattern.contains(['*', '?']) {
            self.problem(at, format!("the included file {pattern:.200} does not exist"));
        }
        for (name, text) in files {
            self.read(&name, &text, section, depth + 1);
        }
    }

    /// `name = value`, `name => value` or `name += value`.
    fn set(&mut self, section: usize, name: &str, value: &str) {
        let options = &mut self.file.categories[section].options;
        let appends = name.ends_with('+');
        let name = name.trim_end_matches('+').trim();
        if appends {
            self.work += options.len();
            if let Some(option) = options.iter_mut().rfind(|option| option.0 == name) {
                self.work += option.1.len();
                Arc::make_mut(option).1.push_str(value);
                return;
            }
        }
        let value = value.strip_prefix('>').unwrap_or(value).trim_ascii();
        options.push(Arc::new((name.to_owned(), value.to_owned())));
    }

    /// The category that `[name](!,base,+filter)` opens or continues. Among namesakes Asterisk takes the first.
    fn open(&mut self, rest: &str, at: &Location) -> usize {
        let (name, rest) = rest.split_once(']').unwrap_or_else(|| {
            self.problem(at, "the section name has no closing ]");
            (rest, "")
        });
        let mut opened = Category {
            name: name.trim().to_owned(),
            template: false,
            options: Vec::new(),
            locations: vec![at.clone()],
        };
        let words = rest.trim().strip_prefix('(').map_or("", |words| {
            let closed = words.split_once(')').map(|(words, _)| words);
            closed.unwrap_or_else(|| {
                self.problem(at, "the list of templates has no closing )");
                ""
            })
        });
        let mut continued = None;
        for word in words.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            if self.work > MAX_WORK {
                break;
            } else if word == "!" {
                opened.template = true;
            } else if let Some(filter) = word.strip_prefix('+') {
                continued = self.find(&opened.name, filter);
                if continued.is_none() {
                    self.problem(at, format!("[{name:.80}](+) continues no earlier section"));
                }
            } else if let Some(&base) = self.file.named(word).first() {
                let inherited = &self.file.categories[base].options;
                self.work += inherited.len();
                opened.options.extend_from_slice(inherited);
            } else {
                self.problem(at, format!("the template [{word:.80}] is not defined before this line"));
            }
        }
        let ConfigFile { categories, index, .. } = &mut self.file;
        if let Some(section) = continued {
            categories[section].template |= opened.template;
            categories[section].options.append(&mut opened.options);
            categories[section].locations.append(&mut opened.locations);
            return section;
        }
        index
            .entry(opened.name.to_ascii_lowercase())
            .or_default()
            .push(categories.len());
        categories.push(opened);
        categories.len() - 1
    }

    /// Asterisk's filters are regular expressions; this matches their literal form, such as `type=aor&a=^b$`.
    fn find(&mut self, name: &str, filter: &str) -> Option<usize> {
        self.file.named(name).iter().copied().find(|&section| {
            let category = &self.file.categories[section];
            self.work += 1 + category.options.len();
            let mut terms = filter.split('&').filter_map(|term| term.split_once('='));
            (!category.template || filter.contains("TEMPLATES="))
                && terms.all(|(name, wanted)| match name.trim() {
                    "TEMPLATES" => category.template || wanted != "restrict",
                    name => ConfigObject(category)
                        .values(name)
                        .any(|value| value.contains(wanted.trim_matches(['^', '$', ' ']))),
                })
        })
    }
}
