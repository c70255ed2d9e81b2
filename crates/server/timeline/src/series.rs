//! Turns the samples of all nodes into the columns of the console's charts and of its heatmap.

use std::collections::BTreeMap;

use keyspace::{Key, NodeId, Span};
use monitor::Latency;
use monitor::proto::{Gauge, ResourceSample};
use rpc::cluster::TrafficSample;

use super::history::Sample;
use super::keys::{KeyCounts, index_prefix};

/// The time over which the current rates of keys are averaged.
const RECENT_MS: u64 = 20_000;
/// A key with fewer requests per second is not hot, however idle the others are.
const HOT_RATE_MIN: f64 = 2.0;

/// The time axis. The last column may be shorter than the others.
#[derive(Clone, Copy, Debug)]
pub struct Columns {
    pub start_ms: u64,
    pub step_ms: u64,
    end_ms: u64,
}

impl Columns {
    pub(super) fn new(end_ms: u64, span_ms: u64, step_ms: u64) -> Columns {
        Columns { start_ms: end_ms.saturating_sub(span_ms).div_ceil(step_ms) * step_ms, step_ms, end_ms }
    }

    fn len(self) -> usize {
        self.end_ms.saturating_sub(self.start_ms).div_ceil(self.step_ms) as usize
    }

    /// The mean of a gauge in each column in which it is known.
    pub fn means(self, samples: &[ResourceSample], gauge: Gauge) -> Vec<Option<f64>> {
        let mut sums = vec![(0.0_f64, 0.0_f64); self.len()];
        for sample in samples {
            let Some(value) = sample.values.get(gauge as usize).filter(|value| value.is_finite()) else { continue };
            for (column, weight) in self.weights(sample) {
                let share = weight * (sample.end_ms - sample.start_ms) as f64;
                sums[column] = (sums[column].0 + share * f64::from(*value), sums[column].1 + share);
            }
        }
        sums.into_iter().map(|(sum, shares)| (shares > 0.0).then_some(sum / shares)).collect()
    }

    /// The columns that a sample overlaps, each with the factor that turns its counts into rates per second there.
    fn weights(self, sample: &impl Sample) -> impl Iterator<Item = (usize, f64)> {
        let (from, to) = (sample.start_ms().max(self.start_ms), sample.end_ms().min(self.end_ms));
        let seconds = sample.end_ms().saturating_sub(sample.start_ms()) as f64 / 1000.0;
        let column_at = move |at_ms: u64| (at_ms - self.start_ms) / self.step_ms;
        let overlapped = if from < to { column_at(from)..column_at(to - 1) + 1 } else { 0..0 };
        overlapped.map(move |column| {
            let start = self.start_ms + column * self.step_ms;
            let end = (start + self.step_ms).min(self.end_ms);
            (column as usize, (to.min(end) - from.max(start)) as f64 / (end - start) as f64 / seconds)
        })
    }
}

/// The sums over all nodes in one column. The rates are per second.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    pub statements: f64,
    pub errors: f64,
    latency: Vec<f64>,
}

impl Totals {
    /// A latency percentile in milliseconds, interpolated within its bucket. `None` without statements.
    pub fn latency_ms(&self, percent: f64) -> Option<f64> {
        let mut left = self.latency.iter().sum::<f64>() * percent / 100.0;
        // Each bucket ends at twice the bound of the previous one.
        let mut lower_ms = Latency::bound_micros(0) as f64 / 2_000.0;
        for count in &self.latency {
            if *count > 0.0 && left <= *count {
                return Some(lower_ms * (left / count).exp2());
            }
            left -= count;
            lower_ms *= 2.0;
        }
        None
    }
}

/// What one node is doing now.
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    /// Per second, in the last column.
    pub statements: f64,
    pub sessions: u64,
}

pub struct Throughput {
    /// `None` for a column before the first sample.
    pub totals: Vec<Option<Totals>>,
    pub nodes: BTreeMap<NodeId, Activity>,
}

