//! Random rows of two texts are written in each format, and must be read back unchanged.

use proptest::collection::vec;
use proptest::prelude::*;

use crate::tests::{column, with_source};
use crate::{DelimitedWriter, Kind, Options, Plan, Quoting, Treatment};

type Values = Vec<Option<String>>;

/// What has a meaning in some format, separated by `~`. The first two are the names of the columns.
const PIECES: &str = "a~b~N~n~1~é~Total~ ~\t~\n~\r~,~;~|~\"~'~`~\\~.~=~-- ~/*~*/~#~)~{~\u{feff}~DELIMITER ";

fn rows() -> impl Strategy<Value = Vec<Values>> {
    let piece = proptest::sample::select(PIECES.split('~').collect::<Vec<_>>());
    let text = vec(piece, 0..4).prop_map(|pieces| pieces.concat());
    vec(vec(proptest::option::weighted(0.8, text), 2), 1..6)
}

fn read_delimited(file: &str, options: &Options) -> Vec<Values> {
    let table = [column("a", Kind::Text), column("b", Kind::Text)];
    with_source(file.as_bytes(), |source| {
        let plan = Plan::of(source, options, Some(&table)).unwrap();
        let mut rows = plan.rows().unwrap();
        std::iter::from_fn(|| rows.next_row().unwrap()).map(|row| row.unwrap().values).collect()
    })
}

fn joined(row: &[Option<String>], separator: &str, null: &str, write: impl Fn(&str) -> String) -> String {
    row.iter().map(|value| value.as_deref().map_or(null.to_owned(), &write)).collect::<Vec<_>>().join(separator)
}

proptest! {
    #[test]
    fn an_export_is_read_back(rows in rows()) {
        for (separator, is_for_spreadsheet) in [(',', false), ('\t', false), (',', true)] {
            let writer = DelimitedWriter { separator, is_for_spreadsheet };
            let names = ["a".to_owned(), "b".to_owned()];
            let mut file = writer.header_for_null_rows(&names).unwrap();
            for row in &rows {
                file += &writer.row(&names, &[row[0].as_deref(), row[1].as_deref()]);
            }
            assert_eq!(read_delimited(&file, &Options::default()), rows, "{file:?}");
        }
    }

    #[test]
    fn the_tsv_of_mysql_is_read_back(rows in rows()) {
        let escaped = |text: &str| text.replace('\\', "\\\\").replace('\t', "\\\t").replace('\n', "\\\n");
        let mut file = "a\tb\n".to_owned();
        for row in &rows {
            file += &format!("{}\n", joined(row, "\t", "\\N", escaped));
        }
        let (separator, quoting, totals) = (Some('\t'), Some(Quoting::Backslash), Some(Treatment::Load));
        let options = Options { separator, quoting, totals, repeated_headers: totals, units: totals, ..Options::default() };
        assert_eq!(read_delimited(&file, &options), rows, "{file:?}");
    }

    #[test]
    #[cfg(feature = "dumps")]
    fn a_dump_is_read_back(rows in rows()) {
        for dialect in [crate::Dialect::MySql, crate::Dialect::Sqlite] {
            let literal = |text: &str| match dialect {
                crate::Dialect::MySql => format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'")),
                crate::Dialect::Sqlite => format!("'{}'", text.replace('\'', "''")),
            };
            let mut file = "CREATE TABLE t (a text, b text);\n".to_owned();
            for row in &rows {
                file += &format!("INSERT INTO t VALUES ({});\n", joined(row, ",", "NULL", literal));
            }
            let read: Vec<Values> = with_source(file.as_bytes(), |source| {
                let dump = crate::Dump::of(source, dialect, &Options::default()).unwrap();
                let mut rows = dump.rows().unwrap();
                std::iter::from_fn(|| rows.next_row().unwrap()).map(|(_, row)| row.unwrap().values).collect()
            });
            assert_eq!(read, rows, "{file:?}");
        }
    }
}
