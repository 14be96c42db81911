//! Finds the most specific pattern for a number, with one seek per digit however many patterns there are.
//!
//! Each pattern is a [key](crate::kinds::Kind::keys) `LABEL PREFIX|REST`: its literal prefix, and the rest in a
//! canonical form, so that two spellings of one pattern collide. The format is frozen.

use crate::call::national::other_forms;
use crate::features::class::emergency_numbers;
use crate::features::outbound::trunks_of_sites;
use crate::kv::StoreError;
use crate::map::MapView;
use crate::services::{Pattern, Patterns};

const DIGITS: &str = "0123456789";
const KEYS: &str = "0123456789+*#";
const LONGEST_NUMBER: usize = 32;

/// A pattern in canonical form.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Shape {
    /// The characters allowed at each position, sorted.
    sets: Vec<String>,
    /// Whether any digits may follow. Other characters may not: a provider could read `*31#` as a service code.
    open: bool,
}

impl Shape {
    pub(crate) fn of(pattern: &Pattern) -> Self {
        let (mut sets, tail) = pattern.sets();
        sets.extend((0..tail.unwrap_or(0)).map(|_| DIGITS.to_owned()));
        Self {
            sets,
            open: tail.is_some(),
        }
    }

    fn literal(number: &str) -> Self {
        Self {
            sets: number.chars().map(String::from).collect(),
            open: false,
        }
    }

    /// The length of its numbers, if that is fixed.
    pub(crate) fn length(&self) -> Option<usize> {
        (!self.open).then_some(self.sets.len())
    }

    pub(crate) fn prefix_length(&self) -> usize {
        self.sets.iter().take_while(|set| set.len() == 1).count()
    }

    /// Whether it matches every number that `other` matches.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let allowed = |at: usize| {
            self.sets
                .get(at)
                .map_or(if self.open { DIGITS } else { "" }, String::as_str)
        };
        (self.open || !other.open)
            && self.sets.len() <= other.sets.len()
            && other
                .sets
                .iter()
                .enumerate()
                .all(|(at, set)| set.chars().all(|c| allowed(at).contains(c)))
    }

    /// Lower is more specific. As in Asterisk, the first position with fewer choices decides.
    fn rank(&self) -> Vec<usize> {
        self.sets
            .iter()
            .map(String::len)
            .chain(self.open.then_some(usize::MAX))
            .collect()
    }

    /// Its lowest and shortest number.
    pub(crate) fn example(&self) -> String {
        self.sets.iter().filter_map(|set| set.chars().next()).collect()
    }

    /// One pattern for each choice at the first position that has several.
    pub(crate) fn split(&self) -> Vec<Self> {
        let at = self.prefix_length();
        let narrow = |choice: char| {
            let mut narrowed = self.clone();
            narrowed.sets[at] = choice.to_string();
            narrowed
        };
        self.sets
            .get(at)
            .into_iter()
            .flat_map(|set| set.chars())
            .map(narrow)
            .collect()
    }

    /// `PREFIX|REST`.
    fn key(&self) -> String {
        let position = |set: &String| match set.as_str() {
            DIGITS => "X".to_owned(),
            "123456789" => "Z".to_owned(),
            "23456789" => "N".to_owned(),
            _ if set.len() == 1 => set.clone(),
            _ => format!("[{set}]"),
        };
        let mut key: String = self.sets.iter().map(position).collect();
        key.insert(self.prefix_length(), '|');
        key.extend(self.open.then_some('!'));
        key.replace("X!", ".")
    }

    pub(crate) fn text(&self) -> String {
        self.key().replace('|', "")
    }
}

/// The patterns of all routes of one direction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Index {
    Outbound,
    Inbound,
}

