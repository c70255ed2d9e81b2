//! The values of AS OF SYSTEM TIME: a timestamp of the oracle, a time, or an interval from now.

use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};
use types::datetime::{from_unix_ms, to_unix_ms};
use types::{Datum, EvalContext, SqlType};

/// Fails with 22023 unless the result is before `now`.
pub fn system_time(value: Datum, ty: SqlType, now: Timestamp, eval: &EvalContext<'_>) -> SqlResult<Timestamp> {
    let invalid = |what: String| SqlError::invalid_parameter(format!("AS OF SYSTEM TIME: {what}"));
    let at = match &value {
        Datum::Int4(number) => u64::try_from(*number).ok().map(Timestamp),
        Datum::Int8(number) => u64::try_from(*number).ok().map(Timestamp),
        Datum::Numeric(number) => number.to_string().parse().ok().map(Timestamp),
        _ => match point_in_time(&value, ty, now, eval)? {
            Some(micros) => match u64::try_from(to_unix_ms(micros)) {
                Ok(ms) if ms > now.unix_ms() => Some(Timestamp::MAX),
                Ok(ms) => {
                    // The clock that the user has read may be microseconds ahead of the oracle's.
                    let at = Timestamp::from_unix_micros(ms * 1000 + micros.rem_euclid(1000).cast_unsigned());
                    Some(at.min(now.before()))
                }
                Err(_) => return Err(invalid("cannot specify timestamp before 1970".to_owned())),
            },
            None => as_text(&value).and_then(|text| text.trim().parse().ok()).map(Timestamp),
        },
    };
    match at {
        Some(at) if at >= now => Err(invalid("cannot specify timestamp in the future".to_owned())),
        Some(Timestamp::ZERO) => Err(invalid("zero timestamp is invalid".to_owned())),
        Some(at) => Ok(at),
        None => {
            let text = value.describe(ty, &EvalContext::detached());
            Err(invalid(format!("value \"{text}\" is neither timestamp, decimal, nor interval")))
        }
    }
}

fn as_text(value: &Datum) -> Option<&str> {
    match value {
        Datum::Text(text) => Some(text),
        _ => None,
    }
}

/// The time that `value` denotes, in microseconds since 2000; `None` if it is neither a time nor an interval.
fn point_in_time(value: &Datum, ty: SqlType, now: Timestamp, eval: &EvalContext<'_>) -> SqlResult<Option<i64>> {
    let parse = |text: &str, ty| Datum::parse(text, ty, eval).ok();
    let value = match value {
        Datum::Text(text) => parse(text, SqlType::TIMESTAMPTZ)
            .or_else(|| parse(text, SqlType::INTERVAL).filter(|_| text.trim().parse::<u64>().is_err())),
        // A value without a time zone is read in the session's time zone.
        Datum::Timestamp(_) | Datum::Date(_) => parse(&value.text_form(ty, eval)?, SqlType::TIMESTAMPTZ),
        value => Some(value.clone()),
    };
    Ok(match value {
        Some(Datum::TimestampTz(micros)) => Some(micros),
        Some(Datum::Interval(interval)) => {
            Some(types::timestamptz_plus_interval(from_unix_ms(now.unix_ms()), &interval, &eval.settings.time_zone)?)
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-11-21 04:00:00 UTC.
    const NOW_MS: u64 = 1_795_233_600_000;

    fn parsed(text: &str) -> Result<Timestamp, String> {
        let value = Datum::text(text);
        let eval = EvalContext::detached();
        system_time(value, SqlType::UNKNOWN, Timestamp::new(NOW_MS, 7), &eval).map_err(|error| {
            assert_eq!(error.state(), "22023");
            error.0.message
        })
    }

    #[test]
    fn the_forms_of_a_time() {
        let at = |ms| Ok(Timestamp::new(ms, 0));
        assert_eq!(parsed("-10s"), at(NOW_MS - 10_000));
        assert_eq!(parsed("-1 day"), at(NOW_MS - 86_400_000));
        assert_eq!(parsed("2026-11-21 03:59:59.25+00"), at(NOW_MS - 750));
        assert_eq!(parsed("2026-11-21 03:59:59.9995+00"), Ok(Timestamp::new(NOW_MS - 1, 1 << 17)));
        assert_eq!(
            parsed("2026-11-21 05:00:00.0009+01"),
            Ok(Timestamp::new(NOW_MS, 6)),
            "the millisecond that has begun"
        );
        assert_eq!(parsed("470600000000000000"), Ok(Timestamp(470_600_000_000_000_000)));
    }

    #[test]
    fn what_is_refused() {
        for future in ["10s", "2027-01-01", "infinity", "18446744073709551615"] {
            assert_eq!(parsed(future), Err("AS OF SYSTEM TIME: cannot specify timestamp in the future".into()));
        }
        for ancient in ["1960-01-01", "-100 years", "-infinity"] {
            assert_eq!(parsed(ancient), Err("AS OF SYSTEM TIME: cannot specify timestamp before 1970".into()));
        }
        assert!(parsed("yesteryear").unwrap_err().contains("neither timestamp, decimal, nor interval"));
        assert!(parsed("0").unwrap_err().contains("zero"));
    }
}
