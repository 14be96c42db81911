//! Lists as people keep them: with or without a header, comments and further columns, and without ids.

use std::collections::{BTreeSet, HashMap, HashSet};

use fed_core::kinds::Body;
use fed_core::services::Pattern;
use fed_node_base::Outcome;
use fed_node_base::records::fields::flag;
use fed_node_base::records::shape::{CALLERS, Shape, texts};

use super::directory::Directory;
use super::table::{self, Row, Rows};
use super::users::service_numbers;
use crate::client::Client;
use crate::engine::Problem;
use crate::notes::Notes;
use crate::sheet::input::Content;
use crate::sheet::{self, Unreadable, is_json, key};

/// Lines that are searched for the header.
const HEADER_WITHIN: usize = 50;

/// How a feature reads a list of its records.
pub(crate) struct Form {
    pub(crate) kind: &'static str,
    /// The names that each column may have, in order of preference. The first column identifies an entry.
    pub(crate) columns: &'static [&'static str],
    /// Whether a cell is a value of the first column.
    pub(crate) is_key: fn(&str) -> bool,
    /// Whether [`Known`] must hold the federation's users and numbers.
    pub(crate) needs_users: bool,
    /// The id and the fields of a line's record; `None`, with a note, to leave it out.
    pub(crate) read: fn(&mut Line<'_>, &Known<'_>, &mut Notes) -> LineResult,
}

pub(crate) type LineResult = Result<Option<(String, Body)>, String>;

/// What a form may need besides a line.
#[derive(Default)]
pub(crate) struct Known<'a> {
    /// The name of the list.
    pub(crate) name: Option<&'a str>,
    pub(crate) directory: Directory,
    /// The record, such as `queue support`, that has each number.
    pub(crate) services: HashMap<String, String>,
}

pub(crate) struct List {
    /// Empty if there is none.
    header: Vec<String>,
    /// The position of each of the form's columns.
    columns: Vec<Option<usize>>,
    lines: Vec<(u64, Vec<String>)>,
    notes: Notes,
}

/// One line below the header.
pub(crate) struct Line<'a> {
    list: &'a List,
    cells: &'a [String],
    taken: BTreeSet<usize>,
    /// Set by the form if the line's callers must stay out of the list.
    pub(crate) is_exception: bool,
}

impl<'a> Line<'a> {
    /// The cell in this column of the form. Without a header, the first cell left that `fits`.
    pub(crate) fn take(&mut self, column: usize, fits: impl Fn(&str) -> bool) -> Option<&'a str> {
        let at = match self.list.header.is_empty() {
            true => (0..self.cells.len()).find(|at| !self.taken.contains(at) && fits(&self.cells[*at]))?,
            false => self.list.columns[column]?,
        };
        self.taken.insert(at);
        self.cells.get(at).map(String::as_str).filter(|cell| !cell.is_empty())
    }

    /// Whether [`Self::take`] would have to choose among several cells.
    pub(crate) fn has_several(&self, fits: impl Fn(&str) -> bool) -> bool {
        self.list.header.is_empty() && self.cells.iter().filter(|cell| fits(cell)).count() > 1
    }

    /// Whether `says` is true of any cell and the name of its column, which is empty without a header. Takes the cells
    /// for which it has an answer.
    pub(crate) fn any(&mut self, says: impl Fn(&str, &str) -> Result<Option<bool>, String>) -> Result<bool, String> {
        let mut found = false;
        for (at, cell) in self.cells.iter().enumerate() {
            if let Some(holds) = says(self.list.header.get(at).map_or("", String::as_str), cell)? {
                self.taken.extend((!self.list.header.is_empty()).then_some(at));
                found |= holds;
            }
        }
        Ok(found)
    }

    /// The first cell that gives a value, in any column.
    pub(crate) fn find<T>(&self, value: impl Fn(&str) -> Option<T>) -> Option<T> {
        self.cells.iter().find_map(|cell| value(cell))
    }
}

