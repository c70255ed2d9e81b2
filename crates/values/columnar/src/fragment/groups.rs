//! The partial aggregation of a fragment.

use functions::{Accumulator, Aggregate, Expr};
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::word::Kind;
use types::{Datum, EvalContext, Row, SqlType, rows, stored};

use crate::{Evaluator, RowIndex, Vector, Words};

/// With at most this many groups, the rows of a block are ordered by group, so that each group has one run.
const CLUSTERED_GROUPS_MAX: usize = 256;

/// Groups of this size are full. Twice this fits into a message between nodes.
const BYTES_MAX: usize = 16 << 20;

/// One step adds about this much at most for new states, and as much for keys and the values that states keep.
const STEP_BYTES: usize = BYTES_MAX / 2;

/// The groups, in order of first appearance.
pub(super) struct Groups {
    index: KeyIndex,
    /// Group after group.
    keys: Row,
    states: Vec<Accumulator>,
    /// The state of each call in a new group.
    initial: Vec<Accumulator>,
    /// The size of the keys and of the states.
    bytes: usize,
}

/// The argument of a call whose values have no fixed size, for the rows of a step that pass the call's filter.
struct Argument {
    call: usize,
    /// The positions of those rows in the step, if the call has a filter.
    positions: Option<Vec<usize>>,
    values: Vector,
}

