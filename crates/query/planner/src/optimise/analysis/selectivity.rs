//! The fraction of the rows for which a condition holds.
//!
//! The first of these that applies gives the estimate:
//!
//! 1. A comparison of an analysed column or expression is looked up in its common values and its histogram.
//! 2. An operator of an inverted index is looked up in the frequencies of terms, and one of ranges in their bounds.
//! 3. A cheap condition on one column is evaluated on the values that the statistics keep.
//! 4. Any other condition gets a constant that depends on its shape.
//!
//! Conditions are assumed to be independent, except the two bounds of one column, the columns of one join key, and the
//! members of a statistics object.
//!
//! Values that ANALYZE has not seen may have come since, so a condition that selects them gets at least a *floor*.

mod evaluation;
mod groups;
mod joins;
mod ranges;
mod sources;

use std::borrow::Borrow;

use catalog::{ColumnId, IndexDescriptor};
use functions::inverted::{OperatorClass, Query, spatial};
use functions::{Expr, Quantifier};
use smallvec::SmallVec;
use types::range_keys::{self, RangeRelation};
use types::{Datum, EvalContext, FunctionId, operators};

pub use self::groups::of_dependent_columns;
pub use self::sources::Sources;
use super::indexes::TableScan;
use super::sargs::{conditions_of, is_scan_constant};
use crate::plan::expression::named_value;
use crate::plan::{KeyBound, KeyMatch, Scan, like_prefix};
use crate::statistics::ColumnStatistics;

/// The assumed size of a table without statistics, of a system view, and of a CTE in a plan without statistics.
const TABLE_ROWS: f64 = 10_000.0;
pub const VIRTUAL_ROWS: f64 = 500.0;
const CTE_ROWS: f64 = 1000.0;

/// The selectivities of conditions without statistics.
pub const EQUALITY: f64 = 0.005;
const RANGE: f64 = 1.0 / 3.0;
const OTHER: f64 = 0.25;
/// A search of a map usually wants a tiny part of it.
pub const NEARBY: f64 = 0.0005;

/// The fractions of an index within two bounds, beyond one bound, and with NULL. They are low enough for the index to be
/// chosen: a wrong choice of the index costs a small factor, a wrong choice against it the whole table.
const BETWEEN: f64 = 0.05;
const OPEN_RANGE: f64 = 0.15;
const NULLS: f64 = 0.1;

/// On an analysed column: two bounds whose values are not known, and a LIKE pattern without a prefix.
const UNKNOWN_BETWEEN: f64 = 0.005;
const PATTERN: f64 = 0.05;

/// The value assumed for a LIMIT, or for the length of an array, that is not known.
pub const UNKNOWN_COUNT: u64 = 10;

/// Of a longer list only so many values are looked up.
const LIST_VALUES_MAX: usize = 32;

/// A smaller fraction is a rounding error of zero.
const NO_ROWS: f64 = 1e-12;

/// See [`Estimator::cautious`].
const CAUTIOUS_FLOOR_FACTOR: f64 = 5.0;

/// Estimates with the statistics of one plan's tables.
#[derive(Clone, Copy)]
pub struct Estimator<'e> {
    pub sources: &'e Sources,
    /// Evaluates parameters and stable expressions. A parameter that is NULL counts as unknown.
    pub eval: &'e EvalContext<'e>,
    floor_factor: f64,
}

pub fn table_rows(scan: &Scan) -> f64 {
    match &scan.statistics {
        Some(statistics) => statistics.rows,
        None if scan.table.storage().is_some() => TABLE_ROWS,
        None => VIRTUAL_ROWS,
    }
}

/// The statistics of a column, if they describe its values.
pub fn column_statistics(scan: &Scan, column: ColumnId) -> Option<&ColumnStatistics> {
    scan.statistics.as_ref()?.column(scan.table.column(column)?).filter(|statistics| statistics.distinct > 0.0)
}

/// The statistics of a key part of an index, if they describe its values.
pub fn key_statistics<'s>(scan: &'s Scan, index: &IndexDescriptor, part: ColumnId) -> Option<&'s ColumnStatistics> {
    match part.expression_position() {
        None => column_statistics(scan, part).filter(|it| !(scan.is_protected && range_keys::is_range(it.ty))),
        Some(_) => unprotected_key_statistics(scan, index, part).filter(|statistics| statistics.distinct > 0.0),
    }
}

