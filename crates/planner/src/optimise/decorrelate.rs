//! Subqueries that would run once per row become joins.
//!
//! ```text
//! WHERE EXISTS (…), x IN (…)        semi join
//! WHERE NOT EXISTS (…)              anti join
//! WHERE x NOT IN (…)                anti join, where neither side can be NULL
//! (SELECT sum(y) … WHERE k = o.k)   left join with the sums of all groups
//! (SELECT y … WHERE key = o.k)      left join, where the key is unique
//! LATERAL (…)                       join, where what it takes from the left are conditions
//! ```
//!
//! A join reads the subquery's tables for all outer rows at once, also the rows that no outer row asks for. So a
//! subquery stays as it is if it is volatile, if a scalar one could fail on such rows, or if an index finds its few rows
//! more cheaply.

use expr::{Aggregate, Datum, Expr, SqlType};

use super::nulls::{is_never_null, is_not_null};
use super::pull::{correlated_equality, fill_slots, has_slot, pull_conditions};
use super::push_filters::push_filters;
use super::{Planning, deeper, estimate, sargs, take};
use crate::plan::expression::{boolean, conjunction, conjuncts, constant, is_volatile, map_columns};
use crate::plan::failure::{aggregate_can_fail, can_fail};
use crate::plan::{Apply, ApplyKind, Field, JoinKind, Node, Plan};
use catalog::SqlResult;

/// For up to so many outer rows, a subquery that an index serves runs once for each.
const FEW_ROWS: f64 = 100.0;

pub fn decorrelate(plan: &mut Plan, planning: &mut Planning<'_>) -> SqlResult<()> {
    for input in plan.node.inputs_mut() {
        deeper(|| decorrelate(input, planning))?;
    }
    match &plan.node {
        Node::Filter { input, .. } if matches!(input.node, Node::Apply(_)) => filter_over_apply(plan),
        Node::Apply(Apply { kind: ApplyKind::Scalar, .. }) => scalar(plan),
        Node::Apply(Apply { kind: ApplyKind::Lateral { .. }, .. }) => lateral(plan),
        _ => return Ok(()),
    }
    planning.check_cancelled()
}

impl Apply {
    fn slots(&self) -> Vec<usize> {
        self.bindings.iter().map(|(slot, _)| *slot).collect()
    }

    /// Does running the subquery once give what running it for each outer row gives?
    fn may_run_once(&self) -> bool {
        let is_pure = || {
            !self.bindings.iter().any(|(_, expr)| is_volatile(expr))
                && !self.inner.has_effects()
                && !self.inner.any_expr(is_volatile)
        };
        self.guard.is_none() && (self.bindings.is_empty() || is_pure())
    }

    /// Only a single table can be the inner side of a lookup join. A larger subquery would be computed whole.
    fn is_cheaper_per_row(&self) -> bool {
        let mut inner = &*self.inner;
        while let Node::Project { input, .. } = &inner.node {
            inner = input;
        }
        !matches!(inner.node, Node::Scan(_) | Node::VirtualScan { .. })
            && !self.bindings.is_empty()
            && estimate::rows(&self.outer) <= FEW_ROWS
            && finds_by_index(inner, &self.slots())
    }
}

fn apply_of(plan: Plan) -> Apply {
    match plan.node {
        Node::Apply(apply) => apply,
        _ => unreachable!("the caller has looked"),
    }
}

/// What a subquery that is a condition asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Match,
    NoMatch,
}

/// `Filter (… AND exists AND …)` over the `Apply` that gives `exists`.
fn filter_over_apply(plan: &mut Plan) {
    let Node::Filter { input, condition } = &mut plan.node else { return };
    let Node::Apply(apply) = &mut input.node else { return };
    let is_join = match &apply.kind {
        // An uncorrelated EXISTS runs once as it is, and stops at its first row.
        ApplyKind::Exists => !apply.bindings.is_empty(),
        ApplyKind::Compare { left, all: false, .. } => !left.iter().any(is_volatile),
        _ => false,
    };
    if !is_join || !apply.may_run_once() || apply.is_cheaper_per_row() {
        return;
    }
    let verdict = apply.outer.fields.len();
    let mut rest = conjuncts(std::mem::replace(condition, boolean(true)));
    let wanted =
        rest.iter().enumerate().find_map(|(at, condition)| asks_for(condition, verdict).map(|wanted| (at, wanted)));
    let possible = wanted.filter(|(_, wanted)| *wanted == Wanted::Match || can_be_anti(apply));
    let Some((at, wanted)) = possible else {
        *condition = conjunction(rest).unwrap_or_else(|| boolean(true));
        return;
    };
    let Some(conditions) = join_conditions(apply) else {
        *condition = conjunction(rest).unwrap_or_else(|| boolean(true));
        return;
    };
    rest.remove(at);
    let apply = apply_of(take(input));
    let kind = if wanted == Wanted::Match { JoinKind::Semi } else { JoinKind::Anti };
    let join = Plan::join(kind, *apply.outer, *apply.inner, conjunction(conditions));
    // The verdict's column stays where it was, now that its value is known.
    let mut exprs = join.columns();
    exprs.push(boolean(wanted == Wanted::Match));
    let fields = std::mem::take(&mut plan.fields);
    let mut below = Plan::new(Node::Project { input: Box::new(join), exprs }, fields.clone());
    // The estimates of the joins above count on conditions being in their scans.
    push_filters(&mut below);
    *plan = match conjunction(rest) {
        None => below,
        Some(condition) => Plan::new(Node::Filter { input: Box::new(below), condition }, fields),
    };
}

