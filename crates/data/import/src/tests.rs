//! Files as people save them, and what is read from each.

use std::io::Write;

use crate::{DateOrder, DecimalMark, Header, Kind, Options, Plan, Source, TableColumn};

const CLEAN: &str = "no,guest,paid,arrived\n7,Åse Brønn,1250.75,2025-02-17\n8,\"Roy, Amélie\",-3.50,2025-03-04\n";
const READ: &str = "no bigint|guest text|paid numeric|arrived date\n\
    7|Åse Brønn|1250.75|2025-02-17\n8|Roy, Amélie|-3.50|2025-03-04";

pub fn with_source<T>(bytes: &[u8], read: impl FnOnce(&Source) -> T) -> T {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    read(&Source::new(file.path().to_owned()))
}

/// The columns and the rows, or the first problem.
fn read_with(bytes: &[u8], options: &Options, table: Option<&[TableColumn]>) -> String {
    let read = |source: &Source| -> Result<String, Box<dyn std::error::Error>> {
        let plan = Plan::of(source, options, table)?;
        let columns: Vec<_> = plan.columns.iter().map(|it| format!("{} {}", it.name, it.sql_type)).collect();
        let (mut lines, mut rows) = (vec![columns.join("|")], plan.rows()?);
        while let Some(row) = rows.next_row()? {
            lines.push(row?.values.iter().map(|it| it.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|"));
        }
        Ok(lines.join("\n"))
    };
    with_source(bytes, read).unwrap_or_else(|error| error.to_string())
}

pub fn read(bytes: impl AsRef<[u8]>) -> String {
    read_with(bytes.as_ref(), &Options::default(), None)
}

#[test]
fn spellings_of_one_file_give_the_same_rows() {
    let german = "No;Guest ;Paid;Arrived;\r\n7;Åse Brønn;1.250,75;17.02.2025;\r\n;;;;\r\n8;Roy, Amélie;−3,50;4.3.2025;";
    for text in [
        CLEAN,
        german,
        &format!("sep=;\n{german}"),
        &format!("\u{feff}{}", CLEAN.replace('\n', "\r")),
        &format!("Guests of 2025\n\nExported:,today\nWho,,Stay,\n{CLEAN}  \n"),
        "no\tguest\tpaid\tarrived\n7\tÅse Brønn\t1\u{a0}250,75\t17 Feb 2025\n8\tRoy, Amélie\t3,50-\tMarch 4, 2025\n",
        "no, guest, paid, arrived\n7, Åse Brønn , \"1,250.75\", 2/17/2025\n8, \"Roy, Amélie\" , (3.50), 3/4/2025\n",
        "{\"no\":7,\"guest\":\"Åse Brønn\",\"paid\":1250.75,\"arrived\":\"2025-02-17\"}\n\n\
         {\"guest\":\"Roy, Amélie\",\"no\":8,\"paid\":-3.50,\"arrived\":\"2025-03-04\"}",
    ] {
        assert_eq!(read(text), READ, "{text}");
    }
}

#[test]
fn encodings_and_compression_are_found() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(CLEAN.as_bytes()).unwrap();
    let gzip = gzip.finish().unwrap();
    assert!(!read(&gzip[..gzip.len() - 9]).contains("bigint"), "a truncated file is an error");
    for bytes in [
        gzip,
        zstd::encode_all(CLEAN.as_bytes(), 1).unwrap(),
        encoding_rs::WINDOWS_1252.encode(CLEAN).0.into_owned(),
        format!("\u{feff}{CLEAN}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        CLEAN.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ] {
        assert_eq!(read(&bytes), READ);
    }
    let cyrillic = encoding_rs::WINDOWS_1251.encode("city\nКазань\n").0;
    assert!(read(&cyrillic).starts_with("line 2 is not valid UTF-8"));
    let options = Options { encoding: Some("cp1251".into()), ..Options::default() };
    assert_eq!(read_with(&cyrillic, &options, None), "city text\nКазань");
}

#[test]
fn an_ambiguous_file_names_the_flag_that_decides() {
    let none = Options::default;
    for (text, flag, options, expected) in [
        ("a;b\nx;1.250\n", "--decimal-mark", Options { decimal_mark: Some(DecimalMark::Comma), ..none() }, "x|1250"),
        (
            "a\n03/04/2025\n",
            "--date-order",
            Options { date_order: Some(DateOrder::MonthFirst), ..none() },
            "2025-03-04",
        ),
        ("a,b;c\nx,y;z\n", "--separator", Options { separator: Some(';'), ..none() }, "x,y|z"),
        ("x,1\ny,2\n", "--no-header", Options { header: Header::Absent, ..none() }, "x|1\ny|2"),
        ("land,2024\nx,1\n", "--header", Options { header: Header::OnLine(1), ..none() }, "x|1"),
        ("a\n192.168.100.200\n", "--text", Options { text_columns: vec!["A".into()], ..none() }, "192.168.100.200"),
    ] {
        assert!(read(text).contains(flag), "{text}: {}", read(text));
        assert_eq!(read_with(text.as_bytes(), &options, None).split_once('\n').unwrap().1, expected);
    }
}

#[test]
fn a_bad_row_is_named() {
    for (row, problem) in [
        ("9,Bo,n/a,2025-01-01", "line 4, column paid: \"n/a\" is not a number like 1234.5"),
        ("9,Bo,1,2025-02-30", "line 4, column arrived: \"2025-02-30\" is not a date like"),
        ("9,Bo", "line 4: expected 4 fields, found 2"),
        ("9,\"Bo\"b,1,2025-01-01", "line 4: field 2 continues after its closing quote"),
        ("9,\"Bo,1,2025-01-01", "a quote on line 4 is not closed"),
        (",Total,1247.25,", "line 4: it looks like a row of totals"),
    ] {
        assert!(read(format!("{CLEAN}{row}\n")).starts_with(problem), "{}", read(format!("{CLEAN}{row}\n")));
    }
}

#[test]
fn text_stays_as_it_is_written() {
    let text = "zip,phone,note\n01067,+4930123,\" two\r\n\"\"lines\"\" \"\n10115,+4930124,\"\"\n20095,+4930125,\n";
    let rows = "01067|+4930123| two\r\n\"lines\" \n10115|+4930124|\n20095|+4930125|NULL";
    assert_eq!(read(text), format!("zip text|phone text|note text\n{rows}"));
}

#[test]
fn columns_of_a_table_are_matched_by_name() {
    let column = |name: &str, kind| TableColumn { name: name.into(), kind, has_default: false, is_generated: false };
    let table = [column("id", Kind::Integer), column("Tag list", Kind::Array)];
    let read = |text: &str| read_with(text.as_bytes(), &Options::default(), Some(&table));
    assert_eq!(read("TAG_LIST,extra,ID\n{a},x,12.0\n"), "Tag list text[]|id bigint\n{a}|12");
    assert_eq!(read("{\"id\":1,\"tag list\":[\"a\\\"\",null]}"), "id bigint|Tag list text[]\n1|{\"a\\\"\",NULL}");
    assert!(read("id,tags\n1,{a}\n").starts_with("the table has no column \"tags\""));
}

#[test]
fn a_field_without_a_column_is_reported() {
    let table = [TableColumn { name: "id".into(), kind: Kind::Integer, has_default: false, is_generated: false }];
    let options = Options { header: Header::Absent, ..Options::default() };
    assert!(read_with(b"1,a\n2,b\n", &options, Some(&table)).starts_with("field 2 has values"));
    assert_eq!(read_with(b"1,\n2,\n", &options, Some(&table)), "id bigint\n1\n2");
    let plan = with_source(b",id\na,1\n", |source| Plan::of(source, &Options::default(), Some(&table)).unwrap());
    assert_eq!(plan.notes, ["left out field 1, which has no name in the header"]);
}

#[test]
fn money_is_read_with_the_decimal_mark_of_the_file() {
    let column = |name: &str, kind| TableColumn { name: name.into(), kind, has_default: false, is_generated: false };
    let table = [column("id", Kind::Integer), column("paid", Kind::Money)];
    let read = |text: &str| read_with(text.as_bytes(), &Options::default(), Some(&table));
    assert_eq!(read("id;paid\n1;1,50\n"), "id bigint|paid money\n1|1.50");
    assert_eq!(read("id,paid\n1,\"-$1,250.75\"\n"), "id bigint|paid money\n1|-$1,250.75");
}