/// The statistics of a key part for a condition that is not leakproof.
pub(super) fn unprotected_key_statistics<'s>(
    scan: &'s Scan,
    index: &IndexDescriptor,
    part: ColumnId,
) -> Option<&'s ColumnStatistics> {
    let statistics = scan.statistics.as_ref().filter(|_| !scan.is_protected)?;
    match part.expression_position() {
        Some(position) => statistics.expression(index.expressions.get(position)?),
        None => statistics.column(scan.table.column(part)?),
    }
}

/// The bounds on one column, each as the fraction of the rows below it if that is known.
#[derive(Default)]
struct Interval {
    lower: Option<Option<f64>>,
    upper: Option<Option<f64>>,
}

impl Interval {
    fn add(&mut self, is_lower: bool, below: Option<f64>) {
        let (bound, tighter): (_, fn(f64, f64) -> f64) =
            if is_lower { (&mut self.lower, f64::max) } else { (&mut self.upper, f64::min) };
        *bound = Some([bound.flatten(), below].into_iter().flatten().reduce(tighter));
    }

    fn fraction(&self, column: &ColumnStatistics, floor: f64) -> f64 {
        let all = 1.0 - column.null_fraction;
        match (self.lower.unwrap_or(Some(0.0)), self.upper.unwrap_or(Some(all))) {
            // New values are mostly above the known ones.
            (Some(lower), Some(upper)) if upper + floor >= all || upper <= 0.0 => (upper - lower).max(floor),
            (Some(lower), Some(upper)) => (upper - lower).max(0.0),
            _ if self.lower.is_some() && self.upper.is_some() => UNKNOWN_BETWEEN,
            _ => OPEN_RANGE,
        }
    }
}

impl<'e> Estimator<'e> {
    pub fn new(sources: &'e Sources, eval: &'e EvalContext<'e>) -> Estimator<'e> {
        Estimator { sources, eval, floor_factor: 1.0 }
    }

    /// An estimator with a higher floor, for the entries that an index reads. An index whose range is known to be short then
    /// wins. For the rows of a result that floor would be a risk: a search below LIMIT would expect a match too early.
    pub fn cautious(self) -> Estimator<'e> {
        Estimator { floor_factor: CAUTIOUS_FLOOR_FACTOR, ..self }
    }

    fn floor(self, column: &ColumnStatistics) -> f64 {
        (column.floor * self.floor_factor).min(1.0)
    }

    pub fn has_statistics(self) -> bool {
        !self.sources.is_empty()
    }

    /// The value of an expression that reads no column, if it can be known now.
    pub fn value(self, expr: &Expr) -> Option<Datum> {
        let expr = named_value(expr).map_or(expr, |(_, value)| value);
        let mut is_unknown = |part: &Expr| match part {
            Expr::Param { index, .. } => self.eval.params.get(*index).is_none_or(Datum::is_null),
            _ => matches!(part, Expr::Routine { .. } | Expr::CheckDomain { .. }),
        };
        if !is_scan_constant(expr) || expr.any(&mut is_unknown) {
            return None;
        }
        expr.eval(&[], self.eval).ok().filter(|value| !value.is_null())
    }

    pub fn optional(self, condition: Option<&Expr>) -> f64 {
        condition.map_or(1.0, |condition| self.selectivity(condition))
    }

    pub fn selectivity(self, condition: &Expr) -> f64 {
        self.of_all([condition])
    }

