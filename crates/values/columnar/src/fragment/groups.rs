//! The partial aggregation of a fragment.

use functions::{Accumulator, Aggregate, Expr};
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::word::Kind;
use types::{Datum, EvalContext, Row, rows, stored};

use crate::{Evaluator, RowIndex, Vector, Words};

/// With at most this many groups, the rows of a block are ordered by group, so that each group has one run.
const CLUSTERED_GROUPS_MAX: usize = 256;

/// Groups of this size are full, and one step adds about as much at most. Twice this fits into a message between nodes.
const BYTES_MAX: usize = 16 << 20;

/// The rows of the first step if keys are computed, and so may be far larger than the rows.
const SAMPLE_ROWS: usize = 4;

/// The groups, in order of first appearance.
pub(super) struct Groups {
    index: KeyIndex,
    /// Group after group.
    keys: Row,
    states: Vec<Accumulator>,
    /// The state of each call in a new group.
    initial: Vec<Accumulator>,
    /// The size of the keys, and of the states as they began.
    bytes: usize,
}

impl Groups {
    pub fn new(keys: &[Expr], calls: &[Aggregate]) -> SqlResult<Groups> {
        let index = KeyIndex::new(keys.iter().map(Expr::ty).collect());
        let initial = calls.iter().map(Accumulator::new).collect::<SqlResult<_>>()?;
        Ok(Groups { index, keys: Row::new(), states: Vec::new(), initial, bytes: 0 })
    }