impl List {
    /// `None` for a table of our own format.
    pub(crate) fn read(form: &Form, content: &Content) -> Result<Option<Self>, Unreadable> {
        if matches!(content, Content::Text(text) if is_json(text)) {
            return Ok(None);
        }
        let mut lines = sheet::lines(content)?;
        // A first line that begins with a digit is a wrong entry rather than a title.
        let is_numeric = |cell: &String| cell.chars().find(|c| c.is_alphanumeric()).is_some_and(char::is_numeric);
        let has_key =
            |cells: &[String]| cells.first().is_some_and(is_numeric) || cells.iter().any(|cell| (form.is_key)(cell));
        let titles = lines
            .iter()
            .take(HEADER_WITHIN)
            .take_while(|(_, cells)| !has_key(cells))
            .count();
        let (shape, mut notes) = (Shape::of(form.kind), Notes::default());
        let (mut header, mut columns) = (Vec::new(), Vec::new());
        for (at, (_, cells)) in lines[..titles].iter().enumerate() {
            let found = positions(form, cells);
            let has_foreign_key = found[0].is_some_and(|at| shape.field_spelt(&cells[at]).is_none());
            if cells.iter().any(|cell| key(cell) == "id") && !has_foreign_key {
                return Ok(None);
            }
            if found[0].is_some() {
                (header, columns) = (cells.clone(), found);
                lines.drain(..=at);
                break;
            }
        }
        if header.is_empty() {
            match lines.get(titles).filter(|(_, cells)| has_key(cells)) {
                None => return Ok(None),
                Some((line, _)) if titles > 0 => notes.say(&format!("skipped everything above line {line}")),
                Some(_) => {}
            }
            lines.drain(..titles);
        }
        if matches!(content, Content::Workbook(_)) {
            notes.say("only the first sheet was read; check numeric cells for lost leading zeros and + signs");
        }
        Ok(Some(Self {
            header,
            columns,
            lines,
            notes,
        }))
    }

    pub(crate) async fn rows(self, client: &Client, form: &Form, name: Option<&str>) -> Outcome<Rows> {
        let mut known = Known {
            name,
            ..Known::default()
        };
        if form.needs_users {
            (known.directory, known.services) = (Directory::read(client).await?, service_numbers(client).await?);
        }
        Ok(self.translate(form, &known))
    }

    pub(crate) fn translate(mut self, form: &Form, known: &Known<'_>) -> Rows {
        let (mut read, mut notes) = (Rows::default(), std::mem::take(&mut self.notes));
        let mut exceptions = Vec::new();
        for (number, cells) in &self.lines {
            let mut line = Line {
                list: &self,
                cells,
                taken: BTreeSet::new(),
                is_exception: false,
            };
            if line.any(|name, cell| Ok(is_switched_off(name, cell))) == Ok(true) {
                notes.add("not imported, disabled lines", &number.to_string());
                continue;
            }
            match self.record(form, &mut line, known, &mut notes) {
                Ok(Some((_, body))) if line.is_exception => {
                    notes.add("allowed and not blocked, lines", &number.to_string());
                    exceptions.push((*number, body));
                }
                Ok(record) => read.rows.extend(record.map(|(id, body)| Row {
                    line: *number,
                    id,
                    body,
                })),
                Err(why) => read.problems.push(Problem::invalid(*number, "", why)),
            }
        }
        read.problems.extend(overruled(&exceptions, &read.rows));
        read.notes = notes.lines();
        read.merged(Shape::of(form.kind))
    }

    /// A further column that has the name of a field is read as in our own format.
    fn record(
        &self,
        form: &Form,
        line: &mut Line<'_>,
        known: &Known<'_>,
        notes: &mut Notes,
    ) -> Result<Option<(String, Body)>, String> {
        let Some((id, mut body)) = (form.read)(line, known, notes)? else {
            return Ok(None);
        };
        for (at, (name, cell)) in self.header.iter().zip(line.cells).enumerate() {
            match Shape::of(form.kind)
                .field_spelt(name)
                .filter(|field| !body.contains_key(field.name) && !field.is_secret())
            {
                _ if line.taken.contains(&at) || cell.is_empty() => {}
                Some(field) if !body.contains_key(CALLERS) => {
                    body.insert(field.name.to_owned(), table::value(field, cell)?);
                }
                _ => notes.add("not imported, columns", name),
            }
        }
        Ok(Some((id, body)))
    }
}

