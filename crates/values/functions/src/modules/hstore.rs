//! The functions and operators of hstore.

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::json::escape_into;
use types::modules::hstore::{Hstore, Pair, pair};
use types::{ArrayValue, Datum, Jsonb, SqlType};

use crate::native::{Call, Module, SetTable, Table, column, comparisons, rows, scalar};

pub(super) const MODULE: Module =
    Module { functions: &[FUNCTIONS, comparisons!("hstore_")], set_functions: SET_FUNCTIONS, ..Module::EMPTY };

const FUNCTIONS: Table = &[
    scalar!("hstore_fetchval", |map: &Hstore, key: &str| map.get(key).cloned()),
    scalar!("hstore_exists", |map: &Hstore, key: &str| map.get(key).is_some()),
    scalar!("hstore_exists_any", |map: &Hstore, keys: &ArrayValue| keys.texts().any(|key| map.get(key).is_some())),
    scalar!("hstore_exists_all", |map: &Hstore, keys: &ArrayValue| keys.texts().all(|key| map.get(key).is_some())),
    scalar!("hstore_defined", |map: &Hstore, key: &str| map.get(key).is_some_and(|value| !value.is_null())),
    scalar!("hstore_contains", |a: &Hstore, b: &Hstore| b.0.iter().all(|pair| has_pair(a, pair))),
    scalar!("hstore_contained", |a: &Hstore, b: &Hstore| a.0.iter().all(|pair| has_pair(b, pair))),
    scalar!("hstore_concat", |a: &Hstore, b: &Hstore| Hstore::new(b.0.iter().chain(&a.0).cloned())),
    scalar!("hstore_delete", |map: &Hstore, key: &str| retain(map, |pair| *pair.0 != *key)),
    scalar!("hstore_delete_array", |map: &Hstore, keys: &ArrayValue| {
        let unwanted = slice(map, keys);
        retain(map, |pair| !has_pair(&unwanted, pair))
    }),
    scalar!("hstore_delete_hstore", |map: &Hstore, unwanted: &Hstore| retain(map, |pair| !has_pair(unwanted, pair))),
    scalar!("hstore_slice_to_hstore", |map: &Hstore, keys: &ArrayValue| slice(map, keys)),
    scalar!("hstore_slice_to_array", |map: &Hstore, keys: &ArrayValue| {
        let value = |key| <&str>::from_datum(key).ok().and_then(|key| map.get(key)).cloned().unwrap_or_default();
        shaped(keys.dimensions.clone(), keys.elements.iter().map(value).collect())
    }),
    scalar!("hstore_akeys", |map: &Hstore| Datum::array(SqlType::TEXT, keys(map))),
    scalar!("hstore_avals", |map: &Hstore| Datum::array(SqlType::TEXT, values(map))),
    scalar!("hstore_to_array", |map: &Hstore| Datum::array(SqlType::TEXT, pair_rows(map).concat())),
    scalar!("hstore_to_matrix", |map: &Hstore| shaped(vec![(map.0.len() as i32, 1), (2, 1)], pair_rows(map).concat())),
    scalar!("hstore_to_json", |map: &Hstore| json_text(map, false)),
    scalar!("hstore_to_json_loose", |map: &Hstore| json_text(map, true)),
    scalar!("hstore_to_jsonb", |map: &Hstore| Jsonb::parse(&json_text(map, false))),
    scalar!("hstore_to_jsonb_loose", |map: &Hstore| Jsonb::parse(&json_text(map, true))),
    scalar!("hstore_from_text", |key: &Datum, value: &Datum| pair(key, value).ok().map(|pair| Hstore(vec![pair]))),
    scalar!("hstore_from_array", |list: &ArrayValue| from_list(list)),
    scalar!("hstore_from_arrays", |keys: Option<&ArrayValue>, values: Option<&ArrayValue>| keys
        .map(|keys| from_arrays(keys, values))),
    scalar!("hstore_from_record", |call; row: &Datum| from_row(call, row)),
    scalar!("hstore_populate_record", |call; row: &Datum, map: Option<&Hstore>| match map {
        Some(map) => populate(call, row, map)?,
        None => row.clone(),
    }),
];

const SET_FUNCTIONS: SetTable = &[
    ("hstore_skeys", |_, args| Ok(column(keys(FromDatum::from_datum(args[0])?)))),
    ("hstore_svals", |_, args| Ok(column(values(FromDatum::from_datum(args[0])?)))),
    ("hstore_each", |_, args| Ok(rows(pair_rows(FromDatum::from_datum(args[0])?)))),
];

fn has_pair(map: &Hstore, (key, value): &Pair) -> bool {
    map.get(key).is_some_and(|own| own.is_identical(value))
}

fn retain(map: &Hstore, is_kept: impl Fn(&Pair) -> bool) -> Hstore {
    Hstore(map.0.iter().filter(|pair| is_kept(pair)).cloned().collect())
}

