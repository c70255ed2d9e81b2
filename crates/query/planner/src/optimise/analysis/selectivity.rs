//! The fraction of the rows for which a condition holds.
//!
//! A condition on an analysed column is looked up in its statistics. Any other gets a constant that depends on its shape.
//! Conditions are assumed to be independent, except the two bounds of one column and the columns of one join key.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::ColumnId;
use functions::{Expr, Quantifier};
use smallvec::SmallVec;
use types::{Datum, EvalContext, FunctionId, TypeCategory, operators};

use super::indexes::{TableScan, is_key};
use super::sargs::{conditions_of, is_scan_constant, without_widening};
use super::set_functions::ROWS_IN_FROM;
use crate::plan::{KeyBound, KeyMatch, Node, Plan, Scan, deeper, like_prefix};
use crate::statistics::{ColumnStatistics, TableStatistics};

/// The assumed size of a table without statistics, of a system view, and of a CTE in a plan without statistics.
const TABLE_ROWS: f64 = 10_000.0;
pub const VIRTUAL_ROWS: f64 = 500.0;
const CTE_ROWS: f64 = 1000.0;

/// The selectivities of conditions without statistics.
pub const EQUALITY: f64 = 0.005;
const RANGE: f64 = 1.0 / 3.0;
const OTHER: f64 = 0.25;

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

/// Estimates with the statistics of one plan's tables.
#[derive(Clone, Copy)]
pub struct Estimator<'e> {
    pub sources: &'e Sources,
    /// Evaluates parameters and stable expressions. A parameter that is NULL counts as unknown.
    pub eval: &'e EvalContext<'e>,
}

/// Where the columns and the CTE rows of a plan come from. Empty if no table of the plan has statistics.
#[derive(Clone, Default)]
pub struct Sources {
    /// By column id.
    columns: Vec<Option<ColumnOrigin>>,
    ctes: BTreeMap<usize, CteSource>,
}

#[derive(Clone)]
struct CteSource {
    rows: f64,
    columns: Vec<Option<ColumnOrigin>>,
}

#[derive(Clone)]
struct ColumnOrigin {
    /// Identifies the scan.
    scan: usize,
    table_rows: f64,
    distinct: f64,
    statistics: Option<(Arc<TableStatistics>, usize)>,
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

impl Sources {
    pub fn of(plan: &Plan, eval: &EvalContext<'_>) -> Sources {
        let mut sources = Sources::default();
        if plan.nodes().any(|node| node.scan().is_some_and(|scan| scan.statistics.is_some())) {
            sources.add(plan, eval);
        }
        sources
    }

    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    pub fn cte_rows(&self, id: usize) -> f64 {
        self.ctes.get(&id).map_or(CTE_ROWS, |cte| cte.rows)
    }

    fn add(&mut self, plan: &Plan, eval: &EvalContext<'_>) {
        let ctes = if let Node::With { ctes, .. } = &plan.node { &ctes[..] } else { &[] };
        for (number, input) in plan.node.input_list().into_iter().enumerate() {
            deeper(|| self.add(input, eval));
            if let Some(cte) = ctes.get(number) {
                let rows = Estimator { sources: self, eval }.rows(input);
                let columns = input.outputs().iter().map(|column| self.of_expr(&column.expr()).cloned()).collect();
                self.ctes.insert(cte.id, CteSource { rows, columns });
            }
        }
        match &plan.node {
            Node::CteScan { id } => self.add_cte_scan(*id, &plan.ids),
            Node::Scan(scan) => self.add_scan(scan, &plan.ids),
            Node::Project { exprs, .. } | Node::Aggregate { keys: exprs, .. } => {
                plan.ids.iter().zip(exprs).for_each(|(id, expr)| self.define(*id, expr));
            }
            Node::Append(append) => self.add_append(&append.inputs, &plan.ids),
            Node::Values { rows } => self.add_unique(&plan.ids, rows.len() as f64),
            Node::VirtualScan { .. } => self.add_unique(&plan.ids, VIRTUAL_ROWS),
            Node::FunctionScan { calls, .. } => {
                let rows = Estimator { sources: self, eval }.rows_of_calls(calls, ROWS_IN_FROM);
                self.add_unique(&plan.ids, rows);
            }
            _ => {}
        }
    }

