//! Substitutes parameters for the columns that only carry them, so that their tests can be found.
//!
//! ```text
//! WITH p AS (SELECT $1 AS owner) … WHERE p.owner IS NULL OR t.owner = p.owner        $1 IS NULL OR t.owner = $1
//! ```

use std::collections::BTreeMap;

use functions::Expr;

use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan, deeper};

/// `is_fixed` tells whether the parameters alone decide the value of an expression.
pub fn substitute_parameters(plan: &mut Plan, is_fixed: &dyn Fn(&Expr) -> bool) {
    Substitution { is_fixed, ctes: BTreeMap::new() }.visit(plan);
}

struct Substitution<'s> {
    is_fixed: &'s dyn Fn(&Expr) -> bool,
    /// The values of the columns of each CTE that has exactly one row, by their positions.
    ctes: BTreeMap<usize, Vec<Option<Expr>>>,
}

/// The facts about a plan's output that follow from the parameters alone.
#[derive(Default)]
struct Known {
    /// The columns that have the same fixed value in all rows.
    columns: BTreeMap<usize, Expr>,
    is_one_row: bool,
}

impl Known {
    fn substitute(&self, expr: &mut Expr) {
        if self.columns.is_empty() {
            return;
        }
        expr.walk_mut(&mut |part| {
            if let Expr::Column { index, ty } = *part
                && let Some(value) = self.columns.get(&index).filter(|value| value.ty() == ty)
            {
                *part = value.clone();
            }
        });
    }
}

impl Substitution<'_> {
    fn visit(&mut self, plan: &mut Plan) -> Known {
        deeper(|| self.visit_node(plan))
    }

    fn visit_node(&mut self, plan: &mut Plan) -> Known {
        let one_row = |values: Vec<Option<Expr>>| Known {
            columns: plan.ids.iter().zip(values).filter_map(|(id, value)| Some((*id, value?))).collect(),
            is_one_row: true,
        };
        match &mut plan.node {
            Node::Values { rows } if rows.len() == 1 => one_row(rows[0].iter().map(|it| self.fixed(it)).collect()),
            Node::CteScan { id } => self.ctes.get(id).cloned().map(one_row).unwrap_or_default(),
            Node::Project { input, exprs } => {
                let below = self.visit(input);
                // A value that is computed for the rows of a table may fail if there are none.
                let value = |expr: &Expr| match expr {
                    Expr::Column { index, .. } => below.columns.get(index).cloned(),
                    _ => self.fixed(expr).filter(|_| below.is_one_row),
                };
                Known { is_one_row: below.is_one_row, ..one_row(exprs.iter().map(value).collect()) }
            }
            Node::With { ctes, body } => {
                for cte in ctes {
                    let mut known = self.visit(&mut cte.plan);
                    if known.is_one_row {
                        let values = cte.plan.outputs().into_iter().map(|column| known.columns.remove(&column.id));
                        self.ctes.insert(cte.id, values.collect());
                    }
                }
                self.visit(body)
            }
            Node::Filter { input, condition } => {
                let known = self.visit(input);
                known.substitute(condition);
                Known { is_one_row: false, ..known }
            }
            Node::Join(Join { kind: kind @ (JoinKind::Inner | JoinKind::Left), left, right, condition, .. }) => {
                let (left, right) = (self.visit(left), self.visit(right));
                condition.iter_mut().for_each(|it| [&left, &right].into_iter().for_each(|side| side.substitute(it)));
                let matched = right.columns.into_iter().filter(|_| *kind == JoinKind::Inner);
                Known { columns: left.columns.into_iter().chain(matched).collect(), is_one_row: false }
            }
            Node::Apply(Apply { outer, inner, kind, guard, .. }) => {
                let (mut known, mut of_inner) = (self.visit(outer), self.visit(inner));
                guard.iter_mut().for_each(|guard| known.substitute(guard));
                // No expression reads the value of a subquery that its guard has skipped.
                if matches!(kind, ApplyKind::Scalar) && of_inner.is_one_row {
                    known.columns.extend(of_inner.columns.remove(&inner.outputs()[0].id).map(|it| (plan.ids[0], it)));
                }
                Known { is_one_row: false, ..known }
            }
            node => {
                node.inputs_mut().into_iter().for_each(|input| drop(self.visit(input)));
                Known::default()
            }
        }
    }

    fn fixed(&self, expr: &Expr) -> Option<Expr> {
        (self.is_fixed)(expr).then(|| expr.clone())
    }
}
