//! Orders inner joins so that intermediate results stay small.
//!
//! A tree of inner joins is split into relations and conditions. It is rebuilt greedily from the smallest relation, each
//! time with the relation that yields the fewest rows. Relations that no condition connects come last. Ties keep the
//! order of the query.

use catalog::SqlResult;
use expr::Expr;
use hashbrown::HashMap;

use crate::optimise::analysis::estimate::{self, distinct_values, selectivity};
use crate::optimise::logical::PassContext;
use crate::plan::expression::{columns, conjuncts, is_volatile};
use crate::plan::{JoinKind, Node, Plan};

pub fn order_joins(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if !matches!(&plan.node, Node::Join(join) if join.kind == JoinKind::Inner) {
        return cx.each_input(plan, order_joins);
    }
    let (mut graph, mut exprs) = (JoinGraph::default(), Vec::new());
    graph.gather(plan.take(), &mut exprs, cx)?;
    let mut conditions = Vec::with_capacity(exprs.len());
    for expr in exprs {
        cx.check_cancelled()?;
        conditions.push(graph.condition(expr));
    }
    let order = graph.order(&conditions, cx)?;
    *plan = graph.build(&order, conditions);
    Ok(())
}

#[derive(Default)]
struct JoinGraph {
    /// Each has its estimate in `rows`.
    relations: Vec<Plan>,
    /// From a column id to the index of its relation.
    relation_of: HashMap<usize, usize, foldhash::fast::FixedState>,
}

struct Condition {
    expr: Expr,
    /// The relations that must be joined before it is evaluated.
    needs: Vec<usize>,
    selectivity: f64,
}

impl JoinGraph {
    /// Splits a tree of inner joins, left to right.
    fn gather(&mut self, mut plan: Plan, conditions: &mut Vec<Expr>, cx: &mut PassContext<'_>) -> SqlResult<()> {
        match plan.node {
            Node::Join(join) if join.kind == JoinKind::Inner => {
                cx.step(|cx| self.gather(*join.left, conditions, cx))?;
                cx.step(|cx| self.gather(*join.right, conditions, cx))?;
                conditions.extend(join.condition.into_iter().flat_map(conjuncts));
            }
            _ => {
                order_joins(&mut plan, cx)?;
                plan.rows = estimate::rows(&plan);
                self.relation_of.extend(plan.outputs().iter().map(|column| (column.id, self.relations.len())));
                self.relations.push(plan);
            }
        }
        Ok(())
    }

    /// The relations whose columns an expression reads.
    fn needs(&self, expr: &Expr) -> Vec<usize> {
        let mut relations = Vec::with_capacity(2);
        columns(expr, &mut |id| relations.push(self.relation_of[&id]));
        relations.sort_unstable();
        relations.dedup();
        relations
    }

    fn condition(&self, expr: Expr) -> Condition {
        // A volatile condition is evaluated once for each joined row.
        let needs = if is_volatile(&expr) { (0..self.relations.len()).collect() } else { self.needs(&expr) };
        let selectivity = self.equality_selectivity(&expr).unwrap_or_else(|| selectivity(&expr));
        Condition { expr, needs, selectivity }
    }

    fn equality_selectivity(&self, condition: &Expr) -> Option<f64> {
        let Expr::Call { function, args, .. } = condition else { return None };
        expr::operators::by_function(*function).filter(|operator| operator.name == "=")?;
        let distinct = |side: &Expr| match self.needs(side)[..] {
            [relation] => distinct_values(&self.relations[relation], self.relations[relation].rows, side),
            _ => 1.0,
        };
        Some(1.0 / args.iter().map(distinct).fold(1.0, f64::max))
    }

    /// The indexes of the relations, in join order.
    fn order(&self, conditions: &[Condition], cx: &mut PassContext<'_>) -> SqlResult<Vec<usize>> {
        let count = self.relations.len();
        let mut order = Vec::with_capacity(count);
        let mut is_joined = vec![false; count];
        let mut rows = 1.0;
        while order.len() < count {
            cx.check_cancelled()?;
            // For each relation, the selectivity of the conditions that connect it with those joined so far.
            let mut connections: Vec<Option<f64>> = vec![None; count];
            for condition in conditions.iter().filter(|condition| condition.needs.len() > 1) {
                let mut missing = condition.needs.iter().filter(|need| !is_joined[**need]);
                if let (Some(last), None) = (missing.next(), missing.next()) {
                    *connections[*last].get_or_insert(1.0) *= condition.selectivity;
                }
            }
            let candidates = (0..count).filter(|relation| !is_joined[*relation]).map(|relation| {
                let result = rows * self.relations[relation].rows * connections[relation].unwrap_or(1.0);
                (connections[relation].is_none(), f64::max(result, 1.0), relation)
            });
            let best = candidates.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
            let (_, result, relation) = best.expect("a relation is left");
            rows = result;
            is_joined[relation] = true;
            order.push(relation);
        }
        Ok(order)
    }

    /// A left-deep tree that evaluates each condition as early as possible.
    fn build(mut self, order: &[usize], conditions: Vec<Condition>) -> Plan {
        let mut step_of = vec![0; order.len()];
        order.iter().enumerate().for_each(|(step, relation)| step_of[*relation] = step);
        let mut conditions_at = vec![Vec::new(); order.len()];
        for Condition { expr, needs, .. } in conditions {
            conditions_at[needs.iter().map(|need| step_of[*need]).max().unwrap_or(0)].push(expr);
        }
        let mut steps = order.iter().map(|relation| self.relations[*relation].take()).zip(conditions_at);
        let (first, conditions) = steps.next().expect("a join has relations");
        steps.fold(first.filtered(conditions), |left, (right, conditions)| {
            left.joined(JoinKind::Inner, right, conditions)
        })
    }
}
