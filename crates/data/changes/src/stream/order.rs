//! An order of a transaction's changes in which a consumer with constraints can apply them one at a time.
//!
//! The order of the statements is not stored, so it is derived from the keys:
//!
//! * A unique key is freed before it is taken. Updates that wait for each other, as after a swap, have no such order. One
//!   update of each cycle is *split*. Its row is *parked* at an interim version that the transaction had given it, if
//!   that collides with nothing. Otherwise it is deleted, and inserted again later.
//! * A parent exists while a child references it, unless rows reference each other in a cycle.
//!
//! A transaction with too many changes for the graph keeps the order of its tables, and every update that takes a key from
//! another update is split.
//!
//! A split row is not parked if its primary key or a foreign key changes, if the transaction alters its table, or if
//! the constraint is an exclusion constraint. Its delete and its insert count as updates for `publish`. No row is split
//! for `test_decoding`, for a deferrable constraint, or for a constraint with an unpublished column.

use std::hash::BuildHasher;

use catalog::Map;
use foldhash::fast::FixedState;
use sqlstate::{SqlError, SqlResult};

use super::constraints::{Effect, Effects};
use super::exclusions::Collisions;
use super::graph::{Edge, Precedence, cut_cycles};

/// The most changes and effects in a graph, which then takes about 50 MB.
pub(super) const GRAPH_SIZE_MAX: usize = 400_000;

/// Beyond this many freed keys, every update of a unique key is split.
const FREED_KEYS_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// A delete or a truncation.
    Removal,
    Update,
    /// An insert or a message.
    Addition,
    /// A row that is inserted and deleted again. It has the effects of both.
    Transient,
}

/// The ranks at which a change is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    Whole(u64),
    Halves {
        delete: u64,
        insert: u64,
    },
    /// An update to the interim version, and one from there to the new version.
    Parked {
        from: u64,
        until: u64,
    },
    /// A transient row that shares a unique key with an updated one, so that there may be no point at which it can be
    /// inserted.
    Omitted,
}

/// An effect on a key, and the number of the change that has it.
type Use = (u64, Effect, usize);

pub(super) struct Order {
    /// How much more the graph may grow; `None` once it has overflowed.
    capacity: Option<usize>,
    shapes: Vec<Shape>,
    uses: Vec<Use>,
    /// How many updates free each key, up to two.
    freed: Map<u64, u8>,
}

impl Order {
    pub fn new(graph_size_max: usize) -> Order {
        Order { capacity: Some(graph_size_max), shapes: Vec::new(), uses: Vec::new(), freed: Map::default() }
    }

    /// Adds the next change, in the order that holds unless the keys demand another.
    pub fn add(&mut self, shape: Shape, effects: &Effects) {
        for (key, _) in effects.iter().filter(|(_, effect)| (shape, *effect) == (Shape::Update, Effect::Frees)) {
            if self.freed.len() < FREED_KEYS_MAX {
                self.freed.entry(*key).and_modify(|count| *count = 2).or_insert(1);
            }
        }
        self.capacity = self.capacity.and_then(|capacity| capacity.checked_sub(1 + effects.len()));
        if self.capacity.is_some() {
            self.uses.extend(effects.iter().map(|(key, effect)| (*key, *effect, self.shapes.len())));
            self.shapes.push(shape);
        }
    }

    /// Replaces each of these keys by one for each old value. Transient rows and interim versions have not been compared, so
    /// their keys stay.
    pub fn refine(&mut self, mut collisions: Collisions) {
        for (key, effect, change) in &self.uses {
            if *effect == Effect::Borrows || self.shapes[*change] == Shape::Transient {
                collisions.remove(key);
            }
        }
        self.uses.retain(|(key, ..)| !collisions.contains_key(key));
        for (key, pairs) in collisions {
            for pairs in pairs.chunk_by(|a, b| a.0 == b.0) {
                let key = FixedState::default().hash_one((key, pairs[0].0));
                self.uses.push((key, Effect::Frees, pairs[0].0));
                self.uses.extend(pairs.iter().map(|(_, taker)| (key, Effect::Takes, *taker)));
            }
        }
    }

