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
    let mut reader = csv::ReaderBuilder::new().trim(csv::Trim::Headers).from_reader(bytes);
    let header = reader.headers().map_err(|error| error.to_string())?.clone();
    let (known, mut seen) = (columns(schema), HashSet::new());
    if !header
        .iter()
        .all(|column| known.contains(&column) && seen.insert(column))
        || !seen.contains("id")
    {
        return Err(format!(
            "line 1: the header needs the column id, and may name each of these once: {}",
            known.join(",")
        ));
    }
    let (mut rows, mut ids) = (Vec::new(), HashSet::new());
    for record in reader.records() {
        let record = record.map_err(|error| error.to_string())?;
        let line = record.position().map_or(0, csv::Position::line);
        let (mut id, mut body) = (String::new(), Body::new());
        for (column, cell) in header.iter().zip(&record) {
            if let Some(field) = schema.field(column) {
                let value = value(field, cell).ok_or_else(|| format!("line {line}: {column} is not valid JSON"))?;
                body.insert(column.to_owned(), value);
            } else {
                cell.trim().clone_into(&mut id);
            }
        }
        if !ids.insert(id.clone()) {
            return Err(format!("line {line}: {id:?} is in the file twice"));
        }
        rows.push(Row { line, id, body });
    }
    Ok(rows)
}

fn value(field: &Field, cell: &str) -> Option<Value> {
    match field.ty {
        _ if cell.is_empty() => Some(Value::Null),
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
