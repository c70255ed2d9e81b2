//! The request rate of a range and a sample of its keys, for load-based splitting.
//!
//! Every key and span in a request is counted, and about [`SAMPLES`] per second are kept. An unsampled request costs
//! one addition.
//!
//! A split must really halve the load. If the load is on one key, or consists of full scans, both halves would stay as
//! busy, and transactions would have to commit across both.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Mono};
use keyspace::{Key, NodeId, Span};

/// The target count of samples per second.
const SAMPLES: u64 = 64;
const SAMPLES_MAX: usize = 256;
/// The fewest samples that a split decision needs.
const SAMPLES_MIN: usize = 32;
/// The largest share of the load, in percent, that either side of a split may keep.
const SIDE_MAX_PERCENT: usize = 66;

/// The load of a range since the last measurement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Window {
    pub requests: u64,
    pub samples: Vec<Span>,
    /// The requests of each gateway, estimated from the samples.
    pub gateways: BTreeMap<NodeId, u64>,
}

#[derive(Debug, Default)]
pub struct Load {
    requests: AtomicU64,
    /// The count at which the next request is sampled.
    next: AtomicU64,
    window: Mutex<Sampling>,
    /// Since when all windows have been empty, or zero if the last one was not.
    quiet_since: AtomicU64,
}

#[derive(Debug, Default)]
struct Sampling {
    /// The sampling interval, derived from the last window.
    stride: u64,
    samples: Vec<(Span, NodeId)>,
    /// The count of writes that the first node has forwarded to the second.
    forwarded: BTreeMap<(NodeId, NodeId), u64>,
}

impl Load {
    pub fn note_key(&self, env: &Env, from: NodeId, key: &Key) {
        self.note(env, from, || Span::point(key.clone()));
    }

    pub fn note_span(&self, env: &Env, from: NodeId, span: &Span) {
        self.note(env, from, || span.clone());
    }

    /// Credits `gateway` with the requests that `proxy` is about to make for it.
    pub fn note_forwarded(&self, gateway: NodeId, proxy: NodeId) {
        *self.window.lock().forwarded.entry((gateway, proxy)).or_default() += 1;
    }

    fn note(&self, env: &Env, from: NodeId, what: impl FnOnce() -> Span) {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        if number < self.next.load(Ordering::Relaxed) {
            return;
        }
        let mut sampling = self.window.lock();
        if number >= self.requests.load(Ordering::Relaxed) {
            // The request belongs to the previous window, which was taken meanwhile.
            return;
        }
        if sampling.samples.len() == SAMPLES_MAX {
            // The load has grown, so halve the sampling rate and drop every other sample.
            let mut place = 0;
            sampling.samples.retain(|_| {
                place += 1;
                place % 2 == 1
            });
            sampling.stride = 2 * sampling.stride + 1;
        }
        // Random intervals avoid aliasing with periodic access patterns.
        let skipped = env.random_below(2 * sampling.stride + 1);
        self.next.store(number + 1 + skipped, Ordering::Relaxed);
        sampling.samples.push((what(), from));
    }

