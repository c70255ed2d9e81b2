//! How the estimates of a plan depend on the values of its parameters.
//!
//! `state = $1` may select three rows or nearly all. Values that give estimates of about the same size share a plan.
//!
//! Values only guide estimates, so any variant is correct for any values. PostgreSQL's rule of five custom plans would
//! either plan every execution, or give rare values the plan of common ones.

use functions::{Expr, Volatility};
use smallvec::SmallVec;
use types::EvalContext;

use super::analysis::indexes::TableScan;
use super::analysis::selectivity::{Estimator, Sources, table_rows};
use crate::plan::expression::{columns, conjunction, conjuncts};
use crate::plan::{Node, Plan, SetCall, deeper};

/// Estimates that differ by less than about this factor share a plan.
const CLASS_FACTOR: f64 = 16.0;

/// Each execution estimates the recorded filters, so only this many partitions of a table contribute theirs.
const PARTITIONS_SAMPLED: usize = 8;

/// The filters with parameters on analysed tables, each with the rows to which it applies.
#[derive(Default)]
pub struct Sensitivity {
    sources: Sources,
    filters: Vec<(Expr, f64)>,
    /// The values of LIMIT and OFFSET that have parameters.
    counts: Vec<Expr>,
    /// The calls of `unnest` that have parameters. Those of one node are taken to be equally long.
    lists: Vec<SetCall>,
}

/// For each filter, count and list, the order of magnitude of the rows that it selects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ParameterClass(SmallVec<[u8; 8]>);

impl Sensitivity {
    /// `plan` is logical, and has its conditions in its scans.
    pub(super) fn of(plan: &Plan, sources: &Sources) -> Sensitivity {
        let (mut filters, mut counts, mut lists) = (Vec::new(), Vec::new(), Vec::new());
        if !sources.is_empty() {
            gather(plan, &mut filters);
            for node in plan.nodes() {
                let is_list = |call: &&SetCall| call.function.name() == "unnest" && call.args.iter().any(has_parameter);
                lists.extend(node.set_calls().find(is_list).cloned());
                if let Node::Limit { limit, offset, .. } = node {
                    counts.extend(limit.iter().chain(offset).filter(|count| has_parameter(count)).cloned());
                }
            }
        }
        let has_choice =
            || plan.nodes().filter_map(|node| node.scan()).map(|scan| scan.table.indexes.len()).sum::<usize>() > 1;
        if filters.is_empty() && counts.is_empty() && lists.is_empty() || !has_choice() {
            return Sensitivity::default();
        }
        let filters = filters.into_iter().filter_map(|(filter, rows)| varying_part(filter, rows, sources)).collect();
        Sensitivity { sources: sources.clone(), filters, counts, lists }
    }

    /// True if one plan serves all values.
    pub fn is_empty(&self) -> bool {
        self.filters.is_empty() && self.counts.is_empty() && self.lists.is_empty()
    }

    pub fn classify(&self, eval: &EvalContext<'_>) -> ParameterClass {
        let estimator = Estimator::new(&self.sources, eval);
        let selected = self.filters.iter().map(|(filter, rows)| rows * estimator.selectivity(filter));
        let counted = self.counts.iter().filter_map(|count| estimator.count(count));
        let listed = self.lists.iter().map(|call| estimator.rows_of_calls([call], f64::MAX));
        ParameterClass(selected.chain(counted).chain(listed).map(class_of).collect())
    }
}

fn class_of(rows: f64) -> u8 {
    rows.max(1.0).log(CLASS_FACTOR) as u8
}

fn has_parameter(expr: &Expr) -> bool {
    expr.any(&mut |part| matches!(part, Expr::Param { .. }))
}

/// Estimates the conditions on columns that meet no parameter now, and not in each execution. Returns the others, unless
/// all values give them the same class, as they do for an equality on an evenly distributed column.
fn varying_part(filter: Expr, rows: f64, sources: &Sources) -> Option<(Expr, f64)> {
    let (conditions, mut compared) = (conjuncts(filter), Vec::new());
    conditions.iter().filter(|it| has_parameter(it)).for_each(|it| columns(it, &mut |id| compared.push(id)));
    let (varying, fixed): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(|condition| {
        has_parameter(condition)
            || condition.volatility() != Volatility::Immutable
            || condition.any(&mut |part| matches!(part, Expr::Column { index, .. } if compared.contains(index)))
    });
    let eval = EvalContext::detached();
    let estimator = Estimator::new(sources, &eval);
    let (varying, rows) = (conjunction(varying)?, rows * estimator.of_all(&fixed));
    let has_one_class = estimator
        .possible_selectivities(&varying)
        .is_some_and(|all| all.windows(2).all(|pair| class_of(rows * pair[0]) == class_of(rows * pair[1])));
    (!has_one_class).then_some((varying, rows))
}

fn gather(plan: &Plan, filters: &mut Vec<(Expr, f64)>) {
    if let Some(table) = TableScan::of(plan).filter(|table| table.scan.statistics.is_some())
        && let Some(filter) = &table.scan.filter
        && has_parameter(filter)
        && !table.is_single_row()
    {
        filters.push((filter.clone(), table_rows(table.scan)));
    }
    let step = match &plan.node {
        Node::Append(append) if append.partitioning.is_some() => {
            append.inputs.len().div_ceil(PARTITIONS_SAMPLED).max(1)
        }
        _ => 1,
    };
    plan.node.input_list().into_iter().step_by(step).for_each(|input| deeper(|| gather(input, filters)));
}
