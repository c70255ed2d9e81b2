//! The text and binary forms of values, for the wire protocol, literals and casts through text.
//!
//! [`Datum::parse`] and [`Datum::to_text`] are PostgreSQL's input and output functions. [`Datum::from_binary`] and
//! [`Datum::to_binary`] are its receive and send functions.

mod array;
mod binary;
mod bytea;
mod character;
mod enums;
mod number;
mod record;
mod reg;
mod tid;
mod xml;

use std::fmt::Write;

pub use crate::float_text::general as write_general;
pub(crate) use crate::float_text::{write_f32, write_f64};
pub use array::{DIMENSIONS_MAX, ELEMENTS_MAX, check_dimensions, too_large, too_many_dimensions};
pub use bytea::{parse as parse_bytea, parse_hex, write_escaped, write_hex};
pub use character::{apply_length, byte_of_char, char_count, char_end, char_of_byte};
pub use number::{parse_bool, parse_i32, write_int};
pub(crate) use number::{parse_f32, parse_f64, parse_i16, parse_i64};

use crate::datetime::*;
use crate::error::invalid_syntax;
use crate::size::check_length;
use crate::{Datum, EvalContext, Jsonb, SqlType, modules};
use interrupt::never_cancelled;
use sqlstate::{SqlError, SqlResult};

pub(crate) fn unsupported_type(ty: SqlType) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("type {} is not supported", ty.base()))
}

impl Datum {
    /// PostgreSQL's input function of the type, with the type's modifier applied as on assignment (a text
    /// that is too long for varchar(n) is an error unless only blanks are cut).
    pub fn parse(text: &str, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        interrupt::process(text.len(), &never_cancelled, || Datum::read_text(text, ty, ctx))
    }

    /// Reads a value that was stored in its text form. Earlier releases stored XML without checking it.
    pub fn parse_stored(text: &str, ty: SqlType) -> SqlResult<Datum> {
        struct StoredText;

        impl crate::Environment for StoredText {
            fn reads_stored_text(&self) -> bool {
                true
            }
        }

        Datum::parse(text, ty, &EvalContext { environment: &StoredText, ..EvalContext::detached() })
    }

    fn read_text(text: &str, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        interrupt::checkpoint();
        Ok(match ty.base() {
            SqlType::TEXT | SqlType::UNKNOWN | SqlType::CSTRING => Datum::text(text),
            SqlType::VARCHAR | SqlType::BPCHAR => return apply_length(text, ty, false).map(Datum::text),
            SqlType::NAME => Datum::text(character::name_of(text)),
            SqlType::CHAR => char_of_byte(byte_of_char(text)),
            SqlType::BOOL => Datum::Bool(parse_bool(text).ok_or_else(|| invalid_syntax("boolean", text))?),
            SqlType::INT2 => Datum::Int2(parse_i16(text)?),
            SqlType::INT4 => Datum::Int4(parse_i32(text)?),
            SqlType::INT8 | SqlType::XID8 => Datum::Int8(parse_i64(text)?),
            SqlType::FLOAT4 => Datum::Float4(parse_f32(text)?),
            SqlType::FLOAT8 => Datum::Float8(parse_f64(text)?),
            SqlType::NUMERIC => Datum::Numeric(text.parse::<crate::Numeric>()?.apply_typmod(ty.typmod)?),
            SqlType::BYTEA => Datum::Bytea(bytea::parse(text)?.into()),
            SqlType::DATE => Datum::Date(parse_date(text, ctx)?),
            SqlType::TIME => Datum::Time(parse_time(text, ty.typmod, ctx)?),
            SqlType::TIMETZ => {
                let (time, zone) = parse_timetz(text, ty.typmod, ctx)?;
                Datum::TimeTz(time, zone)
            }
            SqlType::TIMESTAMP => Datum::Timestamp(parse_timestamp(text, ty.typmod, ctx)?),
            SqlType::TIMESTAMPTZ => Datum::TimestampTz(parse_timestamptz(text, ty.typmod, ctx)?),
            SqlType::INTERVAL => Datum::Interval(Box::new(parse_interval(text, ty.typmod, ctx)?)),
            SqlType::UUID => Datum::Uuid(character::parse_uuid(text)?),
            SqlType::JSON => {
                crate::json::check(text)?;
                Datum::text(text)
            }
            SqlType::JSONB => Datum::Jsonb(Jsonb::parse(text)?.into()),
            SqlType::OID | SqlType::XID | SqlType::CID => Datum::Oid(number::parse_oid(text, ty)?),
            SqlType::VOID => Datum::text(""),
            SqlType::TID => Datum::Int8(tid::parse(text)?),
            SqlType::XML if !ctx.environment.reads_stored_text() => xml::check(text).map(|()| Datum::text(text))?,
            SqlType::ACLITEM | SqlType::XML => Datum::text(text),
            SqlType::CITEXT => Datum::text(text),
            base if base.is_row() => record::parse(text, ty, ctx)?,
            base if base.is_enum() => enums::parse(text, base, ctx)?,
            base if let Some(erased) = ctx.erase_domain(base) => {
                ctx.check_domain(Datum::parse(text, erased, ctx)?, ty)?
            }
            base if base.is_reg() => Datum::Oid(reg::parse(text, base, ctx)?),
            base if is_text_like(base) => Datum::text(text),
            base if base.entry().is_some_and(|entry| entry.is_vector()) => array::parse_vector(text, base)?,
            base if base.element().is_some() => array::parse(text, ty, ctx)?,
            base if let Some(custom) = modules::custom_type(base) => {
                (custom.parse)(text, base, ctx)?.coerced(ty, false)?
            }
            base => return Err(unsupported_type(base)),
        })
    }

