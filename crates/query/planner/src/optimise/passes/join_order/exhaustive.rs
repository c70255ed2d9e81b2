//! Finds the cheapest join tree by dynamic programming over the subsets of the relations.
//!
//! Each split of a subset is priced as a hash join and, if its right side is one table, as lookups in that table's indexes.
//! A cross product is considered only where the conditions leave no other way.

use functions::Expr;
use sqlstate::SqlResult;
use types::operators;

use super::graph::{JoinGraph, Step, Tree};
use super::{Goal, expect_rows};
use crate::optimise::analysis::cost::{BUILD_COST, COLUMNAR_ROWS_MIN, PAIR_COST, PROBE_COST, sort_cost};
use crate::optimise::analysis::indexes::TableScan;
use crate::optimise::analysis::sides::join_key;
use crate::optimise::logical::PassContext;
use crate::optimise::passes::access::{best_cost, cost_in_order};
use crate::optimise::passes::lookup_join::cheapest_lookup;
use crate::plan::JoinKey;

/// The work grows with 3 to this power.
pub const RELATIONS_MAX: usize = 10;

/// Producing one row of a join's result.
const OUTPUT_COST: f64 = 0.2;

/// If joins discard rows, a plan that stops early is charged for at least this fraction of its first relation, because
/// the rows that match may all be at the far end.
const EARLY_STOP_FRACTION_MIN: f64 = 0.001;

/// A set of relations, one bit for each.
type Set = usize;

/// The cheapest known way to join a set.
#[derive(Clone, Copy)]
struct Best {
    cost: f64,
    /// The left input; empty for a single relation.
    left: Set,
}

/// The conditions that need exactly the same relations.
struct Edge {
    needs: Set,
    has_equality: bool,
}

/// A relation that is read first, and only in part.
#[derive(Clone, Copy)]
struct Driver {
    relation: usize,
    fraction: f64,
    cost: f64,
}

struct Search {
    edges: Vec<Edge>,
    /// By set.
    rows: Vec<f64>,
    /// By relation: the cost of reading it once.
    scan_costs: Vec<f64>,
    /// By relation: the cost of one lookup, for sets of other relations that can supply the key.
    lookups: Vec<Vec<(Set, f64)>>,
}

pub fn cheapest(graph: &mut JoinGraph, goal: Option<&Goal>, cx: &mut PassContext<'_>) -> SqlResult<Tree> {
    let search = Search::new(graph, goal.is_some_and(|goal| goal.order.is_empty()), cx);
    let all = search.rows.len() - 1;
    let mut whole = search.solve(None, false, cx)?;
    let allows_products = whole[all].is_none();
    if allows_products {
        whole = search.solve(None, true, cx)?;
    }
    let cost_of = |table: &[Option<Best>]| table[all].map_or(f64::INFINITY, |best| best.cost);
    let mut tree = Tree::new();
    if let Some(goal) = goal
        && let Some(driver) = search.driver(graph, goal, cx)
    {
        let driven = search.solve(Some((driver, &whole)), allows_products, cx)?;
        if cost_of(&driven) < cost_of(&whole) + sort_cost(search.rows[all]) {
            let relation = &mut graph.relations[driver.relation];
            expect_rows(relation, (relation.rows * driver.fraction).ceil() as u64);
            append_tree(&mut tree, all, &driven, &whole);
            return Ok(tree);
        }
    }
    append_tree(&mut tree, all, &whole, &whole);
    Ok(tree)
}

/// `spine` has the plans of the left inputs down to the first relation, and `others` those of the rest.
fn append_tree(tree: &mut Tree, set: Set, spine: &[Option<Best>], others: &[Option<Best>]) {
    match spine[set].expect("every chosen input has a plan").left {
        0 => tree.push(Step::Relation(set.trailing_zeros() as usize)),
        left => {
            append_tree(tree, left, spine, others);
            append_tree(tree, set ^ left, others, others);
            tree.push(Step::Join);
        }
    }
}

fn set_of(relations: &[usize]) -> Set {
    relations.iter().fold(0, |set, relation| set | 1 << relation)
}

/// The proper subsets of a set that are not empty.
fn subsets(set: Set) -> impl Iterator<Item = Set> {
    std::iter::successors(Some(set), move |subset| Some(subset.checked_sub(1)? & set)).skip(1).filter(|it| *it != 0)
}

fn is_equality(condition: &Expr) -> bool {
    matches!(condition, Expr::Call { function, .. } if operators::by_function(*function).is_some_and(|it| it.name == "="))
}

impl Search {
    fn new(graph: &JoinGraph, may_stop_early: bool, cx: &PassContext<'_>) -> Search {
        let count = graph.relations.len();
        let product =
            |set: Set| (0..count).filter(|at| set >> at & 1 == 1).map(|at| graph.relations[at].rows).product();
        let mut rows: Vec<f64> = (0..1 << count).map(product).collect();
        let mut sets: Vec<Set> = graph.conditions.iter().map(|condition| set_of(&condition.needs)).collect();
        sets.sort_unstable();
        sets.dedup();
        let mut edges = Vec::with_capacity(sets.len());
        for needs in sets {
            let terms = || graph.conditions.iter().filter(|it| set_of(&it.needs) == needs).map(|it| &it.expr);
            let selectivity = cx.estimator().of_all(terms());
            rows.iter_mut().enumerate().filter(|(set, _)| set & needs == needs).for_each(|(_, it)| *it *= selectivity);
            edges.push(Edge { needs, has_equality: terms().any(is_equality) });
        }
        rows.iter_mut().for_each(|rows| *rows = rows.max(1.0).min(f64::from(f32::MAX)));
        let scan_cost =
            |plan| if TableScan::of(plan).is_some() { best_cost(plan, may_stop_early, cx) } else { plan.rows };
        let scan_costs = graph.relations.iter().map(scan_cost).collect();
        Search { edges, rows, scan_costs, lookups: (0..count).map(|relation| lookups(graph, relation, cx)).collect() }
    }

