//! The first rows of an input by some sort keys.

use std::cmp::Ordering;
use std::sync::Arc;

use functions::{Expr, SortKey};
use sqlstate::SqlResult;
use types::word::Kind;
use types::{Datum, EvalContext, Row, SqlType, compare, stored};

use crate::chunk::Chunk;
use crate::evaluator::Evaluator;
use crate::nearest::contenders;
use crate::piece::Reduction;
use crate::selection::{RowIndex, positions};

/// The candidates are sorted once there are this many more than twice the limit.
const SURPLUS_ROWS: usize = 64;

/// So many encoded texts are compared with one cutoff.
const TEXTS_PER_CUTOFF: usize = 256;

/// Rows with equal keys keep their order.
pub struct TopN {
    keys: Arc<[SortKey]>,
    limit: usize,
    /// The candidates, each after its sort key.
    rows: Vec<(Row, Row)>,
    /// No row whose key is this or sorts after it is needed.
    cutoff: Option<Row>,
}

impl TopN {
    pub fn new(keys: Arc<[SortKey]>, limit: usize) -> TopN {
        TopN { keys, limit, rows: Vec::new(), cutoff: None }
    }

    /// The same work, for another node.
    pub fn reduction(&self) -> Reduction {
        Reduction::FirstRows { keys: self.keys.clone(), limit: self.limit }
    }

    /// If a key fails, no row is added.
    pub fn add(&mut self, chunk: &Chunk, ctx: &EvalContext<'_>) -> SqlResult<()> {
        let Some((key, texts)) = leading_texts(&self.keys, chunk) else {
            return match contenders(&self.keys, self.limit, self.cutoff.as_ref().and_then(|key| key.first()), chunk) {
                Some(rows) => self.add_all(&chunk.select(&Arc::new(rows)), ctx),
                None => self.add_all(chunk, ctx),
            };
        };
        let beyond = if key.descending { Ordering::Less } else { Ordering::Greater };
        let collation = key.expr.ty().collation;
        for start in (0..chunk.len).step_by(TEXTS_PER_CUTOFF) {
            let mut rows = Vec::from_iter(start as RowIndex..chunk.len.min(start + TEXTS_PER_CUTOFF) as RowIndex);
            if let Some([Datum::Text(cutoff), ..]) = self.cutoff.as_deref() {
                let is_beyond = |text: &str| collation.compare(text, cutoff) == beyond;
                rows.retain(|row| !stored::as_text(texts(*row as usize)).is_ok_and(|it| it.is_some_and(is_beyond)));
            }
            self.add_all(&chunk.select(&Arc::new(rows)), ctx)?;
        }
        Ok(())
    }

    fn add_all(&mut self, chunk: &Chunk, ctx: &EvalContext<'_>) -> SqlResult<()> {
        if chunk.len == 0 {
            return Ok(());
        }
        let keys = Evaluator::new(chunk, ctx).project(self.keys.iter().map(|key| &key.expr))?;
        for index in self.leading(&keys).unwrap_or_else(|| (0..chunk.len as RowIndex).collect()) {
            let key = keys.row(index as usize)?;
            if self.cutoff.as_ref().is_none_or(|cutoff| order(&self.keys, &key, cutoff).is_lt()) {
                self.rows.push((key, chunk.row(index as usize)?));
                if self.rows.len() >= self.limit.saturating_mul(2).saturating_add(SURPLUS_ROWS) {
                    self.trim();
                    self.cutoff = self.rows.last().map(|(key, _)| key.clone());
                }
            }
        }
        Ok(())
    }

    /// The rows whose first key can still be among the first ones. `None` if that is not cheap to find.
    fn leading(&self, keys: &Chunk) -> Option<Vec<RowIndex>> {
        let words = keys.columns.first()?.words(keys.len).filter(|it| it.nulls.is_none() && it.kind != Kind::Float8)?;
        let rank = |word: i64| if self.keys[0].descending { !word } else { word };
        let cutoff = self.cutoff.as_ref().and_then(|key| Kind::split(&key[0])).filter(|(kind, _)| *kind == words.kind);
        let mut bound = cutoff.map_or(i64::MAX, |(_, word)| rank(word));
        let mut ranks: Vec<i64> = words.values.iter().map(|word| rank(*word)).filter(|rank| *rank <= bound).collect();
        if let Some(last) = self.limit.checked_sub(1).filter(|last| *last < ranks.len()) {
            bound = *ranks.select_nth_unstable(last).1;
        }
        Some(positions(words.values.iter().map(|word| rank(*word) <= bound)))
    }

    fn trim(&mut self) {
        self.rows.sort_by(|(a, _), (b, _)| order(&self.keys, a, b));
        self.rows.truncate(self.limit);
    }

    /// The heap memory of the candidates' values.
    pub fn heap_bytes(&self) -> usize {
        self.rows.iter().flat_map(|(_, row)| row).map(Datum::heap_bytes).sum()
    }

    /// Removes the first rows so far, and returns them in order.
    pub fn take(&mut self) -> Vec<Row> {
        self.trim();
        self.rows.drain(..).map(|(_, row)| row).collect()
    }
}

/// The first key and its column, if that is encoded text. No key may be able to fail.
fn leading_texts<'c>(keys: &[SortKey], chunk: &'c Chunk) -> Option<(SortKey, impl Fn(usize) -> &'c [u8] + use<'c>)> {
    let Expr::Column { index, ty } = &keys.first()?.expr else { return None };
    let is_text = matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR);
    let are_columns = keys.iter().all(|key| matches!(key.expr, Expr::Column { .. }));
    chunk.columns[*index].encoded().filter(|_| is_text && are_columns).map(|texts| (keys[0].clone(), texts))
}

fn order(keys: &[SortKey], a: &[Datum], b: &[Datum]) -> Ordering {
    let of_key = |(key, (a, b)): (&SortKey, (&Datum, &Datum))| {
        let is_reversed = if a.is_null() || b.is_null() { key.nulls_first } else { key.descending };
        if is_reversed { compare(b, a, key.expr.ty()) } else { compare(a, b, key.expr.ty()) }
    };
    keys.iter().zip(a.iter().zip(b)).map(of_key).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
