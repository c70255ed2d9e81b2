//! Durations in the options of jobs: backups, change feeds and row TTL.

use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, SqlType};

const DAY_MS: u64 = 86_400_000;
const DURATION_MAX_MS: i128 = 100 * 365 * DAY_MS as i128;

/// The milliseconds of an interval in PostgreSQL's syntax, such as `90m` or `30 days`. A month has 30 days.
pub fn parse_duration(text: &str) -> SqlResult<u64> {
    let millis = match Datum::parse(text, SqlType::INTERVAL, &EvalContext::detached()) {
        Ok(Datum::Interval(interval)) => {
            let days = i128::from(interval.months) * 30 + i128::from(interval.days);
            Some(days * i128::from(DAY_MS) + i128::from(interval.micros) / 1000)
        }
        _ => None,
    };
    // A bare number would count seconds, and `keep = 7` would then delete nearly every backup.
    let lacks_unit = text.trim().parse::<f64>().is_ok_and(|number| number != 0.0);
    let millis = millis.filter(|millis| (0..=DURATION_MAX_MS).contains(millis) && !lacks_unit);
    millis.map(|millis| millis as u64).ok_or_else(|| {
        SqlError::invalid_parameter(format!("invalid duration: \"{text}\""))
            .with_hint("Write a number with a unit, such as 90m, 12h or 30d.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit() {
        let parsed = ["0", "90m", "1d 1h", "1 month", "7", "-1h", "soon"].map(|text| parse_duration(text).ok());
        assert_eq!(parsed, [Some(0), Some(5_400_000), Some(90_000_000), Some(30 * DAY_MS), None, None, None]);
    }
}
