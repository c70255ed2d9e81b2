//! Whatever `cairn export` writes, `cairn import` loads unchanged into a table with the same columns.

use crate::process::operator::Operator;

/// A file's name, and the flags of its export.
const FORMATS: &[(&str, &str)] = &[
    ("a.csv", "--verbatim"),
    ("a.tsv", "--verbatim"),
    ("sheet.csv", "--spreadsheet"),
    ("a.jsonl", ""),
    #[cfg(feature = "parquet")]
    ("a.parquet", ""),
];

/// The columns of each row of a table as text, in a form that tells NULL from every value.
fn rows(operator: &Operator, table: &str) -> String {
    operator.shell(&format!("psql -Xq -c 'COPY (SELECT * FROM {table} t ORDER BY t::text) TO STDOUT'")).unwrap()
}

/// `setup` creates the table `a`.
fn check_round_trips(operator: &Operator, setup: &str) {
    let script = format!("DROP TABLE IF EXISTS a, b;\n{setup};\nCREATE TABLE b (LIKE a);");
    operator.shell(&format!("psql -Xq -v ON_ERROR_STOP=1 <<'END'\n{script}\nEND")).unwrap();
    let original = rows(operator, "a");
    for (file, flags) in FORMATS {
        let copy = format!(
            "cairn sql -c 'DELETE FROM b'; cairn export {file} {flags} --table a; cairn import {file} --table b"
        );
        operator.prints(&copy, &format!("imported {} row", original.lines().count()));
        let loaded = rows(operator, "b");
        loaded
            .split('\t')
            .zip(original.split('\t'))
            .for_each(|(loaded, original)| assert_eq!(loaded, original, "{file}"));
        assert_eq!(loaded, original, "{file}");
    }
}

#[test]
fn every_type_comes_back() {
    check_round_trips(&Operator::new(), include_str!("export/types.sql"));
}

#[test]
fn rows_that_look_like_clutter_come_back() {
    let operator = Operator::new();
    for query in [
        "SELECT * FROM (VALUES ('x', 1.250), (NULL, NULL), ('', NULL), ('Total', 1.250)) v (\"Up ($)\", up)",
        "SELECT * FROM (VALUES ('a;b'), (NULL), ('c;d'), ('e,f')) v (tags)",
        "SELECT * FROM (VALUES ('x', '1'), ('k', 'N'), ('Total', '1'), ('y', '2'), ('y total', '2')) v (k, n)",
        "SELECT 1 AS \"{n\", 2 AS \"=m\" WHERE false",
    ] {
        check_round_trips(&operator, &format!("CREATE TABLE a AS {query}"));
    }
    let export = "cairn export - --spreadsheet --query \"SELECT '=1+1' AS a, -2.5 AS b, ' @x' AS c, '-1+1' AS d\"";
    operator.prints(export, "\u{feff}a,b,c,d\n\"'=1+1\",-2.5,\"' @x\",\"'-1+1\"\n");
}

#[test]
fn an_export_stops_only_for_text_that_a_spreadsheet_would_run() {
    let operator = Operator::new();
    let harmless = "SELECT -1 AS n, '+49 30 1234' AS phone, '@ann' AS who, interval '-1 day' AS ago";
    operator.prints(&format!("cairn export - --query \"{harmless}\""), "-1,+49 30 1234,@ann,-1 days\n");
    let export = "cairn export a.csv --query \"VALUES ('a'), ('=1+1')\"";
    operator.fails_with(export, "row 2 of column column1 as a formula; protect such text with --spreadsheet, or");
    operator.fails_with("cat a.csv*", "No such file");
    operator.fails_with("cairn export - --format tsv --query 'SELECT 1 AS \"@SUM(1)\"'", "--verbatim");
    operator.prints(&format!("{export} --verbatim; cat a.csv"), "a\n=1+1\n");
}

#[test]
fn an_export_keeps_the_permissions_and_links_of_its_file_and_loses_no_column() {
    let operator = Operator::new();
    let replace = "touch a.csv; chmod 600 a.csv; ln -s a.csv b.csv; cairn export b.csv --query 'SELECT 1 AS n'";
    operator.prints(&format!("{replace}; stat -c '%a %s' a.csv"), "600 4");
    operator.prints("cairn export - --query '-- A report\r\nSELECT 1 AS n;\r\n'", "n\n1\n");
    operator.prints("cairn export - --query '(SELECT 1 AS n); -- The end'", "n\n1\n");
    let refusal = operator.shell("cairn export a.jsonl --query 'SELECT 1 AS n, 2 AS n'").unwrap_err();
    assert!(refusal.contains("two columns are named n"), "{refusal}");
}

#[test]
fn an_export_is_refused_while_another_writes_its_file() {
    let script = r#"
        cairn export a.csv --query 'SELECT pg_sleep(120)' > /dev/null 2>&1 & first=$!
        running="SELECT 1 FROM pg_stat_activity WHERE query LIKE '%pg_sleep%' AND pid <> pg_backend_pid()"
        while kill -0 $first && [ -z "$(psql -XAtc "$running")" ]; do sleep 0.1; done
        cairn export a.csv --query 'SELECT 1 AS n' 2>&1 || true
        kill -9 $first; wait $first || true
        echo 'the rows of the killed export' >> a.csv.partial
        cairn export a.csv --query 'SELECT 2 AS n'
        cat a.csv*"#;
    let output = Operator::new().shell(script).unwrap();
    assert!(output.contains("cannot export to a.csv: another export is writing that file"), "{output}");
    assert!(output.ends_with("exported 1 row to a.csv\nn\n2\n"), "{output}");
}

#[test]
fn a_large_file_stays_whole_when_its_header_is_marked_for_null_rows() {
    let query = "SELECT g AS n, repeat(md5(g::text), 30) AS t FROM generate_series(1, 3000) g UNION ALL SELECT NULL, NULL \
        ORDER BY 1";
    let script = format!(
        "cairn export a.csv --query '{query}'; cairn export - --query '{query}' > b.csv; \
         cmp <(tail -n +2 a.csv) <(tail -n +2 b.csv); head -n 2 a.csv"
    );
    Operator::new().prints(&script, "\"n\",t\n1,");
}

#[test]
fn an_export_to_an_open_descriptor_keeps_what_its_file_has() {
    let script = "
        send() { cairn export $1 --format csv --query \"SELECT $2 AS n\"; }
        { echo before; send /dev/stdout 1; echo after; } > log
        ln -s /dev/stdout link
        send link 2 >> log
        send /dev/fd/3 3 3>> log
        cat log";
    assert_eq!(Operator::new().shell(script).unwrap(), "before\nn\n1\nafter\nn\n2\nn\n3\n");
}
