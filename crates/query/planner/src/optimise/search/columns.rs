//! The price of a scan that the ranges run as a fragment, in columns, and whether it may replace the search of an index.

use catalog::SystemColumn;
use functions::Expr;
use types::{Datum, operators};

use super::access::Access;
use super::cost::Cost;
use super::dispatch::Search;
use crate::optimise::analysis::indexes::TableScan;
use crate::optimise::analysis::range_size::COLUMNAR_ROWS_MIN;
use crate::optimise::analysis::sargs::plain_column;
use crate::optimise::analysis::selectivity::Estimator;
use crate::plan::expression::is_row_free;
use crate::plan::write::Operation;
use crate::plan::{KeyRanges, Node, Plan};

/// Filtering one cached row in columns, plus a share of reading it into the cache, which later scans profit from.
pub const CACHED_ROW: f64 = 0.012;

/// The same against an index. The planner does not know whether the row is cached, so this is the geometric mean of the prices
/// of a cached row and of any other.
const COMPETING_ROW: f64 = 0.11;

/// From about so many entries on, the ranges reduce the rows of an index that is not covering, if they are wanted in no order.
/// Finding the rows remains, and is this share of the cost.
const FETCHED_ROWS_MIN: f64 = 500.0;
const FETCHED_SHARE: f64 = 0.9;

/// No more rows than this fit into the column cache.
const ROWS_MAX: f64 = 30_000_000.0;

/// The widest column, and the longest list of values, that are taken to be cheap.
const WIDTH_MAX: f64 = 64.0;
const LIST_MAX: usize = 32;

/// The cost of an access in columns, at `price` for each row. The first rows keep their price. `None` unless it is large enough,
/// and its entries have all columns.
pub fn cost_in_columns(table: TableScan<'_>, access: &Access, cost: Cost, price: f64) -> Option<Cost> {
    let discounted = access.entries.min(ROWS_MAX) - COLUMNAR_ROWS_MIN;
    let has_system_column = || table.scan.columns.iter().any(|column| SystemColumn::of(*column).is_some());
    (discounted > 0.0 && access.is_covering && !access.is_points && !has_system_column())
        .then(|| Cost { trips: cost.trips, ..cost.scaled(1.0 - discounted * (1.0 - price) / access.entries) })
}

impl Search<'_> {
    /// The cost at which an access competes for a consumer that reads all its rows.
    pub fn competing_cost(&self, table: TableScan<'_>, access: &Access, cost: Cost, is_ordered: bool) -> Cost {
        let is_fetched = !access.is_covering && matches!(access.ranges, KeyRanges::Some(_));
        if is_fetched && !is_ordered && access.entries >= FETCHED_ROWS_MIN && table.scan.statistics.is_some() {
            return Cost { trips: cost.trips, ..cost.scaled(FETCHED_SHARE) };
        }
        cost_in_columns(table, access, cost, COMPETING_ROW).filter(|_| self.columns_compete(table)).unwrap_or(cost)
    }

    /// Whether the scan is sure to run in columns, and to be cheap there. A wrong choice against an index costs the whole table.
    fn columns_compete(&self, table: TableScan<'_>) -> bool {
        let TableScan { scan, .. } = table;
        let is_narrow = |id| {
            let column = scan.table.column(id).filter(|column| !column.ty.has_parts())?;
            Some(scan.statistics.as_ref()?.column(column)?.width <= WIDTH_MAX)
        };
        scan.columns.iter().all(|id| is_narrow(*id) == Some(true))
            && table.conditions().iter().all(|condition| is_simple(condition, self.cx.estimator()))
            && !self.memo.nodes.iter().any(locks_rows)
    }
}

/// Whether an expression only compares columns with known values. With an unknown one the size of an index's range is a guess.
pub fn is_simple(expr: &Expr, estimator: Estimator<'_>) -> bool {
    let is_simple_node = match expr {
        _ if plain_column(expr).is_some() => return true,
        _ if is_row_free(expr) => {
            let is_long = |value: &Datum| matches!(value, Datum::Array(array) if array.elements.len() > LIST_MAX);
            return estimator.value(expr).is_some_and(|value| !is_long(&value));
        }
        Expr::Call { function, .. } | Expr::AnyAll { operator: function, .. } => operators::by_function(*function)
            .is_some_and(|operator| matches!(operator.name, "=" | "<>" | "<" | "<=" | ">" | ">=")),
        Expr::InList { list, .. } => list.len() <= LIST_MAX,
        Expr::And(_) | Expr::Or(_) | Expr::Not(_) | Expr::IsNull { .. } | Expr::IsBool { .. } => true,
        _ => false,
    };
    is_simple_node && expr.children().into_iter().all(|child| is_simple(child, estimator))
}

/// A scan that locks does not run in columns.
fn locks_rows(plan: &Plan) -> bool {
    match &plan.node {
        Node::Modify(modify) => !matches!(modify.operation, Operation::Insert(_) | Operation::Load),
        node => matches!(node, Node::LockRows { .. }),
    }
}
