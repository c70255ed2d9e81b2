//! The selectivity of the operators of ranges.
//!
//! A range overlaps another unless it begins after it or ends before it. So the distributions of the lower and of the upper
//! bounds give the fraction, even if it is far below that of one bucket of the histogram.

use types::Datum;
use types::range_keys::{Extent, RangeRelation};

use crate::statistics::ColumnStatistics;

impl ColumnStatistics {
    /// The fraction of the rows whose range is so related to the operand. An unknown operand is taken from a typical row.
    pub(super) fn range_fraction(&self, relation: RangeRelation, operand: Option<&Datum>) -> Option<f64> {
        let extents: Vec<Extent> = self.histogram.iter().filter_map(Extent::of).collect();
        let typical = || extents.get(extents.len() / 2).copied().or_else(|| Extent::of(&self.common.first()?.0));
        let operand = match operand {
            Some(operand) => relation.extent_of(operand)?,
            None if relation == RangeRelation::ContainsElement => Extent::point(typical()?.lower),
            None => typical()?,
        };
        let matches = |value: &Datum| {
            Extent::of(value).map_or(relation == RangeRelation::ContainedBy, |it| holds(relation, it, operand))
        };
        let common: f64 = self.common.iter().filter(|(value, _)| matches(value)).map(|(_, fraction)| fraction).sum();
        let others = interpolated(relation, &extents, operand).max(1.0 / self.distinct.max(1.0));
        typical().map(|_| common + self.uncommon_fraction() * others)
    }
}

fn holds(relation: RangeRelation, own: Extent, operand: Extent) -> bool {
    match relation {
        RangeRelation::Overlaps => own.lower < operand.upper && operand.lower < own.upper || own.lower == operand.lower,
        RangeRelation::Adjacent => own.lower == operand.upper || own.upper == operand.lower,
        RangeRelation::Contains | RangeRelation::ContainsElement => {
            own.lower <= operand.lower && operand.upper <= own.upper
        }
        RangeRelation::ContainedBy => operand.lower <= own.lower && own.upper <= operand.upper,
        RangeRelation::Before => own.upper <= operand.lower,
        RangeRelation::After => own.lower >= operand.upper,
    }
}

fn interpolated(relation: RangeRelation, extents: &[Extent], operand: Extent) -> f64 {
    let (mut lowers, mut uppers): (Vec<u64>, Vec<u64>) = extents.iter().map(|it| (it.lower, it.upper)).unzip();
    lowers.sort_unstable();
    uppers.sort_unstable();
    let (begun, ended) = (|at: u64| fraction_below(&lowers, at), |at: u64| fraction_below(&uppers, at));
    let estimate = match relation {
        RangeRelation::Overlaps | RangeRelation::ContainsElement => begun(operand.upper) - ended(operand.lower),
        RangeRelation::Adjacent => 0.0,
        RangeRelation::Contains => begun(operand.lower) - ended(operand.upper),
        RangeRelation::ContainedBy => ended(operand.upper) - begun(operand.lower),
        RangeRelation::Before => ended(operand.lower),
        RangeRelation::After => 1.0 - begun(operand.upper),
    };
    // The estimate is too low for containment where lengths vary, so the matching bounds are counted too. One match is
    // discounted, because it may be chance.
    let matches = extents.iter().filter(|own| holds(relation, **own, operand)).count().saturating_sub(1);
    estimate.max(matches as f64 / extents.len().max(1) as f64)
}

fn fraction_below(bounds: &[u64], position: u64) -> f64 {
    match bounds.partition_point(|bound| *bound < position) {
        0 => 0.0,
        below if below == bounds.len() => 1.0,
        below => {
            let within = (position - bounds[below - 1]) as f64 / (bounds[below] - bounds[below - 1]) as f64;
            ((below - 1) as f64 + within) / (bounds.len() - 1) as f64
        }
    }
}