    /// The placement of each change. `None` if there are too many, and [`Order::place_coarsely`] has to be used.
    pub fn place_all(&mut self) -> SqlResult<Option<Vec<Placement>>> {
        if self.capacity.is_none() {
            return Ok(None);
        }
        self.uses.sort_unstable();
        let mut is_parked = self.may_be_parked();
        let (is_split, is_omitted) = self.resolve_conflicts(&is_parked);
        is_parked.iter_mut().zip(&is_split).for_each(|(is_parked, is_split)| *is_parked &= *is_split);
        self.uses.retain(|(.., change)| !is_omitted[*change]);
        // Each change has two nodes. The second is for the later half, if there is one.
        let leaves = |change: usize| 2 * change + usize::from(self.shapes[change] == Shape::Transient);
        let arrives = |change: usize| 2 * change + usize::from(is_split[change]);
        let mut graph = Precedence::new(2 * self.shapes.len());
        for change in (0..self.shapes.len()).filter(|change| leaves(*change) != arrives(*change)) {
            graph.add(&[2 * change], &[2 * change + 1], Edge::Required);
            if is_parked[change] {
                graph.hurry_after(leaves(change));
            }
        }
        for uses in self.uses.chunk_by(|a, b| a.0 == b.0) {
            self.connect(&mut graph, uses, &leaves, &arrives);
        }
        let cyclic = || SqlError::new(sqlstate::INTERNAL_ERROR, "the changes of a transaction have no order");
        let positions = graph.positions().ok_or_else(cyclic)?;
        // Several swaps may have used the same temporary value, which only one row can have at a time.
        for uses in self.uses.chunk_by(|a, b| a.0 == b.0) {
            let mut parked: Vec<usize> = having(uses, Effect::Borrows).filter(|change| is_parked[*change]).collect();
            parked.sort_unstable_by_key(|change| positions[leaves(*change)]);
            let mut free_from = 0;
            for change in parked {
                is_parked[change] = positions[leaves(change)] >= free_from;
                free_from = free_from.max(positions[arrives(change)]);
            }
        }
        let place = |change: usize| match (positions[leaves(change)], positions[arrives(change)]) {
            _ if is_omitted[change] => Placement::Omitted,
            (from, until) if is_parked[change] => Placement::Parked { from, until },
            (delete, insert) if delete == insert => Placement::Whole(insert),
            (delete, insert) => Placement::Halves { delete, insert },
        };
        Ok(Some((0..self.shapes.len()).map(place).collect()))
    }

    /// Everything that frees a key comes first. `number` counts the changes in the order in which they were added.
    pub fn place_coarsely(&self, number: u64, shape: Shape, effects: &Effects) -> Placement {
        let rank = |phase: u64| phase << 60 | number << 1;
        let is_freed_by_other = |key: u64| {
            let own = u8::from(effects.contains(&(key, Effect::Frees)));
            self.freed.len() >= FREED_KEYS_MAX || self.freed.get(&key).is_some_and(|count| *count > own)
        };
        let collides = || effects.iter().any(|(key, effect)| *effect == Effect::Takes && is_freed_by_other(*key));
        match shape {
            Shape::Removal => Placement::Whole(rank(0)),
            Shape::Transient if collides() => Placement::Omitted,
            Shape::Transient => Placement::Halves { insert: rank(1), delete: rank(1) + 1 },
            Shape::Update if collides() => Placement::Halves { delete: rank(0), insert: rank(3) },
            Shape::Update | Shape::Addition => Placement::Whole(rank(2)),
        }
    }

    /// For each change, whether it has an interim version whose keys no other row has before or after the transaction.
    fn may_be_parked(&self) -> Vec<bool> {
        let mut is_free: Vec<Option<bool>> = vec![None; self.shapes.len()];
        for uses in self.uses.chunk_by(|a, b| a.0 == b.0) {
            let holders: Vec<usize> = uses.iter().filter(|it| it.1 != Effect::Borrows).map(|it| it.2).collect();
            for change in having(uses, Effect::Borrows) {
                *is_free[change].get_or_insert(true) &= holders.iter().all(|holder| *holder == change);
            }
        }
        is_free.into_iter().map(|is_free| is_free == Some(true)).collect()
    }

    /// For each change, whether it is split and whether it is omitted. The rest then has an order.
    fn resolve_conflicts(&self, may_be_parked: &[bool]) -> (Vec<bool>, Vec<bool>) {
        let count = self.shapes.len();
        let (mut is_split, mut is_omitted) = (vec![false; count], vec![false; count]);
        let mut prerequisites = vec![Vec::new(); count];
        for uses in self.uses.chunk_by(|a, b| a.0 == b.0).filter(|uses| uses.len() > 1) {
            let find = |shape: Shape, effect: Effect| -> Vec<usize> {
                having(uses, effect).filter(|change| self.shapes[*change] == shape).collect()
            };
            let [frees, takes, keeps] = [Effect::Frees, Effect::Takes, Effect::Keeps].map(|it| find(Shape::Update, it));
            if frees.len() + takes.len() + keeps.len() > 0 {
                find(Shape::Transient, Effect::Takes).into_iter().for_each(|change| is_omitted[change] = true);
            }
            if let [only] = frees[..] {
                takes.iter().filter(|taker| **taker != only).for_each(|taker| prerequisites[*taker].push(only));
            } else if !takes.is_empty() {
                frees.iter().for_each(|change| is_split[*change] = true);
            }
        }
        let roots = (0..count).filter(|change| may_be_parked[*change]).chain(0..count);
        cut_cycles(&prerequisites, roots, &mut is_split);
        (is_split, is_omitted)
    }