fn asks_for(condition: &Expr, verdict: usize) -> Option<Wanted> {
    match condition {
        Expr::Column { index, .. } if *index == verdict => Some(Wanted::Match),
        Expr::IsBool { arg, value: Some(true), negated: false } => match **arg {
            Expr::Column { index, .. } if index == verdict => Some(Wanted::Match),
            _ => None,
        },
        Expr::Not(arg) => match **arg {
            Expr::Column { index, .. } if index == verdict => Some(Wanted::NoMatch),
            _ => None,
        },
        _ => None,
    }
}

/// NOT IN is true only if every comparison is false: with a NULL on either side it never is.
fn can_be_anti(apply: &Apply) -> bool {
    match &apply.kind {
        ApplyKind::Compare { left, .. } => {
            left.iter().all(|operand| is_never_null(operand, &apply.outer))
                && (0..left.len()).all(|column| is_not_null(&apply.inner, column))
        }
        _ => true,
    }
}

/// The conditions, over outer row ++ inner row, under which an inner row is a match.
fn join_conditions(apply: &mut Apply) -> Option<Vec<Expr>> {
    let outer = apply.outer.fields.len();
    if matches!(apply.kind, ApplyKind::Exists) {
        keep_existence(&mut apply.inner);
    }
    let slots = apply.slots();
    let mut conditions = pull_conditions(&mut apply.inner, &slots)?;
    for condition in &mut conditions {
        map_columns(condition, &mut |index| index + outer);
        fill_slots(condition, &apply.bindings);
    }
    if let ApplyKind::Compare { left, operators, .. } = &apply.kind {
        for (column, (operand, operator)) in left.iter().zip(operators).enumerate() {
            let right = Expr::Column { index: outer + column, ty: apply.inner.fields[column].ty };
            conditions.push(Expr::Call { function: *operator, args: vec![operand.clone(), right], ty: SqlType::BOOL });
        }
    }
    Some(conditions)
}

/// Whether there is a row does not depend on the select list, on the order, or on how often a row is there.
fn keep_existence(plan: &mut Plan) {
    loop {
        let input = match &mut plan.node {
            Node::Project { input, exprs } if !exprs.iter().any(is_volatile) => input,
            Node::Sort { input, .. } | Node::Distinct { input, .. } => input,
            Node::Limit { input, limit, offset: None, with_ties: None } if limit.as_ref().is_none_or(is_positive) => {
                input
            }
            _ => return,
        };
        let inner = take(input);
        *plan = inner;
    }
}

fn is_positive(expr: &Expr) -> bool {
    matches!(expr, Expr::Const { value: Datum::Int8(n), .. } if *n > 0)
        || matches!(expr, Expr::Const { value: Datum::Int4(n), .. } if *n > 0)
}

// Scalar subqueries.

/// `Apply` of a subquery that gives one value.
fn scalar(plan: &mut Plan) {
    let Node::Apply(apply) = &mut plan.node else { return };
    if apply.bindings.is_empty() || !apply.may_run_once() {
        return;
    }
    let slots = apply.slots();
    if let Some(joined) = grouped(apply, &slots).or_else(|| unique(apply, &slots)) {
        let fields = std::mem::take(&mut plan.fields);
        *plan = joined;
        plan.fields = fields;
    }
}

