//! Moves computed columns up to the nodes that read them, so that views and derived tables dissolve into one join tree.
//!
//! ```text
//! Aggregate sum(number)                       Aggregate sum(value::int)
//!   Join ┬ Project number = value::int          Join ┬ Scan entry
//!        │   Scan entry                  →           └ Scan field
//!        └ Scan field
//! ```
//!
//! A column is then computed only for the rows that the joins keep, and only in the branch of a CASE that reads it.
//! Three kinds of node move, and end in this order from the top: init plans, projections, and the subqueries of select
//! lists.
//!
//! A column of the nullable side of an outer join must be NULL in a row without a match. If it is not so by itself, it is
//! computed only where a *witness* is not NULL. That is a column of the same side that no matched row has as NULL.

use functions::Expr;
use sqlstate::SqlResult;
use types::Datum;

use super::substitution::{has_room, inline};
use crate::optimise::analysis::nulls::{match_test, only_if, propagates_nulls};
use crate::optimise::analysis::slots::fill_slots;
use crate::optimise::logical::{Column, ColumnSet, Definitions, PassContext, refers_to};
use crate::plan::expression::{conjunction, is_volatile};
use crate::plan::failure::can_fail;
use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan};

/// What a node does with the columns of one input.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The node's expressions read the columns, and the node does not return them.
    Consumed,
    Returned,
    /// The node returns the columns, or NULLs in their place.
    Nullable,
}

pub fn pull_up(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, pull_up)?;
    expose_single_rows(plan);
    // The nodes that have been taken out of the inputs, outermost first.
    let mut lifted = take_init_plans(plan);
    let roles = roles(&plan.node);
    for (index, role) in roles.iter().enumerate().rev() {
        lifted.extend(take_projection(plan, index, *role));
    }
    if matches!(plan.node, Node::Join(_) | Node::Filter { .. } | Node::Barrier { .. }) {
        for (index, role) in roles.iter().enumerate().rev() {
            lifted.extend(take_subqueries(plan, index, *role));
        }
    }
    remove_join_with_one_row(plan);
    for node in lifted.into_iter().rev() {
        put_above(plan, node);
        if matches!(plan.node, Node::Project { .. }) {
            take_projection(plan, 0, Role::Consumed);
        }
    }
    Ok(())
}

/// The role of each leading input out of which projections move.
fn roles(node: &Node) -> &'static [Role] {
    match node {
        Node::Project { .. } | Node::Aggregate { .. } => &[Role::Consumed],
        Node::Filter { .. } | Node::Barrier { .. } | Node::Window { .. } => &[Role::Returned],
        Node::Join(join) => match join.kind {
            JoinKind::Inner => &[Role::Returned, Role::Returned],
            JoinKind::Left => &[Role::Returned, Role::Nullable],
            JoinKind::Right => &[Role::Nullable, Role::Returned],
            JoinKind::Full => &[Role::Nullable, Role::Nullable],
            JoinKind::Semi | JoinKind::Anti => &[Role::Returned, Role::Consumed],
        },
        Node::Apply(apply) => match apply.kind {
            _ if node.is_volatile() => &[Role::Returned],
            ApplyKind::Lateral { left_join: false, .. } => &[Role::Returned, Role::Returned],
            ApplyKind::Lateral { left_join: true, .. } => &[Role::Returned, Role::Nullable],
            _ => &[Role::Returned],
        },
        _ => &[],
    }
}

/// Gives the side of a join that is one row of expressions the form of a projection, which can move.
fn expose_single_rows(plan: &mut Plan) {
    match &mut plan.node {
        Node::Join(Join { kind: JoinKind::Inner, left, right, .. }) => {
            project_single_row(left);
            project_single_row(right);
        }
        Node::Apply(Apply { inner, kind: ApplyKind::Lateral { left_join, condition: None }, .. }) => {
            project_single_row(inner);
            *left_join &= !matches!(&inner.node, Node::Project { input, .. } if is_one_row(input));
        }
        _ => {}
    }
}

fn project_single_row(plan: &mut Plan) {
    if let Node::Values { rows } = &mut plan.node
        && let [row] = &mut rows[..]
        && !row.is_empty()
    {
        let exprs = std::mem::take(row);
        plan.node = Node::Project { input: Box::new(Plan::one_row()), exprs };
    }
}

fn is_one_row(plan: &Plan) -> bool {
    matches!(&plan.node, Node::Values { rows } if matches!(&rows[..], [row] if row.is_empty()))
}

fn remove_join_with_one_row(plan: &mut Plan) {
    let (rows, condition) = match &mut plan.node {
        Node::Join(Join { kind: JoinKind::Inner | JoinKind::Semi, left, right, condition, .. })
        | Node::Apply(Apply {
            outer: left,
            inner: right,
            kind: ApplyKind::Lateral { left_join: false, condition },
            ..
        }) if is_one_row(right) => (left.take(), condition.take()),
        Node::Join(Join { kind: JoinKind::Inner, left, right, condition, .. }) if is_one_row(left) => {
            (right.take(), condition.take())
        }
        _ => return,
    };
    *plan = rows.filtered(condition);
}

fn take_init_plans(plan: &mut Plan) -> Vec<Plan> {
    let inputs = match &plan.node {
        Node::Limit { limit: Some(Expr::Const { value: Datum::Int8(0), .. }), .. } => 0,
        // An init plan inside a subquery may read the outer row.
        Node::Apply(_) | Node::Sort { .. } | Node::Limit { .. } | Node::Distinct { .. } => 1,
        node => roles(node).len(),
    };
    let mut taken = Vec::new();
    for index in 0..inputs {
        let input = input_of(plan, index);
        while matches!(&input.node, Node::InitPlan { value, .. } if value.is_repeatable()) {
            taken.push(take_top(input));
        }
    }
    taken
}