    /// Adds the edges between the uses of one key.
    fn connect(
        &self,
        graph: &mut Precedence,
        uses: &[Use],
        leaves: &dyn Fn(usize) -> usize,
        arrives: &dyn Fn(usize) -> usize,
    ) {
        let nodes = |effect, node: &dyn Fn(usize) -> usize| having(uses, effect).map(node).collect::<Vec<usize>>();
        graph.add(&nodes(Effect::Provides, arrives), &nodes(Effect::References, arrives), Edge::Preferred);
        graph.add(&nodes(Effect::Releases, leaves), &nodes(Effect::Removes, leaves), Edge::Preferred);
        // A unique key passes from its old holders, through the changes that take and free it, to its new holders.
        let passes = |change: &usize| {
            let has = |effect| uses.binary_search(&(uses[0].0, effect, *change)).is_ok();
            has(Effect::Frees) && has(Effect::Takes) && arrives(*change) <= leaves(*change)
        };
        let mut holders: Vec<usize> = having(uses, Effect::Frees).filter(|it| !passes(it)).map(leaves).collect();
        for change in having(uses, Effect::Takes).filter(passes) {
            graph.add(&holders, &[arrives(change)], Edge::Required);
            holders = vec![leaves(change)];
        }
        let takers: Vec<usize> = having(uses, Effect::Takes).filter(|it| !passes(it)).map(arrives).collect();
        graph.add(&holders, &takers, Edge::Required);
    }
}

fn having(uses: &[Use], effect: Effect) -> impl Iterator<Item = usize> {
    uses.iter().filter(move |it| it.1 == effect).map(|it| it.2)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Orders the updates that take row `n` from key `n` to `keys[n]`, applies them to a unique index, and counts the splits.
    fn splits(keys: [u64; 4], graph_size_max: usize) -> usize {
        let effects = |row: usize| vec![(row as u64, Effect::Frees), (keys[row], Effect::Takes)];
        let mut order = Order::new(graph_size_max);
        (0..4).for_each(|row| order.add(Shape::Update, &effects(row)));
        let placed = order.place_all().unwrap();
        let coarse = || (0..4).map(|row| order.place_coarsely(row as u64, Shape::Update, &effects(row))).collect();
        let (placed, mut steps) = (placed.unwrap_or_else(coarse), BTreeSet::new());
        for (row, placement) in placed.iter().enumerate() {
            let (delete, insert) = match *placement {
                Placement::Whole(rank) => (rank, rank),
                Placement::Halves { delete, insert } => (delete, insert),
                other => panic!("an update without an interim version is {other:?}"),
            };
            assert!(delete <= insert);
            steps.extend([(delete, false, row as u64), (insert, true, keys[row])]);
        }
        let mut index: BTreeSet<u64> = (0..4).collect();
        for (_, inserts, key) in steps {
            assert!(if inserts { index.insert(key) } else { index.remove(&key) }, "{keys:?}: {placed:?}");
        }
        placed.iter().filter(|it| matches!(it, Placement::Halves { .. })).count()
    }

    #[test]
    fn every_reassignment_of_keys_can_be_applied_with_one_split_for_each_cycle() {
        let all = (0..1296_u64).map(|n| [n % 6, n / 6 % 6, n / 36 % 6, n / 216]);
        for keys in all.filter(|keys| BTreeSet::from(*keys).len() == 4) {
            let begins_cycle = |row: &u64| {
                let mut path = std::iter::successors(Some(*row), |at| keys.get(*at as usize).copied()).skip(1);
                keys[*row as usize] != *row && path.find(|at| at <= row) == Some(*row)
            };
            let cycles = (0..4).filter(begins_cycle).count();
            assert_eq!(splits(keys, GRAPH_SIZE_MAX), cycles, "{keys:?}");
            assert!(splits(keys, 0) >= cycles);
        }
    }
}
