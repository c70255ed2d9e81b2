//! Runs a fragment over the rows of one page.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::{Fragment, Reduction};
use crate::{
    Accumulator, Aggregate, Datum, EvalContext, EvalError, EvalResult, Expr, NoEnvironment, Row, SortKey, compare,
    keys, rows, stored,
};

/// A top-n sorts its rows once it has this many more than its limit.
const SURPLUS_ROWS: usize = 64;

pub struct Reducer {
    fragment: Fragment,
    row: Row,
    passed: u64,
    groups: Groups,
    best: Best,
}

/// The groups of an aggregate, in order of first appearance.
#[derive(Default)]
struct Groups {
    list: Vec<(Row, Vec<Accumulator>)>,
    /// From an encoded key to an index into `list`.
    index: BTreeMap<Vec<u8>, usize>,
    /// The encoded key and the index of the previous row's group, which is often the next row's too.
    previous: Option<(Vec<u8>, usize)>,
    encoded: Vec<u8>,
}

/// The candidates of a top-n, each with its sort key.
#[derive(Default)]
struct Best {
    rows: Vec<(Row, Row)>,
    /// No row whose key is this or sorts after it is needed.
    cutoff: Option<Row>,
    key: Row,
}

impl Reducer {
    pub fn new(fragment: Fragment) -> Reducer {
        Reducer { fragment, row: Row::new(), passed: 0, groups: Groups::default(), best: Best::default() }
    }

    /// Adds the next entry of the index.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> EvalResult<()> {
        let program = &self.fragment.program;
        let decoded = program.layout.decode(key, value, &mut self.row);
        decoded.map_err(|error| EvalError::new(sqlstate::DATA_CORRUPTED, error.to_string()))?;
        let ctx = EvalContext::new(&program.settings, &NoEnvironment)
            .with_times(program.statement_time, program.transaction_time);
        if !holds(program.filter.as_ref(), &self.row, &ctx)? {
            return Ok(());
        }
        self.passed += 1;
        match &self.fragment.reduction {
            Reduction::Aggregate { keys, calls } => self.groups.add(keys, calls, &self.row, &ctx),
            Reduction::TopN { keys, limit } => self.best.add(keys, *limit, &self.row, &ctx),
        }
    }

    /// The result for the entries since the last call; `None` if none has passed the filter.
    pub fn finish(&mut self) -> EvalResult<Option<Vec<u8>>> {
        let (passed, groups) = (std::mem::take(&mut self.passed), std::mem::take(&mut self.groups));
        let mut best = std::mem::take(&mut self.best);
        if let Reduction::TopN { keys, limit } = &self.fragment.reduction {
            best.trim(keys, *limit);
        }
        let mut out = Vec::new();
        stored::put_uint(&mut out, passed);
        stored::put_uint(&mut out, (groups.list.len() + best.rows.len()) as u64);
        for (key, states) in groups.list {
            rows::put_tuple(&mut out, &key);
            for state in states {
                stored::put(&mut out, &state.into_partial()?);
            }
        }
        best.rows.iter().for_each(|(_, row)| rows::put_tuple(&mut out, row));
        Ok((passed > 0).then_some(out))
    }
}

fn holds(condition: Option<&Expr>, row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult<bool> {
    condition.map_or(Ok(true), |condition| Ok(condition.eval_bool(row, ctx)? == Some(true)))
}

impl Accumulator {
    /// Adds a row for a call that has no DISTINCT or ORDER BY.
    #[inline]
    pub fn add_row(&mut self, call: &Aggregate, row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult<()> {
        match &call.args[..] {
            _ if !holds(call.filter.as_ref(), row, ctx)? => Ok(()),
            [] => self.update(&[], ctx),
            [Expr::Column { index, .. }] => self.update(&row[*index..=*index], ctx),
            [arg] => self.update(&[arg.eval(row, ctx)?], ctx),
            args => self.update(&args.iter().map(|arg| arg.eval(row, ctx)).collect::<EvalResult<Row>>()?, ctx),
        }
    }
}

impl Groups {
    fn add(&mut self, keys: &[Expr], calls: &[Aggregate], row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult<()> {
        self.encoded.clear();
        for key in keys {
            match key {
                Expr::Column { index, ty } => keys::put_grouping(&mut self.encoded, &row[*index], *ty),
                _ => keys::put_grouping(&mut self.encoded, &key.eval(row, ctx)?, key.ty()),
            }
        }
        let group = match &self.previous {
            Some((encoded, group)) if keys.is_empty() || *encoded == self.encoded => *group,
            _ => self.find(keys, calls, row, ctx)?,
        };
        self.list[group].1.iter_mut().zip(calls).try_for_each(|(state, call)| state.add_row(call, row, ctx))
    }

    fn find(&mut self, keys: &[Expr], calls: &[Aggregate], row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult<usize> {
        let group = self.index.get(&self.encoded).copied().unwrap_or(self.list.len());
        if group == self.list.len() {
            let key = keys.iter().map(|key| key.eval(row, ctx)).collect::<EvalResult<_>>()?;
            self.list.push((key, calls.iter().map(Accumulator::new).collect::<EvalResult<_>>()?));
            self.index.insert(self.encoded.clone(), group);
        }
        let (encoded, previous) = self.previous.get_or_insert_default();
        std::mem::swap(encoded, &mut self.encoded);
        *previous = group;
        Ok(group)
    }
}

impl Best {
    fn add(&mut self, keys: &[SortKey], limit: usize, row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult<()> {
        self.key.clear();
        for key in keys {
            self.key.push(key.expr.eval(row, ctx)?);
        }
        if self.cutoff.as_ref().is_none_or(|cutoff| order(keys, &self.key, cutoff).is_lt()) {
            self.rows.push((self.key.clone(), row.to_vec()));
            if self.rows.len() >= limit.saturating_mul(2).saturating_add(SURPLUS_ROWS) {
                self.trim(keys, limit);
                self.cutoff = self.rows.last().map(|(key, _)| key.clone());
            }
        }
        Ok(())
    }

    fn trim(&mut self, keys: &[SortKey], limit: usize) {
        self.rows.sort_by(|(a, _), (b, _)| order(keys, a, b));
        self.rows.truncate(limit);
    }
}

fn order(keys: &[SortKey], a: &[Datum], b: &[Datum]) -> Ordering {
    let of_key = |(key, (a, b)): (&SortKey, (&Datum, &Datum))| {
        let is_reversed = if a.is_null() || b.is_null() { key.nulls_first } else { key.descending };
        if is_reversed { compare(b, a, key.expr.ty()) } else { compare(a, b, key.expr.ty()) }
    };
    keys.iter().zip(a.iter().zip(b)).map(of_key).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
