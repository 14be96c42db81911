//! Records as CSV: an `id` column and one column for each field.
//!
//! Text fields are plain, all others are JSON, and an empty cell is the default. A list of words may be plain too. A
//! text that a spreadsheet would evaluate gets a leading apostrophe, which reading removes.

use std::collections::HashSet;

use fed_core::kinds::{Body, Field, FieldType, Input, Schema};
use fed_node_admin::client::records::Fetched;
use fed_node_admin::sheet::{self, Cells, Sheet, Unreadable, input};
use serde_json::Value;

use crate::cli::commands::roster::numbers::is_grouped;

/// One line of a file.
pub(super) struct Row {
    pub(super) line: u64,
    pub(super) id: String,
    pub(super) body: Body,
}

fn columns(schema: &Schema) -> Vec<&'static str> {
    ["id"]
        .into_iter()
        .chain(schema.fields.iter().map(|field| field.name))
        .collect()
}

pub(super) fn write(schema: &Schema, records: &[Fetched]) -> Result<String, csv::Error> {
    let rows = records.iter().map(|record| {
        let cells = schema.fields.iter().map(|field| match record.body.get(field.name) {
            None | Some(Value::Null) => String::new(),
            Some(Value::String(text)) if field.is_secret() => sheet::escape_secret(text).into_owned(),
            Some(Value::String(text)) => text.clone(),
            Some(value) => value.to_string(),
        });
        [record.id.clone()].into_iter().chain(cells).collect()
    });
    sheet::write(&columns(schema), rows)
}

/// The rows, and notes on what was assumed or left out.
pub(super) fn read(schema: &Schema, bytes: &[u8]) -> Result<(Vec<Row>, Vec<String>), Unreadable> {
    let (content, guessed) = input::decode(bytes.to_vec(), None)?;
    let columns = columns(schema);
    let mut sheet = Sheet::read(&content, &columns)?;
    sheet.check_header(&columns)?;
    let unused = sheet.unused(&columns)?;
    sheet.notes.extend(guessed.then(|| input::GUESSED.to_owned()));
    sheet
        .notes
        .extend((!unused.is_empty()).then(|| format!("not imported, columns: {}", unused.join(", "))));
    let present: Vec<_> = columns
        .iter()
        .filter_map(|name| Some((*name, sheet.column(name)?)))
        .collect();
    let (mut rows, mut ids) = (Vec::new(), HashSet::new());
    for cells in &sheet.rows {
        let row = row(schema, &present, cells, sheet.json).map_err(|why| Unreadable::new(cells.line, why))?;
        if !ids.insert(row.id.clone()) {
            return Err(Unreadable::new(
                row.line,
                format!("{:?} is in the file twice", format!("{:.60}", row.id)),
            ));
        }
        rows.push(row);
    }
    Ok((rows, sheet.notes))
}

