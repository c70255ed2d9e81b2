//! Converts the binder's plan to the logical form.

use functions::Expr;
use hashbrown::HashMap;
use sqlstate::SqlResult;

use super::{ColumnSet, InputUse, PassContext};
use crate::plan::{Append, Node, Plan, SetKind};

pub fn assign_ids(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    Assigner::default().assign(plan, cx)?;
    fix_column_order(plan);
    Ok(())
}

#[derive(Default)]
struct Assigner {
    /// The output columns of each CTE that has had no reader yet. The first reader gets the same ids, so that the CTE
    /// can be inlined without a projection.
    unread_ctes: HashMap<usize, Vec<usize>, foldhash::fast::FixedState>,
}

impl Assigner {
    /// Returns the ids of the output columns.
    fn assign(&mut self, plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<Vec<usize>> {
        flatten_union_all(plan);
        let (mut row, passed) = self.assign_inputs(plan, cx)?;
        plan.fields.drain(..passed);
        if matches!(plan.node, Node::Scan(_) | Node::VirtualScan { .. }) {
            plan.ids = plan.fields.iter().map(|_| cx.new_column()).collect();
            renumber(&mut plan.node, &|position| plan.ids[position]);
        } else {
            renumber(&mut plan.node, &|position| row[position]);
            plan.ids = self.own_ids(plan, cx);
        }
        row.truncate(passed);
        row.extend(&plan.ids);
        Ok(row)
    }

    /// Returns the ids of the row that the node's expressions read, and how many of them it passes through.
    fn assign_inputs(&mut self, plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<(Vec<usize>, usize)> {
        let node = &mut plan.node;
        let uses: Vec<_> =
            (0..node.input_list().len()).map(|i| (node.input_use(i), node.reads_whole_input(i))).collect();
        let cte_ids: Vec<usize> = match node {
            Node::With { ctes, .. } => ctes.iter().map(|cte| cte.id).collect(),
            _ => Vec::new(),
        };
        let (mut row, mut passed) = (Vec::new(), 0);
        for (index, (input, (usage, is_read_whole))) in node.inputs_mut().into_iter().zip(uses).enumerate() {
            let ids = cx.step(|cx| self.assign(input, cx))?;
            if is_read_whole {
                fix_column_order(input);
            }
            passed += if usage == InputUse::PassedThrough { ids.len() } else { 0 };
            match cte_ids.get(index) {
                Some(cte) => drop(self.unread_ctes.insert(*cte, ids)),
                None if usage == InputUse::ByPosition => {}
                None if row.is_empty() => row = ids,
                None => row.extend(ids),
            }
        }
        Ok((row, passed))
    }

    fn own_ids(&mut self, plan: &Plan, cx: &mut PassContext<'_>) -> Vec<usize> {
        match &plan.node {
            Node::Project { exprs, .. } => {
                let mut forwarded = ColumnSet::default();
                let id = |expr: &Expr| match expr {
                    Expr::Column { index, .. } if forwarded.insert(*index) => *index,
                    _ => cx.new_column(),
                };
                exprs.iter().map(id).collect()
            }
            Node::CteScan { id } if self.unread_ctes.contains_key(id) => {
                self.unread_ctes.remove(id).unwrap_or_default()
            }
            _ => plan.fields.iter().map(|_| cx.new_column()).collect(),
        }
    }
}

/// Changes the numbers by which a node refers to columns. Only the conversions to and from the logical form do this.
pub(super) fn renumber(node: &mut Node, number: &dyn Fn(usize) -> usize) {
    if let Node::LockRows { targets, .. } = node {
        targets.iter_mut().flat_map(|target| &mut target.key).for_each(|column| *column = number(*column));
    }
    if !node.is_write() {
        node.exprs_mut(&mut |expr| crate::plan::expression::map_columns(expr, &mut |column| number(column)));
    }
}

/// Turns a tree of UNION ALL into one `Append`.
fn flatten_union_all(plan: &mut Plan) {
    let is_union_all = |plan: &Plan| matches!(plan.node, Node::SetOperation { kind: SetKind::Union, all: true, .. });
    if !is_union_all(plan) {
        return;
    }
    let fields = std::mem::take(&mut plan.fields);
    let (mut inputs, mut pending) = (Vec::new(), vec![plan.take()]);
    while let Some(mut next) = pending.pop() {
        match is_union_all(&next) {
            true => pending.extend(next.node.inputs_mut().into_iter().rev().map(Plan::take)),
            false => inputs.push(next),
        }
    }
    *plan = Plan::new(Node::Append(Append { inputs, partitioning: None, order: Vec::new() }), fields);
}

/// Adds a projection if passes could otherwise change the order or the number of the output columns.
fn fix_column_order(plan: &mut Plan) {
    let mut sources = std::iter::successors(Some(&*plan), |plan| plan.node.passed_through().next());
    if sources.any(|plan| matches!(plan.node, Node::Join(_) | Node::Apply(_))) {
        *plan = plan.take().forwarding(|_| true);
    }
}
