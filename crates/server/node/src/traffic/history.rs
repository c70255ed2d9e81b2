//! The samples of one node. Older ones are merged into longer intervals, so a day takes about 600 of them.

use rpc::cluster::TrafficSample;

use super::SAMPLE_MS;
use super::keys::KeyCounts;

const MINUTE_MS: u64 = 60_000;
pub const RETENTION_MS: u64 = 24 * 60 * MINUTE_MS;

/// The length of the intervals up to an age.
pub fn resolution_ms(age_ms: u64) -> u64 {
    match age_ms.div_ceil(MINUTE_MS) {
        0..=5 => SAMPLE_MS,
        6..=60 => 20_000,
        _ => 5 * MINUTE_MS,
    }
}

/// In the order of time, without overlaps.
#[derive(Default)]
pub struct History(Vec<TrafficSample>);

impl History {
    pub fn end_ms(&self) -> u64 {
        self.0.last().map_or(0, |sample| sample.end_ms)
    }

    pub fn after(&self, after_ms: u64) -> &[TrafficSample] {
        &self.0[self.0.partition_point(|sample| sample.end_ms <= after_ms)..]
    }

    /// Appends `samples`, which replace the known ones that they overlap.
    pub fn extend(&mut self, samples: Vec<TrafficSample>) {
        let Some(first) = samples.first() else { return };
        let minute_before = self.end_ms() / MINUTE_MS;
        self.0.truncate(self.0.partition_point(|sample| sample.end_ms <= first.start_ms));
        self.0.extend(samples);
        if self.end_ms() / MINUTE_MS != minute_before {
            self.compact();
        }
    }

    fn compact(&mut self) {
        let now_ms = self.end_ms();
        let age_ms = |sample: &TrafficSample| now_ms.saturating_sub(sample.end_ms);
        self.0.retain(|sample| age_ms(sample) < RETENTION_MS);
        self.0.dedup_by(|later, earlier| {
            let step_ms = resolution_ms(age_ms(later));
            let is_one_interval = earlier.start_ms / step_ms == later.start_ms / step_ms;
            if is_one_interval {
                merge(earlier, later);
            }
            is_one_interval
        });
    }
}

fn merge(earlier: &mut TrafficSample, later: &TrafficSample) {
    (earlier.end_ms, earlier.sessions) = (later.end_ms, later.sessions);
    earlier.statements += later.statements;
    earlier.errors += later.errors;
    earlier.latency.resize(earlier.latency.len().max(later.latency.len()), 0);
    earlier.latency.iter_mut().zip(&later.latency).for_each(|(sum, count)| *sum += count);
    let mut keys = KeyCounts::default();
    keys.add_sample(earlier);
    keys.add_sample(later);
    (earlier.segments, earlier.hot_keys) = keys.finish();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(start_ms: u64, end_ms: u64) -> TrafficSample {
        TrafficSample { start_ms, end_ms, statements: 1, ..TrafficSample::default() }
    }

    #[test]
    fn old_samples_are_merged_and_then_dropped() {
        let (mut history, a_day) = (History::default(), RETENTION_MS / SAMPLE_MS);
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
