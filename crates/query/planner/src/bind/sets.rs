//! Set-returning functions in the select list, in GROUP BY and in a single row of INSERT.

use std::collections::BTreeMap;

use functions::Expr;

use super::columns::ColumnIds;
use super::phase::{Applied, apply_subqueries, substitute_typed};
use super::placeholder::Placeholder;
use super::subquery::PendingSubquery;
use crate::plan::expression::{columns, map_columns};
use crate::plan::{Field, Node, Plan, SetCall, SetExpr};

/// The columns of each call.
type Outputs = BTreeMap<usize, Vec<Expr>>;

/// Adds the calls that `exprs` need to the plan, and replaces their placeholders. Calls at the same nesting depth share
/// a `ProjectSet`; calls in the arguments of others go into a lower one.
///
/// That node gives all columns new ids, so `exprs` must be all the expressions that read the result.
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
    let mut waiting: Vec<(usize, SetCall)> = layers.keys().map(|number| (*number, calls[*number].clone())).collect();
    for depth in 0..count {
        let mut layer: Vec<_> = waiting.extract_if(.., |(number, _)| layers[&*number] == depth).collect();
        for (_, call) in &mut layer {
            plan = apply_subqueries(plan, &mut call.args, subqueries, applied);
        }
        let (input_ids, outputs) = (plan.row_ids(), add_layer(&mut plan, layer, &applied.ids));
        let new_ids: BTreeMap<usize, usize> = input_ids.into_iter().zip(plan.ids.iter().copied()).collect();
        let mut new_id = |id: usize| new_ids.get(&id).copied().unwrap_or(id);
        applied.renumber(&mut new_id);
        let readers = waiting.iter_mut().flat_map(|(_, call)| &mut call.args);
        let readers = readers.chain(subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs));
        for expr in readers.chain(exprs.iter_mut().map(|expr| &mut **expr)) {
            map_columns(expr, &mut new_id);
            replace_placeholders(expr, &outputs);
        }
    }
    plan
}

/// Adds a `ProjectSet` that returns the columns of the plan, followed by those of the numbered calls.
fn add_layer(plan: &mut Plan, calls: Vec<(usize, SetCall)>, ids: &ColumnIds) -> Outputs {
    let mut fields: Vec<Field> = plan.outputs().iter().map(|column| column.field.clone()).collect();
    let mut exprs: Vec<SetExpr> = plan.row_exprs().into_iter().map(SetExpr::Scalar).collect();
    let mut positions = Vec::with_capacity(calls.len());
    for (number, call) in calls {
        positions.push((number, fields.len()..fields.len() + call.columns.len()));
        fields.extend(call.columns.iter().map(|ty| Field::unnamed(*ty)));
        exprs.push(SetExpr::Set(call));
    }
    *plan = ids.define(Node::ProjectSet { input: Box::new(plan.take()), exprs }, fields);
    let row = plan.row_exprs();
    positions.into_iter().map(|(number, range)| (number, row[range].to_vec())).collect()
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
        let mut fields = outputs.get(&number)?.clone();
        if fields.len() == 1 { fields.pop() } else { Some(Expr::Row { fields, ty }) }
    });
}
