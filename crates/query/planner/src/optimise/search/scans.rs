//! Paths of tables: the accesses that suit a goal, and the orders that they have.

use std::rc::Rc;

use functions::{Expr, SortKey};
use types::KeyFidelity;

use super::access::{Access, Accesses};
use super::columns::{CACHED_ROW, cost_in_columns};
use super::cost::{Cost, SEEK};
use super::dispatch::Search;
use super::goal::Goal;
use super::memo::GroupId;
use super::path::{Path, Paths, Step};
use crate::optimise::analysis::implication::implies;
use crate::optimise::analysis::indexes::{TableScan, is_unique};
use crate::optimise::analysis::sargs::{is_scan_constant, without_widening};
use crate::plan::expression::is_volatile;
use crate::plan::index::key_columns;
use crate::plan::{KeyMatch, KeyRanges, Node};

/// Added for reading a whole index in no particular order under `enable_seqscan = off`.
const AVOIDED_COST: f64 = 1e10;

impl<'m> Search<'m> {
    /// `own` are the accesses under the table's own conditions.
    pub fn scan_paths(&self, group: GroupId, own: &Accesses, goal: &Goal) -> Paths<'m> {
        let table = TableScan::of(&self.memo.nodes[group]).expect("the group is a table");
        let parameterised = (!goal.conditions.is_empty()).then(|| own.narrowed(table, &goal.conditions, self.cx));
        let (accesses, mut paths) = (parameterised.as_ref().unwrap_or(own), self.no_paths(goal));
        let nearest = goal.order.first().and_then(|key| Access::nearest(table, key, self.cx));
        let nearest =
            nearest.filter(|it| !it.ranges.is_approximate() || self.may_approximate(table, goal)).map(Rc::new);
        let reads_all = !goal.may_stop && goal.conditions.is_empty();
        for access in
            accesses.list.iter().chain(&nearest).filter(|access| goal.is_ordered() || !access.is_only_for_order)
        {
            let order = provided_order(table, access, &goal.order);
            let (reverse, cost) = (order.map(|(_, reverse)| reverse), self.scan_cost(table, access, goal));
            let cost = if reads_all { self.competing_cost(table, access, cost, goal.is_ordered()) } else { cost };
            paths.offer_with(cost, order.map_or(0, |(sorted, _)| sorted), || {
                let step = Step::Scan { group, access: access.clone(), reverse, conditions: goal.conditions.clone() };
                Path::new(step, [], accesses.rows, cost)
            });
        }
        // Only a winner gets the price of cached rows.
        if reads_all {
            let discounted: Vec<Path> = paths.iter().filter_map(|path| self.cached(table, path, goal)).collect();
            discounted.into_iter().for_each(|path| paths.offer(path));
        }
        paths
    }

    /// The path at its price as a fragment over cached columns, if it is large enough for that.
    fn cached(&self, table: TableScan<'_>, path: &Path, goal: &Goal) -> Option<Path> {
        let Step::Scan { access, .. } = &path.step else { return None };
        let cost = cost_in_columns(table, access, self.scan_cost(table, access, goal), CACHED_ROW)?;
        Some(Path { cost, filtered_cost: Some(cost.total), ..path.clone() })
    }

    /// A vector index can miss rows, which only a query with a LIMIT accepts. It also evaluates the filter twice.
    fn may_approximate(&self, table: TableScan<'_>, goal: &Goal) -> bool {
        goal.may_stop
            && !self.cx.hints.avoids_vector_indexes
            && !table.conditions().iter().any(is_volatile)
            && self.memo.nodes.iter().any(|plan| matches!(plan.node, Node::Limit { limit: Some(_), .. }))
    }

    fn scan_cost(&self, table: TableScan<'_>, access: &Access, goal: &Goal) -> Cost {
        if !matches!(access.ranges, KeyRanges::All) {
            let is_surcharged = access.surcharge > 0.0 && !goal.may_stop && goal.conditions.is_empty();
            return if is_surcharged { access.cost.streaming(access.surcharge) } else { access.cost };
        }
        if !goal.is_ordered() {
            let avoided = if self.cx.hints.avoids_seq_scans { AVOIDED_COST } else { 0.0 };
            // Under a join's conditions the whole scan counts as start-up cost: finding a match must not rely on a
            // small table or on common matches.
            let first = if goal.conditions.is_empty() { 0.0 } else { 1.0 };
            return access.cost.streaming(access.surcharge).delayed(first).upfront(avoided);
        }
        // In order, a sharded index is read in all its shards at once.
        let shards = table.scan.table.index(access.index).and_then(|index| index.shard_count()).unwrap_or(1);
        // The first rows of an index cost the same however much the table has grown.
        let surcharge = if goal.may_stop && goal.conditions.is_empty() { 0.0 } else { access.surcharge };
        access.cost.upfront(f64::from(shards - 1) * SEEK).streaming(surcharge)
    }
}

/// The number of leading keys of `order` that an access provides, and whether it reads the index backwards for that.
fn provided_order(table: TableScan<'_>, access: &Access, order: &[SortKey]) -> Option<(usize, bool)> {
    match &access.ranges {
        _ if order.is_empty() => return None,
        KeyRanges::Some(ranges)
            if access.is_points
                && ranges.len() == 1
                && ranges[0].equal.iter().all(|part| matches!(part, KeyMatch::Value(_))) =>
        {
            return Some((order.len(), false));
        }
        KeyRanges::All | KeyRanges::Some(_) => {}
        KeyRanges::Nearest(_) => return Some((1, false)),
        KeyRanges::Union(_) | KeyRanges::Intersection(_) | KeyRanges::Inverted(_) | KeyRanges::Ctids(_) => return None,
    }
    let index = table.scan.table.index(access.index)?;
    let keys = Some(table.keys_of(index)).filter(|keys| keys.is_searchable(&index.columns))?;
    let mut parts = key_columns(&table.scan.table, index);
    if is_unique(index) && index.columns.iter().all(|part| keys.is_declared_not_null(part.column)) {
        parts.truncate(index.columns.len());
    }
    let mut parts = parts.into_iter().filter(|part| !access.fixed.contains(&part.column));
    let (mut reverse, mut sorted) = (None, 0);
    for key in order {
        let column = keys.key_part(&key.expr);
        if !is_scan_constant(&key.expr) && !column.is_some_and(|column| access.fixed.contains(&column)) {
            // The key parts identify a row, so nothing is left to order after them.
            let Some(part) = parts.next() else { return Some((order.len(), reverse.unwrap_or(false))) };
            let is_reversed = part.descending != key.descending;
            let is_never_null = || {
                let not_null = Expr::IsNull { arg: Box::new(without_widening(&key.expr).clone()), negated: true };
                keys.is_declared_not_null(part.column) || implies(table.conditions(), &not_null)
            };
            let agrees = column == Some(part.column)
                && keys.preserves(part.column, KeyFidelity::Order)
                && ((part.nulls_first != key.nulls_first) == is_reversed || is_never_null())
                && *reverse.get_or_insert(is_reversed) == is_reversed;
            if !agrees {
                // Leading keys that are all constant would make one run of all rows.
                return reverse.map(|reverse| (sorted, reverse));
            }
        }
        sorted += 1;
    }
    Some((sorted, reverse.unwrap_or(false)))
}