/// `Project? (Aggregate without keys (…))`: computed for all groups at once.
fn grouped(apply: &mut Apply, slots: &[usize]) -> Option<Plan> {
    let outer = apply.outer.fields.len();
    let (project, aggregate) = match &apply.inner.node {
        Node::Project { input, exprs } => match &input.node {
            Node::Aggregate { .. } => (Some(exprs.clone()), &**input),
            _ => return None,
        },
        Node::Aggregate { .. } => (None, &*apply.inner),
        _ => return None,
    };
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, .. } = &aggregate.node else { return None };
    let has_slots = |exprs: &[Expr]| exprs.iter().any(|expr| has_slot(expr, slots));
    let value = project.as_ref().and_then(|exprs| exprs.first());
    let aggregate_has_slots = aggregates.iter().any(|aggregate| {
        has_slots(&aggregate.args)
            || aggregate.filter.as_ref().is_some_and(|filter| has_slot(filter, slots))
            || aggregate.order_by.iter().any(|key| has_slot(&key.expr, slots))
    });
    if !keys.is_empty()
        || aggregate_has_slots
        || aggregates.iter().any(aggregate_can_fail)
        || aggregate.any_expr(can_fail)
        || value.is_some_and(|value| has_slot(value, slots))
        || finds_by_index(input, slots)
    {
        return None;
    }
    let mut input = (**input).clone();
    let conditions = pull_conditions(&mut input, slots)?;
    let pairs: Vec<(Expr, Expr, expr::FunctionId)> =
        conditions.iter().map(|condition| correlated_equality(condition, slots)).collect::<Option<_>>()?;
    if pairs.is_empty() {
        return None;
    }
    let aggregates: Vec<Aggregate> = aggregates.clone();
    let value = value.cloned();
    let keys: Vec<Expr> = pairs.iter().map(|(inner, ..)| inner.clone()).collect();
    let width = keys.len();
    let key_field =
        |expr: &Expr| Field { name: String::new(), ty: crate::plan::expression::type_of(expr), origin: None };
    let fields = keys.iter().map(key_field).chain(aggregate.fields.iter().cloned()).collect();
    let node = Node::Aggregate {
        input: Box::new(input),
        keys,
        grouping_sets: None,
        aggregates: aggregates.clone(),
        ordered: false,
    };
    let groups = Plan::new(node, fields);
    let mut on = Vec::with_capacity(width);
    for (at, (inner, mut outer_side, equals)) in pairs.into_iter().enumerate() {
        fill_slots(&mut outer_side, &apply.bindings);
        let key = Expr::Column { index: outer + at, ty: crate::plan::expression::type_of(&inner) };
        on.push(Expr::Call { function: equals, args: vec![key, outer_side], ty: SqlType::BOOL });
    }
    let mut exprs = apply.outer.columns();
    let join = Plan::join(JoinKind::Left, take(&mut apply.outer), groups, conjunction(on));
    // An outer row without a group has the aggregates of no rows: NULL, and 0 for counts.
    let of_group = |number: usize| {
        let column = Expr::Column { index: outer + width + number, ty: aggregates[number].ty };
        match is_count(&aggregates[number]) {
            true => Expr::Coalesce { args: vec![column, constant(Datum::Int8(0), SqlType::INT8)], ty: SqlType::INT8 },
            false => column,
        }
    };
    let columns: Vec<Expr> = (0..aggregates.len()).map(of_group).collect();
    let result = match value {
        Some(mut value) => {
            crate::plan::expression::substitute(&mut value, &columns);
            value
        }
        None => columns.into_iter().next()?,
    };
    exprs.push(result);
    Some(Plan::new(Node::Project { input: Box::new(join), exprs }, Vec::new()))
}

fn is_count(aggregate: &Aggregate) -> bool {
    expr::aggregates::by_kind(aggregate.function)
        .is_some_and(|entry| matches!(entry.function.name, "count" | "regr_count"))
}

/// Does a scan of the subquery find its rows by what it takes from the outer row?
fn finds_by_index(plan: &Plan, slots: &[usize]) -> bool {
    match &plan.node {
        Node::Scan(scan) => sargs::finds_by(scan, &|value| has_slot(value, slots)),
        Node::VirtualScan { .. } => true,
        node => node.inputs().into_iter().any(|input| finds_by_index(input, slots)),
    }
}

/// `Project? (Scan)` of at most one row, because its conditions give a unique key a value.
fn unique(apply: &mut Apply, slots: &[usize]) -> Option<Plan> {
    let outer = apply.outer.fields.len();
    let scan = match &apply.inner.node {
        Node::Project { input, exprs } if !exprs.iter().any(|expr| has_slot(expr, slots) || is_volatile(expr)) => {
            &input.node
        }
        node => node,
    };
    let Node::Scan(scan) = scan else { return None };
    if !sargs::is_single_row(scan) || apply.inner.any_expr(can_fail) {
        return None;
    }
    let mut conditions = pull_conditions(&mut apply.inner, slots)?;
    for condition in &mut conditions {
        map_columns(condition, &mut |index| index + outer);
        fill_slots(condition, &apply.bindings);
    }
    let mut exprs = apply.outer.columns();
    exprs.push(Expr::Column { index: outer, ty: apply.inner.fields[0].ty });
    let join = Plan::join(JoinKind::Left, take(&mut apply.outer), take(&mut apply.inner), conjunction(conditions));
    Some(Plan::new(Node::Project { input: Box::new(join), exprs }, Vec::new()))
}

// LATERAL.

fn lateral(plan: &mut Plan) {
    let Node::Apply(apply) = &mut plan.node else { return };
    if !apply.may_run_once() || apply.is_cheaper_per_row() {
        return;
    }
    let slots = apply.slots();
    let ApplyKind::Lateral { left_join, condition } = &mut apply.kind else { return };
    let outer = apply.outer.fields.len();
    let Some(mut conditions) = pull_conditions(&mut apply.inner, &slots) else { return };
    for condition in &mut conditions {
        map_columns(condition, &mut |index| index + outer);
        fill_slots(condition, &apply.bindings);
    }
    conditions.extend(condition.take().into_iter().flat_map(conjuncts));
    let kind = if *left_join { JoinKind::Left } else { JoinKind::Inner };
    let join = Plan::join(kind, take(&mut apply.outer), take(&mut apply.inner), conjunction(conditions));
    // Pulling the conditions up may have added columns.
    let fields = std::mem::take(&mut plan.fields);
    *plan = Plan { fields: fields.clone(), ..join.keep(fields.len()) };
}