    /// PostgreSQL's output function: appends the text form. Nothing is appended for NULL. It fails if the context
    /// does not know a type or a label that the value refers to, or if `out` grows beyond the limit on a string.
    pub fn to_text(&self, ty: SqlType, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        match self.shallow_bytes() {
            0 => self.write_text(ty, ctx, out)?,
            bytes => interrupt::process(bytes, &never_cancelled, || self.write_text(ty, ctx, out))?,
        }
        check_length(out.len())
    }

    fn write_text(&self, ty: SqlType, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        match self {
            Datum::Null => {}
            Datum::Bool(value) => out.push(if *value { 't' } else { 'f' }),
            Datum::Int2(value) => number::write_int(out, i64::from(*value)),
            Datum::Int4(value) => number::write_int(out, i64::from(*value)),
            Datum::Int8(tid) if ty.oid == SqlType::TID.oid => tid::write(out, *tid),
            Datum::Int8(value) => number::write_int(out, *value),
            Datum::Float4(value) => write_f32(out, *value, ctx.settings.extra_float_digits),
            Datum::Float8(value) => write_f64(out, *value, ctx.settings.extra_float_digits),
            Datum::Numeric(value) => value.write_text(out),
            Datum::Text(text) => out.push_str(text),
            Datum::Bytea(bytes) => bytea::write(out, bytes, ctx.settings.bytea_output),
            Datum::Date(date) => write_date(out, *date, ctx),
            Datum::Time(time) => write_time(out, *time),
            Datum::TimeTz(time, zone) => write_timetz(out, *time, *zone),
            Datum::Timestamp(timestamp) => write_timestamp(out, *timestamp, ctx),
            Datum::TimestampTz(utc) => write_timestamptz(out, *utc, ctx),
            Datum::Interval(interval) => write_interval(out, interval, ctx.settings.interval_style),
            Datum::Uuid(bytes) => character::write_uuid(out, bytes),
            Datum::Oid(oid) => reg::write(out, *oid, ty, ctx)?,
            // Writing to a string cannot fail.
            Datum::Jsonb(document) => drop(write!(out, "{document}")),
            Datum::Array(array) if ty.entry().is_some_and(|entry| entry.is_vector()) => {
                array::write_vector(out, array, ctx)?
            }
            Datum::Array(array) => array::write(out, array, ctx)?,
            Datum::Record(fields) => record::write(out, fields, ty, ctx)?,
            Datum::Enum(value) => enums::write(out, value, ty, ctx)?,
            Datum::Custom(value) => value.write_text(ctx, out)?,
        }
        Ok(())
    }

    /// Appends the text form to bytes, without an intermediate string for the common types.
    pub fn to_text_bytes(&self, ty: SqlType, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        match self {
            Datum::Text(text) => out.extend_from_slice(text.as_bytes()),
            Datum::Int2(value) => number::append_int(out, i64::from(*value)),
            Datum::Int4(value) => number::append_int(out, i64::from(*value)),
            Datum::Int8(value) if ty.oid != SqlType::TID.oid => number::append_int(out, *value),
            Datum::Bool(value) => out.push(if *value { b't' } else { b'f' }),
            Datum::Numeric(value) if value.heap_bytes() == 0 => value.write_text(out),
            Datum::Date(date) => write_date(out, *date, ctx),
            Datum::Timestamp(timestamp) => write_timestamp(out, *timestamp, ctx),
            Datum::TimestampTz(utc) => write_timestamptz(out, *utc, ctx),
            // This form may exceed the limit on a string.
            Datum::Bytea(bytes) if matches!(ctx.settings.bytea_output, crate::ByteaOutput::Hex) => {
                bytea::append_hex(out, bytes)?
            }
            other => {
                let mut text = String::with_capacity(32);
                other.to_text(ty, ctx, &mut text)?;
                out.extend_from_slice(text.as_bytes());
            }
        }
        Ok(())
    }

