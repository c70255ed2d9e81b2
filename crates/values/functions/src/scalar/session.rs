//! Functions of the statement's time, of types and names, and of the session.

use sqlstate::{SqlError, SqlResult};
use types::convert::TimestampTz;
use types::encoding::Encoding;
use types::{Datum, Oid, SqlType, format_type_under};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("now", |call; | TimestampTz(call.ctx.transaction_time)),
    scalar!("statement_timestamp", |call; | TimestampTz(call.ctx.statement_time)),
    scalar!("follower_read_timestamp", |call; | TimestampTz(call.ctx.statement_time - FOLLOWER_READ_MICROS)),
    scalar!("with_max_staleness", |call; bound: &types::Interval| {
        let zone = &call.ctx.settings.time_zone;
        types::timestamptz_plus_interval(call.ctx.statement_time, &bound.checked_neg()?, zone).map(TimestampTz)
    }),
    scalar!("clock_timestamp", |call; | TimestampTz(call.ctx.environment.clock_time(call.ctx))),
    scalar!("drandom", |call; | (call.ctx.environment.seedable_random_u64()? >> 12) as f64 / (1_u64 << 52) as f64),
    ("pg_typeof", |call, _| Ok(Datum::Oid(call.arg_type(0).oid.0))),
    scalar!("oidvectortypes", |call; oids: &types::ArrayValue| {
        let name = |oid: &Datum| format_type(call, &[oid]).text_form(SqlType::TEXT, call.ctx);
        oids.elements.iter().map(name).collect::<Result<Vec<_>, _>>()?.join(", ")
    }),
    scalar!("pg_column_size", |call; value: &Datum| column_size(value, call.arg_type(0))),
    // Values are never compressed one by one.
    scalar!("pg_column_compression", |_value: &Datum| Datum::Null),
    ("format_type", |call, args| Ok(format_type(call, args))),
    ("to_regtype", |call, args| to_reg(call, args, SqlType::REGTYPE)),
    ("to_regclass", |call, args| to_reg(call, args, SqlType::REGCLASS)),
    ("to_regproc", |call, args| to_reg(call, args, SqlType::REGPROC)),
    ("to_regprocedure", |call, args| to_reg(call, args, SqlType::REGPROCEDURE)),
    ("to_regoper", |call, args| to_reg(call, args, SqlType::REGOPER)),
    ("to_regoperator", |call, args| to_reg(call, args, SqlType::REGOPERATOR)),
    ("to_regnamespace", |call, args| to_reg(call, args, SqlType::REGNAMESPACE)),
    ("to_regrole", |call, args| to_reg(call, args, SqlType::REGROLE)),
    ("to_regcollation", |call, args| to_reg(call, args, SqlType::REGCOLLATION)),
    scalar!("PG_char_to_encoding", |name: &str| Encoding::named(name).map_or(-1, Encoding::number)),
    scalar!("PG_encoding_to_char", |number: i32| Encoding::from_number(number).map_or("", Encoding::name)),
    scalar!("getdatabaseencoding", || "UTF8"),
    scalar!("pg_client_encoding", |call; | call.ctx.environment.client_encoding().encoding().name()),
    scalar!("pg_encoding_max_length_sql", |number: i32| Encoding::from_number(number).map(Encoding::max_length)),
]];

/// The staleness of CockroachDB's function of this name. It slightly exceeds the age at which a follower can serve a
/// read (`Knobs::follower_read_age`), so that one request to the leader covers many reads.
const FOLLOWER_READ_MICROS: i64 = 4_200_000;

fn format_type(call: &super::Call<'_>, args: &[&Datum]) -> Datum {
    let (Some(Datum::Oid(oid)), modifier) = (args.first(), args.get(1)) else { return Datum::Null };
    let typmod = match modifier {
        Some(Datum::Int4(typmod)) => Some(*typmod),
        _ => None,
    };
    Datum::text(format_type_under(call.ctx.environment, Oid(*oid), typmod))
}

/// The length of a fixed-length type, and for other types the bytes that the value takes in a row here.
fn column_size(value: &Datum, ty: SqlType) -> i32 {
    ty.entry().map(|entry| i32::from(entry.len)).filter(|length| *length > 0).unwrap_or_else(|| {
        let mut stored = Vec::new();
        types::stored::put(&mut stored, value);
        stored.len() as i32
    })
}

/// Resolves a name as the input function of the type does, but returns NULL if the object does not exist.
fn to_reg(call: &super::Call<'_>, args: &[&Datum], ty: SqlType) -> SqlResult<Datum> {
    let [Datum::Text(name)] = args else { return Ok(Datum::Null) };
    if name.bytes().all(|b| b.is_ascii_digit()) && (name.is_empty() || !call.ctx.settings.is_version_18) {
        return Ok(Datum::Null);
    }
    let missing = |error: &SqlError| {
        matches!(
            error.0.state.as_str(),
            sqlstate::UNDEFINED_OBJECT
                | sqlstate::UNDEFINED_TABLE
                | sqlstate::UNDEFINED_FUNCTION
                | sqlstate::INVALID_SCHEMA_NAME
                | sqlstate::AMBIGUOUS_FUNCTION
                | sqlstate::NUMERIC_VALUE_OUT_OF_RANGE
        )
    };
    match Datum::parse(name, ty, call.ctx) {
        Err(error) if missing(&error) => Ok(Datum::Null),
        result => result,
    }
}