fn slice(map: &Hstore, keys: &ArrayValue) -> Hstore {
    Hstore::new(keys.texts().filter_map(|key| Some((key.into(), map.get(key)?.clone()))))
}

fn keys(map: &Hstore) -> Vec<Datum> {
    map.0.iter().map(|(key, _)| Datum::Text(key.clone())).collect()
}

fn values(map: &Hstore) -> Vec<Datum> {
    map.0.iter().map(|(_, value)| value.clone()).collect()
}

fn pair_rows(map: &Hstore) -> Vec<Vec<Datum>> {
    map.0.iter().map(|(key, value)| vec![Datum::Text(key.clone()), value.clone()]).collect()
}

fn shaped(dimensions: Vec<(i32, i32)>, elements: Vec<Datum>) -> Datum {
    let dimensions = if elements.is_empty() { Vec::new() } else { dimensions };
    Datum::Array(ArrayValue { element: SqlType::TEXT, dimensions, elements }.into())
}

/// With `loose`, values that look like booleans or numbers are not quoted.
fn json_text(map: &Hstore, loose: bool) -> String {
    let quote = |text: &str| {
        let mut quoted = String::new();
        escape_into(&mut quoted, text).expect("writing to a string cannot fail");
        quoted
    };
    let value = |value: Option<&str>| match value {
        None => "null".to_owned(),
        Some(flag @ ("t" | "f")) if loose => (flag == "t").to_string(),
        Some(text) if loose && text == text.trim() && matches!(Jsonb::parse(text), Ok(Jsonb::Number(_))) => {
            text.to_owned()
        }
        Some(text) => quote(text),
    };
    format!(
        "{{{}}}",
        map.pairs().map(|(key, text)| format!("{}: {}", quote(key), value(text))).collect::<Vec<_>>().join(", ")
    )
}

fn shape_error(message: &str) -> SqlResult<Hstore> {
    Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message))
}

fn from_list(list: &ArrayValue) -> SqlResult<Hstore> {
    match list.dimensions[..] {
        [(length, _)] if length % 2 != 0 => shape_error("array must have even number of elements"),
        [] | [_] | [_, (2, _)] => list
            .elements
            .chunks_exact(2)
            .map(|two| pair(&two[0], &two[1]))
            .collect::<SqlResult<Vec<_>>>()
            .map(Hstore::new),
        [_, _] => shape_error("array must have two columns"),
        _ => shape_error("wrong number of array subscripts"),
    }
}

fn from_arrays(keys: &ArrayValue, values: Option<&ArrayValue>) -> SqlResult<Hstore> {
    if keys.dimensions.len() > 1 || values.is_some_and(|values| values.dimensions.len() > 1) {
        return shape_error("wrong number of array subscripts");
    }
    if values.is_some_and(|values| values.dimensions != keys.dimensions) {
        return shape_error("arrays must have same bounds");
    }
    let values = values.into_iter().flat_map(|values| &values.elements).chain(std::iter::repeat(&Datum::Null));
    keys.elements
        .iter()
        .zip(values)
        .map(|(key, value)| pair(key, value))
        .collect::<SqlResult<Vec<_>>>()
        .map(Hstore::new)
}

fn from_row(call: &Call<'_>, row: &Datum) -> SqlResult<Hstore> {
    let ty = call.arg_type(0);
    let (columns, fields) = match row {
        Datum::Record(row) => (call.ctx.columns_of(row, ty)?, &row.fields[..]),
        _ => (call.ctx.declared_columns(ty)?.unwrap_or_default(), &[][..]),
    };
    let pairs = columns.iter().enumerate().map(|(index, (name, ty))| match fields.get(index) {
        None | Some(Datum::Null) => Ok((name.clone(), Datum::Null)),
        Some(field) => Ok((name.clone(), Datum::text(field.text_form(*ty, call.ctx)?))),
    });
    pairs.collect::<SqlResult<Vec<_>>>().map(Hstore::new)
}

fn populate(call: &Call<'_>, row: &Datum, map: &Hstore) -> SqlResult<Datum> {
    let ty = call.ctx.actual_type(row, call.arg_type(0));
    let columns = call.ctx.declared_columns(ty)?;
    let columns =
        columns.ok_or_else(|| SqlError::new(sqlstate::DATATYPE_MISMATCH, "first argument must be a rowtype"))?;
    if let Datum::Record(row) = row {
        call.ctx.check_fields(row, ty)?;
    }
    let fields = <&[Datum]>::from_datum(row).unwrap_or_default();
    let field = |(index, (name, ty)): (usize, &(std::sync::Arc<str>, SqlType))| match map.get(name) {
        Some(Datum::Text(text)) => Datum::parse(text, *ty, call.ctx),
        Some(_) => call.ctx.check_domain(Datum::Null, *ty),
        None => call.ctx.check_domain(fields.get(index).cloned().unwrap_or_default(), *ty),
    };
    let fields = columns.iter().enumerate().map(field).collect::<SqlResult<_>>()?;
    call.check_populated(Datum::record(call.ctx.row_type(ty)?, fields))
}
