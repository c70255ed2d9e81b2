//! Decides when a range is split for its load.
//!
//! A split helps only if a half can then be led elsewhere. So a range stays whole if it has one voter, or if its requests come from
//! its leader's own node, where both halves would be led. A split also adds work: a transaction that writes to both halves needs
//! intents, a node with both halves batches its entries less well, and a half that leaves the oracle's node needs remote timestamps.
//! It is refused if that would use up the gain.
//!
//! A range that causes the work of several nodes is divided for all of them at once, so that no part is copied and then split
//! again. The smaller a range, the longer its node must stay overloaded first, because placement may relieve the node by moves.

use std::collections::VecDeque;
use std::time::Duration;

use keyspace::{Key, NodeId, Slices, Span, SpanSet};
use ranges::replica::load::{Sample, Window};
use rpc::load::NodeShare;

use super::gateways::GatewayOrder;
use crate::knobs;
use crate::layout::{Layout, Position};

/// The seconds of samples that a split needs, and the most that it uses.
const WINDOWS_MIN: usize = 3;
const WINDOWS_MAX: usize = 5;
/// How long an overload must last, as a multiple of `Knobs::range_load_seconds`. It is divided by the count of nodes that the range
/// could keep busy.
const OVERLOAD_PERIODS: usize = 3;
/// The multiple of the mean after a split that a node must exceed, if all nodes keep a replica of both halves.
const OVERLOAD_WITHOUT_SPARE_NODES: f64 = 1.15;
/// The share by which the work of replication grows on a node that keeps both halves.
const BATCHING_LOSS: f64 = 0.5;
/// The share by which commits across the cuts may raise the work of leading a range.
const ADDED_WORK_MAX: f64 = 1.0 / 3.0;
/// The fewest samples that show a pattern.
const EVIDENCE_MIN: usize = 16;

#[derive(Clone, Copy, Debug)]
pub struct Circumstances {
    /// The range's leader.
    pub node: NodeId,
    pub is_oracle: bool,
    pub voters: usize,
    pub share: Option<NodeShare>,
    /// `Knobs::range_load_max` and `Knobs::range_load_seconds`.
    pub keys_max: u64,
    pub seconds: usize,
}

#[derive(Clone, Copy, Debug)]
enum Reason {
    /// The range exceeds `keys_max`.
    Keys,
    /// The range is a large part of an overloaded node.
    Overload(NodeShare),
    /// Different parts of the range are used by different gateways, which could lead them.
    Gateways,
}

/// The recent windows of a range, as long as it was a candidate for a split in each.
#[derive(Default)]
pub struct Busy {
    windows: VecDeque<(Window, Duration)>,
    circumstances: Option<Circumstances>,
    seconds_above_keys_max: usize,
    /// For how long the range has been a large part of an overloaded node.
    seconds_overloaded: usize,
    ascending: Option<Key>,
}

/// A split that is wanted, with the windows that it is judged by.
pub struct Split {
    reason: Reason,
    /// The cuts between the parts of different gateways. Without any, the load is divided evenly.
    pub cuts: Vec<Position>,
    windows: VecDeque<(Window, Duration)>,
    circumstances: Circumstances,
}

/// Figures per second.
#[derive(Default)]
struct Rates {
    keys: f64,
    leader: f64,
    follower: f64,
    timestamps: f64,
    /// The hops from the leader's own node, which it does not make, and from all others.
    local: f64,
    remote: f64,
}

impl Rates {
    fn of<'w>(windows: impl Iterator<Item = &'w (Window, Duration)> + Clone, leader: NodeId) -> Rates {
        let (mut rates, seconds) = (Rates::default(), seconds(windows.clone()));
        for (window, _) in windows {
            rates.keys += window.keys() as f64 / seconds;
            rates.leader += window.work.leader as f64 / seconds;
            rates.follower += window.work.follower as f64 / seconds;
            rates.timestamps += window.work.timestamps as f64 / seconds;
            for (gateway, work) in &window.work.gateways {
                *(if *gateway == leader { &mut rates.local } else { &mut rates.remote }) += *work as f64 / seconds;
            }
        }
        rates
    }

    /// The load that moves with the range's leader.
    fn leading(&self) -> f64 {
        self.leader + self.remote
    }

    /// The count of nodes whose mean load the range causes, as `placement` adds it up.
    fn nodes_kept_busy(&self, voters: usize, share: NodeShare) -> f64 {
        let replication = voters.saturating_sub(1) as f64 * self.follower;
        let total = self.leader + replication + self.local + 3.0 * self.remote + 2.0 * self.timestamps;
        (total / share.mean.max(1) as f64).min(share.nodes as f64)
    }

    fn overloads(&self, share: NodeShare) -> bool {
        share.load as f64 > knobs::SPLIT_OVERLOAD.get() * share.mean as f64
            && self.leading() >= knobs::SPLIT_LOAD_SHARE.get() * share.load as f64
    }

    fn has_many_hops(&self, share: NodeShare) -> bool {
        self.remote >= knobs::SPLIT_REMOTE_SHARE.get() * share.load as f64
    }
}