/// The order in which rows are added to their states. The rows of one group keep their order.
struct Runs {
    positions: Vec<RowIndex>,
    /// The group of each of `positions`.
    groups: Vec<u32>,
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
        let (mut added, step_max) = (0, (STEP_BYTES / size_of_val(&self.initial[..]).max(1)).max(1));
        while added < rows.len() && (added == 0 || !self.is_full()) {
            let end = rows.len().min(added + step_max);
            added += self.add_step(keys, calls, eval, &rows[added..end])?;
        }
        Ok(added)
    }

    /// Adds the leading rows whose keys and arguments fit into one step, and returns their count.
    fn add_step(
        &mut self,
        keys: &[Expr],
        calls: &[Aggregate],
        eval: Evaluator<'_>,
        mut rows: &[RowIndex],
    ) -> SqlResult<usize> {
        let share = STEP_BYTES / (keys.len() + calls.iter().filter_map(unsized_argument).count()).max(1);
        let (mut key_values, mut arguments) = (Vec::with_capacity(keys.len()), Vec::new());
        for key in keys {
            let (values, count) = eval.leading_values(key, rows, share)?;
            key_values.push(values);
            rows = &rows[..count];
        }
        for (number, call) in calls.iter().enumerate() {
            let Some(argument) = unsized_argument(call) else { continue };
            let Some(filter) = &call.filter else {
                let (values, count) = leading_arguments(eval, argument, rows, share)?;
                rows = &rows[..count];
                arguments.push(Argument { call: number, positions: None, values });
                continue;
            };
            let positions = eval.truth(filter, rows)?.select(&Vec::from_iter(0..rows.len()), |word| word != 0);
            if !positions.is_empty() {
                let own: Vec<RowIndex> = positions.iter().map(|position| rows[*position]).collect();
                let (values, count) = leading_arguments(eval, argument, &own, share)?;
                rows = &rows[..positions.get(count).copied().unwrap_or(rows.len())];
                arguments.push(Argument { call: number, positions: Some(positions), values });
            }
        }
        let groups = self.groups_of(&key_values, rows.len());
        let runs = Runs::new(&groups, self.len());
        for Argument { call, positions, values } in arguments {
            let filtered = positions.map(|positions| {
                let own: Vec<u32> = positions.iter().map_while(|position| groups.get(*position).copied()).collect();
                Runs::new(&own, self.len())
            });
            let Runs { positions, groups } = filtered.as_ref().unwrap_or(&runs);
            match values {
                Vector::Words(words) => self.add_words(call, &words.gather(positions), groups, eval.ctx)?,
                _ => {
                    self.add_values(call, positions.iter().map(|at| values.get(usize::from(*at))), groups, eval.ctx)?
                }
            }
        }
        self.add_sized(calls, eval, rows, &runs)?;
        Ok(rows.len())
    }

    /// Adds rows to the states of the calls without an [`Argument`].
    fn add_sized(&mut self, calls: &[Aggregate], eval: Evaluator<'_>, rows: &[RowIndex], runs: &Runs) -> SqlResult<()> {
        let (rows, groups) = (Vec::from_iter(runs.positions.iter().map(|at| rows[usize::from(*at)])), &runs.groups);
        for (number, call) in calls.iter().enumerate().filter(|(_, call)| unsized_argument(call).is_none()) {
            match &call.filter {
                None => self.update(number, call, eval, &rows, groups)?,
                Some(filter) => {
                    let (truth, is_true) = (eval.truth(filter, &rows)?, |word| word != 0);
                    self.update(number, call, eval, &truth.select(&rows, is_true), &truth.select(groups, is_true))?;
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
            Ok(words) => self.add_words(number, &words, groups, eval.ctx),
            Err(values) => self.add_values(number, (0..rows.len()).map(|index| values.get(index)), groups, eval.ctx),
        }
    }

    /// Adds one value to each of `groups`.
    fn add_values(
        &mut self,
        number: usize,
        values: impl Iterator<Item = Datum>,
        groups: &[u32],
        ctx: &EvalContext<'_>,
    ) -> SqlResult<()> {
        for (value, group) in values.zip(groups) {
            let state = self.state(*group, number);
            let before = state.partial_bytes();
            state.update(&[value], ctx)?;
            let after = state.partial_bytes();
            self.bytes = (self.bytes + after).saturating_sub(before);
        }
        Ok(())
    }

    /// Adds one word to each of `groups`.
    fn add_words(&mut self, number: usize, words: &Words, groups: &[u32], ctx: &EvalContext<'_>) -> SqlResult<()> {
        if words.nulls.is_none() {
            return self.add_runs(number, words.kind, &words.values, groups, ctx);
        }
        self.add_runs(number, words.kind, &words.select(&words.values, |_| true), &words.select(groups, |_| true), ctx)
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

/// Most numerics fit into a word, but one can have tens of kilobytes.
fn unsized_argument(call: &Aggregate) -> Option<&Expr> {
    call.args.first().filter(|argument| !Kind::serves(argument.ty()) || argument.ty().base() == SqlType::NUMERIC)
}

/// [`Evaluator::leading_values`], as words if they have that form.
fn leading_arguments(
    eval: Evaluator<'_>,
    argument: &Expr,
    rows: &[RowIndex],
    bytes_max: usize,
) -> SqlResult<(Vector, usize)> {
    let (values, count) = eval.leading_values(argument, rows, bytes_max)?;
    let values = if Kind::serves(argument.ty()) { values.into_words(count).map(Vector::Words) } else { Err(values) };
    Ok((values.unwrap_or_else(|values| values), count))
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

impl Runs {
    /// `groups` has the group of each row. If their `count` is small, a counting sort gives each group one run.
    fn new(groups: &[u32], count: usize) -> Runs {
        if !(2..=CLUSTERED_GROUPS_MAX).contains(&count) {
            return Runs { positions: (0..).take(groups.len()).collect(), groups: groups.to_vec() };
        }
        let (mut starts, mut sorted_groups) = (vec![0; count], Vec::with_capacity(groups.len()));
        groups.iter().for_each(|group| starts[*group as usize] += 1);
        for (group, start) in (0..).zip(&mut starts) {
            let size = std::mem::replace(start, sorted_groups.len());
            sorted_groups.extend(std::iter::repeat_n(group, size));
        }
        let mut positions = vec![0; groups.len()];
        for (position, group) in (0..).zip(groups) {
            positions[starts[*group as usize]] = position;
            starts[*group as usize] += 1;
        }
        Runs { positions, groups: sorted_groups }
    }
}
