//! The objects of one kind as folded text, so that a search or a sort decodes no row.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use fed_core::kinds::{Body, Field, FieldType, Input};
use fed_node_base::records::shape::{Shape, USER};
use fed_node_base::text::fold;
use serde_json::Value;

pub(super) struct Index {
    /// The fields that a search looks at, followed by those that can only be sorted by. No secret is among them.
    columns: Vec<&'static Field>,
    searched: usize,
    rows: BTreeMap<Box<str>, Row>,
}

struct Row {
    /// One line for the id, and one for each column.
    text: Box<str>,
    /// The length of the part that a search looks at.
    searched: usize,
}

impl Row {
    fn searched(&self) -> &str {
        &self.text[..self.searched]
    }
}

impl Index {
    pub(super) fn new(shape: &Shape) -> Self {
        let is_searched = |field: &&Field| match shape.name {
            USER => ["name", "numbers"].contains(&field.name),
            _ => {
                !matches!(field.ty, FieldType::Integer | FieldType::Boolean)
                    && !matches!(field.input, Input::Choice(_) | Input::Audio)
            }
        };
        let public = shape.fields.iter().filter(|field| !field.is_secret());
        let (searched, others): (Vec<_>, Vec<_>) = public.partition(is_searched);
        Self {
            searched: searched.len(),
            columns: [searched, others].concat(),
            rows: BTreeMap::new(),
        }
    }

    /// Inserts, updates or, with `None`, removes an object.
    pub(super) fn replace(&mut self, id: &str, body: Option<&Body>) {
        let Some(body) = body else {
            self.rows.remove(id);
            return;
        };
        let mut text = id.to_ascii_lowercase();
        let mut searched = text.len();
        for (at, field) in self.columns.iter().enumerate() {
            text.push('\n');
            text += &fold(&body.get(field.name).map(cell).unwrap_or_default());
            if at < self.searched {
                searched = text.len();
            }
        }
        self.rows.insert(
            id.into(),
            Row {
                text: text.into(),
                searched,
            },
        );
    }

    /// The rows after `after`, in byte order of their ids, that have every word of the folded `query`.
    fn matches<'i>(&'i self, query: &str, after: &str) -> impl Iterator<Item = (&'i str, &'i Row)> + use<'i> {
        let words = Vec::from_iter(query.split_whitespace().map(str::to_owned));
        let rows = self.rows.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        rows.filter(move |(_, row)| words.iter().all(|word| row.searched().contains(word.as_str())))
            .map(|(id, row)| (&**id, row))
    }

    /// The first `limit` ids after `after` that match, in byte order.
    pub(super) fn after(&self, query: &str, after: &str, limit: usize) -> Vec<&str> {
        self.matches(&fold(query), after)
            .map(|(id, _)| id)
            .take(limit)
            .collect()
    }

    /// How many objects match, and the first `limit` of them by the field `sort`, or else by id. Without a `sort`,
    /// those with the query as a whole word come first.
    pub(super) fn sorted(&self, query: &str, sort: &str, descending: bool, limit: usize) -> (usize, Vec<&str>) {
        let query = fold(query.trim());
        let line = self
            .columns
            .iter()
            .position(|field| field.name == sort)
            .map_or(0, |at| at + 1);
        let ranks = sort.is_empty() && !query.is_empty();
        let mut found = Vec::from_iter(self.matches(&query, "").map(|(id, row)| {
            let is_partial = ranks && !row.searched().split(['\n', ' ']).any(|word| word == query);
            (is_partial, row.text.split('\n').nth(line).unwrap_or_default(), id)
        }));
        let order = |a: &(bool, &str, &str), b: &(bool, &str, &str)| {
            let order = natural(a.1, b.1).then_with(|| a.2.cmp(b.2));
            a.0.cmp(&b.0).then(if descending { order.reverse() } else { order })
        };
        let total = found.len();
        if limit < total {
            found.select_nth_unstable_by(limit, order);
            found.truncate(limit);
        }
        found.sort_unstable_by(order);
        (total, found.into_iter().map(|(.., id)| id).collect())
    }
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(cell)).join(" "),
        Value::Object(entries) => entries
            .iter()
            .map(|(key, value)| format!("{key}={} ", cell(value)))
            .collect(),
        other => other.to_string(),
    }
}