fn seconds<'w>(windows: impl Iterator<Item = &'w (Window, Duration)>) -> f64 {
    windows.map(|(_, length)| length.as_secs_f64()).sum::<f64>().max(1.0)
}

impl Busy {
    pub fn observe(&mut self, window: Window, length: Duration, circumstances: Circumstances) {
        let latest = (window, length);
        let rates = Rates::of(std::iter::once(&latest), circumstances.node);
        let may_help =
            circumstances.voters > 1 && rates.local < knobs::SPLIT_LOCAL_SHARE.get() * (rates.local + rates.remote);
        let has_many_keys = rates.keys > circumstances.keys_max as f64;
        let is_large = circumstances.share.is_some_and(|share| rates.overloads(share) || rates.has_many_hops(share));
        if !may_help || !(has_many_keys || is_large) {
            *self = Busy::default();
            return;
        }
        self.seconds_above_keys_max = if has_many_keys { self.seconds_above_keys_max + 1 } else { 0 };
        let overloads = circumstances.share.is_some_and(|share| rates.overloads(share));
        self.seconds_overloaded = if overloads { self.seconds_overloaded + 1 } else { 0 };
        self.circumstances = Some(circumstances);
        self.windows.push_back(latest);
        if self.windows.len() > WINDOWS_MAX {
            self.windows.pop_front();
        }
    }

    /// True if there are enough samples to decide.
    pub fn is_due(&self) -> bool {
        self.circumstances.is_some_and(|it| self.windows.len() >= WINDOWS_MIN.min(it.seconds).max(1))
    }

    /// The split that is due. The next one needs new samples.
    pub fn take_split(&mut self, layout: &Layout) -> Option<Split> {
        let circumstances = self.circumstances.filter(|_| self.is_due())?;
        let order = GatewayOrder::new(layout, self.windows.iter().map(|(window, _)| window));
        let rates = Rates::of(self.windows.iter(), circumstances.node);
        let has_waited = |share| {
            let nodes = rates.nodes_kept_busy(circumstances.voters, share).round() as usize;
            self.seconds_overloaded * nodes.max(1) >= OVERLOAD_PERIODS * circumstances.seconds
        };
        let reason = match circumstances.share {
            _ if self.seconds_above_keys_max >= circumstances.seconds => Reason::Keys,
            Some(share) if rates.has_many_hops(share) && order.is_divided() => Reason::Gateways,
            Some(share) if rates.overloads(share) && has_waited(share) => Reason::Overload(share),
            _ => {
                self.ascending = None;
                return None;
            }
        };
        let cuts = if matches!(reason, Reason::Gateways) { order.cuts() } else { Vec::new() };
        Some(Split { reason, cuts, windows: std::mem::take(&mut self.windows), circumstances })
    }

    /// Records that the range was not split.
    pub fn note_indivisible(&mut self, split: &Split) {
        self.ascending = ascending_key(&split.windows);
    }

    /// See [`rpc::load::RangeLoad::ascending`].
    pub fn ascending(&self) -> Option<&Key> {
        self.ascending.as_ref()
    }
}

impl Split {
    fn rates(&self) -> Rates {
        Rates::of(self.windows.iter(), self.circumstances.node)
    }

    /// The count of parts for an even division.
    pub fn parts(&self) -> usize {
        let Reason::Overload(share) = self.reason else { return 2 };
        let nodes = self.rates().nodes_kept_busy(self.circumstances.voters, share);
        ((knobs::SPLIT_PARTS_PER_NODE.get() * nodes).round() as usize).max(2)
    }

