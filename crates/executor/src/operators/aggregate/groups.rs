//! A hash table of groups, in order of first appearance.

use std::ops::Range;

use catalog::SqlResult;
use env::Reservation;
use expr::key_index::KeyIndex;
use expr::{Aggregate, Datum, SqlType};

use super::Transition;
use super::state::AggregateState;
use crate::batch::Rows;
use crate::expressions::{Evaluator, chunks};
use crate::{BATCH_ROWS, Batch, Context, PlanRef, datum_bytes};

pub struct Groups {
    calls: PlanRef<Vec<Aggregate>>,
    evaluator: Evaluator,
    update: Update,
    index: KeyIndex,
    keys: Batch,
    /// The leading columns of a key that are part of the output.
    shown_keys: usize,
    key_bytes: usize,
    /// The state with which each call begins; empty before the first group.
    initial: Vec<Transition>,
    /// One for each call, group after group.
    states: Vec<AggregateState>,
    /// What the states have allocated. It cannot be spilled.
    held: Reservation,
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

impl Groups {
    pub fn new(
        ctx: &Context,
        key_types: Vec<SqlType>,
        shown_keys: usize,
        calls: PlanRef<Vec<Aggregate>>,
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
            calls,
            evaluator,
            update,
            index,
            keys,
            shown_keys,
            key_bytes: 0,
            initial: Vec::new(),
            states: Vec::new(),
            held,
        }
    }

    pub fn key_width(&self) -> usize {
        self.index.width()
    }

    pub fn bytes(&self) -> usize {
        self.index.bytes() + self.key_bytes + self.states.len() * size_of::<AggregateState>()
    }

    /// Makes sure that a group exists, even if no row joins it.
    pub fn create(&mut self, ctx: &Context, key: &[Datum]) -> SqlResult<()> {
        self.group_of(ctx, key).map(drop)
    }

    fn group_of(&mut self, ctx: &Context, key: &[Datum]) -> SqlResult<usize> {
        let (group, is_new) = self.index.insert(key);
        if is_new {
            self.keys.push_parts(&[key]);
            self.key_bytes += key.iter().map(datum_bytes).sum::<usize>();
            if self.initial.is_empty() {
                self.initial = self.calls.iter().map(Transition::new).collect::<SqlResult<_>>()?;
            }
            let calls = self.calls.iter().zip(&self.initial);
            self.states.extend(calls.map(|(call, initial)| AggregateState::new(ctx, call, initial.clone())));
        }
        Ok(group)
    }

    /// Adds rows to the groups of their keys. With `rejected` no group is created: a row that needs one is appended there,
    /// followed by that many of its keys and its encoded key.
    pub async fn add(
        &mut self,
        ctx: &Context,
        rows: &Batch,
        keys: &Batch,
        mut rejected: Option<(&mut Batch, usize)>,
    ) -> SqlResult<()> {
        let mut members = Vec::new();
        for chunk in chunks(rows.len()) {
            ctx.yield_if_due().await?;
            members.clear();
            for row in chunk {
                match &mut rejected {
                    _ if self.index.width() == 0 => members.push((row, 0)),
                    None => members.push((row, self.group_of(ctx, keys.row(row))?)),
                    Some((rejected, count)) => match self.index.find(keys.row(row)) {
                        Some(group) => members.push((row, group)),
                        None => {
                            rejected.push_parts(&[rows.row(row), &keys.row(row)[..*count], &[self.index.last_key()]])
                        }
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
                    state.add(ctx, self.evaluator, call, rows.row(*row), &mut self.held).await?;
                }
            }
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
        self.index.clear();
        self.key_bytes = 0;
        self.held.clear();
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
        let finished = self.take_all();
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
        let (mut output, mut values) = (Batch::default(), Vec::with_capacity(self.calls.len()));
        for group in 0..keys.len() {
            ctx.step().await?;
            for call in self.calls.iter() {
                let state = finished.states.next().expect("each group has a state for each call");
                values.push(state.finish(ctx, call).await?);
            }
            output.push(keys.take_row(group).take(self.shown_keys).chain(values.drain(..)));
        }
        Ok(Some(output))
    }
}