    /// The first reader of a CTE shares its column ids, which have their sources already.
    fn add_cte_scan(&mut self, cte: usize, ids: &[usize]) {
        let columns = self.ctes.get(&cte).map(|cte| cte.columns.clone()).unwrap_or_default();
        for (id, source) in ids.iter().zip(columns) {
            if let Some(source) = source.filter(|_| self.columns.get(*id).is_none_or(Option::is_none)) {
                self.set(*id, ColumnOrigin { scan: ids[0], ..source });
            }
        }
    }

    /// Columns about which nothing is known are taken for keys, as join columns often are.
    fn add_unique(&mut self, ids: &[usize], rows: f64) {
        let rows = rows.max(1.0);
        ids.iter().for_each(|id| {
            self.set(*id, ColumnOrigin { scan: ids[0], table_rows: rows, distinct: rows, statistics: None })
        });
    }

    /// A column with many values is assumed to have other ones in each input, and one with few the same in all.
    fn add_append(&mut self, inputs: &[Plan], ids: &[usize]) {
        let outputs: Vec<_> = inputs.iter().map(Plan::outputs).collect();
        for (position, id) in ids.iter().enumerate() {
            let mut all = ColumnOrigin { scan: ids[0], table_rows: 0.0, distinct: 0.0, statistics: None };
            for part in outputs.iter().filter_map(|columns| self.of_expr(&columns.get(position)?.expr())) {
                let has_many = part.distinct > part.table_rows / 10.0;
                all.distinct = if has_many { all.distinct + part.distinct } else { all.distinct.max(part.distinct) };
                all.table_rows += part.table_rows;
            }
            if all.distinct > 0.0 {
                self.set(*id, all);
            }
        }
    }

    fn add_scan(&mut self, scan: &Scan, ids: &[usize]) {
        let table_rows = table_rows(scan);
        for (column, id) in scan.columns.iter().zip(ids) {
            let known = column_statistics(scan, *column);
            let position = |table: Arc<TableStatistics>| {
                let position = table.column_position(scan.table.column(*column)?)?;
                Some((table, position))
            };
            let distinct = match known {
                _ if is_key(&scan.table, *column) => table_rows,
                Some(known) => known.distinct,
                None => table_rows.min(1.0 / EQUALITY),
            };
            let statistics = known.and(scan.statistics.clone()).and_then(position);
            self.set(*id, ColumnOrigin { scan: ids[0], table_rows, distinct, statistics });
        }
    }

    /// Records that a column is computed by `expr`.
    pub fn define(&mut self, id: usize, expr: &Expr) {
        if let Some(source) = self.of_expr(expr).cloned() {
            self.set(id, source);
        }
    }

    /// Records that a column has only one value, because a condition of its scan says so.
    pub fn fix(&mut self, id: usize) {
        if let Some(Some(source)) = self.columns.get_mut(id) {
            source.distinct = 1.0;
        }
    }

    fn set(&mut self, id: usize, source: ColumnOrigin) {
        self.columns.resize(self.columns.len().max(id + 1), None);
        self.columns[id] = Some(source);
    }

    /// Casts among numbers, among times and among strings are looked through. They seldom change the distribution.
    fn of_expr(&self, expr: &Expr) -> Option<&ColumnOrigin> {
        match without_widening(expr) {
            Expr::Column { index, .. } => self.columns.get(*index)?.as_ref(),
            Expr::Cast { arg, ty, .. } if arg.ty().category() == ty.category() && is_scalar(ty.category()) => {
                self.of_expr(arg)
            }
            _ => None,
        }
    }