    pub fn why(&self) -> String {
        match self.reason {
            Reason::Keys => format!("it serves {:.0} keys a second", self.rates().keys),
            Reason::Overload(NodeShare { load, mean, .. }) => {
                let (node, load, mean) = (self.circumstances.node, load / 1_000, mean / 1_000);
                format!("{node} works {load} ms a second, and the mean is {mean}")
            }
            Reason::Gateways => "different nodes use different parts of it".to_owned(),
        }
    }

    /// Spans that are drawn in proportion to their cost, from all windows and from the last one.
    pub fn spans(&self) -> (Vec<Span>, Vec<Span>) {
        let from = |first: usize| {
            let samples = self.windows.iter().skip(first).flat_map(|(window, _)| &window.samples);
            let spans: Vec<(Span, f64)> = samples.map(|sample| (sample.span.clone(), sample.weight)).collect();
            draw(&spans, spans.len())
        };
        (from(0), from(self.windows.len() - 1))
    }

    /// The keys that the sampled commits have written.
    pub fn written(&self) -> impl Iterator<Item = &Key> {
        let samples = self.windows.iter().flat_map(|(window, _)| &window.samples);
        samples.filter_map(|sample| sample.commit.as_deref()).flat_map(|commit| &commit.keys)
    }

    /// True if it pays to separate each of `parts` from the range's other keys. A key that `follows` will be written on the side of
    /// its transaction's other keys.
    pub fn gains(&self, parts: &[SpanSet], follows: impl Fn(&Key) -> bool) -> bool {
        let (rates, Circumstances { is_oracle, voters, .. }) = (self.rates(), self.circumstances);
        let (mut at_leaders, mut in_all) = (0.0, 0.0);
        for sample in self.windows.iter().flat_map(|(window, _)| &window.samples) {
            let commits = added_commits(sample, parts, &follows) / seconds(self.windows.iter());
            let at_leader = (sample.cost.leader + sample.cost.hop) as f64;
            at_leaders += commits * at_leader;
            in_all += commits * (at_leader + (voters - 1) as f64 * sample.cost.follower as f64);
        }
        match self.reason {
            Reason::Keys => true,
            Reason::Gateways => in_all < rates.remote,
            Reason::Overload(share) => {
                let (batching, overload) = match share.nodes > voters as u64 {
                    true => (0.0, knobs::SPLIT_OVERLOAD.get()),
                    // Small requests would gain about a tenth, and a later commit across the split loses more.
                    false if rates.leader - rates.follower < rates.local + rates.remote => return false,
                    false => (BATCHING_LOSS * voters as f64 * rates.follower, OVERLOAD_WITHOUT_SPARE_NODES),
                };
                let timestamps = if is_oracle { 2.0 * rates.timestamps } else { 0.0 };
                let mean = share.mean as f64 + (in_all + batching + timestamps) / share.nodes as f64;
                at_leaders < ADDED_WORK_MAX * rates.leading() && overload * mean < share.load as f64
            }
        }
    }
}

/// The work that a split adds to a sample's commits, as a count of such commits. A commit in one range becomes two prewrites,
/// each half as costly again, and a prewrite becomes two.
fn added_commits(sample: &Sample, parts: &[SpanSet], follows: impl Fn(&Key) -> bool) -> f64 {
    let Some(commit) = &sample.commit else { return 0.0 };
    let keys = || commit.keys.iter().filter(|key| !follows(key));
    let divides = |part: &SpanSet| keys().any(|key| part.contains(key)) && keys().any(|key| !part.contains(key));
    match (parts.iter().any(divides), &commit.anchor) {
        (false, _) => 0.0,
        (true, Some(_)) => sample.requests(),
        (true, None) => 2.0 * sample.requests(),
    }
}

/// All samples in key order, each with the index of its window. Of equal keys, the latest comes first.
fn in_key_order(windows: &VecDeque<(Window, Duration)>) -> Vec<(&Sample, usize)> {
    let numbered = windows.iter().enumerate().rev();
    let mut samples: Vec<_> =
        numbered.flat_map(|(number, (window, _))| window.samples.iter().map(move |sample| (sample, number))).collect();
    samples.retain(|(sample, _)| !Slices::holds(&sample.span.start));
    samples.sort_by(|(a, _), (b, _)| a.span.start.cmp(&b.span.start));
    samples
}

