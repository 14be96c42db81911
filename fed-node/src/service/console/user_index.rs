//! Substring search over users. The index is one string, so a search is one linear scan without decoding any row.

use std::cmp::Reverse;
use std::ops::Range;

use fed_core::records::User;

/// One line per user, ordered by id: the id, then the searchable text in lower case.
#[derive(Default)]
pub(super) struct UserIndex(String);

impl UserIndex {
    /// Appends a user whose id follows all others.
    pub(super) fn push(&mut self, user: &User) {
        self.0 += &line_of(user);
    }

    /// Inserts, updates or, with `None`, removes a user.
    pub(super) fn replace(&mut self, id: &str, user: Option<&User>) {
        let line = self.locate(id);
        self.0.replace_range(line, &user.map(line_of).unwrap_or_default());
    }

    /// The first `limit` ids after `after` of the users that match every word of `query`.
    pub(super) fn search(&self, query: &str, after: &str, limit: usize) -> Vec<&str> {
        let query = fold(query);
        let mut words: Vec<&str> = query.split_whitespace().collect();
        words.sort_by_key(|word| Reverse(word.len()));
        let (mut ids, mut start) = (Vec::new(), self.locate(after).end);
        while start < self.0.len() && ids.len() < limit {
            // Each word skips to the next line that has it. A line matches if no word skips it.
            let candidate = start;
            for word in &words {
                let Some(offset) = self.0[start..].find(word) else {
                    return ids;
                };
                start = self.line_at(start + offset).start;
            }
            if start == candidate {
                ids.push(self.id_at(start));
                start = self.line_at(start).end;
            }
        }
        ids
    }

    /// The line of `id`, or the empty range where it belongs.
    fn locate(&self, id: &str) -> Range<usize> {
        let mut range = 0..self.0.len();
        while !range.is_empty() {
            let line = self.line_at(self.0.floor_char_boundary(range.start.midpoint(range.end)));
            match self.id_at(line.start) {
                found if found < id => range.start = line.end,
                found if found > id => range.end = line.start,
                _ => return line,
            }
        }
        range
    }

    fn line_at(&self, position: usize) -> Range<usize> {
        let (before, rest) = self.0.split_at(position);
        let next = |newline| newline + 1;
        before.rfind('\n').map_or(0, next)..position + rest.find('\n').map_or(rest.len(), next)
    }

    fn id_at(&self, start: usize) -> &str {
        self.0[start..].split(' ').next().unwrap_or_default()
    }
}

fn line_of(user: &User) -> String {
    let id = user.id.as_str();
    let mut words = vec![user.display_name.as_str()];
    words.extend(user.numbers.iter().map(|number| number.as_str()));
    if id.bytes().any(|byte| byte.is_ascii_uppercase()) {
        words.push(id);
    }
    format!("{id} {}\n", fold(&words.join(" ")))
}

fn fold(text: &str) -> String {
    text.to_lowercase().replace('\n', " ")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn searches_equal_a_plain_filter_after_any_updates() {
        const IDS: [&str; 7] = ["a", "a-1", "ab", "Bob", "c", "10", "z"];
        const WORDS: [&str; 8] = ["", "Ann", "MÜLLER", "ü", "李", "a\nb", "bob", "1"];
        let mut seed = 1_u32;
        let mut pick = |from: &[&'static str]| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            from[(seed >> 16) as usize % from.len()]
        };
        let (mut index, mut model) = (UserIndex::default(), BTreeMap::new());
        for step in 0..2_000 {
            let id = pick(&IDS);
            if step % 3 == 0 {
                index.replace(id, None);
                model.remove(id);
            } else {
                let mut user = User::new(id.parse().unwrap());
                user.display_name = [pick(&WORDS), pick(&WORDS)].join(" ");
                index.replace(id, Some(&user));
                model.insert(id, format!("{id} {}", user.display_name).to_lowercase());
            }
            let (query, after) = ([pick(&WORDS), pick(&WORDS)].join(" "), pick(&["", "a", "b"]));
            let matches = |id: &str| {
                query
                    .split_whitespace()
                    .all(|word| model[id].contains(&word.to_lowercase()))
            };
            let expected: Vec<_> = model
                .keys()
                .copied()
                .filter(|id| *id > after && matches(id))
                .take(3)
                .collect();
            assert_eq!(index.search(&query, after, 3), expected, "{query:?} in {model:?}");
        }
    }
}
