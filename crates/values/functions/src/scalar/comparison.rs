//! The comparison operators, three-way comparisons and larger/smaller functions of the basic types.

use std::cmp::Ordering;
use std::convert::identity;

use types::convert::{Date, OidArg, Time, TimeTz, Timestamp, TimestampTz};
use types::datetime::TimeZone;
use types::io::byte_of_char;
use types::{Datum, Interval, Jsonb, Numeric, SqlType, compare, compare_floats, compare_timetz};

use crate::native::{Call, Table, comparisons, scalar};

/// The six comparisons, named `{prefix}eq` … with `$gap` before the four that order.
macro_rules! six {
    ($prefix:literal, $gap:literal, $gap_eq:literal, $a:ty, $b:ty, |$x:ident, $y:ident| $order:expr) => {
        &[
            scalar!(concat!($prefix, $gap_eq, "eq"), |$x: $a, $y: $b| $order == Ordering::Equal),
            scalar!(concat!($prefix, $gap_eq, "ne"), |$x: $a, $y: $b| $order != Ordering::Equal),
            scalar!(concat!($prefix, $gap, "lt"), |$x: $a, $y: $b| $order == Ordering::Less),
            scalar!(concat!($prefix, $gap, "le"), |$x: $a, $y: $b| $order != Ordering::Greater),
            scalar!(concat!($prefix, $gap, "gt"), |$x: $a, $y: $b| $order == Ordering::Greater),
            scalar!(concat!($prefix, $gap, "ge"), |$x: $a, $y: $b| $order != Ordering::Less),
        ]
    };
}

/// The six comparisons for values of one type, in the order of [`compare`].
macro_rules! six_generic {
    ($prefix:literal, $gap:literal) => {
        six!($prefix, $gap, $gap, &Datum, &Datum, |a, b| compare(a, b, a.natural_type()))
    };
}

/// The six comparisons for strings under the collation of the call. `$seen` gives the part of a string that is
/// compared.
macro_rules! six_collated {
    ($prefix:literal, $gap:literal, $suffix:literal, $seen:path) => {
        &[
            scalar!(concat!($prefix, "eq", $suffix), |call; a: &str, b: &str| call.collation().equal($seen(a), $seen(b))),
            scalar!(concat!($prefix, "ne", $suffix), |call; a: &str, b: &str| !call.collation().equal($seen(a), $seen(b))),
            scalar!(concat!($prefix, $gap, "lt", $suffix), |call; a: &str, b: &str| collated(call, $seen(a), $seen(b)).is_lt()),
            scalar!(concat!($prefix, $gap, "le", $suffix), |call; a: &str, b: &str| collated(call, $seen(a), $seen(b)).is_le()),
            scalar!(concat!($prefix, $gap, "gt", $suffix), |call; a: &str, b: &str| collated(call, $seen(a), $seen(b)).is_gt()),
            scalar!(concat!($prefix, $gap, "ge", $suffix), |call; a: &str, b: &str| collated(call, $seen(a), $seen(b)).is_ge()),
        ]
    };
}

#[inline]
fn collated(call: &Call<'_>, a: &str, b: &str) -> Ordering {
    call.collation().compare(a, b)
}

fn unpadded(text: &str) -> &str {
    text.trim_end_matches(' ')
}

/// Compares a date with a timestamp, also if the date is beyond the range of timestamps.
fn date_timestamp(date: Date, timestamp: i64) -> Ordering {
    types::datetime::compare_date_timestamp(date.0, timestamp)
}

fn timestamp_timestamptz(local: i64, utc: i64, zone: &TimeZone) -> Ordering {
    zone.instant(local).cmp(&utc)
}

fn date_timestamptz(date: Date, utc: i64, zone: &TimeZone) -> Ordering {
    match types::datetime::arithmetic::date_to_timestamp(date.0) {
        Ok(local) => timestamp_timestamptz(local, utc, zone),
        // The date is greater than every timestamp but infinity.
        Err(_) if utc == i64::MAX => Ordering::Less,
        Err(_) => Ordering::Greater,
    }
}

