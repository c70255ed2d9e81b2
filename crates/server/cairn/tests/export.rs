//! Whatever `cairn export` writes, `cairn import` loads unchanged into a table with the same columns.

use crate::process::operator::Operator;

/// A file's name, and the flags of its export.
const FORMATS: &[(&str, &str)] = &[
    ("a.csv", ""),
    ("a.tsv", ""),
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
        "SELECT 1 AS \"{n\", 2 AS \"=m\" WHERE false",
    ] {
        check_round_trips(&operator, &format!("CREATE TABLE a AS {query}"));
    }
    let export = "cairn export - --spreadsheet --query \"SELECT '=1+1' AS a, -2.5 AS b, ' @x' AS c, '-1+1' AS d\"";
    operator.prints(export, "\u{feff}a,b,c,d\n\"'=1+1\",-2.5,\"' @x\",\"'-1+1\"\n");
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
