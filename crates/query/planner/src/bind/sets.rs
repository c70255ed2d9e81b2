//! Set-returning functions in the select list, in GROUP BY and in a single row of INSERT.

use std::collections::BTreeMap;

use functions::Expr;
use types::SqlType;

use super::placeholder::Placeholder;
use super::stage::{Applied, apply_subqueries, substitute_typed};
use super::subquery::PendingSubquery;
use crate::plan::expression::columns;
use crate::plan::{Field, Node, Plan, SetCall, SetExpr};

/// For each call: the position of its first column, and the types of its columns.
type Outputs = BTreeMap<usize, (usize, Vec<SqlType>)>;

/// Adds the calls that `exprs` need to the plan, and replaces their placeholders. Calls at the same nesting depth share
/// a `ProjectSet`; calls in the arguments of others go into a lower one.
pub(super) fn project_sets(
    mut plan: Plan,
    mut exprs: Vec<&mut Expr>,
    calls: &[SetCall],
    subqueries: &mut [PendingSubquery],
    applied: &mut Applied,
) -> Plan {
    if calls.is_empty() {
        return plan;
    }
    let mut layers = BTreeMap::new();
    let count = exprs.iter().map(|expr| count_layers(expr, calls, subqueries, &mut layers)).max().unwrap_or(0);
    let mut outputs = Outputs::new();
    for layer in 0..count {
        let numbers = layers.iter().filter(|(_, its_layer)| **its_layer == layer).map(|(number, _)| *number);
        let mut layer: Vec<(usize, SetCall)> = numbers.map(|number| (number, calls[number].clone())).collect();
        for (_, call) in &mut layer {
            call.args.iter_mut().for_each(|arg| replace_placeholders(arg, &outputs));
            plan = apply_subqueries(plan, &mut call.args, subqueries, applied);
        }
        let mut fields = plan.fields.clone();
        let mut entries: Vec<SetExpr> = plan.columns().into_iter().map(SetExpr::Scalar).collect();
        for (number, call) in layer {
            outputs.insert(number, (fields.len(), call.columns.clone()));
            fields.extend(call.columns.iter().map(|ty| Field { name: "?column?".to_owned(), ty: *ty, origin: None }));
            entries.push(SetExpr::Set(call));
        }
        plan = Plan::new(Node::ProjectSet { input: Box::new(plan), exprs: entries }, fields);
        subqueries
            .iter_mut()
            .flat_map(PendingSubquery::outer_exprs)
            .for_each(|expr| replace_placeholders(expr, &outputs));
    }
    exprs.iter_mut().for_each(|expr| replace_placeholders(expr, &outputs));
    plan
}

/// Whether the expression needs a set-returning call.
pub(super) fn needs_sets(expr: &Expr, calls: &[SetCall], subqueries: &[PendingSubquery]) -> bool {
    count_layers(expr, calls, subqueries, &mut BTreeMap::new()) > 0
}

/// The number of `ProjectSet` layers that the expression needs. Records the layer of each call, counted from the
/// bottom.
fn count_layers(
    expr: &Expr,
    calls: &[SetCall],
    subqueries: &[PendingSubquery],
    layers: &mut BTreeMap<usize, usize>,
) -> usize {
    let mut count = 0;
    columns(expr, &mut |index| {
        let mut below = |args: &[Expr]| args.iter().map(|arg| count_layers(arg, calls, subqueries, layers)).max();
        match Placeholder::of(index) {
            Some(Placeholder::Subquery(number)) => count = count.max(below(subqueries[number].operands()).unwrap_or(0)),
            Some(Placeholder::Set(number)) => {
                let layer = below(&calls[number].args).unwrap_or(0);
                layers.insert(number, layer);
                count = count.max(layer + 1);
            }
            _ => {}
        }
    });
    count
}

fn replace_placeholders(expr: &mut Expr, outputs: &Outputs) {
    substitute_typed(expr, &mut |index, ty| {
        let Some(Placeholder::Set(number)) = Placeholder::of(index) else { return None };
        let (first, types) = outputs.get(&number)?;
        let mut fields = types.iter().enumerate().map(|(offset, ty)| Expr::Column { index: first + offset, ty: *ty });
        if types.len() == 1 { fields.next() } else { Some(Expr::Row { fields: fields.collect(), ty }) }
    });
}
