//! A hash table of groups, in order of first appearance.

use std::ops::Range;

use env::Reservation;
use functions::Aggregate;
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::word::Kind;
use types::{Datum, Row, SqlType};

use super::Transition;
use super::overflow::Overflow;
use super::state::AggregateState;
use super::suspended::Suspended;
use crate::batch::Rows;
use crate::expressions::{Evaluator, Specialised, chunks};
use crate::spill::{Meter, WorkMemory};
use crate::{BATCH_ROWS, Batch, Context, PlanRef, datum_bytes};

pub struct Groups {
    calls: Specialised<Aggregate>,
    evaluator: Evaluator,
    update: Update,
    index: KeyIndex,
    keys: Batch,
    /// The leading columns of a key that are part of the output.
    shown_keys: usize,
    /// The memory of the keys, and of the states before their first row.
    fixed_bytes: usize,
    /// The state with which each call begins; empty before the first group.
    initial: Vec<Transition>,
    /// One for each call, group after group.
    states: Vec<AggregateState>,
    /// What the states have allocated.
    held: Reservation,
    /// The part of `held` that the last spill of arguments could not free.
    unspillable_bytes: usize,
    suspended: Option<Box<Suspended>>,
}

/// How a row changes the states of its group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Update {
    /// The row has a partial state for each call, after its keys.
    Merge,
    /// Each call is built in and pure, and has no DISTINCT or ORDER BY.
    Plain,
    General,
}

/// Groups that have all their rows.
#[derive(Default)]
pub struct Finished {
    keys: Rows,
    states: std::vec::IntoIter<AggregateState>,
}

impl Finished {
    pub fn is_empty(&self) -> bool {
        self.keys.len() == 0
    }
}

impl Groups {
    pub fn new(
        ctx: &Context,
        key_types: Vec<SqlType>,
        shown_keys: usize,
        calls: PlanRef<[Aggregate]>,
        evaluator: Evaluator,
        is_partial: bool,
    ) -> Groups {
        let is_plain = |call: &Aggregate| call.user.is_none() && !call.distinct && call.order_by.is_empty();
        let update = match evaluator {
            _ if is_partial => Update::Merge,
            Evaluator::Synchronous if calls.iter().all(is_plain) => Update::Plain,
            _ => Update::General,
        };
        let (index, keys, held) = (KeyIndex::new(key_types), Batch::default(), ctx.reservation());
        Groups {
            calls: Specialised::new(calls),
            evaluator,
            update,
            index,
            keys,
            shown_keys,
            fixed_bytes: 0,
            initial: Vec::new(),
            states: Vec::new(),
            held,
            unspillable_bytes: 0,
            suspended: None,
        }
    }

    /// Exchanges the states with which the calls begin, so that the next run need not derive them again.
    pub fn swap_initial(&mut self, initial: &mut Vec<Transition>) {
        std::mem::swap(&mut self.initial, initial);
    }

    pub fn key_width(&self) -> usize {
        self.index.width()
    }

    /// Charges the table to `memory`, or returns false if it should not grow further.
    pub fn fits(&self, memory: &mut WorkMemory) -> bool {
        memory.fits_beside(self.index.bytes() + self.fixed_bytes, self.held.bytes())
    }

    /// What the states have allocated.
    pub fn state_bytes(&self) -> usize {
        self.held.bytes()
    }

    /// Makes sure that a group exists, even if no row joins it.
    pub fn create(&mut self, key: &[Datum]) -> SqlResult<()> {
        self.group_of(key).map(drop)
    }

    fn group_of(&mut self, key: &[Datum]) -> SqlResult<usize> {
        let (group, is_new) = if key.is_empty() { (0, self.keys.is_empty()) } else { self.index.insert(key) };
        if !is_new {
            return Ok(group);
        }
        let states = self.states_of(group);
        if let Some(key) = self.suspended.as_mut().and_then(|suspended| suspended.resume(key, &mut self.states)) {
            self.keys.push_parts(&[key]);
            self.held.grow(self.states[states].iter().map(AggregateState::bytes).sum())?;
            return Ok(group);
        }
        if self.initial.is_empty() {
            self.initial = self.calls.iter().map(Transition::new).collect::<SqlResult<_>>()?;
        }
        self.keys.push_parts(&[key]);
        let calls = self.calls.iter().zip(&self.initial);
        self.states.extend(calls.map(|(call, initial)| AggregateState::new(call, initial.clone())));
        let states = self.states[states].iter().map(AggregateState::fixed_bytes);
        self.fixed_bytes += key.iter().map(datum_bytes).chain(states).sum::<usize>();
        Ok(group)
    }

    /// Sets all groups aside. Each continues when a group with its key is next created.
    pub fn suspend(&mut self, ctx: &Context) {
        let (keys, states) = (std::mem::take(&mut self.keys), std::mem::take(&mut self.states));
        let held = std::mem::replace(&mut self.held, ctx.reservation());
        self.suspended = Some(Box::new(Suspended::new(self.index.take(), keys, states, held)));
    }

    pub fn has_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    /// Ends the suspended groups that have not continued.
    pub fn take_suspended(&mut self) -> Option<Finished> {
        let (keys, states) = self.suspended.take()?.into_rest();
        Some(Finished { keys: keys.into_iter(), states: states.into_iter() })
    }

