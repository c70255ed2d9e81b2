//! The stored groups of GROUP BY and DISTINCT.
//!
//! A change costs one read and one write of its group, whatever the group's size. For `min`, `max` and DISTINCT aggregates the
//! group also counts each value under a key of its own. Those of `min` and `max` are in the order of the values, so the
//! successor of a removed extreme is one short scan away. Storing those would be most of the work of a build, so a built group counts
//! them only from the round in which it first loses an extreme. That round reads the group's rows.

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
use super::reader::{Cursor, Reader};
use super::recompute::key_values;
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
    /// The values of its `min` and `max` are stored.
    has_values: bool,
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

    /// Adds the rows of [`Circuit::partial_groups`](planner::optimise::incremental::Circuit::partial_groups) to the groups.
    pub async fn load(&self, parts: Vec<Row>) -> SqlResult<()> {
        let (width, folds) = (self.key_types.len(), &self.grouping.folds);
        let count_of = |count: &Datum| if let Datum::Int8(count) = count { *count } else { 0 };
        let mut by_group: BTreeMap<Key, Vec<Row>> = BTreeMap::new();
        for part in parts.into_iter().filter(|part| count_of(&part[width]) > 0) {
            let key = with_hash(&self.groups, group_hash(&part[..width], &self.key_types));
            by_group.entry(key).or_default().push(part);
        }
        let keys: Vec<Key> = by_group.keys().cloned().collect();
        let found = state::get(self.ctx, &keys).await?;
        for ((key, parts), stored) in by_group.into_iter().zip(found) {
            self.ctx.step().await?;
            let mut group = self.decode(stored.as_deref())?;
            group.has_values = !folds.iter().any(|fold| fold.kind.is_extreme());
            for part in parts {
                group.spellings.add(identity(&part[..width]), count_of(&part[width]));
                for ((fold, folded), pair) in folds.iter().zip(&mut group.folds).zip(part[width + 1..].chunks(2)) {
                    match count_of(&pair[0]) {
                        0 => {}
                        _ if fold.kind.is_extreme() => keep_extreme(&mut folded.extreme, pair[1].clone(), fold),
                        count => folded.add_sum(fold.kind, &pair[1], count)?,
                    }
                }
            }
            state::put(self.ctx, key, group.encode())?;
        }
        Ok(())
    }

    /// Applies a delta of the input. A round passes the operator at the new timestamp, and a bag for the delta of the result.
    pub async fn update(&mut self, input: &Bag, round: Option<(&Reader<'_>, &Step, &mut Bag)>) -> SqlResult<()> {
        let (ctx, grouping) = (self.ctx, self.grouping);
        let (source, mut output) = round.map(|(reader, step, output)| ((reader, step), output)).unzip();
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
        let mut stale: Vec<(usize, &Row)> = Vec::new();
        for ((hash, mut rows), stored) in members.into_iter().zip(found) {
            self.held.grow(ENTRY_BYTES * (1 + grouping.folds.len()) + stored.as_ref().map_or(0, |it| it.len()))?;
            let mut group = self.decode(stored.as_deref())?;
            if let Some(output) = &mut output {
                self.require_certain(&group)?;
                self.add_result(&group, -1, output)?;
            }
            // Removals go first, so that an added value can replace a lost extreme.
            rows.sort_by_key(|(_, _, weight)| *weight > 0);
            let (mut delta, mut lost, member) = (Spellings::default(), BTreeSet::new(), rows[0].1);
            for (spelling, row, weight) in rows {
                delta.add(spelling, weight);
                for (number, value) in self.arguments(row, false).await? {
                    let (fold, folded) = (&grouping.folds[number], &mut group.folds[number]);
                    if fold.is_distinct || fold.kind.is_extreme() && group.has_values {
                        self.note_value((changed.len(), hash), number, value, weight, &mut values)?;
                    } else if !fold.kind.is_extreme() {
                        folded.add(fold.kind, &value, weight)?;
                    } else if weight > 0 && is_as_extreme(&value, &folded.extreme, fold) {
                        folded.extreme = value;
                        lost.remove(&number);
                    } else if is_as_extreme(&value, &folded.extreme, fold) {
                        lost.insert(number);
                    }
                }
            }
            group.spellings.apply(delta)?;
            if !lost.is_empty() {
                group.folds.iter_mut().for_each(|folded| folded.extreme = Datum::Null);
                group.has_values = true;
                stale.extend((!group.spellings.is_empty()).then_some((changed.len(), member)));
            }
            changed.push((hash, group));
        }
        self.update_values(&mut changed, values).await?;
        if let Some((reader, step)) = source.filter(|_| !stale.is_empty()) {
            self.read_values(reader, step, &mut changed, &stale).await?;
        }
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
        self.ctx.txn().reads().scan(state::scan_of(self.ctx, &self.groups))
    }

    /// Adds the result row of a stored group. `None` stands for the group without rows.
    pub fn add_stored(&self, stored: Option<&[u8]>, output: &mut Bag) -> SqlResult<()> {
        self.add_result(&self.decode(stored)?, 1, output)
    }

    /// The values that a row passes to the aggregates of its group, by their positions.
    async fn arguments(&self, row: &[Datum], only_extremes: bool) -> SqlResult<Vec<(usize, Datum)>> {
        let (ctx, mut arguments) = (self.ctx, Vec::new());
        ctx.step().await?;
        for (number, fold) in self.grouping.folds.iter().enumerate() {
            if only_extremes && !fold.kind.is_extreme() {
                continue;
            }
            if let Some(filter) = &fold.filter
                && !ctx.holds(filter, row).await?
            {
                continue;
            }
            let value = ctx.value(&fold.argument, row).await?;
            if !value.is_null() {
                arguments.push((number, value));
            }
        }
        Ok(arguments)
    }

    /// Notes a change of the count of a value for [`Groups::update_values`].
    fn note_value(
        &mut self,
        (position, hash): (usize, u128),
        number: usize,
        value: Datum,
        weight: i64,
        values: &mut BTreeMap<Key, ValueChange>,
    ) -> SqlResult<()> {
        let key = value_key(self.values_of(hash, number), &self.grouping.folds[number], &value);
        let spelling = identity(&[value]);
        self.held.grow(NODE_BYTES + ENTRY_BYTES + key.len() + spelling.len())?;
        let unchanged = ValueChange { group: position, fold: number, delta: Spellings::default() };
        values.entry(key).or_insert(unchanged).delta.add(spelling, weight);
        Ok(())
    }

    /// Counts the values of `min` and `max` in the `stale` groups, of which it gets the positions and one row each.
    async fn read_values(
        &mut self,
        reader: &Reader<'_>,
        step: &Step,
        groups: &mut [(u128, Group)],
        stale: &[(usize, &Row)],
    ) -> SqlResult<()> {
        let (ctx, grouping) = (self.ctx, self.grouping);
        let (positions, members): (BTreeMap<u128, usize>, Vec<&Row>) =
            stale.iter().map(|(position, row)| ((groups[*position].0, *position), *row)).unzip();
        let wanted = key_values(ctx, &step.group_keys(), &members).await?;
        let mut cursor = Cursor::open(&reader.ctx, reader.circuit.group_members(step, &wanted))?;
        while let Some(rows) = cursor.next_rows().await? {
            let (held_before, mut values) = (self.held.bytes(), BTreeMap::new());
            for row in rows {
                let hash = group_hash(&ctx.compute(&grouping.keys, &row).await?, &self.key_types);
                let Some(position) = positions.get(&hash).copied() else { continue };
                for (number, value) in self.arguments(&row, true).await? {
                    self.note_value((position, hash), number, value, 1, &mut values)?;
                }
            }
            self.update_values(groups, values).await?;
            let batch_bytes = self.held.bytes() - held_before;
            self.held.shrink(batch_bytes);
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
        let mut scan = ctx.txn().reads().scan(spec);
        let Some(first) = scan.next_page().await?.into_iter().next() else { return Ok(Datum::Null) };
        let mut extreme = self.decode_value(&first.value, fold)?;
        if first.key.len() == prefix.len() + ORDERED_BYTES_MAX + HASH_BYTES {
            let mut ties = ctx.txn().reads().scan(state::scan_of(ctx, &first.key[..prefix.len() + ORDERED_BYTES_MAX]));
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
                has_values: true,
            });
        };
        let spellings = Spellings::take(&mut input)?;
        let folds = folds
            .iter()
            .map(|fold| FoldState::take(&mut input, |input| take_value(self.ctx, input, fold.ty)))
            .collect::<SqlResult<_>>()?;
        let ambiguous_values = stored::take_int(&mut input)?;
        Ok(Group { spellings, folds, ambiguous_values, has_values: input.is_empty() })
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
        if !self.has_values {
            out.push(1);
        }
        Some(out)
    }
}

/// Fails if a query of `input`, whose rows an operator looks up, may return an ambiguous group.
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
    if is_as_extreme(&value, extreme, fold) {
        *extreme = value;
    }
}

fn is_as_extreme(value: &Datum, extreme: &Datum, fold: &Fold) -> bool {
    let worse = if fold.kind == FoldKind::Min { Ordering::Greater } else { Ordering::Less };
    extreme.is_null() || types::compare(value, extreme, fold.argument.ty()) != worse
}
