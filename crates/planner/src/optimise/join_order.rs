//! Inner joins in the order that keeps intermediate results small.
//!
//! A group of inner joins (whatever its nesting was) is taken apart into relations and conditions, and put together
//! again from the smallest relation on, each time with the relation that makes the fewest rows. Relations that no
//! condition connects come last. The original order decides between equals.

use expr::Expr;

use super::estimate::{self, distinct_values, selectivity};
use super::{Planning, deeper, take};
use crate::plan::expression::{columns, conjunction, conjuncts, is_volatile, map_columns};
use crate::plan::{Field, Join, JoinKind, Node, Plan};
use catalog::SqlResult;

pub fn order_joins(plan: &mut Plan, planning: &mut Planning<'_>) -> SqlResult<()> {
    if !is_inner_join(plan) {
        return plan.node.inputs_mut().into_iter().try_for_each(|input| deeper(|| order_joins(input, planning)));
    }
    let fields = std::mem::take(&mut plan.fields);
    let mut group = Group::default();
    group.gather(take(plan));
    for relation in &mut group.relations {
        deeper(|| order_joins(&mut relation.plan, planning))?;
        relation.rows = estimate::rows(&relation.plan);
    }
    let conditions: Vec<Condition> =
        std::mem::take(&mut group.conditions).into_iter().map(|expr| group.condition(expr)).collect();
    let order = group.order(&conditions, planning)?;
    *plan = group.build(&order, conditions, fields, planning)?;
    Ok(())
}

fn is_inner_join(plan: &Plan) -> bool {
    matches!(&plan.node, Node::Join(join) if join.kind == JoinKind::Inner && join.equal.is_empty())
}

struct Relation {
    plan: Plan,
    /// Its first column in the group's original row.
    start: usize,
    rows: f64,
}

struct Condition {
    /// Over the group's original row.
    expr: Expr,
    /// The relations that must be joined before it is evaluated.
    needs: Vec<usize>,
    selectivity: f64,
}

#[derive(Default)]
struct Group {
    relations: Vec<Relation>,
    /// Over the original row.
    conditions: Vec<Expr>,
    width: usize,
}

impl Group {
    /// Takes a tree of inner joins apart, left to right.
    fn gather(&mut self, plan: Plan) {
        if !is_inner_join(&plan) {
            let start = self.width;
            self.width += plan.fields.len();
            self.relations.push(Relation { plan, start, rows: 0.0 });
            return;
        }
        let Node::Join(Join { left, right, condition, .. }) = plan.node else { unreachable!("it was just looked at") };
        let start = self.width;
        deeper(|| self.gather(*left));
        deeper(|| self.gather(*right));
        for mut condition in condition.into_iter().flat_map(conjuncts) {
            map_columns(&mut condition, &mut |index| index + start);
            self.conditions.push(condition);
        }
    }

    fn relation_of(&self, column: usize) -> usize {
        self.relations.partition_point(|relation| relation.start <= column) - 1
    }

    /// The relations that a condition is about.
    fn needs(&self, condition: &Expr) -> Vec<usize> {
        let mut out: Vec<usize> = Vec::with_capacity(2);
        columns(condition, &mut |column| {
            let relation = self.relation_of(column);
            if !out.contains(&relation) {
                out.push(relation);
            }
        });
        out
    }

    fn condition(&self, expr: Expr) -> Condition {
        // A volatile condition is evaluated once for each joined row.
        let needs = if is_volatile(&expr) { (0..self.relations.len()).collect() } else { self.needs(&expr) };
        let selectivity = self.equality(&expr).unwrap_or_else(|| selectivity(&expr));
        Condition { expr, needs, selectivity }
    }

    /// The numbers of the relations, in the order of joining.
    fn order(&self, conditions: &[Condition], planning: &Planning<'_>) -> SqlResult<Vec<usize>> {
        let count = self.relations.len();
        let mut order = Vec::with_capacity(count);
        let mut is_joined = vec![false; count];
        let mut rows = 1.0;
        while order.len() < count {
            planning.check_cancelled()?;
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

    /// The selectivity of an equality between relations.
    fn equality(&self, condition: &Expr) -> Option<f64> {
        let Expr::Call { function, args, .. } = condition else { return None };
        if expr::operators::by_function(*function)?.name != "=" {
            return None;
        }
        let most = args.iter().map(|side| self.distinct_in_own(side)).fold(1.0, f64::max);
        Some(1.0 / most)
    }

    fn distinct_in_own(&self, side: &Expr) -> f64 {
        let [relation] = self.needs(side)[..] else { return 1.0 };
        let own = &self.relations[relation];
        let mut side = side.clone();
        map_columns(&mut side, &mut |column| column - own.start);
        distinct_values(&own.plan, own.rows, &side)
    }

    fn build(
        mut self,
        order: &[usize],
        mut conditions: Vec<Condition>,
        fields: Vec<Field>,
        planning: &Planning<'_>,
    ) -> SqlResult<Plan> {
        // The position of each original column in the row built so far.
        let mut positions = vec![usize::MAX; self.width];
        let mut is_joined = vec![false; order.len()];
        let mut plan: Option<Plan> = None;
        for number in order {
            planning.check_cancelled()?;
            let relation = &mut self.relations[*number];
            let next = take(&mut relation.plan);
            let offset = plan.as_ref().map_or(0, Plan::width);
            for column in 0..next.width() {
                positions[relation.start + column] = offset + column;
            }
            is_joined[*number] = true;
            let ready = conditions.extract_if(.., |condition| condition.needs.iter().all(|need| is_joined[*need]));
            let ready = conjunction(ready.map(|Condition { mut expr, .. }| {
                map_columns(&mut expr, &mut |column| positions[column]);
                expr
            }));
            plan = Some(match (plan, ready) {
                (Some(left), ready) => Plan::join(JoinKind::Inner, left, next, ready),
                (None, Some(condition)) => next.filter(condition),
                (None, None) => next,
            });
        }
        let plan = plan.expect("a join has relations");
        if positions.iter().enumerate().all(|(column, position)| column == *position) {
            return Ok(Plan { fields, ..plan });
        }
        let column = |(position, field): (&usize, &Field)| Expr::Column { index: *position, ty: field.ty };
        let exprs = positions.iter().zip(&fields).map(column).collect();
        Ok(Plan::new(Node::Project { input: Box::new(plan), exprs }, fields))
    }
}
