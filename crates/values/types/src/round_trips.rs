//! Property tests of the row and key encodings: every value decodes, and keys order as their values compare.
//!
//! The reference is [`compare`]. Three cases are left out, because it differs from PostgreSQL there and a correction
//! would change stored keys:
//!
//! * Fields of a row and bounds of a range compare by their bytes if they are citext or char(n), or have a collation.
//! * Values of `"char"` above 127 sort by their escaped text.
//! * Queries of type tsquery that have the same length sort by their bytes. Only their consistency is tested.

use std::sync::Arc;

use proptest::prelude::*;

use crate::keys::{self, KeyColumn};
use crate::{
    Datum, EnumValue, EvalContext, Interval, Jsonb, KeyForm, Numeric, Oid, SqlType, TypeKind, compare, stored,
};

/// Values at the limits of each type, and values that are equal without being identical.
const SAMPLES: &[(&str, &[&str])] = &[
    ("bool", &["f", "t"]),
    ("int2", &["-32768", "-1", "0", "32767"]),
    ("int4", &["-2147483648", "-1", "0", "255", "256", "2147483647"]),
    ("int8", &["-9223372036854775808", "-1", "0", "9223372036854775807"]),
    ("oid", &["0", "2147483648", "4294967295"]),
    ("xid", &["0", "4294967295"]),
    ("xid8", &["0", "9223372036854775807"]),
    ("tid", &["(0,1)", "(1,0)", "(65536,65535)"]),
    ("float4", &["-Infinity", "-3.4028235e38", "-0", "0", "1e-45", "3.4028235e38", "Infinity", "NaN"]),
    (
        "float8",
        &["-Infinity", "-1.7976931348623157e308", "-0", "0", "5e-324", "1.7976931348623157e308", "Infinity", "NaN"],
    ),
    (
        "numeric",
        &[
            "-Infinity",
            "-9e131071",
            "-1e-16383",
            "0",
            "0.000",
            "1e-16383",
            "1e-255",
            "1e-256",
            "1.0",
            "1.00",
            "170141183460469231731687303715884105727",
            "170141183460469231731687303715884105728",
            "9e131071",
            "Infinity",
            "NaN",
        ],
    ),
    ("money", &["-92233720368547758.07", "0", "92233720368547758.07"]),
    ("text", &["", " ", "a", "a ", "ab", "é", "😀"]),
    ("varchar", &["", "a", "a "]),
    ("bpchar", &["", " ", "a", "a  ", "a!"]),
    ("name", &["", "a", "é"]),
    ("citext", &["", "a", "A", "B", "É", "é"]),
    ("char", &["", "A", "a", "~"]),
    ("bytea", &["\\x", "\\x00", "\\x0000", "\\x00ff", "\\x01", "\\xff", "\\xffff"]),
    ("uuid", &["00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff"]),
    ("date", &["-infinity", "4714-11-24 BC", "2000-01-01", "5874897-12-31", "infinity"]),
    ("time", &["00:00", "23:59:59.999999", "24:00"]),
    ("timetz", &["00:00+15:59", "00:00-15:59", "12:00+00", "13:00+01", "24:00+15:59", "24:00-15:59"]),
    ("timestamp", &["-infinity", "4714-11-24 00:00 BC", "2000-01-01", "294276-12-31 23:59:59.999999", "infinity"]),
    ("timestamptz", &["-infinity", "4714-11-24 00:00+00 BC", "294276-12-31 23:59:59.999999+00", "infinity"]),
    (
        "interval",
        &[
            "-178000000 years",
            "-2147483647 days",
            "0",
            "1 mon",
            "30 days",
            "720 hours",
            "178000000 years 2147483647 days",
        ],
    ),
    ("json", &["null", " {\"a\": 1, \"a\": 2} "]),
    (
        "jsonb",
        &[
            "[]",
            "null",
            "\"\"",
            "-1e1000",
            "1.0",
            "1.00",
            "false",
            "[[]]",
            "[null]",
            "{}",
            "{\"\": {}}",
            "{\"b\": 1, \"aa\": 2}",
        ],
    ),
    ("jsonpath", &["$", "strict $.a[1 to last] ? (@ > -1 && !exists(@.b))", "-(1).abs() * 2"]),
    ("bit", &["0", "1"]),
    ("varbit", &["", "0", "00", "1", "11111111", "111111110"]),
    ("inet", &["0.0.0.0/0", "10.0.0.1/8", "10.0.0.1", "255.255.255.255", "::/0", "ffff::1"]),
    ("cidr", &["0.0.0.0/0", "10.0.0.0/8", "::/0", "::1/128"]),
    ("macaddr", &["00:00:00:00:00:00", "ff:ff:ff:ff:ff:ff"]),
    ("macaddr8", &["00:00:00:00:00:00:00:00", "ff:ff:ff:ff:ff:ff:ff:ff"]),
    ("pg_lsn", &["0/0", "FFFFFFFF/FFFFFFFF"]),
    ("pg_snapshot", &["1:1:", "10:20:10,19"]),
    ("txid_snapshot", &["1:1:", "10:20:10,19"]),
    ("tsvector", &["", "a", "a:1A,16383 b"]),
    ("tsquery", &["", "a", "!a:*AB & (b <16384> c | d)"]),
    ("hstore", &["", "a=>NULL", "a=>\"\"", "a=>1, bb=>2"]),
    ("vector", &["[0]", "[-0]", "[-3.4e38,1e-38]"]),
    ("int4range", &["empty", "(,)", "[-2147483648,2147483647)", "[0,)"]),
    ("int8range", &["empty", "(,0)", "[-9223372036854775808,9223372036854775807)"]),
    ("numrange", &["empty", "[1.0,2]", "[1.00,2]", "(1,2)", "[-Infinity,NaN]"]),
    ("daterange", &["empty", "(,)", "[-infinity,infinity]"]),
    ("tsrange", &["empty", "(,)", "[-infinity,infinity]"]),
    ("tstzrange", &["empty", "(,)", "[-infinity,infinity]"]),
    ("int4multirange", &["{}", "{(,)}", "{[1,2)}", "{[1,2),[3,)}"]),
    ("int8multirange", &["{}", "{(,0),[1,)}"]),
    ("nummultirange", &["{}", "{(,0),(0,)}"]),
    ("datemultirange", &["{}", "{[-infinity,infinity]}"]),
    ("tsmultirange", &["{}", "{[-infinity,infinity]}"]),
    ("tstzmultirange", &["{}", "{[-infinity,infinity]}"]),
];