/// Dissolves the projection that is input number `index`. Returns the projection that restores the node's output, if the
/// output has changed.
fn take_projection(plan: &mut Plan, index: usize, role: Role) -> Option<Plan> {
    let projection = plan.node.input_list()[index];
    let Node::Project { input: source, exprs } = &projection.node else { return None };
    if exprs.iter().any(is_volatile) {
        return None;
    }
    let mut exprs = exprs.clone();
    if let (Node::Apply(apply), 1) = (&plan.node, index) {
        exprs.iter_mut().for_each(|expr| fill_slots(expr, &apply.bindings));
    }
    let definitions = Definitions::new(&projection.ids, &exprs);
    if plan.node.any_expr(|expr| !has_room(expr, &definitions)) || is_shielded(&plan.node, source, &definitions) {
        return None;
    }
    let above = match role {
        Role::Consumed => None,
        Role::Returned => Some(restoring(plan, &definitions)),
        Role::Nullable => {
            let nullable = null_without_match(&exprs, source, match_condition(&plan.node))?;
            Some(restoring(plan, &Definitions::new(&projection.ids, &nullable)))
        }
    };
    plan.node.exprs_mut(&mut |expr| inline(expr, &definitions));
    take_top(input_of(plan, index));
    above
}

/// Whether the condition of a join reads a column that could fail for rows which the joins in `source` remove. In one
/// join tree these might run later.
fn is_shielded(node: &Node, source: &Plan, definitions: &Definitions<'_>) -> bool {
    matches!(node, Node::Join(_))
        && node.any_expr(|condition| refers_to(condition, |id| definitions.get(id).is_some_and(can_fail)))
        && source.nodes().any(|node| matches!(node, Node::Join(_) | Node::Apply(_)))
}

/// A projection of the output of `plan`, whose input is still to be set.
fn restoring(plan: &Plan, definitions: &Definitions<'_>) -> Plan {
    let outputs = plan.outputs();
    let value = |column: &Column<'_>| definitions.get(column.id).cloned().unwrap_or_else(|| column.expr());
    let exprs = outputs.iter().map(value).collect();
    Plan::defining(Node::Project { input: Box::new(Plan::one_row()), exprs }, outputs)
}

/// The condition that each returned row of the nullable side meets.
fn match_condition(node: &Node) -> Option<&Expr> {
    match node {
        Node::Join(Join { kind: JoinKind::Left | JoinKind::Right, condition, .. })
        | Node::Apply(Apply { kind: ApplyKind::Lateral { condition, .. }, .. }) => condition.as_ref(),
        _ => None,
    }
}

/// The expressions over `side` in a form that is NULL for a null-extended row. `None` if that needs a witness and there
/// is none.
pub fn null_without_match(exprs: &[Expr], side: &Plan, condition: Option<&Expr>) -> Option<Vec<Expr>> {
    let (own, test) = (side.output_set(), std::cell::OnceCell::new());
    let nullable = |expr: &Expr| match propagates_nulls(expr, &|id| own.contains(id)) {
        true => Some(expr.clone()),
        false => Some(only_if(test.get_or_init(|| match_test(side, condition)).clone()?, expr.clone())),
    };
    exprs.iter().map(nullable).collect()
}

/// Takes the subqueries whose values the node does not read out of input number `index`.
fn take_subqueries(plan: &mut Plan, index: usize, role: Role) -> Vec<Plan> {
    let input = plan.node.input_list()[index];
    if role == Role::Consumed || !is_subquery_value(input) {
        return Vec::new();
    }
    let test = if role == Role::Nullable { match_test(input, match_condition(&plan.node)) } else { None };
    if role == Role::Nullable && test.is_none() {
        return Vec::new();
    }
    let mut read = ColumnSet::default();
    plan.node.column_refs(&mut |id| _ = read.insert(id));
    let mut taken = take_unread_subqueries(input_of(plan, index), read);
    for subquery in &mut taken {
        if let Node::Apply(apply) = &mut subquery.node {
            apply.guard = conjunction(test.clone().into_iter().chain(apply.guard.take()));
        }
    }
    taken
}

fn is_subquery_value(plan: &Plan) -> bool {
    matches!(&plan.node, Node::Apply(apply) if !matches!(apply.kind, ApplyKind::Lateral { .. }))
}

/// Takes out the subqueries at the top of a plan that the columns `read` do not depend on. Returns them outermost first.
pub fn take_unread_subqueries(mut plan: &mut Plan, mut read: ColumnSet) -> Vec<Plan> {
    let mut taken = Vec::new();
    while is_subquery_value(plan) {
        if !read.contains(plan.ids[0]) && !plan.node.is_volatile() && plan.node.input_list()[1].is_repeatable() {
            taken.push(take_top(plan));
        } else {
            plan.node.column_refs(&mut |id| _ = read.insert(id));
            plan = input_of(plan, 0);
        }
    }
    taken
}

/// Replaces the top node of a plan by the source of its rows, and returns that node.
pub fn take_top(plan: &mut Plan) -> Plan {
    let source = source_of(plan).take();
    std::mem::replace(plan, source)
}

/// The inverse of [`take_top`].
pub fn put_above(plan: &mut Plan, node: Plan) {
    let source = std::mem::replace(plan, node);
    *source_of(plan) = source;
}

fn source_of(plan: &mut Plan) -> &mut Plan {
    let index = usize::from(matches!(plan.node, Node::InitPlan { .. }));
    input_of(plan, index)
}

pub fn input_of(plan: &mut Plan, index: usize) -> &mut Plan {
    plan.node.inputs_mut().swap_remove(index)
}
