//! The options of a backup, which SQL and the command line share.

use expr::{Datum, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Leaves room for a daily backup that starts late.
const DEFAULT_HOLD_MS: u64 = 25 * HOUR_MS;
const DEFAULT_FULL_EVERY_MS: u64 = 7 * DAY_MS;
const DURATION_MAX_MS: i128 = 100 * 365 * DAY_MS as i128;

#[derive(Clone, PartialEq, prost::Message)]
pub struct BackupOptions {
    /// Makes a full backup even if an increment is possible.
    #[prost(bool, tag = "1")]
    pub full: bool,
    /// The age of the last full backup from which on another is made.
    #[prost(uint64, optional, tag = "2")]
    pub full_every_ms: Option<u64>,
    /// Backups are deleted unless a restore to a time this far back needs them. `None` keeps all.
    #[prost(uint64, optional, tag = "3")]
    pub keep_ms: Option<u64>,
    /// How long the cluster keeps the history that the next increment needs.
    #[prost(uint64, optional, tag = "4")]
    pub hold_ms: Option<u64>,
    /// The timestamp to back up. `None` is the present.
    #[prost(fixed64, optional, tag = "5")]
    pub as_of: Option<u64>,
    /// The interval of a schedule.
    #[prost(uint64, optional, tag = "6")]
    pub every_ms: Option<u64>,
}

impl BackupOptions {
    pub(crate) fn full_every(&self) -> u64 {
        self.full_every_ms.unwrap_or(DEFAULT_FULL_EVERY_MS)
    }

    /// By default the hold of a schedule outlasts one missed run.
    pub(crate) fn hold(&self) -> u64 {
        self.hold_ms.unwrap_or(DEFAULT_HOLD_MS.max(self.every_ms.unwrap_or(0) * 2))
    }
}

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
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid duration: \"{text}\""))
            .with_hint("Write a number with a unit, such as 90m, 12h or 30d.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit() {
        let parsed = ["0", "90m", "1d 1h", "1 month", "7", "-1h", "soon"].map(|text| parse_duration(text).ok());
        assert_eq!(parsed, [Some(0), Some(5_400_000), Some(25 * HOUR_MS), Some(30 * DAY_MS), None, None, None]);
    }
}
