//! Pairs the rows of a left chunk with those of a join's table.

use std::sync::Arc;

use functions::Expr;
use sqlstate::SqlResult;
use types::EvalContext;

use super::table::{JoinKeys, JoinTable};
use crate::block::BLOCK_ROWS_MAX;
use crate::chunk::Chunk;
use crate::evaluator::{Evaluator, oversized};
use crate::hash::{Entry, NO_ENTRY};
use crate::selection::{RowIndex, Selection, gather, positions};
use crate::vector::Vector;

pub struct Join {
    pub table: JoinTable,
    pub keys: JoinKeys,
    /// Over the left row followed by the right row. It must not be able to fail, since it may see pairs that are not needed.
    pub condition: Option<Expr>,
    pub output: JoinOutput,
    /// The left columns that the condition or the consumer reads.
    pub is_wanted: Vec<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum JoinOutput {
    Pairs,
    /// The pairs, and with NULLs each left row that has none.
    PaddedPairs,
    /// The left rows that have a match, or those that have none.
    MatchedLeft,
    UnmatchedLeft,
}

/// A left chunk that is being joined.
pub(crate) struct Probe {
    left: Chunk,
    /// For each left row, the next entry to pair it with.
    candidates: Vec<Entry>,
    has_match: Vec<bool>,
    /// The rows before this one are done.
    position: usize,
}

#[derive(Default)]
struct Pairs {
    left: Vec<RowIndex>,
    right: Vec<RowIndex>,
}

impl Pairs {
    fn with_capacity(count: usize) -> Pairs {
        Pairs { left: Vec::with_capacity(count), right: Vec::with_capacity(count) }
    }

    #[inline]
    fn push(&mut self, left: usize, right: RowIndex) {
        self.left.push(left as RowIndex);
        self.right.push(right);
    }
}

impl Probe {
    pub fn is_done(&self) -> bool {
        self.position == self.left.len
    }
}

impl Join {
    pub(crate) fn start(&self, left: &Chunk, ctx: &EvalContext<'_>) -> SqlResult<Probe> {
        let keys = Evaluator::new(left, ctx).project(self.keys.left.iter())?;
        if keys.is_oversized() {
            return Err(oversized());
        }
        let (candidates, mut left) = (self.table.index.find_all(&self.keys.format.encode(&keys)?), left.clone());
        left.keep_only(&self.is_wanted);
        let has_match = if self.output == JoinOutput::Pairs { Vec::new() } else { vec![false; left.len] };
        Ok(Probe { left, candidates, has_match, position: 0 })
    }

    /// Does a bounded amount of work, and returns the rows that it has found.
    pub(crate) fn advance(&self, probe: &mut Probe, ctx: &EvalContext<'_>) -> SqlResult<Chunk> {
        if matches!(self.output, JoinOutput::MatchedLeft | JoinOutput::UnmatchedLeft) {
            return self.search(probe, ctx);
        }
        let first = probe.position;
        let pairs = self.next_pairs(probe);
        let mut pairs = self.passing(pairs, &probe.left, ctx)?;
        self.table.note_matches(&pairs.right);
        if self.output == JoinOutput::PaddedPairs {
            pairs = self.padded(&pairs, first, probe);
        }
        Ok(self.joined(&probe.left, &Arc::new(pairs.left), &Arc::new(pairs.right)))
    }

    /// The right rows without a match, with NULLs for the left columns. It is to be read after all probes have ended.
    pub fn unmatched(join: impl AsRef<Join>) -> impl Iterator<Item = Chunk> {
        (0..).step_by(BLOCK_ROWS_MAX).map_while(move |start| {
            let Join { table, is_wanted, .. } = join.as_ref();
            let mut chunk = table.rows.select(&Arc::new(table.unmatched(start, BLOCK_ROWS_MAX)?));
            chunk.columns.splice(..0, is_wanted.iter().map(|_| Vector::NULL));
            Some(chunk)
        })
    }

    fn next_pairs(&self, probe: &mut Probe) -> Pairs {
        let mut pairs = Pairs::with_capacity(probe.left.len - probe.position);
        while let Some(entry) = probe.candidates.get_mut(probe.position) {
            while *entry != NO_ENTRY {
                if pairs.left.len() >= BLOCK_ROWS_MAX.max(probe.left.len) {
                    return pairs;
                }
                pairs.push(probe.position, *entry - 1);
                *entry = self.table.index.find_next(*entry);
            }
            probe.position += 1;
        }
        pairs
    }

    fn passing(&self, pairs: Pairs, left: &Chunk, ctx: &EvalContext<'_>) -> SqlResult<Pairs> {
        let Some(condition) = self.condition.as_ref().filter(|_| !pairs.left.is_empty()) else { return Ok(pairs) };
        let (left_rows, right_rows) = (Arc::new(pairs.left), Arc::new(pairs.right));
        let passed = Evaluator::new(&self.joined(left, &left_rows, &right_rows), ctx).filter(condition)?;
        Ok(Pairs { left: gather(&left_rows, &passed), right: gather(&right_rows, &passed) })
    }

    /// Adds a pair for each row from `first` on that is done and has had no match.
    fn padded(&self, pairs: &Pairs, first: usize, probe: &mut Probe) -> Pairs {
        let (mut padded, mut next) = (Pairs::with_capacity(pairs.left.len()), 0);
        for row in first..probe.left.len.min(probe.position + 1) {
            while pairs.left.get(next) == Some(&(row as RowIndex)) {
                padded.push(row, pairs.right[next]);
                (probe.has_match[row], next) = (true, next + 1);
            }
            if !probe.has_match[row] && row < probe.position {
                padded.push(row, self.table.rows.len as RowIndex - 1);
            }
        }
        padded
    }

    /// A round of a semi or anti join, in which each undecided row tries some candidates. The last round returns the rows.
    fn search(&self, probe: &mut Probe, ctx: &EvalContext<'_>) -> SqlResult<Chunk> {
        let open = positions(probe.candidates.iter().map(|entry| *entry != NO_ENTRY));
        if self.condition.is_none() {
            open.iter().for_each(|row| probe.has_match[*row as usize] = true);
        } else if !open.is_empty() {
            let (mut pairs, each) = (Pairs::default(), BLOCK_ROWS_MAX.div_ceil(open.len()));
            for row in open.iter().map(|row| *row as usize) {
                let (entry, end) = (&mut probe.candidates[row], pairs.left.len() + each);
                while *entry != NO_ENTRY && pairs.left.len() < end {
                    pairs.push(row, *entry - 1);
                    *entry = self.table.index.find_next(*entry);
                }
            }
            for row in self.passing(pairs, &probe.left, ctx)?.left {
                (probe.has_match[row as usize], probe.candidates[row as usize]) = (true, NO_ENTRY);
            }
            return Ok(Chunk::default());
        }
        probe.position = probe.left.len;
        let is_wanted = |has_match: &bool| *has_match == (self.output == JoinOutput::MatchedLeft);
        Ok(probe.left.select(&Arc::new(positions(probe.has_match.iter().map(is_wanted)))))
    }

    fn joined(&self, left: &Chunk, left_rows: &Selection, right_rows: &Selection) -> Chunk {
        let mut chunk = left.select(left_rows);
        chunk.columns.append(&mut self.table.rows.select(right_rows).columns);
        chunk
    }
}