/// Whether a cell says that its row is not in force; `None` if it is silent on that.
pub(super) fn is_switched_off(column: &str, cell: &str) -> Option<bool> {
    match key(column).as_str() {
        "enabled" | "enable" | "active" => flag(cell).map(|is_on| !is_on),
        "disabled" | "inactive" => flag(cell),
        _ => None,
    }
}

/// A problem for each exception whose caller another line blocks, because a blocklist cannot hold exceptions.
fn overruled(exceptions: &[(u64, Body)], rows: &[Row]) -> Vec<Problem> {
    let bare = |caller: String| caller.trim_start_matches(['_', '+']).to_owned();
    let rows = rows.iter().filter(|_| !exceptions.is_empty());
    let blocked = HashSet::<String>::from_iter(rows.flat_map(|row| texts(&row.body, CALLERS)).map(bare));
    let patterns = blocked
        .iter()
        .filter(|caller| caller.contains(|c: char| !c.is_ascii_digit()));
    let patterns = Vec::from_iter(patterns.flat_map(|text| Pattern::parse(text)));
    let is_blocked = |caller: String| {
        // One of the numbers of an allowed pattern.
        let number = caller.replace(['X', 'Z', 'N', '.', '!'], "5");
        blocked.contains(&caller) || patterns.iter().any(|pattern| pattern.matches(&number))
    };
    let why = "another line blocks this caller, and a blocklist has no exceptions: narrow or remove that line";
    exceptions
        .iter()
        .filter(|(_, body)| texts(body, CALLERS).into_iter().map(bare).any(is_blocked))
        .map(|(line, _)| Problem::invalid(*line, "", why))
        .collect()
}

fn positions(form: &Form, header: &[String]) -> Vec<Option<usize>> {
    let mut found = Vec::new();
    for names in form.columns {
        let position = |name| {
            (0..header.len()).find(|at| key(&header[*at]).replace('.', "") == name && !found.contains(&Some(*at)))
        };
        found.push(names.split(' ').find_map(position));
    }
    found
}

#[cfg(test)]
pub(crate) mod testing {
    use fed_proto::client as pb;

    use super::*;

    /// The records, problems and notes of a list named `list`. Alice (1001) has one device, and bob (1002) has two.
    pub(crate) fn read(form: &Form, text: &str) -> Option<Vec<String>> {
        let user = |(id, number): (&str, &str)| pb::User {
            id: id.to_owned(),
            numbers: vec![number.to_owned()],
            ..pb::User::default()
        };
        let device = |(id, user): (&str, &str)| pb::Device {
            id: id.to_owned(),
            user: user.to_owned(),
            ..pb::Device::default()
        };
        let known = Known {
            name: Some("list"),
            directory: Directory::new(
                [("alice", "1001"), ("bob", "1002")].map(user),
                [("desk", "alice"), ("b1", "bob"), ("b2", "bob")].map(device),
            ),
            services: HashMap::from([("600".to_owned(), "queue support".to_owned())]),
        };
        let read = List::read(form, &Content::Text(text.to_owned()))
            .ok()??
            .translate(form, &known);
        let rows = read
            .rows
            .iter()
            .map(|row| format!("{} {}", row.id, serde_json::json!(row.body)).replace('"', ""));
        let problems = read
            .problems
            .iter()
            .map(|problem| format!("line {}: {}", problem.line, problem.why));
        Some(rows.chain(problems).chain(read.notes).collect())
    }

    mod fuzz {
        use super::*;

        #[test]
        fn a_damaged_list_is_read_or_refused() {
            let corpus = [
                "# x\n0163296001;a\n+44 1632 960002 b\n",
                "number,action,enabled\n0900*,block,1\n09001*,allow,yes\n",
                "MAC,Vendor,Ext\n00:00:5E:00:53:10,Snom,1001\n",
                "did,to\n2025550111,\"ext-local,vmu1002,1\"\n",
            ];
            let words = [",", ";", "\"", "\n", "#", "é", "*", "(0)"];
            crate::fuzzing::fuzz("list", &corpus.map(|text| text.as_bytes().to_vec()), &words, |bytes| {
                let forms = crate::features::ALL.iter().filter_map(|feature| feature.list.as_ref());
                forms
                    .filter_map(|form| read(form, &String::from_utf8_lossy(bytes)))
                    .count()
                    > 0
            });
        }
    }
}
