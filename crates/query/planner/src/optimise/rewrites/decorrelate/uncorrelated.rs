//! The form of a correlated subquery that runs once for all outer rows.
//!
//! ```text
//! (SELECT sum(y) … WHERE k = o.k)    left join with the sums of all groups
//! (SELECT y … WHERE key = o.k)       left join, if the key is unique
//! EXISTS (… WHERE k = o.k)           mark join: o.k IN (SELECT k …), which is hashed
//! ```
//!
//! It reads the subquery's tables whole, where the original may find a few rows in an index. The search compares the two.
//!
//! The uncorrelated form needs a correlation by equalities. A correlated IN below OR and `ARRAY(SELECT …)` do not have
//! it. Neither has an aggregate such as `string_agg` if an index finds its rows, because a group that no outer row asks
//! for might not fit into memory.

use functions::{Aggregate, Expr};
use sqlstate::SqlResult;
use types::{Datum, FunctionId, SqlType, operators};

use super::pull::{may_run_once, without_correlation};
use crate::optimise::analysis::nulls::only_if;
use crate::optimise::analysis::slots::{bound_by, fill_slots, has_slot};
use crate::optimise::analysis::uniqueness::{is_unique_on, matches_one_group};
use crate::optimise::logical::{Column, ColumnSet, Definitions, PassContext, column};
use crate::optimise::rewrites::pull_up::null_without_match;
use crate::plan::expression::{columns, conjunction, constant, is_row_free, is_volatile};
use crate::plan::failure::{can_fail, can_fail_by_row, equate_alike};
use crate::plan::{Apply, ApplyKind, Field, JoinKey, JoinKind, Node, Plan};

pub struct Uncorrelated {
    /// Refers to no slot of the original subquery.
    pub inner: Plan,
    pub link: Link,
    /// The subquery's value, over the outer row and the columns that the link adds to it.
    pub value: Expr,
}

/// How an outer row finds its part of [`Uncorrelated::inner`].
pub enum Link {
    /// A left join with these conditions, in which each outer row has at most one match.
    LeftJoin(Vec<Expr>),
    /// An `Apply` without bindings, which defines `column`.
    Mark { kind: ApplyKind, guard: Option<Expr>, column: usize },
}

impl Uncorrelated {
    /// A plan that returns the columns of `outer`, and the subquery's value as the column `result`.
    pub fn attach(self, outer: Plan, result: usize) -> Plan {
        let kept = outer.output_set();
        let linked = match self.link {
            Link::LeftJoin(conditions) => outer.joined(JoinKind::Left, self.inner, conditions),
            Link::Mark { kind, guard, column } => {
                let (outer, inner) = (Box::new(outer), Box::new(self.inner));
                let node = Node::Apply(Apply { outer, inner, bindings: Vec::new(), kind, guard });
                Plan::defining(node, [Column { id: column, field: &Field::unnamed(SqlType::BOOL) }])
            }
        };
        linked.forwarding(|id| kept.contains(id)).with_column(result, self.value)
    }
}

/// The form of a subquery that runs once, if there is one. It does not depend on `apply.outer`. The columns that it reads
/// are added to `cx.needed`.
pub fn uncorrelated_form(apply: &Apply, cx: &mut PassContext<'_>) -> SqlResult<Option<Uncorrelated>> {
    cx.check_cancelled()?;
    if apply.bindings.is_empty() || !may_run_once(apply, cx) || apply.guard.as_ref().is_some_and(is_volatile) {
        return Ok(None);
    }
    let form = match apply.kind {
        ApplyKind::Exists => mark_join(apply, cx),
        ApplyKind::Scalar => left_join(apply, cx),
        ApplyKind::Array | ApplyKind::Compare { .. } | ApplyKind::Lateral { .. } => None,
    };
    let Some(mut form) = form else { return Ok(None) };
    if let Some(guard) = &apply.guard {
        form.value = only_if(guard.clone(), form.value);
    }
    let mut need = |id: usize| _ = cx.needed.insert(id);
    columns(&form.value, &mut need);
    match &form.link {
        Link::LeftJoin(conditions) => conditions.iter().for_each(|condition| columns(condition, &mut need)),
        Link::Mark { .. } => form.inner.ids.iter().for_each(|id| need(*id)),
    }
    for node in form.inner.nodes().filter(|node| node.scan().is_none()) {
        node.column_refs(&mut need);
        if let Node::Append(append) = node {
            append.inputs.iter().flat_map(|input| &input.ids).for_each(|id| need(*id));
        }
    }
    Ok(Some(form))
}

