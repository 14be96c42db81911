//! Records as CSV: an `id` column and one column for each field.
//!
//! Text fields are plain, all others are JSON, and an empty cell is the default. A list of words may be plain too. A
//! text that a spreadsheet would evaluate gets a leading apostrophe, which reading removes. A long blocklist has
//! several rows.

use std::collections::HashMap;

use fed_core::kinds::{Body, Field, FieldType, Input, Schema};
use fed_node_base::records::fields;
use fed_node_base::records::numbers::could_be_one_number;
use fed_node_base::records::shape::{CALLERS, Shape};
use serde_json::Value;

use super::list::is_switched_off;
use crate::client::records::Fetched;
use crate::engine::Problem;
use crate::features::blocklist;
use crate::sheet::input::Content;
use crate::sheet::{self, Cells, Sheet, Unreadable};

/// More would exceed the size of a spreadsheet's cell.
const CALLERS_IN_ROW: usize = 1_000;

/// One line of a file.
pub(crate) struct Row {
    pub(crate) line: u64,
    pub(crate) id: String,
    pub(crate) body: Body,
}

fn columns(schema: &Schema) -> Vec<&'static str> {
    ["id"]
        .into_iter()
        .chain(schema.fields.iter().map(|field| field.name))
        .collect()
}

pub fn write(schema: &Schema, records: &[Fetched]) -> Result<String, csv::Error> {
    let in_rows = |record: &Fetched| match record.body.get(CALLERS).and_then(Value::as_array) {
        Some(callers) if callers.len() > CALLERS_IN_ROW => Vec::from_iter(callers.chunks(CALLERS_IN_ROW).map(|some| {
            let others = record.body.iter().filter(|(name, _)| *name != CALLERS);
            let others = others.map(|(name, value)| (name.clone(), value.clone()));
            Fetched::new(
                &record.id,
                others.chain([(CALLERS.to_owned(), some.into())]).collect(),
                None,
            )
        })),
        _ => vec![record.clone()],
    };
    let rows = records.iter().flat_map(in_rows).map(|record| {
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

/// What a file of records has.
#[derive(Default)]
pub(crate) struct Rows {
    pub(crate) rows: Vec<Row>,
    /// The lines that cannot be read.
    pub(crate) problems: Vec<Problem>,
    /// What was assumed or left out.
    pub(crate) notes: Vec<String>,
    /// Whether it is a list as people keep it, and no table of our own format.
    pub(crate) is_list: bool,
}

pub(crate) fn read(schema: &Schema, content: &Content) -> Result<Rows, Unreadable> {
    let columns = columns(schema);
    let mut sheet = Sheet::read(content, &columns)?;
    for name in &mut sheet.header {
        if let Some(field) = Shape::of(schema.name).field_spelt(name) {
            field.name.clone_into(name);
        }
    }
    sheet.check_header(&columns)?;
    let unused = sheet.unused(&columns)?;
    sheet
        .notes
        .extend((!unused.is_empty()).then(|| format!("not imported, columns: {}", unused.join(", "))));
    let present: Vec<_> = columns
        .iter()
        .filter_map(|name| Some((*name, sheet.column(name)?)))
        .collect();
    let mut read = Rows::default();
    for cells in &sheet.rows {
        let row = row(schema, &present, cells, sheet.json);
        match row.and_then(|row| refuse_exception(schema, &sheet.header, cells).map(|()| row)) {
            Ok(row) => read.rows.push(row),
            Err(why) => read.problems.push(Problem::invalid(
                cells.line,
                cells.get(present[0].1, "id").unwrap_or_default().trim(),
                why,
            )),
        }
    }
    read.notes = sheet.notes;
    Ok(read.merged(Shape::of(schema.name)))
}

impl Rows {
    /// Joins the rows of a blocklist that differ only in their callers, and refuses any other repeated id.
    pub(crate) fn merged(mut self, shape: &Shape) -> Self {
        let mut places = HashMap::new();
        for mut row in std::mem::take(&mut self.rows) {
            let place = *places.entry(shape.canonical_id(&row.id)).or_insert(self.rows.len());
            let Some(first) = self.rows.get_mut(place) else {
                self.rows.push(row);
                continue;
            };
            let more = row.body.remove(CALLERS);
            let agrees = row
                .body
                .iter()
                .all(|(name, value)| value.is_null() || first.body.get(name) == Some(value));
            match (first.body.get_mut(CALLERS), more) {
                (Some(Value::Array(callers)), Some(Value::Array(more))) if agrees => callers.extend(more),
                _ => {
                    let why = format!("{:?} is in the file twice", format!("{:.60}", row.id));
                    self.problems.push(Problem::invalid(row.line, &row.id, why));
                }
            }
        }
        self
    }
}

/// A further column of a blocklist must not be ignored if it reverses the meaning of its row.
fn refuse_exception(schema: &Schema, header: &[String], cells: &Cells) -> Result<(), String> {
    let further = header.iter().enumerate().filter(|(_, name)| {
        schema.field(CALLERS).is_some() && sheet::key(name) != "id" && schema.field(name).is_none()
    });
    for (at, name) in further {
        let cell = cells.get(at, name).unwrap_or_default();
        if blocklist::allows(name, cell)?.or(is_switched_off(name, cell)) == Some(true) {
            return Err(format!("by its column {name:.60}, this row blocks nobody: remove it"));
        }
    }
    Ok(())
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
            body.insert(column.to_owned(), value(field, cell)?);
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

/// The value in a cell.
pub(crate) fn value(field: &Field, cell: &str) -> Result<Value, String> {
    let column = field.name;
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
    let value = match field.ty {
        _ if cell.trim().is_empty() => Some(Value::Null),
        FieldType::List if cell.trim() != "[]" => fields::items(field, cell)
            .map(Value::from)
            .or_else(|| serde_json::from_str(cell).ok()),
        FieldType::List | FieldType::Map => serde_json::from_str(cell).ok(),
        _ => fields::scalar(field, cell),
    };
    value.ok_or_else(|| match field.ty {
        FieldType::List => {
            format!(r#"{column} is not a list: separate its items by blanks, or write ["a","b"]"#)
        }
        FieldType::Integer => format!("{column} is not a whole number"),
        FieldType::Boolean => format!("{column} is neither true nor false"),
        _ => format!("{column} is not valid JSON"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails with the first problem.
    fn read(schema: &Schema, bytes: &[u8]) -> Result<(Vec<Row>, Vec<String>), Unreadable> {
        let read = super::read(schema, &sheet::input::decode(bytes.to_vec(), None)?.0)?;
        match read.problems.first() {
            Some(problem) => Err(Unreadable::new(problem.line, &problem.why)),
            None => Ok((read.rows, read.notes)),
        }
    }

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
            let everywhere = "+1 202 555 0178|030 1234567|202 555 0178|+49 900.|020\u{a0}7946\u{a0}0112|\
                555 0178|0171 2345|2345 2789|612 645 678"
                .split('|');
            let public = "49 30 1234567|612 345 678|202 555-0178|0900 123.".split('|');
            for cell in everywhere.chain(public.filter(|_| is_public)) {
                let why = read_cell(schema, name, cell).expect_err(cell);
                assert!(why.contains(&format!("{cell:?}")), "{} {name}: {why}", schema.name);
            }
            let lists = "110 112|000 112 911|0110 0112 110 112|1001 1002|100 101 102|+12025550178 +12025550179|\
                0301234567 0301234568|+1. +44.|0900. 0137. 118.|15 17 18 112";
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
    fn a_row_of_a_blocklist_that_allows_its_caller_is_refused() {
        let blocklist = Schema::of::<fed_core::features::blocklist::UserBlocklist>();
        assert!(read(blocklist, b"id,caller,action\nann,01632960001,block\n").is_ok());
        assert!(read(blocklist, b"id,caller,action\nann,01632960001,allow\n").is_err());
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
                        .filter(|row| crate::client::records::put(schema, "a", &row.body, None).is_ok())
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
