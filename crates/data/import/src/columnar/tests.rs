//! Parquet files that are written here and read back, and the nested and legacy shapes of other writers.

use std::sync::Arc;

use parquet::data_type::Int32Type;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::{ExportColumn, ExportType, ParquetWriter};
use crate::tests::{column, read, read_source, read_with};

fn written(ty: ExportType, is_array: bool, values: &[Option<&str>]) -> Result<Vec<u8>, crate::Error> {
    let mut file = Vec::new();
    let mut writer = ParquetWriter::new(&mut file, vec![ExportColumn { name: "v".to_owned(), ty, is_array }])?;
    values.iter().try_for_each(|value| writer.write([*value].into_iter()))?;
    writer.finish().map(|()| file)
}

#[test]
fn values_are_read_back_unchanged() {
    use ExportType::*;
    let cases: [(ExportType, &str, &[&str]); _] = [
        (Int2, "smallint", &["-32768"]),
        (Int8, "bigint", &["-9223372036854775808"]),
        (Float4, "real", &["0.1", "NaN", "-Infinity"]),
        (
            Decimal { precision: 38, scale: 2 },
            "numeric(38,2)",
            &["-0.05", "10", "1.5", "1.50", "999999999999999999999999999999999999.99"],
        ),
        (Date, "date", &["1969-12-31", "0044-03-15 BC", "5874897-12-31", "infinity"]),
        (Time, "time", &["23:59:59.000001", "24:00:00"]),
        (TimestampTz, "timestamptz", &["1969-12-31 23:59:59.5+00", "0001-01-01 01:00:00+00 BC", "-infinity"]),
        (Uuid, "uuid", &["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"]),
        (Bytes, "bytea", &["\\x00ff", "\\x"]),
        (Text, "text", &[" 007 ", ""]),
    ];
    for (ty, name, values) in cases {
        let file = written(ty, false, &values.iter().copied().map(Some).chain([None]).collect::<Vec<_>>());
        assert_eq!(read(file.unwrap()), format!("v {name}\n{}\nNULL", values.join("\n")));
    }
    let arrays = written(Text, true, &[Some(r#"{a,NULL,"NULL","b,\"c"}"#), Some("{}"), None]).unwrap();
    assert_eq!(read(&arrays), "v text[]\n{a,NULL,\"NULL\",\"b,\\\"c\"}\n{}\nNULL");
    assert!(read(&arrays[..arrays.len() - 20]).contains("damaged"));
    assert!(written(Int4, true, &[Some("{{1},{2}}")]).unwrap_err().to_string().contains("cast the column to text"));
}

#[test]
fn a_page_that_fails_its_checksum_is_refused() {
    // PyArrow has written this file, because the Rust crate writes no checksums.
    let file = |value: &[u8]| {
        let head = b"PAR1\x15\x06\x15\x18\x15\x18\x15\xd7\x92\xc4\x98\x03L\x15\x02\x15\x00\x15\x02\x15\x00\x15\x04\x15\x00\x12\x1c\
            \x00\x00\x00\x02\x01\x06\x00\x00\x00";
        let footer = b"\x15\x04\x19,5\x00\x18\x06schema\x15\x02\x00\x15\x0c%\x02\x18\x01v%\x00L\x1c\x00\x00\x00\x16\x02\x19\x1c\
            \x19\x1c&\x00\x1c\x15\x0c\x19%\x06\x00\x19\x18\x01v\x15\x00\x16\x02\x16T\x16T&\x08I\x1c\x15\x00\x15\x00\x15\x02\x00<\
            \x16\x0c\x19\x06\x19&\x00\x02\x00\x00\x00\x16T\x16\x02&\x08\x16T\x00( parquet-cpp-arrow version 27.0.0\x19\x1c\x1c\
            \x00\x00\x00\x82\x00\x00\x00PAR1";
        [&head[..], value, footer].concat()
    };
    assert_eq!(read(file(b"intact")), "v text\nintact");
    assert!(read(file(b"broken")).contains("checksum"));
}

#[test]
fn bytes_are_text_unless_their_column_is_binary() {
    let read = |is_array, value, kind| {
        let file = written(ExportType::Bytes, is_array, &[Some(value)]).unwrap();
        read_with(&file, &crate::Options::default(), Some(&[column("v", kind)]))
    };
    assert_eq!(read(false, "\\x416c", crate::Kind::Text), "v text\nAl");
    assert_eq!(read(true, r#"{"\\x416c"}"#, crate::Kind::Array), "v text[]\n{Al}");
    assert_eq!(read(false, "\\x416c", crate::Kind::Binary), "v bytea\n\\x416c");
    assert!(read(false, "\\xff", crate::Kind::Text).contains("invalid"));
}

/// Each column is given by its values, its definition levels and its repetition levels.
fn nested(schema: &str, columns: &[(&[i32], &[i16], &[i16])]) -> String {
    let (mut file, schema) = (Vec::new(), parse_message_type(&format!("message m {{ {schema} }}")).unwrap());
    let mut writer = SerializedFileWriter::new(&mut file, Arc::new(schema), Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    for (values, definitions, repetitions) in columns {
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<Int32Type>().write_batch(values, Some(definitions), Some(repetitions)).unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.close().unwrap();
    read(file)
}

#[test]
fn nested_values_become_json_and_old_lists_become_arrays() {
    let map = "optional group m (MAP) { repeated group key_value { required int32 key; \
        optional group value (LIST) { repeated int32 array; } } }";
    let columns: [(&[i32], &[i16], &[i16]); 2] =
        [(&[1, 2], &[2, 2, 1, 0], &[0, 1, 0, 0]), (&[7, 8], &[4, 4, 2, 1, 0], &[0, 2, 1, 0, 0])];
    assert_eq!(nested(map, &columns), "m jsonb\n{\"1\":[7,8],\"2\":null}\n{}\nNULL");
    assert_eq!(nested("repeated int32 n;", &[(&[1, 2], &[1, 1, 0], &[0, 1, 0])]), "n integer[]\n{1,2}\n{}");
}

#[test]
fn a_schema_may_be_wide_but_not_deep() {
    // The library's writer recurses too, so the footer is encoded by hand. Its schema has 2^17 groups and one integer.
    let groups = b"\x35\x00\x18\x01g\x15\x02\x00".repeat(1 << 17);
    let footer =
        [&b"\x15\x02\x19\xfc\x81\x80\x08"[..], &groups[..], &b"\x15\x02\x25\x00\x18\x01n\x00\x16\x00\x19\x0c\x00"[..]]
            .concat();
    let length = (footer.len() as u32).to_le_bytes();
    let file = [&b"PAR1"[..], &footer[..], &length[..], &b"PAR1"[..]].concat();
    assert_eq!(read(file), "the schema of the Parquet file is nested too deeply");

    let wide = Vec::from_iter((0..250).map(|number| format!("optional group g{number} {{ required int32 n; }}")));
    let column: (&[i32], &[i16], &[i16]) = (&[7], &[1], &[0]);
    assert_eq!(nested(&wide.join(" "), &vec![column; wide.len()]).matches("{\"n\":7}").count(), wide.len());
}

#[test]
fn a_duration_has_the_unit_of_the_arrow_schema() {
    // PyArrow has written this file, with durations in seconds, in nanoseconds, and in a list and a struct.
    let columns = "s interval|ns interval|laps interval[]|leg jsonb|n bigint";
    let row = r#"26:00:00|-00:00:01.5|{00:01:00}|{"no":1,"took":"00:00:00.000002"}|7"#;
    assert_eq!(read(include_bytes!("../../data/durations.parquet")), format!("{columns}\n{row}"));
}

#[test]
fn a_folder_is_one_table_with_the_columns_of_its_partitions() {
    let folder = tempfile::tempdir().unwrap();
    let add = |name: &str, bytes: &[u8]| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    };
    let file = |ty, value| written(ty, false, &[Some(value)]).unwrap();
    let read = |table: Option<&[crate::TableColumn]>| {
        read_source(&crate::Source::new(folder.path().to_owned()), &crate::Options::default(), table)
    };
    add("_SUCCESS", b"");
    assert_eq!(read(None), "the folder has no Parquet files");
    add("year=2024/city=S%C3%A3o%2FP/a.parquet", &file(ExportType::Int4, "1"));
    add("year=2025/city=__HIVE_DEFAULT_PARTITION__/v=9/b.parquet", &file(ExportType::Int4, "2"));
    assert_eq!(read(None), "v integer|year bigint|city text\n1|2024|São/P\n2|2025|NULL");
    add("z.parquet", &file(ExportType::Float8, "0.5"));
    assert!(read(None).contains("is double precision in z.parquet, but integer"));
    assert_eq!(read(Some(&[column("v", crate::Kind::Numeric)])), "v numeric\n1\n2\n0.5");
    add("notes.txt", b"no data at all");
    assert!(read(None).starts_with("notes.txt: "));
    add("_delta_log/0.json", b"");
    assert!(read(None).contains("Delta Lake"));
}
