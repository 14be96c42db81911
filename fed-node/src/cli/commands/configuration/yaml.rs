//! YAML as a tree of texts with their lines. The type of a field decides how its text is read, so that `0049`, `+1555`
//! and `no` keep their spelling.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

const MAX_DEPTH: usize = 16;
/// The size of a document with its aliases expanded.
const MAX_WEIGHT: usize = 512 << 20;
const NODE_WEIGHT: usize = 32;
/// Bytes of a key with its quotes. YAML cannot write more than 1,024 characters before the colon.
const MAX_KEY: usize = 1_000;
const MERGE_KEY: &str = "<<";

type Parsed<T> = Result<T, (u64, String)>;

#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) line: u64,
    pub(super) content: Content,
}

#[derive(Debug, Clone)]
pub(super) enum Content {
    Null,
    Text(Rc<str>),
    List(Rc<[Node]>),
    /// Keys are unique. Each value has the line of its key.
    Map(Rc<[(Rc<str>, Node)]>),
}

struct Reader<'t> {
    text: &'t str,
    parser: Parser<'t, StrInput<'t>>,
    /// The content of each anchor, and its weight.
    anchors: HashMap<usize, (Content, usize)>,
    weight: usize,
}

/// The one document of a text.
pub(super) fn parse(text: &str) -> Parsed<Node> {
    let mut reader = Reader {
        text,
        parser: Parser::new_from_str(text),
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

impl<'t> Reader<'t> {
    fn next(&mut self) -> Parsed<(Event<'t>, u64)> {
        match self.parser.next_event() {
            Some(Ok((event, span))) => Ok((event, span.start.line() as u64)),
            Some(Err(error)) => {
                // The parser notices a key that does not end only on the next line.
                let near = self.text.lines().skip(error.marker().line().saturating_sub(2));
                let hint = if near.take(2).any(|line| line.contains('\u{a0}')) {
                    "; this line or the one above has a no-break space: replace it with a blank"
                } else if error.info().contains("anchor") {
                    r#"; quote a text that begins with * or &, as in "*97""#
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
                (event, line) => items.push(self.node(event, line, depth + 1)?),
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
                return Err((line, "a key must be a text".to_owned()));
            };
            let (event, value_line) = self.next()?;
            match self.node(event, value_line, depth + 1)?.content {
                _ if quote(&key).len() > MAX_KEY => return Err((line, "the key is too long".to_owned())),
                _ if !keys.insert(key.clone()) => {
                    return Err((line, format!("{:?} is given twice", format!("{key:.60}"))));
                }
                Content::List(maps) if is_merge => merged.extend(maps.iter().cloned()),
                content if is_merge => merged.push(Node { line, content }),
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
