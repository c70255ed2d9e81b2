//! `to_char`, `to_date`, `to_timestamp(text, text)` and `to_number`: conversion between values and text by a template.
//!
//! A template is parsed into nodes: patterns (`YYYY`, `FMDDth`, `999`) and the literals between them
//! ([`datetime_template`], [`number_template`]). For each kind of template, one file formats values and one parses
//! text. The patterns `TM`, `L`, `D` and `G` follow the session's [`Locales`](types::Locales).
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

use self::datetime_template::check_locale;
use crate::native::{Table, scalar};

pub(crate) const FUNCTIONS: &[Table] = &[
    &[
        scalar!("timestamp_to_char", |call; t: Timestamp, template: &str| {
            check_locale(template, call.ctx.settings.locales)?;
            datetime_write::timestamp(t.0, template)
        }),
        scalar!("timestamptz_to_char", |call; t: TimestampTz, template: &str| {
            check_locale(template, call.ctx.settings.locales)?;
            datetime_write::timestamptz(t.0, template, &call.ctx.settings.time_zone)
        }),
        scalar!("interval_to_char", |i: &Interval, template: &str| datetime_write::interval(i, template)),
        scalar!("to_date", |call; text: &str, template: &str| {
            check_locale(template, call.ctx.settings.locales)?;
            moment::date(text, template).map(Date)
        }),
        scalar!("to_timestamp", |call; text: &str, template: &str| {
            check_locale(template, call.ctx.settings.locales)?;
            moment::timestamptz(text, template, call.ctx.settings).map(TimestampTz)
        }),
    ],
    &[
        scalar!("int4_to_char", |call; value: i32, template: &str| {
            number_write::write(template, call.ctx.settings.locales, |t| number_text::int4(value, t))
        }),
        scalar!("int8_to_char", |call; value: i64, template: &str| {
            number_write::write(template, call.ctx.settings.locales, |t| number_text::int8(value, t))
        }),
        scalar!("numeric_to_char", |call; value: &Numeric, template: &str| {
            number_write::write(template, call.ctx.settings.locales, |t| number_text::numeric(value, t))
        }),
        scalar!("float4_to_char", |call; value: f32, template: &str| {
            number_write::write(template, call.ctx.settings.locales, |t| Ok(number_text::float4(value, t)))
        }),
        scalar!("float8_to_char", |call; value: f64, template: &str| {
            number_write::write(template, call.ctx.settings.locales, |t| Ok(number_text::float8(value, t)))
        }),
        scalar!("numeric_to_number", |call; text: &str, template: &str| {
            number_read::read(text, template, call.ctx.settings.locales)
        }),
    ],
];