    /// The relation whose index provides the order of the goal.
    fn driver(&self, graph: &JoinGraph, goal: &Goal, cx: &PassContext<'_>) -> Option<Driver> {
        let total = *self.rows.last()?;
        graph.relations.iter().enumerate().find_map(|(relation, plan)| {
            let least = if total < plan.rows * 0.9 { EARLY_STOP_FRACTION_MIN } else { 0.0 };
            let fraction = (goal.rows.max(1) as f64 / total).max(least).min(1.0);
            let cost = cost_in_order(plan, &goal.order, (plan.rows * fraction).ceil() as u64, cx)?;
            Some(Driver { relation, fraction, cost })
        })
    }

    /// The best plan of each set. With a driver, only of the sets that begin with it, whose right inputs are given.
    fn solve(
        &self,
        driver: Option<(Driver, &[Option<Best>])>,
        allows_products: bool,
        cx: &mut PassContext<'_>,
    ) -> SqlResult<Vec<Option<Best>>> {
        let mut best: Vec<Option<Best>> = vec![None; self.rows.len()];
        match driver {
            Some((driver, _)) => best[1 << driver.relation] = Some(Best { cost: driver.cost, left: 0 }),
            None => self
                .scan_costs
                .iter()
                .enumerate()
                .for_each(|(at, cost)| best[1 << at] = Some(Best { cost: *cost, left: 0 })),
        }
        let fraction = driver.map_or(1.0, |(driver, _)| driver.fraction);
        for set in (1..best.len()).filter(|set| !set.is_power_of_two()) {
            cx.check_cancelled()?;
            let rights = driver.map_or(&best[..], |(_, whole)| whole);
            let plans = subsets(set).filter_map(|left| {
                let (first, second) = (best[left]?, rights[set ^ left]?);
                let step = self.join_cost(left, set ^ left, second.cost, fraction, allows_products)?;
                Some(Best { cost: first.cost + step, left })
            });
            best[set] = plans.min_by(|a, b| a.cost.total_cmp(&b.cost));
        }
        Ok(best)
    }

    /// The cost of a join without that of its left input, of which `fraction` is read.
    fn join_cost(&self, left: Set, right: Set, right_cost: f64, fraction: f64, allows_products: bool) -> Option<f64> {
        let connects =
            |edge: &&Edge| edge.needs & !(left | right) == 0 && edge.needs & left != 0 && edge.needs & right != 0;
        let has_equality = self.edges.iter().filter(connects).map(|edge| edge.has_equality).max();
        let (outer, inner) = (self.rows[left] * fraction, self.rows[right]);
        // The keys of the right input filter a large scan on the left.
        let is_filtered = left.is_power_of_two() && outer > COLUMNAR_ROWS_MIN;
        let probed = if is_filtered { outer.min(self.rows[left | right] * fraction) } else { outer };
        let mut cost = right_cost
            + match has_equality {
                Some(true) => inner * BUILD_COST + probed * PROBE_COST,
                None if !allows_products => return None,
                _ => inner * BUILD_COST + outer * inner * PAIR_COST,
            };
        if right.is_power_of_two() {
            let usable = self.lookups[right.trailing_zeros() as usize].iter().filter(|(needs, _)| needs & !left == 0);
            cost = usable.fold(cost, |cost, (_, each)| cost.min(outer * each));
        }
        Some(cost + self.rows[left | right] * fraction * OUTPUT_COST)
    }
}

/// The lookups into a relation with the keys from each single supplier, and from each pair of them.
fn lookups(graph: &JoinGraph, relation: usize, cx: &PassContext<'_>) -> Vec<(Set, f64)> {
    let plan = &graph.relations[relation];
    let Some(table) = TableScan::of(plan) else { return Vec::new() };
    let own = plan.output_set();
    let keys = graph.conditions.iter().filter_map(|condition| join_key(&condition.expr, &own));
    let keys: Vec<(Set, JoinKey)> = keys.map(|key| (set_of(&graph.needs(&key.left)), key)).collect();
    let mut suppliers: Vec<Set> = keys.iter().flat_map(|(a, _)| keys.iter().map(move |(b, _)| a | b)).collect();
    suppliers.sort_unstable();
    suppliers.dedup();
    let cost = |set: Set| {
        let usable: Vec<JoinKey> =
            keys.iter().filter(|(needs, _)| needs & !set == 0).map(|(_, key)| key.clone()).collect();
        Some((set, cheapest_lookup(table, &usable, cx)?.cost))
    };
    suppliers.into_iter().filter_map(cost).collect()
}
