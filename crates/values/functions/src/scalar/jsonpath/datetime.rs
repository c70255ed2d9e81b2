//! The items that `.datetime()` makes of strings.

use std::cmp::Ordering;

use sqlstate::{SqlError, SqlResult};
use types::datetime::{DAY, TimeZone, write_json_moment};
use types::{Datum, EvalContext, Jsonb, Settings, SqlType, compare};

use crate::formatting::parse_datetime;

#[derive(Clone, Debug)]
pub(super) struct Datetime {
    /// A date, a time or a timestamp, with or without time zone.
    value: Datum,
    /// The offset from UTC that the string had, in seconds east.
    offset: i32,
}

/// The ISO forms, in the order in which they are tried.
fn default_templates() -> impl Iterator<Item = String> {
    let with_zones = ["HH24:MI:SS.USTZH:TZM", "HH24:MI:SS.USTZH", "HH24:MI:SSTZH:TZM", "HH24:MI:SSTZH"];
    let times = with_zones.into_iter().chain(["HH24:MI:SS.US", "HH24:MI:SS"]);
    let dates = ["", "yyyy-mm-dd ", "yyyy-mm-dd\"T\""];
    let combined = dates.into_iter().flat_map(move |date| times.clone().map(move |time| format!("{date}{time}")));
    std::iter::once("yyyy-mm-dd".to_owned()).chain(combined)
}

impl Datetime {
    pub fn parse(text: &str, template: Option<&str>) -> SqlResult<Datetime> {
        let unrecognized = || {
            let message = format!("datetime format is not recognized: \"{text}\"");
            SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, message)
                .with_hint("Use a datetime template argument to specify the input data format.")
        };
        let (value, offset) = match template {
            Some(template) => parse_datetime(text, template)?,
            None if let Some(local) = text.strip_suffix(['Z', 'z']) => {
                return Datetime::parse(&format!("{local}+00"), None).map_err(|_| unrecognized());
            }
            None => default_templates()
                .find_map(|template| parse_datetime(text, &template).ok())
                .ok_or_else(unrecognized)?,
        };
        Ok(Datetime { value, offset })
    }

    /// `None` for a value of another type.
    pub fn of_value(value: &Datum) -> Option<Datetime> {
        let offset = match value {
            Datum::TimeTz(_, west) => -west,
            Datum::Date(_) | Datum::Time(_) | Datum::Timestamp(_) | Datum::TimestampTz(_) => 0,
            _ => return None,
        };
        Some(Datetime { value: value.clone(), offset })
    }

    pub fn type_of_method(method: &str) -> Option<SqlType> {
        Some(match method {
            "date" => SqlType::DATE,
            "time" => SqlType::TIME,
            "time_tz" => SqlType::TIMETZ,
            "timestamp" => SqlType::TIMESTAMP,
            "timestamp_tz" => SqlType::TIMESTAMPTZ,
            _ => return None,
        })
    }

    /// Reads one of the ISO forms, and converts it to the type of `method`.
    pub fn parse_as(
        text: &str,
        method: &str,
        ty: SqlType,
        uses_zone: bool,
        ctx: &EvalContext<'_>,
    ) -> SqlResult<Datetime> {
        let unrecognized = || {
            let message = format!("{method} format is not recognized: \"{text}\"");
            SqlError::new(sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, message)
        };
        let Datetime { value, offset } = Datetime::parse(text, None).map_err(|_| unrecognized())?;
        let (from, to) = (value.natural_type(), ty.base());
        if from != to && types::casts::find(from.oid, to.oid).is_none() {
            return Err(unrecognized());
        }
        let has_zone = |ty| matches!(ty, SqlType::TIMETZ | SqlType::TIMESTAMPTZ);
        if has_zone(from) != has_zone(to) && !uses_zone {
            let name = |ty: SqlType| ty.entry().map_or("", |entry| entry.name);
            return Err(needs_zone(name(from), name(to)));
        }
        let value = crate::native::evaluate_cast(value, ty, types::CastMethod::Function, ctx)?;
        let offset = match value {
            Datum::TimeTz(_, west) => -west,
            Datum::TimestampTz(utc) if from != to => ctx.settings.time_zone.offset_at(utc),
            _ => offset,
        };
        Ok(Datetime { value, offset })
    }

    /// The text of the SQL value, under the session's settings.
    pub fn sql_text(&self, ctx: &EvalContext<'_>) -> SqlResult<String> {
        self.value.text_form(self.value.natural_type(), ctx)
    }

    pub fn type_name(&self) -> String {
        self.value.natural_type().to_string()
    }

    /// The ISO text, in the value's own time zone.
    pub fn to_json(&self, ctx: &EvalContext<'_>) -> SqlResult<Jsonb> {
        let mut text = String::new();
        match self.value {
            Datum::Time(_) | Datum::TimeTz(..) => self.value.to_text(self.value.natural_type(), ctx, &mut text)?,
            _ => {
                let settings = Settings { time_zone: TimeZone::fixed(self.offset), ..Settings::default() };
                write_json_moment(&mut text, &self.value, &EvalContext::new(&settings, ctx.environment));
            }
        }
        if matches!(self.value, Datum::TimeTz(..)) && self.offset % 3600 == 0 {
            text.push_str(":00");
        }
        Ok(Jsonb::String(text.into()))
    }

    /// `None` if only one of the two is a time of day. Without `uses_zone`, it is an error if only one has a time zone.
    pub fn compare(&self, other: &Datetime, uses_zone: bool, ctx: &EvalContext<'_>) -> SqlResult<Option<Ordering>> {
        use Datum::{Date, Time, TimeTz, Timestamp, TimestampTz};
        let zone =
            |from: &str, to: &str| uses_zone.then_some(&ctx.settings.time_zone).ok_or_else(|| needs_zone(from, to));
        let midnight = |date: i32| i64::from(date).saturating_mul(DAY);
        Ok(Some(match (&self.value, &other.value) {
            (a, b) if a.natural_type() == b.natural_type() => compare(a, b, SqlType::UNKNOWN),
            (Date(date), Timestamp(local)) => midnight(*date).cmp(local),
            (Date(date), TimestampTz(utc)) => zone("date", "timestamptz")?.instant(midnight(*date)).cmp(utc),
            (Timestamp(local), TimestampTz(utc)) => zone("timestamp", "timestamptz")?.instant(*local).cmp(utc),
            (Time(time), zoned @ TimeTz(..)) => {
                let offset = zone("time", "timetz")?.offset_at(ctx.transaction_time);
                compare(&TimeTz(*time, -offset), zoned, SqlType::TIMETZ)
            }
            (Timestamp(_) | TimestampTz(_), Date(_) | Timestamp(_)) | (TimeTz(..), Time(_)) => {
                return Ok(other.compare(self, uses_zone, ctx)?.map(Ordering::reverse));
            }
            _ => return Ok(None),
        }))
    }
}

fn needs_zone(from: &str, to: &str) -> SqlError {
    let message = format!("cannot convert value from {from} to {to} without time zone usage");
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Use *_tz() function for time zone support.")
}