    pub fn len(&self) -> usize {
        self.index.count()
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Adds rows in steps until the groups are full, and returns their count. It adds at least one.
    pub fn add_until_full(
        &mut self,
        keys: &[Expr],
        calls: &[Aggregate],
        eval: Evaluator<'_>,
        rows: &[RowIndex],
    ) -> SqlResult<usize> {
        let mut added = 0;
        while added < rows.len() && (added == 0 || !self.is_full()) {
            let step = self.step_rows(keys).min(rows.len() - added);
            self.add(keys, calls, eval, &rows[added..added + step])?;
            added += step;
        }
        Ok(added)
    }

    /// The rows of one step, each of which may begin a group of the average size.
    fn step_rows(&self, keys: &[Expr]) -> usize {
        let group_bytes = match self.bytes.checked_div(self.len()) {
            _ if keys.is_empty() => return usize::MAX,
            Some(average) => average,
            None if keys.iter().all(|key| matches!(key, Expr::Column { .. })) => size_of_val(&self.initial[..]),
            None => return SAMPLE_ROWS,
        };
        (BYTES_MAX / group_bytes.max(1)).max(1)
    }

    pub fn add(&mut self, keys: &[Expr], calls: &[Aggregate], eval: Evaluator<'_>, rows: &[RowIndex]) -> SqlResult<()> {
        let keys = keys.iter().map(|key| eval.values(key, rows)).collect::<SqlResult<Vec<Vector>>>()?;
        let groups = self.groups_of(&keys, rows.len());
        let (rows, groups) = match self.len() {
            count @ 2..=CLUSTERED_GROUPS_MAX => clustered(rows, &groups, count),
            _ => (rows.to_vec(), groups),
        };
        for (number, call) in calls.iter().enumerate() {
            match &call.filter {
                None => self.update(number, call, eval, &rows, &groups)?,
                Some(filter) => {
                    let (truth, is_true) = (eval.truth(filter, &rows)?, |word| word != 0);
                    self.update(number, call, eval, &truth.select(&rows, is_true), &truth.select(&groups, is_true))?;
                }
            }
        }
        Ok(())
    }

    /// The group of each of `len` rows. If the keys have few combinations, each is looked up only once.
    fn groups_of(&mut self, keys: &[Vector], len: usize) -> Vec<u32> {
        const UNKNOWN: u32 = u32::MAX;
        let Some((combinations, count)) = combinations(keys, len) else {
            return (0..len).map(|row| self.group_of(keys, row)).collect();
        };
        let mut known = vec![UNKNOWN; count];
        let group = |(row, combination): (usize, u32)| {
            let group = &mut known[combination as usize];
            if *group == UNKNOWN {
                *group = self.group_of(keys, row);
            }
            *group
        };
        combinations.into_iter().enumerate().map(group).collect()
    }

    fn group_of(&mut self, keys: &[Vector], row: usize) -> u32 {
        let start = self.keys.len();
        self.keys.extend(keys.iter().map(|key| key.get(row)));
        let (group, is_new) = self.index.insert(&self.keys[start..]);
        if is_new {
            interrupt::checkpoint();
            self.states.extend_from_slice(&self.initial);
            self.bytes +=
                self.keys[start..].iter().map(Datum::heap_bytes).sum::<usize>() + size_of_val(&self.initial[..]);
        } else {
            self.keys.truncate(start);
        }
        group as u32
    }

    /// Adds rows to the states of the call with this number.
    fn update(
        &mut self,
        number: usize,
        call: &Aggregate,
        eval: Evaluator<'_>,
        rows: &[RowIndex],
        groups: &[u32],
    ) -> SqlResult<()> {
        let values = match call.args.first() {
            Some(arg) => eval.values(arg, rows)?.into_words(rows.len()),
            None => Ok(Words::repeat(Kind::Bool, 1, rows.len())),
        };
        match values {
            Ok(Words { kind, values, nulls: None }) => self.add_runs(number, kind, &values, groups, eval.ctx),
            Ok(words) => {
                let (values, groups) = (words.select(&words.values, |_| true), words.select(groups, |_| true));
                self.add_runs(number, words.kind, &values, &groups, eval.ctx)
            }
            Err(values) => {
                (0..rows.len()).try_for_each(|row| self.state(groups[row], number).update(&[values.get(row)], eval.ctx))
            }
        }
    }

    /// Adds the words of each run of rows of one group at once.
    fn add_runs(
        &mut self,
        number: usize,
        kind: Kind,
        mut words: &[i64],
        groups: &[u32],
        ctx: &EvalContext<'_>,
    ) -> SqlResult<()> {
        for run in groups.chunk_by(|a, b| a == b) {
            let (of_run, later) = words.split_at(run.len());
            self.state(run[0], number).add_words(kind, of_run, ctx)?;
            words = later;
        }
        Ok(())
    }

    fn state(&mut self, group: u32, number: usize) -> &mut Accumulator {
        // An update may make the state grow.
        interrupt::advance(1);
        &mut self.states[group as usize * self.initial.len() + number]
    }

    /// Appends a tuple for each group.
    pub fn put(self, out: &mut Vec<u8>) -> SqlResult<()> {
        let (width, count, mut states) = (self.index.width(), self.len(), self.states.into_iter());
        for group in 0..count {
            interrupt::checkpoint();
            rows::put_tuple(out, &self.keys[group * width..][..width]);
            for state in states.by_ref().take(self.initial.len()) {
                stored::put(out, &state.into_partial()?);
            }
        }
        Ok(())
    }
}

/// For each of `len` rows a number that is equal only for equal keys, and a bound on those numbers. `None` if the bound would
/// be much larger than `len`.
fn combinations(keys: &[Vector], len: usize) -> Option<(Vec<u32>, usize)> {
    let (mut numbers, mut count) = (vec![0_u32; len], 1_u32);
    let count_max = (8 * len as u32).max(256);
    let extended = |count: u32, digits: u64| count.checked_mul(digits.try_into().ok()?).filter(|it| *it <= count_max);
    for key in keys {
        let weight = count;
        match key {
            Vector::Constant(_) => {}
            Vector::Values(_) => return None,
            Vector::Dictionary { values, codes } => {
                count = extended(count, values.len() as u64)?;
                numbers.iter_mut().zip(codes).for_each(|(number, code)| *number += weight * u32::from(*code));
            }
            Vector::Words(words) => {
                let (min, max) = (*words.values.iter().min()?, *words.values.iter().max()?);
                // The digit of NULL is 0.
                count = extended(count, max.abs_diff(min).checked_add(2)?)?;
                for (row, (number, word)) in numbers.iter_mut().zip(&words.values).enumerate() {
                    *number += if words.is_null(row) { 0 } else { weight * ((word - min) as u32 + 1) };
                }
            }
        }
    }
    Some((numbers, count as usize))
}

/// A stable counting sort of rows by their groups, of which there are `count`.
fn clustered(rows: &[RowIndex], groups: &[u32], count: usize) -> (Vec<RowIndex>, Vec<u32>) {
    let (mut starts, mut sorted_groups) = (vec![0; count], Vec::with_capacity(rows.len()));
    groups.iter().for_each(|group| starts[*group as usize] += 1);
    for (group, start) in (0..).zip(&mut starts) {
        let size = std::mem::replace(start, sorted_groups.len());
        sorted_groups.extend(std::iter::repeat_n(group, size));
    }
    let mut sorted_rows = vec![0; rows.len()];
    for (row, group) in rows.iter().zip(groups) {
        sorted_rows[starts[*group as usize]] = *row;
        starts[*group as usize] += 1;
    }
    (sorted_rows, sorted_groups)
}
