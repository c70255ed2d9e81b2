//! The work that a range's requests cause, and a sample of them.
//!
//! The costs of all requests are laid end to end, and about [`SAMPLES`] points per second on that line select the samples. So a
//! key is sampled in proportion to its cost, and an unsampled request costs one addition. All other figures are estimated from
//! the samples. They are exact while a range is asked for few keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Mono};
use keyspace::{Key, NodeId, Span};
use rpc::load::{HOP, Work};
use smallvec::SmallVec;

/// The target count of samples per second.
const SAMPLES: u64 = 64;
const SAMPLES_MAX: usize = 256;
/// The work of fetching a timestamp at each end. Concurrent fetches share a message.
const TIMESTAMP: u64 = HOP / 2;

/// The work of one request, in microseconds. See [`Work`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    pub leader: u64,
    pub follower: u64,
    pub hop: u64,
    /// The count of keys and spans, which share the cost equally.
    pub keys: u64,
}

impl Cost {
    fn total(&self) -> u64 {
        self.leader + 2 * self.follower + self.hop
    }
}

/// What a sampled request has written.
#[derive(Debug, PartialEq, Eq)]
pub struct Commit {
    /// A few of its keys, evenly spaced.
    pub keys: SmallVec<[Key; 4]>,
    /// The transaction's anchor, unless it commits in one range.
    pub anchor: Option<Key>,
}

/// One key or span of a request.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    pub span: Span,
    pub gateway: NodeId,
    /// The cost of the whole request.
    pub cost: Cost,
    pub commit: Option<Arc<Commit>>,
    /// The work that the sample stands for.
    pub weight: f64,
}

impl Sample {
    /// The count of such requests that the sample stands for.
    pub fn requests(&self) -> f64 {
        self.weight / self.cost.total() as f64
    }

    /// The count of requested keys and spans that the sample stands for.
    pub fn keys(&self) -> f64 {
        self.requests() * self.cost.keys as f64
    }
}

/// The requests to a range since the last measurement.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Window {
    pub work: Work,
    pub samples: Vec<Sample>,
}

impl Window {
    /// The count of requested keys and spans.
    pub fn keys(&self) -> u64 {
        self.samples.iter().map(Sample::keys).sum::<f64>().round() as u64
    }
}

#[derive(Debug, Default)]
pub struct Load {
    /// The sum of the costs in this window.
    spent: AtomicU64,
    /// The point of that sum which selects the next sample.
    next: AtomicU64,
    timestamps: AtomicU64,
    window: Mutex<Sampling>,
    /// Since when all windows have been empty, or zero if the last one was not.
    quiet_since: AtomicU64,
}

#[derive(Debug, Default)]
struct Sampling {
    /// The mean distance between two points, derived from the last window. Zero samples every key.
    stride: u64,
    samples: Vec<Sample>,
    /// What the first node has forwarded to the second.
    forwarded: BTreeMap<(NodeId, NodeId), Forwarded>,
}

#[derive(Debug, Default)]
struct Forwarded {
    statements: u64,
    /// Those that the proxy has made for them.
    requests: u64,
}

impl Load {
    /// Counts a request. `span_at` returns one of its `cost.keys` keys or spans, and is called only for samples, as is `commit`.
    #[inline]
    pub fn note(
        &self,
        env: &Env,
        gateway: NodeId,
        cost: Cost,
        span_at: impl Fn(usize) -> Span,
        commit: impl FnOnce() -> Option<Commit>,
    ) {
        let start = self.spent.fetch_add(cost.total(), Ordering::Relaxed);
        if start + cost.total() > self.next.load(Ordering::Relaxed) {
            self.sample(env, gateway, cost, start, &span_at, commit().map(Arc::new));
        }
    }

    #[cold]
    fn sample(
        &self,
        env: &Env,
        gateway: NodeId,
        cost: Cost,
        start: u64,
        span_at: &dyn Fn(usize) -> Span,
        commit: Option<Arc<Commit>>,
    ) {
        let mut sampling = self.window.lock();
        let (total, keys) = (cost.total(), cost.keys.max(1));
        if start + total > self.spent.load(Ordering::Relaxed) {
            // The request belongs to the previous window, which was taken meanwhile.
            return;
        }
        let mut next = self.next.load(Ordering::Relaxed).max(start);
        while next < start + total {
            if sampling.samples.len() == SAMPLES_MAX {
                sampling.thin_out(env);
            }
            let (index, stride) = ((next - start) * keys / total, sampling.stride.max(1));
            let key_end = start + (total * (index + 1)).div_ceil(keys);
            // A costly key covers many points, and becomes one sample with the weight of them all.
            let mut weight = (key_end - next - 1) / stride * stride;
            next += weight;
            while next < key_end {
                weight += stride;
                // Random distances avoid aliasing with periodic access patterns.
                next += 1 + env.random_below(2 * stride - 1);
            }
            let span = span_at(index as usize);
            sampling.samples.push(Sample { span, gateway, cost, commit: commit.clone(), weight: weight as f64 });
        }
        self.next.store(next, Ordering::Relaxed);
    }

    /// Counts a timestamp that the leader fetches for a request.
    pub fn note_timestamp(&self) {
        self.timestamps.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a statement that `proxy` is about to run for `gateway`, with so many requests.
    pub fn note_forwarded(&self, gateway: NodeId, proxy: NodeId, requests: u64) {
        let mut sampling = self.window.lock();
        let forwarded = sampling.forwarded.entry((gateway, proxy)).or_default();
        forwarded.statements += 1;
        forwarded.requests += requests;
    }

    /// How long the range has been idle, according to the measurements.
    pub fn quiet_for(&self, now: Mono) -> Duration {
        match self.quiet_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            _ if self.spent.load(Ordering::Relaxed) > 0 => Duration::ZERO,
            since => now.since(Mono(since)),
        }
    }

