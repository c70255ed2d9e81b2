//! The cluster's time of day, which the oracle follows: the median of the wall clocks of the system range's voters.
//!
//! Timestamps never decrease, and users name them by the time of day. So a minority of wrong clocks must not move them.
//!
//! A silent voter counts for the previous time, so only a majority moves the time forward, and the oracle serves even
//! if no clocks agree. A sole voter or a wrong majority can still move timestamps by up to a year at a time.
//!
//! A node with a wrong clock is not stopped, because no safety rule depends on its clock. The leader asks for the
//! readings, since heartbeats would reach it only after it has begun to serve.

use env::Mono;

/// Clocks that differ by no more than this agree.
pub const TOLERANCE_MS: u64 = 1_000;

/// A time of day that was read at a known moment, and advances with this node's monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reading {
    pub unix_ms: u64,
    pub at: Mono,
}

impl Reading {
    pub fn ms_at(self, now: Mono) -> u64 {
        self.unix_ms.saturating_add(u64::try_from(now.since(self.at).as_millis()).unwrap_or(u64::MAX))
    }

    pub fn agrees_with(self, other: Reading) -> bool {
        self.distance_ms(other) <= TOLERANCE_MS
    }

    /// True if this time is later than `other`, and does not agree with it.
    pub fn is_ahead_of(self, other: Reading) -> bool {
        let now = self.at.max(other.at);
        self.ms_at(now).saturating_sub(other.ms_at(now)) > TOLERANCE_MS
    }

    pub fn distance_ms(self, other: Reading) -> u64 {
        let now = self.at.max(other.at);
        self.ms_at(now).abs_diff(other.ms_at(now))
    }

    /// The local wall clock if it agrees with this time, because it is more precise. Otherwise this time.
    pub fn correct(self, own: Reading) -> u64 {
        if self.agrees_with(own) { own.unix_ms } else { self.ms_at(own.at) }
    }

    /// The latest time that a majority of the voters has reached. A voter without a reading is assumed to have `self`.
    pub fn median(self, voters: impl Iterator<Item = Option<Reading>>, now: Mono) -> Reading {
        let mut readings: Vec<Reading> = voters.map(|reading| reading.unwrap_or(self)).collect();
        readings.sort_by_key(|reading| reading.ms_at(now));
        readings.get(readings.len().saturating_sub(1) / 2).copied().unwrap_or(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_moves_the_time_forward() {
        let reading = |unix_ms| Reading { unix_ms, at: Mono(0) };
        let median =
            |clocks: &[Option<u64>]| reading(50).median(clocks.iter().map(|ms| ms.map(reading)), Mono(0)).unix_ms;
        assert_eq!(median(&[Some(900)]), 900);
        assert_eq!(median(&[Some(900), Some(60)]), 60);
        assert_eq!(median(&[Some(900), Some(60), Some(1)]), 60);
        assert_eq!(median(&[Some(900), Some(60), None]), 60);
        assert_eq!(median(&[Some(1), Some(60), None]), 50);
        assert_eq!(median(&[Some(900), Some(900), None, None, None]), 50);
    }
}