fn check_row_encoding(value: &Datum) {
    let mut bytes = Vec::new();
    stored::put(&mut bytes, value);
    let (mut taken, mut skipped) = (&bytes[..], &bytes[..]);
    let back = stored::take(&mut taken).unwrap_or_else(|_| panic!("{value:?} does not decode"));
    stored::skip(&mut skipped).unwrap();
    assert!(taken.is_empty() && skipped.is_empty(), "{value:?}");
    assert!(back.is_identical(value), "{value:?} became {back:?}");
}

fn key(value: &Datum, column: &KeyColumn) -> Vec<u8> {
    let mut bytes = Vec::new();
    keys::put(&mut bytes, value, column).unwrap();
    bytes
}

fn check_keys(values: &[Datum], column: &KeyColumn) {
    let encoded: Vec<Vec<u8>> = values.iter().map(|value| key(value, column)).collect();
    for (value, bytes) in values.iter().zip(&encoded) {
        let mut rest = &bytes[..];
        let back = keys::take(&mut rest, column).unwrap_or_else(|| panic!("{value:?} does not decode in {column:?}"));
        assert!(rest.is_empty(), "{value:?} {column:?}");
        if column.ty.capabilities().key != Some(KeyForm::Opaque) {
            assert_eq!(&key(&back, column), bytes, "{value:?} {column:?}");
        }
        assert!(!keys::restores(column.ty) || back.is_identical(value), "{value:?} became {back:?}");
        assert_eq!(key(&Datum::Null, column) < *bytes, column.nulls_first, "{value:?} {column:?}");
        for (other, other_bytes) in values.iter().zip(&encoded) {
            let order = compare(value, other, column.ty);
            let expected = if column.descending { order.reverse() } else { order };
            assert_eq!(bytes.cmp(other_bytes), expected, "{value:?} {other:?} {column:?}");
            // The next column of a key must not affect the order of this one.
            assert!(order.is_eq() || !bytes.starts_with(other_bytes), "{value:?} {other:?} {column:?}");
        }
    }
}

/// The values must not be NULL.
fn check(ty: SqlType, values: &[Datum]) {
    values.iter().for_each(check_row_encoding);
    if keys::is_sortable(ty) {
        for (descending, nulls_first) in [(false, false), (false, true), (true, false), (true, true)] {
            check_keys(values, &KeyColumn { ty, descending, nulls_first });
        }
    }
}

