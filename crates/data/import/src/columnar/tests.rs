//! Parquet files that are written here and read back, and the nested and legacy shapes of other writers.

use std::sync::Arc;

use parquet::data_type::{ByteArrayType, DataType, FixedLenByteArrayType, Int32Type, Int64Type, Int96, Int96Type};
use parquet::file::metadata::KeyValue;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::{ExportColumn, ExportType, ParquetWriter};
use crate::tests::{column, read, read_source, read_with};
use crate::{Kind, Loss, Options, Shape, TableColumn};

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
fn old_lists_may_hold_maps_and_lists() {
    let maps = "required group v (LIST) { repeated group array (MAP) { \
        repeated group map (MAP_KEY_VALUE) { required int32 key; required int32 value; } } }";
    assert_eq!(nested(maps, &[(&[1], &[2], &[0]), (&[7], &[2], &[0])]), "v jsonb\n[{\"1\":7}]");
    let lists =
        "required group v (LIST) { repeated group array (LIST) { repeated group bag { optional int32 array; } } }";
    assert_eq!(nested(lists, &[(&[7], &[3, 2], &[0, 2])]), "v jsonb\n[[7,null]]");
}

#[test]
fn a_list_may_be_nested_to_the_limit() {
    let lists = "required group element (LIST) { repeated group list { ".repeat(99);
    let schema = format!("{lists} required int32 element; {}", "} } ".repeat(99));
    assert!(nested(&schema, &[(&[7], &[99], &[0])]).ends_with(&format!("\n{}7{}", "[".repeat(99), "]".repeat(99))));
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
    add("README.md", b"Sales");
    assert_eq!(read(None), "v integer|year bigint|city text\n1|2024|São/P\n2|2025|NULL");
    add("year=NULL/city=NULL/c.parquet", &file(ExportType::Int4, "3"));
    assert!(read(None).ends_with("\n3|NULL|NULL") && read(None).contains("year bigint"), "{}", read(None));
    add("z.parquet", &file(ExportType::Float8, "0.5"));
    assert!(read(None).contains("is double precision in z.parquet, but integer"));
    let table = [column("v", Kind::Numeric), column("year", Kind::Integer), column("city", Kind::Text)];
    assert!(read(Some(&table)).ends_with("\n0.5|NULL|NULL"));
    assert!(read(Some(&table[..2])).ends_with("--skip-column \"city\""));
    add("notes.txt", b"no data at all");
    assert!(read(None).starts_with("notes.txt: "));
    add("_delta_log/0.json", b"");
    assert!(read(None).contains("Delta Lake"));
}

