//! Converts a table to rows: directly for our own columns, through a [`Mapping`] for those of another system.

use std::collections::{HashMap, HashSet};

use fed_core::kinds::Input;
use fed_node_base::records::fields::{flag, item};
use fed_node_base::records::numbers::{is_ambiguous, is_grouped};
use fed_node_base::records::shape::{DEVICE, Shape, USER};

use super::super::check::LineError;
use super::super::row::{COLUMNS, IDENTIFIERS, Row};
use super::mappings::{MAPPINGS, Mapping, Rule, Skip};
use super::{Entry, Format, Notes, Source, chan_sip, options};
use crate::sheet::input::Content;
use crate::sheet::{Cells, Sheet, UNCLOSED, Unreadable, is_error, is_rewritten, is_scientific, secret, unescape};

/// Other names that people give our columns.
const TYPED: [(&str, &str); 6] = [
    ("user", "users username userid login"),
    ("name", "names fullname displayname"),
    ("numbers", "number extension extensions ext ext. exten"),
    ("password", "passwords sippassword secret"),
    ("device", "devices"),
    ("codecs", "codec"),
];

pub(super) fn read(source: &mut Source, content: &Content, format: Option<Format>) -> Result<(), Unreadable> {
    let marks = MAPPINGS
        .iter()
        .flat_map(|mapping| mapping.marks.split(' ').chain([mapping.key]));
    let typed = TYPED.iter().flat_map(|(_, names)| names.split(' '));
    let mut sheet = Sheet::read(content, &marks.chain(COLUMNS).chain(typed).collect::<Vec<_>>())?;
    if sheet.json && sheet.header.is_empty() {
        return Ok(());
    }
    if mapping_of(&sheet, format).is_none() {
        rename_typed(&mut sheet, format);
    }
    let mapping = detect(&sheet, format)?;
    let table = Table::new(&sheet, mapping);
    for column in sheet.unused(&table.index.keys().copied().collect::<Vec<_>>())? {
        source.notes.add("not imported, columns", &column);
    }
    sheet
        .notes
        .extend(mapping.map(|mapping| format!("format: {}", mapping.title)));
    sheet.notes.iter().for_each(|note| source.notes.say(note));
    source.foreign = mapping.is_some();
    source.columns = table.rules.iter().map(|(column, _)| (*column).to_owned()).collect();
    if !table.options.is_empty() {
        source
            .columns
            .extend(["profile", "codecs", "transport"].map(str::to_owned));
    }
    let mut users = HashSet::new();
    for cells in sheet.rows {
        let mut row = Row::default();
        if let Err(why) = table.add(source, &cells, &mut row, &mut users) {
            source.errors.push(LineError::new(cells.line, &row.user, &why));
        }
    }
    Ok(())
}

/// Gives the columns of a table that no system has exported our names. Without users, it is a list of extensions.
fn rename_typed(sheet: &mut Sheet, format: Option<Format>) {
    for (own, others) in TYPED {
        if let Some(at) = [own]
            .into_iter()
            .chain(others.split(' '))
            .find_map(|name| sheet.column(name))
        {
            own.clone_into(&mut sheet.header[at]);
        }
    }
    if let (None, None, Some(at)) = (format, sheet.column("user"), sheet.column("numbers")) {
        "extension".clone_into(&mut sheet.header[at]);
    }
}

/// The mapping to use; `None` for our own columns.
fn mapping_of(sheet: &Sheet, format: Option<Format>) -> Option<&'static Mapping> {
    let has = |column: &str| sheet.column(column).is_some();
    // FreePBX has a `user` column too.
    let own = has("user") && !has("tech") && !has("secret");
    let fits = |mapping: &&Mapping| has(mapping.key) && mapping.marks.split(' ').any(has);
    // Of the layouts of one format, the last is the current one.
    let named = || MAPPINGS.iter().filter(|mapping| Some(mapping.format) == format);
    match format {
        Some(_) => named().find(fits).or_else(|| named().next_back()),
        None => MAPPINGS.iter().find(fits).filter(|_| !own),
    }
}

/// [`mapping_of`] a sheet whose header has what that needs.
fn detect(sheet: &Sheet, format: Option<Format>) -> Result<Option<&'static Mapping>, Unreadable> {
    match mapping_of(sheet, format) {
        None => sheet.check_header(&COLUMNS).map(|()| None),
        Some(mapping) if sheet.column(mapping.key).is_some() => Ok(Some(mapping)),
        Some(Mapping { title, key, .. }) => Err(Unreadable::new(
            sheet.header_line.max(1),
            format!("the header of {title} needs a column {key:?}"),
        )),
    }
}

