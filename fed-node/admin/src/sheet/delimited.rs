//! CSV with any usual separator. The header decides which one it is, and whether blanks belong to it.

use super::{MAX_ROWS, unescape};
use std::borrow::Cow;

use csv::{ReaderBuilder, StringRecord};

use super::{Cells, HEADER_WITHIN, MAX_COLUMNS, Sheet, UNCLOSED, Unreadable, best, is_error, key, rank, too_large};

const SEPARATORS: [u8; 4] = *b",;\t|";

pub(super) fn read(text: &str, known: &[String]) -> Result<Sheet, Unreadable> {
    let Some((titles, start, separator)) = find_header(text, known) else {
        return Ok(Sheet::default());
    };
    let mut line = 1 + text[..start].matches('\n').count() as u64;
    let text = &text[start..];
    let names: Vec<&str> = text
        .lines()
        .next()
        .unwrap_or_default()
        .split(char::from(separator))
        .collect();
    let padded: Vec<bool> = names.iter().map(|name| name.trim() != *name).collect();
    // An id cannot begin with `#`, but a number or a name can.
    let comments = ["user", "id", "extension", "number", "mode"].contains(&key(names[0]).trim_matches('"'));
    let failed = |row: &str| comments && row.split(char::from(separator)).next().is_some_and(is_error);
    if let Some(at) = text.lines().position(failed) {
        let why = "the first cell holds a spreadsheet error: enter its value as text";
        return Err(Unreadable::new(line + at as u64, why));
    }
    let text = match padded.contains(&true) {
        true => Cow::Owned(text.lines().map(|line| tighten(line, separator.into())).collect()),
        false => Cow::Borrowed(text),
    };
    let mut reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .comment(comments.then_some(b'#'))
        .from_reader(text.as_bytes());
    let (mut sheet, mut record, mut from) = (Sheet::default(), StringRecord::new(), 0);
    while reader
        .read_record(&mut record)
        .map_err(|_| Unreadable::new(line, "cannot be read as CSV"))?
    {
        let to = usize::try_from(reader.position().byte()).unwrap_or(usize::MAX);
        let mut raw = text.get(from..to).unwrap_or_default();
        while raw.starts_with(['\n', '\r']) || (comments && raw.starts_with('#')) {
            raw = raw.split_once('\n').map_or("", |(_, rest)| rest);
            line += 1;
        }
        if record.len() > MAX_COLUMNS {
            return Err(too_large(line));
        }
        let row = cells(line, &record, raw, &padded);
        match (from, &row.defect) {
            (0, Some(why)) => return Err(Unreadable::new(line, why)),
            (0, None) => sheet = Sheet::below(&row, titles),
            _ => sheet.push(row)?,
        }
        line += raw.matches('\n').count() as u64;
        from = to;
    }
    check_widths(&mut sheet);
    Ok(sheet)
}

/// Splits each line at its own first kind of separator, because lists are often pasted together.
pub(super) fn lines(text: &str) -> Result<Vec<(u64, Vec<String>)>, Unreadable> {
    let is_comment = |line: &str| {
        ["#", ";", "//"].iter().any(|mark| line.starts_with(mark)) && !line.starts_with("#,") && !line.starts_with("#;")
    };
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let (mut cells, mut is_quoted, mut separator) = (vec![String::new()], false, None);
        for c in line.chars() {
            let separates = !is_quoted
                && u8::try_from(c).is_ok_and(|c| SEPARATORS.contains(&c))
                && *separator.get_or_insert(c) == c;
            match (c, cells.last_mut()) {
                ('"', _) => is_quoted = !is_quoted,
                (_, Some(cell)) if !separates => cell.push(c),
                _ => cells.push(String::new()),
            }
        }
        if lines.len() == MAX_ROWS || cells.len() > MAX_COLUMNS {
            return Err(too_large(number));
        }
        // `;1001` has an empty first cell, and `; 1001` is a comment.
        let has_empty_first = line.starts_with(';') && !line[1..].starts_with(char::is_whitespace) && cells.len() > 2;
        if (has_empty_first || !is_comment(line.trim_start())) && cells.iter().any(|cell| !cell.trim().is_empty()) {
            lines.push((
                number,
                cells.iter().map(|cell| unescape(cell.trim()).to_owned()).collect(),
            ));
        }
    }
    Ok(lines)
}

/// The number of title lines, the header's offset and its separator.
fn find_header(text: &str, known: &[String]) -> Option<(usize, usize, u8)> {
    let lines = text.split_inclusive('\n').scan(0, |end, line| {
        *end += line.len();
        Some((*end - line.len(), line))
    });
    // A lone `#` is the name of a column of row numbers.
    let comment = |line: &str| matches!(line.as_bytes(), [b'#', next, ..] if !SEPARATORS.contains(next));
    let lines = lines.filter(|(_, line)| !line.trim().is_empty() && !comment(line));
    best(
        lines
            .take(HEADER_WITHIN)
            .enumerate()
            .flat_map(|(titles, (start, line))| {
                SEPARATORS.map(|separator| {
                    let names = line.split(char::from(separator)).map(|name| name.replace('"', ""));
                    (rank(&names.collect(), known), (titles, start, separator))
                })
            }),
    )
}

/// Removes the blanks between separators and quotes, which would make the quotes part of the value.
fn tighten(line: &str, separator: char) -> String {
    let mut parts: Vec<&str> = line.split('"').collect();
    let last = parts.len() - 1;
    for (at, outside) in parts.iter_mut().enumerate().step_by(2) {
        if at < last
            && outside
                .trim_end_matches(' ')
                .chars()
                .next_back()
                .is_none_or(|c| c == separator)
        {
            *outside = outside.trim_end_matches(' ');
        }
        if at > 0
            && outside
                .trim_start_matches(' ')
                .chars()
                .next()
                .is_none_or(|c| c == separator)
        {
            *outside = outside.trim_start_matches(' ');
        }
    }
    parts.join("\"") + "\n"
}

fn cells(line: u64, record: &StringRecord, raw: &str, padded_header: &[bool]) -> Cells {
    let mut row = Cells::new(line, StringRecord::with_capacity(raw.len(), record.len()));
    for (at, mut value) in record.iter().enumerate() {
        if value.trim().len() < value.len() && !raw.contains(&format!("\"{}\"", value.replace('"', "\"\""))) {
            if padded_header.get(at) == Some(&true) {
                value = value.trim();
            } else {
                row.padded.push(at);
            }
        }
        row.values.push_field(value);
    }
    if record.as_slice().contains('\n') && raw.matches('"').count() % 2 == 1 {
        row.defect = Some(UNCLOSED.to_owned());
    }
    row
}

/// A row of another width has lost or gained a separator, which shifts its values, unless all rows end alike.
fn check_widths(sheet: &mut Sheet) {
    let width = sheet.header.len();
    let named = sheet
        .header
        .iter()
        .rposition(|name| !name.is_empty())
        .map_or(0, |at| at + 1);
    let trailing = sheet
        .rows
        .iter()
        .all(|row| row.values.len() == sheet.rows[0].values.len() && row.values.iter().skip(named).all(str::is_empty));
    for row in &mut sheet.rows {
        let len = row.values.len();
        if len < named || (len > width && !(trailing && row.padded.is_empty())) {
            row.defect
                .get_or_insert_with(|| format!("{len} columns, the header has {width}"));
        }
    }
}