/// Byte order, except that of two runs of digits the shorter comes first: 99 before 100.
fn natural(a: &str, b: &str) -> Ordering {
    let common = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let (a, b, before) = (
        &a.as_bytes()[common..],
        &b.as_bytes()[common..],
        &a.as_bytes()[..common],
    );
    let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (in_a, in_b) = (digits(a), digits(b));
    let is_in_run = before.last().is_some_and(u8::is_ascii_digit) || in_a.min(in_b) > 0;
    if is_in_run && in_a != in_b {
        in_a.cmp(&in_b)
    } else {
        a.cmp(b)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn searches_ignore_accents_and_sort_numbers_by_value() {
        let mut index = Index::new(Shape::of(USER));
        for (id, name, number) in [
            ("a", "Zoë MÜLLER", "1000"),
            ("Bob", "Muller\nBob", "99"),
            ("c", "Straße", "100"),
            ("d", "", "7"),
        ] {
            let body = json!({"name": name, "numbers": [number], "forward_busy": "555"});
            index.replace(id, Some(&serde_json::from_value(body).unwrap()));
        }
        index.replace("d", None);
        assert_eq!(index.sorted("muller", "", false, 9), (2, vec!["a", "Bob"]));
        assert_eq!(index.sorted("bob müller", "", false, 9).1, ["Bob"]);
        assert_eq!(index.sorted("strasse", "", false, 9).1, ["c"]);
        assert_eq!(index.sorted("100", "", false, 9).1, ["c", "a"]);
        assert_eq!(index.sorted("555", "", false, 9).0, 0);
        assert_eq!(index.sorted("", "numbers", false, 9).1, ["Bob", "c", "a"]);
        assert_eq!(index.sorted("", "name", true, 2), (3, vec!["a", "c"]));
        assert_eq!(index.after("", "Bob", 1), ["a"]);
    }

    #[test]
    fn searches_equal_a_plain_filter_after_any_updates() {
        use rand::prelude::*;
        const IDS: [&str; 7] = ["a", "a-1", "ab", "Bob", "c", "10", "z"];
        const WORDS: [&str; 8] = ["", "Ann", "MÜLLER", "ü", "李", "a\nb", "bob", "1"];
        let mut random = StdRng::seed_from_u64(1);
        let mut pick = |from: &[&'static str]| *from.choose(&mut random).unwrap();
        let (mut index, mut model) = (Index::new(Shape::of(USER)), BTreeMap::new());
        for step in 0..2_000 {
            let id = pick(&IDS);
            if step % 3 == 0 {
                index.replace(id, None);
                model.remove(id);
            } else {
                let (name, number) = ([pick(&WORDS), pick(&WORDS)].join(" "), pick(&["1", "20"]));
                let body = json!({"name": name, "numbers": [number], "forward_busy": pick(&WORDS)});
                index.replace(id, Some(&serde_json::from_value(body).unwrap()));
                model.insert(id, fold(&format!("{id} {name} {number}")));
            }
            let (query, after) = ([pick(&WORDS), pick(&WORDS)].join(" "), pick(&["", "a", "b"]));
            let matches = |id: &&str| fold(&query).split_whitespace().all(|word| model[id].contains(word));
            let all = Vec::from_iter(model.keys().copied().filter(matches));
            let page = Vec::from_iter(all.iter().copied().filter(|id| *id > after).take(3));
            assert_eq!(index.after(&query, after, 3), page, "{query:?} in {model:?}");
            let (total, mut sorted) = index.sorted(&query, pick(&["", "name"]), false, IDS.len());
            sorted.sort_unstable();
            assert_eq!((total, sorted), (all.len(), all), "{query:?} in {model:?}");
        }
    }

    #[test]
    fn the_natural_order_is_total() {
        let parts = ["", "0", "1", "9", "a", " "];
        let texts = parts
            .iter()
            .flat_map(|a| parts.iter().flat_map(move |b| parts.map(|c| format!("{a}{b}{c}"))));
        let mut texts = Vec::from_iter(texts);
        texts.sort_by(|a, b| natural(a, b));
        for (at, a) in texts.iter().enumerate() {
            for b in &texts[at..] {
                assert!(natural(a, b).is_lt() && natural(b, a).is_gt() || a == b, "{a:?} {b:?}");
            }
        }
    }
}
