//! The stored groups of GROUP BY and DISTINCT.
//!
//! A change costs one read and one write of its group, whatever the group's size. For `min`, `max` and DISTINCT aggregates the
//! group also counts each value under a key of its own. Those of `min` and `max` are in the order of the values, so the
//! successor of a removed extreme is one short scan away.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use catalog::TableDescriptor;
use env::Reservation;
use keyspace::{Key, encoding};
use planner::optimise::incremental::{Fold, FoldKind, Grouping, Step, StepKind};
use sqlstate::{SqlError, SqlResult};
use txn::ScanSpec;
use types::{Datum, Row, SqlType, stored};

use super::bag::{Bag, ENTRY_BYTES, identity};
use super::fold::FoldState;
use super::spellings::Spellings;
use super::state::{self, HASH_BYTES, Section, group_hash, take_value, with_hash};
use crate::Context;

/// The most bytes of a value in its key. Values that agree in them are told apart by a hash, and are not in order.
const ORDERED_BYTES_MAX: usize = 256;

/// The memory of a map of spellings with one entry.
const NODE_BYTES: usize = 368;

pub(super) struct Groups<'a> {
    ctx: &'a Context,
    grouping: &'a Grouping,
    key_types: Vec<SqlType>,
    /// The prefixes of the keys of groups, and of their values.
    groups: Vec<u8>,
    values: Vec<u8>,
    /// The key that exists if a group is [ambiguous](Groups::is_ambiguous).
    ambiguous: Key,
    held: Reservation,
}

struct Group {
    /// Of its keys, counted once for each row.
    spellings: Spellings,
    folds: Vec<FoldState>,
    /// The counted values that have several spellings, and whose spelling a result may show.
    ambiguous_values: i64,
}

/// A change of the number of times that a group has a value.
struct ValueChange {
    /// Positions among the changed groups, and among the aggregates.
    group: usize,
    fold: usize,
    delta: Spellings,
}

