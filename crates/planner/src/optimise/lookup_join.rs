//! Joins whose inner rows are looked up by key, one outer row after the other.
//!
//! Where few outer rows meet a large table that has an index on the join's equalities, reading the whole table to
//! hash it would be a waste. Otherwise, the smaller side of an inner join goes to the right, where the hash table is
//! made.

use expr::Expr;

use keyspace::IndexId;

use super::access::best_cost;
use super::estimate::{self, EQUALITY, LOOKUP_COST};
use super::sargs::{self, Columns, Sarg, usable};
use super::{Planning, deeper, take};
use crate::plan::expression::{conjunction, conjuncts, map_columns};
use crate::plan::index::{covers, shards_with};
use crate::plan::{Join, JoinKey, JoinKind, KeyMatch, KeyRange, KeyRanges, Node, Plan, Scan};
use catalog::SqlResult;
use catalog::{IndexDescriptor, RelationKind};

/// The rows that are expected for one value of a join key that is not unique.
const FAN_OUT: f64 = 10.0;

/// A list of values counts as no longer than this: the table's size is a guess, and a long list is a sign of a large one.
const VALUES_COSTED_MAX: f64 = 100.0;

pub fn lookup_joins(plan: &mut Plan, planning: &mut Planning<'_>) -> SqlResult<()> {
    for input in plan.node.inputs_mut() {
        deeper(|| lookup_joins(input, planning))?;
    }
    if let Node::Join(join) = &plan.node
        && !join.equal.is_empty()
    {
        planning.check_cancelled()?;
        match plan_lookup(join) {
            Some(lookup) => make_lookup(plan, lookup),
            None => build_on_smaller(plan),
        }
    }
    Ok(())
}

/// An index, and which join keys give its leading columns their values.
struct Lookup {
    index: IndexId,
    keys: Vec<usize>,
    /// Conditions of the scan's filter that give a column its value.
    consumed: Vec<usize>,
    values: Vec<KeyMatch>,
}

fn plan_lookup(join: &Join) -> Option<Lookup> {
    if !matches!(join.kind, JoinKind::Inner | JoinKind::Left | JoinKind::Semi | JoinKind::Anti) {
        return None;
    }
    let Node::Scan(scan) = &join.right.node else { return None };
    if !matches!(scan.table.kind, RelationKind::Table { .. }) || !matches!(scan.ranges, KeyRanges::All) {
        return None;
    }
    let outer = estimate::rows(&join.left);
    let outer = if is_list(&join.left) { outer.min(VALUES_COSTED_MAX) } else { outer };
    let sargs = sargs::of_scan(scan);
    let candidates = usable(scan).filter_map(|index| {
        let lookup = lookup_by(scan, index, &join.equal, &sargs);
        if lookup.keys.is_empty() {
            return None;
        }
        let fixed = lookup.values.len();
        let is_unique = index.unique && fixed == index.columns.len();
        let matched = if is_unique { 1.0 } else { (FAN_OUT * EQUALITY.powi(fixed as i32 - 1)).max(1.0) };
        let fetch = if covers(&scan.table, index, &scan.columns) { 1.0 } else { 1.0 + LOOKUP_COST };
        let shards = f64::from(shards_with(index, fixed));
        Some((outer * (LOOKUP_COST * shards + matched * fetch), lookup))
    });
    let (cost, lookup) = candidates.min_by(|a, b| a.0.total_cmp(&b.0))?;
    let hashed = best_cost(scan) + outer * 0.5;
    (cost < hashed).then_some(lookup)
}

/// Do the rows come from the statement itself, by VALUES or by a function such as `unnest`?
fn is_list(plan: &Plan) -> bool {
    match &plan.node {
        Node::Values { .. } | Node::FunctionScan { .. } => true,
        Node::Project { input, .. } | Node::ProjectSet { input, .. } | Node::Distinct { input, .. } => is_list(input),
        _ => false,
    }
}

/// Values for the leading columns of an index, from the outer sides of the join's equalities and from the scan's own
/// conditions.
fn lookup_by(scan: &Scan, index: &IndexDescriptor, keys: &[JoinKey], sargs: &[Sarg]) -> Lookup {
    let mut lookup = Lookup { index: index.id, keys: Vec::new(), consumed: Vec::new(), values: Vec::new() };
    for part in &index.columns {
        let gives_column = |key: &JoinKey| Columns::of(scan).matched(&key.right, key.left.ty()) == Some(part.column);
        if let Some(number) = keys.iter().position(gives_column) {
            lookup.keys.push(number);
            lookup.values.push(KeyMatch::Value(keys[number].left.clone()));
            continue;
        }
        let mut on_column = sargs.iter().filter(|sarg| sarg.column == part.column);
        let Some((condition, value)) = on_column.find_map(|sarg| Some((sarg.condition, sarg.value()?))) else { break };
        lookup.consumed.push(condition);
        lookup.values.push(KeyMatch::Value(value.clone()));
    }
    lookup
}

fn make_lookup(plan: &mut Plan, lookup: Lookup) {
    let fields = std::mem::take(&mut plan.fields);
    let Node::Join(join) = take(plan).node else { unreachable!("the caller has looked") };
    let Join { kind, left, right, equal, condition } = join;
    let Node::Scan(mut scan) = right.node else { unreachable!("the look-up was planned for a scan") };
    let outer = left.fields.len();
    let mut conditions: Vec<Expr> = condition.into_iter().flat_map(conjuncts).collect();
    for (number, mut key) in equal.into_iter().enumerate() {
        if !lookup.keys.contains(&number) {
            map_columns(&mut key.right, &mut |column| column + outer);
            conditions.push(Expr::Call {
                function: key.equals,
                args: vec![key.left, key.right],
                ty: expr::SqlType::BOOL,
            });
        }
    }
    let ranges = KeyRanges::Some(vec![KeyRange { equal: lookup.values, ..KeyRange::default() }]);
    if !lookup.consumed.is_empty() {
        let filter = scan.filter.take().into_iter().flat_map(conjuncts).enumerate();
        scan.filter =
            conjunction(filter.filter(|(number, _)| !lookup.consumed.contains(number)).map(|(_, condition)| condition));
    }
    scan.index = lookup.index;
    scan.ranges = ranges;
    let node = Node::LookupJoin { input: left, kind, scan: Box::new(scan), condition: conjunction(conditions) };
    *plan = Plan::new(node, fields);
}

/// The hash table is made of the right side.
fn build_on_smaller(plan: &mut Plan) {
    let Node::Join(join) = &mut plan.node else { return };
    if join.kind != JoinKind::Inner || estimate::rows(&join.left) >= estimate::rows(&join.right) {
        return;
    }
    let (left, right) = (join.left.fields.len(), join.right.fields.len());
    std::mem::swap(&mut join.left, &mut join.right);
    for key in &mut join.equal {
        std::mem::swap(&mut key.left, &mut key.right);
        if let Some(mirrored) = expr::operators::commutator(key.equals) {
            key.equals = mirrored;
        }
    }
    let place = |column: usize| if column < left { column + right } else { column - left };
    join.condition.iter_mut().for_each(|condition| map_columns(condition, &mut |column| place(column)));
    let fields = std::mem::take(&mut plan.fields);
    let mut swapped = take(plan);
    swapped.fields = fields[left..].iter().chain(&fields[..left]).cloned().collect();
    let exprs = fields.iter().enumerate().map(|(at, field)| Expr::Column { index: place(at), ty: field.ty }).collect();
    *plan = Plan::new(Node::Project { input: Box::new(swapped), exprs }, fields);
}
