//! Excel workbooks. Cells are streamed: a dense range would allocate up to the most distant cell.

use std::io::{self, Cursor, Read};

use calamine::{DataRef, Reader, SheetType, Xlsx};

use super::input::{MAX_BYTES, MAX_LINE, TOO_LARGE, too_long};
use super::{Cells, HEADER_WITHIN, MAX_COLUMNS, Sheet, UNREADABLE, Unreadable, best, rank, too_large};

const MAX_UNPACKED: u64 = 4 * MAX_BYTES;
const NUMERIC: &str = "numeric cells are read without their format: check for lost leading zeros and + signs";

pub(super) fn read(bytes: &[u8], known: &[String]) -> Result<Sheet, Unreadable> {
    check_size(bytes)?;
    let mut book = Xlsx::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut tabs = book.sheets_metadata().to_vec();
    tabs.retain(|tab| tab.typ == SheetType::WorkSheet);
    let (mut found, mut found_rank, mut found_name) = (Sheet::default(), 0, "");
    for tab in &tabs {
        let all = rows(&mut book, &tab.name)?;
        let ranks = all.rows.iter().take(HEADER_WITHIN).map(|row| rank(&row.values, known));
        let Some((at, rank)) = best(ranks.enumerate().map(|(at, rank)| (rank, (at, rank)))) else {
            continue;
        };
        if rank == 2 && found_rank == 2 {
            let why = format!(
                "the sheets {found_name:?} and {:?} both have a header: save each separately",
                tab.name
            );
            return Err(Unreadable::new(all.rows[at].line, why));
        }
        if rank > found_rank {
            (found, found_rank, found_name) = (Sheet::below(&all.rows[at], at), rank, tab.name.as_str());
            found.notes.extend(all.notes);
            all.rows.into_iter().skip(at + 1).try_for_each(|row| found.push(row))?;
        }
    }
    let width = found
        .rows
        .iter()
        .map(|row| row.values.len())
        .fold(found.header.len(), usize::max);
    found.header.resize(width, String::new());
    if tabs.len() > 1 {
        found.notes.push(format!("only the sheet {found_name:?} was read"));
    }
    Ok(found)
}

pub(super) fn lines(bytes: &[u8]) -> Result<Vec<(u64, Vec<String>)>, Unreadable> {
    check_size(bytes)?;
    let mut book = Xlsx::new(Cursor::new(bytes)).map_err(damaged)?;
    let first = book
        .sheets_metadata()
        .iter()
        .find(|tab| tab.typ == SheetType::WorkSheet);
    let name = first.ok_or_else(|| damaged(()))?.name.clone();
    let cells = |row: &Cells| {
        row.values
            .iter()
            .map(|cell| cell.trim().replace(UNREADABLE, "?"))
            .collect()
    };
    Ok(rows(&mut book, &name)?
        .rows
        .iter()
        .map(|row| (row.line, cells(row)))
        .collect())
}

/// The libraries' messages can quote cells.
fn damaged<E>(_: E) -> Unreadable {
    Unreadable::new(1, "this is not a readable .xlsx workbook: save it as .xlsx or CSV")
}

/// Also verifies the declared sizes, because calamine loads all shared strings into memory.
fn check_size(bytes: &[u8]) -> Result<(), Unreadable> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut left = MAX_UNPACKED;
    for index in 0..archive.len() {
        let part = archive.by_index(index).map_err(damaged)?;
        let size = part.size();
        let exceeded = || Unreadable::new(1, "the workbook unpacks to more than the limit of 512 MiB");
        left = left.checked_sub(size).ok_or_else(exceeded)?;
        if io::copy(&mut part.take(size + 1), &mut io::sink()).map_err(damaged)? != size {
            return Err(damaged(size));
        }
    }
    Ok(())
}

/// All rows of a worksheet, without a header.
fn rows(book: &mut Xlsx<Cursor<&[u8]>>, name: &str) -> Result<Sheet, Unreadable> {
    let mut reader = book.worksheet_cells_reader(name).map_err(damaged)?;
    let (mut all, mut row, mut size) = (Sheet::default(), Cells::default(), 0);
    while let Some(cell) = reader.next_cell().map_err(damaged)? {
        let (line, column) = (u64::from(cell.get_position().0) + 1, cell.get_position().1 as usize);
        let text = match cell.get_value() {
            DataRef::Empty => continue,
            DataRef::String(text) => text.clone(),
            DataRef::SharedString(text) => (*text).to_owned(),
            DataRef::Bool(flag) => flag.to_string(),
            DataRef::Int(number) => number.to_string(),
            // Excel keeps 15 digits.
            DataRef::Float(number) if number.fract() == 0.0 && number.abs() < 1e15 => {
                all.notes.resize_with(1, || NUMERIC.to_owned());
                number.to_string()
            }
            DataRef::DateTime(date) if date.is_datetime() && date.as_f64().fract() == 0.0 => {
                let (year, month, day, ..) = date.to_ymd_hms_milli();
                format!("{UNREADABLE}{year:04}-{month:02}-{day:02}")
            }
            _ => UNREADABLE.to_owned(),
        };
        if line != row.line {
            all.push(std::mem::take(&mut row))?;
            row.line = line;
        }
        size += text.len() as u64;
        if text.len() > MAX_LINE {
            return Err(too_long(line));
        } else if size > MAX_BYTES {
            return Err(Unreadable::new(line, format!("the text is {TOO_LARGE}")));
        } else if column >= MAX_COLUMNS {
            return Err(too_large(line));
        }
        let gap = column.checked_sub(row.values.len()).ok_or_else(|| damaged(column))?;
        row.values.extend(std::iter::repeat_n("", gap));
        row.values.push_field(&text);
    }
    all.push(row)?;
    Ok(all)
}