    pub fn note_quiet(&self, is_quiet: bool, now: Mono) {
        let since = if is_quiet { self.quiet_since.load(Ordering::Relaxed) } else { 0 };
        let since = if is_quiet && since == 0 { now.0 } else { since };
        self.quiet_since.store(since, Ordering::Relaxed);
    }

    pub fn forget_quiet(&self) {
        self.quiet_since.store(0, Ordering::Relaxed);
    }

    /// Returns the requests since the last call, and starts a new window.
    pub fn take(&self) -> Window {
        let mut sampling = self.window.lock();
        let spent = self.spent.swap(0, Ordering::Relaxed);
        self.next.store(0, Ordering::Relaxed);
        let Sampling { mut samples, forwarded, .. } = std::mem::take(&mut *sampling);
        let scale = spent as f64 / samples.iter().map(|sample| sample.weight).sum::<f64>();
        samples.iter_mut().for_each(|sample| sample.weight *= scale);
        let work = estimate(&samples, &forwarded, self.timestamps.swap(0, Ordering::Relaxed));
        let window = Window { work, samples };
        sampling.stride = if window.keys() > SAMPLES { spent / SAMPLES } else { 0 };
        window
    }
}

impl Sampling {
    /// Halves the samples and the sampling rate, because the load has grown.
    fn thin_out(&mut self, env: &Env) {
        let keep_one = |pair: &[Sample]| {
            let weight = pair[0].weight + pair[1].weight;
            let kept = usize::from(env.random_below(weight as u64) as f64 >= pair[0].weight);
            Sample { weight, ..pair[kept].clone() }
        };
        self.samples = self.samples.chunks(2).map(keep_one).collect();
        let mean = self.samples.iter().map(|sample| sample.weight).sum::<f64>() / self.samples.len() as f64;
        self.stride = (2 * self.stride).max(mean as u64);
    }
}

fn estimate(samples: &[Sample], forwarded: &BTreeMap<(NodeId, NodeId), Forwarded>, mut timestamps: u64) -> Work {
    let (mut leader, mut follower, mut gateways) = (0.0, 0.0, BTreeMap::<NodeId, f64>::new());
    for sample in samples {
        leader += sample.requests() * sample.cost.leader as f64;
        follower += sample.requests() * sample.cost.follower as f64;
        *gateways.entry(sample.gateway).or_default() += sample.requests() * sample.cost.hop as f64;
    }
    for ((gateway, proxy), Forwarded { statements, requests }) in forwarded {
        // The proxy makes these requests because it leads, not as a gateway.
        let of_proxy = gateways.entry(*proxy).or_default();
        let proxied = of_proxy.min((HOP * requests) as f64);
        *of_proxy -= proxied;
        leader += proxied;
        *gateways.entry(*gateway).or_default() += (HOP * statements) as f64;
        timestamps += statements;
    }
    Work {
        leader: leader.round() as u64,
        follower: follower.round() as u64,
        gateways: gateways.into_iter().map(|(node, work)| (node, work.round() as u64)).collect(),
        timestamps: timestamps * TIMESTAMP,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: Cost = Cost { leader: 10, follower: 0, hop: HOP, keys: 1 };

    fn point(number: usize) -> Span {
        Span::point(Key::from(&(number as u32).to_be_bytes()[..]))
    }

    #[tokio::test]
    async fn keys_are_sampled_in_proportion_to_their_cost() {
        let (env, load) = (Env::os(), Load::default());
        let scan = Cost { leader: 100 * READ.total() - HOP, ..READ };
        let (mut of_scans, mut keys) = (0.0, 0);
        for second in 0..40 {
            for number in 0..10_000 {
                load.note(&env, NodeId(2), READ, |_| point(number), || None);
                if number % 100 == 0 {
                    load.note(&env, NodeId(3), scan, |_| point(number), || None);
                }
            }
            let window = load.take();
            assert!(second == 0 || (20..=200).contains(&window.samples.len()), "{}", window.samples.len());
            of_scans += window.samples.iter().filter(|it| it.cost == scan).map(|it| it.weight).sum::<f64>();
            keys += window.keys();
        }
        let share = of_scans / (40 * 20_000 * READ.total()) as f64;
        assert!((0.4..0.6).contains(&share), "{share}");
        assert!((320_000..490_000).contains(&keys), "{keys}");
        assert_eq!(load.take(), Window::default());
    }

    #[tokio::test]
    async fn few_requests_are_counted_exactly() {
        let (env, load) = (Env::os(), Load::default());
        load.note(&env, NodeId(1), Cost { leader: 215, follower: 155, hop: HOP, keys: 3 }, point, || None);
        load.note(&env, NodeId(1), READ, point, || None);
        load.note_forwarded(NodeId(2), NodeId(1), 2);
        let window = load.take();
        assert_eq!(Vec::from_iter(window.samples.iter().map(|it| it.span.clone())), [0, 1, 2, 0].map(point));
        let gateways = vec![(NodeId(1), 0), (NodeId(2), HOP)];
        assert_eq!(window.work, Work { leader: 225 + 2 * HOP, follower: 155, gateways, timestamps: TIMESTAMP });
        assert_eq!(window.keys(), 4);
    }
}
