//! Number patterns in dialplan notation. They match here, and as regular expressions while fed-node is down.

const RULE: &str = "use digits, + * #, X (0-9), Z (1-9), N (2-9) and sets such as [1-4], optionally ending in \
                    . (one or more characters) or ! (zero or more)";

/// The dialplan expands a line, with the expression in it, into 4,095 bytes.
const LONGEST_REGEX: usize = 3_500;

/// A pattern such as `0[1-8]XX.`; a leading `_` is optional.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    text: String,
    /// The inclusive ranges allowed at each position.
    positions: Vec<Vec<(char, char)>>,
    /// The least number of further characters; `None` allows none.
    tail: Option<usize>,
}

impl Pattern {
    /// Parses a pattern.
    ///
    /// # Errors
    /// The syntax rule.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let mut rest = text.strip_prefix('_').unwrap_or(text);
        if rest.is_empty() {
            return Err(RULE);
        }
        let (mut positions, mut tail) = (Vec::new(), None);
        while let Some(first) = rest.chars().next() {
            rest = &rest[first.len_utf8()..];
            match first.to_ascii_uppercase() {
                '.' | '!' if rest.is_empty() => tail = Some(usize::from(first == '.')),
                'X' => positions.push(vec![('0', '9')]),
                'Z' => positions.push(vec![('1', '9')]),
                'N' => positions.push(vec![('2', '9')]),
                '0'..='9' | '+' | '*' | '#' => positions.push(vec![(first, first)]),
                '[' => {
                    let (set, after) = rest.split_once(']').ok_or(RULE)?;
                    positions.push(ranges(set.as_bytes()).ok_or(RULE)?);
                    rest = after;
                }
                _ => return Err(RULE),
            }
        }
        Ok(Self {
            text: text.to_owned(),
            positions,
            tail,
        })
    }

    /// Whether the number matches. Asterisk and providers ignore `-` and `.` in numbers, so this does too.
    #[must_use]
    pub fn matches(&self, number: &str) -> bool {
        let mut rest = number.chars().filter(|c| !"-.".contains(*c));
        let head = self.positions.iter().all(|ranges| {
            rest.next()
                .is_some_and(|c| ranges.iter().any(|&(low, high)| (low..=high).contains(&c)))
        });
        head && match self.tail {
            None => rest.next().is_none(),
            Some(least) => rest.count() >= least,
        }
    }

    /// The characters allowed at each position, sorted, and the least number of further ones if any may follow.
    pub(crate) fn sets(&self) -> (Vec<String>, Option<usize>) {
        let sets = self.positions.iter().map(|ranges| {
            let allowed = |c: &char| ranges.iter().any(|&(low, high)| (low..=high).contains(c));
            "#*+0123456789".chars().filter(allowed).collect()
        });
        (sets.collect(), self.tail)
    }

    fn regex(&self) -> String {
        let range = |&(low, high): &(char, char)| {
            if low == high {
                low.to_string()
            } else {
                format!("{low}-{high}")
            }
        };
        let positions = self.positions.iter().map(|ranges| match ranges[..] {
            [(low, high)] if low == high && low.is_ascii_digit() => low.to_string(),
            _ => format!("[{}]", ranges.iter().map(range).collect::<String>()),
        });
        positions.collect::<String>() + self.tail.map_or("", |least| if least == 0 { ".*" } else { ".+" })
    }
}

fn ranges(mut set: &[u8]) -> Option<Vec<(char, char)>> {
    let mut ranges = Vec::new();
    loop {
        let (low, high, rest) = match set {
            [low @ b'0'..=b'9', b'-', high @ b'0'..=b'9', rest @ ..] if low <= high => (low, high, rest),
            [key @ (b'0'..=b'9' | b'+' | b'*' | b'#'), rest @ ..] => (key, key, rest),
            [] if !ranges.is_empty() => return Some(ranges),
            _ => return None,
        };
        ranges.push((char::from(*low), char::from(*high)));
        set = rest;
    }
}

/// Alternative patterns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Patterns(Vec<Pattern>);

impl Patterns {
    /// The patterns of a validated list.
    pub fn of(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self(
            texts
                .into_iter()
                .filter_map(|text| Pattern::parse(text.as_ref().trim()).ok())
                .collect(),
        )
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Pattern> {
        self.0.iter()
    }

    /// The text of the first pattern that matches.
    #[must_use]
    pub fn find(&self, number: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|pattern| pattern.matches(number))
            .map(|pattern| pattern.text.as_str())
    }

    /// An unanchored POSIX expression for numbers without `-` and `.`. Without patterns it matches no number.
    #[must_use]
    pub fn regex(&self) -> String {
        if self.0.is_empty() {
            return "~".to_owned();
        }
        self.0.iter().map(Pattern::regex).collect::<Vec<_>>().join("|")
    }

    /// Checks that the dialplan can evaluate them.
    ///
    /// # Errors
    /// Advice, if they are too long.
    pub fn check_size(&self) -> Result<(), &'static str> {
        let fits = self.regex().len() <= LONGEST_REGEX;
        fits.then_some(())
            .ok_or("the patterns are too long for Asterisk: combine some, or end them with .")
    }
}
