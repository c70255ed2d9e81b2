//! The delta of a join, which stores nothing and looks the partners of changed rows up.
//!
//! At each of the two timestamps an input consists of its *kept* rows, which it has at both, and its *changed* rows. Pairs of
//! two kept rows cancel out, so the delta of an inner join is the following at the new timestamp, less the same at the old one:
//!
//! ```text
//!   changed left ⋈ kept right  +  kept left ⋈ changed right  +  changed left ⋈ changed right
//! ```
//!
//! The other kinds of joins also need the delta of the rows without a partner. A kept row can enter or leave those only if it
//! has a changed partner at exactly one timestamp. It is then looked up at the other one.

use std::collections::BTreeMap;

use planner::optimise::incremental::{JoinStep, Step};
use planner::plan::JoinKind;
use sqlstate::SqlResult;
use types::{Datum, Row};

use super::bag::{Bag, identity, select};
use super::consistency::require_consistent;
use super::reader::{Cursor, Reader, SIGNS};
use crate::Context;

/// The most join keys of one side in a query.
const KEYS_MAX: usize = 8192;

/// A join at one timestamp.
pub(super) struct JoinAt<'a> {
    pub reader: &'a Reader<'a>,
    pub step: &'a Step,
    pub join: &'a JoinStep,
}

/// Rows of one input with positive weights, by their join keys. Each key is looked up once.
#[derive(Default)]
struct KeyedRows {
    numbers: BTreeMap<Vec<u8>, usize>,
    keys: Vec<Row>,
    rows: Vec<Bag>,
}

/// What is known of one input at one timestamp.
struct Side {
    changed: KeyedRows,
    /// Its kept rows that have a changed partner. They are collected only if its unmatched rows matter.
    affected: Bag,
}