/// A mapping reduced to the columns of one file.
struct Table {
    rules: Vec<(&'static str, Rule)>,
    options: Vec<&'static str>,
    skips: &'static [(&'static str, Skip, &'static str)],
    index: HashMap<&'static str, usize>,
    /// An export that has no escapes: JSON, or the CSV of releases without profiles.
    verbatim: bool,
}

impl Table {
    fn new(sheet: &Sheet, mapping: Option<&Mapping>) -> Self {
        let has = |column: &&str| sheet.column(column).is_some();
        let own = COLUMNS.map(|column| (column, Rule::Column(column)));
        let mut rules = mapping.map_or(&own[..], |mapping| mapping.rules).to_vec();
        rules.retain(|(_, rule)| match rule {
            Rule::If(condition, _) => has(condition),
            rule => rule.columns().iter().any(has),
        });
        let options: Vec<_> = mapping
            .map_or("", |mapping| mapping.options)
            .split_whitespace()
            .filter(has)
            .collect();
        let skips = mapping.map_or(&[][..], |mapping| mapping.skips);
        let used = rules.iter().flat_map(|(_, rule)| rule.columns());
        let used = used
            .chain(options.iter().copied())
            .chain(skips.iter().map(|skip| skip.0));
        let released = COLUMNS
            .iter()
            .filter(|column| !["password", "profile", "auth_name"].contains(column));
        Self {
            index: used
                .filter_map(|column| Some((column, sheet.column(column)?)))
                .collect(),
            verbatim: (sheet.json && !has(&"password")) || sheet.header.iter().eq(released),
            rules,
            options,
            skips,
        }
    }

    /// Adds one row to `source`. After an error, `row` names the user if that is known.
    fn add(
        &self,
        source: &mut Source,
        cells: &Cells,
        row: &mut Row,
        users: &mut HashSet<String>,
    ) -> Result<(), String> {
        cells.defect.clone().map_or(Ok(()), Err)?;
        let has_digest = !self.cell(cells, "md5_ha1")?.is_empty();
        for (column, rule) in &self.rules {
            let value = match (*column, rule) {
                ("password", Rule::Column(name)) => self.password(cells, name)?,
                _ => self.clean(column, &self.value(cells, rule)?, has_digest, &mut source.notes)?,
            };
            row.set(column, value);
        }
        if row.password.trim() != row.password {
            source
                .notes
                .add("warning: the password begins or ends with a blank", &row.user);
        }
        let line = cells.line;
        if !source.foreign {
            source.entries.push(Entry {
                line,
                row: std::mem::take(row),
                profile: None,
            });
        } else if let Some(reason) = self.skipped(cells, row)? {
            let name = if row.user.is_empty() {
                &format!("line {line}")
            } else {
                &row.user
            };
            source.notes.add(&format!("not imported, {reason}"), name);
        } else {
            let mut raw = options::Raw::new();
            for &option in &self.options {
                let value = self.cell(cells, option)?.trim();
                raw.extend(
                    (!value.is_empty()).then(|| (option.trim_start_matches("devinfo_").to_owned(), value.to_owned())),
                );
            }
            if self.cell(cells, "tech")?.trim().eq_ignore_ascii_case("sip") {
                chan_sip::add_default_codecs(&mut raw);
            }
            if !users.insert(row.user.clone()) && row.name.is_empty() {
                row.keep_only_device();
            }
            source.add_foreign(line, std::mem::take(row), raw);
        }
        Ok(())
    }

    fn skipped(&self, cells: &Cells, row: &Row) -> Result<Option<&'static str>, String> {
        for (column, skip, reason) in self.skips {
            let value = self.cell(cells, column)?.trim();
            let applies = match skip {
                Skip::Flag(state) => self.flag(cells, column)? == *state,
                Skip::NoneOf(values) => !is_one_of(value, values),
            };
            if applies && !value.is_empty() {
                return Ok(Some(reason));
            }
        }
        Ok((row.device.is_empty() && row.password.is_empty()).then_some("no SIP line"))
    }