/// The end of the longest run of keys that were all written in the last second, if most of that second's writes are in such runs.
fn ascending_key(windows: &VecDeque<(Window, Duration)>) -> Option<Key> {
    let mut writes = in_key_order(windows);
    writes.retain(|(sample, _)| sample.commit.is_some());
    let latest = writes.iter().filter(|(_, number)| number + 1 == windows.len()).count();
    let runs = writes.chunk_by(|(a, one), (b, other)| one == other && a.span != b.span);
    let runs: Vec<_> = runs.filter(|run| run[0].1 + 1 == windows.len()).collect();
    let (last, _) = runs.iter().max_by_key(|run| run.len())?.last()?;
    (windows.len() > 1 && latest >= EVIDENCE_MIN && 4 * runs.len() <= latest).then(|| Key::from(&last.span.start[..]))
}

/// Draws `count` items at equal distances of their summed weights.
pub fn draw<T: Clone>(items: &[(T, f64)], count: usize) -> Vec<T> {
    let step = items.iter().map(|(_, weight)| weight).sum::<f64>() / count as f64;
    let (mut drawn, mut sum) = (Vec::with_capacity(count), 0.0);
    for (item, weight) in items {
        sum += weight;
        while drawn.len() < count && (drawn.len() as f64 + 0.5) * step < sum {
            drawn.push(item.clone());
        }
    }
    drawn
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use ranges::replica::load::{Commit, Cost};
    use rpc::load::{HOP, Work};

    use super::*;

    const COMMITS: u64 = 64;
    /// Stands for the rows of a table without a key.
    const KEYLESS: u64 = 2000;
    const COST: Cost = Cost { leader: 220, follower: 150, hop: 2 * HOP, keys: 1 };

    fn key(number: u64) -> Key {
        Key::from(&number.to_be_bytes()[..])
    }

    /// Spreads consecutive numbers over 0..1000.
    fn scattered(number: u64) -> u64 {
        number * 617 % 1000
    }

    /// Three seconds of a cluster's only range, which node 1 leads. `commit` returns the gateway and the keys of each.
    fn observe(nodes: u64, commit: impl Fn(u64) -> (u64, Vec<u64>)) -> Busy {
        observe_costing(COST, nodes, commit)
    }

    fn observe_costing(cost: Cost, nodes: u64, commit: impl Fn(u64) -> (u64, Vec<u64>)) -> Busy {
        let mut busy = Busy::default();
        for second in 0..3 {
            let (mut gateways, mut samples) = (BTreeMap::new(), Vec::new());
            for (gateway, keys) in (second * COMMITS..(second + 1) * COMMITS).map(&commit) {
                *gateways.entry(NodeId(gateway)).or_insert(0) += cost.hop;
                let (span, weight) = (Span::point(key(keys[0])), (cost.leader + 2 * cost.follower + cost.hop) as f64);
                let commit = Some(Arc::new(Commit { keys: keys.into_iter().map(key).collect(), anchor: None }));
                samples.push(Sample { span, gateway: NodeId(gateway), cost, commit, weight });
            }
            let (leader, follower) = (COMMITS * cost.leader, COMMITS * cost.follower);
            let timestamps = if follower > 0 { COMMITS * HOP / 2 } else { 0 };
            let work = Work { leader, follower, gateways: gateways.into_iter().collect(), timestamps };
            let hops = COMMITS * cost.hop;
            let mean = (leader + 2 * follower + hops + 2 * hops * (nodes - 1) / nodes) / nodes;
            let share = Some(NodeShare { load: leader + hops, mean, nodes });
            let voters = if nodes < 3 { 1 } else { 3 };
            let circumstances =
                Circumstances { node: NodeId(1), is_oracle: true, voters, share, keys_max: 100_000, seconds: 3 };
            assert!(busy.take_split(&Layout::default()).is_none());
            busy.observe(Window { work, samples }, Duration::from_secs(1), circumstances);
        }
        busy
    }

    fn is_split(nodes: u64, commit: impl Fn(u64) -> (u64, Vec<u64>)) -> bool {
        let (half, follows) = (Span::new(key(0), key(500)).into(), |it: &Key| *it == key(KEYLESS));
        observe(nodes, commit).take_split(&Layout::default()).is_some_and(|split| split.gains(&[half], follows))
    }

    #[test]
    fn a_range_is_split_only_for_a_real_gain() {
        let one_row = |nodes: u64| is_split(nodes, |number| (1 + number % nodes, vec![scattered(number)]));
        assert_eq!([1, 3, 5, 7].map(one_row), [false, false, true, true]);
        assert!(!is_split(7, |number| (1, vec![scattered(number)])), "the leader is the only gateway");
        assert!(
            !is_split(7, |number| (1 + number % 7, vec![scattered(number) / 2, 900])),
            "both halves commit together"
        );
        assert!(is_split(7, |number| (1 + number % 7, vec![scattered(number) / 2, KEYLESS])));
    }

    #[test]
    fn the_commits_across_all_cuts_count_together() {
        // Every fourth commit also writes a distant key.
        let keys = |number: u64| {
            vec![scattered(number), (scattered(number) + u64::from(number.is_multiple_of(4)) * 150) % 1000]
        };
        let mut busy = observe(9, |number| (1 + number % 9, keys(number)));
        let split = busy.take_split(&Layout::default()).expect("the node is overloaded");
        let parts = Vec::from_iter((1..10).map(|tenth| SpanSet::from(Span::new(key(100 * tenth), key(1000)))));
        assert!(parts.chunks(1).all(|part| split.gains(part, |_| false)));
        assert!(!split.gains(&parts, |_| false));
    }

    #[test]
    fn a_range_is_divided_for_all_the_nodes_that_it_could_keep_busy() {
        let parts = |nodes: u64| {
            let mut busy = observe(nodes, |number| (1 + number % nodes, vec![scattered(number)]));
            busy.take_split(&Layout::default()).expect("the node is overloaded").parts() as f64
        };
        assert_eq!([5, 9].map(parts), [5.0, 9.0].map(|nodes| nodes * knobs::SPLIT_PARTS_PER_NODE.get()));
    }

    #[test]
    fn a_range_that_fits_on_a_node_is_split_only_after_a_lasting_overload() {
        let mut busy = observe(9, |number| (2, vec![scattered(number)]));
        let (window, length) = busy.windows[0].clone();
        let circumstances = busy.circumstances.expect("the range is a candidate");
        let mean = 9 * circumstances.share.expect("the node has a share").mean;
        let share = Some(NodeShare { load: mean * 5 / 4, mean, nodes: 9 });
        busy = Busy::default();
        let is_split_after_a_second = |_: &usize| {
            busy.observe(window.clone(), length, Circumstances { share, ..circumstances });
            busy.take_split(&Layout::default()).is_some()
        };
        assert_eq!((1..100).find(is_split_after_a_second), Some(OVERLOAD_PERIODS * circumstances.seconds));
    }

    #[test]
    fn three_nodes_split_for_scans_but_not_for_point_reads() {
        let is_split = |(nodes, leader): (u64, u64)| {
            let read = Cost { leader, follower: 0, hop: HOP, keys: 1 };
            let mut busy = observe_costing(read, nodes, |number| (1 + number % nodes, vec![scattered(number)]));
            let half = Span::new(key(0), key(500)).into();
            busy.take_split(&Layout::default()).is_some_and(|split| split.gains(&[half], |_| false))
        };
        assert_eq!([(3, 10), (3, 1_000), (5, 10)].map(is_split), [false, true, true]);
    }

    #[test]
    fn a_range_is_split_between_the_tenants_of_different_gateways() {
        assert!(is_split(3, |number| (1 + scattered(number) / 334, vec![scattered(number)])));
    }

    #[test]
    fn ascending_keys_are_told_from_random_ones_and_from_a_hot_key() {
        let ascending = |row: fn(u64) -> u64| {
            let mut busy = observe(7, |number| (1 + number % 7, vec![row(number)]));
            let split = busy.take_split(&Layout::default()).expect("the node is overloaded");
            busy.note_indivisible(&split);
            busy.ascending().cloned()
        };
        assert_eq!(ascending(|number| number), Some(key(3 * COMMITS - 1)));
        assert_eq!((ascending(scattered), ascending(|_| 7)), (None, None));
    }

    #[test]
    fn items_are_drawn_by_weight() {
        assert_eq!(draw(&[('a', 1.0), ('b', 0.1), ('c', 2.9)], 4), ['a', 'c', 'c', 'c']);
        assert_eq!(draw::<char>(&[], 0), [' '; 0]);
    }
}