    /// The text form as a new string.
    pub fn text_form(&self, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<String> {
        match self {
            Datum::Text(text) => Ok(text.to_string()),
            _ => {
                let mut out = String::new();
                self.to_text(ty, ctx, &mut out).map(|()| out)
            }
        }
    }

    /// The text form as a value of the type text.
    pub fn to_text_datum(&self, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        Ok(match self {
            Datum::Text(_) => self.clone(),
            Datum::Int4(value) => number::int_datum(i64::from(*value)),
            Datum::Int8(value) if ty.oid != SqlType::TID.oid => number::int_datum(*value),
            _ => Datum::text(self.text_form(ty, ctx)?),
        })
    }

    /// The text form for a message, which must not fail itself. If there is none, the text says why.
    pub fn describe(&self, ty: SqlType, ctx: &EvalContext<'_>) -> String {
        self.text_form(ty, ctx).unwrap_or_else(|error| format!("<{}>", error.0.message))
    }

    /// The type that the variant implies. It serves for fields of anonymous records, whose declared types are unknown.
    pub fn natural_type(&self) -> SqlType {
        match self {
            Datum::Null => SqlType::UNKNOWN,
            Datum::Bool(_) => SqlType::BOOL,
            Datum::Int2(_) => SqlType::INT2,
            Datum::Int4(_) => SqlType::INT4,
            Datum::Int8(_) => SqlType::INT8,
            Datum::Float4(_) => SqlType::FLOAT4,
            Datum::Float8(_) => SqlType::FLOAT8,
            Datum::Numeric(_) => SqlType::NUMERIC,
            Datum::Text(_) => SqlType::TEXT,
            Datum::Bytea(_) => SqlType::BYTEA,
            Datum::Date(_) => SqlType::DATE,
            Datum::Time(_) => SqlType::TIME,
            Datum::TimeTz(..) => SqlType::TIMETZ,
            Datum::Timestamp(_) => SqlType::TIMESTAMP,
            Datum::TimestampTz(_) => SqlType::TIMESTAMPTZ,
            Datum::Interval(_) => SqlType::INTERVAL,
            Datum::Uuid(_) => SqlType::UUID,
            Datum::Oid(_) => SqlType::OID,
            Datum::Jsonb(_) => SqlType::JSONB,
            Datum::Array(array) => array.element.base().array().unwrap_or(SqlType::ANYARRAY),
            Datum::Record(_) => SqlType::RECORD,
            Datum::Enum(value) => value.ty(),
            Datum::Custom(value) => value.ty(),
        }
    }
}

/// Types that are represented as text: pg_node_tree and refcursor.
pub(crate) fn is_text_like(ty: SqlType) -> bool {
    matches!(ty.oid.0, 194 | 1790)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn check(ty: SqlType, text: &str, expected: &str) {
        let ctx = EvalContext::detached();
        let datum = Datum::parse(text, ty, &ctx).unwrap_or_else(|error| panic!("{ty} {text:?}: {error}"));
        assert_eq!(datum.text_form(ty, &ctx).unwrap(), expected, "{ty} {text:?}");
        let mut bytes = Vec::new();
        datum.to_text_bytes(ty, &ctx, &mut bytes).unwrap();
        assert_eq!(String::from_utf8(bytes).unwrap(), expected);
        assert!(datum.to_text_datum(ty, &ctx).unwrap().is_identical(&Datum::text(expected)), "{ty} {text:?}");
        let mut binary = Vec::new();
        datum.to_binary(ty, &ctx, &mut binary).unwrap();
        let back = Datum::from_binary(&binary, ty, &ctx).unwrap_or_else(|error| panic!("{ty} {text:?}: {error}"));
        assert_eq!(back.text_form(ty, &ctx).unwrap(), expected, "{ty} {text:?} through binary");
    }

    #[test]
    fn binary_input_applies_the_modifier() {
        use SqlType as T;
        let ctx = EvalContext::detached();
        for (ty, modifier, text, expected) in [
            (T::TIME, 0, "01:00:00.55", "01:00:01"),
            (T::TIMETZ, 1, "01:00:00.55+02", "01:00:00.6+02"),
            (T::TIMESTAMP, 0, "2024-01-02 01:00:00.55", "2024-01-02 01:00:01"),
            (T::TIMESTAMPTZ, 0, "2024-01-02 01:00:00.55+00", "2024-01-02 01:00:01+00"),
            (T::NUMERIC, 3, "2.55", "3"),
            (T::BPCHAR, 3, "a", "a  "),
        ] {
            let mut binary = Vec::new();
            Datum::parse(text, ty, &ctx).unwrap().to_binary(ty, &ctx, &mut binary).unwrap();
            let modified = ty.with_typmod(crate::typmod_in(ty.oid, &[modifier]).unwrap());
            let read = Datum::from_binary(&binary, modified, &ctx).unwrap();
            assert_eq!(read.text_form(ty, &ctx).unwrap(), expected, "{modified}");
        }
    }

    #[test]
    fn what_is_read_is_written() {
        use SqlType as T;
        for (ty, text, expected) in [
            (T::BOOL, " yes ", "t"),
            (T::INT4, " -42 ", "-42"),
            (T::INT8, "-9223372036854775808", "-9223372036854775808"),
            (T::FLOAT8, "1e15", "1e+15"),
            (T::FLOAT8, "123456789012345", "123456789012345"),
            (T::FLOAT8, "0.0001", "0.0001"),
            (T::FLOAT8, "0.00001", "1e-05"),
            (T::FLOAT8, "-0", "-0"),
            (T::FLOAT8, "inf", "Infinity"),
            (T::FLOAT4, "0.1", "0.1"),
            (T::FLOAT4, "1234567", "1.234567e+06"),
            (T::NUMERIC, "1.50", "1.50"),
            (T::NUMERIC, "-1e-40", &format!("-0.{}1", "0".repeat(39))),
            (T::NUMERIC, "1e-41", &format!("0.{}1", "0".repeat(40))),
            (T::TIMESTAMP, "0001-01-02 03:04:05.000010", "0001-01-02 03:04:05.00001"),
            (T::BPCHAR.with_typmod(204), "ä", &format!("ä{}", " ".repeat(199))),
            (T::BYTEA, "\\x00FF", "\\x00ff"),
            (T::BYTEA, "a\\000\\\\", "\\x61005c"),
            (T::DATE, "2024-02-29", "2024-02-29"),
            (T::DATE, "0044-03-15 BC", "0044-03-15 BC"),
            (T::DATE, "infinity", "infinity"),
            (T::TIMESTAMP, "2024-01-02T03:04:05.678", "2024-01-02 03:04:05.678"),
            (T::TIMESTAMP, "294276-12-31 23:59:59.999999", "294276-12-31 23:59:59.999999"),
            (T::TIMESTAMPTZ, "2024-01-02 03:04:05+02", "2024-01-02 01:04:05+00"),
            (T::TIME, "04:05:06.789", "04:05:06.789"),
            (T::TIME, "4:05 PM", "16:05:00"),
            (T::TIMETZ, "04:05:06-08", "04:05:06-08"),
            (T::INTERVAL, "1 mon -2 days", "1 mon -2 days"),
            (T::UUID, "{A0EEBC99-9C0B4EF8BB6D6BB9BD380A11}", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
            (T::JSONB, "{\"b\":1, \"a\":[]}", "{\"a\": [], \"b\": 1}"),
            (T::INT4_ARRAY, "{1,NULL,3}", "{1,NULL,3}"),
            (T::INT4_ARRAY, "[0:1]={1,2}", "[0:1]={1,2}"),
            (T::INT4_ARRAY, "{{1,2},{3,4}}", "{{1,2},{3,4}}"),
            (T::TEXT_ARRAY, "{a,\"b c\",\"\",\"NULL\",\"q\\\"\"}", "{a,\"b c\",\"\",\"NULL\",\"q\\\"\"}"),
            (T::INT2VECTOR, "1 2 3", "1 2 3"),
            (T::BPCHAR.with_typmod(9), "ab", "ab   "),
            (T::VARCHAR.with_typmod(6), "ab  ", "ab"),
            (T::NAME, &"x".repeat(100), &"x".repeat(63)),
            (T::REGTYPE, "int[]", "integer[]"),
            (T::REGPROC, "now", "now"),
            (T::OID, "4294967295", "4294967295"),
            (T::XID8, "470000000000000001", "470000000000000001"),
            (T::TID, "(4294967295,65535)", "(4294967295,65535)"),
            (T::TID, " ( 0, 1 ) ", "(0,1)"),
        ] {
            check(ty, text, expected);
        }
    }

    #[test]
    fn errors_match_postgres() {
        use SqlType as T;
        let ctx = EvalContext::detached();
        for (ty, text, state, message) in [
            (T::INT4, "abc", "22P02", "invalid input syntax for type integer: \"abc\""),
            (T::INT4, "2147483648", "22003", "value \"2147483648\" is out of range for type integer"),
            (T::FLOAT8, "1e400", "22003", "\"1e400\" is out of range for type double precision"),
            (T::BOOL, "maybe", "22P02", "invalid input syntax for type boolean: \"maybe\""),
            (T::DATE, "2023-02-29", "22008", "date/time field value out of range: \"2023-02-29\""),
            (T::DATE, "hello", "22007", "invalid input syntax for type date: \"hello\""),
            (T::TIMESTAMP, "13/13/2020", "22008", "date/time field value out of range: \"13/13/2020\""),
            (T::UUID, "x", "22P02", "invalid input syntax for type uuid: \"x\""),
            (T::TID, "(0,65536)", "22P02", "invalid input syntax for type tid: \"(0,65536)\""),
            (T::BYTEA, "\\x0", "22023", "invalid hexadecimal data: odd number of digits"),
            (T::INT4_ARRAY, "1,2", "22P02", "malformed array literal: \"1,2\""),
            (T::VARCHAR.with_typmod(6), "abc", "22001", "value too long for type character varying(2)"),
            (T::REGTYPE, "nosuch", "42704", "type \"nosuch\" does not exist"),
        ] {
            let error = Datum::parse(text, ty, &ctx).unwrap_err().0;
            assert_eq!((error.state.as_str(), &error.message[..]), (state, message));
        }
    }

    proptest! {
        #[test]
        fn floats_round_trip(value: f64, small: f32) {
            let ctx = EvalContext::detached();
            let text = Datum::Float8(value).text_form(SqlType::FLOAT8, &ctx).unwrap();
            if let Datum::Float8(back) = Datum::parse(&text, SqlType::FLOAT8, &ctx).unwrap() {
                prop_assert!(back == value || back.is_nan() && value.is_nan(), "{text}");
            }
            let text = Datum::Float4(small).text_form(SqlType::FLOAT4, &ctx).unwrap();
            if let Datum::Float4(back) = Datum::parse(&text, SqlType::FLOAT4, &ctx).unwrap() {
                prop_assert!(back == small || back.is_nan() && small.is_nan(), "{text}");
            }
        }

        #[test]
        fn timestamps_round_trip(value in -211_813_488_000_000_000_i64..9_223_371_331_200_000_000) {
            let ctx = EvalContext::detached();
            let text = Datum::Timestamp(value).text_form(SqlType::TIMESTAMP, &ctx).unwrap();
            match Datum::parse(&text, SqlType::TIMESTAMP, &ctx).unwrap() {
                Datum::Timestamp(back) => prop_assert_eq!(back, value, "{}", text),
                other => prop_assert!(false, "{:?}", other),
            }
        }

        /// A leading blank sends the same text through the general parser.
        #[test]
        fn iso_timestamps_are_read_as_by_the_general_parser(
            text in concat!(
                "[02][09]0[04]-[01][0-3]-[0-3][019]([ T][012][0-4]:[056][09]:[056][09](\\.[0-9]{0,7})?)?",
                "(Z|[-+][01][056](:?[036]0)?)?",
            ),
        ) {
            let settings = crate::Settings { time_zone: TimeZone::named("Europe/Oslo").unwrap(), ..Default::default() };
            let ctx = EvalContext { settings: &settings, ..EvalContext::detached() };
            for ty in [SqlType::DATE, SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ] {
                let read = |text: &str| format!("{:?}", Datum::parse(text, ty, &ctx).map_err(|error| error.0.state));
                prop_assert_eq!(read(&text), read(&format!(" {text}")));
            }
        }

        #[test]
        fn garbage_never_panics(text: String, bytes: Vec<u8>) {
            let ctx = EvalContext::detached();
            for entry in crate::all() {
                let _ = Datum::parse(&text, entry.oid.into(), &ctx);
                let _ = Datum::from_binary(&bytes, entry.oid.into(), &ctx);
            }
        }

        #[test]
        fn almost_times_never_panic(text in "[-+0-9:./ JTtZaepmbcdnowisyrh]{0,24}") {
            let ctx = EvalContext::detached();
            for ty in [SqlType::DATE, SqlType::TIME, SqlType::TIMETZ, SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ, SqlType::INTERVAL] {
                let _ = Datum::parse(&text, ty, &ctx);
            }
        }
    }
}
