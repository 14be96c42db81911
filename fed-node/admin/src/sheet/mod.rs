//! Tables as spreadsheets save them, for every `import` and `export`.
//!
//! A cell may be a password, so no error of this module quotes one below the header.

mod cell;
pub mod config;
mod delimited;
pub mod input;
mod json;
mod placeholder;
#[cfg(test)]
pub mod tests;
mod workbook;

use csv::StringRecord;

pub use cell::{escape, is_error, is_rewritten, is_scientific, unescape};
use input::Content;
pub use placeholder::{escape_secret, is_placeholder, secret};

pub const MAX_ROWS: usize = 500_000;
const MAX_COLUMNS: usize = 1_000;
const MAX_CELLS: usize = 20_000_000;
/// Rows that are searched for the header.
const HEADER_WITHIN: usize = 50;
/// Stands for a cell that has no text form; the day of a date cell follows it.
const UNREADABLE: &str = "\0";
pub const UNCLOSED: &str = "a value spans several lines: close its quote";

/// Why a file cannot be read at all.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct Unreadable {
    pub line: u64,
    pub why: String,
}

impl Unreadable {
    pub fn new(line: u64, why: impl Into<String>) -> Self {
        Self { line, why: why.into() }
    }
}

/// A header and the non-empty rows below it. Both are empty if no header was found.
#[derive(Debug, Default)]
pub struct Sheet {
    pub header: Vec<String>,
    pub header_line: u64,
    pub rows: Vec<Cells>,
    /// What the reader skipped or assumed.
    pub notes: Vec<String>,
    /// Whether the values come from JSON, which has no [`escape`].
    pub json: bool,
    cells: usize,
}

/// One row.
#[derive(Debug, Default)]
pub struct Cells {
    pub line: u64,
    /// Why the cells cannot be assigned to the columns.
    pub defect: Option<String>,
    /// Columns whose value has unquoted outer blanks that the header does not explain.
    pub padded: Vec<usize>,
    values: StringRecord,
}

impl Cells {
    fn new(line: u64, values: StringRecord) -> Self {
        Self {
            line,
            values,
            defect: None,
            padded: Vec::new(),
        }
    }

    /// The text of a cell; `name` is for the error.
    pub fn get(&self, column: usize, name: &str) -> Result<&str, String> {
        match self.values.get(column).unwrap_or_default() {
            text if text.starts_with(UNREADABLE) => Err(format!(
                "{name} holds a date, an error or a rounded number: enter it as text"
            )),
            text => Ok(text),
        }
    }

    /// The day of a date cell of a workbook, as `YYYY-MM-DD`.
    pub fn date(&self, column: usize) -> Option<&str> {
        let date = self.values.get(column)?.strip_prefix(UNREADABLE)?;
        (!date.is_empty()).then_some(date)
    }
}

impl Sheet {
    /// Reads the table whose header has some of the `known` column names.
    pub fn read(content: &Content, known: &[&str]) -> Result<Self, Unreadable> {
        let known: Vec<String> = known.iter().map(|name| key(name)).collect();
        match content {
            Content::Workbook(bytes) => workbook::read(bytes, &known),
            Content::Text(text) if is_json(text) => json::read(text),
            Content::Text(text) => delimited::read(text, &known),
        }
    }

    fn below(header: &Cells, titles: usize) -> Self {
        let note = (titles > 0).then(|| format!("skipped everything above the header in line {}", header.line));
        Self {
            header: header.values.iter().map(|name| name.trim().to_owned()).collect(),
            header_line: header.line,
            notes: note.into_iter().collect(),
            ..Self::default()
        }
    }

    fn push(&mut self, row: Cells) -> Result<(), Unreadable> {
        let values = || row.values.iter().map(str::trim);
        let repeats_header = self.header.len() > 2 && values().eq(self.header.iter().map(String::as_str));
        if repeats_header || values().all(str::is_empty) {
            return Ok(());
        }
        self.cells += row.values.len();
        if self.rows.len() == MAX_ROWS || row.values.len() > MAX_COLUMNS || self.cells > MAX_CELLS {
            return Err(too_large(row.line));
        }
        if row.values.as_slice().len() > input::MAX_LINE && row.defect.is_none() {
            return Err(input::too_long(row.line));
        }
        self.rows.push(row);
        Ok(())
    }

    /// The position of a column, whatever its letter case and word separators.
    pub fn column(&self, name: &str) -> Option<usize> {
        let name = key(name);
        self.header.iter().position(|column| key(column) == name)
    }