    /// Spills the arguments that DISTINCT and ORDER BY have kept, if they exceed their share of the memory. Each state gets a
    /// file, so this is for few groups.
    pub async fn limit_arguments(&mut self, ctx: &Context, meter: &Meter) -> SqlResult<()> {
        if WorkMemory::new(ctx, meter).fits_beside(0, self.held.bytes() - self.unspillable_bytes) {
            return Ok(());
        }
        for (call, state) in self.calls.iter().cycle().zip(&mut self.states) {
            Box::pin(state.spill(ctx, call, meter, &mut self.held)).await?;
        }
        self.unspillable_bytes = self.held.bytes();
        Ok(())
    }

    /// Adds rows to the groups of their keys. With `overflow` no group is created: a row that needs one goes there.
    pub async fn add(
        &mut self,
        ctx: &Context,
        rows: &Batch,
        keys: &Batch,
        mut overflow: Option<&mut Overflow>,
    ) -> SqlResult<()> {
        self.calls.prepare(ctx, rows.len());
        let (mut members, mut args) = (Vec::<(usize, usize)>::new(), Row::new());
        for chunk in chunks(rows.len()) {
            if chunk.start == 0 {
                members.reserve(chunk.len());
                ctx.step().await?;
            } else {
                ctx.yield_if_due().await?;
            }
            members.clear();
            for row in chunk {
                match &mut overflow {
                    _ if self.index.width() == 0 => members.push((row, 0)),
                    None => match members.last().copied() {
                        Some((previous, group)) if repeats(keys.row(row), keys.row(previous)) => {
                            members.push((row, group))
                        }
                        _ => members.push((row, self.group_of(keys.row(row))?)),
                    },
                    Some(overflow) => match self.index.find(keys.row(row)) {
                        Some(group) => members.push((row, group)),
                        None => self.defer(rows.row(row), keys.row(row), overflow)?,
                    },
                }
            }
            if self.update != Update::General {
                self.update_plain(ctx, rows, &members)?;
                continue;
            }
            for (row, group) in &members {
                let states = self.states_of(*group);
                for (call, state) in self.calls.iter().zip(&mut self.states[states]) {
                    state.add(ctx, self.evaluator, call, rows.row(*row), &mut args, &mut self.held).await?;
                }
            }
        }
        Ok(())
    }

    /// The key must be the one that the index has just missed.
    fn defer(&mut self, row: &[Datum], key: &[Datum], overflow: &mut Overflow) -> SqlResult<()> {
        match self.suspended.as_mut().and_then(|suspended| suspended.find(key)) {
            Some(group) => overflow.add_to_suspended_group(group, row, key),
            None => overflow.add_to_new_group(self.index.last_encoded(), row, key)?,
        }
        Ok(())
    }

    fn states_of(&self, group: usize) -> Range<usize> {
        group * self.calls.len()..(group + 1) * self.calls.len()
    }

    /// `members` are pairs of a row and its group.
    fn update_plain(&mut self, ctx: &Context, rows: &Batch, members: &[(usize, usize)]) -> SqlResult<()> {
        let (eval, mut grown) = (ctx.eval(), 0);
        for (number, call) in self.calls.iter().enumerate() {
            for (row, group) in members {
                let (row, state) = (rows.row(*row), self.states[group * self.calls.len() + number].accumulator());
                let before = state.bytes();
                match self.update {
                    Update::Merge => state.merge_partial(&row[self.shown_keys + number])?,
                    _ => state.add_row(call, row, &eval)?,
                }
                grown += state.bytes().saturating_sub(before);
            }
        }
        if grown > 0 {
            self.held.grow(grown)?;
        }
        Ok(())
    }

    pub fn take_all(&mut self) -> Finished {
        self.held.clear();
        self.take_groups()
    }

    fn take_groups(&mut self) -> Finished {
        self.index.clear();
        (self.fixed_bytes, self.unspillable_bytes) = (0, 0);
        Finished {
            keys: std::mem::take(&mut self.keys).into_iter(),
            states: std::mem::take(&mut self.states).into_iter(),
        }
    }

    /// For input in which the rows of each group are adjacent.
    pub fn take_all_but_last(&mut self) -> Finished {
        let Some(last) = self.keys.len().checked_sub(1).filter(|last| *last > 0) else { return Finished::default() };
        let (key, states) = (self.keys.row(last).to_vec(), self.states.split_off(self.states_of(last).start));
        self.keys.truncate(last);
        self.held.shrink(self.held.bytes().saturating_sub(states.iter().map(AggregateState::bytes).sum()));
        let finished = self.take_groups();
        self.index.insert(&key);
        self.keys.push(key);
        self.states = states;
        finished
    }

    /// The next output rows of finished groups.
    pub async fn output(&self, ctx: &Context, finished: &mut Finished) -> SqlResult<Option<Batch>> {
        let Some(mut keys) = finished.keys.next_batch(BATCH_ROWS) else {
            *finished = Finished::default();
            return Ok(None);
        };
        let width = self.shown_keys + self.calls.len();
        let mut values = Vec::with_capacity(keys.len() * width);
        for group in 0..keys.len() {
            ctx.step().await?;
            values.extend(keys.take_row(group).take(self.shown_keys));
            for call in self.calls.iter() {
                let state = finished.states.next().expect("each group has a state for each call");
                values.push(state.finish(ctx, call).await?);
            }
        }
        Ok(Some(Batch::from_values(values, keys.len())))
    }
}

/// Whether a key is evidently the same as that of the previous row, as it often is after a join or in an index.
fn repeats(key: &[Datum], previous: &[Datum]) -> bool {
    key.iter().zip(previous).all(|pair| match pair {
        (Datum::Text(a), Datum::Text(b)) => a == b,
        (a, b) => Kind::split(a).is_some_and(|word| Kind::split(b) == Some(word)),
    })
}
