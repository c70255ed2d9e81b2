//! The top-n of a fragment.

use std::cmp::Ordering;

use functions::{Expr, SortKey};
use sqlstate::SqlResult;
use types::word::Kind;
use types::{Datum, Row, SqlType, compare, rows, stored};

use super::nearest::contenders;
use crate::column::Encoded;
use crate::{Block, Evaluator, RowIndex, Vector, Words};

/// The candidates are sorted once there are this many more than twice the limit.
const SURPLUS_ROWS: usize = 64;

/// So many encoded texts are compared with one cutoff.
const TEXTS_PER_CUTOFF: usize = 256;

/// The candidates, each with its sort key.
#[derive(Default)]
pub(super) struct Best {
    rows: Vec<(Row, Row)>,
    /// No row whose key is this or sorts after it is needed.
    cutoff: Option<Row>,
}

impl Best {
    pub fn add(&mut self, keys: &[SortKey], limit: usize, eval: Evaluator<'_>, rows: &[RowIndex]) -> SqlResult<()> {
        let Some(texts) = leading_texts(keys, eval.block) else {
            let nearest = contenders(keys, limit, self.cutoff.as_ref().and_then(|key| key.first()), eval.block, rows);
            return self.add_all(keys, limit, eval, nearest.as_deref().unwrap_or(rows));
        };
        let beyond = if keys[0].descending { Ordering::Less } else { Ordering::Greater };
        let collation = keys[0].expr.ty().collation;
        for chunk in rows.chunks(TEXTS_PER_CUTOFF) {
            let mut rows = chunk.to_vec();
            if let Some([Datum::Text(cutoff), ..]) = self.cutoff.as_deref() {
                let is_beyond = |text: &str| collation.compare(text, cutoff) == beyond;
                rows.retain(|row| {
                    !stored::as_text(texts.get(usize::from(*row))).is_ok_and(|it| it.is_some_and(is_beyond))
                });
            }
            self.add_all(keys, limit, eval, &rows)?;
        }
        Ok(())
    }

    fn add_all(&mut self, keys: &[SortKey], limit: usize, eval: Evaluator<'_>, rows: &[RowIndex]) -> SqlResult<()> {
        if rows.is_empty() {
            return Ok(());
        }
        let vectors = keys.iter().map(|key| eval.values(&key.expr, rows)).collect::<SqlResult<Vec<Vector>>>()?;
        let all: Vec<usize> = (0..rows.len()).collect();
        let leading = keys.first().zip(vectors.first()).and_then(|(key, values)| leading(key, values, limit, &all));
        let mut key = Row::with_capacity(keys.len());
        for index in leading.unwrap_or(all) {
            key.clear();
            key.extend(vectors.iter().map(|values| values.get(index)));
            if self.cutoff.as_ref().is_none_or(|cutoff| order(keys, &key, cutoff).is_lt()) {
                self.rows.push((key.clone(), eval.block.row(rows[index])?));
                if self.rows.len() >= limit.saturating_mul(2).saturating_add(SURPLUS_ROWS) {
                    self.trim(keys, limit);
                    self.cutoff = self.rows.last().map(|(key, _)| key.clone());
                }
            }
        }
        Ok(())
    }

    /// Keeps the first `limit` rows, in order, and returns their count.
    pub fn trim(&mut self, keys: &[SortKey], limit: usize) -> usize {
        self.rows.sort_by(|(a, _), (b, _)| order(keys, a, b));
        self.rows.truncate(limit);
        self.rows.len()
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        self.rows.iter().for_each(|(_, row)| rows::put_tuple(out, row));
    }
}

/// The column of the first key, if that is encoded text. No key may be able to fail.
fn leading_texts<'b>(keys: &[SortKey], block: &'b Block) -> Option<&'b Encoded> {
    let Expr::Column { index, ty } = &keys.first()?.expr else { return None };
    let is_text = matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR);
    let are_columns = keys.iter().all(|key| matches!(key.expr, Expr::Column { .. }));
    block.columns[*index].encoded().filter(|_| is_text && are_columns)
}

/// The `indexes` whose first key is among the `limit` first, or ties with one of them. `None` if that is not cheap to find.
fn leading(key: &SortKey, values: &Vector, limit: usize, indexes: &[usize]) -> Option<Vec<usize>> {
    let Vector::Words(words @ Words { nulls: None, .. }) = values else { return None };
    let last = limit.checked_sub(1).filter(|last| *last < indexes.len() && words.kind != Kind::Float8)?;
    let rank = |word: i64| if key.descending { !word } else { word };
    let mut ranks: Vec<i64> = words.values.iter().map(|word| rank(*word)).collect();
    let bound = *ranks.select_nth_unstable(last).1;
    Some(words.select(indexes, |word| rank(word) <= bound))
}

fn order(keys: &[SortKey], a: &[Datum], b: &[Datum]) -> Ordering {
    let of_key = |(key, (a, b)): (&SortKey, (&Datum, &Datum))| {
        let is_reversed = if a.is_null() || b.is_null() { key.nulls_first } else { key.descending };
        if is_reversed { compare(b, a, key.expr.ty()) } else { compare(a, b, key.expr.ty()) }
    };
    keys.iter().zip(a.iter().zip(b)).map(of_key).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