/// A file whose columns all have these values, with one entry of metadata.
fn with_metadata<T: DataType>(schema: &str, values: &[T::T], key: &str, entry: &str) -> Vec<u8> {
    let (mut file, schema) = (Vec::new(), parse_message_type(&format!("message m {{ {schema} }}")).unwrap());
    let mut writer = SerializedFileWriter::new(&mut file, Arc::new(schema), Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    while let Some(mut column) = group.next_column().unwrap() {
        column.typed::<T>().write_batch(values, None, None).unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.append_key_value_metadata(KeyValue::new(key.to_owned(), entry.to_owned()));
    writer.close().unwrap();
    file
}

#[test]
fn the_metadata_of_pandas_has_its_index_and_its_periods() {
    let file = |name: &str, stop: i32, period: &str| {
        let index = format!(r#"{{"kind": "range", "name": {name}, "start": 101, "stop": {stop}, "step": 2}}"#);
        let column = format!(r#"{{"field_name": "p", "numpy_type": "period[{period}]"}}"#);
        let entry = format!(r#"{{"index_columns": [{index}], "columns": [{column}]}}"#);
        with_metadata::<Int64Type>("required int64 p;", &[660, -1], "pandas", &entry)
    };
    assert_eq!(read(file("\"id\"", 104, "M")), "p date|id bigint\n2025-01-01|101\n1969-12-01|103");
    assert_eq!(read(file("null", 105, "Q-DEC")), "p date\n2135-01-01\n1969-10-01");
    let (part, skip) = (file("\"id\"", 999, "D"), Options { skipped_columns: vec!["id".into()], ..Options::default() });
    assert!(read(&part).starts_with("line 1, column id: the file lacks the values of this index"));
    assert_eq!(read_with(&part, &skip, None), "p date\n1971-10-23\n1969-12-31");
    assert!(read(file("null", 105, "W-SUN")).contains("period[W-SUN] of pandas, which is not supported"));
}

#[test]
fn an_int96_is_an_instant_for_spark_and_for_a_column_with_a_zone() {
    let file = |key: &str, nanos: u32| {
        with_metadata::<Int96Type>("required int96 at;", &[Int96::from(vec![nanos, 0, 2_440_588])], key, "4")
    };
    assert_eq!(read(file("org.apache.spark.version", 0)), "at timestamptz\n1970-01-01 00:00:00+00");
    assert_eq!(read(file("other", 0)), "at timestamp\n1970-01-01 00:00:00");
    assert!(read(file("other", 1)).contains("--accept rounding"));
    let table = [TableColumn { shape: Shape::Timestamp, ..column("at", Kind::TimestampTz) }];
    assert!(read_with(&file("other", 0), &Options::default(), Some(&table)).ends_with("00:00:00+00"));
}

#[test]
fn intervals_long_decimals_half_floats_and_late_timestamps_keep_their_values() {
    let fixed =
        |schema: &str, bytes: Vec<u8>| read(with_metadata::<FixedLenByteArrayType>(schema, &[bytes.into()], "", ""));
    let interval = [14_u32, 3, 4].map(u32::to_le_bytes).concat();
    assert!(
        fixed("required fixed_len_byte_array(12) v (INTERVAL);", interval).ends_with("14 months 3 days 4 milliseconds")
    );
    assert_eq!(fixed("required fixed_len_byte_array(40) v (DECIMAL(90,2));", vec![0xff; 40]), "v numeric(90,2)\n-0.01");
    assert_eq!(fixed("required fixed_len_byte_array(2) v (FLOAT16);", vec![0, 0xbe]), "v real\n-1.5");
    let late = with_metadata::<Int96Type>("required int96 at;", &[Int96::from(vec![1_000, 0, 5_373_484])], "", "");
    assert_eq!(read(late), "at timestamp\n9999-12-31 00:00:00.000001");
}

#[test]
fn a_damaged_arrow_schema_is_refused() {
    for entry in ["no base64", "", "/////wgAAAD/////AAAAAA=="] {
        let file = with_metadata::<Int64Type>("required int64 n;", &[1], "ARROW:schema", entry);
        assert_eq!(read(file), "the Arrow schema of the Parquet file is damaged");
    }
}

#[test]
fn geometries_are_read_and_variants_are_refused() {
    let file = |schema: &str, crs: &str| {
        let entry = format!(r#"{{"columns": {{"g": {{"encoding": "WKB"{crs}}}}}}}"#);
        with_metadata::<ByteArrayType>(schema, &["\x01".into()], "geo", &entry)
    };
    let shape = |crs: &str| read(file("required binary g;", crs));
    assert_eq!(shape(""), "g geometry\nSRID=4326;01");
    assert_eq!(shape(r#", "crs": {"id": {"authority": "EPSG", "code": 3857}}"#), "g geometry\nSRID=3857;01");
    assert!(shape(r#", "crs": {"name": "Mars"}"#).contains("not one of EPSG"));
    let table = [TableColumn { shape: Shape::Spatial, ..column("b", Kind::Text) }];
    assert_eq!(read_with(&file("required binary b;", ""), &Options::default(), Some(&table)), "b text\n01");
    let variant = "required group v { required binary value; required binary metadata; }";
    assert!(read(file(variant, "")).contains("column v: it has the type VARIANT"));
}

#[test]
fn files_of_other_tables_and_folders_without_a_key_need_a_flag() {
    for (files, loss) in [
        ([("all/customers.parquet", "a"), ("all/orders.parquet", "b")], Loss::MixedFiles),
        ([("2024/0.parquet", "a"), ("2025/0.parquet", "a")], Loss::FolderNames),
    ] {
        let folder = tempfile::tempdir().unwrap();
        for (name, column) in files {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, with_metadata::<Int32Type>(&format!("required int32 {column};"), &[1], "", ""))
                .unwrap();
        }
        let source = crate::Source::new(folder.path().to_owned());
        let read = |accepted| read_source(&source, &Options { accepted, ..Options::default() }, None);
        assert!(read(Vec::new()).ends_with(loss.name()), "{}", read(Vec::new()));
        assert!(read(vec![loss]).starts_with("a integer"));
    }
}
