//! Property tests of the row and key encodings: every value decodes, and keys order as their values compare.
//!
//! The reference for a scalar is [`compare`], which the tests of the crate `functions` compare with PostgreSQL. The reference
//! for a container is the order of the values in it.

mod containers;
mod samples;

use std::sync::Arc;

use proptest::prelude::*;

use self::containers::{CONTAINERS, Container, Types};
use self::samples::{OBJECT_IDS, SAMPLES};
use crate::keys::{self, KeyColumn};
use crate::{
    Collation, CollationRules, Datum, EnumLabel, EvalContext, Interval, Jsonb, KeyFidelity, KeyForm, KeyFormat,
    Numeric, PartTypes, PushedDown, SqlType, TypeKind, TypeShape, UserTypeKind, WithDefinitions, compare, hash,
    spilled, stored,
};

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

/// Grouping keys are equal exactly for equal values, and those have equal hashes.
fn check_grouping(ty: SqlType, values: &[Datum]) {
    let digest = |value: &Datum| {
        let mut key = Vec::new();
        keys::put_grouping(&mut key, value, ty);
        (key, hash::value(value, ty, 1).ok())
    };
    let digests: Vec<_> = values.iter().map(digest).collect();
    for (a, b) in pairs(values) {
        let is_equal = compare(&values[a], &values[b], ty).is_eq();
        assert_eq!(digests[a].0 == digests[b].0, is_equal, "{:?} {:?}", values[a], values[b]);
        assert!(!is_equal || digests[a].1 == digests[b].1, "{:?} {:?}", values[a], values[b]);
    }
}

fn pairs(values: &[Datum]) -> impl Iterator<Item = (usize, usize)> {
    (0..values.len()).flat_map(|a| (0..a).map(move |b| (a, b)))
}

fn ascending(ty: SqlType) -> KeyColumn {
    KeyColumn { ty, descending: false, nulls_first: false }
}

/// The value keeps its key through a table, a temporary file and its text form.
fn check_round_trips(types: &Types, ty: SqlType, value: &Datum) {
    let (mut in_table, mut in_file, mut back) = (Vec::new(), Vec::new(), Vec::new());
    stored::put(&mut in_table, value);
    back.push(stored::take(&mut &in_table[..]).unwrap());
    if let Some(parts) = PartTypes::of(ty, types) {
        parts.restore(&mut back[0]);
    }
    spilled::put_row(&mut in_file, [value, value].into_iter());
    spilled::take_row(&mut &in_file[..], 2, &mut back).unwrap();
    let ctx = EvalContext { environment: &WithDefinitions(types), ..EvalContext::detached() };
    let text = value.text_form(ty, &ctx).unwrap();
    back.push(Datum::parse(&text, ty, &ctx).unwrap_or_else(|error| panic!("{ty:?} {text}: {error}")));
    for back in &back {
        assert_eq!(key(back, &ascending(ty)), key(value, &ascending(ty)), "{value:?} became {back:?}");
    }
}

fn untyped_key(types: &Types, ty: SqlType, value: &Datum) -> Vec<u8> {
    let prepared = KeyFormat::Untyped.rule(ty, types).map(|rule| rule.for_order(value));
    key(prepared.as_ref().unwrap_or(value), &ascending(ty))
}

/// Untyped keys preserve as much as the planner is told.
fn check_untyped_keys(types: &Types, ty: SqlType, values: &[Datum]) {
    let fidelity = KeyFormat::Untyped.fidelity(ty, types);
    let encoded: Vec<_> = values.iter().map(|value| untyped_key(types, ty, value)).collect();
    for (value, bytes) in values.iter().zip(&encoded) {
        assert_eq!(&untyped_key(types, ty, &value.without_part_types()), bytes, "{value:?}");
    }
    for (a, b) in pairs(values) {
        let (of_keys, of_values) = (encoded[a].cmp(&encoded[b]), compare(&values[a], &values[b], ty));
        let holds = match fidelity {
            KeyFidelity::Order => of_keys == of_values,
            KeyFidelity::Equality => of_keys.is_eq() == of_values.is_eq(),
            KeyFidelity::Identity => of_keys.is_ne() || of_values.is_eq(),
        };
        assert!(holds, "{fidelity:?} {:?} {:?}", values[a], values[b]);
    }
}

/// Checks sortable values, and then each container of them down to `depth`.
fn check_in_containers(types: &Types, ty: SqlType, values: &[Datum], depth: u32) {
    check(ty, values);
    check_untyped_keys(types, ty, values);
    values.iter().for_each(|value| check_round_trips(types, ty, value));
    for container in CONTAINERS.into_iter().filter(|_| depth > 0) {
        let mut types = types.clone();
        let Some((outer, wrapped)) = types.wrap(container, ty, values) else { continue };
        for (a, b) in pairs(values) {
            let expected = compare(&values[a], &values[b], ty);
            assert_eq!(compare(&wrapped[a], &wrapped[b], outer), expected, "{:?} {:?}", wrapped[a], wrapped[b]);
        }
        check_in_containers(&types, outer, &wrapped, depth - 1);
    }
}

/// The type under each kind of collation that it can have.
fn with_collations(ty: SqlType) -> Vec<SqlType> {
    let caseless = CollationRules::icu("und-u-ks-level2", false).unwrap().oids().next().unwrap();
    let linguistic = [Collation::by_name("sv-x-icu").unwrap(), Collation::from_oid(caseless)];
    let collated = linguistic.into_iter().filter(|_| ty.is_string()).map(|collation| ty.with_collation(collation));
    collated.chain([ty]).collect()
}

