//! Files as people save them, and what is read from each.

use std::io::Write;

use crate::{
    BaseType, DateOrder, DecimalMark, Header, Kind, Loss, Options, Percent, Plan, Quoting, Shape, Source, TableColumn,
    Treatment,
};

const CLEAN: &str = "no,guest,paid,arrived\n7,Åse Brønn,1250.75,2025-02-17\n8,\"Roy, Amélie\",-3.50,2025-03-04\n";
const READ: &str = "no bigint|guest text|paid numeric|arrived date\n\
    7|Åse Brønn|1250.75|2025-02-17\n8|Roy, Amélie|-3.50|2025-03-04";

pub fn with_source<T>(bytes: &[u8], read: impl FnOnce(&Source) -> T) -> T {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    read(&Source::new(file.path().to_owned()))
}

pub fn column(name: &str, kind: Kind) -> TableColumn {
    TableColumn {
        name: name.into(),
        kind,
        shape: kind.shape(),
        has_zone: false,
        sql_type: kind.sql_type().to_owned(),
        base: BaseType::default(),
        has_default: false,
        sequence: None,
        generation: None,
    }
}

fn notes(text: &str, table: Option<&[TableColumn]>) -> String {
    with_source(text.as_bytes(), |source| Plan::of(source, &Options::default(), table).unwrap().notes.join("\n"))
}

/// The columns and the rows, or the first problem.
pub fn read_with(bytes: &[u8], options: &Options, table: Option<&[TableColumn]>) -> String {
    with_source(bytes, |source| read_source(source, options, table))
}

