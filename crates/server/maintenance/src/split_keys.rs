//! Chooses where a range is split, from weighted samples of its bytes or of its load.
//!
//! The samples are sorted in the order of the [`Layout`], and the cut is the coarsest one that divides them well: between tables
//! and groups, else between values, and only then within a value.

use std::collections::VecDeque;

use env::probe;
use keyspace::{Key, RANGE_SPANS_MAX, SPLIT_KEY_BYTES_MAX, Span, SpanSet, index_prefix, row_boundary};

use super::layout::{Layout, Position};

/// A cut halves the samples if neither side has more than this share, in percent. Three equal values can be divided.
const HALF_MAX_PERCENT: u64 = 70;
/// A cut under which one side keeps more than this share of the load achieves nothing.
const SIDE_MAX_PERCENT: u64 = 90;
/// The fewest samples that a split for load needs.
const LOAD_SAMPLES_MIN: usize = 32;
/// The fewest samples for each part of a load.
const PART_SAMPLES_MIN: usize = 12;
/// The most splits that follow from one measurement. Each part then has about eight samples.
const SPLITS_MAX: usize = 31;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    /// Between tables or groups.
    Table,
    /// Between two values of a group, or between indexes or rows outside of groups.
    Value,
    /// Between two rows of one member that have the same value.
    Row,
}

#[derive(Clone)]
struct Sample {
    start: Position,
    end: Position,
    weight: u64,
}

impl Sample {
    fn new(layout: &Layout, span: &Span, weight: u64) -> Sample {
        Sample { start: layout.position(&span.start), end: layout.end_position(span), weight }
    }
}

/// Samples, prepared for weighing both sides of any cut. One that extends over the cut counts for both sides.
struct Sides {
    /// In order, each with the total weight up to and including it.
    starts: Vec<(Position, u64)>,
    ends: Vec<(Position, u64)>,
    /// The wanted weights of the lower and the upper side.
    ratio: (u64, u64),
}

impl Sides {
    fn new(samples: &[Sample]) -> Sides {
        let summed = |bound: fn(&Sample) -> &Position| {
            let mut bounds: Vec<_> = samples.iter().map(|sample| (bound(sample).clone(), sample.weight)).collect();
            bounds.sort_unstable();
            let mut total = 0;
            for (_, weight) in &mut bounds {
                total += *weight;
                *weight = total;
            }
            bounds
        };
        Sides { starts: summed(|sample| &sample.start), ends: summed(|sample| &sample.end), ratio: (1, 1) }
    }

    fn total(&self) -> u64 {
        sum(&self.starts)
    }

    /// The weight of the side that exceeds its part of the ratio most, scaled so that a perfect cut yields half of the total.
    fn heavier_side(&self, cut: &Position) -> u64 {
        let before = sum(&self.starts[..self.starts.partition_point(|(start, _)| start < cut)]);
        let after = self.total() - sum(&self.ends[..self.ends.partition_point(|(end, _)| end <= cut)]);
        let (lower, upper) = self.ratio;
        (before * (lower + upper) / (2 * lower)).max(after * (lower + upper) / (2 * upper))
    }

    fn is_within(&self, cut: &Position, percent: u64) -> bool {
        self.heavier_side(cut) * 100 <= self.total() * percent
    }

    /// The most even cut at this level or a coarser one, if it leaves neither side with more than `percent`.
    fn best(&self, level: Level, percent: u64) -> Option<Position> {
        let cuts = self.starts.iter().zip(self.starts.iter().skip(1)).filter_map(|((a, _), (b, _))| cut_between(a, b));
        let usable = cuts.filter(|(own, cut)| *own <= level && cut.label().len() <= SPLIT_KEY_BYTES_MAX);
        usable.map(|(_, cut)| cut).min_by_key(|cut| self.heavier_side(cut)).filter(|cut| self.is_within(cut, percent))
    }

    /// The cut for a load. There is none if the load is on one key or consists of full scans, because both sides would stay as
    /// busy.
    fn best_for_load(&self) -> Option<Position> {
        self.best(Level::Table, HALF_MAX_PERCENT).or_else(|| self.best(Level::Value, HALF_MAX_PERCENT)).or_else(|| {
            // A busy value is first separated from the others that have load.
            let within = self.best(Level::Row, HALF_MAX_PERCENT)?;
            Some(self.best(Level::Value, SIDE_MAX_PERCENT).unwrap_or(within))
        })
    }
}

fn sum(bounds: &[(Position, u64)]) -> u64 {
    bounds.last().map_or(0, |(_, total)| *total)
}