    /// The number of different values of a column in its table.
    pub fn distinct(&self, expr: &Expr) -> Option<f64> {
        self.of_expr(expr).map(|source| source.distinct)
    }

    pub fn statistics(&self, expr: &Expr) -> Option<&ColumnStatistics> {
        let (table, position) = self.of_expr(expr)?.statistics.as_ref()?;
        Some(&table.columns[*position])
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

    fn fraction(&self, column: &ColumnStatistics) -> f64 {
        let all = 1.0 - column.null_fraction;
        match (self.lower.unwrap_or(Some(0.0)), self.upper.unwrap_or(Some(all))) {
            (Some(lower), Some(upper)) => (upper - lower).max(0.0),
            _ if self.lower.is_some() && self.upper.is_some() => UNKNOWN_BETWEEN,
            _ => OPEN_RANGE,
        }
    }
}

impl<'e> Estimator<'e> {
    pub fn has_statistics(self) -> bool {
        !self.sources.is_empty()
    }

    /// The value of an expression that reads no column, if it can be known now.
    pub fn value(self, expr: &Expr) -> Option<Datum> {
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
        let mut intervals: SmallVec<[(&ColumnStatistics, Interval); 2]> = SmallVec::new();
        let mut keys: SmallVec<[(&Expr, &Expr); 2]> = SmallVec::new();
        let mut others = 1.0;
        for condition in conditions.into_iter().flat_map(conditions_of) {
            if let Some((column, is_lower, below)) = self.bound(condition) {
                let at = intervals.iter().position(|(known, _)| std::ptr::eq(*known, column)).unwrap_or_else(|| {
                    intervals.push((column, Interval::default()));
                    intervals.len() - 1
                });
                intervals[at].1.add(is_lower, below);
            } else if let Some(key) = self.key(condition) {
                keys.push(key);
            } else {
                others *= self.of_term(condition);
            }
        }
        others * self.of_keys(keys) * intervals.iter().map(|(column, bounds)| bounds.fraction(column)).product::<f64>()
    }

    /// The selectivity of equalities between columns. Several between the same two tables are taken for a foreign key.
    pub fn of_keys<'c>(self, keys: impl IntoIterator<Item = (&'c Expr, &'c Expr)>) -> f64 {
        let mut pairs: SmallVec<[([usize; 2], f64); 2]> = SmallVec::new();
        let mut others = 1.0;
        for (left, right) in keys {
            let (a, b) = match (self.sources.of_expr(left), self.sources.of_expr(right)) {
                (Some(a), Some(b)) => (a, b),
                (a, b) => {
                    others *= a.or(b).map_or(EQUALITY, |known| 1.0 / known.distinct);
                    continue;
                }
            };
            let (scans, own) = ([a.scan.min(b.scan), a.scan.max(b.scan)], 1.0 / a.distinct.max(b.distinct));
            match pairs.iter_mut().find(|(known, _)| *known == scans) {
                Some((_, known)) => {
                    let of_foreign_key = 1.0 / a.table_rows.min(b.table_rows);
                    *known = (*known * own).max(of_foreign_key.min(known.min(own)));
                }
                None => pairs.push((scans, own)),
            }
        }
        others * pairs.iter().map(|(_, selectivity)| selectivity).product::<f64>()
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
        match condition {
            Expr::And(_) => self.selectivity(condition),
            Expr::Or(list) => 1.0 - list.iter().map(|part| 1.0 - self.selectivity(part)).product::<f64>(),
            Expr::Not(arg) => 1.0 - self.selectivity(arg),
            _ => self.by_statistics(condition).map_or_else(|| by_shape(condition), |known| known.clamp(0.0, 1.0)),
        }
    }

