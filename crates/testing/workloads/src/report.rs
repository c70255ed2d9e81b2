//! What the clients of a run observed, and the result of its check.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use checker::Outcome;

use crate::session::Ended;
use crate::{Control, Error};

pub struct Report {
    pub workload: String,
    pub tally: Tally,
    /// Further lines for the reader.
    pub details: Vec<String>,
    /// On success, what was checked.
    pub verdict: Result<String, Error>,
}

/// The outcomes of a run's operations.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    pub acknowledged: u64,
    pub failed: u64,
    pub unknown: u64,
    pub elapsed: Duration,
    /// The longest time without an acknowledgement.
    pub worst_outage: Duration,
    /// How often each error occurred.
    pub errors: BTreeMap<String, u64>,
}

impl Tally {
    /// Acknowledged operations per second.
    pub fn rate(&self) -> f64 {
        self.acknowledged as f64 / self.elapsed.as_secs_f64()
    }

    /// The number of errors whose SQLSTATE is none of `codes`.
    pub fn errors_except(&self, codes: &[&str]) -> u64 {
        let is_excepted = |error: &str| codes.iter().any(|code| error.ends_with(&format!("(SQLSTATE {code})")));
        self.errors.iter().filter(|(error, _)| !is_excepted(error)).map(|(_, count)| count).sum()
    }
}

/// Builds the [`Tally`] while the clients run.
pub(crate) struct Recorder<'c> {
    control: &'c Control,
    tally: Tally,
    began: Instant,
    last_acknowledged: Instant,
}

impl Recorder<'_> {
    pub fn start(control: &Control) -> Recorder<'_> {
        let now = Instant::now();
        Recorder { control, tally: Tally::default(), began: now, last_acknowledged: now }
    }

    pub fn record<T>(&mut self, result: &Result<T, Ended>) -> Outcome {
        match result {
            Ok(_) => {
                self.end_outage();
                self.control.count_acknowledgement();
                self.tally.acknowledged += 1;
                Outcome::Ok
            }
            Err(Ended::RolledBack) => {
                self.tally.failed += 1;
                Outcome::Fail
            }
            Err(Ended::Failed(why)) => {
                self.record_error(why.clone());
                self.tally.failed += 1;
                Outcome::Fail
            }
            Err(Ended::Unknown(why)) => {
                self.record_error(why.clone());
                self.tally.unknown += 1;
                Outcome::Info
            }
        }
    }

    pub fn record_error(&mut self, error: String) {
        *self.tally.errors.entry(error).or_default() += 1;
    }

    /// The tally up to now. An outage that still lasts counts too.
    pub fn finish(&mut self) -> Tally {
        self.end_outage();
        Tally { elapsed: self.began.elapsed(), ..self.tally.clone() }
    }

    fn end_outage(&mut self) {
        let now = Instant::now();
        self.tally.worst_outage = self.tally.worst_outage.max(now - self.last_acknowledged);
        self.last_acknowledged = now;
    }
}

/// The smallest value that `percent` of the `sorted` values do not exceed, or zero if there are none.
pub fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { acknowledged, failed, unknown, .. } = self;
        let (rate, outage) = (self.rate(), self.worst_outage.as_secs_f64());
        write!(f, "{acknowledged} acknowledged ({rate:.0}/s), {failed} failed, {unknown} with unknown outcome; ")?;
        write!(f, "worst write outage {outage:.2} s")
    }
}

/// A failed verdict is left to the caller.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.workload, self.tally)?;
        self.tally.errors.iter().try_for_each(|(error, count)| write!(f, "\n  {count} x {error}"))?;
        self.details.iter().try_for_each(|line| write!(f, "\n{line}"))?;
        self.verdict.iter().try_for_each(|checked| write!(f, "\n{checked}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_the_value_at_the_nearest_rank() {
        let values: Vec<Duration> = (1..=20).map(Duration::from_secs).collect();
        assert_eq!([0, 50, 99, 100].map(|percent| percentile(&values, percent).as_secs()), [1, 10, 20, 20]);
        assert_eq!(percentile(&[], 50), Duration::ZERO);
    }

    #[test]
    fn a_deliberate_rollback_is_no_error() {
        let control = Control::default();
        let mut recorder = Recorder::start(&control);
        let deadlock = Ended::Failed("deadlock detected (SQLSTATE 40P01)".to_owned());
        for result in [Ok(()), Err(Ended::RolledBack), Err(deadlock), Err(Ended::Unknown("lost".into()))] {
            recorder.record(&result);
        }
        let tally = recorder.finish();
        assert_eq!((control.acknowledged(), tally.failed, tally.unknown), (1, 2, 1));
        assert_eq!((tally.errors_except(&[]), tally.errors_except(&["40P01"])), (2, 1));
    }
}