/// `joins` are at the old and the new timestamp, and `inputs` are the left and the right delta.
pub(super) async fn add_delta(joins: &[JoinAt<'_>; 2], inputs: &[Bag], delta: &mut Bag) -> SqlResult<()> {
    let old = joins[0].add_pairs(inputs, SIGNS[0], delta).await?;
    let new = joins[1].add_pairs(inputs, SIGNS[1], delta).await?;
    for (side, (mut old, mut new)) in old.into_iter().zip(new).enumerate() {
        if joins[1].needs_unmatched(side) {
            joins[0].add_unmatched(side, &mut old, &new.affected, SIGNS[0], delta).await?;
            joins[1].add_unmatched(side, &mut new, &old.affected, SIGNS[1], delta).await?;
        }
    }
    // A semi-join is its left input less the unmatched rows.
    if joins[1].join.kind == JoinKind::Semi { delta.add_all(&inputs[0], 1) } else { Ok(()) }
}

impl JoinAt<'_> {
    /// Whether these deltas may make it query one of its inputs.
    pub fn looks_up(&self, side: usize, inputs: &[Bag]) -> bool {
        !inputs[1 - side].is_empty() || self.needs_unmatched(1 - side)
    }

    fn needs_unmatched(&self, side: usize) -> bool {
        match self.join.kind {
            JoinKind::Inner => false,
            JoinKind::Left | JoinKind::Semi | JoinKind::Anti => side == 0,
            JoinKind::Right => side == 1,
            JoinKind::Full => true,
        }
    }

    /// Adds the pairs that have a changed row, if the join returns pairs.
    async fn add_pairs(&self, inputs: &[Bag], sign: i64, delta: &mut Bag) -> SqlResult<[Side; 2]> {
        let (ctx, returns_pairs) = (&self.reader.ctx, self.join.kind.returns_right());
        let mut sides = [self.side(0, &inputs[0], sign).await?, self.side(1, &inputs[1], sign).await?];
        // For each changed key, its partners. A join that returns no pairs needs only those of the right keys.
        let of_left = if returns_pairs { self.partners(0, &sides[0].changed.keys).await? } else { Vec::new() };
        let mut partners = [of_left, self.partners(1, &sides[1].changed.keys).await?];
        for [left, right] in self.matching_keys(&sides[0].changed.keys, &sides[1].changed.keys).await? {
            ctx.step().await?;
            let (left_rows, right_rows) = (&sides[0].changed.rows[left], &sides[1].changed.rows[right]);
            partners[1][right].add_all(left_rows, -1)?;
            if returns_pairs {
                partners[0][left].add_all(right_rows, -1)?;
                add_product(ctx, left_rows, right_rows, sign, delta).await?;
            }
        }
        for (side, partners) in partners.into_iter().enumerate() {
            for (number, kept) in partners.into_iter().enumerate() {
                for (row, weight) in kept.entries() {
                    require_consistent(*weight > 0)?;
                    if self.needs_unmatched(1 - side) && !sides[1 - side].affected.contains(row) {
                        sides[1 - side].affected.add(row.clone(), *weight)?;
                    }
                    ctx.step().await?;
                }
                if returns_pairs {
                    let changed = &sides[side].changed.rows[number];
                    let (left, right) = if side == 0 { (changed, &kept) } else { (&kept, changed) };
                    add_product(ctx, left, right, sign, delta).await?;
                }
            }
        }
        Ok(sides)
    }

    /// Adds the unmatched ones among the changed rows, and among the kept rows that are affected only at the other timestamp.
    async fn add_unmatched(
        &self,
        side: usize,
        own: &mut Side,
        affected: &Bag,
        sign: i64,
        delta: &mut Bag,
    ) -> SqlResult<()> {
        let (ctx, kind) = (&self.reader.ctx, self.join.kind);
        let mut candidates = std::mem::take(&mut own.changed);
        for (row, weight) in affected.entries() {
            ctx.step().await?;
            if !own.affected.contains(row) {
                candidates.add(ctx, &self.join.keys[side], row, *weight)?;
            }
        }
        let width = if kind.returns_right() { self.step.inputs[1 - side].types.len() } else { 0 };
        let mut nulls = Bag::new(ctx);
        nulls.add(vec![Datum::Null; width], if kind == JoinKind::Semi { -1 } else { 1 })?;
        for (keys, rows) in candidates.keys.chunks(KEYS_MAX).zip(candidates.rows.chunks(KEYS_MAX)) {
            let mut cursor = Cursor::open(ctx, self.reader.circuit.unmatched(self.step, self.join, side, keys))?;
            while let Some(found) = cursor.next_rows().await? {
                for key in found {
                    let rows = &rows[number_of(&key[0])];
                    let (left, right) = if side == 0 { (rows, &nulls) } else { (&nulls, rows) };
                    add_product(ctx, left, right, sign, delta).await?;
                }
            }
        }
        Ok(())
    }

    async fn side(&self, side: usize, delta: &Bag, sign: i64) -> SqlResult<Side> {
        let (ctx, mut changed) = (&self.reader.ctx, KeyedRows::default());
        for (row, weight) in delta.entries() {
            ctx.step().await?;
            if weight.signum() == sign {
                changed.add(ctx, &self.join.keys[side], row, weight.abs())?;
            }
        }
        Ok(Side { changed, affected: Bag::new(ctx) })
    }

    /// For each key of one side, the rows of the other side that it matches.
    async fn partners(&self, side: usize, keys: &[Row]) -> SqlResult<Vec<Bag>> {
        let ctx = &self.reader.ctx;
        let mut partners: Vec<Bag> = keys.iter().map(|_| Bag::new(ctx)).collect();
        for (keys, partners) in keys.chunks(KEYS_MAX).zip(partners.chunks_mut(KEYS_MAX)) {
            let mut cursor = Cursor::open(ctx, self.reader.circuit.partners(self.step, self.join, side, keys))?;
            while let Some(rows) = cursor.next_rows().await? {
                for mut row in rows {
                    let number = number_of(&row.remove(0));
                    partners[number].add(row, 1)?;
                }
            }
        }
        Ok(partners)
    }

    /// The positions of each left and right key that match each other.
    async fn matching_keys(&self, left: &[Row], right: &[Row]) -> SqlResult<Vec<[usize; 2]>> {
        let ctx = &self.reader.ctx;
        let (mut pairs, mut held) = (Vec::new(), ctx.reservation());
        for (left_chunk, left) in left.chunks(KEYS_MAX).enumerate() {
            for (right_chunk, right) in right.chunks(KEYS_MAX).enumerate() {
                let mut cursor =
                    Cursor::open(ctx, self.reader.circuit.matching_keys(self.step, self.join, left, right))?;
                while let Some(rows) = cursor.next_rows().await? {
                    held.grow(rows.len() * size_of::<[usize; 2]>())?;
                    for row in rows {
                        pairs.push([
                            left_chunk * KEYS_MAX + number_of(&row[0]),
                            right_chunk * KEYS_MAX + number_of(&row[1]),
                        ]);
                    }
                }
            }
        }
        Ok(pairs)
    }
}

impl KeyedRows {
    fn add(&mut self, ctx: &Context, key_columns: &[usize], row: &[Datum], weight: i64) -> SqlResult<()> {
        let key = select(row, key_columns);
        let number = *self.numbers.entry(identity(&key)).or_insert(self.keys.len());
        if number == self.keys.len() {
            self.keys.push(key);
            self.rows.push(Bag::new(ctx));
        }
        self.rows[number].add(row.to_vec(), weight)
    }
}

async fn add_product(ctx: &Context, left: &Bag, right: &Bag, sign: i64, delta: &mut Bag) -> SqlResult<()> {
    for (left, left_weight) in left.entries() {
        for (right, right_weight) in right.entries() {
            ctx.step().await?;
            let weight = left_weight.checked_mul(right_weight * sign);
            delta
                .add([&left[..], &right[..]].concat(), weight.ok_or_else(|| types::numeric::out_of_range("bigint"))?)?;
        }
    }
    Ok(())
}

fn number_of(value: &Datum) -> usize {
    let Datum::Int8(number) = value else { unreachable!("the queries of a join number their keys") };
    *number as usize
}
