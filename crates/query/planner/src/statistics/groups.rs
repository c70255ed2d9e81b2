//! The joint statistics of the columns and expressions that CREATE STATISTICS names.
//!
//! Each subset of these *members* divides the sample into classes of rows that agree in it. All three kinds of statistics
//! follow from the sizes of the classes.

use std::cmp::Reverse;
use std::hash::Hash;

use catalog::{ColumnId, StatisticsDescriptor, StatisticsKind};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use types::{Datum, Row, SqlType};

use super::grouping_key;
use super::summary::{VALUE_BYTES_MAX, distinct, scrambled};

/// Bounds the sampled rows times the subsets of members, and with that the time and the memory.
const CELLS_MAX: usize = 2 << 20;

#[derive(Clone, Debug)]
pub struct GroupStatistics {
    /// As in [`super::ColumnStatistics`].
    pub members: Vec<(ColumnId, SqlType)>,
    pub kinds: Vec<StatisticsKind>,
    /// The number of different combinations of two or more members. Smaller sets come first.
    pub distinct: Vec<(Members, f64)>,
    pub dependencies: Vec<Dependency>,
    /// In descending order of their fractions.
    pub common: Vec<Combination>,
}

/// A set of members, with a bit for each position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Members(pub u8);

#[derive(Clone, Copy, Debug)]
pub struct Dependency {
    pub from: Members,
    pub to: usize,
    /// The fraction of the rows in which the values of `from` determine that of `to`.
    pub degree: f64,
}

#[derive(Clone, Debug)]
pub struct Combination {
    pub values: Row,
    pub fraction: f64,
    /// The fraction that it would have if the members were independent.
    pub independent: f64,
}

/// A division of the sampled rows.
struct Classes {
    of_row: Vec<u32>,
    sizes: Vec<u32>,
}

impl Members {
    pub fn with(self, position: usize) -> Members {
        Members(self.0 | (1 << position))
    }

    pub fn has(self, position: usize) -> bool {
        self.with(position) == self
    }

    pub fn includes(self, other: Members) -> bool {
        self.0 & other.0 == other.0
    }

    pub fn count(self) -> u32 {
        self.0.count_ones()
    }

    pub fn positions(self) -> impl Iterator<Item = usize> {
        (0..StatisticsDescriptor::KEYS_MAX).filter(move |position| self.has(*position))
    }
}

impl GroupStatistics {
    /// `samples` has the values of each member in the same rows, of a table of so many `rows`.
    pub fn of(
        members: Vec<(ColumnId, SqlType)>,
        kinds: Vec<StatisticsKind>,
        samples: &[&[Datum]],
        rows: f64,
        target: usize,
    ) -> GroupStatistics {
        assert!((2..=StatisticsDescriptor::KEYS_MAX).contains(&members.len()) && members.len() == samples.len());
        let mut chosen: Vec<usize> = (0..samples[0].len()).collect();
        chosen.sort_unstable_by_key(|row| scrambled(*row));
        chosen.truncate(CELLS_MAX >> members.len());
        chosen.sort_unstable();
        let classes = classes_by_subset(&members, samples, &chosen);
        let of = |set: Members| &classes[usize::from(set.0)];
        let mut sets: Vec<Members> = (1..classes.len()).map(|bits| Members(bits as u8)).collect();
        sets.sort_by_cached_key(|set| (set.count(), set.positions().collect::<Vec<_>>()));
        let (mut distinct, mut dependencies, mut common) = (Vec::new(), Vec::new(), Vec::new());
        for kind in &kinds {
            match kind {
                StatisticsKind::Distinct => {
                    distinct
                        .extend(sets.iter().filter(|set| set.count() > 1).map(|set| (*set, of(*set).distinct(rows))));
                }
                StatisticsKind::Dependencies => {
                    for &from in &sets {
                        let dependency = |to| Dependency { from, to, degree: of(from).undivided_in(of(from.with(to))) };
                        let others = (0..members.len()).filter(|to| !from.has(*to));
                        dependencies.extend(others.map(dependency).filter(|it| it.degree > 0.0));
                    }
                }
                StatisticsKind::CommonValues => common = common_combinations(&classes, samples, &chosen, target),
            }
        }
        GroupStatistics { members, kinds, distinct, dependencies, common }
    }

    pub fn position(&self, member: ColumnId) -> Option<usize> {
        self.members.iter().position(|(id, _)| *id == member)
    }
}

/// Indexed by the bits of [`Members`].
fn classes_by_subset(members: &[(ColumnId, SqlType)], samples: &[&[Datum]], chosen: &[usize]) -> Vec<Classes> {
    let mut classes = vec![Classes::by(chosen.iter().map(|_| 0_u8))];
    for ((_, ty), sample) in members.iter().zip(samples) {
        let own = Classes::by(chosen.iter().map(|row| grouping_key(&sample[*row], *ty)));
        let refined: Vec<Classes> = classes.iter().map(|it| Classes::by(it.of_row.iter().zip(&own.of_row))).collect();
        classes.extend(refined);
    }
    classes
}

fn common_combinations(classes: &[Classes], samples: &[&[Datum]], chosen: &[usize], target: usize) -> Vec<Combination> {
    let all = &classes[classes.len() - 1];
    let mut rows: Vec<usize> =
        (0..chosen.len()).filter(|row| all.size(*row) > 1 || all.sizes.len() <= target).collect();
    rows.sort_unstable_by_key(|row| (Reverse(all.size(*row)), all.of_row[*row]));
    rows.dedup_by_key(|row| all.of_row[*row]);
    let combination = |row: usize| {
        let fraction = |classes: &Classes| f64::from(classes.size(row)) / chosen.len() as f64;
        Combination {
            values: samples.iter().map(|sample| sample[chosen[row]].clone()).collect(),
            fraction: fraction(all),
            independent: (0..samples.len()).map(|member| fraction(&classes[1_usize << member])).product(),
        }
    };
    let is_small = |it: &Combination| it.values.iter().all(|value| value.heap_bytes() <= VALUE_BYTES_MAX);
    rows.into_iter().map(combination).filter(is_small).take(target).collect()
}

impl Classes {
    fn by<K: Hash + Eq>(keys: impl Iterator<Item = K>) -> Classes {
        let mut numbers: HashMap<K, u32, FixedState> = HashMap::default();
        let mut classes = Classes { of_row: Vec::new(), sizes: Vec::new() };
        for key in keys {
            let class = *numbers.entry(key).or_insert(classes.sizes.len() as u32);
            classes.sizes.resize(numbers.len(), 0);
            classes.sizes[class as usize] += 1;
            classes.of_row.push(class);
        }
        classes
    }

    /// The size of a row's class.
    fn size(&self, row: usize) -> u32 {
        self.sizes[self.of_row[row] as usize]
    }

    /// The estimated number of classes in the whole table.
    fn distinct(&self, rows: f64) -> f64 {
        let singles = self.sizes.iter().filter(|size| **size == 1).count();
        distinct(self.sizes.len() as f64, singles as f64, self.of_row.len() as f64, rows)
    }

    /// The fraction of the rows whose class is also one of a finer division.
    fn undivided_in(&self, finer: &Classes) -> f64 {
        let rows = self.of_row.len();
        (0..rows).filter(|row| self.size(*row) == finer.size(*row)).count() as f64 / rows as f64
    }
}
