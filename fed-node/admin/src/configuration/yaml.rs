//! YAML as a tree of texts with their lines. The type of a field decides how its text is read, so that `0049`, `+1555`
//! and `no` keep their spelling.

use std::cell::Cell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use saphyr_parser::{BufferedInput, Event, Parser, ScalarStyle};

const MAX_DEPTH: usize = 16;
/// The size of a document with its aliases expanded.
const MAX_WEIGHT: usize = 512 << 20;
const NODE_WEIGHT: usize = 32;
/// Items of all lists together. They are the cheapest values to write: two bytes each.
const MAX_ITEMS: usize = 4_000_000;
/// Words and punctuation marks between two events. The parser keeps about 250 bytes for each.
const MAX_LOOKAHEAD: usize = 500_000;
/// Bytes of a key with its quotes. YAML cannot write more than 1,024 characters before the colon.
const MAX_KEY: usize = 1_000;
const MERGE_KEY: &str = "<<";
const PLACEHOLDER: &str = "; if this is an unfilled placeholder, fill it in, or write a secret as {env: NAME}";

type Parsed<T> = Result<T, (u64, String)>;

#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) line: u64,
    pub(super) content: Content,
}

#[derive(Debug, Clone)]
pub(super) enum Content {
    Null,
    /// No value, but a comment that may have been meant as one: `exit_key: #`.
    Comment,
    Text(Rc<str>),
    List(Rc<[Node]>),
    /// Keys are unique. Each value has the line of its key.
    Map(Rc<[(Rc<str>, Node)]>),
}

struct Reader<'t> {
    text: &'t str,
    parser: Parser<'t, BufferedInput<Box<dyn Iterator<Item = char> + 't>>>,
    /// What the parser has read since its last event; see [`MAX_LOOKAHEAD`].
    lookahead: Rc<Cell<usize>>,
    /// The line of the last event.
    line: u64,
    /// The lines for which [`has_comment_as_value`] holds, in order.
    comments: Vec<u64>,
    items: usize,
    /// The content of each anchor, and its weight.
    anchors: HashMap<usize, (Content, usize)>,
    weight: usize,
}

/// The one document of a text.
pub(super) fn parse(text: &str) -> Parsed<Node> {
    let lookahead = Rc::new(Cell::new(0));
    let comments = (1..).zip(text.lines()).filter(|(_, line)| has_comment_as_value(line));
    let mut reader = Reader {
        text,
        parser: Parser::new(BufferedInput::new(metered(text, lookahead.clone()))),
        lookahead,
        line: 1,
        comments: comments.map(|(number, _)| number).collect(),
        items: 0,
        anchors: HashMap::new(),
        weight: 0,
    };
    let mut root = None;
    loop {
        match reader.next()? {
            (Event::StreamEnd, line) => {
                return Ok(root.unwrap_or(Node {
                    line,
                    content: Content::Null,
                }));
            }
            (Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _) => {}
            (event, line) => match (reader.node(event, line, 0)?, &root) {
                (
                    Node {
                        content: Content::Null, ..
                    },
                    _,
                ) => {}
                (node, None) => root = Some(node),
                (_, Some(_)) => return Err((line, "a second YAML document begins here: write one".to_owned())),
            },
        }
    }
}

/// The characters of `text`, until `lookahead` exceeds its limit.
///
/// The parser holds all tokens of a `{..}` or `[..]` that could turn out to be a key. After `---` on the same line, none
/// can, so a JSON document gets that marker and is read piece by piece.
fn metered(text: &str, lookahead: Rc<Cell<usize>>) -> Box<dyn Iterator<Item = char> + '_> {
    let body = text.trim_start_matches([' ', '\n']);
    let (start, marker) = match body.starts_with(['{', '[']) {
        true => (text[..text.len() - body.len()].trim_end_matches(' ').len(), "--- "),
        false => (0, ""),
    };
    let (mut in_word, mut is_indent, mut in_comment) = (false, true, false);
    let characters = text[..start].chars().chain(marker.chars()).chain(text[start..].chars());
    Box::new(characters.take_while(move |&c| {
        // A line that begins with # can also be the end of a quoted text.
        in_comment = (in_comment || (is_indent && c == '#')) && !matches!(c, '\n' | '"' | '\'');
        is_indent = c == '\n' || (is_indent && c == ' ');
        let is_letter = !c.is_ascii_whitespace() && !c.is_ascii_punctuation();
        if !in_comment && (c.is_ascii_punctuation() || (is_letter && !in_word)) {
            lookahead.set(lookahead.get() + 1);
        }
        in_word = is_letter;
        lookahead.get() <= MAX_LOOKAHEAD
    }))
}

/// Whether a key is followed by `#`, `#9` or `# # why`, as opposed to `# a comment`.
fn has_comment_as_value(line: &str) -> bool {
    line.split_once(" #").is_some_and(|(key, comment)| {
        let words = comment.trim_start_matches('#').strip_prefix([' ', '\t']).map(str::trim);
        key.trim_end().ends_with(':') && words.is_none_or(|words| words.is_empty() || words.starts_with('#'))
    })
}

