//! Chooses between a lookup join and a hash join, and the build side of the latter.
//!
//! If few outer rows meet a large table that has an index on the join keys, looking them up is cheaper than hashing the
//! table. Otherwise the smaller side of an inner join goes to the right, where the hash table is built.

use functions::Expr;
use keyspace::IndexId;
use sqlstate::SqlResult;

use super::access::best_cost;
use crate::optimise::analysis::cost::{BUILD_COST, PROBE_COST};
use crate::optimise::analysis::indexes::{Candidate, TableScan};
use crate::optimise::analysis::sides::key_condition;
use crate::optimise::analysis::slots::has_slot;
use crate::optimise::logical::PassContext;
use crate::optimise::rewrites::push_filters::push_filters;
use crate::plan::expression::{conjunction, conjuncts};
use crate::plan::index::covers;
use crate::plan::{Apply, ApplyKind, Join, JoinKey, JoinKind, KeyMatch, KeyRange, KeyRanges, Node, Plan};

/// A list of values counts as no longer than this: the table's size is a guess, and a long list is a sign of a large one.
const VALUES_COSTED_MAX: f64 = 100.0;

/// An outer join keeps the order of its rows unless it would have to hash more rows than this.
const SMALL_BUILD_ROWS: f64 = 10_000.0;

/// Lookups in a partitioned table are not batched, so they pay off only for this many outer rows.
const PARTITION_LOOKUPS_MAX: f64 = 100.0;

pub fn choose_join_methods(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if plan.nodes().any(|node| matches!(node, Node::Join(_))) { choose(plan, false, cx) } else { Ok(()) }
}

/// Also records the estimated rows of each node, for the joins above it.
fn choose(plan: &mut Plan, may_stop_early: bool, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let inputs_may_stop = match plan.node {
        Node::Limit { .. } => true,
        Node::Aggregate { .. } | Node::Sort { .. } => false,
        _ => may_stop_early,
    };
    cx.each_input(plan, |input, cx| choose(input, inputs_may_stop, cx))?;
    if let Node::Join(join) = &mut plan.node
        && !join.equal.is_empty()
    {
        match better_lookup(join, may_stop_early, cx) {
            Some(lookup) => *plan = lookup.into_plan(join),
            None => match partition_lookup(join, cx)? {
                Some(lookup) => *plan = lookup,
                None => build_on_smaller(join, cx.estimator().has_statistics()),
            },
        }
    }
    plan.rows = cx.estimator().rows_from_inputs(plan);
    Ok(())
}

/// An index, and the values of its leading key parts.
pub(super) struct Lookup {
    /// For one outer row.
    pub cost: f64,
    index: IndexId,
    values: Vec<KeyMatch>,
    /// The join keys that supply a value.
    keys: Vec<usize>,
    /// The conditions of the scan's filter that supply a value.
    consumed: Vec<usize>,
}

/// `None` if no lookup is cheaper than a hash join.
fn better_lookup(join: &Join, may_stop_early: bool, cx: &PassContext<'_>) -> Option<Lookup> {
    let Node::Scan(scan) = &join.right.node else { return None };
    if matches!(join.kind, JoinKind::Right | JoinKind::Full) {
        return None;
    }
    let lookup = cheapest_lookup(TableScan::of(&join.right)?, &join.equal, cx)?;
    let outer = if is_list(&join.left) { join.left.rows.min(VALUES_COSTED_MAX) } else { join.left.rows };
    let build = if scan.statistics.is_some() { join.right.rows.min(outer) * BUILD_COST } else { 0.0 };
    (outer * lookup.cost < best_cost(&join.right, may_stop_early, cx) + build + outer * PROBE_COST).then_some(lookup)
}

/// The cheapest way to find the rows of a table for given values of the join keys.
pub(super) fn cheapest_lookup(table: TableScan<'_>, keys: &[JoinKey], cx: &PassContext<'_>) -> Option<Lookup> {
    table.scan.table.storage()?;
    let lookups = table.ordered_candidates().filter_map(|candidate| Lookup::new(table, &candidate, keys, cx));
    lookups.min_by(|a, b| a.cost.total_cmp(&b.cost))
}

/// Joins a few outer rows with a partitioned table by scanning it for each of them, if indexes serve the join keys.
fn partition_lookup(join: &mut Join, cx: &mut PassContext<'_>) -> SqlResult<Option<Plan>> {
    let is_partitioned = matches!(&join.right.node, Node::Append(append) if append.partitioning.is_some());
    let is_candidate = is_partitioned
        && matches!(join.kind, JoinKind::Inner | JoinKind::Left)
        && join.left.rows <= PARTITION_LOOKUPS_MAX;
    if !is_candidate || !join.right.is_repeatable() {
        return Ok(None);
    }
    let bindings: Vec<(usize, Expr)> = join.equal.iter().map(|key| (cx.new_slot(), key.left.clone())).collect();
    let with_slot = |(key, (slot, _)): (&JoinKey, &(usize, Expr))| {
        key_condition(JoinKey { left: Expr::Param { index: *slot, ty: key.left.ty() }, ..key.clone() })
    };
    let mut inner = (*join.right).clone().filtered(join.equal.iter().zip(&bindings).map(with_slot));
    push_filters(&mut inner, cx)?;
    let slots: Vec<usize> = bindings.iter().map(|(slot, _)| *slot).collect();
    if !all_scans_find_by(&inner, &slots) {
        return Ok(None);
    }
    inner.rows = 1.0;
    let kind = ApplyKind::Lateral { left_join: join.kind == JoinKind::Left, condition: join.condition.take() };
    let (outer, inner) = (Box::new(join.left.take()), Box::new(inner));
    Ok(Some(Plan::passing(Node::Apply(Apply { outer, inner, bindings, kind, guard: None }))))
}

