//! Checks the invariants of a logical plan. Debug builds do so after each pass.

use functions::Expr;
use sqlstate::{SqlError, SqlResult};

use super::{ColumnSet, InputUse, PassContext, refers_to};
use crate::plan::{ApplyKind, Node, Plan, SetExpr};

/// Fails with an internal error that names `pass` if the plan is malformed.
pub fn validate(plan: &Plan, pass: &str, cx: &mut PassContext<'_>) -> SqlResult<()> {
    outputs(plan, pass, cx).map(drop)
}

fn outputs(plan: &Plan, pass: &str, cx: &mut PassContext<'_>) -> SqlResult<ColumnSet> {
    let require = |holds: bool, violation: &str| match holds {
        true => Ok(()),
        false => {
            Err(SqlError::new(sqlstate::INTERNAL_ERROR, format!("invalid plan after pass \"{pass}\": {violation}")))
        }
    };
    let node = &plan.node;
    let (mut output, mut visible, mut inputs) = (ColumnSet::default(), ColumnSet::default(), Vec::new());
    for (index, input) in node.input_list().into_iter().enumerate() {
        let columns = cx.step(|cx| outputs(input, pass, cx))?;
        match node.input_use(index) {
            InputUse::ByPosition => {
                let width = expected_input_width(plan, index);
                require(width.is_none_or(|width| width == input.outputs().len()), "an input has the wrong width")?;
            }
            usage => {
                require(visible.insert_all(&columns), "two inputs have a column in common")?;
                if usage == InputUse::PassedThrough {
                    output.insert_all(&columns);
                }
            }
        }
        inputs.push(columns);
    }
    let own_width = plan.ids.len();
    let is_complete = own_width == plan.fields.len() && expected_own_width(node).is_none_or(|width| width == own_width);
    require(is_complete, "a node defines the wrong number of columns")?;
    if node.scan().is_some() || matches!(node, Node::VirtualScan { .. } | Node::Append(_)) {
        visible.extend(plan.ids.iter().copied());
    }
    let mut is_closed = true;
    node.column_refs(&mut |id| is_closed &= visible.contains(id));
    require(is_closed, "an expression reads a column that its input lacks")?;
    require(reads_proper_sides(plan, &inputs), "an expression reads the wrong side of a join")?;
    if node.returns_own_columns() {
        require(plan.ids.iter().all(|id| output.insert(*id)), "a column is returned twice")?;
    }
    Ok(output)
}

fn expected_own_width(node: &Node) -> Option<usize> {
    Some(match node {
        Node::Values { rows } => rows.first()?.len(),
        Node::Scan(_) | Node::LookupJoin { .. } => node.scan()?.columns.len(),
        Node::VirtualScan { columns, .. } => columns.len(),
        Node::Project { exprs, .. } => exprs.len(),
        Node::ProjectSet { exprs, .. } => exprs.iter().map(SetExpr::width).sum(),
        Node::Aggregate { keys, aggregates, .. } => keys.len() + aggregates.len(),
        Node::Window { calls, .. } => calls.len(),
        Node::Apply(apply) => usize::from(!matches!(apply.kind, ApplyKind::Lateral { .. })),
        _ if node.passed_through().next().is_some() => 0,
        _ => return None,
    })
}

fn expected_input_width(plan: &Plan, index: usize) -> Option<usize> {
    match &plan.node {
        Node::SetOperation { .. } | Node::Append(_) | Node::Recursive { .. } => Some(plan.ids.len()),
        Node::InitPlan { .. } if index == 0 => Some(1),
        Node::Limit { input, .. } => Some(input.outputs().len()),
        Node::Apply(apply) => match &apply.kind {
            ApplyKind::Compare { left, .. } => Some(left.len()),
            _ => Some(1),
        },
        _ => None,
    }
}

fn reads_proper_sides(plan: &Plan, inputs: &[ColumnSet]) -> bool {
    let within = |expr: &Expr, input: usize| !refers_to(expr, |id| !inputs[input].contains(id));
    match &plan.node {
        Node::Join(join) => join.equal.iter().all(|key| within(&key.left, 0) && within(&key.right, 1)),
        Node::Apply(apply) => {
            apply.bindings.iter().map(|(_, expr)| expr).chain(&apply.guard).all(|expr| within(expr, 0))
        }
        Node::LookupJoin { scan, .. } => {
            !scan.filter.iter().any(|filter| refers_to(filter, |id| inputs[0].contains(id)))
        }
        _ => true,
    }
}