    /// How long the range has been idle, according to the measurements.
    pub fn quiet_for(&self, now: Mono) -> Duration {
        match self.quiet_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            _ if self.requests.load(Ordering::Relaxed) > 0 => Duration::ZERO,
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

    /// Returns the load since the last call, and starts a new window.
    pub fn take(&self) -> Window {
        let mut sampling = self.window.lock();
        let requests = self.requests.swap(0, Ordering::Relaxed);
        self.next.store(0, Ordering::Relaxed);
        sampling.stride = requests / SAMPLES;
        let (samples, senders): (Vec<Span>, Vec<NodeId>) = std::mem::take(&mut sampling.samples).into_iter().unzip();
        let mut gateways: BTreeMap<NodeId, u64> = BTreeMap::new();
        senders.into_iter().for_each(|node| *gateways.entry(node).or_default() += 1);
        gateways.values_mut().for_each(|count| *count = *count * requests / samples.len() as u64);
        for ((gateway, proxy), writes) in std::mem::take(&mut sampling.forwarded) {
            let Some(of_proxy) = gateways.get_mut(&proxy) else { continue };
            // A write locks its key, and then commits it.
            let credited = (2 * writes).min(*of_proxy);
            *of_proxy -= credited;
            *gateways.entry(gateway).or_default() += credited;
        }
        Window { requests, samples, gateways }
    }
}

/// The split key that leaves each side with about half of the load, if there is one. A span across it counts for both
/// sides.
pub fn halving_key(samples: &[Span]) -> Option<Key> {
    if samples.len() < SAMPLES_MIN {
        return None;
    }
    let sides = Sides::new(samples);
    let mut cuts = sides.starts.clone();
    cuts.dedup();
    let best = cuts.into_iter().skip(1).min_by_key(|cut| sides.busier(cut))?;
    sides.are_even(best).then(|| best.clone())
}

/// True if that split key also halves these samples.
pub fn halves(samples: &[Span], cut: &Key) -> bool {
    Sides::new(samples).are_even(cut)
}

struct Sides<'a> {
    starts: Vec<&'a Key>,
    ends: Vec<&'a Key>,
}

impl<'a> Sides<'a> {
    fn new(samples: &'a [Span]) -> Sides<'a> {
        let mut starts: Vec<&Key> = samples.iter().map(|span| &span.start).collect();
        let mut ends: Vec<&Key> = samples.iter().map(|span| &span.end).collect();
        starts.sort_unstable();
        ends.sort_unstable();
        Sides { starts, ends }
    }

    /// The load of the busier side.
    fn busier(&self, cut: &Key) -> usize {
        let left = self.starts.partition_point(|start| *start < cut);
        let right = self.ends.len() - self.ends.partition_point(|end| *end <= cut);
        left.max(right)
    }

    fn are_even(&self, cut: &Key) -> bool {
        self.busier(cut) * 100 <= self.starts.len() * SIDE_MAX_PERCENT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(keys: &[&str]) -> Option<String> {
        let samples: Vec<Span> = keys.iter().cycle().take(60).map(|key| Span::point((*key).into())).collect();
        halving_key(&samples).map(|key| key.to_string())
    }

    #[test]
    fn a_split_key_is_chosen_only_if_it_divides_the_load() {
        assert_eq!(cut(&["a", "b", "c", "d"]).as_deref(), Some("c"));
        assert_eq!(cut(&["a"]), None, "one key has it all");
        assert_eq!(cut(&["a", "m", "m", "m", "m", "z"]), None, "one key has most of it");
        assert_eq!(cut(&["a", "m", "m", "z"]), None, "three quarters would stay together");
        assert_eq!(cut(&["a", "b", "m", "m", "z"]).as_deref(), Some("m"));
        let scans = vec![Span::new("a".into(), "z".into()); 60];
        assert_eq!(halving_key(&scans), None, "scans over everything are not halved");
        let ago = vec![Span::point("a".into()); 60];
        assert!(!halves(&ago, &"c".into()), "all of it is on one side");
        let few: Vec<Span> = ["a", "b"].iter().map(|key| Span::point((*key).into())).collect();
        assert_eq!(halving_key(&few), None);
    }

    #[tokio::test]
    async fn a_window_samples_all_requests() {
        let (env, load) = (Env::os(), Load::default());
        for second in 0..4 {
            for n in 0..100_000_u32 {
                load.note_key(&env, NodeId(2), &Key::from(&n.to_be_bytes()[..]));
            }
            let Window { requests, samples, gateways } = load.take();
            assert_eq!((requests, gateways[&NodeId(2)]), (100_000, 100_000));
            if second > 0 {
                assert!((20..=200).contains(&samples.len()), "{}", samples.len());
                let late = samples.iter().filter(|span| span.start > Key::from(&50_000_u32.to_be_bytes()[..])).count();
                assert!(late * 5 > samples.len(), "{late} of {}", samples.len());
            }
        }
        assert_eq!(load.take(), Window::default());
    }
}
