//! Chooses between a lookup join and a hash join, and the build side of the latter.
//!
//! If few outer rows meet a large table that has an index on the join keys, looking them up is cheaper than hashing the
//! table. Otherwise the smaller side of an inner join goes to the right, where the hash table is built.

use catalog::SqlResult;
use expr::Expr;
use keyspace::IndexId;

use super::access::best_cost;
use super::push_filters::push_filters;
use crate::optimise::analysis::estimate::{self, EQUALITY, LOOKUP_COST};
use crate::optimise::analysis::indexes::{Candidate, TableScan, is_unique};
use crate::optimise::analysis::sides::key_condition;
use crate::optimise::analysis::slots::has_slot;
use crate::optimise::logical::PassContext;
use crate::plan::expression::{conjunction, conjuncts};
use crate::plan::index::{covers, shards_with};
use crate::plan::{Apply, ApplyKind, Join, JoinKey, JoinKind, KeyMatch, KeyRange, KeyRanges, Node, Plan};

/// The rows that are expected for one value of a join key that is not unique.
const FAN_OUT: f64 = 10.0;

/// A list of values counts as no longer than this: the table's size is a guess, and a long list is a sign of a large one.
const VALUES_COSTED_MAX: f64 = 100.0;

/// Lookups in a partitioned table are not batched, so they pay off only for this many outer rows.
const PARTITION_LOOKUPS_MAX: f64 = 100.0;

pub fn choose_join_methods(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if plan.nodes().any(|node| matches!(node, Node::Join(_))) { choose(plan, cx) } else { Ok(()) }
}

/// Also records the estimated rows of each node, for the joins above it.
fn choose(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, choose)?;
    if let Node::Join(join) = &mut plan.node
        && !join.equal.is_empty()
    {
        match cheapest_lookup(join, cx) {
            Some(lookup) => *plan = lookup.into_plan(join),
            None => match partition_lookup(join, cx)? {
                Some(lookup) => *plan = lookup,
                None => build_on_smaller(join),
            },
        }
    }
    plan.rows = estimate::rows_from_inputs(plan);
    Ok(())
}

/// An index, and the values of its leading key parts.
struct Lookup {
    index: IndexId,
    values: Vec<KeyMatch>,
    /// The join keys that supply a value.
    keys: Vec<usize>,
    /// The conditions of the scan's filter that supply a value.
    consumed: Vec<usize>,
}

/// `None` if no lookup is cheaper than a hash join.
fn cheapest_lookup(join: &Join, cx: &PassContext<'_>) -> Option<Lookup> {
    let Node::Scan(scan) = &join.right.node else { return None };
    if matches!(join.kind, JoinKind::Right | JoinKind::Full) || scan.table.storage().is_none() {
        return None;
    }
    let table = TableScan::of(&join.right)?;
    let outer = if is_list(&join.left) { join.left.rows.min(VALUES_COSTED_MAX) } else { join.left.rows };
    let lookups = table.ordered_candidates().filter_map(|candidate| {
        let lookup = Lookup::new(table, &candidate, &join.equal)?;
        let (index, fixed) = (candidate.index, lookup.values.len());
        let is_point = is_unique(index) && fixed == index.columns.len();
        let matched = if is_point { 1.0 } else { (FAN_OUT * EQUALITY.powi(fixed as i32 - 1)).max(1.0) };
        let fetch = if covers(&scan.table, index, &scan.columns) { 1.0 } else { 1.0 + LOOKUP_COST };
        let shards = f64::from(shards_with(index, fixed));
        Some((outer * (LOOKUP_COST * shards + matched * fetch), lookup))
    });
    let (cost, lookup) = lookups.min_by(|a, b| a.0.total_cmp(&b.0))?;
    (cost < best_cost(&join.right, cx) + outer * 0.5).then_some(lookup)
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
    fn new(table: TableScan<'_>, candidate: &Candidate<'_>, keys: &[JoinKey]) -> Option<Lookup> {
        let sargs = candidate.keys.sargs(table.conditions(), 0);
        let mut lookup =
            Lookup { index: candidate.index.id, values: Vec::new(), keys: Vec::new(), consumed: Vec::new() };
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
        (!lookup.keys.is_empty()).then_some(lookup)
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

fn build_on_smaller(join: &mut Join) {
    if join.kind == JoinKind::Inner && join.left.rows < join.right.rows {
        std::mem::swap(&mut join.left, &mut join.right);
        for key in &mut join.equal {
            std::mem::swap(&mut key.left, &mut key.right);
            key.equals = expr::operators::commutator(key.equals).unwrap_or(key.equals);
        }
    }
}
