//! Finds the keys that regrouping should move: a pure function of the layout and the ranges.
//!
//! The bounds of all members' ranges divide a group's values into *intervals*. An interval is misplaced if its spans are in
//! several ranges, unless it is one value that was split on purpose. A split at a position of the layout never makes an
//! interval misplaced, so regrouping undoes no split for size or load.

use std::collections::BTreeSet;

use keyspace::{Key, RangeId, SYSTEM_RANGE, Span, SpanSet, Timestamp, encoding};
use rpc::range::RangeDescriptor;

use super::layout::{Group, Layout};

/// The most moves in one plan.
const MOVES_MAX: usize = 64;

/// Names a move from one plan to the next: its ranges, and where it begins.
pub type MoveId = (Vec<RangeId>, Key);

/// Ranges of which one should get the others' parts of `keys`.
#[derive(Debug)]
pub struct Move {
    pub ranges: Vec<RangeId>,
    pub keys: SpanSet,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Whole values, in two ranges.
    Values,
    /// One value, with all its ranges. It is gathered only if it is small enough.
    SplitValue,
    /// A span of a dropped table or index. Once it is empty, it moves to the second range, which holds the keys before it.
    Leftover,
}

impl Move {
    pub fn id(&self) -> MoveId {
        (self.ranges.clone(), self.keys.start().clone())
    }
}

/// The spans of all ranges in key order. They cover each key once.
pub struct Owners(Vec<(Span, RangeId)>);

impl Owners {
    /// `None` if the descriptors overlap or leave a gap, because the report of a split or merge is on its way.
    pub fn new<'r>(ranges: impl Iterator<Item = &'r RangeDescriptor>) -> Option<Owners> {
        let mut spans =
            Vec::from_iter(ranges.flat_map(|range| range.spans.iter().map(|span| (span.clone(), range.id))));
        spans.sort_unstable();
        let end = spans.iter().try_fold(Key::MIN, |end, (span, _)| (span.start == end).then(|| span.end.clone()));
        (end == Some(Key::MAX)).then_some(Owners(spans))
    }

    fn of(&self, span: &Span) -> &[(Span, RangeId)] {
        let rest = &self.0[self.0.partition_point(|(owned, _)| owned.end <= span.start)..];
        &rest[..rest.partition_point(|(owned, _)| owned.start < span.end)]
    }
}

struct Interval {
    values: Span,
    /// It is one value, and a range begins within the span of some member.
    is_split: bool,
    /// The ranges of its keys in the order of the layout, without immediate repetitions.
    ranges: Vec<RangeId>,
}

fn intervals(group: &Group, owners: &Owners) -> Vec<Interval> {
    let (mut bounds, mut split) = (BTreeSet::from([Key::MIN, Key::MAX]), BTreeSet::new());
    for member in &group.members {
        for (span, _) in owners.of(member).iter().skip(1) {
            let value = Key::from(group.value_of(member, &span.start));
            if member.start.len() + value.len() < span.start.len() {
                bounds.insert(value.prefix_end());
                split.insert(value.clone());
            }
            bounds.insert(value.min(Key::MAX));
        }
    }
    let interval = |(start, end): (&Key, &Key)| {
        let values = Span::new(start.clone(), end.clone());
        let mut ranges = Vec::new();
        for span in group.spans_of(&values) {
            ranges.extend(owners.of(&span).iter().map(|(_, range)| *range));
        }
        ranges.dedup();
        Interval { is_split: split.contains(start), values, ranges }
    };
    bounds.iter().zip(bounds.iter().skip(1)).map(interval).collect()
}

/// True if each range of a split value has one stretch of it and of the intervals beside it, as it has after a split.
fn is_split_on_purpose(intervals: &[Interval], number: usize) -> bool {
    let window = &intervals[number.saturating_sub(1)..intervals.len().min(number + 2)];
    let mut order = Vec::from_iter(window.iter().flat_map(|interval| interval.ranges.iter().copied()));
    order.dedup();
    intervals[number].ranges.iter().all(|range| order.iter().filter(|other| *other == range).count() == 1)
}

