//! Entry points for fuzzing the parsers of SQL, PL/pgSQL and values (docs/internals/testing.md). None may panic.

use sqlstate::SqlResult;
use syntax::plpgsql::{self, Header, ResultKind};
use types::modules::postgis::{Geometry, geojson, wkb, wkt};
use types::{Datum, EvalContext, SqlType};

pub fn sql(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let _ = (syntax::parse(&text), syntax::fingerprint(&text), syntax::redact(&text), syntax::normalize(&text));
    let _ = (syntax::parse_expression(&text), syntax::parse_type(&text));
}

pub fn plpgsql(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let variables = vec![vec!["$1".to_owned(), "id".to_owned()]];
    let header = Header { name: "f".to_owned(), variables, result: ResultKind::Value, returns_set: false };
    if let Ok(function) = plpgsql::parse(&text, &header) {
        let _ = plpgsql::check_fragments(&function, &text);
    }
}

/// Reads the input as every built-in type, in text and in binary, and prints the values that it yields.
pub fn type_input(input: &[u8]) {
    let (text, ctx) = (String::from_utf8_lossy(input).replace('\0', ""), EvalContext::detached());
    for ty in types::all().iter().map(|entry| SqlType { oid: entry.oid, ..SqlType::TEXT }) {
        for value in [Datum::parse(&text, ty, &ctx), Datum::from_binary(input, ty, &ctx)].into_iter().flatten() {
            let _ = value.to_text(ty, &ctx, &mut String::new());
            let _ = value.to_binary(ty, &ctx, &mut Vec::new());
        }
    }
}

pub fn wkb(input: &[u8]) {
    check_geometry(wkb::read_checked(input));
}

pub fn wkt(input: &[u8]) {
    check_geometry(wkt::read(&String::from_utf8_lossy(input)));
}

pub fn geojson(input: &[u8]) {
    check_geometry(geojson::read(&String::from_utf8_lossy(input), 0));
}

/// A value that a reader has accepted can be stored, and loaded again.
fn check_geometry(read: SqlResult<Geometry>) {
    let Ok(geometry) = read else { return };
    let (points, mut stored) = (geometry.shape().coords().count(), Vec::new());
    Datum::custom(geometry)
        .to_binary(SqlType::GEOMETRY, &EvalContext::detached(), &mut stored)
        .expect("it can be written");
    assert!(wkb::read(&stored).expect("it can be read").shape().coords().count() <= points);
}