/// Checks the values, and arrays of them.
fn check_with_arrays(ty: SqlType, values: &[Datum]) {
    check(ty, values);
    let mut lists = vec![Vec::new(), vec![Datum::Null], values.to_vec()];
    lists.extend(values.iter().flat_map(|value| [vec![value.clone()], vec![value.clone(), Datum::Null]]));
    let arrays: Vec<Datum> = lists.into_iter().map(|elements| Datum::array(ty, elements)).collect();
    check(ty.array().unwrap(), &arrays);
}

#[test]
fn values_at_the_limits_of_every_type() {
    let ctx = EvalContext::detached();
    for (name, texts) in SAMPLES {
        let ty = SqlType::from(crate::by_name(name).unwrap().oid);
        let values: Vec<Datum> = texts
            .iter()
            .map(|text| Datum::parse(text, ty, &ctx).unwrap_or_else(|error| panic!("{name} {text}: {error:?}")))
            .collect();
        check_with_arrays(ty, &values);
    }
}

#[test]
fn every_type_that_can_be_a_key_has_samples() {
    for entry in crate::all() {
        let ty = SqlType::from(entry.oid);
        let is_scalar =
            matches!(entry.kind, TypeKind::Base | TypeKind::Range | TypeKind::Multirange) && !entry.is_array();
        if is_scalar && !ty.is_reg() && keys::is_sortable(ty) {
            assert!(SAMPLES.iter().any(|(name, _)| *name == entry.name), "{} has no samples", entry.name);
        }
    }
}

#[test]
fn values_whose_input_needs_the_catalog() {
    let regclass = SqlType::from(crate::by_name("regclass").unwrap().oid);
    check(regclass, &[Datum::Oid(0), Datum::Oid(u32::MAX)]);
    check_row_encoding(&Datum::Enum(EnumValue::new(Oid(u32::MAX), &[0, 255])));
}

fn number() -> impl Strategy<Value = Numeric> {
    (any::<i64>(), 0_u16..300).prop_map(|(mantissa, scale)| Numeric::from_scaled(i128::from(mantissa), scale))
}

fn document() -> impl Strategy<Value = Jsonb> {
    let scalar = prop_oneof![
        Just(Jsonb::Null),
        any::<bool>().prop_map(Jsonb::Bool),
        number().prop_map(Jsonb::Number),
        "[ab]{0,2}".prop_map(|text: String| Jsonb::String(text.into())),
    ];
    scalar.prop_recursive(4, 16, 3, |inner| {
        let name = "[ab]{0,2}".prop_map(|text: String| Arc::<str>::from(text));
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Jsonb::Array),
            prop::collection::vec((name, inner), 0..3).prop_map(Jsonb::object),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_numbers(integers in any::<[i64; 3]>(), floats in any::<[f64; 3]>(), a in number(), b in number()) {
        check_with_arrays(SqlType::INT8, &integers.map(Datum::Int8));
        check_with_arrays(SqlType::FLOAT8, &floats.map(Datum::Float8));
        check_with_arrays(SqlType::NUMERIC, &[a, b].map(Datum::Numeric));
    }

    #[test]
    fn random_intervals(parts in any::<[(i32, i32, i64); 3]>()) {
        let intervals = parts.map(|(months, days, micros)| Datum::Interval(Box::new(Interval { months, days, micros })));
        check_with_arrays(SqlType::INTERVAL, &intervals);
    }

    #[test]
    fn random_strings(a in "[ aAbé]{0,4}", b in "[ aAbé]{0,4}", bytes in any::<[Vec<u8>; 2]>()) {
        let texts = [Datum::text(a), Datum::text(b)];
        for ty in [SqlType::TEXT, SqlType::BPCHAR, SqlType::CITEXT] {
            check_with_arrays(ty, &texts);
        }
        check_with_arrays(SqlType::BYTEA, &bytes.map(|bytes| Datum::Bytea(bytes.into())));
    }

    #[test]
    fn random_documents(a in document(), b in document()) {
        check_with_arrays(SqlType::JSONB, &[Datum::Jsonb(Arc::new(a)), Datum::Jsonb(Arc::new(b))]);
    }

    #[test]
    fn random_rows(fields in any::<[(Option<bool>, Option<i32>); 4]>()) {
        let ty = SqlType::record_of([("a".into(), SqlType::BOOL), ("b".into(), SqlType::INT4)]);
        let rows = fields.map(|(a, b)| Datum::Record([a.map_or(Datum::Null, Datum::Bool), b.map_or(Datum::Null, Datum::Int4)].into()));
        check(ty, &rows);
    }
}
