//! The recent load of each range, from the reports of its leaders.
//!
//! Counts decay exponentially, so a short burst weighs little and an unreported range falls to zero. The load belongs
//! to the range and follows its leader. Nothing is persisted.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::RangeId;

/// The age at which a count has decayed to 1/e.
const MEMORY: Duration = Duration::from_secs(15);
/// The keys per second below which a range is forgotten.
const RATE_MIN: f64 = 0.01;

#[derive(Debug, Default)]
pub struct Loads(BTreeMap<RangeId, Rate>);

#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    per_second: f64,
    as_of: Mono,
}

impl Loads {
    /// Adds the keys that were requested from each range since its last report.
    pub fn add(&mut self, counted: &[(RangeId, u64)], now: Mono) {
        for (range, keys) in counted {
            let rate = self.0.entry(*range).or_default();
            *rate = Rate { per_second: rate.at(now) + *keys as f64 / MEMORY.as_secs_f64(), as_of: now };
        }
    }

    pub fn forget_the_idle(&mut self, now: Mono) {
        self.0.retain(|_, rate| rate.at(now) >= RATE_MIN);
    }

    /// The keys per second of the ranges in use.
    pub fn rates(&self, now: Mono) -> BTreeMap<RangeId, u64> {
        self.0.iter().map(|(range, rate)| (*range, rate.at(now) as u64)).collect()
    }
}

impl Rate {
    fn at(self, now: Mono) -> f64 {
        self.per_second * (-now.since(self.as_of).div_duration_f64(MEMORY)).exp()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_load_is_seen_as_it_is_and_fades_when_it_ends() {
        let (mut loads, range) = (Loads::default(), RangeId(2));
        let second = |second| Mono::default() + Duration::from_secs(second);
        loads.add(&[(range, 1_000)], second(1));
        assert_eq!(loads.rates(second(1))[&range], 66, "a burst");
        (2..=100).for_each(|at| loads.add(&[(range, 1_000)], second(at)));
        assert!((950..1_050).contains(&loads.rates(second(100))[&range]));
        loads.forget_the_idle(second(160));
        assert_eq!(loads.rates(second(160))[&range], 18);
        loads.forget_the_idle(second(300));
        assert!(loads.rates(second(300)).is_empty());
    }
}