/// Moves of which no two share a range.
struct Plan<'p> {
    moves: Vec<Move>,
    busy: BTreeSet<RangeId>,
    is_postponed: &'p dyn Fn(&MoveId) -> bool,
}

impl Plan<'_> {
    fn admits(&self, ranges: &[RangeId], start: &Key) -> bool {
        self.moves.len() < MOVES_MAX
            && !ranges.iter().any(|range| self.busy.contains(range))
            && !(self.is_postponed)(&(ranges.to_vec(), start.clone()))
    }

    fn add(&mut self, ranges: &[RangeId], keys: SpanSet, kind: Kind) {
        self.busy.extend(ranges);
        self.moves.push(Move { ranges: ranges.to_vec(), keys, kind });
    }

    /// This comes first. Once the intervals beside a value are gathered, it may look as if it had been split on purpose.
    fn gather_split_values(&mut self, group: &Group, intervals: &[Interval]) {
        for (number, interval) in intervals.iter().enumerate() {
            if !interval.is_split || is_split_on_purpose(intervals, number) {
                continue;
            }
            let keys: SpanSet = group.spans_of(&interval.values).collect();
            let mut ranges = interval.ranges.clone();
            ranges.sort_unstable();
            ranges.dedup();
            if self.admits(&ranges, keys.start()) {
                self.add(&ranges, keys, Kind::SplitValue);
            } else if !(self.is_postponed)(&(ranges, keys.start().clone())) {
                self.busy.extend(&interval.ranges);
            }
        }
    }

    fn gather_values(&mut self, group: &Group, intervals: &[Interval]) {
        for (number, interval) in intervals.iter().enumerate() {
            let ranges = &interval.ranges;
            if interval.is_split || ranges.len() < 2 {
                continue;
            }
            let keys: SpanSet = group.spans_of(&interval.values).collect();
            let mut pairs =
                (1..ranges.len()).flat_map(|second| (0..second).map(move |first| [ranges[first], ranges[second]]));
            let Some(pair) = pairs.find(|pair| pair[0] != pair[1] && self.admits(pair, keys.start())) else { continue };
            // One move serves all following intervals that the two ranges share.
            let is_shared = |next: &&Interval| !next.is_split && pair.iter().all(|range| next.ranges.contains(range));
            let last = intervals[number..].iter().take_while(is_shared).last().unwrap_or(interval);
            let values = Span::new(interval.values.start.clone(), last.values.end.clone());
            self.add(&pair, group.spans_of(&values).collect(), Kind::Values);
        }
    }

    /// A range with one span is left to the merges of idle ranges.
    fn sweep(&mut self, layout: &Layout, owners: &Owners) {
        let (mut seen, mut scattered) = (BTreeSet::new(), BTreeSet::new());
        scattered.extend(owners.0.iter().map(|(_, range)| *range).filter(|range| !seen.insert(*range)));
        for ((_, before), (span, range)) in owners.0.iter().zip(owners.0.iter().skip(1)) {
            let is_of_table = encoding::take_uint(&mut &span.start[..]).is_some() && span.end != Key::MAX;
            let is_leftover = scattered.contains(range) && is_of_table && !layout.is_used(span);
            if is_leftover && *before != SYSTEM_RANGE && self.admits(&[*range, *before], &span.start) {
                self.add(&[*range, *before], span.clone().into(), Kind::Leftover);
            }
        }
    }
}

/// The next moves. They are independent of each other, and there are none once everything is in place or postponed.
///
/// `settled` is a version of the layout that needed no move with the same ranges. Its groups are not examined again.
pub fn plan(
    layout: &Layout,
    settled: Option<Timestamp>,
    owners: &Owners,
    is_postponed: &dyn Fn(&MoveId) -> bool,
) -> Vec<Move> {
    let mut plan = Plan { moves: Vec::new(), busy: BTreeSet::new(), is_postponed };
    for group in layout.groups(settled) {
        let intervals = intervals(group, owners);
        plan.gather_split_values(group, &intervals);
        plan.gather_values(group, &intervals);
    }
    plan.sweep(layout, owners);
    plan.moves
}