impl<'a> Groups<'a> {
    pub fn new(ctx: &'a Context, view: &TableDescriptor, grouping: &'a Grouping) -> Groups<'a> {
        let [groups, values, ambiguous] =
            [Section::Groups, Section::Values, Section::Ambiguous].map(|section| prefix_of(section, view, grouping));
        let key_types = grouping.keys.iter().map(|key| key.ty()).collect();
        Groups { ctx, grouping, key_types, groups, values, ambiguous: Key::from(ambiguous), held: ctx.reservation() }
    }

    /// Applies a delta of the input, and adds that of the result to `output`.
    pub async fn update(&mut self, input: &Bag, mut output: Option<&mut Bag>) -> SqlResult<()> {
        let (ctx, grouping) = (self.ctx, self.grouping);
        let mut members: BTreeMap<u128, Vec<(Vec<u8>, &Row, i64)>> = BTreeMap::new();
        for (row, weight) in input.entries() {
            ctx.step().await?;
            let key = ctx.compute(&grouping.keys, row).await?;
            let spelling = identity(&key);
            self.held.grow(ENTRY_BYTES + spelling.len())?;
            members.entry(group_hash(&key, &self.key_types)).or_default().push((spelling, row, *weight));
        }
        let keys: Vec<Key> = members.keys().map(|hash| with_hash(&self.groups, *hash)).collect();
        let found = state::get(ctx, &keys).await?;
        let (mut changed, mut values) = (Vec::with_capacity(keys.len()), BTreeMap::new());
        for ((hash, rows), stored) in members.into_iter().zip(found) {
            self.held.grow(ENTRY_BYTES * (1 + grouping.folds.len()) + stored.as_ref().map_or(0, |it| it.len()))?;
            let mut group = self.decode(stored.as_deref())?;
            if let Some(output) = &mut output {
                self.require_certain(&group)?;
                self.add_result(&group, -1, output)?;
            }
            let mut delta = Spellings::default();
            for (spelling, row, weight) in rows {
                delta.add(spelling, weight);
                self.add_row((changed.len(), hash), &mut group, row, weight, &mut values).await?;
            }
            group.spellings.apply(delta)?;
            changed.push((hash, group));
        }
        self.update_values(&mut changed, values).await?;
        let mut has_ambiguous = false;
        for (key, (_, group)) in keys.into_iter().zip(changed) {
            ctx.step().await?;
            if let Some(output) = &mut output {
                self.require_certain(&group)?;
                self.add_result(&group, 1, output)?;
            } else {
                has_ambiguous = has_ambiguous || self.is_ambiguous(&group);
            }
            state::put(ctx, key, group.encode())?;
        }
        // No round changes such a group, so the key stays right until the view is computed again.
        if has_ambiguous { state::put(ctx, self.ambiguous.clone(), Some(vec![1])) } else { Ok(()) }
    }

    /// Whether the queries of a join may show the group in another spelling than its deltas or earlier queries did. Those would
    /// not cancel out.
    fn is_ambiguous(&self, group: &Group) -> bool {
        self.grouping.is_joined && (group.spellings.are_several() || group.ambiguous_values > 0)
    }

    fn require_certain(&self, group: &Group) -> SqlResult<()> {
        if self.is_ambiguous(group) { Err(several_spellings()) } else { Ok(()) }
    }

    /// A scan of all stored groups.
    pub fn scan(&self) -> txn::Scan {
        self.ctx.txn().scan(state::scan_of(self.ctx, &self.groups))
    }

    /// Adds the result row of a stored group. `None` stands for the group without rows.
    pub fn add_stored(&self, stored: Option<&[u8]>, output: &mut Bag) -> SqlResult<()> {
        self.add_result(&self.decode(stored)?, 1, output)
    }

    /// Passes a row to the aggregates of its group. For those that count their values, it only notes the change in `values`.
    async fn add_row(
        &mut self,
        (position, hash): (usize, u128),
        group: &mut Group,
        row: &[Datum],
        weight: i64,
        values: &mut BTreeMap<Key, ValueChange>,
    ) -> SqlResult<()> {
        let (ctx, grouping) = (self.ctx, self.grouping);
        ctx.step().await?;
        for (number, fold) in grouping.folds.iter().enumerate() {
            if let Some(filter) = &fold.filter
                && !ctx.holds(filter, row).await?
            {
                continue;
            }
            let value = ctx.value(&fold.argument, row).await?;
            if value.is_null() {
                continue;
            }
            if fold.is_distinct || fold.kind.is_extreme() {
                let key = value_key(self.values_of(hash, number), fold, &value);
                let spelling = identity(&[value]);
                self.held.grow(NODE_BYTES + ENTRY_BYTES + key.len() + spelling.len())?;
                let unchanged = ValueChange { group: position, fold: number, delta: Spellings::default() };
                values.entry(key).or_insert(unchanged).delta.add(spelling, weight);
            } else {
                group.folds[number].add(fold.kind, &value, weight)?;
            }
        }
        Ok(())
    }

    /// Stores the new counts, and tells the aggregates of the values that have appeared or disappeared.
    async fn update_values(
        &self,
        groups: &mut [(u128, Group)],
        mut values: BTreeMap<Key, ValueChange>,
    ) -> SqlResult<()> {
        values.retain(|_, change| !change.delta.is_empty());
        let keys: Vec<Key> = values.keys().cloned().collect();
        let (found, mut lost_extremes) = (state::get(self.ctx, &keys).await?, BTreeSet::new());
        for ((key, change), stored) in values.into_iter().zip(found) {
            self.ctx.step().await?;
            let (fold, group) = (&self.grouping.folds[change.fold], &mut groups[change.group].1);
            let mut spellings = match stored {
                Some(stored) => Spellings::take(&mut &stored[..])?,
                None => Spellings::default(),
            };
            let (before, were_several) = (self.value_of(&spellings, fold)?, spellings.are_several());
            spellings.apply(change.delta)?;
            if fold.kind != FoldKind::Count {
                group.ambiguous_values += i64::from(spellings.are_several()) - i64::from(were_several);
            }
            let (after, folded) = (self.value_of(&spellings, fold)?, &mut group.folds[change.fold]);
            state::put(self.ctx, key, spellings.encode())?;
            if fold.is_distinct {
                for (value, weight) in [(before, -1), (after, 1)] {
                    if !value.is_null() {
                        folded.add(fold.kind, &value, weight)?;
                    }
                }
            } else if !after.is_null() {
                keep_extreme(&mut folded.extreme, after, fold);
            } else if types::same_group(&before, &folded.extreme, fold.argument.ty()) {
                lost_extremes.insert((change.group, change.fold));
            }
        }
        for (group, fold) in lost_extremes {
            let (hash, group) = &mut groups[group];
            let extreme = if group.spellings.is_empty() { Datum::Null } else { self.find_extreme(*hash, fold).await? };
            group.folds[fold].extreme = extreme;
        }
        Ok(())
    }

    async fn find_extreme(&self, group: u128, number: usize) -> SqlResult<Datum> {
        let (ctx, fold, prefix) = (self.ctx, &self.grouping.folds[number], self.values_of(group, number));
        let spec = ScanSpec { rows_max: 1, reverse: fold.kind == FoldKind::Max, ..state::scan_of(ctx, &prefix) };
        let mut scan = ctx.txn().scan(spec);
        let Some(first) = scan.next_page().await?.into_iter().next() else { return Ok(Datum::Null) };
        let mut extreme = self.decode_value(&first.value, fold)?;
        if first.key.len() == prefix.len() + ORDERED_BYTES_MAX + HASH_BYTES {
            let mut ties = ctx.txn().scan(state::scan_of(ctx, &first.key[..prefix.len() + ORDERED_BYTES_MAX]));
            while !ties.has_ended() {
                ctx.yield_if_due().await?;
                for entry in ties.next_page().await? {
                    keep_extreme(&mut extreme, self.decode_value(&entry.value, fold)?, fold);
                }
            }
        }
        Ok(extreme)
    }

    /// The prefix of the values of one aggregate in one group.
    fn values_of(&self, group: u128, fold: usize) -> Vec<u8> {
        let mut prefix = with_hash(&self.values, group).to_vec();
        encoding::put_uint(&mut prefix, fold as u64);
        prefix
    }

    fn add_result(&self, group: &Group, weight: i64, output: &mut Bag) -> SqlResult<()> {
        let mut keys: &[u8] = match group.spellings.first() {
            Some(first) => first,
            None if self.grouping.is_global => &[],
            None => return Ok(()),
        };
        let mut row = Row::with_capacity(self.key_types.len() + group.folds.len());
        for ty in &self.key_types {
            row.push(take_value(self.ctx, &mut keys, *ty)?);
        }
        for (fold, folded) in self.grouping.folds.iter().zip(&group.folds) {
            row.push(folded.result(fold.kind, fold.ty)?);
        }
        output.add(row, weight)
    }

    fn decode(&self, value: Option<&[u8]>) -> SqlResult<Group> {
        let folds = &self.grouping.folds;
        let Some(mut input) = value else {
            return Ok(Group {
                spellings: Spellings::default(),
                folds: vec![FoldState::default(); folds.len()],
                ambiguous_values: 0,
            });
        };
        let spellings = Spellings::take(&mut input)?;
        let folds = folds
            .iter()
            .map(|fold| FoldState::take(&mut input, |input| take_value(self.ctx, input, fold.ty)))
            .collect::<SqlResult<_>>()?;
        Ok(Group { spellings, folds, ambiguous_values: stored::take_int(&mut input)? })
    }

    fn decode_value(&self, mut input: &[u8], fold: &Fold) -> SqlResult<Datum> {
        self.value_of(&Spellings::take(&mut input)?, fold)
    }

    /// NULL if there are no spellings.
    fn value_of(&self, spellings: &Spellings, fold: &Fold) -> SqlResult<Datum> {
        spellings.first().map_or(Ok(Datum::Null), |mut first| take_value(self.ctx, &mut first, fold.argument.ty()))
    }
}