/// A subquery's conditions on the outer row, with the outer columns in place of the slots.
struct Correlation {
    /// `left` is over the outer row and `right` over the inner one. There is at least one.
    keys: Vec<JoinKey>,
    /// The conditions that read no inner column.
    of_outer: Vec<Expr>,
}

impl Correlation {
    /// `None` if a condition on both rows is not an equality.
    fn of(conditions: Vec<Expr>, apply: &Apply) -> Option<Correlation> {
        let slots = bound_by(apply);
        let (mut of_outer, of_both): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(is_row_free);
        let mut keys: Vec<JoinKey> = of_both.iter().map(|term| correlated_key(term, &slots)).collect::<Option<_>>()?;
        for expr in keys.iter_mut().map(|key| &mut key.left).chain(&mut of_outer) {
            fill_slots(expr, &apply.bindings);
        }
        (!keys.is_empty()).then_some(Correlation { keys, of_outer })
    }
}

fn correlated_key(condition: &Expr, slots: &[usize]) -> Option<JoinKey> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let [a, b] = &args[..] else { return None };
    operators::conventional(*function).filter(|operator| operator.name == "=")?;
    let key = |outer: &Expr, inner: &Expr, equals: FunctionId| {
        let fits = is_row_free(outer) && !has_slot(inner, slots);
        fits.then(|| JoinKey { left: outer.clone(), right: inner.clone(), equals, is_sorted: false })
    };
    key(a, b, *function).or_else(|| key(b, a, operators::commutator(*function)?))
}

fn mark_join(apply: &Apply, cx: &mut PassContext<'_>) -> Option<Uncorrelated> {
    let (rows, conditions) = without_correlation(&apply.inner, &bound_by(apply), cx)?;
    let Correlation { keys, of_outer } = Correlation::of(conditions, apply)?;
    let hashes = |key: &JoinKey| {
        let (left, right) = (key.left.ty(), key.right.ty());
        JoinKey::hashes(key.equals) && equate_alike(left.collation, right.collation) && !right.is_row()
    };
    if !keys.iter().all(hashes) {
        return None;
    }
    // To tell false from unknown, IN compares a key that is partly NULL with every other key.
    let compound = if keys.len() > 1 { &keys[..] } else { &[] };
    let not_null = |expr: &Expr| Expr::IsNull { arg: Box::new(expr.clone()), negated: true };
    let is_complete = compound.iter().map(|key| not_null(&key.left));
    let guard = conjunction(apply.guard.iter().cloned().chain(of_outer.into_iter().map(is_true)).chain(is_complete));
    let mut inner = rows.filtered(compound.iter().map(|key| not_null(&key.right))).forwarding(|_| false);
    let (mut left, mut operators) = (Vec::new(), Vec::new());
    for key in keys {
        inner = inner.with_column(cx.new_column(), key.right);
        left.push(key.left);
        operators.push(key.equals);
    }
    let mark = cx.new_column();
    let link = Link::Mark { kind: ApplyKind::Compare { left, operators, all: false }, guard, column: mark };
    Some(Uncorrelated { inner, link, value: is_true(column(mark, SqlType::BOOL)) })
}

fn is_true(condition: Expr) -> Expr {
    Expr::IsBool { arg: Box::new(condition), value: Some(true), negated: false }
}