impl Throughput {
    pub(super) fn of(columns: Columns, samples: &[(NodeId, &TrafficSample)]) -> Throughput {
        let (mut totals, mut nodes) = (vec![None::<Totals>; columns.len()], BTreeMap::<NodeId, Activity>::new());
        for (node, sample) in samples {
            for (column, weight) in columns.weights(*sample) {
                let sums = totals[column].get_or_insert_default();
                sums.statements += sample.statements as f64 * weight;
                sums.errors += sample.errors as f64 * weight;
                sums.latency.resize(sums.latency.len().max(sample.latency.len()), 0.0);
                sums.latency.iter_mut().zip(&sample.latency).for_each(|(sum, count)| *sum += *count as f64 * weight);
                if column + 1 == columns.len() {
                    let activity = nodes.entry(*node).or_default();
                    activity.statements += sample.statements as f64 * weight;
                    activity.sessions = sample.sessions;
                }
            }
        }
        Throughput { totals, nodes }
    }
}

/// One row of the heatmap: a span within one index, and its requests per second in each column.
pub struct Stripe {
    pub span: Span,
    pub rates: Vec<f64>,
}

pub struct Heatmap {
    /// In key order.
    pub stripes: Vec<Stripe>,
    /// The hottest keys of the last seconds, with their requests per second.
    pub hot_keys: Vec<(Key, f64)>,
    /// The requests per second to all keys in the same time.
    pub recent_rate: f64,
}

impl Heatmap {
    pub(super) fn of(columns: Columns, samples: &[(NodeId, &TrafficSample)]) -> Heatmap {
        let (mut all, mut recent) = (KeyCounts::default(), KeyCounts::default());
        let (mut recent_requests, mut recent_start_ms) = (0, columns.end_ms);
        for (_, sample) in samples.iter().filter(|(_, sample)| sample.end_ms <= columns.end_ms) {
            all.add_sample(sample);
            if sample.end_ms + RECENT_MS > columns.end_ms {
                recent.add_sample(sample);
                recent_requests += sample.segments.iter().map(|(_, requests)| requests).sum::<u64>();
                recent_start_ms = recent_start_ms.min(sample.start_ms);
            }
        }
        let mut stripes = stripes(all.finish().0.into_iter().map(|(start, _)| start).collect(), columns.len());
        samples.iter().for_each(|(_, sample)| paint(&mut stripes, columns, sample));
        let rate = |requests: u64| requests as f64 * 1000.0 / (columns.end_ms - recent_start_ms).max(1) as f64;
        let hot_keys = recent.finish().1.into_iter().map(|(key, requests)| (key, rate(requests)));
        let hot_keys = hot_keys.filter(|(_, rate)| *rate >= HOT_RATE_MIN).collect();
        Heatmap { stripes, hot_keys, recent_rate: rate(recent_requests) }
    }
}

/// Each stripe ends at the next one, or with its index.
fn stripes(starts: Vec<Key>, columns: usize) -> Vec<Stripe> {
    let stripe = |(at, start): (usize, &Key)| {
        let index_end = Key::from(index_prefix(start)).prefix_end();
        let end = starts.get(at + 1).cloned().filter(|next| *next < index_end).unwrap_or(index_end);
        Stripe { span: Span::new(start.clone(), end), rates: vec![0.0; columns] }
    };
    starts.iter().enumerate().map(stripe).collect()
}

fn paint(stripes: &mut [Stripe], columns: Columns, sample: &TrafficSample) {
    for (start, requests) in &sample.segments {
        let at = stripes.partition_point(|stripe| stripe.span.end <= *start);
        if let Some(stripe) = stripes.get_mut(at).filter(|stripe| stripe.span.contains(start)) {
            columns.weights(sample).for_each(|(column, weight)| stripe.rates[column] += *requests as f64 * weight);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_add_up_over_nodes_whatever_the_length_of_their_samples() {
        let sample = |start_ms, end_ms, statements| TrafficSample {
            start_ms,
            end_ms,
            statements,
            latency: vec![0, 0, statements],
            ..TrafficSample::default()
        };
        let (stalled, prompt) = (sample(4_000, 8_000, 40), sample(6_000, 8_000, 2));
        let found = Throughput::of(Columns::new(8_000, 6_000, 2_000), &[(NodeId(1), &stalled), (NodeId(2), &prompt)]);
        let rates: Vec<_> = found.totals.iter().map(|totals| totals.as_ref().map(|it| it.statements)).collect();
        assert_eq!(rates, [None, Some(10.0), Some(11.0)]);
        let median = found.totals[2].as_ref().and_then(|totals| totals.latency_ms(50.0)).unwrap();
        assert!((0.016..0.032).contains(&median), "{median}");
    }
}
