//! The span of a scan whose range has one value for each leading key part, and perhaps bounds for the next.

use functions::Expr;
use keyspace::Span;
use planner::plan::index::Shards;
use planner::plan::{KeyBound, KeyRange, KeyRanges, Scan};
use sqlstate::SqlResult;
use types::{Datum, Row};

use super::interval::Interval;
use super::point::{has_one_time_terms, pure_value, push_values};
use super::{Targets, home_bucket};
use crate::row_format::IndexFormat;
use crate::{Context, PlanRef, may_wait};

/// Computes what [`scan_targets`](super::scan_targets) does, without a wait.
pub struct RangeKey {
    range: PlanRef<KeyRange>,
    parts: Vec<PlanRef<Expr>>,
    home: Option<PlanRef<Expr>>,
    values: Row,
}

impl RangeKey {
    /// `None` if the scan may have a whole key or several spans, if computing them may wait, or if a condition without columns
    /// comes first.
    pub fn of(scan: &PlanRef<Scan>, index: &IndexFormat) -> Option<RangeKey> {
        let range = scan.try_map(|scan| match &scan.ranges {
            KeyRanges::Some(ranges) if ranges.len() == 1 => Some(&ranges[0]),
            _ => None,
        })?;
        let is_whole = range.equal.len() >= index.key.len() && (index.unique || !range.bounds.is_empty());
        let has_pure_bounds = range.bounds.iter().all(|bound| limit_of(bound).is_some_and(|value| !may_wait(value)));
        let home = range.try_map(|range| range.home.as_ref());
        let has_one_span = !index.is_hash_sharded() && scan.shards() == Shards::One;
        if is_whole
            || !has_pure_bounds
            || !has_one_span
            || home.as_deref().is_some_and(may_wait)
            || has_one_time_terms(scan)
        {
            return None;
        }
        let equal = range.map(|range| &range.equal[..]);
        let parts = equal.each().map(|part| part.try_map(pure_value)).collect::<Option<_>>()?;
        Some(RangeKey { range, parts, home, values: Row::new() })
    }

    /// The targets for the row `outer`: one span, or no key.
    pub fn evaluate(&mut self, ctx: &Context, index: &IndexFormat, outer: &[Datum]) -> SqlResult<Targets> {
        let span = self.span(ctx, index, outer);
        self.values.clear();
        let Some(span) = span?.filter(|span| !span.is_empty()) else { return Ok(Targets::Points(Vec::new())) };
        ctx.shared.pace.count_key_bytes(span.start.len() + span.end.len());
        Ok(Targets::Spans(vec![span]))
    }

    fn span(&mut self, ctx: &Context, index: &IndexFormat, outer: &[Datum]) -> SqlResult<Option<Span>> {
        let (eval, mut interval) = (ctx.eval(), Interval::default());
        let bounded = index.key.get(self.parts.len()).filter(|_| !self.range.bounds.is_empty());
        if let Some((column, _)) = bounded {
            for bound in &self.range.bounds {
                let limit = limit_of(bound).expect("the range has only upper and lower bounds");
                interval.restrict(bound, limit.eval(outer, &eval)?, limit.ty(), column, &eval);
            }
            if interval.is_empty {
                return Ok(None);
            }
        }
        push_values(&self.parts, index, outer, &eval, &mut self.values)?;
        if self.values.len() < self.parts.len() {
            return Ok(None);
        }
        let prefix = match &self.home {
            None => index.prefixes_of(&self.values)?.swap_remove(0),
            Some(home) => match home_bucket(index, home.eval(outer, &eval)?, home.ty(), &eval) {
                Some(bucket) => index.prefix_in(bucket, &self.values)?,
                None => return Ok(None),
            },
        };
        Ok(Some(match bounded {
            Some((column, _)) => interval.span(prefix, column)?,
            None => Span::prefix(prefix.into()),
        }))
    }
}

fn limit_of(bound: &KeyBound) -> Option<&Expr> {
    match bound {
        KeyBound::Lower { value, .. } | KeyBound::Upper { value, .. } => Some(value),
        _ => None,
    }
}
