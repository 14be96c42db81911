use std::io::{Cursor, Write};

use rand::prelude::*;

use super::*;
use crate::fuzzing::fuzz;

const HEADER: [&str; 3] = ["user", "name", "password"];

fn read(bytes: &[u8]) -> Result<Vec<Vec<String>>, String> {
    let sheet = input::decode(bytes.to_vec(), None).and_then(|(content, _)| Sheet::read(&content, &HEADER));
    let sheet = sheet.map_err(|error| error.to_string())?;
    let row = |row: &Cells| {
        row.defect.clone().map_or(Ok(()), Err)?;
        let cell = |name| Ok(row.get(sheet.column(name).ok_or("no column")?, name)?.to_owned());
        HEADER.into_iter().map(cell).collect()
    };
    sheet.rows.iter().map(row).collect()
}

fn table(random: &mut StdRng) -> Vec<Vec<String>> {
    let pieces = [
        "a", "öl", " ", ",", ";", "\t", "|", "\"", "'", "=", "+", "-", "@", "#", "1", ".0",
    ];
    let mut cell = || {
        (0..random.random_range(0..5))
            .map(|_| *pieces.choose(random).unwrap())
            .collect::<String>()
    };
    (0..4).map(|n| vec![format!("u{n}"), cell(), cell()]).collect()
}

#[test]
fn a_table_reads_the_same_however_it_is_saved() {
    for seed in 0..500 {
        let random = &mut StdRng::seed_from_u64(seed);
        let rows = table(random);
        let separator = [",", ";", "\t", "|", ", ", " ; "].choose(random).unwrap();
        let title = ["", "sep=;\n", "User\n\nOffice; 2nd floor, \"east\n"]
            .choose(random)
            .unwrap();
        let mut text = format!("{title}{}\n", ["User", "NAME", "password", "E-mail"].join(separator));
        for row in &rows {
            text.extend(
                row.iter()
                    .map(|cell| format!("\"{}\"{separator}", cell.replace('"', "\"\""))),
            );
            text += &format!("x\n{}\n", separator.repeat(random.random_range(0..4)));
        }
        let text = text.replace('\n', ["\n", "\r\n", "\r"].choose(random).unwrap());
        let bytes: Vec<u8> = match seed % 5 {
            0 => text.clone().into(),
            1 => format!("\u{feff}{text}").into(),
            2 => encoding_rs::WINDOWS_1252.encode(&text).0.into(),
            3 => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            _ => format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect(),
        };
        assert_eq!(read(&bytes), Ok(rows), "seed {seed}: {text:?}");
    }
}

#[test]
fn written_cells_are_no_formulas_and_read_back_unchanged() {
    for seed in 0..500 {
        let rows = table(&mut StdRng::seed_from_u64(seed));
        let cells = read(write(&HEADER, rows.iter().cloned()).unwrap().as_bytes())
            .unwrap()
            .concat();
        assert!(
            !cells.iter().any(|cell| cell.trim().starts_with(['=', '+', '-', '@'])),
            "{cells:?}"
        );
        assert_eq!(
            cells.iter().map(|cell| unescape(cell)).collect::<Vec<_>>(),
            rows.concat()
        );
    }
}

#[test]
fn input_beyond_a_limit_is_refused_without_being_quoted() {
    let long = "x".repeat(input::MAX_LINE + 1);
    for text in [
        format!("user\n{long}"),
        format!("[\n{{\"user\":\"{long}\"}}]"),
        format!("user\na{}", ",".repeat(MAX_COLUMNS)),
        format!("user\n{}", "a\n".repeat(MAX_ROWS + 1)),
    ] {
        let error = read(text.as_bytes()).unwrap_err();
        assert!(error.contains("limit") && error.len() < 200, "{error}");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(input::MAX_BYTES + 1).unwrap();
    assert_eq!(input::read(file.path()).unwrap_err().to_string(), input::TOO_LARGE);
}

#[test]
fn the_header_is_found_within_50_rows() {
    let is_found = |titles| {
        read(format!("{}user,name,password\na,b,c\n", "title\n\n".repeat(titles)).as_bytes())
            .is_ok_and(|rows| rows == [["a", "b", "c"]])
    };
    assert_eq!([49, 50].map(is_found), [true, false]);
}

/// Cells with `s="1"` are formatted as dates.
pub(crate) fn workbook(worksheet: &[u8]) -> Vec<u8> {
    let link = |kind: &str, target: &str| {
        let kind = format!("http://schemas.openxmlformats.org/officeDocument/2006/relationships/{kind}");
        format!(r#"<Relationships><Relationship Id="a" Type="{kind}" Target="{target}"/></Relationships>"#)
    };
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let stored = zip::write::SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    for (name, content) in [
        ("_rels/.rels", link("officeDocument", "xl/workbook.xml").as_bytes()),
        (
            "xl/_rels/workbook.xml.rels",
            link("worksheet", "worksheets/1.xml").as_bytes(),
        ),
        (
            "xl/workbook.xml",
            br#"<workbook><sheets><sheet name="A" r:id="a"/></sheets></workbook>"#,
        ),
        (
            "xl/sharedStrings.xml",
            b"<sst><si><t>User</t></si><si><t>Name</t></si><si><t>Password</t></si></sst>",
        ),
        (
            "xl/styles.xml",
            br#"<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs></styleSheet>"#,
        ),
        ("xl/worksheets/1.xml", worksheet),
    ] {
        zip.start_file(name, stored).unwrap();
        zip.write_all(content).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

const WORKSHEET: &str = r#"<worksheet><sheetData><row r="1"><c r="A1" t="str"><v>Title</v></c></row>
<row r="3"><c r="B3" t="s"><v>0</v></c><c r="C3" t="s"><v>1</v></c><c r="D3" t="s"><v>2</v></c></row>
<row r="900000"><c r="B900000"><v>4.42079460113E+11</v></c><c r="D900000" t="str"><v>pw</v></c></row>
</sheetData></worksheet>"#;

#[test]
fn a_workbook_keeps_whole_numbers_and_refuses_rounded_ones() {
    assert_eq!(
        read(&workbook(WORKSHEET.as_bytes())).unwrap(),
        [["442079460113", "", "pw"]]
    );
    let rounded = read(&workbook(WORKSHEET.replace("E+11", "E+17").as_bytes()));
    assert!(rounded.unwrap_err().contains("rounded"));
}

mod fuzz {
    use super::*;

    #[test]
    fn damaged_workbooks_are_read_or_refused() {
        let words = ["999999999", "ZZZZ", "<c>", "\""];
        fuzz("worksheet", &[WORKSHEET.into()], &words, |xml| {
            read(&workbook(xml)).is_ok()
        });
        fuzz("workbook", &[workbook(WORKSHEET.as_bytes())], &[], |bytes| {
            read(bytes).is_ok()
        });
    }
}