    /// The selectivity of a conjunction.
    pub fn of_all<'c>(self, conditions: impl IntoIterator<Item = &'c Expr>) -> f64 {
        let conditions = conditions.into_iter().flat_map(conditions_of);
        if self.sources.has_groups { self.of_dependent(conditions.collect()) } else { self.of_independent(conditions) }
    }

    fn of_independent<'c>(self, conditions: impl IntoIterator<Item = &'c Expr>) -> f64 {
        let mut intervals: SmallVec<[(&ColumnStatistics, Interval); 2]> = SmallVec::new();
        let mut keys: SmallVec<[(&Expr, &Expr); 2]> = SmallVec::new();
        let mut others = 1.0;
        for condition in conditions {
            if let Some((column, is_lower, below)) = self.bound(condition) {
                let at = intervals.iter().position(|(known, _)| std::ptr::eq(*known, column)).unwrap_or_else(|| {
                    intervals.push((column, Interval::default()));
                    intervals.len() - 1
                });
                intervals[at].1.add(is_lower, below);
            } else if let Some(not_null) = self_equality_as_null_test(condition) {
                others *= self.of_term(&not_null);
            } else if let Some(key) = self.key(condition) {
                keys.push(key);
            } else {
                others *= self.of_term(condition);
            }
        }
        let of_intervals = intervals.iter().map(|(column, bounds)| bounds.fraction(column, self.floor(column)));
        others * self.of_keys(keys) * of_intervals.product::<f64>()
    }

    /// The sides of an equality between two expressions that both depend on the row.
    fn key(self, condition: &Expr) -> Option<(&Expr, &Expr)> {
        let Expr::Call { function, args, .. } = condition else { return None };
        let [left, right] = &args[..] else { return None };
        let is_key = self.has_statistics() && symbol(*function)? == "=" && !args.iter().any(is_scan_constant);
        is_key.then_some((left, right))
    }

    /// A comparison of an analysed column with a value, with the column on the left.
    fn comparison(self, condition: &Expr) -> Option<(&'e ColumnStatistics, &'static str, &Expr)> {
        let Expr::Call { function, args, .. } = condition else { return None };
        let [left, right] = &args[..] else { return None };
        let (column, function, value) = match self.sources.statistics(left) {
            Some(column) => (column, *function, right),
            None => (self.sources.statistics(right)?, operators::commutator(*function)?, left),
        };
        is_scan_constant(value).then_some((column, symbol(function)?, value))
    }

    /// The selectivities that `column = value` can have, for any value. `None` for another condition.
    pub fn possible_selectivities(self, condition: &Expr) -> Option<Vec<f64>> {
        let (column, "=", _) = self.comparison(condition)? else { return None };
        let uncommon = column.uncommon_fraction().max(self.floor(column)) / column.uncommon_values();
        Some(column.common.iter().map(|(_, fraction)| *fraction).chain([uncommon, column.average_fraction()]).collect())
    }

    fn bound(self, condition: &Expr) -> Option<(&'e ColumnStatistics, bool, Option<f64>)> {
        let (column, symbol, value) = self.comparison(condition)?;
        let is_lower = matches!(symbol, ">" | ">=");
        (is_lower || matches!(symbol, "<" | "<="))
            .then(|| (column, is_lower, self.below(column, value, matches!(symbol, ">" | "<="))))
    }

    fn below(self, column: &ColumnStatistics, bound: &Expr, inclusive: bool) -> Option<f64> {
        column.fraction_below(&self.value(bound)?, inclusive)
    }

    fn of_term(self, condition: &Expr) -> f64 {
        let fraction = match condition {
            Expr::And(_) => self.selectivity(condition),
            Expr::Or(list) => 1.0 - list.iter().map(|part| 1.0 - self.selectivity(part)).product::<f64>(),
            Expr::Not(arg) => 1.0 - self.selectivity(arg),
            _ if !self.has_statistics() => by_shape(condition),
            _ => {
                let known = self.by_statistics(condition).or_else(|| self.by_parts(condition));
                let known = known.or_else(|| self.by_evaluation(condition));
                known.map_or_else(|| by_shape(condition), |known| known.clamp(0.0, 1.0))
            }
        };
        if fraction > NO_ROWS {
            return fraction;
        }
        let columns = self.origins(condition).into_iter().filter_map(|origin| origin?.column());
        columns.map(|column| self.floor(column)).fold(fraction, f64::max)
    }

    fn by_statistics(self, condition: &Expr) -> Option<f64> {
        let negate = |column: &ColumnStatistics, negated: bool, fraction: f64| match negated {
            true => 1.0 - column.null_fraction - fraction,
            false => fraction,
        };
        Some(match condition {
            _ if let Some(column) = self.sources.statistics(condition) => {
                self.of_value(column, Some(&Datum::Bool(true)))
            }
            Expr::IsNull { arg, negated } => {
                let column = self.sources.of_expr(arg)?.column()?;
                if *negated { 1.0 - column.null_fraction } else { self.of_nulls(column) }
            }
            Expr::InList { left, list, negated, .. } => {
                let column = self.sources.statistics(left)?;
                negate(column, *negated, self.of_list(column, list))
            }
            Expr::AnyAll { left, array, operator, quantifier: Quantifier::Any } if symbol(*operator)? == "=" => {
                self.of_array(self.sources.statistics(left)?, array)
            }
            _ => match self.comparison(condition)? {
                (column, symbol @ ("=" | "<>"), value) => {
                    negate(column, symbol == "<>", self.of_value(column, self.value(value).as_ref()))
                }
                (column, symbol @ ("~~" | "!~~"), pattern) => {
                    let by_prefix = self.of_prefix(column, &KeyBound::Like(pattern.clone()));
                    let is_prefix =
                        matches!(self.value(pattern), Some(Datum::Text(it)) if *it == like_prefix(&it) + "%");
                    let evaluated = if is_prefix && by_prefix.is_some() { None } else { self.by_evaluation(condition) };
                    let matching = evaluated.map(|fraction| negate(column, symbol == "!~~", fraction));
                    negate(
                        column,
                        symbol == "!~~",
                        matching.into_iter().chain(by_prefix).reduce(f64::min).unwrap_or(PATTERN),
                    )
                }
                _ => return None,
            },
        })
    }

    /// An operator that looks into the values of a column: at their terms, or at their bounds.
    fn by_parts(self, condition: &Expr) -> Option<f64> {
        let (searched, function, operand, class) = match condition {
            Expr::Call { function, args, .. } => match &args[..] {
                [left, right] if is_scan_constant(left) => (right, operators::commutator(*function)?, left, None),
                [left, right] => (left, *function, right, None),
                _ => return None,
            },
            // The term of a scalar is that of an equal element.
            Expr::AnyAll { left, array, operator, quantifier: Quantifier::Any } => {
                (&**array, *operator, &**left, Some(OperatorClass::Scalar))
            }
            _ => return None,
        };
        let column = self.sources.unprotected(searched)?;
        if let Some(relation) = RangeRelation::of(function) {
            return column.range_fraction(relation, self.value(operand).as_ref());
        }
        // Trigrams only bound the fraction from above.
        let terms = column.terms.as_ref().filter(|terms| terms.class != OperatorClass::Trigram)?;
        let query =
            class.unwrap_or(terms.class).query(function, &self.value(operand)?, operand.ty(), self.eval).ok()?;
        if query != Query::All {
            return Some(terms.fraction(&query));
        }
        // Every value contains an operand that has no terms.
        matches!(symbol(function)?, "@>" | "?&")
            .then(|| self.by_evaluation(condition).unwrap_or(1.0 - column.null_fraction))
    }

    fn of_nulls(self, column: &ColumnStatistics) -> f64 {
        column.null_fraction.max(self.floor(column))
    }

    /// The fraction of the rows with one of these values. `None` stands for a value that is not known.
    fn of_values<V: Borrow<Datum>>(
        self,
        column: &ColumnStatistics,
        values: impl ExactSizeIterator<Item = Option<V>>,
    ) -> f64 {
        let (count, mut sum, mut floor) = (values.len(), 0.0, 0.0);
        for value in values.take(LIST_VALUES_MAX) {
            sum += match value.map(|value| column.common_fraction(value.borrow())) {
                None => column.average_fraction(),
                Some(Some(fraction)) => fraction,
                Some(None) => {
                    floor = self.floor(column) / column.uncommon_values();
                    column.uncommon_fraction() / column.uncommon_values()
                }
            };
        }
        f64::max(sum * count as f64 / count.clamp(1, LIST_VALUES_MAX) as f64, floor)
    }

    pub(super) fn of_value(self, column: &ColumnStatistics, value: Option<&Datum>) -> f64 {
        self.of_values(column, [value].into_iter())
    }

    fn of_list(self, column: &ColumnStatistics, list: &[Expr]) -> f64 {
        self.of_values(column, list.iter().map(|item| self.value(item)))
    }

    pub(super) fn of_array(self, column: &ColumnStatistics, array: &Expr) -> f64 {
        match self.value(array) {
            Some(Datum::Array(array)) => self.of_values(column, array.elements.iter().map(Some)),
            _ => column.average_fraction() * UNKNOWN_COUNT as f64,
        }
    }

    /// The fraction of the values that begin with the prefix that a bound fixes.
    fn of_prefix(self, column: &ColumnStatistics, bound: &KeyBound) -> Option<f64> {
        let Datum::Text(pattern) = self.value(bound.pattern()?)? else { return None };
        let prefix = Some(bound.prefix(&pattern)).filter(|prefix| !prefix.is_empty())?;
        let end = column.fraction_below(&Datum::text(format!("{prefix}{}", char::MAX)), true)?;
        let start = column.fraction_below(&Datum::text(prefix), false)?;
        let interval = Interval { lower: Some(Some(start)), upper: Some(Some(end)) };
        Some(interval.fraction(column, self.floor(column)).max(column.average_fraction()))
    }

    /// The fraction of a table that has the given values in one part of an index key.
    pub fn of_key_match(self, column: Option<&ColumnStatistics>, values: &KeyMatch) -> f64 {
        match (column, values) {
            (_, KeyMatch::Any) => 1.0,
            (None, KeyMatch::Null) => NULLS,
            (None, _) => EQUALITY * self.key_count(values, false),
            (Some(column), KeyMatch::Null) => self.of_nulls(column),
            (Some(column), KeyMatch::Value(value)) => self.of_value(column, self.value(value).as_ref()),
            (Some(column), KeyMatch::OneOf(list)) => self.of_list(column, list),
            (Some(column), KeyMatch::AnyOf(array)) => self.of_array(column, array),
        }
    }

    /// The number of values. The length of an array is looked at only for a column with statistics.
    pub fn key_count(self, values: &KeyMatch, is_analysed: bool) -> f64 {
        match values {
            KeyMatch::Value(_) | KeyMatch::Null | KeyMatch::Any => 1.0,
            KeyMatch::OneOf(list) => list.len() as f64,
            KeyMatch::AnyOf(array) => match is_analysed.then(|| self.value(array)) {
                Some(Some(Datum::Array(array))) => array.elements.len() as f64,
                _ => UNKNOWN_COUNT as f64,
            },
        }
    }

    /// The fraction of a table within the bounds on one part of an index key.
    pub fn of_key_bounds(self, column: Option<&ColumnStatistics>, bounds: &[KeyBound]) -> f64 {
        let mut interval = Interval::default();
        for bound in bounds {
            let below = |value, inclusive| self.below(column?, value, inclusive);
            match bound {
                KeyBound::Lower { value, inclusive } => interval.add(true, below(value, !inclusive)),
                KeyBound::Upper { value, inclusive } => interval.add(false, below(value, *inclusive)),
                KeyBound::Like(_) | KeyBound::Regex(_) | KeyBound::StartsWith(_) => {
                    return column.and_then(|it| self.of_prefix(it, bound)).unwrap_or(BETWEEN);
                }
                KeyBound::Supernets { with_subnets: true, .. } => return BETWEEN,
                KeyBound::Supernets { .. } => return column.map_or(EQUALITY, ColumnStatistics::average_fraction),
                KeyBound::Range { relation, value } => {
                    let known = column.and_then(|it| it.range_fraction(*relation, self.value(value).as_ref()));
                    return known.unwrap_or(EQUALITY);
                }
                KeyBound::NotNull => {}
            }
        }
        match (column, interval.lower, interval.upper) {
            (_, None, None) if bounds.is_empty() => 1.0,
            (Some(column), ..) => interval.fraction(column, self.floor(column)),
            (None, Some(_), Some(_)) => BETWEEN,
            (None, None, None) => 1.0,
            (None, ..) => OPEN_RANGE,
        }
    }

    /// The rows of a table that pass the filter of a scan whose index has not been chosen.
    pub fn filtered_rows(self, table: TableScan<'_>) -> f64 {
        match &table.scan.filter {
            Some(_) if table.is_single_row() => 1.0,
            filter => table_rows(table.scan) * self.optional(filter.as_ref()),
        }
    }
}

