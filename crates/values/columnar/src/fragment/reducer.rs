//! Runs a fragment over the blocks of one page.
//!
//! The groups of one block can be far larger than its rows, and no budget is charged for them. A page may therefore end
//! within a block. The work also runs in an [`interrupt::scope`], which fails with 53200 when the node runs out of memory.

use std::sync::Arc;

use interrupt::never_cancelled;
use sqlstate::SqlResult;
use types::{EvalContext, PushedDown, rows, stored};

use super::{Fragment, Reduction};
use crate::block::Block;
use crate::chunk::Chunk;
use crate::evaluator::{Evaluator, oversized};
use crate::groups::{Grouping, Groups};
use crate::top_n::TopN;

/// A result ends with the block that brings it to this many values, or to this many bytes of rows.
const RESULT_VALUES_MAX: usize = 1 << 16;
const RESULT_BYTES_MAX: usize = 1 << 20;

/// Groups of this size are full. Twice this fits into a message between nodes.
const GROUP_BYTES_MAX: usize = 16 << 20;

pub struct Reducer<'f> {
    fragment: &'f Fragment,
    passed: u64,
    state: State<'f>,
}

enum State<'f> {
    Aggregate(Arc<Grouping>, Box<Groups>),
    TopN(TopN),
    Rows { is_wanted: &'f [bool], tuples: Vec<u8> },
}

impl<'f> Reducer<'f> {
    pub fn new(fragment: &'f Fragment) -> SqlResult<Reducer<'f>> {
        let state = match &fragment.reduction {
            Reduction::Aggregate { keys, calls } => {
                let grouping = Arc::new(Grouping::new(keys, calls, false)?);
                State::Aggregate(grouping.clone(), Box::new(Groups::new(grouping)))
            }
            Reduction::TopN { keys, limit } => State::TopN(TopN::new(keys[..].into(), *limit)),
            Reduction::Rows { is_wanted } => State::Rows { is_wanted, tuples: Vec::new() },
        };
        Ok(Reducer { fragment, passed: 0, state })
    }

    /// Adds the next rows of the scan, which have the layout of the fragment's program, until the groups have become large.
    /// Returns the count of leading rows that it has added, which is zero only for an empty block.
    pub fn add_until_full(&mut self, block: Block) -> SqlResult<usize> {
        let (program, chunk) = (&self.fragment.program, Chunk::from(block));
        let ctx = EvalContext::new(&program.settings, &PushedDown)
            .with_params(&program.params)
            .with_times(program.statement_time, program.transaction_time);
        let (mut done, mut step) =
            (0, if let State::Aggregate(grouping, _) = &self.state { grouping.step_rows() } else { chunk.len });
        interrupt::scope(&never_cancelled, || {
            while done < chunk.len && (done == 0 || !self.has_full_groups()) {
                let rows = chunk.slice(done..chunk.len.min(done + step));
                let len = rows.len;
                // As in a pipeline, halving finds the first row that fails.
                match self.evaluate(rows, &ctx) {
                    Err(_) if len > 1 => step = len / 2,
                    rows => {
                        self.add(&rows?, &ctx)?;
                        done += len;
                    }
                }
            }
            Ok(done)
        })
    }

    /// Does all that can fail for a row, and returns the input of [`Reducer::add`]. It changes nothing if it fails.
    fn evaluate(&mut self, mut rows: Chunk, ctx: &EvalContext<'_>) -> SqlResult<Chunk> {
        for (column, filter) in &self.fragment.key_filters {
            if let Some(passed) = filter.select(&rows.columns[*column]) {
                rows = rows.select(&Arc::new(passed));
            }
        }
        if let Some(filter) = self.fragment.program.filter.as_ref().filter(|_| rows.len > 0) {
            rows = rows.select(&Evaluator::new(&rows, ctx).filter(filter)?);
        }
        if let Some(partition) = self.fragment.partition.as_ref().filter(|_| rows.len > 0) {
            rows = rows.select(&Arc::new(partition.select(Evaluator::new(&rows, ctx))?));
        }
        match &mut self.state {
            _ if rows.len == 0 => {}
            State::Aggregate(grouping, _) => {
                let inputs = Evaluator::new(&rows, ctx).project(grouping.inputs().iter())?;
                return if inputs.is_oversized() { Err(oversized()) } else { Ok(inputs) };
            }
            State::TopN(top) => top.add(&rows, ctx)?,
            State::Rows { is_wanted, .. } => rows.keep_only(is_wanted),
        }
        Ok(rows)
    }

    fn add(&mut self, rows: &Chunk, ctx: &EvalContext<'_>) -> SqlResult<()> {
        self.passed += rows.len as u64;
        match &mut self.state {
            State::Aggregate(_, groups) if rows.len > 0 => groups.add(rows, ctx)?,
            State::Aggregate(..) | State::TopN(_) => {}
            State::Rows { tuples, .. } => {
                (0..rows.len).for_each(|row| rows.columns.iter().for_each(|column| column.put(row, tuples)));
            }
        }
        Ok(())
    }

    fn has_full_groups(&self) -> bool {
        let State::Aggregate(_, groups) = &self.state else { return false };
        groups.result_bytes() >= GROUP_BYTES_MAX || groups.count() * self.fragment.width() >= RESULT_VALUES_MAX
    }

    /// Whether the result should be sent before more rows are added.
    pub fn is_full(&self) -> bool {
        match &self.state {
            State::Aggregate(..) => self.has_full_groups(),
            State::TopN(_) => false,
            State::Rows { tuples, .. } => {
                self.passed as usize * self.fragment.width() >= RESULT_VALUES_MAX || tuples.len() >= RESULT_BYTES_MAX
            }
        }
    }

    /// The result; `None` if no row has passed the filter.
    pub fn finish(self) -> SqlResult<Option<Vec<u8>>> {
        interrupt::scope(&never_cancelled, || self.encode())
    }

    fn encode(self) -> SqlResult<Option<Vec<u8>>> {
        let mut out = Vec::new();
        stored::put_uint(&mut out, self.passed);
        match self.state {
            State::Aggregate(_, mut groups) => {
                let groups = groups.take()?;
                stored::put_uint(&mut out, groups.keys.len as u64);
                for group in 0..groups.keys.len {
                    interrupt::checkpoint();
                    groups.keys.columns.iter().for_each(|key| key.put(group, &mut out));
                    groups.encoded_states(group).try_for_each(|state| state.map(|it| stored::put(&mut out, &it)))?;
                }
            }
            State::TopN(mut top) => {
                let best = top.take();
                stored::put_uint(&mut out, best.len() as u64);
                best.iter().for_each(|row| rows::put_tuple(&mut out, row));
            }
            State::Rows { tuples, .. } => {
                stored::put_uint(&mut out, self.passed);
                out.extend_from_slice(&tuples);
            }
        }
        // The result is copied once more when it is sent or decoded.
        interrupt::reserve_encoded(out.len())?;
        Ok((self.passed > 0).then_some(out))
    }
}
