//! Builds a left-deep tree from the smallest relation, each time with the relation that yields the fewest rows.
//!
//! Relations that no condition connects come last. Ties keep the order of the query.

use functions::Expr;
use sqlstate::SqlResult;

use super::graph::{Condition, JoinGraph, Step, Tree};
use crate::optimise::analysis::estimate::guess_distinct;
use crate::optimise::logical::PassContext;

pub fn smallest_first(graph: &JoinGraph, cx: &mut PassContext<'_>) -> SqlResult<Tree> {
    let estimator = cx.estimator();
    let selectivity = |Condition { expr, .. }: &Condition| {
        let guess = if estimator.has_statistics() { None } else { guess_for_equality(graph, expr) };
        guess.unwrap_or_else(|| estimator.selectivity(expr))
    };
    let edges: Vec<(&Vec<usize>, f64)> =
        graph.conditions.iter().filter(|it| it.needs.len() > 1).map(|it| (&it.needs, selectivity(it))).collect();
    let count = graph.relations.len();
    let (mut tree, mut is_joined, mut rows) = (Tree::new(), vec![false; count], 1.0);
    for _ in 0..count {
        cx.check_cancelled()?;
        // For each relation, the selectivity of the conditions that connect it with those joined so far.
        let mut connections: Vec<Option<f64>> = vec![None; count];
        for (needs, selectivity) in &edges {
            let mut missing = needs.iter().filter(|need| !is_joined[**need]);
            if let (Some(last), None) = (missing.next(), missing.next()) {
                *connections[*last].get_or_insert(1.0) *= selectivity;
            }
        }
        let candidates = (0..count).filter(|relation| !is_joined[*relation]).map(|relation| {
            let result = rows * graph.relations[relation].rows * connections[relation].unwrap_or(1.0);
            (connections[relation].is_none(), f64::max(result, 1.0), relation)
        });
        let best = candidates.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        let (_, result, relation) = best.expect("a relation is left");
        rows = result;
        is_joined[relation] = true;
        tree.push(Step::Relation(relation));
        tree.extend((tree.len() > 1).then_some(Step::Join));
    }
    Ok(tree)
}

fn guess_for_equality(graph: &JoinGraph, condition: &Expr) -> Option<f64> {
    let Expr::Call { function, args, .. } = condition else { return None };
    types::operators::by_function(*function).filter(|operator| operator.name == "=")?;
    let distinct = |side: &Expr| match graph.needs(side)[..] {
        [relation] => guess_distinct(&graph.relations[relation], graph.relations[relation].rows, side),
        _ => 1.0,
    };
    Some(1.0 / args.iter().map(distinct).fold(1.0, f64::max))
}