fn left_join(apply: &Apply, cx: &mut PassContext<'_>) -> Option<Uncorrelated> {
    let (rows, mut value) = match &apply.inner.node {
        Node::Project { input, exprs } => (&**input, exprs.first()?.clone()),
        _ => (&*apply.inner, apply.inner.outputs().first()?.expr()),
    };
    if rows.any_expr(can_fail_by_row) {
        return None;
    }
    fill_slots(&mut value, &apply.bindings);
    match &rows.node {
        Node::Aggregate { keys, grouping_sets: None, .. } if keys.is_empty() => grouped(apply, rows, value, cx),
        _ => unique(apply, rows, value, cx),
    }
}

/// The conditions of a left join. It computes `inner` and the keys even if the subquery would not have run for any row.
fn join_conditions(apply: &Apply, inner: &Plan, correlation: Correlation) -> Option<Vec<Expr>> {
    let Correlation { keys, of_outer } = correlation;
    let is_conditional = apply.guard.is_some() || !of_outer.is_empty();
    let equality =
        |key: JoinKey| Expr::Call { function: key.equals, args: vec![key.left, key.right], ty: SqlType::BOOL };
    let conditions: Vec<Expr> = keys.into_iter().map(equality).chain(of_outer).collect();
    let may_fail = is_conditional && (inner.can_fail() || conditions.iter().any(can_fail));
    (!may_fail).then_some(conditions)
}

/// An aggregate without GROUP BY is computed for all outer rows at once, grouped by the correlated columns.
fn grouped(apply: &Apply, aggregation: &Plan, mut value: Expr, cx: &mut PassContext<'_>) -> Option<Uncorrelated> {
    let Node::Aggregate { input, aggregates, .. } = &aggregation.node else { return None };
    let slots = bound_by(apply);
    if aggregation.node.can_fail() || aggregation.node.any_expr(|expr| has_slot(expr, &slots)) {
        return None;
    }
    let (input, conditions) = without_correlation(input, &slots, cx)?;
    let mut correlation = Correlation::of(conditions, apply)?;
    let (mut keys, mut key_columns) = (Vec::new(), Vec::new());
    for key in &mut correlation.keys {
        if !JoinKey::hashes(key.equals) && !matches_one_group(&key.right, &key.left) {
            return None;
        }
        let (id, ty) = (cx.new_column(), key.right.ty());
        key_columns.push((id, Field::unnamed(ty)));
        keys.push(std::mem::replace(&mut key.right, column(id, ty)));
    }
    let results: Vec<Expr> =
        aggregation.own_columns().zip(aggregates).map(|(own, call)| or_empty_group(own, call)).collect();
    Definitions::new(&aggregation.ids, &results).substitute(&mut value);
    let columns = key_columns.iter().map(|(id, field)| Column { id: *id, field }).chain(aggregation.own_columns());
    let (input, aggregates) = (Box::new(input), aggregates.clone());
    let inner =
        Plan::defining(Node::Aggregate { input, keys, grouping_sets: None, aggregates, ordered: false }, columns);
    let link = Link::LeftJoin(join_conditions(apply, &inner, correlation)?);
    Some(Uncorrelated { inner, link, value })
}

/// An outer row without a group gets the aggregate of no rows: 0 for a count, and NULL otherwise.
fn or_empty_group(result: Column<'_>, aggregate: &Aggregate) -> Expr {
    match types::aggregates::by_kind(aggregate.function).map(|entry| entry.function.name) {
        Some("count" | "regr_count") => {
            Expr::Coalesce { args: vec![result.expr(), constant(Datum::Int8(0), SqlType::INT8)], ty: SqlType::INT8 }
        }
        _ => result.expr(),
    }
}

/// A subquery that has at most one row needs no check of its cardinality. Its value is computed above the join.
fn unique(apply: &Apply, rows: &Plan, value: Expr, cx: &mut PassContext<'_>) -> Option<Uncorrelated> {
    if !is_unique_on(rows, &ColumnSet::default()) {
        return None;
    }
    let (inner, conditions) = without_correlation(rows, &bound_by(apply), cx)?;
    let conditions = join_conditions(apply, &inner, Correlation::of(conditions, apply)?)?;
    let value = null_without_match(&[value], &inner, conditions.first())?.pop()?;
    Some(Uncorrelated { inner, link: Link::LeftJoin(conditions), value })
}