fn row(schema: &Schema, columns: &[(&str, usize)], cells: &Cells, json: bool) -> Result<Row, String> {
    cells.defect.clone().map_or(Ok(()), Err)?;
    let (mut id, mut body) = (String::new(), Body::new());
    for &(column, at) in columns {
        let is_day = schema.field(column).is_some_and(|field| field.input == Input::Day);
        let cell = match cells.date(at).filter(|_| is_day) {
            Some(date) => date,
            None => cells.get(at, column)?,
        };
        let has_commas = cell.contains(',') && schema.field(column).is_some_and(|field| field.ty == FieldType::List);
        if !json && !has_commas && sheet::is_rewritten(cell) {
            return Err(format!(
                "a spreadsheet has rewritten the number in {column}: enter it as text"
            ));
        }
        let cell = if json { cell } else { sheet::unescape(cell) };
        if let Some(field) = schema.field(column) {
            let cell = match field.is_secret() {
                true => sheet::secret(cell).map_err(|why| format!("{column} {why}"))?,
                false => cell,
            };
            if could_be_one_number(field, cell) {
                return Err(format!(
                    r#"{column} {:?} could be one number or several: write one without blanks, or several as ["a","b"]"#,
                    format!("{:.60}", cell.trim())
                ));
            }
            let value = value(field, cell).ok_or_else(|| match field.ty {
                FieldType::List => {
                    format!(r#"{column} is not a list: separate its items by blanks, or write ["a","b"]"#)
                }
                FieldType::Integer => format!("{column} is not a whole number"),
                FieldType::Boolean => format!("{column} is neither true nor false"),
                _ => format!("{column} is not valid JSON"),
            })?;
            body.insert(column.to_owned(), value);
        } else {
            cell.trim().clone_into(&mut id);
        }
    }
    if id.is_empty() {
        return Err("the id is empty".to_owned());
    }
    Ok(Row {
        line: cells.line,
        id,
        body,
    })
}

fn value(field: &Field, cell: &str) -> Option<Value> {
    let word = cell.trim();
    // A time of day belongs to the word before it.
    let is_item = |item: &str| !item.contains(['"', '\'', ',', ';']) && (item == word || !is_time(item));
    let items = Vec::from_iter(word.split_whitespace());
    match field.ty {
        _ if word.is_empty() => Some(Value::Null),
        FieldType::List if word != "[]" && items.iter().all(|item| is_item(item)) => Some(items.into()),
        // Blanks can be part of a password or a prefix, but not of a name that is picked from a list.
        FieldType::Text if field.input == Input::Plain => Some(cell.into()),
        FieldType::Text => Some(word.into()),
        FieldType::Boolean => sheet::flag(word).map(Value::Bool),
        _ => serde_json::from_str(cell).ok(),
    }
}

/// Whether the words of a list cell may be the groups of one number or pattern.
fn could_be_one_number(field: &Field, cell: &str) -> bool {
    let words = Vec::from_iter(cell.split_whitespace());
    let is_list = field.ty == FieldType::List && matches!(field.input, Input::Plain | Input::Dialled);
    let is_group = |word: &str| word.trim_start_matches('+').split('-').all(sheet::is_digits);
    // Perhaps after the digit for an outside line: `0110 0112 110 112`.
    let is_emergency = |word: &&str| {
        let number = word.get(usize::from(word.len() == 4)..).unwrap_or_default();
        number.len() == 3 && (number.starts_with("11") || ["000", "911", "999"].contains(&number))
    };
    let [first, .., last] = words[..] else { return false };
    if !is_list || words.iter().all(is_emergency) {
        return false;
    }
    // These hold public numbers, so short words are a list only if they resemble each other: `100 101 102`.
    let is_public = ["did", "caller"].contains(&field.name)
        && words[..words.len() - 1].iter().all(|word| is_group(word))
        && !last.starts_with('+')
        && (7..=16).contains(&words.concat().len())
        && words.iter().any(|word| word.len() <= 5)
        && words
            .iter()
            .any(|word| word.len() != first.len() || word.get(..1) != first.get(..1));
    // A pattern such as `+1.` is complete, and no country code.
    let groups = words.iter().map(|word| if is_group(word) { *word } else { "pattern" });
    is_public || is_grouped(&Vec::from_iter(groups).join(" "))
}

fn is_time(word: &str) -> bool {
    word.split_once(':').is_some_and(|(hour, _)| sheet::is_digits(hour))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_words_needs_no_json() {
        let patterns = |cell: &str| {
            let file = format!("id,pattern\nr,{cell}\n");
            let read = read(Schema::of::<fed_core::kinds::OutboundRoute>(), file.as_bytes());
            read.ok().map(|(rows, _)| rows[0].body["pattern"].to_string())
        };
        for cell in ["112", "0049.", "[23]"] {
            assert_eq!(patterns(cell), Some(format!(r#"["{cell}"]"#)));
        }
        assert_eq!(patterns("[]").as_deref(), Some("[]"));
        assert_eq!(patterns("110 112").as_deref(), Some(r#"["110","112"]"#));
        assert_eq!((patterns("\"115,116\""), patterns("mon 08:00-12:00")), (None, None));
    }

    fn read_cell(schema: &Schema, field: &str, cell: &str) -> Result<Value, String> {
        let read = read(schema, format!("id,{field}\nr,{cell}\n").as_bytes());
        read.map(|(rows, _)| rows[0].body[field].clone())
            .map_err(|why| why.to_string())
    }

    fn fields() -> impl Iterator<Item = (&'static Schema, &'static Field)> {
        let kinds = fed_core::kinds::all().iter();
        kinds.flat_map(|schema| schema.fields.iter().map(move |field| (schema, field)))
    }

    #[test]
    fn no_list_splits_a_number_with_blanks() {
        let may_hold_numbers =
            |field: &Field| field.ty == FieldType::List && matches!(field.input, Input::Plain | Input::Dialled);
        for (schema, field) in fields().filter(|(_, field)| may_hold_numbers(field)) {
            let (name, is_public) = (field.name, ["did", "caller"].contains(&field.name));
            let everywhere = "+1 202 555 0178|030 1234567|202 555 0178|+49 900.|020\u{a0}7946\u{a0}0112".split('|');
            let public = "49 30 1234567|612 345 678|202 555-0178|0900 123.".split('|');
            for cell in everywhere.chain(public.filter(|_| is_public)) {
                let why = read_cell(schema, name, cell).expect_err(cell);
                assert!(why.contains(&format!("{cell:?}")), "{} {name}: {why}", schema.name);
            }
            let lists = "110 112|000 112 911|0110 0112 110 112|1001 1002|100 101 102|+12025550178 +12025550179|\
                0301234567 0301234568|+1. +44.|0900. 0137. 118.";
            for cell in lists.split('|') {
                assert_eq!(
                    read_cell(schema, name, cell),
                    Ok(cell.split(' ').collect()),
                    "{} {name}",
                    schema.name
                );
            }
        }
    }

    #[test]
    fn no_secret_is_a_placeholder_unless_it_is_escaped() {
        for (schema, field) in fields().filter(|(_, field)| field.is_secret()) {
            let why = read_cell(schema, field.name, "${NAME}").unwrap_err();
            assert!(why.contains("placeholder") && !why.contains("NAME"), "{why}");
            let record = Fetched {
                id: "a".to_owned(),
                body: Body::from_iter([(field.name.to_owned(), "${NAME}".into())]),
                revision: 1,
            };
            let file = write(schema, &[record]).unwrap();
            assert_eq!(read(schema, file.as_bytes()).unwrap().0[0].body[field.name], "${NAME}");
        }
    }

    #[test]
    fn outer_blanks_are_kept_only_in_free_text() {
        let file = b"id,strategy,overflow,name_prefix\nq, all , bob ,Sales: \n";
        let (rows, _) = read(Schema::of::<fed_core::kinds::Group>(), file).unwrap();
        let cells = ["strategy", "overflow", "name_prefix"].map(|field| rows[0].body[field].as_str().unwrap());
        assert_eq!(cells, ["all", "bob", "Sales: "]);
    }

    #[test]
    fn a_date_cell_is_read_as_a_holiday_and_as_nothing_else() {
        let read_as = |column: &str| {
            let worksheet = format!(
                r#"<worksheet><sheetData>
                <row r="1"><c r="A1" t="str"><v>id</v></c><c r="B1" t="str"><v>{column}</v></c></row>
                <row r="2"><c r="A2" t="str"><v>a</v></c><c r="B2" s="1"><v>47477</v></c></row>
                </sheetData></worksheet>"#
            );
            let file = sheet::tests::workbook(worksheet.as_bytes());
            let read = read(Schema::of::<fed_core::kinds::Schedule>(), &file);
            read.ok().map(|(rows, _)| rows[0].body[column].to_string())
        };
        assert_eq!(read_as("holiday").as_deref(), Some(r#"["2029-12-25"]"#));
        assert_eq!(read_as("number"), None);
    }

    #[test]
    fn whatever_is_read_survives_a_round_trip() {
        let mut fuzzed_types = std::collections::HashSet::new();
        for schema in fed_core::kinds::all() {
            let export = |body: &Body| {
                let record = Fetched {
                    id: "a".to_owned(),
                    body: body.clone(),
                    revision: 1,
                };
                write(schema, &[record]).unwrap().into_bytes()
            };
            let example = serde_json::from_str(schema.example).unwrap();
            assert_eq!(read(schema, &export(&example)).unwrap().0[0].body, example);
            // All kinds share the reader, so only those with a new type of field are fuzzed.
            let before = fuzzed_types.len();
            fuzzed_types.extend(schema.fields.iter().map(|field| std::mem::discriminant(&field.ty)));
            if fuzzed_types.len() == before {
                continue;
            }
            crate::fuzzing::fuzz(
                schema.name,
                &[export(&example)],
                &["\"", ",", "\n", "'", "="],
                |bytes| {
                    let Ok((rows, _)) = read(schema, bytes) else {
                        return false;
                    };
                    for row in rows
                        .iter()
                        .filter(|row| fed_node_admin::client::records::put(schema, "a", &row.body, None).is_ok())
                    {
                        let file = export(&row.body);
                        assert_eq!(export(&read(schema, &file).unwrap().0[0].body), file);
                    }
                    true
                },
            );
        }
    }
}