/// The coarsest cut between two consecutive positions.
fn cut_between(before: &Position, at: &Position) -> Option<(Level, Position)> {
    if before.origin != at.origin {
        let cut = Position::ungrouped(row_boundary(&before.origin, &at.origin));
        return Some((if cut.is_at_table() { Level::Table } else { Level::Value }, cut));
    }
    if before.value != at.value {
        return Some((Level::Value, Position { key: Key::MIN, ..at.clone() }));
    }
    // Regrouping recognises a split value by a bound within it, and would undo a cut that only separates its members.
    let is_within_value = at.key.len() > index_prefix(&at.key)?.len() + at.value.len();
    (before != at && is_within_value).then(|| (Level::Row, at.clone()))
}

/// The cut between two positions, unless they have the same value in a group.
pub fn between_values(before: &Position, at: &Position) -> Option<Position> {
    let (level, cut) = cut_between(before, at)?;
    (level <= Level::Value && cut.label().len() <= SPLIT_KEY_BYTES_MAX).then_some(cut)
}

/// The keys that a cut gives away. `None` if one side would have no keys, or too many spans.
pub fn upper_side(layout: &Layout, cut: &Position, spans: &SpanSet) -> Option<SpanSet> {
    let upper = layout.keys_from(cut, spans);
    let is_valid = |side: &SpanSet| (1..=RANGE_SPANS_MAX).contains(&side.len());
    (is_valid(&upper) && is_valid(&spans.difference(&upper))).then_some(upper)
}

/// The splits that divide a range into parts of about `bytes_max` at most, each with the keys that it gives away. The middle comes
/// first, then the quarters, and so on.
pub fn by_size<'r>(
    layout: &Layout,
    spans: &SpanSet,
    rows: impl Iterator<Item = (&'r Key, u64)>,
    bytes_max: u64,
) -> Vec<(Position, SpanSet)> {
    let samples: Vec<Sample> = rows.map(|(row, bytes)| Sample::new(layout, &Span::point(row.clone()), bytes)).collect();
    let (mut parts, mut splits) = (VecDeque::from([(spans.clone(), samples)]), Vec::new());
    while let Some((spans, samples)) = parts.pop_front().filter(|_| splits.len() < SPLITS_MAX) {
        let sides = Sides::new(&samples);
        if sides.total() <= bytes_max {
            continue;
        }
        let cut = sides.best(Level::Table, HALF_MAX_PERCENT).or_else(|| sides.best(Level::Value, 100));
        let Some(cut) = cut.or_else(|| sides.best(Level::Row, 100)) else { continue };
        let Some(upper) = upper_side(layout, &cut, &spans) else { continue };
        let (before, after): (Vec<_>, Vec<_>) = samples.into_iter().partition(|sample| sample.start < cut);
        parts.extend([(spans.difference(&upper), before), (upper.clone(), after)]);
        splits.push((cut, upper));
    }
    splits
}

/// The cuts that divide a load into at most so many equal parts, in order. `samples` are drawn in proportion to their cost, and
/// `latest` are the most recent ones.
pub fn by_load(layout: &Layout, samples: &[Span], latest: &[Span], parts: usize) -> Vec<Position> {
    let placed = |spans: &[Span]| Vec::from_iter(spans.iter().map(|span| Sample::new(layout, span, 1)));
    let mut cuts = Vec::new();
    if samples.len() >= LOAD_SAMPLES_MIN {
        let (samples, latest) = (placed(samples), Sides::new(&placed(latest)));
        let Some(middle) = Sides::new(&samples).best_for_load() else { return cuts };
        // With increasing keys, all future load would be on one side.
        if latest.is_within(&middle, SIDE_MAX_PERCENT) {
            let parts = parts.min(samples.len() / PART_SAMPLES_MIN).min(SPLITS_MAX + 1);
            divide(samples, parts, &mut cuts);
        } else {
            probe!("load_split_skipped_for_sequential_keys");
        }
    }
    cuts
}

