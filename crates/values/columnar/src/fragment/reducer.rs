//! Runs a fragment over the blocks of one page.
//!
//! The groups of one block can be far larger than its rows, and no budget is charged for them. A page may therefore end
//! within a block. The work also runs in an [`interrupt::scope`], which fails with 53200 when the node runs out of memory.

use functions::{Accumulator, Aggregate, Expr, SortKey};
use interrupt::never_cancelled;
use sqlstate::SqlResult;
use types::{Datum, EvalContext, PushedDown, stored};

use super::best::Best;
use super::groups::Groups;
use super::{Fragment, Reduction};
use crate::{Block, Evaluator, RowIndex};

/// A result ends with the block that brings it to this many values, or to this many bytes of rows.
const RESULT_VALUES_MAX: usize = 1 << 16;
const RESULT_BYTES_MAX: usize = 1 << 20;

pub struct Reducer<'f> {
    fragment: &'f Fragment,
    passed: u64,
    state: State<'f>,
}

enum State<'f> {
    Aggregate { keys: &'f [Expr], calls: &'f [Aggregate], groups: Box<Groups> },
    TopN { keys: &'f [SortKey], limit: usize, best: Best },
    Rows { is_wanted: &'f [bool], tuples: Vec<u8> },
}

impl<'f> Reducer<'f> {
    pub fn new(fragment: &'f Fragment) -> SqlResult<Reducer<'f>> {
        let state = match &fragment.reduction {
            Reduction::Aggregate { keys, calls } => {
                State::Aggregate { keys, calls, groups: Box::new(Groups::new(keys, calls)?) }
            }
            Reduction::TopN { keys, limit } => State::TopN { keys, limit: *limit, best: Best::default() },
            Reduction::Rows { is_wanted } => State::Rows { is_wanted, tuples: Vec::new() },
        };
        Ok(Reducer { fragment, passed: 0, state })
    }

    /// Adds the next rows of the scan, which have the layout of the fragment's program, until the groups have become large.
    /// Returns the count of leading rows that it has added, which is zero only for an empty block.
    pub fn add_until_full(&mut self, block: &Block) -> SqlResult<usize> {
        let program = &self.fragment.program;
        let ctx = EvalContext::new(&program.settings, &PushedDown)
            .with_params(&program.params)
            .with_times(program.statement_time, program.transaction_time);
        let (eval, mut rows) = (Evaluator::new(block, &ctx), block.all_rows());
        for (column, filter) in &self.fragment.key_filters {
            rows = filter.select(block.columns[*column].gather(&rows)?, &rows);
        }
        interrupt::scope(&never_cancelled, || {
            self.reduce(eval, &rows).map_err(|error| self.check_each(eval, &rows).err().unwrap_or(error))
        })
    }

    fn reduce(&mut self, eval: Evaluator<'_>, rows: &[RowIndex]) -> SqlResult<usize> {
        let mut rows = match &self.fragment.program.filter {
            Some(filter) => eval.filter(filter, rows)?,
            None => rows.to_vec(),
        };
        if let Some(partition) = self.fragment.partition.as_ref().filter(|_| !rows.is_empty()) {
            rows = partition.select(eval, &rows)?;
        }
        let mut added = rows.len();
        match &mut self.state {
            _ if rows.is_empty() => {}
            State::Aggregate { keys, calls, groups } => added = groups.add_until_full(keys, calls, eval, &rows)?,
            State::TopN { keys, limit, best } => best.add(keys, *limit, eval, &rows)?,
            State::Rows { is_wanted, tuples } => put_rows(eval.block, &rows, is_wanted, tuples),
        }
        self.passed += added as u64;
        Ok(rows.get(added).map_or(eval.block.len, |row| usize::from(*row)))
    }

    /// Evaluates the expressions row by row, to find the error that comes first in that order.
    fn check_each(&self, eval: Evaluator<'_>, rows: &[RowIndex]) -> SqlResult<()> {
        for row in rows {
            let row = eval.block.row(*row)?;
            let check = |expr: &Expr| expr.eval(&row, eval.ctx).map(drop);
            match &self.state {
                _ if !holds(self.fragment.program.filter.as_ref(), &row, eval.ctx)? => {}
                State::Aggregate { keys, calls, .. } => {
                    keys.iter().try_for_each(check)?;
                    calls.iter().try_for_each(|call| Accumulator::new(call)?.add_row(call, &row, eval.ctx))?;
                }
                State::TopN { keys, .. } => keys.iter().try_for_each(|key| check(&key.expr))?,
                State::Rows { .. } => {}
            }
        }
        Ok(())
    }

    /// Whether the result should be sent before more rows are added.
    pub fn is_full(&self) -> bool {
        let (tuples, bytes) = match &self.state {
            State::Aggregate { groups, .. } if groups.is_full() => return true,
            State::Aggregate { groups, .. } => (groups.len(), 0),
            State::TopN { .. } => (0, 0),
            State::Rows { tuples, .. } => (self.passed as usize, tuples.len()),
        };
        tuples * self.fragment.width() >= RESULT_VALUES_MAX || bytes >= RESULT_BYTES_MAX
    }

    /// The result; `None` if no row has passed the filter.
    pub fn finish(self) -> SqlResult<Option<Vec<u8>>> {
        interrupt::scope(&never_cancelled, || self.encode())
    }

    fn encode(self) -> SqlResult<Option<Vec<u8>>> {
        let mut out = Vec::new();
        stored::put_uint(&mut out, self.passed);
        match self.state {
            State::Aggregate { groups, .. } => {
                stored::put_uint(&mut out, groups.len() as u64);
                groups.put(&mut out)?;
            }
            State::TopN { keys, limit, mut best } => {
                stored::put_uint(&mut out, best.trim(keys, limit) as u64);
                best.put(&mut out);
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

fn put_rows(block: &Block, rows: &[RowIndex], is_wanted: &[bool], out: &mut Vec<u8>) {
    for row in rows {
        for (column, is_wanted) in block.columns.iter().zip(is_wanted) {
            match is_wanted {
                true => column.put(*row, out),
                false => stored::put(out, &Datum::Null),
            }
        }
    }
}

fn holds(condition: Option<&Expr>, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<bool> {
    condition.map_or(Ok(true), |condition| condition.holds(row, ctx))
}