impl<'t> Reader<'t> {
    fn next(&mut self) -> Parsed<(Event<'t>, u64)> {
        let event = self.parser.next_event();
        if self.lookahead.take() > MAX_LOOKAHEAD {
            let why = "the value that begins here or below is too large: write it in block style, one entry per line";
            return Err((self.line, why.to_owned()));
        }
        match event {
            Some(Ok((event, span))) => {
                self.line = span.start.line() as u64;
                Ok((event, self.line))
            }
            Some(Err(error)) => {
                // The parser notices a key that does not end only on the next line.
                let near = self.text.lines().skip(error.marker().line().saturating_sub(2)).take(2);
                let is_near = |text: &str| near.clone().any(|line| line.contains(text));
                let hint = if is_near("\u{a0}") {
                    "; this line or the one above has a no-break space: replace it with a blank"
                } else if error.info().contains("anchor") {
                    r#"; quote a text that begins with * or &, as in "*97""#
                } else if is_near("${") || is_near("{{") {
                    PLACEHOLDER
                } else {
                    ""
                };
                Err((
                    error.marker().line() as u64,
                    format!("invalid YAML: {}{hint}", error.info()),
                ))
            }
            None => Err((0, "invalid YAML: it ends early".to_owned())),
        }
    }

    fn node(&mut self, event: Event<'t>, line: u64, depth: usize) -> Parsed<Node> {
        let (invalid, start) = (|why: &str| (line, why.to_owned()), self.weight);
        self.weight += NODE_WEIGHT;
        let (content, anchor) = match event {
            _ if depth > MAX_DEPTH => return Err(invalid("it is nested too deeply")),
            Event::Scalar(.., Some(_)) | Event::SequenceStart(_, Some(_)) | Event::MappingStart(_, Some(_)) => {
                return Err(invalid("YAML tags are not supported: quote a text that begins with !"));
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, _)
                if ["", "~", "null", "Null", "NULL"].contains(&&*text) =>
            {
                (Content::Null, anchor)
            }
            Event::Scalar(text, _, anchor, _) => {
                self.weight += text.len();
                (Content::Text(Rc::from(&*text)), anchor)
            }
            Event::SequenceStart(anchor, _) => (Content::List(self.items(depth)?.into()), anchor),
            Event::MappingStart(anchor, _) => (self.map(depth)?, anchor),
            Event::Alias(anchor) => {
                let (content, weight) = self
                    .anchors
                    .get(&anchor)
                    .ok_or_else(|| invalid("an alias cannot be part of its own anchor"))?;
                self.weight += weight;
                (content.clone(), 0)
            }
            _ => return Err(invalid("invalid YAML")),
        };
        if self.weight > MAX_WEIGHT {
            return Err(invalid("the document is too large with its aliases expanded"));
        }
        if anchor > 0 {
            self.anchors.insert(anchor, (content.clone(), self.weight - start));
        }
        Ok(Node { line, content })
    }

    fn items(&mut self, depth: usize) -> Parsed<Vec<Node>> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(items),
                (_, line) if self.items >= MAX_ITEMS => {
                    return Err((
                        line,
                        format!("the document is too large: its lists have over {MAX_ITEMS} items"),
                    ));
                }
                (event, line) => {
                    self.items += 1;
                    items.push(self.node(event, line, depth + 1)?);
                }
            }
        }
    }

    /// The merge key adds the entries that the map itself lacks. In quotes, it is an ordinary key.
    fn map(&mut self, depth: usize) -> Parsed<Content> {
        let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), HashSet::new());
        loop {
            let (event, line) = self.next()?;
            if matches!(event, Event::MappingEnd) {
                break;
            }
            let is_merge = matches!(&event, Event::Scalar(text, ScalarStyle::Plain, ..) if text == MERGE_KEY);
            let Content::Text(key) = self.node(event, line, depth + 1)?.content else {
                return Err((line, format!("a key must be a text{PLACEHOLDER}")));
            };
            let (event, value_line) = self.next()?;
            match self.node(event, value_line, depth + 1)?.content {
                _ if quote(&key).len() > MAX_KEY => return Err((line, "the key is too long".to_owned())),
                _ if !keys.insert(key.clone()) => {
                    return Err((line, format!("{:?} is given twice", format!("{key:.60}"))));
                }
                Content::List(maps) if is_merge => merged.extend(maps.iter().cloned()),
                content if is_merge => merged.push(Node { line, content }),
                Content::Null if self.comments.binary_search(&line).is_ok() => {
                    let content = Content::Comment;
                    entries.push((key, Node { line, content }));
                }
                content => entries.push((key, Node { line, content })),
            }
        }
        for Node { line, content } in merged {
            let Content::Map(others) = content else {
                return Err((line, "<< needs a mapping".to_owned()));
            };
            entries.extend(others.iter().filter(|(key, _)| keys.insert(key.clone())).cloned());
        }
        Ok(Content::Map(entries.into()))
    }
}

/// A text as a scalar that YAML 1.1 and 1.2 both read as that text.
pub(super) fn quote(text: &str) -> String {
    const WORDS: [&str; 9] = ["true", "false", "yes", "no", "on", "off", "y", "n", "null"];
    let is_plain = text.starts_with(char::is_alphabetic)
        && !text.ends_with(' ')
        && text.chars().all(|c| c.is_alphanumeric() || " ._-/@".contains(c))
        && !WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain {
        return text.to_owned();
    }
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        _ if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}') => {
            format!("\\u{:04x}", u32::from(c))
        }
        _ => c.to_string(),
    });
    format!("\"{}\"", String::from_iter(escaped))
}