fn symbol(function: FunctionId) -> Option<&'static str> {
    operators::by_function(function).map(|operator| operator.name)
}

fn by_shape(condition: &Expr) -> f64 {
    let negate = |negated: bool, fraction: f64| if negated { 1.0 - fraction } else { fraction };
    match condition {
        Expr::Const { value, .. } => f64::from(matches!(value, Datum::Bool(true))),
        Expr::InList { list, negated, .. } => negate(*negated, (EQUALITY * list.len() as f64).min(0.5)),
        Expr::IsNull { negated, .. } => negate(*negated, 0.01),
        _ if spatial::is_search_of_map(condition) => NEARBY,
        Expr::Call { function, .. } => match symbol(*function) {
            Some("=" | "~=" | "@>" | "<@" | "&&" | "@@" | "@?" | "-|-" | "?" | "?|" | "?&") => EQUALITY,
            Some("<>") => 1.0 - EQUALITY,
            Some("<" | "<=" | ">" | ">=") => RANGE,
            _ => OTHER,
        },
        Expr::AnyAll { .. } => EQUALITY * 10.0,
        _ => 0.5,
    }
}

/// `a = a` as `a IS NOT NULL`. That is what remains of `a = coalesce($1, a)` for a NULL.
fn self_equality_as_null_test(condition: &Expr) -> Option<Expr> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let [left, right] = &args[..] else { return None };
    (left.same_as(right) && symbol(*function)? == "=")
        .then(|| Expr::IsNull { arg: Box::new(left.clone()), negated: true })
}