#[cfg(test)]
mod tests {
    use keyspace::system_span;

    use super::*;
    use crate::layout::fixture::{key, layout, user_keys};

    /// The keys of each user range. The ids begin at 2.
    struct Ranges(Vec<SpanSet>);

    impl Ranges {
        /// Contiguous ranges.
        fn split_at(keys: &[Key]) -> Ranges {
            let bounds = [&[system_span().end], keys, &[Key::MAX]].concat();
            Ranges(
                bounds
                    .iter()
                    .zip(&bounds[1..])
                    .map(|(start, end)| Span::new(start.clone(), end.clone()).into())
                    .collect(),
            )
        }

        fn split_off(&mut self, keys: &SpanSet) {
            self.0 = self.0.iter().flat_map(|range| [range.difference(keys), range.intersection(keys)]).collect();
        }

        fn plan(&self) -> Vec<Move> {
            let all = [SpanSet::from(system_span())].into_iter().chain(self.0.iter().cloned()).zip(1..);
            let describe =
                |(spans, id)| RangeDescriptor { id: RangeId(id), epoch: Default::default(), spans, replicas: vec![] };
            let ranges: Vec<RangeDescriptor> = all.map(describe).collect();
            plan(&layout(), None, &Owners::new(ranges.iter()).unwrap(), &|_| false)
        }

        /// Carries out all plans. The last range of each move takes the keys, or with `backwards` the first.
        fn regroup(&mut self, backwards: bool) {
            for _ in 0..100 {
                let moves = self.plan();
                if moves.is_empty() {
                    return;
                }
                for Move { ranges, keys, kind } in moves {
                    let to = if backwards && kind != Kind::Leftover { ranges[0] } else { ranges[ranges.len() - 1] };
                    for range in ranges {
                        let (from, to) = (range.0 as usize - 2, to.0 as usize - 2);
                        let moving = self.0[from].intersection(&keys);
                        self.0[from] = self.0[from].difference(&moving);
                        self.0[to] = self.0[to].union(&moving);
                    }
                }
            }
            panic!("the ranges do not converge");
        }

        fn count_of(&self, tenant: i64) -> usize {
            let spans: SpanSet = [1001, 1003].into_iter().map(|table| Span::prefix(key(table, &[tenant]))).collect();
            self.0.iter().filter(|range| range.overlaps_set(&spans)).count()
        }
    }

    #[test]
    fn contiguous_ranges_converge_to_one_range_for_each_value() {
        let keys = [key(1001, &[3, 7]), key(1001, &[6]), key(1002, &[1]), key(1003, &[2, 2]), key(1003, &[8, 1])];
        for backwards in [false, true] {
            let mut ranges = Ranges::split_at(&keys);
            ranges.regroup(backwards);
            assert_eq!(Vec::from_iter((0..10).map(|tenant| ranges.count_of(tenant))), [1; 10], "{:?}", ranges.0);
        }
    }

    #[test]
    fn no_split_at_a_position_is_undone() {
        let (layout, mut ranges) = (layout(), Ranges::split_at(&[]));
        for cut in [key(1003, &[5, 5]), key(1001, &[5, 2]), key(1001, &[6, 1]), key(1002, &[4]), key(1003, &[5, 9])] {
            assert!(ranges.plan().is_empty(), "before {cut}");
            ranges.split_off(&layout.keys_from(&layout.position(&cut), &user_keys()));
        }
        assert!(ranges.plan().is_empty());
        assert_eq!(ranges.count_of(5), 4);
    }

    #[test]
    fn the_spans_of_a_dropped_table_are_joined_again() {
        let mut ranges = Ranges::split_at(&[]);
        let spans = [1002, 1004].map(|table| Span::new(key(table, &[1]), key(table, &[2])));
        ranges.split_off(&spans.iter().cloned().collect());
        ranges.regroup(false);
        assert_eq!(ranges.0[1].as_slice(), &spans[..1]);
    }
}
