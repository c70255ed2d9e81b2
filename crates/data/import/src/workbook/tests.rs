//! Workbooks that are written here as XML, and what is read from each.

use crate::archive::tests::zipped;
use crate::tests::{column, read, read_with, with_source};
use crate::{Kind, Loss, MergedNumbers, Options, Percent, Plan, TableColumn, Treatment};

const RELATION: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";

/// The styles 1 to 5 are a date, a percentage, a postal code, a duration and a time of day. 6 and 8 have units, and 7 is a longer code.
const STYLES: &str = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="00000"/>
    <numFmt numFmtId="165" formatCode="0.00 kg"/><numFmt numFmtId="166" formatCode="[&lt;=99999]00000;00000\-0000"/>
    <numFmt numFmtId="167" formatCode="0 &quot;g&quot;"/></numFmts><cellXfs>
    <xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="10"/><xf numFmtId="164"/><xf numFmtId="46"/>
    <xf numFmtId="20"/><xf numFmtId="165"/><xf numFmtId="166"/><xf numFmtId="167"/></cellXfs></styleSheet>"#;

/// A workbook with the sheets One and Two.
fn workbook(one: &str, two: &str) -> Vec<u8> {
    workbook_with(one, two, "")
}

/// The XML `extra` follows both the list of sheets and the rows of each sheet.
fn workbook_with(one: &str, two: &str, extra: &str) -> Vec<u8> {
    let relation =
        |id, kind, target| format!(r#"<Relationship Id="{id}" Type="{RELATION}/{kind}" Target="{target}"/>"#);
    let package = format!("<Relationships>{}</Relationships>", relation("w", "officeDocument", "xl/workbook.xml"));
    let parts = relation("a", "worksheet", "worksheets/a.xml") + &relation("b", "worksheet", "worksheets/b.xml");
    let sheets = r#"<sheet name="One" sheetId="1" r:id="a"/><sheet name="Two" sheetId="2" r:id="b"/>"#;
    let sheet = |rows: &str| format!("<worksheet><sheetData>{rows}</sheetData>{extra}</worksheet>");
    zipped(&[
        ("[Content_Types].xml", "<Types/>"),
        ("_rels/.rels", &package),
        ("xl/_rels/workbook.xml.rels", &format!("<Relationships>{parts}</Relationships>")),
        ("xl/workbook.xml", &format!(r#"<workbook xmlns:r="{RELATION}"><sheets>{sheets}</sheets>{extra}</workbook>"#)),
        ("xl/styles.xml", STYLES),
        ("xl/worksheets/a.xml", &sheet(one)),
        ("xl/worksheets/b.xml", &sheet(two)),
    ])
}

/// A cell is a string, `STYLE:NUMBER`, or XML.
fn row(number: u32, cells: &[&str]) -> String {
    let cell = |cell: &&str| match cell.split_once(':') {
        _ if cell.starts_with('<') => (*cell).to_owned(),
        Some((style, value)) => format!(r#"<c s="{style}"><v>{value}</v></c>"#),
        None => format!(r#"<c t="inlineStr"><is><t>{cell}</t></is></c>"#),
    };
    format!(r#"<row r="{number}">{}</row>"#, cells.iter().map(cell).collect::<String>())
}

fn notes(file: &[u8], table: Option<&[TableColumn]>) -> Vec<String> {
    with_source(file, |source| Plan::of(source, &Options::default(), table).unwrap().notes)
}

#[test]
fn cells_keep_their_values_below_a_title_and_above_totals() {
    let rows = [
        row(1, &["<c/>", "Orders of 2025"]),
        row(3, &["<c/>", "Paid", "Day", "Rate", "Zip", "Took"]),
        row(4, &["<c/>", "0:1.125", "1:45705", "2:0.125", "3:1067", "4:1.5"]),
        row(6, &["<c/>", "0:0.30000000000000004", "1:45705.75"]),
        row(7, &["<c/>", "Total", "0:2"]),
    ];
    let file = workbook(&rows.concat(), "");
    assert!(read(&file).starts_with("line 7: it looks like a row of totals"));
    let options = Options { totals: Some(Treatment::Skip), ..Options::default() };
    let expected = "paid numeric|day timestamp|rate numeric|zip text|took text\n\
        1.125|2025-02-17|0.125|01067|36:00:00\n0.3|2025-02-17 18:00:00|NULL|NULL|NULL";
    assert_eq!(read_with(&file, &options, None), expected);
    let notes = with_source(&file, |source| Plan::of(source, &options, None).unwrap().notes.join("\n"));
    assert!(notes.contains("cell D4 was read as 0.125") && notes.contains("empty rows skipped: 1"), "{notes}");
    let options = Options { percent: Some(Percent::Number), ..options };
    assert_eq!(read_with(&file, &options, None), expected.replace("0.125", "12.5"));
}

#[test]
fn a_workbook_that_leaves_a_doubt_is_refused() {
    let sheet = |cell: &str| row(1, &["n"]) + &row(2, &[cell]);
    let file = workbook(&sheet("0:1"), &sheet("0:2"));
    assert_eq!(read(&file), "it has the sheets \"One\", \"Two\"; choose one with --sheet");
    assert_eq!(read_with(&file, &Options { sheet: Some("two".into()), ..Options::default() }, None), "n bigint\n2");
    assert!(read(&file[..file.len() / 2]).contains("damaged"));
    for (cell, problem) in [
        ("<c><f>1+1</f><v/></c>", "cell A2 has a formula without a result"),
        ("0:1234567890123450", "--accept rounding"),
        ("1.250", "can be read in two ways"),
        (r#"<c r="A1"><v>1</v></c>"#, "cell A1 is out of order"),
    ] {
        assert!(read(workbook(&sheet(cell), "")).contains(problem), "{cell}");
    }
}

#[test]
fn a_placeholder_is_not_the_result_of_a_formula() {
    const RECALCULATE: &str = r#"<calcPr calcId="124519" fullCalcOnLoad="1"/>"#;
    const ZERO: &str = "<c><f>1+1</f><v>0</v></c>";
    let file = |cells: [&str; 2], extra: &str| {
        workbook_with(&[row(1, &["n"]), row(2, &cells[..1]), row(3, &cells[1..])].concat(), "", extra)
    };
    for cell in [ZERO, r#"<c s="1"><f>TODAY()</f><v>0</v></c>"#] {
        assert!(read(file(["0:7", cell], RECALCULATE)).starts_with("cell A3 has a formula without a result"), "{cell}");
    }
    assert_eq!(read(file(["0:7", ZERO], "")), "n bigint\n7\n0");
    assert_eq!(read(file(["0:7", "0:0"], RECALCULATE)), "n bigint\n7\n0");
    let mixed = file(["<c><f>3+4</f><v>7</v></c>", ZERO], RECALCULATE);
    assert!(read(&mixed).ends_with("may not have been computed; allow that with --accept stale-formulas"));
    let options = Options { accepted: vec![Loss::StaleFormulas], ..Options::default() };
    assert_eq!(read_with(&mixed, &options, None), "n bigint\n7\n0");
}

#[test]
fn a_merged_cell_fills_the_rows_that_it_spans() {
    let rows = [
        row(1, &["region", "city", "n"]),
        row(2, &["N", "a", "0:1"]),
        row(3, &["<c/>", "b"]),
        row(4, &["<c/>", "c", "0:3"]),
        row(6, &["<c/>", "d"]),
    ];
    let merged = r#"<mergeCells><mergeCell ref="A2:A3"/><mergeCell ref="C4:XFD1048576"/></mergeCells>"#;
    let file = workbook_with(&rows.concat(), "", merged);
    assert!(read(&file).starts_with("line 6, column n: 3 is merged with the cell above (choose with --merged-numbers"));
    for (merged, last) in [(MergedNumbers::Repeat, "3"), (MergedNumbers::Once, "NULL")] {
        let read = read_with(&file, &Options { merged_numbers: Some(merged), ..Options::default() }, None);
        assert_eq!(read, format!("region text|city text|n bigint\nN|a|1\nN|b|NULL\nNULL|c|3\nNULL|d|{last}"));
    }
    let notes = notes(&file, None).join("\n");
    assert!(notes.contains("cell A3 was read as \"N\", as it is merged with the cell above"), "{notes}");
}

#[test]
fn a_number_of_a_sheet_counts_days_in_an_interval() {
    let table = [column("took", Kind::Interval)];
    let rows = [row(1, &["took"]), row(2, &["0:1.083333333333333"]), row(3, &["4:1.5"]), row(4, &["2 hours"])];
    let file = workbook(&rows.concat(), "");
    assert_eq!(read_with(&file, &Options::default(), Some(&table)), "took interval\n26:00:00\n36:00:00\n2 hours");
    assert!(notes(&file, Some(&table)).concat().contains("\"1.08333333333333\" was read as 26:00:00"));
    assert_eq!(read_with(b"{\"took\":90}\n", &Options::default(), Some(&table)), "took text\n90");
}

#[test]
fn a_time_that_differs_from_its_format_gets_a_note() {
    for (cell, value, doubt) in [
        ("5:1.25", "30:00:00", "although its format shows only a time of day"),
        ("5:45705.75", "2025-02-17 18:00:00", "although its format shows only a time of day"),
        ("1:46022.99999999884", "2026-01-01", "as its time was rounded up to midnight"),
    ] {
        let file = workbook(&[row(1, &["at"]), row(2, &[cell])].concat(), "");
        assert_eq!(read(&file).lines().nth(1), Some(value));
        assert_eq!(notes(&file, None), [format!("cell A2 was read as {value}, {doubt}")]);
    }
}

#[test]
fn a_formula_that_adds_up_its_column_makes_a_row_of_totals() {
    let file = |formula: &str| {
        let last = row(4, &["<c/>", &format!("<c><f>{formula}</f><v>7</v></c>")]);
        workbook(&[row(1, &["item", "n"]), row(2, &["a", "0:3"]), row(3, &["b", "0:4"]), last].concat(), "")
    };
    let options = Options { totals: Some(Treatment::Skip), ..Options::default() };
    for formula in ["SUM(B2:B3)", "$B$2+B3", "ROUND(SUBTOTAL(9,B2:B3),2)", "SUBTOTAL(109,Table1[n])"]
        .into_iter()
        .chain(["SUM(Table1[n])", "IFERROR(SUM(B$2:B3),0)", "SUMIF(A2:A3,\"a\",B2:B3)", "SUM(B2:B3)*1.2", "MAX(B2:B3)"])
    {
        assert!(read(file(formula)).starts_with("line 4: it looks like a row of totals"), "{formula}");
        assert_eq!(read_with(&file(formula), &options, None), "item text|n bigint\na|3\nb|4");
    }
    for formula in
        ["B3+3", "SUM(A$2:A4)", "B3+A4", "SUM(Two!B2:B3)", "MAX(B$1:B3)+3", "SUM(T[m])", "SUMIF(T[k],A4,T[n])"]
    {
        assert!(read(file(formula)).ends_with("\nNULL|7"), "{formula}");
    }
}

#[test]
fn a_format_pads_a_code_and_makes_no_date_of_a_unit() {
    let rows = [row(1, &["kg", "zip"]), row(2, &["6:1234.5", "7:21341234"]), row(3, &["6:0.5", "7:2134"])];
    assert_eq!(read(workbook(&rows.concat(), "")), "kg numeric|zip text\n1234.5|021341234\n0.5|02134");
    for (format, has_digits) in
        [("#,##0 EUR", true), ("General g", true), ("mm:ss.000", false), ("[$-409]d\"0\"", false)]
    {
        assert_eq!(super::number_format::has_digits(format), has_digits, "{format}");
    }
    for (format, width) in [("000-00-0000", 9), ("0#\\ ##\\ ##", 6), ("#,##0", 0), ("00.00", 0), ("\"No. \"000", 3)] {
        assert_eq!(super::number_format::padded_width(format, 7.0), width, "{format}");
    }
}

#[test]
fn two_rows_of_units_need_a_flag() {
    let rows =
        [row(1, &["Weight", "Price"]), row(2, &["kg", "EUR"]), row(3, &["net", "gross"]), row(4, &["0:2", "0:35"])];
    let file = workbook(&rows.concat(), "");
    assert!(read(&file).starts_with("line 2: it looks like a row of units"), "{}", read(&file));
    let options = Options { units: Some(Treatment::Skip), ..Options::default() };
    assert_eq!(read_with(&file, &options, None), "weight bigint|price bigint\n2|35");
}

#[test]
fn numbers_with_different_units_need_a_flag() {
    let file = workbook(&[row(1, &["w"]), row(2, &["8:500"]), row(3, &["0:1"]), row(4, &["6:2"])].concat(), "");
    assert!(read(&file).starts_with("line 4, column w: 2 would lose its unit kg"), "{}", read(&file));
    let options = Options { accepted: vec![Loss::MixedUnits], ..Options::default() };
    assert_eq!(read_with(&file, &options, None), "w bigint\n500\n1\n2");
    for (format, unit) in [("[$€-407] 0.00", "€"), ("[Red]0\\ \"€\"_)", "€"), ("[$$-409]0", "$"), ("0.0E+00", "")]
    {
        assert_eq!(super::number_format::unit(format), unit, "{format}");
    }
}

#[test]
fn a_text_with_a_comma_beside_numbers_needs_a_flag() {
    let file = workbook(&[row(1, &["n"]), row(2, &["0:2"]), row(3, &["1,3"])].concat(), "");
    assert!(read(&file).ends_with("\"1,3\" can be read in two ways; choose with --decimal-mark comma or --text"));
}