fn divide(samples: Vec<Sample>, parts: usize, cuts: &mut Vec<Position>) {
    if parts < 2 {
        return;
    }
    let halves = Sides::new(&samples);
    let uneven =
        || Sides { ratio: (parts as u64 / 2, parts.div_ceil(2) as u64), ..Sides::new(&samples) }.best_for_load();
    let uneven = (parts % 2 == 1).then(uneven).flatten().filter(|cut| halves.is_within(cut, SIDE_MAX_PERCENT));
    let Some(cut) = uneven.or_else(|| halves.best_for_load()) else { return };
    // A cut between tables or values may be far from the wanted one, so each side gets the parts that its samples call for.
    let count = samples.len();
    let (before, after): (Vec<_>, Vec<_>) = samples.into_iter().partition(|sample| sample.start < cut);
    let lower = ((parts * before.len() + count / 2) / count).clamp(1, parts - 1);
    divide(before, lower, cuts);
    cuts.push(cut);
    divide(after, parts - lower, cuts);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::fixture::{key, layout, user_keys};

    /// Ten rows for each table and tenant.
    fn rows(tables: &[u64], tenants: &[i64]) -> Vec<Key> {
        let of_table =
            |table: u64| tenants.iter().flat_map(move |tenant| (0..10).map(move |id| key(table, &[*tenant, id])));
        tables.iter().copied().flat_map(of_table).collect()
    }

    fn size_splits(rows: &[Key], rows_max: u64) -> Vec<(Position, SpanSet)> {
        by_size(&layout(), &user_keys(), rows.iter().map(|row| (row, 1)), rows_max)
    }

    fn load_cut(keys: &[Key]) -> Option<Key> {
        let samples: Vec<Span> = keys.iter().cycle().take(keys.len() * 32).cloned().map(Span::point).collect();
        by_load(&layout(), &samples, &samples, 2).pop().map(|cut| cut.label())
    }

    #[test]
    fn a_load_is_divided_into_equal_parts_at_once() {
        let tenants: Vec<i64> = (0..18).collect();
        let samples: Vec<Span> = rows(&[1001, 1003], &tenants).into_iter().map(Span::point).collect();
        let cuts = |samples: &[Span], parts| {
            Vec::from_iter(by_load(&layout(), samples, samples, parts).iter().map(Position::label))
        };
        assert_eq!(cuts(&samples, 3), [6, 12].map(|tenant| key(1001, &[tenant])));
        assert_eq!(cuts(&samples, 9), [2, 4, 6, 8, 10, 12, 14, 16].map(|tenant| key(1001, &[tenant])));
        assert_eq!(cuts(&samples[..40], 9).len(), 2, "few samples yield few parts");
    }

    #[test]
    fn a_split_takes_the_same_values_of_all_members() {
        let rows = rows(&[1001, 1003], &[1, 2, 3, 4]);
        let splits = size_splits(&rows, 20);
        let labels: Vec<Key> = splits.iter().map(|(cut, _)| cut.label()).collect();
        assert_eq!(labels, [3, 2, 4].map(|tenant| key(1001, &[tenant])));
        let given: Vec<Key> = rows.into_iter().filter(|row| splits[1].1.contains(row)).collect();
        assert_eq!(given, self::rows(&[1001, 1003], &[2]));
        assert_eq!(splits[1].1.len(), 2);
    }

    #[test]
    fn a_group_is_separated_from_other_tables_before_it_is_cut() {
        let rows = [rows(&[1001, 1003], &[1, 2, 3]), rows(&[1002], &[1, 2, 3])].concat();
        let [(_, upper)] = &size_splits(&rows, 60)[..] else { panic!("one split is enough") };
        assert!(rows.iter().all(|row| upper.contains(row) == row.starts_with(&key(1002, &[]))));
    }

    #[test]
    fn only_a_value_that_is_too_large_by_itself_is_split() {
        let rows = [rows(&[1001, 1003], &[1]), vec![key(1001, &[2, 0])]].concat();
        let labels = |rows_max| Vec::from_iter(size_splits(&rows, rows_max).iter().map(|(cut, _)| cut.label()));
        assert_eq!(labels(20), [key(1001, &[2])]);
        assert_eq!(labels(10), [key(1001, &[2]), key(1003, &[1, 0])]);
    }

    #[test]
    fn a_load_is_cut_between_values_while_several_are_busy() {
        assert_eq!(load_cut(&rows(&[1001, 1003], &[1, 2, 3])), Some(key(1001, &[2])));
        assert_eq!(load_cut(&rows(&[1001, 1003], &[1, 1, 1, 1, 2])), Some(key(1001, &[2])));
        assert_eq!(load_cut(&rows(&[1003], &[1])), Some(key(1003, &[1, 5])));
    }

    #[test]
    fn a_cut_is_chosen_only_if_it_divides_the_load() {
        let cut = |keys: &[&str]| load_cut(&Vec::from_iter(keys.iter().map(|key| Key::from(*key))));
        assert_eq!(cut(&["a", "b", "c", "d"]), Some("c".into()));
        assert_eq!(cut(&["a"]), None, "one key has it all");
        assert_eq!(cut(&["a", "m", "m", "z"]), None, "three quarters would stay together");
        let (layout, scan) = (layout(), |values: &[i64]| Span::prefix(key(1003, values)));
        let of_tenants: Vec<Span> = (0..40).map(|number| scan(&[number % 2])).collect();
        let between = by_load(&layout, &of_tenants, &of_tenants, 2);
        assert_eq!(Vec::from_iter(between.iter().map(Position::label)), [key(1001, &[1])]);
        assert_eq!(by_load(&layout, &of_tenants, &[scan(&[1])], 2), [], "all recent load is on one side");
        let with_scans = [of_tenants, vec![scan(&[]); 60]].concat();
        assert_eq!(by_load(&layout, &with_scans, &with_scans, 2), [], "full scans are not halved");
    }
}
