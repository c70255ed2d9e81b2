//! Converts a logical plan to the positional form that the executor runs.

use smallvec::SmallVec;
use sqlstate::SqlResult;

use super::{InputUse, PassContext, forwards, renumber};
use crate::plan::expression::map_columns;
use crate::plan::{Node, Plan};

pub fn lower(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    Lowering { positions: vec![0; cx.columns] }.lower(plan, cx).map(drop)
}

struct Lowering {
    /// By id: the position of each column in the row that the current node reads.
    positions: Vec<usize>,
}

impl Lowering {
    /// Returns the ids of the output columns.
    fn lower(&mut self, plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<Vec<usize>> {
        plan.merge_projections();
        let uses: SmallVec<[_; 2]> =
            (0..plan.node.input_list().len()).map(|index| plan.node.input_use(index)).collect();
        let (mut row, mut fields) = (Vec::new(), Vec::new());
        for (input, usage) in plan.node.inputs_mut().into_iter().zip(uses) {
            let ids = cx.step(|cx| self.lower(input, cx))?;
            if usage != InputUse::ByPosition {
                row.extend(ids);
            }
            if usage == InputUse::PassedThrough {
                fields.extend(input.fields.iter().cloned());
            }
        }
        let passed = fields.len();
        if plan.node.scan().is_some() || matches!(plan.node, Node::VirtualScan { .. } | Node::Append(_)) {
            row.extend(&plan.ids);
        }
        self.resolve(&mut plan.node, &row);
        row.truncate(passed);
        if plan.node.returns_own_columns() {
            row.append(&mut plan.ids);
            fields.append(&mut plan.fields);
        }
        plan.ids.clear();
        plan.fields = fields;
        remove_identity(plan);
        Ok(row)
    }

    /// Replaces ids by positions in `row`.
    fn resolve(&mut self, node: &mut Node, row: &[usize]) {
        row.iter().enumerate().for_each(|(position, id)| self.positions[*id] = position);
        renumber(node, &|id| self.positions[id]);
        // These expressions read the right row alone.
        match node {
            Node::Join(join) => {
                let left = join.left.width();
                join.equal.iter_mut().for_each(|key| map_columns(&mut key.right, &mut |position| position - left));
            }
            Node::LookupJoin { input, scan, .. } => {
                scan.filter.iter_mut().for_each(|filter| map_columns(filter, &mut |position| position - input.width()));
            }
            _ => {}
        }
    }
}

/// Removes a node that returns its input as it is.
fn remove_identity(plan: &mut Plan) {
    let input = match &mut plan.node {
        Node::Barrier { input } => input,
        Node::Project { input, exprs }
            if exprs.len() == input.width()
                && exprs.iter().enumerate().all(|(position, expr)| forwards(expr, position)) =>
        {
            input
        }
        _ => return,
    };
    *plan = Plan { fields: std::mem::take(&mut plan.fields), ..input.take() };
}
