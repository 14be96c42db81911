//! What an import assumed or left out.

use std::collections::{BTreeMap, BTreeSet};

/// One line for each kind of note, with the names that it concerns.
#[derive(Default)]
pub struct Notes(BTreeMap<String, BTreeSet<String>>);

impl Notes {
    pub fn say(&mut self, text: &str) {
        self.0.entry(text.to_owned()).or_default();
    }

    pub fn add(&mut self, label: &str, name: &str) {
        let name = name.chars().filter(|c| !c.is_control()).take(60).collect();
        self.0.entry(label.to_owned()).or_default().insert(name);
    }

    pub fn contains(&self, label: &str) -> bool {
        self.0.contains_key(label)
    }

    /// The lines, each with at most 60 names.
    pub fn lines(&self) -> Vec<String> {
        self.lines_naming(60)
    }

    pub fn lines_naming(&self, most: usize) -> Vec<String> {
        let line = |(label, names): (&String, &BTreeSet<String>)| {
            let named: Vec<&str> = names.iter().take(most).map(String::as_str).collect();
            match names.len() {
                0 => label.clone(),
                all if all <= most => format!("{label}: {}", named.join(", ")),
                all => format!("{label}: {} and {} more", named.join(", "), all - most),
            }
        };
        self.0.iter().map(line).collect()
    }
}