pub fn read_source(source: &Source, options: &Options, table: Option<&[TableColumn]>) -> String {
    let read = || -> Result<String, Box<dyn std::error::Error>> {
        let plan = Plan::of(source, options, table)?;
        let columns: Vec<_> = plan.columns.iter().map(|it| format!("{} {}", it.name, it.sql_type)).collect();
        let (mut lines, mut rows) = (vec![columns.join("|")], plan.rows()?);
        while let Some(row) = rows.next_row()? {
            lines.push(row?.values.iter().map(|it| it.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|"));
        }
        Ok(lines.join("\n"))
    };
    read().unwrap_or_else(|error| error.to_string())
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
        "[\n  {\"no\": 7, \"guest\": \"Åse Brønn\",\n   \"paid\": 1250.75, \"arrived\": \"2025-02-17\"},\n  \
         {\"guest\":\"Roy, Amélie\",\"no\":8,\"paid\":-3.50,\"arrived\":\"2025-03-04\"}\n]\n",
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
        format!("\u{feff}{CLEAN}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ] {
        assert_eq!(read(&bytes), READ);
    }
    let cyrillic = encoding_rs::WINDOWS_1251.encode("city\nКазань\n").0;
    assert!(read(&cyrillic).contains("--encoding windows-1251"));
    let options = Options { encoding: Some("cp1251".into()), ..Options::default() };
    assert_eq!(read_with(&cyrillic, &options, None), "city text\nКазань");
    assert!(read(encoding_rs::WINDOWS_1250.encode("city\nWrocław\n").0).contains("--encoding"));
    for text in ["£5", "Müller Straße", "José Peña", "Hélène à Besançon", "São João do Pará", "Åsa Sjöström"]
        .into_iter()
        .chain(["Muñoz Logroño", "Hélène Genève Irène Sète", "Niccolò Forlì", "it’s “good”", "Camões", "Café £5"])
    {
        assert_eq!(read(encoding_rs::WINDOWS_1252.encode(&format!("a\n{text}\n")).0), format!("a text\n{text}"));
    }
}

#[test]
fn text_that_fits_another_code_page_needs_a_flag() {
    use encoding_rs::{WINDOWS_1250, WINDOWS_1252, WINDOWS_1254, WINDOWS_1257};
    for (encoding, texts) in [
        (
            WINDOWS_1250,
            &["Dvořák", "Plzeň", "Třebíč", "Dvořák z Plzně", "Němec a Müller", "Gdańsk", "Győr", "Bucureşti"][..],
        ),
        (WINDOWS_1254, &["Yılmaz", "Iğdır", "Şişli", "İzmir"]),
        (WINDOWS_1257, &["Kėdainiai", "Šiauliai ir Panevėžys", "Rīga"]),
        (WINDOWS_1252, &["Hélène"]),
    ] {
        for text in texts {
            let bytes = encoding.encode(&format!("a\n{text}\n")).0.into_owned();
            assert!(read(&bytes).contains("--encoding windows-"), "{text}: {}", read(&bytes));
            let options = Options { encoding: Some(encoding.name().to_owned()), ..Options::default() };
            assert_eq!(read_with(&bytes, &options, None), format!("a text\n{text}"));
        }
    }
    // These are in the code pages of DOS and Mac OS.
    for bytes in [&b"M\x81ller"[..], b"J\x84ger K\x94ln", b"Mu\xa4oz", b"J\x8ager K\x9aln", b"Montr\x8eal"] {
        assert!(read([b"a\n", bytes, b"\n"].concat()).contains("--encoding"), "{bytes:?}");
    }
    let unmarked: Vec<u8> = CLEAN.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(read(&unmarked).ends_with("--encoding utf-16le"));
    assert_eq!(read_with(&unmarked, &Options { encoding: Some("utf-16le".into()), ..Options::default() }, None), READ);
}

#[test]
fn a_row_of_units_needs_a_flag() {
    let with = |units| Options { units: Some(units), ..Options::default() };
    for units in [",kg,EUR", "-,[kg],", "text,kg,EUR", ",-,-", ",%,1000 EUR", ",,$1000", ",kg,1000"] {
        let text = format!("name,weight,price\n{units}\nsaw,1.5,20\naxe,2,35\n");
        assert!(
            read(&text).starts_with("line 2: it looks like a row of units (choose with --units"),
            "{}",
            read(&text)
        );
        let rows = "name text|weight numeric|price bigint\nsaw|1.5|20\naxe|2|35";
        assert_eq!(read_with(text.as_bytes(), &with(Treatment::Skip), None), rows);
    }
    assert_eq!(read_with(b"size\nXL\n42\n", &with(Treatment::Load), None), "size text\nXL\n42");
    assert_eq!(read_with(b"a,b\nx,1\ny,2\n", &with(Treatment::Skip), None), "a text|b bigint\nx|1\ny|2");
    assert_eq!(read("a,b\nx,n/a\ny,2\n"), "a text|b text\nx|n/a\ny|2");
}

#[test]
fn several_rows_of_units_need_the_same_flag() {
    let with = |units| Options { units: Some(units), ..Options::default() };
    for units in
        [",kg,EUR\n,net,gross", "text,kg,EUR\nlabel,net,gross", ",kg,\n\n,,gross", ",kg,EUR\n,-,-\nitem,net,gross"]
    {
        for count in [1, 2, 30] {
            let text = format!("name,weight,price\n{units}\n{}", "saw,1.5,20\n".repeat(count));
            assert!(read(&text).starts_with("line 2: it looks like a row of units (choose with --units"), "{text}");
            let rows = format!("name text|weight numeric|price bigint{}", "\nsaw|1.5|20".repeat(count));
            assert_eq!(read_with(text.as_bytes(), &with(Treatment::Skip), None), rows);
        }
    }
    let text = b"weight,price\nkg,EUR\nnet,gross\n2,35\n";
    assert_eq!(read_with(text, &with(Treatment::Load), None), "weight text|price text\nkg|EUR\nnet|gross\n2|35");
    let notes = with_source(text, |source| Plan::of(source, &with(Treatment::Skip), None).unwrap().notes);
    assert_eq!(notes, ["skipped the units on lines 2 to 3"]);
    let text = b"name,weight\n,kg\nsaw,heavy\naxe,2\n";
    assert!(read(text).starts_with("line 2: it looks like a row of units"));
    assert_eq!(read_with(text, &with(Treatment::Skip), None), "name text|weight text\nsaw|heavy\naxe|2");
    assert!(read("code\nA\nB\nC\nD\nE\nF\n7\n").starts_with("code text\nA\n"));
    assert!(read("code\nA\nB\n7\n").starts_with("code text\nA\n"));
    assert!(read("name,size\nshirt,S\nshirt,M\nshoe,42\nboot,43\n").starts_with("name text|size text\nshirt|S\n"));
    assert!(read("year,people,growth\n,1000,%\n2020,5300,1.5\n2021,5400,3.1\n").contains("--units"));
}

#[test]
fn malformed_bytes_are_never_replaced() {
    let utf16 =
        |units: &[u16]| Vec::from_iter([0xfeff, 97, 10].iter().chain(units).flat_map(|unit| unit.to_le_bytes()));
    assert_eq!(read(utf16(&[0xfffd])), "a text\n\u{fffd}");
    for (bytes, problem) in [
        (&b"a\nJos\xe9\nJos\xc3\xa9\n"[..], "line 2 is not valid UTF-8"),
        (b"a\nJos\xc3\xa9\nJos\xc3", "line 3 is not valid UTF-8"),
        (b"[{\"a\":\"\xc3\xa9\"},\n{\"a\":\"\xe9\"}]", "line 2 is not valid UTF-8"),
        (&utf16(&[0xd800, 10]), "line 2 is not valid UTF-16LE"),
    ] {
        assert!(read(bytes).starts_with(problem), "{}", read(bytes));
    }
}

#[test]
fn an_ambiguous_file_names_the_flag_that_decides() {
    let none = Options::default;
    let comma = || Options { decimal_mark: Some(DecimalMark::Comma), ..none() };
    let text = |name: &str| Options { text_columns: vec![name.to_owned()], ..none() };
    let quoting = |style| Options { quoting: Some(style), ..none() };
    let totals = |treatment| Options { totals: Some(treatment), ..none() };
    let headers = |treatment| Options { repeated_headers: Some(treatment), ..none() };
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
        ("a\n1.000\n2.500\n750\n", "--decimal-mark", comma(), "1000\n2500\n750"),
        ("a\n1.250.000\n", "--text", Options { text_columns: vec!["A".into()], ..none() }, "1.250.000"),
        ("a,b\nx,1.250\ny,\"0,5\"\n", "--decimal-mark", comma(), "x|1250\ny|0.5"),
        ("a\n1.250\n2.500\n\"1.000,5\"\n", "--decimal-mark", comma(), "1250\n2500\n1000.5"),
        ("a;b\nx;1,250\ny;2,500\nz;0.5\n", "--text", text("b"), "x|1,250\ny|2,500\nz|0.5"),
        ("a,b\nx,\"1,2\"\n", "--text", text("b"), "x|1,2"),
        ("a\tb\nx\t1,2\ny\t3\n", "--decimal-mark", comma(), "x|1.2\ny|3"),
        ("a;b\n0.5;1,2\n", "--text", text("b"), "0.5|1,2"),
        ("price;lat\n1,50;52.520\n", "--text", text("lat"), "1.50|52.520"),
        ("tags,kg\n\"1,2\",1.250\n", "--text", text("tags"), "1,2|1.250"),
        ("a\n13/01/2025\n01/13/2025\n01/02/2025\n", "--date-order", text("a"), "13/01/2025\n01/13/2025\n01/02/2025"),
        ("name\nRoy, Al\nLi, Bo\n", "--header 1", Options { header: Header::OnLine(1), ..none() }, "Roy, Al\nLi, Bo"),
        ("a\tb\n1\t\"x\n2\t12\"\n", "--quoting", quoting(Quoting::None), "1|\"x\n2|12\""),
        ("a\tb\n1\t\"x\n2\t12\"\n", "--quoting", quoting(Quoting::Csv), "1|x\n2\t12"),
        ("a\tb\n\\N\t\\\\N\\t \n\\N\t\\N\n", "--quoting", quoting(Quoting::Backslash), "NULL|\\N\t \nNULL|NULL"),
        ("a\tb\nx\t\"Heroes\"\n", "--quoting", quoting(Quoting::None), "x|\"Heroes\""),
        ("b\n17.02.2025\n18.02.2025\n03/04/2025\n", "--date-order", text("b"), "17.02.2025\n18.02.2025\n03/04/2025"),
        ("a,b\nx,1\nSubtotal,1\ny,2\n", "--totals", totals(Treatment::Skip), "x|1\ny|2"),
        (
            "a;b\nx;1,5\nx;1\nx Total;2,5\ny;2\nTotal Oil;3\n",
            "--totals",
            totals(Treatment::Skip),
            "x|1.5\nx|1\ny|2\nTotal Oil|3",
        ),
        ("a,b\nx,1\n\u{feff}A,B\nz,2\n", "--repeated-headers", headers(Treatment::Skip), "x|1\nz|2"),
        ("a,b\nx,y\na,b\n", "--repeated-headers", headers(Treatment::Load), "x|y\na|b"),
        ("a,b\nx,1\nTotal,2\n", "--totals", Options { totals: Some(Treatment::Load), ..none() }, "x|1\nTotal|2"),
        (
            "a,b\nx,1\nTotal,1\nBy,Al\n\nPage 1\n",
            "--totals",
            Options { totals: Some(Treatment::Skip), ..none() },
            "x|1",
        ),
        ("a,b\nx,1\nTotal,1\nPage 1,\n", "--totals", Options { totals: Some(Treatment::Skip), ..none() }, "x|1"),
        ("\"a\",\"b\"\n7,1\n\"Sum\",1\n", "--totals", Options { totals: Some(Treatment::Skip), ..none() }, "7|1"),
    ] {
        assert!(read(text).contains(flag), "{text}: {}", read(text));
        assert_eq!(read_with(text.as_bytes(), &options, None).split_once('\n').unwrap().1, expected);
    }
}

#[test]
fn totals_are_found_by_their_sums() {
    let skip = Options { totals: Some(Treatment::Skip), ..Options::default() };
    for (rows, totals) in [
        ("a,b,c\nx,2024,10\ny,2024,20\n", "North Total,2024,30"),
        ("a,b,c\nx,10,2\ny,20,4\n", "Total sales,30,3"),
        ("a,b\nx,$10.00\ny,$20.00\n", "Total due,$30.00"),
        ("a;b\nx;10\ny;20\n", "Totaal;30"),
        ("a;b\nx;10\ny;25\nz;7\n", "Razem;42"),
        ("a,b\nx,10\ny,25\n", ",35"),
        ("a,b\nx,10\ny,25\n", ",35\n,17.5"),
        ("a,b\nx,10\ny,20\nz,31\n", "All,61\nAverage,20.33"),
        ("a,b\nx,10\ny,20\nz,31\n", "Total,61\nAverage,20.33"),
        ("a,b\nx,10\ny,20\nz,31\n", "Average,20.3"),
    ] {
        let text = format!("{rows}{totals}\n");
        assert!(read(&text).contains("--totals"), "{text}");
        assert_eq!(read_with(text.as_bytes(), &skip, None), read(rows));
    }
    assert!(read("a,b,c\nx,2024,10\ny,2024,25\n,2024,35\nz,2024,1\n").ends_with("z|2024|1"));
    let leading = "a,b,c\nAll regions,61,6\nx,10,1\ny,20,2\nz,31,3\n";
    assert!(read(leading).starts_with("line 2: it looks like a row of totals"), "{}", read(leading));
    for rows in
        ["x,10\nAverage,20\ny,3", "x,1\ny,2\n,3", "x,10\ny,20\nz,30", "x,10\ny,25\n,35\nz,1", "x,10\nTotal Oil,20"]
    {
        assert!(read(format!("a,b\n{rows}\n")).starts_with("a text|b bigint"), "{rows}");
    }
}

#[test]
fn a_bad_row_is_named() {
    let read = |text: String| read_with(text.as_bytes(), &Options { skips_bad_rows: true, ..Options::default() }, None);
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
    let table = [column("id", Kind::Integer), column("Tag list", Kind::Array)];
    let read = |text: &str| read_with(text.as_bytes(), &Options::default(), Some(&table));
    assert_eq!(read("TAG_LIST,extra,ID\n{a},,12.0\n"), "Tag list text[]|id bigint\n{a}|12");
    assert_eq!(read("{\"id\":1,\"tag list\":[\"a\\\"\",null]}"), "id bigint|Tag list text[]\n1|{\"a\\\"\",NULL}");
    assert!(read("id,tags\n1,{a}\n").starts_with("the table has no column for \"tags\""));
}

#[test]
fn a_field_without_a_column_is_reported() {
    let table = [column("id", Kind::Integer)];
    let options = Options { header: Header::Absent, ..Options::default() };
    assert!(read_with(b"1,a\n2,b\n", &options, Some(&table)).starts_with("field 2 has values"));
    assert_eq!(read_with(b"1,\n2,\n", &options, Some(&table)), "id bigint\n1\n2");
    let read = |text: &str, table: &[TableColumn]| read_with(text.as_bytes(), &Options::default(), Some(table));
    for (text, name) in [(",id\na,1\n", "column1"), ("id,iban\n1,DE02\n", "iban"), ("{\"id\":7,\"n\":1}", "n")] {
        assert!(read(text, &table).ends_with(&format!("--skip-column \"{name}\"")), "{}", read(text, &table));
        let options = Options { skipped_columns: vec![name.to_owned()], ..Options::default() };
        assert!(read_with(text.as_bytes(), &options, Some(&table)).starts_with("id bigint\n"));
    }
    assert_eq!(notes(",id\n0,7\n1,8\n", Some(&table)), "left out field 1, which only numbers the rows");
    let serial = TableColumn { has_default: true, sequence: Some("s".to_owned()), ..column("key", Kind::Integer) };
    assert!(read(",id\n0,7\n1,8\n", &[serial, table[0].clone()]).contains("the file has none for key"));
    assert!(read("{\"id\":1,\"id\":2}", &table).contains("repeats its key"));
}

#[test]
fn money_is_read_with_the_decimal_mark_of_the_file() {
    let table = [column("id", Kind::Integer), column("paid", Kind::Money)];
    let read = |text: &str| read_with(text.as_bytes(), &Options::default(), Some(&table));
    assert_eq!(read("id;paid\n1;1,50\n"), "id bigint|paid money\n1|1.50");
    assert_eq!(read("id,paid\n1,\"-$1,250.75\"\n"), "id bigint|paid money\n1|-1250.75");
    assert!(notes("id;paid\n1;$1,50\n", Some(&table)).contains("\"$1,50\" was read as 1.50"));
    assert!(read("id;paid\n1;1,50 €\n").contains("is not a number"));
    assert!(notes("id;paid\n1;$1,250\n", Some(&table)).contains("\"$1,250\" was read as 1250"));
}

#[test]
fn a_guess_names_its_column_and_an_example() {
    for (text, note) in [
        ("a;b\nx;1.250,75\n", "column b: \"1.250,75\" was read as 1250.75"),
        ("a;b\n1.000,5;52.520\n", "column b: \"52.520\" was read as 52520"),
        ("a,b\n0.5,\"101,102\"\n", "column b: \"101,102\" was read as 101102"),
        ("a,b\nx,\"1,05\"\n", "column b: \"1,05\" was read as 1.05"),
        ("a\tb\nx\t1.250\n", "column b: \"1.250\" was read as 1.250"),
        ("a,b\n17/02/2025,03/04/2025\n", "column b: \"03/04/2025\" was read as 2025-04-03"),
        ("b\n01/02/2025\n03/04/2025\n01/13/2025\n", "column b: \"01/02/2025\" was read as 2025-01-02"),
        ("b\n02.03.2025\n", "column b: \"02.03.2025\" was read as 2025-03-02"),
        ("b\n14.2.2020\n", "column b: \"14.2.2020\" was read as 2020-02-14"),
        ("a,b\nx,\"2001,3,4\"\n", "column b: \"2001,3,4\" was read as 2001-03-04"),
        ("b\n4711-1-2\n", "column b: \"4711-1-2\" was read as 4711-01-02"),
        ("b\n2025-01-01 10:00\n2025-01-01 10:00+02\n", "\"2025-01-01 10:00\" was read in the session's time zone"),
        ("b\n123-\n", "column b: \"123-\" was read as -123"),
        ("b\nNan\n", "column b: \"Nan\" was read as NaN"),
        ("a;b\nx;1.250,5\ny;inf\n", "column b: \"inf\" was read as Infinity"),
        ("b\n1\n2\nthree\n", "line 4, column b: \"three\" makes the column text"),
        ("a\tb\nx\tC:\\\\temp\n", "keeps its backslashes"),
        ("a,b\nx,\\N\n", "was not read as NULL"),
        ("b\n\"Rock\n12\"\n", "not as several rows"),
        ("a,b\n1,2\n,\n", "empty rows skipped: 1"),
        ("# Monday\n{\"a\":1}\n", "skipped comments"),
    ] {
        assert!(notes(text, None).contains(note), "{text}: {}", notes(text, None));
    }
    assert_eq!(notes(CLEAN, None), "");
}

#[test]
fn an_integer_with_a_point_needs_a_flag() {
    let read = |options| read_with(b"n\n1.000\n500\n", &options, Some(&[column("n", Kind::Integer)]));
    assert!(read(Options::default()).contains("--decimal-mark"));
    assert_eq!(read(Options { decimal_mark: Some(DecimalMark::Comma), ..Options::default() }), "n bigint\n1000\n500");
}

#[test]
fn a_new_table_keeps_every_value() {
    for (text, expected) in [
        ("a;b\n1,50;192.168.100.200\n", "a numeric|b text\n1.50|192.168.100.200"),
        ("at,xmin\n\"(1,2)\",1.250\n", "at text|xmin_2 numeric\n(1,2)|1.250"),
        ("\"a, b\",\"c, d\"\n\"Total\",1\n", "a_b text|c_d bigint\nTotal|1"),
        ("a\n-007\n-12\n", "a text\n-007\n-12"),
        ("a\n+49.301234567\n", "a text\n+49.301234567"),
        ("a\n1\n2\nthree\n", "a text\n1\n2\nthree"),
        ("Up ($),Up (%),n,n\n1,2,3,4\n", "Up ($) bigint|Up (%) bigint|n bigint|n_2 bigint\n1|2|3|4"),
        ("```json\n{\"a\": 1, \"b\": 2}\n```\n", "a bigint|b bigint\n1|2"),
        ("Monday\n{\"a\": 1}\n", "line 1: it is not a complete JSON object (at character 1): \"Monday\""),
    ] {
        assert_eq!(read(text), expected);
    }
}

#[test]
fn a_date_column_takes_every_spelling_that_has_one_reading() {
    let table = [column("at", Kind::TimestampTz)];
    let read = |value: &str, date_order| {
        let options = Options { date_order, ..Options::default() };
        read_with(format!("at\n{value}\n").as_bytes(), &options, Some(&table)).replace("at timestamptz\n", "")
    };
    for value in ["20250217", "2025-02-17 10:00 Europe/Berlin", "Mon, 17 Feb 2025 10:00:00 +0100", "10000-01-01"] {
        assert_eq!(read(value, None), value);
    }
    assert_eq!(read("17-FEB-25", None), "2025-02-17");
    for value in ["02.03.2025", "2/3/25"] {
        assert_eq!(read(value, Some(DateOrder::MonthFirst)), "2025-02-03");
    }
    for value in ["25-02-17", "02/03/2025 10:00 CET"] {
        assert!(read(value, None).contains("--date-order"), "{value}");
    }
    for value in ["today", "020325", "1739781201", "Mon 02/03/2025"] {
        assert!(read(value, None).contains("is not a date"), "{value}");
    }
}

#[test]
fn a_default_does_not_hide_a_misnamed_column() {
    let table = [column("id", Kind::Integer), TableColumn { has_default: true, ..column("quantity", Kind::Integer) }];
    assert!(read_with(b"id,qty\n1,5\n", &Options::default(), Some(&table)).contains("--skip-column"));
    let options = Options { skipped_columns: vec!["qty".to_owned()], ..Options::default() };
    assert_eq!(read_with(b"id,qty\n1,5\n", &options, Some(&table)), "id bigint\n1");
}

#[test]
fn an_exact_form_counts_only_while_its_value_is_unchanged() {
    let table = [column("v", Kind::Array)];
    let read = |line: &str| read_with(line.as_bytes(), &Options::default(), Some(&table));
    let line = |text| crate::json_line("{\"v\":[7]}", [(&table[0].shape, Some(text))].into_iter());
    assert_eq!(line("{7}"), "{\"v\":[7]}\n");
    assert_eq!(read(&line("[0:0]={7}")), "v text[]\n[0:0]={7}");
    assert_eq!(read(&line("[0:0]={7}").replacen('7', "8", 1)), "v text[]\n{8}");
}

#[test]
fn objects_become_rows_and_maps() {
    let shape = Shape::Composite(vec![("n".to_owned(), Shape::Scalar), ("map".to_owned(), Shape::Hstore)]);
    assert_eq!(shape.text_of(r#"{"map": {"k": null}, "n": 1}"#).unwrap(), r#"(1,"""k""=>NULL")"#);
    assert_eq!(shape.text_of(r#"{"unknown": 1}"#), None);
}

#[test]
fn any_two_written_texts_are_read_back() {
    let texts = ["", " ", "a", "Total", "x;y|z,", "\"", "\\N", "\\t", "x\ny\tz", "\r", "=1", "'=1", "{\"a\":1}", "1"];
    let values: Vec<Option<&str>> = texts.into_iter().map(Some).chain([None]).collect();
    let pairs = values.iter().flat_map(|a| values.iter().map(move |b| vec![*a, *b]));
    for row in pairs.chain(values.iter().map(|value| vec![*value])) {
        let names = &["a".to_owned(), "b".to_owned()][..row.len()];
        let table: Vec<_> = names.iter().map(|name| column(name, Kind::Text)).collect();
        for (separator, is_for_spreadsheet) in [(',', false), ('\t', false), (',', true)] {
            let writer = crate::DelimitedWriter { separator, is_for_spreadsheet };
            let marked = writer.header_for_null_rows(names).filter(|_| row.iter().all(Option::is_none));
            let file = marked.unwrap_or_else(|| writer.header(names)) + &writer.row(names, &row);
            let read = read_with(file.as_bytes(), &Options::default(), Some(&table));
            let expected = row.iter().map(|value| value.unwrap_or("NULL")).collect::<Vec<_>>().join("|");
            assert_eq!(read.split_once('\n').map(|it| it.1), Some(expected.as_str()), "{file:?}: {read}");
        }
    }
}

#[test]
fn a_written_header_is_not_taken_for_a_dump() {
    for name in ["CREATE TABLE statement", "PRAGMA foreign_keys"] {
        let header = crate::DelimitedWriter::CSV.header(&[name.to_owned()]);
        assert!(matches!(with_source(header.as_bytes(), Source::contents), Ok(crate::Contents::Text)), "{header}");
    }
}

#[test]
fn a_file_without_a_header_may_lack_the_generated_columns() {
    let generated = TableColumn { generation: Some("0".to_owned()), ..column("g", Kind::Integer) };
    let table = [generated, column("a", Kind::Integer), column("b", Kind::Integer)];
    let options = Options { header: Header::Absent, ..Options::default() };
    for file in ["1,2\n", "0,1,2\n"] {
        assert_eq!(read_with(file.as_bytes(), &options, Some(&table)), "a bigint|b bigint\n1|2");
    }
}

#[test]
fn a_script_is_never_taken_for_a_table() {
    let dialect = |text: &str| with_source(text.as_bytes(), Source::contents).map_err(|error| error.to_string());
    for start in
        ["/* A shop;\n of tools */", "# A shop\n\nset names utf8; USE shop;", "BEGIN;", "-- A\n/**/ SET a = 1;"]
    {
        assert!(dialect(&format!("{start}\ncreate table t (n int);")).unwrap_err().contains("--dialect"), "{start}");
        for (clause, system) in [("auto_increment", crate::Dialect::MySql), ("autoincrement", crate::Dialect::Sqlite)] {
            let script = format!("{start}\ncreate table t (n integer primary key {clause});");
            assert_eq!(dialect(&script), Ok(crate::Contents::Dump(system)), "{script}");
        }
    }
    for script in [
        "-- seed\nSET search_path = app;\nCREATE EXTENSION citext;\nCREATE TABLE a (id int);\n",
        "BEGIN; CREATE TYPE mood AS ENUM ('a', 'b');",
        "\\set ON_ERROR_STOP on\nupdate t\nset n = 1;\n",
        &format!("/*{}*/ CREATE TABLE a (id int);", " licence\n".repeat(9000)),
    ] {
        assert!(dialect(script).unwrap_err().contains("--dialect"), "{script}");
    }
    for table in [
        "Update time,sql\n1,\"BEGIN;\nDROP TABLE t;\n\"\n",
        "Set name;Year;\nA;1;\n",
        "Set name;Year\nA;1\n",
        "Use case,Create table\n",
        "# Guests\nname\n",
    ] {
        assert_eq!(dialect(table), Ok(crate::Contents::Text), "{table}");
    }
    let mut file = tempfile::Builder::new().suffix(".SQL").tempfile().unwrap();
    file.write_all(b"GRANT ALL ON t TO ann;\n").unwrap();
    assert!(Source::new(file.path().to_owned()).contents().is_err());
}

#[test]
fn a_number_of_json_can_mean_null() {
    let options = Options { nulls: vec!["-999".to_owned()], ..Options::default() };
    assert_eq!(read_with(b"{\"a\":-999}\n{\"a\":1}\n", &options, None), "a bigint\nNULL\n1");
}

#[test]
fn json_lines_refuse_the_flags_of_delimited_files() {
    let header = Options { header: Header::OnLine(2), ..Options::default() };
    for options in [header, Options { keeps_empty_rows: true, ..Options::default() }] {
        assert!(read_with(b"{\"a\":1}\n{\"a\":2}\n", &options, None).ends_with("does not apply to JSON Lines"));
    }
}

#[test]
fn a_typed_integer_is_a_date_only_if_it_has_one_reading() {
    let table = [column("at", Kind::Timestamp)];
    let plan = with_source(b"at\n2025-02-17\n", |source| Plan::of(source, &Options::default(), Some(&table)).unwrap());
    let convert = |text: &str| plan.columns[0].convert(crate::Cell::new(text.to_owned(), crate::Origin::Typed));
    assert!(convert("1739781201").unwrap_err().contains("is not a date"));
    assert_eq!(convert("20250217"), Ok(Some("20250217".to_owned())));
}

#[test]
fn a_carriage_return_does_not_end_a_row_of_mysql() {
    let options = Options { quoting: Some(Quoting::Backslash), ..Options::default() };
    let read = |text: &str| read_with(text.as_bytes(), &options, None);
    assert_eq!(read("a\tb\n1\tx\r\\\ny\r\n2\tz\rw\n"), "a bigint|b text\n1|x\r\ny\r\n2|z\rw");
    assert_eq!(read("a\tb\r\n1\tx\\\ny\r\n2\tz\rw\r\n"), "a bigint|b text\n1|x\ny\n2|z\rw");
    let plan = with_source(b"a\tb\n1\tx\r\n2\ty\n", |source| Plan::of(source, &options, None).unwrap());
    assert_eq!(plan.notes, ["line 2: its final carriage return was read as part of a value"]);
    assert_eq!(read("a\tb\r1\tx\r"), "a bigint|b text\n1|x");
    assert!(read("a\tb\n1\tx\r").contains("does not end with a line feed"));
}

#[test]
fn only_titles_are_skipped_above_the_names_of_a_table() {
    let table = [column("name", Kind::Text), column("city", Kind::Text)];
    let read = |text: &str| read_with(text.as_bytes(), &Options::default(), Some(&table));
    for above in ["x,a\ny,b\n", "name,town\na,1\n", "name\nal\nbo\n"] {
        let problem = read(&format!("{above}name,city\ncy,x\ndi,y\n"));
        assert!(problem.contains("line 1 may be a row or another header"), "{problem}");
    }
    for above in ["Guests\nof 2025\n\n", "Name:\nGuests\n", "City,\n"] {
        assert_eq!(read(&format!("{above}name,city\ncy,x\n")), "name text|city text\ncy|x");
    }
}

#[test]
fn a_value_is_rounded_or_truncated_only_if_that_is_accepted() {
    let numeric = |scale: i32| Some(((9 << 16) | (scale & 0x7ff)) + 4);
    let (day, long_name) = (Some(0x8_ffff), "n".repeat(64));
    for (name, modifier, value, loss) in [
        ("timestamptz", None, "17.02.2025 10:00:00.1234567Z", Some(Loss::Rounding)),
        ("timestamptz", None, "2025-02-17 10:00:00.123456000+01", None),
        ("timestamp", Some(0), "2025-02-17 10:00:00.5", Some(Loss::Rounding)),
        ("timestamp", None, "2025-02-17 10:00-05:00", Some(Loss::Truncation)),
        ("timestamp", None, "2025-02-17 10:00 Europe/Berlin", Some(Loss::Truncation)),
        ("timestamp", None, "Mon Feb 17 10:00:00 +0000 2025", None),
        ("date", None, "2025-02-17 00:01", Some(Loss::Truncation)),
        ("date", None, "2/17/2025 12:00:00 AM", None),
        ("numeric", numeric(2), "1.5e-2", Some(Loss::Rounding)),
        ("numeric", numeric(2), "1.25750E2", None),
        ("numeric", numeric(-2), "1250", Some(Loss::Rounding)),
        ("numeric", numeric(-2), "1200", None),
        ("money", None, "0.125", Some(Loss::Rounding)),
        ("float4", None, "123456789", Some(Loss::Rounding)),
        ("float4", None, "19.99", None),
        ("float4", None, "0.10000000149011612", None),
        ("float8", None, "9007199254740993", Some(Loss::Rounding)),
        ("time", None, "2025-02-17 10:00", Some(Loss::Truncation)),
        ("time", None, "10:00+02", Some(Loss::Truncation)),
        ("time", Some(0), "10:00:00.5", Some(Loss::Rounding)),
        ("time", None, "10:00:00.5 PM", None),
        ("interval", day, "1 day 3 hours", Some(Loss::Truncation)),
        ("interval", day, "1.5 days", Some(Loss::Truncation)),
        ("interval", day, "P1DT5M", Some(Loss::Truncation)),
        ("interval", day, "2 mons 1 day 00:00:00", None),
        ("name", None, long_name.as_str(), Some(Loss::Truncation)),
    ] {
        let base = BaseType { name: name.to_owned(), modifier, parts: None };
        let (file, table) = (format!("v\n{value}\n"), [TableColumn { base, ..column("v", Kind::of_type(name)) }]);
        let read = |accepted| read_with(file.as_bytes(), &Options { accepted, ..Options::default() }, Some(&table));
        assert!(read(Vec::from_iter(loss)).starts_with("v "), "{value}: {}", read(Vec::from_iter(loss)));
        assert!(loss.is_none_or(|loss| read(Vec::new()).contains(loss.name())), "{value}");
    }
}

#[test]
fn narrow_rows_above_a_wider_line_are_not_taken_for_titles() {
    let table = ["k", "l", "m", "n", "o"].map(|name| column(name, Kind::Text));
    let below = format!("k,l,m,n,o\n{}", "1,q,r,s,t\n".repeat(20));
    let (phrases, separate) = ("Al Roy\n".repeat(5), "x,y\n".repeat(11) + "\n");
    for table in [None, Some(table.as_slice())] {
        let read = |above: &str| read_with(format!("{above}{below}").as_bytes(), &Options::default(), table);
        for above in ["name\nal\nbo\n", "a,b\nx,y\n", "a,b,,,\nx,y,,,\n", phrases.as_str(), separate.as_str()] {
            assert!(read(above).contains("the lines from 1 on may be rows"), "{above}: {}", read(above));
        }
        for above in [
            "Guests\nWho,,Stay,,\n",
            "Hotel Roy,,,,\nGuests of 2025,,,,\nAll rooms,,,,\n",
            "Account,7\nYear,2025\n,,,,\n",
            "From:,May\nTo:,June\n",
            "#Guests\n#2025\n",
        ] {
            assert_eq!(read(above), read(""), "{above}");
        }
    }
    assert!(notes(&format!("Guests\n2025\n\n{CLEAN}"), None).contains("line 4 as titles: \"Guests / 2025\""));
}

#[test]
fn a_json_array_is_read_to_its_end() {
    assert_eq!(read(r#"[{"a":"],\"\\"},{"a":"{"}]"#), "a text\n],\"\\\n{");
    assert_eq!(read_with(b" [ ]\n", &Options::default(), Some(&[column("a", Kind::Text)])), "");
    assert_eq!(read("[{\"a\":1}\n,{\"a\":2},\n]"), "a bigint\n1\n2");
    assert_eq!(read("[id],[name]\n1,a\n"), "id bigint|name text\n1|a");
    for (text, problem) in [
        (r#"[{"a":1},{"a":2}"#, "line 1: the JSON array is not closed"),
        ("[{\"a\":1}]\n[{\"a\":2}]", "line 2: text follows the end"),
        (r#"[{"a":1},{"a":2},3]"#, "line 3: it is not a JSON object"),
        (r#"[{"a":1} {"a":2},{"a":3}]"#, "line 1: a comma is missing"),
        ("[{\"a\":1},\n{\"a\":tru}]", "line 2: it is not valid JSON"),
    ] {
        assert!(read(text).starts_with(problem), "{text}: {}", read(text));
    }
}

#[test]
fn no_key_makes_the_json_parser_read_a_string_as_a_document() {
    let object = r#"{"$serde_json::private::RawValue":"1"}"#;
    assert!(!crate::json::are_equal(object, "1"), "a crate has enabled the feature raw_value of serde_json");
}

#[test]
fn amounts_and_percentages_are_numbers_with_a_note() {
    let table = [column("v", Kind::Numeric)];
    let file = |values: &[&str]| format!("v\n\"{}\"\n", values.join("\"\n\""));
    let read = |values: &[&str], percent| {
        read_with(file(values).as_bytes(), &Options { percent, ..Options::default() }, Some(&table))
    };
    for (text, number) in [
        ("$1,250.75", "1250.75"),
        ("($ 1,250)", "-1250"),
        ("-1.250,75\u{a0}€", "-1250.75"),
        ("CHF 1'250.75", "1250.75"),
        ("12.5%", "0.125"),
        ("-0,5 %", "-0.005"),
        ("1200%", "12.00"),
    ] {
        assert_eq!(read(&[text], None), format!("v numeric\n{number}"));
        assert!(notes(&file(&[text]), Some(&table)).contains(&format!("was read as {number} ")), "{text}");
    }
    assert_eq!(read(&["12.5%", "3"], Some(Percent::Number)), "v numeric\n12.5\n3");
    assert!(read(&["12.5%", "3"], None).contains("--percent"));
    assert!(read(&["1,250 €"], None).contains("--decimal-mark"));
    for values in [&["$1", "€2"][..], &["12€50"], &["$5M"], &["$5", "5%"]] {
        assert!(read(values, None).contains("is not a number"), "{values:?}");
    }
}

#[test]
fn an_offset_after_gmt_is_east_of_greenwich() {
    let table = [column("at", Kind::TimestampTz)];
    let read = |text: &str| read_with(format!("at\n{text}\n").as_bytes(), &Options::default(), Some(&table));
    for (text, value) in [
        ("2025/02/17 1:05:00 PM GMT+1", "2025-02-17 1:05:00 PM +1"),
        ("2025-02-17 13:05utc −03:30", "2025-02-17 13:05 -03:30"),
        ("Mon Feb 17 2025 13:05:00 GMT+0100 (Central European Time)", "Mon Feb 17 2025 13:05:00 +0100"),
        ("2025-02-17 13:05 Etc/GMT+1", "2025-02-17 13:05 Etc/GMT+1"),
        ("17-Feb-2025 1:05 PM-05", "2025-02-17 1:05 PM-05"),
    ] {
        assert_eq!(read(text), format!("at timestamptz\n{value}"));
    }
    assert!(read("2025-02-17 13:05 CET+1").contains("is not a date"));
    assert!(notes("at\n2025-02-17 13:05 GMT+1\n", None).contains("was read as 2025-02-17 13:05 +1"));
}

#[test]
fn a_json_array_without_objects_is_not_a_header() {
    for text in
        [r#"{"count":1,"results":[{"a":1}]}"#, r#"[["a","b"],["x",2]]"#, "[[\"a\",\"b\"],\n[\"x\",2]]\n", "[1,2,3]\n"]
    {
        assert!(read(text).contains("no array of objects"), "{text}: {}", read(text));
    }
    let options = Options { header: Header::Absent, ..Options::default() };
    assert_eq!(read_with(b"[1]\n[2]\n", &options, None), "column1 text\n[1]\n[2]");
}

#[test]
fn an_offset_after_gmt_is_east_within_other_types() {
    let table = [TableColumn { has_zone: true, ..column("at", Kind::Text) }];
    let file = |text: &str| format!("at\n\"{text}\"\n");
    let read = |text: &str| read_with(file(text).as_bytes(), &Options::default(), Some(&table));
    for (text, value) in [
        ("10:00 GMT+1", "10:00 +1"),
        ("[2025-03-04 10:00 GMT+1,2025-03-05 10:00 UTC-2)", "[2025-03-04 10:00 +1,2025-03-05 10:00 -2)"),
        ("{10:00+01,10:00 Etc/GMT+1,10:00 GMT+1}", "{10:00+01,10:00 Etc/GMT+1,10:00 +1}"),
    ] {
        assert_eq!(read(text), format!("at text\n{value}"));
        assert!(notes(&file(text), Some(&table)).contains(&format!("was read as {value} ")), "{text}");
    }
    assert!(read("10:00 CET+1").contains("can be read in two ways"));
}
