//! Records as CSV: an `id` column and one column for each field.
//!
//! Text fields are plain, all others are JSON, and an empty cell is the default. A text that a spreadsheet would
//! evaluate gets a leading apostrophe, which reading removes.

use std::collections::HashSet;

use fed_core::kinds::{Body, Field, FieldType, Schema};
use serde_json::Value;

use crate::cli::records::Fetched;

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
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(columns(schema))?;
    for record in records {
        let cells = schema.fields.iter().map(|field| match record.body.get(field.name) {
            None | Some(Value::Null) => String::new(),
            Some(Value::String(text)) if text.starts_with(['=', '+', '-', '@', '\'']) => format!("'{text}"),
            Some(Value::String(text)) => text.clone(),
            Some(value) => value.to_string(),
        });
        writer.write_record([record.id.clone()].into_iter().chain(cells))?;
    }
    writer.flush()?;
    Ok(String::from_utf8_lossy(writer.get_ref()).into_owned())
}

pub(super) fn read(schema: &Schema, bytes: &[u8]) -> Result<Vec<Row>, String> {
    // Spreadsheets choose the delimiter by locale. No column name contains one.
    let mut first_line = bytes.iter().copied().take_while(|byte| *byte != b'\n');
    let delimiter = first_line.find(|byte| b",;\t".contains(byte)).unwrap_or(b',');
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .flexible(true)
        .from_reader(bytes);
    let header = reader.headers().map_err(|error| error.to_string())?;
    let header: Vec<String> = header.iter().map(|column| column.trim().to_lowercase()).collect();
    check_header(schema, &header)
        .map_err(|why| format!("line 1: {why}; the columns are {}", columns(schema).join(",")))?;
    let (mut rows, mut ids) = (Vec::new(), HashSet::new());
    for record in reader.records() {
        let record = record.map_err(|error| error.to_string())?;
        let line = record.position().map_or(0, csv::Position::line);
        if record.iter().all(|cell| cell.trim().is_empty()) {
            continue;
        }
        if record.len() != header.len() {
            return Err(format!(
                "line {line}: {} columns, the header has {}",
                record.len(),
                header.len()
            ));
        }
        let (mut id, mut body) = (String::new(), Body::new());
        for (column, cell) in header.iter().zip(&record) {
            if let Some(field) = schema.field(column) {
                let value = value(field, cell).ok_or_else(|| format!("line {line}: {column} is not valid JSON"))?;
                body.insert(column.to_owned(), value);
            } else {
                cell.trim().clone_into(&mut id);
            }
        }
        if id.is_empty() {
            return Err(format!("line {line}: the id is empty"));
        }
        if !ids.insert(id.clone()) {
            return Err(format!("line {line}: {id:?} is in the file twice"));
        }
        rows.push(Row { line, id, body });
    }
    Ok(rows)
}

fn check_header(schema: &Schema, header: &[String]) -> Result<(), String> {
    if !header.iter().any(|column| column == "id") {
        return Err("the header needs a column \"id\"".to_owned());
    }
    for (index, column) in header.iter().enumerate() {
        if column != "id" && schema.field(column).is_none() {
            return Err(format!("there is no column {column:?}"));
        }
        if header[..index].contains(column) {
            return Err(format!("column {column:?} is there twice"));
        }
    }
    Ok(())
}

fn value(field: &Field, cell: &str) -> Option<Value> {
    match field.ty {
        _ if cell.trim().is_empty() => Some(Value::Null),
        FieldType::Text => Some(cell.strip_prefix('\'').unwrap_or(cell).into()),
        _ => serde_json::from_str(cell).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_is_read_survives_a_round_trip() {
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
            assert_eq!(read(schema, &export(&example)).unwrap()[0].body, example);
            crate::fuzzing::fuzz(
                schema.name,
                &[export(&example)],
                &["\"", ",", "\n", "'", "="],
                |bytes| {
                    let Ok(rows) = read(schema, bytes) else { return false };
                    for row in rows
                        .iter()
                        .filter(|row| crate::cli::records::put(schema, "a", &row.body, None).is_ok())
                    {
                        let file = export(&row.body);
                        assert_eq!(export(&read(schema, &file).unwrap()[0].body), file);
                    }
                    true
                },
            );
        }
    }
}
