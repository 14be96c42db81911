//! An array of JSON objects, or one object per line, as a table. Objects are parsed one by one to keep their lines.

use std::collections::HashMap;

use serde_json::{Deserializer, Value};

use super::input::{MAX_LINE, too_long};
use super::{Cells, Sheet, Unreadable};

pub(super) fn read(text: &str) -> Result<Sheet, Unreadable> {
    let mut sheet = Sheet {
        json: true,
        header_line: 1,
        ..Sheet::default()
    };
    let mut columns = HashMap::new();
    let (mut rest, end) = text
        .trim_start()
        .strip_prefix('[')
        .map_or((text, ""), |rest| (rest, "]"));
    let (mut line, mut counted, mut last) = (1, 0, 0);
    loop {
        rest = rest.trim_start();
        let offset = text.len() - rest.len();
        line += text[counted..offset].matches('\n').count() as u64;
        counted = offset;
        if rest
            .strip_prefix(end)
            .is_some_and(|after| after.trim_start().is_empty())
        {
            return Ok(sheet);
        }
        let mut values = Deserializer::from_str(&rest[..rest.floor_char_boundary(MAX_LINE)]).into_iter();
        let object = match values.next() {
            Some(Ok(Value::Object(object))) => object,
            Some(Err(error)) if error.is_eof() && rest.len() > MAX_LINE => return Err(too_long(line)),
            _ => return Err(Unreadable::new(line, "expected a complete, valid JSON object")),
        };
        rest = rest[values.byte_offset()..].trim_start();
        rest = rest.strip_prefix(',').unwrap_or(rest);
        let mut cells = Vec::new();
        for (name, value) in object {
            let at = *columns.entry(name).or_insert_with_key(|name: &String| {
                sheet.header.push(name.clone());
                sheet.header.len() - 1
            });
            cells.resize(sheet.header.len(), String::new());
            cells[at] = match value {
                Value::Null => String::new(),
                Value::String(text) => text,
                value => value.to_string(),
            };
        }
        if cells.len() > super::MAX_COLUMNS {
            return Err(super::too_large(line));
        }
        // A line identifies an entry, so the objects of one line are numbered onward.
        last = line.max(last + 1);
        sheet.push(Cells::new(last, cells.into()))?;
    }
}