    fn by_statistics(self, condition: &Expr) -> Option<f64> {
        let negate = |column: &ColumnStatistics, negated: bool, fraction: f64| match negated {
            true => 1.0 - column.null_fraction - fraction,
            false => fraction,
        };
        Some(match condition {
            Expr::Column { .. } => self.sources.statistics(condition)?.equal_fraction(Some(&Datum::Bool(true))),
            Expr::IsNull { arg, negated } => {
                let nulls = self.sources.statistics(arg)?.null_fraction;
                if *negated { 1.0 - nulls } else { nulls }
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
                    negate(column, symbol == "<>", column.equal_fraction(self.value(value).as_ref()))
                }
                (column, symbol @ ("~~" | "!~~"), pattern) => {
                    negate(column, symbol == "!~~", self.of_prefix(column, pattern).unwrap_or(PATTERN))
                }
                _ => return None,
            },
        })
    }

    fn of_list(self, column: &ColumnStatistics, list: &[Expr]) -> f64 {
        extrapolated(list, |item| column.equal_fraction(self.value(item).as_ref()))
    }

    fn of_array(self, column: &ColumnStatistics, array: &Expr) -> f64 {
        match self.value(array) {
            Some(Datum::Array(array)) => extrapolated(&array.elements, |value| column.equal_fraction(Some(value))),
            _ => column.equal_fraction(None) * UNKNOWN_COUNT as f64,
        }
    }

    /// The fraction of the values that begin with the fixed prefix of a LIKE pattern.
    fn of_prefix(self, column: &ColumnStatistics, pattern: &Expr) -> Option<f64> {
        let Datum::Text(pattern) = self.value(pattern)? else { return None };
        let prefix = Some(like_prefix(&pattern)).filter(|prefix| !prefix.is_empty())?;
        let end = column.fraction_below(&Datum::text(format!("{prefix}{}", char::MAX)), true)?;
        Some((end - column.fraction_below(&Datum::text(prefix), false)?).max(column.equal_fraction(None)))
    }

    /// The fraction of a table that has the given values in one part of an index key.
    pub fn of_key_match(self, column: Option<&ColumnStatistics>, values: &KeyMatch) -> f64 {
        match (column, values) {
            (None, KeyMatch::Null) => NULLS,
            (None, _) => EQUALITY * self.key_count(values, false),
            (Some(column), KeyMatch::Null) => column.null_fraction,
            (Some(column), KeyMatch::Value(value)) => column.equal_fraction(self.value(value).as_ref()),
            (Some(column), KeyMatch::OneOf(list)) => self.of_list(column, list),
            (Some(column), KeyMatch::AnyOf(array)) => self.of_array(column, array),
        }
    }

    /// The number of values. The length of an array is looked at only for a column with statistics.
    pub fn key_count(self, values: &KeyMatch, is_analysed: bool) -> f64 {
        match values {
            KeyMatch::Value(_) | KeyMatch::Null => 1.0,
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
                KeyBound::Like(pattern) => return column.and_then(|it| self.of_prefix(it, pattern)).unwrap_or(BETWEEN),
                KeyBound::NotNull => {}
            }
        }
        match (column, interval.lower, interval.upper) {
            (_, None, None) if bounds.is_empty() => 1.0,
            (Some(column), ..) => interval.fraction(column),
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

fn is_scalar(category: TypeCategory) -> bool {
    matches!(category, TypeCategory::Numeric | TypeCategory::DateTime | TypeCategory::String)
}

fn extrapolated<T>(items: &[T], fraction: impl Fn(&T) -> f64) -> f64 {
    let first = &items[..items.len().min(LIST_VALUES_MAX)];
    first.iter().map(fraction).sum::<f64>() * items.len() as f64 / first.len().max(1) as f64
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
        Expr::Call { function, .. } => match symbol(*function) {
            Some("=" | "@>" | "<@" | "&&" | "@@" | "?" | "?|" | "?&") => EQUALITY,
            Some("<>") => 1.0 - EQUALITY,
            Some("<" | "<=" | ">" | ">=") => RANGE,
            _ => OTHER,
        },
        Expr::AnyAll { .. } => EQUALITY * 10.0,
        _ => 0.5,
    }
}