fn all_scans_find_by(plan: &Plan, slots: &[usize]) -> bool {
    match TableScan::of(plan) {
        Some(table) => table.finds_by(&|value| has_slot(value, slots)),
        None => plan.node.input_list().into_iter().all(|input| all_scans_find_by(input, slots)),
    }
}

/// Whether the rows come from the statement itself, by VALUES or by a function such as `unnest`.
fn is_list(plan: &Plan) -> bool {
    match &plan.node {
        Node::Values { .. } | Node::FunctionScan { .. } => true,
        Node::Project { input, .. } | Node::ProjectSet { input, .. } | Node::Distinct { input, .. } => is_list(input),
        _ => false,
    }
}

impl Lookup {
    /// Takes values from the outer sides of the join keys and from the scan's own conditions. `None` if no join key
    /// supplies one.
    fn new(table: TableScan<'_>, candidate: &Candidate<'_>, keys: &[JoinKey], cx: &PassContext<'_>) -> Option<Lookup> {
        let sargs = candidate.keys.sargs(table.conditions(), 0);
        let mut lookup =
            Lookup { cost: 0.0, index: candidate.index.id, values: Vec::new(), keys: Vec::new(), consumed: Vec::new() };
        for part in &candidate.index.columns {
            let supplies_part = |key: &JoinKey| candidate.keys.matched(&key.right, key.left.ty()) == Some(part.column);
            if let Some(number) = keys.iter().position(supplies_part) {
                lookup.keys.push(number);
                lookup.values.push(KeyMatch::Value(keys[number].left.clone()));
                continue;
            }
            let mut on_part = sargs.iter().filter(|sarg| sarg.column == part.column);
            let Some((condition, value)) = on_part.find_map(|sarg| Some((sarg.condition, sarg.value()?))) else {
                break;
            };
            lookup.consumed.push(condition);
            lookup.values.push(KeyMatch::Value(value.clone()));
        }
        if lookup.keys.is_empty() {
            return None;
        }
        let is_covering = covers(&table.scan.table, candidate.index, &table.scan.columns);
        Some(Lookup {
            cost: cx.estimator().lookup_cost(table.scan, candidate.index, &lookup.values, is_covering),
            ..lookup
        })
    }

    fn into_plan(self, join: &mut Join) -> Plan {
        let mut right = join.right.take();
        let Node::Scan(mut scan) = right.node else { unreachable!("the lookup was planned for a scan") };
        let other_keys = without(std::mem::take(&mut join.equal), &self.keys).map(key_condition);
        let condition = conjunction(join.condition.take().into_iter().chain(other_keys));
        scan.filter = conjunction(without(scan.filter.take().map_or(Vec::new(), conjuncts), &self.consumed));
        scan.index = self.index;
        scan.ranges = KeyRanges::Some(vec![KeyRange { equal: self.values, ..KeyRange::default() }]);
        right.node =
            Node::LookupJoin { input: Box::new(join.left.take()), kind: join.kind, scan: Box::new(scan), condition };
        right
    }
}

fn without<T>(items: Vec<T>, removed: &[usize]) -> impl Iterator<Item = T> {
    items.into_iter().enumerate().filter(|(number, _)| !removed.contains(number)).map(|(_, item)| item)
}

/// Without statistics only an inner join is turned around, and with them also an outer join if that gains much.
fn build_on_smaller(join: &mut Join, has_statistics: bool) {
    let (left, right) = (join.left.rows, join.right.rows);
    join.kind = match join.kind {
        _ if stops_early(&join.left) => return,
        JoinKind::Inner if left < right => JoinKind::Inner,
        JoinKind::Left if has_statistics && left * 2.0 < right && right > SMALL_BUILD_ROWS => JoinKind::Right,
        JoinKind::Right if has_statistics && left < right => JoinKind::Left,
        _ => return,
    };
    std::mem::swap(&mut join.left, &mut join.right);
    for key in &mut join.equal {
        std::mem::swap(&mut key.left, &mut key.right);
        key.equals = types::operators::commutator(key.equals).unwrap_or(key.equals);
    }
}

/// Whether the plan begins with a scan that was chosen for its order.
fn stops_early(plan: &Plan) -> bool {
    let mut spine = std::iter::successors(Some(plan), |plan| plan.node.input_list().first().copied());
    spine.any(|plan| matches!(&plan.node, Node::Scan(scan) if scan.rows_expected.is_some()))
}
