//! The samples of one node. Older ones are merged into longer intervals, so a day takes about 600 of them.

pub const SAMPLE_MS: u64 = 2_000;
pub const MINUTE_MS: u64 = 60_000;
pub const RETENTION_MS: u64 = 24 * 60 * MINUTE_MS;

/// The length of the intervals up to an age.
pub fn resolution_ms(age_ms: u64) -> u64 {
    match age_ms.div_ceil(MINUTE_MS) {
        0..=5 => SAMPLE_MS,
        6..=60 => 20_000,
        _ => 5 * MINUTE_MS,
    }
}

/// What was measured in an interval of wall-clock time.
pub trait Sample {
    fn start_ms(&self) -> u64;

    fn end_ms(&self) -> u64;

    /// Extends this sample by the one that follows it.
    fn absorb(&mut self, later: &Self);

    /// The length of the intervals into which samples of this age are merged.
    fn step_ms(age_ms: u64) -> u64 {
        resolution_ms(age_ms)
    }
}

/// In the order of time, without overlaps.
#[derive(Default)]
pub struct History<S>(Vec<S>);

impl<S: Sample> History<S> {
    pub fn end_ms(&self) -> u64 {
        self.0.last().map_or(0, S::end_ms)
    }

    pub fn after(&self, after_ms: u64) -> &[S] {
        &self.0[self.0.partition_point(|sample| sample.end_ms() <= after_ms)..]
    }

    /// Appends `samples`, which replace the known ones that they overlap.
    pub fn extend(&mut self, samples: Vec<S>) {
        let Some(first) = samples.first() else { return };
        let minute_before = self.end_ms() / MINUTE_MS;
        self.0.truncate(self.0.partition_point(|sample| sample.end_ms() <= first.start_ms()));
        self.0.extend(samples);
        if self.end_ms() / MINUTE_MS != minute_before {
            self.compact();
        }
    }

    fn compact(&mut self) {
        let now_ms = self.end_ms();
        let age_ms = |sample: &S| now_ms.saturating_sub(sample.end_ms());
        self.0.retain(|sample| age_ms(sample) < RETENTION_MS);
        self.0.dedup_by(|later, earlier| {
            let step_ms = S::step_ms(age_ms(later));
            let is_one_interval = earlier.start_ms() / step_ms == later.start_ms() / step_ms;
            if is_one_interval {
                earlier.absorb(later);
            }
            is_one_interval
        });
    }
}

#[cfg(test)]
mod tests {
    use rpc::cluster::TrafficSample;

    use super::*;

    fn sample(start_ms: u64, end_ms: u64) -> TrafficSample {
        TrafficSample { start_ms, end_ms, statements: 1, ..TrafficSample::default() }
    }

    #[test]
    fn old_samples_are_merged_and_then_dropped() {
        let (mut history, a_day) = (History::<TrafficSample>::default(), RETENTION_MS / SAMPLE_MS);
        for number in 0..a_day + 3_000 {
            history.extend(vec![sample(number * SAMPLE_MS, (number + 1) * SAMPLE_MS)]);
        }
        assert!(history.0.len() < 650, "{}", history.0.len());
        assert_eq!(history.0.iter().map(|sample| sample.statements).sum::<u64>(), a_day);
        let recent = history.after(history.end_ms() - 5 * MINUTE_MS);
        assert!(recent.iter().all(|sample| sample.end_ms - sample.start_ms == SAMPLE_MS));
    }

    #[test]
    fn a_merged_sample_replaces_its_parts() {
        let mut history = History::default();
        history.extend(vec![sample(18_000, 20_000), sample(20_000, 22_000)]);
        history.extend(vec![sample(20_000, 40_000)]);
        assert_eq!(history.0, [sample(18_000, 20_000), sample(20_000, 40_000)]);
    }
}
