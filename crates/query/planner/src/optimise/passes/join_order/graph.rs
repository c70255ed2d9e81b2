//! A tree of inner joins as a set of relations and conditions.

use functions::Expr;
use hashbrown::HashMap;
use sqlstate::SqlResult;

use super::order_joins;
use crate::optimise::logical::PassContext;
use crate::plan::expression::{columns, conjuncts, is_volatile};
use crate::plan::{JoinKind, Node, Plan};

#[derive(Default)]
pub struct JoinGraph {
    /// In the order of the query. Each has its estimate in `rows`.
    pub relations: Vec<Plan>,
    pub conditions: Vec<Condition>,
    /// From a column id to the index of its relation.
    relation_of: HashMap<usize, usize, foldhash::fast::FixedState>,
}

pub struct Condition {
    pub expr: Expr,
    /// The relations that must be joined before it is evaluated.
    pub needs: Vec<usize>,
}

/// A join tree in postfix order: `Join` joins the two trees before it.
pub type Tree = Vec<Step>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Relation(usize),
    Join,
}

impl JoinGraph {
    /// Also orders the joins within each relation.
    pub fn of(plan: Plan, cx: &mut PassContext<'_>) -> SqlResult<JoinGraph> {
        let (mut graph, mut exprs) = (JoinGraph::default(), Vec::new());
        graph.gather(plan, &mut exprs, cx)?;
        for expr in exprs {
            cx.check_cancelled()?;
            // A volatile condition is evaluated once for each joined row.
            let needs = if is_volatile(&expr) { (0..graph.relations.len()).collect() } else { graph.needs(&expr) };
            graph.conditions.push(Condition { expr, needs });
        }
        Ok(graph)
    }

    fn gather(&mut self, mut plan: Plan, conditions: &mut Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<()> {
        match plan.node {
            Node::Join(join) if join.kind == JoinKind::Inner => {
                cx.step(|cx| self.gather(*join.left, conditions, cx))?;
                cx.step(|cx| self.gather(*join.right, conditions, cx))?;
                conditions.extend(join.condition.into_iter().flat_map(conjuncts));
            }
            _ => {
                order_joins(&mut plan, cx)?;
                plan.rows = cx.estimator().rows(&plan);
                self.relation_of.extend(plan.outputs().iter().map(|column| (column.id, self.relations.len())));
                self.relations.push(plan);
            }
        }
        Ok(())
    }

    /// The relations whose columns an expression reads.
    pub fn needs(&self, expr: &Expr) -> Vec<usize> {
        let mut relations = Vec::with_capacity(2);
        columns(expr, &mut |id| relations.push(self.relation_of[&id]));
        relations.sort_unstable();
        relations.dedup();
        relations
    }

    /// The plan of a tree, which evaluates each condition as early as possible.
    pub fn build(mut self, tree: &[Step]) -> Plan {
        let mut conditions_at = self.conditions_by_step(tree).into_iter();
        let mut stack: Vec<Plan> = Vec::new();
        for step in tree {
            let conditions = conditions_at.next().unwrap_or_default();
            let plan = match step {
                Step::Relation(relation) => self.relations[*relation].take().filtered(conditions),
                Step::Join => {
                    let (right, left) = stack.pop().zip(stack.pop()).expect("a join has two inputs");
                    left.joined(JoinKind::Inner, right, conditions)
                }
            };
            stack.push(plan);
        }
        stack.pop().expect("a tree has a root")
    }

    /// A subtree is a run of steps that ends with its root. A condition goes to the first root whose run has all the
    /// relations that it needs.
    fn conditions_by_step(&mut self, tree: &[Step]) -> Vec<Vec<Expr>> {
        let (mut step_of, mut starts, mut open) = (vec![0; self.relations.len()], Vec::new(), Vec::new());
        for (number, step) in tree.iter().enumerate() {
            match step {
                Step::Relation(relation) => {
                    step_of[*relation] = number;
                    open.push(number);
                }
                Step::Join => drop(open.pop()),
            }
            starts.extend(open.last().copied());
        }
        let mut conditions_at = vec![Vec::new(); tree.len()];
        for Condition { expr, needs } in std::mem::take(&mut self.conditions) {
            let steps = || needs.iter().map(|need| step_of[*need]);
            let (first, last) = (steps().min().unwrap_or(0), steps().max().unwrap_or(0));
            // Only the first relation gets a filter, since one on any other would prevent a lookup join.
            let is_root = |step: &usize| starts[*step] <= first && (*step == 0 || tree[*step] == Step::Join);
            conditions_at[(last..tree.len()).find(is_root).unwrap_or(tree.len() - 1)].push(expr);
        }
        conditions_at
    }
}