    fn cell<'a>(&self, cells: &'a Cells, column: &str) -> Result<&'a str, String> {
        let text = self.index.get(column).map_or(Ok(""), |at| cells.get(*at, column))?;
        if text.contains('\n') {
            Err(format!("{column}: {UNCLOSED}"))
        } else {
            Ok(text)
        }
    }

    fn flag(&self, cells: &Cells, column: &str) -> Result<bool, String> {
        match self.cell(cells, column)?.trim() {
            "" => Ok(false),
            text => flag(text).ok_or_else(|| format!("{column} must be true or false")),
        }
    }

    fn value(&self, cells: &Cells, rule: &Rule) -> Result<String, String> {
        let text = |column: &str| self.cell(cells, column).map(str::trim);
        Ok(match *rule {
            Rule::Text(text) => text.to_owned(),
            Rule::Except(column, values) if is_one_of(text(column)?, values) => String::new(),
            Rule::Without(column, end) if text(column)?.ends_with(end) => String::new(),
            Rule::Column(column) | Rule::Except(column, _) | Rule::Without(column, _) => text(column)?.to_owned(),
            Rule::First(rules) => {
                let mut values = rules.iter().map(|rule| self.value(cells, rule));
                values
                    .find(|value| value.as_deref() != Ok(""))
                    .transpose()?
                    .unwrap_or_default()
            }
            Rule::Join(columns, separator) => {
                let mut values = columns.split(' ').map(text).collect::<Result<Vec<_>, _>>()?;
                values.retain(|value| !value.is_empty());
                // An alias may repeat the number, and a surname the first name.
                values.dedup_by(|a, b| a == b && separator != " ");
                values.join(separator)
            }
            Rule::If(column, rule) if self.flag(cells, column)? => self.value(cells, rule)?,
            Rule::If(..) => String::new(),
            Rule::Mailbox(column, context) => match (text(column)?, self.value(cells, context)?.as_str()) {
                ("", _) | (_, "") => String::new(),
                (mailbox, context) => format!("{mailbox}@{context}"),
            },
        })
    }

    /// A password is taken exactly as written, or refused.
    fn password(&self, cells: &Cells, column: &str) -> Result<String, String> {
        let password = self.cell(cells, column)?;
        if cells.padded.len() > 1 && cells.padded.contains(&self.index[column]) {
            return Err("blanks surround the password and other values: remove them, or quote the password".to_owned());
        }
        if is_scientific(password) || is_error(password) {
            return Err("a spreadsheet has rewritten the password: enter it as text".to_owned());
        }
        let password = secret(password).map_err(|why| format!("the password {why}"))?;
        Ok(password.to_owned())
    }

    /// Removes escapes and normalizes keywords; refuses what is probably not what was typed.
    fn clean(&self, column: &str, text: &str, has_digest: bool, notes: &mut Notes) -> Result<String, String> {
        if ["technology", "transport", "ring", "codecs"].contains(&column) {
            let field = [USER, DEVICE]
                .into_iter()
                .find_map(|shape| Shape::of(shape).field(column));
            let words = text.split([',', ';', ' ']).filter(|word| !word.is_empty());
            return Ok(Vec::from_iter(
                field
                    .into_iter()
                    .flat_map(|field| words.clone().map(|word| item(field, &word.to_ascii_lowercase()))),
            )
            .join(" "));
        }
        if !IDENTIFIERS.contains(&column) {
            return Ok(if self.verbatim { text } else { unescape(text).trim() }.to_owned());
        }
        let rewritten = if self.verbatim {
            is_scientific(text)
        } else {
            is_rewritten(text)
        };
        if rewritten {
            return Err(format!(
                "{column} {text:?}: a spreadsheet has rewritten this number: format the column as text and enter it \
                 again, or put ' before a value that is correct"
            ));
        }
        let text = text.trim_start_matches('\'');
        if let Some(field) = Shape::of(USER)
            .field(column)
            .filter(|field| field.input == Input::Dialled)
        {
            return Ok(item(field, text));
        }
        if column == "numbers" && text.contains(char::is_whitespace) {
            // A row with a digest is from an export, and released ones mark only what looks like a public number.
            let is_refused = if has_digest { is_grouped } else { is_ambiguous };
            if !self.verbatim && text.split(" & ").any(is_refused) {
                return Err(format!(
                    "numbers {text:?} could be one number or several: write each without spaces, with \" & \" between them"
                ));
            } else if !text.contains('&') {
                notes.add("read as several numbers", text);
            }
        }
        Ok(text.to_owned())
    }
}

fn is_one_of(value: &str, values: &str) -> bool {
    values.split(' ').any(|known| known.eq_ignore_ascii_case(value))
}
