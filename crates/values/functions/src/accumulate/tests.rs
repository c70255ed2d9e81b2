//! Tests of aggregates over small inputs.

use types::aggregates;

use super::*;

fn over(name: &str, ty: SqlType, values: &[Datum]) -> String {
    let entries: Vec<_> = aggregates::by_name(name).collect();
    let fits = |entry: &&&aggregates::AggregateEntry| entry.function.args.first() == Some(&ty.oid);
    let entry = entries.iter().find(fits).or(entries.first()).expect("the aggregate exists");
    let result = SqlType::from(entry.function.result);
    let result = if result == SqlType::ANYARRAY { ty.array().unwrap() } else { result };
    let ctx = EvalContext::detached();
    let mut whole = Accumulator::of(entry.id, [ty, SqlType::TEXT], result).unwrap();
    values.iter().for_each(|value| {
        whole.update(&[value.clone(), Datum::text(", ")][..entry.function.args.len()], &ctx).unwrap()
    });
    let whole = whole.finish().unwrap();
    if whole.is_null() { "NULL".to_owned() } else { whole.text_form(result, &ctx).unwrap() }
}

fn ints(values: &[i32]) -> Vec<Datum> {
    values.iter().map(|value| Datum::Int4(*value)).collect()
}

#[test]
fn nothing_seen() {
    for (name, expected) in [("count", "0"), ("sum", "NULL"), ("avg", "NULL"), ("max", "NULL"), ("stddev", "NULL")] {
        assert_eq!(over(name, SqlType::INT4, &[]), expected, "{name}");
        let null = if name == "count" { "1" } else { expected };
        assert!([null, "0"].contains(&over(name, SqlType::INT4, &[Datum::Null]).as_str()), "{name}");
    }
}

#[test]
fn numbers_as_postgresql_has_them() {
    let values = ints(&[1, 2, 3, 10]);
    let expected = [
        ("sum", "16"),
        ("avg", "4.0000000000000000"),
        ("min", "1"),
        ("max", "10"),
        ("var_pop", "12.5000000000000000"),
        ("variance", "16.6666666666666667"),
        ("bit_or", "11"),
    ];
    for (name, value) in expected {
        assert_eq!(over(name, SqlType::INT4, &values), value, "{name}");
    }
    let floats: Vec<Datum> = [1.0, 2.0, 3.0, 10.0].map(Datum::Float8).to_vec();
    assert_eq!(over("var_pop", SqlType::FLOAT8, &floats), "12.5");
    assert_eq!(over("avg", SqlType::FLOAT8, &floats), "4");
}

#[test]
fn texts_and_arrays() {
    let values = ["b", "a"].map(Datum::text);
    assert_eq!(over("string_agg", SqlType::TEXT, &values), "b, a");
    assert_eq!(over("array_agg", SqlType::TEXT, &values), "{b,a}");
    assert_eq!(over("max", SqlType::TEXT, &values), "b");
}

#[test]
fn parts_make_the_whole() {
    let ctx = EvalContext::detached();
    for name in ["count", "sum", "avg", "min", "max", "variance", "bit_and"] {
        let entry = aggregates::by_name(name)
            .find(|entry| entry.function.args.first() == Some(&SqlType::INT4.oid))
            .or(aggregates::by_name(name).next());
        let entry = entry.expect("the aggregate exists");
        let new = || Accumulator::of(entry.id, [SqlType::INT4; 2], SqlType::from(entry.function.result)).unwrap();
        let (mut whole, mut left, mut right) = (new(), new(), new());
        for (number, value) in ints(&[5, -3, 8, 13, 2]).into_iter().enumerate() {
            whole.update(std::slice::from_ref(&value), &ctx).unwrap();
            let part = if number % 2 == 0 { &mut left } else { &mut right };
            part.update(&[value], &ctx).unwrap();
        }
        left.merge(right).unwrap();
        left.merge(new()).unwrap();
        assert_eq!(format!("{:?}", left.finish().unwrap()), format!("{:?}", whole.finish().unwrap()), "{name}");
    }
}

#[test]
fn documents() {
    let values = [Datum::Int4(1), Datum::Null];
    assert_eq!(over("json_agg", SqlType::INT4, &values), "[1, null]");
    assert_eq!(over("jsonb_agg", SqlType::INT4, &values), "[1, null]");
    assert_eq!(over("json_agg", SqlType::INT4, &[]), "NULL");
    let keys = ["b", "a", "b"].map(Datum::text);
    assert_eq!(over("json_object_agg", SqlType::TEXT, &keys), r#"{ "b" : ", ", "a" : ", ", "b" : ", " }"#);
    assert_eq!(over("jsonb_object_agg", SqlType::TEXT, &keys), r#"{"a": ", ", "b": ", "}"#);
}

#[test]
fn intervals() {
    let ctx = EvalContext::detached();
    let values = ["1 month 3 days", "2 days 04:00"].map(|text| Datum::parse(text, SqlType::INTERVAL, &ctx).unwrap());
    assert_eq!(over("avg", SqlType::INTERVAL, &values), "17 days 14:00:00");
    assert_eq!(over("sum", SqlType::INTERVAL, &values), "1 mon 5 days 04:00:00");
}