impl Index {
    fn label(self) -> &'static str {
        match self {
            Self::Outbound => "pattern ",
            Self::Inbound => "DID ",
        }
    }

    /// Providers send the same DID with or without `+`.
    fn significant(self, text: &str) -> &str {
        text.strip_prefix('+').filter(|_| self == Self::Inbound).unwrap_or(text)
    }

    pub(crate) fn parse(self, text: &str) -> Result<Shape, String> {
        let shape = Shape::of(&Pattern::parse(self.significant(text.trim_start_matches('_')))?);
        if !(1..=LONGEST_NUMBER).contains(&shape.sets.len()) || shape.sets[1..].iter().any(|set| set.contains('+')) {
            return Err(format!(
                "it can never match: use 1 to {LONGEST_NUMBER} positions, and + only in the first"
            ));
        }
        Ok(shape)
    }

    pub(crate) fn keys(self, patterns: &[String]) -> Vec<String> {
        let shapes = patterns.iter().filter_map(|text| self.parse(text).ok());
        shapes.map(|shape| format!("{}{}", self.label(), shape.key())).collect()
    }

    /// The patterns whose keys begin with `start`, each with the id of its route.
    fn scan(self, view: &MapView<'_>, start: &str, limit: usize) -> Result<Vec<(Shape, String)>, StoreError> {
        let keys = view
            .record_keys(&format!("{}{start}", self.label()), limit)?
            .into_iter();
        let shape = |key: &str| Pattern::parse(&key[self.label().len()..].replace('|', "")).ok();
        Ok(keys
            .filter_map(|(key, route)| Some((Shape::of(&shape(&key)?), route.id)))
            .collect())
    }

    /// The most specific pattern that matches, and the id of its route. A DID matches in any of its forms, and in the
    /// given one unless another leaves fewer digits to wildcards.
    pub(crate) fn find(self, view: &MapView<'_>, number: &str) -> Result<Option<(Shape, String)>, StoreError> {
        let find = |number: &str| -> Result<_, StoreError> {
            let length = self.significant(number).len();
            let found = self.find_as_written(view, number)?;
            Ok(found.map(|found| (length - found.0.prefix_length(), found)))
        };
        let mut found = Vec::from_iter(find(number)?);
        if self == Self::Inbound && !matches!(found[..], [(0, _)]) {
            for form in other_forms(view, number)? {
                // A pattern without a prefix would win by the shortest form.
                let is_first = found.is_empty();
                let other = find(&form.number)?.filter(|(_, (shape, _))| is_first || shape.prefix_length() > 0);
                found.extend(other.filter(|(_, (shape, _))| form.suits(&shape.text())));
            }
        }
        let best = found.into_iter().min_by_key(|(wildcards, _)| *wildcards);
        Ok(best.map(|(_, found)| found))
    }

    fn find_as_written(self, view: &MapView<'_>, number: &str) -> Result<Option<(Shape, String)>, StoreError> {
        let number = self.significant(number);
        if number.len() > LONGEST_NUMBER || !number.chars().all(|c| c.is_ascii_digit() || "+*#".contains(c)) {
            return Ok(None);
        }
        let literal = Shape::literal(number);
        for length in (0..=number.len()).rev() {
            let found = self
                .scan(view, &format!("{}|", &number[..length]), usize::MAX)?
                .into_iter();
            let best = found
                .filter(|(shape, _)| shape.covers(&literal))
                .min_by_key(|(shape, _)| shape.rank());
            if best.is_some() {
                return Ok(best);
            }
        }
        Ok(None)
    }
}

/// A POSIX expression for the numbers with an outbound route; empty without routes. If the exact one exceeds `limit`
/// bytes, it tests only as many leading characters as fit.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn outbound_regex(view: &MapView<'_>, limit: usize) -> Result<String, StoreError> {
    Ok(match fitting_patterns(view, limit)? {
        Some(patterns) if patterns.is_empty() => String::new(),
        Some(patterns) => Patterns::of(patterns).regex(),
        None => format!("[{}].*", first_keys(view)?),
    })
}

/// Dialplan patterns, without the underscore, for the numbers that [`outbound_regex`] matches.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn outbound_patterns(view: &MapView<'_>, limit: usize) -> Result<Vec<String>, StoreError> {
    fitting_patterns(view, limit)?.map_or_else(|| Ok(vec![format!("[{}]!", first_keys(view)?)]), Ok)
}

/// The patterns, cut after the longest literal prefix with which they fit. `None` if two characters are too many.
///
/// The work is bounded by `limit`, however many patterns there are.
fn fitting_patterns(view: &MapView<'_>, limit: usize) -> Result<Option<Vec<String>>, StoreError> {
    let texts = |start: &str| {
        let found = Index::Outbound.scan(view, start, limit)?;
        Ok::<_, StoreError>(Vec::from_iter(found.iter().map(|(shape, _)| shape.text())))
    };
    let fits = |patterns: &[String]| patterns.is_empty() || Patterns::of(patterns).regex().len() < limit;
    let mut whole = Vec::from_iter(routed_by_sites(view)?.iter().map(Shape::text));
    let exact = [texts("")?, whole.clone()].concat();
    if fits(&exact) {
        return Ok(Some(exact));
    }
    let (mut prefixes, mut best) = (vec![String::new()], None);
    for length in 1..=LONGEST_NUMBER {
        for prefix in std::mem::take(&mut prefixes) {
            whole.extend(texts(&format!("{prefix}|"))?);
            for longer in KEYS.chars().map(|key| format!("{prefix}{key}")) {
                if !Index::Outbound.scan(view, &longer, 1)?.is_empty() {
                    prefixes.push(longer);
                }
            }
        }
        let cut = Vec::from_iter(
            whole
                .iter()
                .cloned()
                .chain(prefixes.iter().map(|prefix| format!("{prefix}!"))),
        );
        if !fits(&cut) {
            break;
        }
        best = (length > 1).then_some(cut);
    }
    Ok(best)
}

/// The emergency numbers, if a site has a trunk for them.
fn routed_by_sites(view: &MapView<'_>) -> Result<Vec<Shape>, StoreError> {
    Ok(match trunks_of_sites(view)?.is_empty() {
        true => Vec::new(),
        false => emergency_numbers(view)?.iter().map(Shape::of).collect(),
    })
}

/// The keys with which a routed number can begin.
fn first_keys(view: &MapView<'_>) -> Result<String, StoreError> {
    let mut shapes = routed_by_sites(view)?;
    shapes.extend(
        Index::Outbound
            .scan(view, "|", usize::MAX)?
            .into_iter()
            .map(|(shape, _)| shape),
    );
    let mut first = String::new();
    for key in KEYS.chars() {
        if shapes
            .iter()
            .any(|shape| shape.sets.first().is_some_and(|set| set.contains(key)))
            || !Index::Outbound.scan(view, &key.to_string(), 1)?.is_empty()
        {
            first.push(key);
        }
    }
    Ok(first)
}
