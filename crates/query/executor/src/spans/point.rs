//! The key of a scan whose range is one whole key of a unique index.

use functions::Expr;
use keyspace::Key;
use planner::plan::expression::is_row_free;
use planner::plan::{KeyMatch, KeyRanges, Scan};
use sqlstate::SqlResult;
use types::{Datum, EvalContext, Row};

use super::convert::Position;
use crate::row_format::IndexFormat;
use crate::{Context, PlanRef, may_wait};

/// A larger buffer is not kept for the next key.
const KEPT_BYTES_MAX: usize = 256;

/// Computes what [`scan_targets`](super::scan_targets) does, without a wait and in buffers that it reuses.
pub struct PointKey {
    parts: Vec<PlanRef<Expr>>,
    values: Row,
    encoded: Vec<u8>,
}

impl PointKey {
    /// `None` if the scan may have other targets, if computing them may wait, or if a condition without columns comes first.
    pub fn of(scan: &PlanRef<Scan>, index: &IndexFormat) -> Option<PointKey> {
        let equal = scan.try_map(|scan| match &scan.ranges {
            KeyRanges::Some(ranges) if ranges.len() == 1 && ranges[0].bounds.is_empty() => Some(&ranges[0].equal[..]),
            _ => None,
        })?;
        if !index.unique || equal.len() != index.key.len() || has_one_time_terms(scan) {
            return None;
        }
        let parts = equal.each().map(|part| part.try_map(pure_value)).collect::<Option<_>>()?;
        Some(PointKey { parts, values: Row::new(), encoded: Vec::new() })
    }

    /// The key for the row `outer`. `None` if no entry can match, as when a part is NULL.
    pub fn evaluate(&mut self, ctx: &Context, index: &IndexFormat, outer: &[Datum]) -> SqlResult<Option<Key>> {
        let exists = self.encode(ctx, index, outer);
        self.values.clear();
        let key = exists?.then(|| Key::from(&self.encoded[..]));
        if self.encoded.capacity() > KEPT_BYTES_MAX {
            self.encoded = Vec::new();
        }
        ctx.shared.pace.count_key_bytes(key.as_ref().map_or(0, |key| key.len()));
        Ok(key)
    }

    fn encode(&mut self, ctx: &Context, index: &IndexFormat, outer: &[Datum]) -> SqlResult<bool> {
        push_values(&self.parts, index, outer, &ctx.eval(), &mut self.values)?;
        // A key that lacks a part is no point.
        index.put_point(&self.values, &mut self.encoded)
    }
}

/// Appends the values of the leading key parts, except those that no key can have.
#[inline]
pub(super) fn push_values(
    parts: &[PlanRef<Expr>],
    index: &IndexFormat,
    outer: &[Datum],
    eval: &EvalContext<'_>,
    values: &mut Row,
) -> SqlResult<()> {
    for (part, (column, _)) in parts.iter().zip(&index.key) {
        let value = part.eval(outer, eval)?;
        if !value.is_null()
            && let Position::At(value) = Position::of(value, part.ty(), column.ty, eval)
        {
            values.push(value);
        }
    }
    Ok(())
}

pub(super) fn has_one_time_terms(scan: &Scan) -> bool {
    scan.filter.iter().flat_map(Expr::filter_terms).any(is_row_free)
}

pub(super) fn pure_value(part: &KeyMatch) -> Option<&Expr> {
    match part {
        KeyMatch::Value(value) if !may_wait(value) => Some(value),
        _ => None,
    }
}