/// The values must not be NULL.
fn check(ty: SqlType, values: &[Datum]) {
    values.iter().for_each(check_row_encoding);
    if keys::is_sortable(ty) {
        check_grouping(ty, values);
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
    ty.array().into_iter().for_each(|ty| check(ty, &arrays));
}

#[test]
fn values_at_the_limits_of_every_type() {
    let ctx = EvalContext::detached();
    for entry in crate::all().iter().filter(|entry| !entry.is_array() || entry.is_vector()) {
        let ty = SqlType::from(entry.oid);
        let listed = SAMPLES.iter().find(|(name, _)| *name == entry.name).map(|(_, texts)| *texts);
        let Some(texts) = listed.or(ty.is_reg().then_some(OBJECT_IDS)) else {
            let has_no_input =
                Datum::parse("", ty, &ctx).is_err_and(|it| it.state() == sqlstate::FEATURE_NOT_SUPPORTED);
            assert!(has_no_input || matches!(entry.kind, TypeKind::Pseudo), "{} has no samples", entry.name);
            continue;
        };
        let parse = |text: &&str| Datum::parse(text, ty, &ctx).unwrap_or_else(|error| panic!("{ty} {text}: {error}"));
        let values: Vec<Datum> = texts.iter().map(parse).collect();
        for ty in with_collations(ty) {
            check_with_arrays(ty, &values);
            if keys::is_sortable(ty) {
                // Only strings depend on a type that an outer container could lose.
                let depth = if matches!(values[0], Datum::Text(_)) { 2 } else { 1 };
                check_in_containers(&Types::default(), ty, &values, depth);
            }
        }
    }
}

fn enum_of(types: &mut Types, keys: &[&[u8]]) -> (SqlType, Vec<Datum>) {
    let labels: Vec<_> = keys.iter().map(|key| EnumLabel { label: format!("{key:?}"), key: key.to_vec() }).collect();
    let ty = types.define(UserTypeKind::Enum, TypeShape::Enum(labels.clone()));
    (ty, labels.iter().map(|label| label.value(ty.oid)).collect())
}

#[test]
fn enum_values() {
    let mut types = Types::default();
    let (ty, values) = enum_of(&mut types, &[&[0], &[0, 255], &[1], &[255, 255]]);
    check_in_containers(&types, ty, &values, 2);
}

#[test]
fn every_char_sorts_by_its_byte() {
    let values: Vec<Datum> = (0..=u8::MAX).map(crate::io::char_of_byte).collect();
    assert!(values.is_sorted_by(|a, b| compare(a, b, SqlType::CHAR).is_lt()));
    check(SqlType::CHAR, &values);
}

/// Indexes of cluster version 7 hold these keys, so they must never change.
#[test]
fn untyped_keys_are_those_of_plain_text() {
    let types = &mut Types::default();
    for (ty, text) in [(SqlType::CITEXT, "Ann"), (SqlType::BPCHAR, "a "), (SqlType::CHAR, "\\200")] {
        for (ty, container) in with_collations(ty).into_iter().flat_map(|ty| CONTAINERS.map(|it| (ty, it))) {
            // An array has always known the type and the collation of its strings.
            if !matches!(container, Container::Array) || ty == SqlType::CHAR {
                let [own, plain] =
                    [ty, SqlType::TEXT].map(|ty| types.wrap(container, ty, &[Datum::text(text)]).unwrap());
                assert_eq!(untyped_key(types, own.0, &own.1[0]), key(&plain.1[0], &ascending(plain.0)), "{own:?}");
            }
        }
    }
    let high = crate::io::char_of_byte(0x80);
    let bytes = untyped_key(types, SqlType::CHAR, &high);
    assert_eq!(bytes, key(&high, &ascending(SqlType::TEXT)));
    assert!(keys::take(&mut &bytes[..], &ascending(SqlType::CHAR)).unwrap().is_identical(&high));
}

#[test]
fn output_fails_where_it_would_have_to_invent_a_name() {
    let (types, ctx) = (&mut Types::default(), EvalContext { environment: &PushedDown, ..EvalContext::detached() });
    let (ty, labels) = enum_of(types, &[&[1]]);
    for container in CONTAINERS {
        let (outer, wrapped) = types.wrap(container, ty, &labels).unwrap();
        assert!(wrapped[0].text_form(outer, &ctx).is_err(), "{container:?}");
        if let Datum::Record(row) = &wrapped[0] {
            assert_eq!(ctx.columns_of(row, SqlType::RECORD).is_err(), outer.is_composite());
        }
    }
    assert!(Datum::Oid(16_384).text_form(SqlType::REGCLASS, &ctx).is_err());
    let unknown = EnumLabel { label: String::new(), key: vec![2] }.value(ty.oid);
    assert!(unknown.text_form(ty, &EvalContext { environment: &WithDefinitions(&*types), ..ctx }).is_err());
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
            prop::collection::vec(inner.clone(), 0..3).prop_map(|elements| Jsonb::Array(elements.into())),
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
        for ty in [SqlType::TEXT, SqlType::BPCHAR, SqlType::CITEXT].into_iter().flat_map(with_collations) {
            check_with_arrays(ty, &texts);
            check_in_containers(&Types::default(), ty, &texts, 1);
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
        let rows = fields.map(|(a, b)| Datum::tuple([a.map_or(Datum::Null, Datum::Bool), b.map_or(Datum::Null, Datum::Int4)]));
        check(ty, &rows);
    }
}
