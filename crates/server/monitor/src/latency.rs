//! A histogram of statement durations whose buckets double in width.

const BUCKETS: usize = 25;

/// The first bucket ends at 2 to this power, in microseconds.
const FIRST_POWER: u32 = 3;

#[derive(Clone, Debug, Default)]
pub struct Latency {
    /// Bucket `i` counts the durations up to [`Latency::bound_micros`] that no earlier one has. The last has no bound.
    pub buckets: [u64; BUCKETS],
    pub total_micros: u64,
}

impl Latency {
    pub const BUCKETS: usize = BUCKETS;

    pub fn bound_micros(bucket: usize) -> u64 {
        1 << (FIRST_POWER as usize + bucket)
    }

    pub(crate) fn bucket_of(micros: u64) -> usize {
        let power = u64::BITS - micros.saturating_sub(1).leading_zeros();
        (power.saturating_sub(FIRST_POWER) as usize).min(BUCKETS - 1)
    }

    pub(crate) fn record(&mut self, micros: u64) {
        self.buckets[Latency::bucket_of(micros)] += 1;
        self.total_micros += micros;
    }

    pub(crate) fn add(&mut self, other: &Latency) {
        add_counts(&mut self.buckets, &other.buckets);
        self.total_micros += other.total_micros;
    }

    /// The duration below which `fraction` of the counted ones are, interpolated within its bucket.
    pub(crate) fn quantile_micros(buckets: &[u64], fraction: f64) -> f64 {
        let mut rank = buckets.iter().sum::<u64>() as f64 * fraction;
        let mut low = 0.0;
        for (bucket, count) in buckets.iter().take(BUCKETS).enumerate() {
            let (count, high) = (*count as f64, Latency::bound_micros(bucket) as f64);
            if count > 0.0 && rank <= count {
                return low + (high - low) * rank / count;
            }
            (rank, low) = (rank - count, high);
        }
        0.0
    }
}

pub(crate) fn add_counts(sums: &mut [u64], counts: &[u64]) {
    sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_bound() {
        assert_eq!([0, 8, 9, 16, 17, u64::MAX].map(Latency::bucket_of), [0, 0, 1, 1, 2, BUCKETS - 1]);
    }

    #[test]
    fn quantiles_are_within_their_bucket() {
        let mut latency = Latency::default();
        (0..98).for_each(|_| latency.record(10));
        (0..2).for_each(|_| latency.record(1000));
        assert!((8.0..=16.0).contains(&Latency::quantile_micros(&latency.buckets, 0.5)));
        assert!((512.0..=1024.0).contains(&Latency::quantile_micros(&latency.buckets, 0.99)));
    }
}
