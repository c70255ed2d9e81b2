//! `to_char`, `to_date`, `to_timestamp(text, text)` and `to_number`: conversion between values and text by a template.
//!
//! A template is parsed into nodes: patterns (`YYYY`, `FMDDth`, `999`) and the literals between them
//! ([`datetime_template`], [`number_template`]). For each kind of template, one file formats values and one parses
//! text. Names, separators and signs are those of the C locale, also with `TM`, `L`, `D` and `G`.
//!
//! PostgreSQL's behavior for odd templates (`S` after `V`, digits after `PR`) is defined only by its source code.
//! tests/formatting.rs compares thousands of ordinary and odd templates with a real server.

mod datetime_read;
mod datetime_template;
mod datetime_write;
mod literal;
mod moment;
mod number_read;
mod number_template;
mod number_text;
mod number_write;
mod ordinal;
mod roman;

pub(crate) use moment::parse_datetime;

use types::convert::{Date, Timestamp, TimestampTz};
use types::{Interval, Numeric};

use crate::native::{Table, scalar};

pub(crate) const FUNCTIONS: &[Table] = &[
    &[
        scalar!("timestamp_to_char", |t: Timestamp, template: &str| datetime_write::timestamp(t.0, template)),
        scalar!("timestamptz_to_char", |call; t: TimestampTz, template: &str| {
            datetime_write::timestamptz(t.0, template, &call.ctx.settings.time_zone)
        }),
        scalar!("interval_to_char", |i: &Interval, template: &str| datetime_write::interval(i, template)),
        scalar!("to_date", |text: &str, template: &str| moment::date(text, template).map(Date)),
        scalar!("to_timestamp", |call; text: &str, template: &str| {
            moment::timestamptz(text, template, call.ctx.settings).map(TimestampTz)
        }),
    ],
    &[
        scalar!("int4_to_char", |value: i32, template: &str| number_write::write(template, |t| number_text::int4(
            value, t
        ))),
        scalar!("int8_to_char", |value: i64, template: &str| number_write::write(template, |t| number_text::int8(
            value, t
        ))),
        scalar!("numeric_to_char", |value: &Numeric, template: &str| {
            number_write::write(template, |t| number_text::numeric(value, t))
        }),
        scalar!("float4_to_char", |value: f32, template: &str| {
            number_write::write(template, |t| Ok(number_text::float4(value, t)))
        }),
        scalar!("float8_to_char", |value: f64, template: &str| {
            number_write::write(template, |t| Ok(number_text::float8(value, t)))
        }),
        scalar!("numeric_to_number", |text: &str, template: &str| number_read::read(text, template)),
    ],
];