impl Group {
    /// `None` for a group without rows.
    fn encode(&self) -> Option<Vec<u8>> {
        let mut out = self.spellings.encode()?;
        self.folds.iter().for_each(|fold| fold.put(&mut out));
        stored::put_int(&mut out, self.ambiguous_values);
        Some(out)
    }
}

/// Fails if a query of `input`, which is an input of a join, may return an ambiguous group.
pub(super) async fn require_certain_lookups(ctx: &Context, view: &TableDescriptor, input: &Step) -> SqlResult<()> {
    let (mut pending, mut keys) = (vec![input], Vec::new());
    while let Some(step) = pending.pop() {
        if let StepKind::Group(grouping) = &step.kind {
            keys.push(Key::from(prefix_of(Section::Ambiguous, view, grouping)));
        }
        pending.extend(&step.inputs);
    }
    keys.sort_unstable();
    if state::get(ctx, &keys).await?.iter().any(Option::is_some) { Err(several_spellings()) } else { Ok(()) }
}

fn several_spellings() -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "a group below a join has several spellings")
}

fn prefix_of(section: Section, view: &TableDescriptor, grouping: &Grouping) -> Vec<u8> {
    let mut prefix = section.prefix(view);
    encoding::put_uint(&mut prefix, grouping.number);
    prefix
}

fn value_key(mut prefix: Vec<u8>, fold: &Fold, value: &Datum) -> Key {
    let (ty, alone) = (fold.argument.ty(), std::slice::from_ref(value));
    if !fold.is_distinct {
        let length_max = prefix.len() + ORDERED_BYTES_MAX;
        types::keys::put_ordered(&mut prefix, value, ty);
        prefix.truncate(length_max);
    }
    with_hash(&prefix, group_hash(alone, &[ty]))
}

/// An equal value replaces the extreme, whose own spelling may be gone.
fn keep_extreme(extreme: &mut Datum, value: Datum, fold: &Fold) {
    let worse = if fold.kind == FoldKind::Min { Ordering::Greater } else { Ordering::Less };
    if extreme.is_null() || types::compare(&value, extreme, fold.argument.ty()) != worse {
        *extreme = value;
    }
}