    /// Refuses a header of one of our own formats that lacks `known[0]` or has a misspelt column.
    pub fn check_header(&self, known: &[&str]) -> Result<(), Unreadable> {
        let wrong = |why: String| Err(Unreadable::new(self.header_line.max(1), why));
        let absent: Vec<&str> = known
            .iter()
            .copied()
            .filter(|name| self.column(name).is_none())
            .collect();
        let unknown = |column: &&String| !column.is_empty() && !known.iter().any(|name| key(name) == key(column));
        let unknown: Vec<&String> = self.header.iter().filter(unknown).collect();
        for column in unknown.iter().filter(|column| column.len() < 40) {
            let near = |name: &&str| strsim::osa_distance(&key(name), &key(column)) <= 1 + usize::from(name.len() > 7);
            match absent.iter().copied().find(near) {
                Some("password") => return wrong("a column is misspelt; did you mean \"password\"?".to_owned()),
                Some(name) => return wrong(format!("there is no column {column:?}; did you mean {name:?}?")),
                None => {}
            }
        }
        let columns = known.join(",");
        if absent.contains(&known[0]) {
            return wrong(format!(
                "no header was found: it needs a column {:?}; the columns are {columns}",
                known[0]
            ));
        }
        // One match may be a coincidence in a row of data.
        if absent.len() + 1 == known.len() && !unknown.is_empty() {
            return wrong(format!(
                "the header has no known column besides {:?}; the columns are {columns}",
                known[0]
            ));
        }
        Ok(())
    }

    /// The names of the columns that hold values and are not `used`. Fails if a used one appears twice.
    pub fn unused(&self, used: &[&str]) -> Result<Vec<String>, Unreadable> {
        let used: Vec<String> = used.iter().map(|name| key(name)).collect();
        let mut unused = Vec::new();
        for (at, name) in self.header.iter().enumerate() {
            let filled = |row: &Cells| row.values.get(at).is_some_and(|value| !value.trim().is_empty());
            if used.contains(&key(name)) {
                if self.column(name) != Some(at) {
                    return Err(Unreadable::new(
                        self.header_line,
                        format!("column {name:?} appears twice"),
                    ));
                }
            } else if self.rows.iter().any(filled) {
                unused.push(match name.as_str() {
                    "" => format!("column {}", at + 1),
                    name => format!("{name:.60}").escape_debug().to_string(),
                });
            }
        }
        Ok(unused)
    }
}

fn too_large(line: u64) -> Unreadable {
    let why = format!("the limit is {MAX_ROWS} rows, {MAX_COLUMNS} columns and {MAX_CELLS} cells: split the file");
    Unreadable::new(line, why)
}

pub(crate) fn key(name: &str) -> String {
    name.to_lowercase()
        .replace(|c: char| c.is_whitespace() || "_-\u{feff}\u{200b}".contains(c), "")
}

/// How much a row looks like the header: 0, 1 (a title can be a column name) or 2.
fn rank(row: &StringRecord, known: &[String]) -> usize {
    row.iter()
        .take(MAX_COLUMNS)
        .filter(|cell| known.contains(&key(cell)))
        .take(2)
        .count()
}

/// The first candidate with the highest positive rank.
fn best<T>(candidates: impl Iterator<Item = (usize, T)>) -> Option<T> {
    let mut weak = None;
    for (rank, candidate) in candidates {
        match rank {
            0 => {}
            1 => weak = weak.or(Some(candidate)),
            _ => return Some(candidate),
        }
    }
    weak
}

/// Whether the text begins like an object or an array of objects.
pub fn is_json(text: &str) -> bool {
    let text = text.trim_start();
    text.strip_prefix('[')
        .unwrap_or(text)
        .trim_start()
        .starts_with(['{', ']'])
}

/// CSV in which no cell is a formula.
pub fn write(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Result<String, csv::Error> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(header)?;
    for row in rows {
        writer.write_record(row.iter().map(|cell| escape(cell)))?;
    }
    writer.flush()?;
    Ok(String::from_utf8_lossy(writer.get_ref()).into_owned())
}

/// The number and the cells of each line, for a file that may lack a header. Of a workbook, those of its first sheet.
pub(crate) fn lines(content: &Content) -> Result<Vec<(u64, Vec<String>)>, Unreadable> {
    match content {
        Content::Text(text) => delimited::lines(text),
        Content::Workbook(bytes) => workbook::lines(bytes),
    }
}