macro_rules! six_zoned {
    ($prefix:literal, $suffix:literal, $a:ty, $b:ty, |$call:ident, $x:ident, $y:ident| $order:expr) => {
        &[
            scalar!(concat!($prefix, "_eq_", $suffix), |$call; $x: $a, $y: $b| $order == Ordering::Equal),
            scalar!(concat!($prefix, "_ne_", $suffix), |$call; $x: $a, $y: $b| $order != Ordering::Equal),
            scalar!(concat!($prefix, "_lt_", $suffix), |$call; $x: $a, $y: $b| $order == Ordering::Less),
            scalar!(concat!($prefix, "_le_", $suffix), |$call; $x: $a, $y: $b| $order != Ordering::Greater),
            scalar!(concat!($prefix, "_gt_", $suffix), |$call; $x: $a, $y: $b| $order == Ordering::Greater),
            scalar!(concat!($prefix, "_ge_", $suffix), |$call; $x: $a, $y: $b| $order != Ordering::Less),
            scalar!(concat!($prefix, "_cmp_", $suffix), |$call; $x: $a, $y: $b| $order as i32),
        ]
    };
}

pub(super) const FUNCTIONS: &[Table] = &[
    six!("int2", "", "", i16, i16, |a, b| a.cmp(&b)),
    six!("int4", "", "", i32, i32, |a, b| a.cmp(&b)),
    six!("int8", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("xid8", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("tid", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("int24", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("int42", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("int28", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("int82", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("int48", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("int84", "", "", i64, i64, |a, b| a.cmp(&b)),
    six!("float4", "", "", f64, f64, |a, b| compare_floats(a, b)),
    six!("float8", "", "", f64, f64, |a, b| compare_floats(a, b)),
    six!("float48", "", "", f64, f64, |a, b| compare_floats(a, b)),
    six!("float84", "", "", f64, f64, |a, b| compare_floats(a, b)),
    six!("numeric", "_", "_", &Numeric, &Numeric, |a, b| a.cmp(b)),
    six!("bool", "", "", bool, bool, |a, b| a.cmp(&b)),
    six_collated!("text", "_", "", identity),
    six_collated!("name", "", "", identity),
    six_collated!("name", "", "text", identity),
    six_collated!("text", "", "name", identity),
    six_collated!("bpchar", "", "", unpadded),
    six!("char", "", "", &str, &str, |a, b| byte_of_char(a).cmp(&byte_of_char(b))),
    six!("bytea", "", "", &[u8], &[u8], |a, b| a.cmp(b)),
    six!("oid", "", "", OidArg, OidArg, |a, b| a.0.cmp(&b.0)),
    six!("date", "_", "_", Date, Date, |a, b| a.0.cmp(&b.0)),
    six!("time", "_", "_", Time, Time, |a, b| a.0.cmp(&b.0)),
    six!("timetz", "_", "_", TimeTz, TimeTz, |a, b| compare_timetz((a.0, a.1), (b.0, b.1))),
    // Both kinds of timestamp share these.
    six_generic!("timestamp", "_"),
    six!("interval", "_", "_", &Interval, &Interval, |a, b| a.comparison_micros().cmp(&b.comparison_micros())),
    six!("uuid", "_", "_", [u8; 16], [u8; 16], |a, b| a.cmp(&b)),
    &[
        scalar!("jsonb_eq", |a: &Jsonb, b: &Jsonb| a == b),
        scalar!("jsonb_ne", |a: &Jsonb, b: &Jsonb| a != b),
        scalar!("jsonb_lt", |call; a: &Jsonb, b: &Jsonb| a.compare(b, call.collation()).is_lt()),
        scalar!("jsonb_le", |call; a: &Jsonb, b: &Jsonb| a.compare(b, call.collation()).is_le()),
        scalar!("jsonb_gt", |call; a: &Jsonb, b: &Jsonb| a.compare(b, call.collation()).is_gt()),
        scalar!("jsonb_ge", |call; a: &Jsonb, b: &Jsonb| a.compare(b, call.collation()).is_ge()),
    ],
    comparisons!("array_"),
    six!("oidvector", "", "", &Datum, &Datum, |a, b| compare(a, b, SqlType::OIDVECTOR)),
    six_generic!("record", "_"),
    six!("record_image", "_", "_", &Datum, &Datum, |a, b| compare_images(a, b)),
    six_zoned!("date", "timestamp", Date, Timestamp, |_call, a, b| date_timestamp(a, b.0)),
    six_zoned!("timestamp", "date", Timestamp, Date, |_call, a, b| date_timestamp(b, a.0).reverse()),
    six_zoned!("date", "timestamptz", Date, TimestampTz, |call, a, b| date_timestamptz(
        a,
        b.0,
        &call.ctx.settings.time_zone
    )),
    six_zoned!("timestamptz", "date", TimestampTz, Date, |call, a, b| date_timestamptz(
        b,
        a.0,
        &call.ctx.settings.time_zone
    )
    .reverse()),
    six_zoned!("timestamp", "timestamptz", Timestamp, TimestampTz, |call, a, b| timestamp_timestamptz(
        a.0,
        b.0,
        &call.ctx.settings.time_zone
    )),
    six_zoned!("timestamptz", "timestamp", TimestampTz, Timestamp, |call, a, b| timestamp_timestamptz(
        b.0,
        a.0,
        &call.ctx.settings.time_zone
    )
    .reverse()),
    EQUALITY_ONLY,
    PATTERN_ORDER,
    THREE_WAY,
    EXTREMES,
];

/// The order of `*<` and its relatives, under which only identical rows are equal.
fn compare_images(a: &Datum, b: &Datum) -> Ordering {
    let image = |value| {
        let mut bytes = Vec::new();
        types::stored::put(&mut bytes, value);
        bytes
    };
    compare(&a.without_part_types(), &b.without_part_types(), SqlType::RECORD).then_with(|| image(a).cmp(&image(b)))
}

/// An integer is compared with an xid as unsigned.
fn xid_bits(value: &Datum) -> Option<u32> {
    match value {
        Datum::Oid(xid) => Some(*xid),
        Datum::Int4(xid) => Some(*xid as u32),
        _ => None,
    }
}

const EQUALITY_ONLY: Table = &[
    scalar!("xideq", |a: &Datum, b: &Datum| xid_bits(a) == xid_bits(b)),
    scalar!("xidneq", |a: &Datum, b: &Datum| xid_bits(a) != xid_bits(b)),
    scalar!("cideq", |a: OidArg, b: OidArg| a.0 == b.0),
    scalar!("aclitem_eq", |a: &str, b: &str| a == b),
];

const PATTERN_ORDER: Table = &[
    scalar!("text_pattern_lt", |a: &str, b: &str| a.cmp(b).is_lt()),
    scalar!("text_pattern_le", |a: &str, b: &str| a.cmp(b).is_le()),
    scalar!("text_pattern_gt", |a: &str, b: &str| a.cmp(b).is_gt()),
    scalar!("text_pattern_ge", |a: &str, b: &str| a.cmp(b).is_ge()),
    scalar!("bpchar_pattern_lt", |a: &str, b: &str| unpadded(a).cmp(unpadded(b)).is_lt()),
    scalar!("bpchar_pattern_le", |a: &str, b: &str| unpadded(a).cmp(unpadded(b)).is_le()),
    scalar!("bpchar_pattern_gt", |a: &str, b: &str| unpadded(a).cmp(unpadded(b)).is_gt()),
    scalar!("bpchar_pattern_ge", |a: &str, b: &str| unpadded(a).cmp(unpadded(b)).is_ge()),
];

/// The three-way comparisons, which return -1, 0 or 1.
const THREE_WAY: Table = &[
    scalar!("btint2cmp", |a: i16, b: i16| a.cmp(&b) as i32),
    scalar!("btint4cmp", |a: i32, b: i32| a.cmp(&b) as i32),
    scalar!("btint8cmp", |a: i64, b: i64| a.cmp(&b) as i32),
    scalar!("xid8cmp", |a: i64, b: i64| a.cmp(&b) as i32),
    scalar!("bttidcmp", |a: i64, b: i64| a.cmp(&b) as i32),
    scalar!("btfloat4cmp", |a: f64, b: f64| compare_floats(a, b) as i32),
    scalar!("btfloat8cmp", |a: f64, b: f64| compare_floats(a, b) as i32),
    scalar!("btboolcmp", |a: bool, b: bool| a.cmp(&b) as i32),
    scalar!("btoidcmp", |a: OidArg, b: OidArg| a.0.cmp(&b.0) as i32),
    ("bttextcmp", three_way),
    ("btnamecmp", three_way),
    ("btnametextcmp", three_way),
    ("bttextnamecmp", three_way),
    scalar!("btcharcmp", |a: &str, b: &str| byte_of_char(a).cmp(&byte_of_char(b)) as i32),
    scalar!("bpcharcmp", |call; a: &str, b: &str| collated(call, unpadded(a), unpadded(b)) as i32),
    scalar!("byteacmp", |a: &[u8], b: &[u8]| a.cmp(b) as i32),
    scalar!("numeric_cmp", |a: &Numeric, b: &Numeric| a.cmp(b) as i32),
    scalar!("date_cmp", |a: Date, b: Date| a.0.cmp(&b.0) as i32),
    scalar!("time_cmp", |a: Time, b: Time| a.0.cmp(&b.0) as i32),
    scalar!("timetz_cmp", |a: TimeTz, b: TimeTz| compare_timetz((a.0, a.1), (b.0, b.1)) as i32),
    scalar!("timestamp_cmp", |a: &Datum, b: &Datum| compare(a, b, a.natural_type()) as i32),
    scalar!("interval_cmp", |a: &Interval, b: &Interval| a.comparison_micros().cmp(&b.comparison_micros()) as i32),
    scalar!("uuid_cmp", |a: [u8; 16], b: [u8; 16]| a.cmp(&b) as i32),
    scalar!("jsonb_cmp", |call; a: &Jsonb, b: &Jsonb| a.compare(b, call.collation()) as i32),
    ("btarraycmp", three_way),
    ("btrecordcmp", three_way),
];

fn three_way(call: &Call<'_>, args: &[&Datum]) -> sqlstate::SqlResult<Datum> {
    Ok(Datum::Int4(call.order(args) as i32))
}

macro_rules! extremes {
    ($($larger:literal, $smaller:literal;)*) => {
        &[$(
            ($larger, |call, args| Ok(args[usize::from(call.order(args).is_le())].clone())),
            ($smaller, |call, args| Ok(args[usize::from(call.order(args).is_ge())].clone())),
        )*]
    };
}

const EXTREMES: Table = extremes! {
    "text_larger", "text_smaller";
    "numeric_larger", "numeric_smaller";
    "xid8_larger", "xid8_smaller";
    "float4larger", "float4smaller";
    "float8larger", "float8smaller";
    "date_larger", "date_smaller";
    "time_larger", "time_smaller";
    "timetz_larger", "timetz_smaller";
    "timestamp_larger", "timestamp_smaller";
    "interval_larger", "interval_smaller";
    "oidlarger", "oidsmaller";
    "tidlarger", "tidsmaller";
    "array_larger", "array_smaller";
    "bpchar_larger", "bpchar_smaller";
    "citext_larger", "citext_smaller";
};
