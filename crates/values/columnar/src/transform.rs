//! The streaming operators of a pipeline, and the loop that takes chunks through them.
//!
//! A transform has no effects, so it can be repeated. If it fails for a chunk, it is tried for each half in turn. An error therefore
//! surfaces only for a single row, after all earlier rows have passed all transforms, as it would in a row-at-a-time executor.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use functions::Expr;
use sqlstate::SqlResult;
use types::EvalContext;

use crate::chunk::Chunk;
use crate::evaluator::{Evaluator, oversized};
use crate::join::{Join, Probe};
use crate::key_filter::KeyFilter;

/// After a key filter has let nearly all rows of a chunk pass, so many chunks skip it.
const SKIPPED_CHUNKS: u8 = 15;

pub enum Transform {
    /// May drop the rows whose value in a column does not pass.
    KeyFilter(usize, KeyFilter),
    Filter(Expr),
    Project(Vec<Expr>),
    Join(Arc<Join>),
    /// Divides a chunk that has more rows than this.
    Divide(usize),
    /// Counts the rows that get this far.
    Count(Arc<AtomicU64>),
}

/// The state of one task.
pub struct Driver {
    transforms: Vec<Arc<Transform>>,
    /// For each transform, the number of chunks that will skip it.
    skips: Vec<u8>,
    /// The work that is left, each with the number of its transform. The last is next.
    pending: Vec<(usize, Work)>,
}

enum Work {
    Chunk(Chunk),
    Probe(Arc<Join>, Probe),
}

impl Driver {
    pub fn new(transforms: Vec<Arc<Transform>>) -> Driver {
        Driver { skips: vec![0; transforms.len()], transforms, pending: Vec::new() }
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Takes the next input, which has passed so many transforms already.
    pub fn feed(&mut self, chunk: Chunk, passed: usize) {
        assert!(self.is_idle(), "chunks keep their order");
        self.pending.push((passed, Work::Chunk(chunk)));
    }

    /// Does a bounded amount of work. Returns the chunk that has passed the last transform, if one has. It is not empty.
    pub fn step(&mut self, ctx: &EvalContext<'_>) -> SqlResult<Option<Chunk>> {
        let Some((mut number, mut work)) = self.pending.pop() else { return Ok(None) };
        loop {
            let chunk = match work {
                Work::Chunk(chunk) if chunk.len == 0 => return Ok(None),
                Work::Chunk(chunk) => chunk,
                Work::Probe(join, mut probe) => {
                    work = Work::Chunk(join.advance(&mut probe, ctx)?);
                    self.pending.extend((!probe.is_done()).then_some((number, Work::Probe(join, probe))));
                    number += 1;
                    continue;
                }
            };
            let outcome = match self.transforms.get(number).map(|transform| &**transform) {
                None if !chunk.is_oversized() => return Ok(Some(chunk)),
                None => None,
                Some(transform) => match apply(transform, &chunk, &mut self.skips[number], ctx) {
                    Err(error) if chunk.len == 1 => return Err(error),
                    outcome => outcome.ok(),
                },
            };
            let Some(next) = outcome else {
                let halves = [chunk.len / 2..chunk.len, 0..chunk.len / 2];
                self.pending.extend(halves.map(|rows| (number, Work::Chunk(chunk.slice(rows)))));
                return Ok(None);
            };
            number += usize::from(!matches!(next, Some(Work::Probe(..))));
            work = next.unwrap_or(Work::Chunk(chunk));
        }
    }
}

/// `None` if the chunk passes as it is.
fn apply(transform: &Transform, chunk: &Chunk, skips: &mut u8, ctx: &EvalContext<'_>) -> SqlResult<Option<Work>> {
    Ok(match transform {
        Transform::KeyFilter(..) if *skips > 0 => {
            *skips -= 1;
            None
        }
        Transform::KeyFilter(column, filter) => filter.select(&chunk.columns[*column]).map(|rows| {
            *skips = if rows.len() * 8 > chunk.len * 7 { SKIPPED_CHUNKS } else { 0 };
            Work::Chunk(chunk.select(&Arc::new(rows)))
        }),
        Transform::Filter(condition) => Some(Work::Chunk(chunk.select(&Evaluator::new(chunk, ctx).filter(condition)?))),
        Transform::Project(exprs) => Some(Work::Chunk(Evaluator::new(chunk, ctx).project(exprs.iter())?)),
        Transform::Join(join) => Some(Work::Probe(join.clone(), join.start(chunk, ctx)?)),
        Transform::Divide(rows_max) if chunk.len > *rows_max => return Err(oversized()),
        Transform::Divide(_) => None,
        Transform::Count(rows) => {
            rows.fetch_add(chunk.len as u64, Relaxed);
            None
        }
    })
}
