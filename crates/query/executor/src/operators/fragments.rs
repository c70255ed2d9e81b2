//! What the ranges do for each scan of a plan, for EXPLAIN (DISTRIBUTED).

use functions::Expr;
use keyspace::Span;
use planner::plan::{Node, Scan};
use sqlstate::SqlResult;

use super::limit::limit_count;
use super::reduction;
use super::shuffle::ShuffledPlan;
use crate::operator::KeyFilters;
use crate::scan::Reader;
use crate::spans::{Targets, Versions, targets};
use crate::{Context, PlanRef, Scope};

pub struct ScanFragment {
    pub scan: PlanRef<Scan>,
    /// What the ranges do with the entries before they send them.
    pub steps: Vec<&'static str>,
    /// The whole index, if the keys depend on other rows.
    pub spans: Vec<Span>,
}

/// The scans of `plan`, in the order in which EXPLAIN shows them. The statement has `params` parameters. Nothing is read.
pub async fn fragments(ctx: &Context, plan: &PlanRef, params: usize) -> SqlResult<Vec<ScanFragment>> {
    let (mut found, mut pending) = (Vec::new(), vec![(plan.clone(), None, false)]);
    while let Some((plan, reduction, is_limited)) = pending.pop() {
        let shuffle = if is_limited { None } else { shuffle_of(ctx, &plan, reduction.is_some()).await? };
        if let Some(scan) = plan.try_map(|plan| plan.node.scan()) {
            let has_slot =
                |expr: &Expr| expr.any(&mut |part| matches!(part, Expr::Param { index, .. } if *index >= params));
            found.push(match &plan.node {
                Node::Scan(_) => of_scan(ctx, scan, !plan.node.any_expr(has_slot), reduction).await?,
                _ => ScanFragment { spans: vec![Reader::new(ctx, &scan)?.index().span()], steps: vec!["lookup"], scan },
            });
        }
        let reduction = match plan.node {
            _ if shuffle.is_some() => shuffle,
            Node::Project { .. } => reduction,
            Node::Filter { .. } if ShuffledPlan::of(&plan).is_some() => reduction,
            _ => reduction_below(ctx, &plan).await?,
        };
        // Whether the consumer of the first input may stop early.
        let is_limited = match plan.node {
            Node::Limit { .. } => true,
            Node::Sort { presorted: 0, .. }
            | Node::Aggregate { ordered: false, .. }
            | Node::Window { ordered: false, .. } => false,
            _ => is_limited,
        };
        let inputs = if matches!(plan.node, Node::Limit { .. }) { 1 } else { plan.node.input_list().len() };
        pending.extend((0..inputs).rev().map(|input| (plan.input(input), reduction, is_limited && input == 0)));
    }
    Ok(found)
}

/// The last step of the scans below `plan`, if that is shuffled. `is_reduced`: the tasks begin an aggregate or a top-n above it.
async fn shuffle_of(ctx: &Context, plan: &PlanRef, is_reduced: bool) -> SqlResult<Option<&'static str>> {
    let Some(shuffled) = (if is_reduced { ShuffledPlan::of(plan) } else { ShuffledPlan::for_all_rows(plan) }) else {
        return Ok(None);
    };
    Ok(shuffled.open(ctx, shuffled.all_rows(), &Scope::default()).await?.map(|_| shuffled.name()))
}

/// The first step of `plan` that the ranges of its input would do.
async fn reduction_below(ctx: &Context, plan: &PlanRef) -> SqlResult<Option<&'static str>> {
    let scope = &Scope::default();
    Ok(match &plan.node {
        Node::Aggregate { .. } => {
            reduction::partial_groups(ctx, plan, &KeyFilters::new(), scope).await?.map(|_| "partial aggregate")
        }
        Node::Sort { keys, limit, presorted: 0, .. } => {
            let limit = limit_count(ctx, limit).await?;
            reduction::first_rows(ctx, &plan.input(0), keys, limit, scope).await?.map(|_| "top-n")
        }
        _ => None,
    })
}

async fn of_scan(
    ctx: &Context,
    scan: PlanRef<Scan>,
    has_known_keys: bool,
    reduction: Option<&'static str>,
) -> SqlResult<ScanFragment> {
    let mut reader = Reader::new(ctx, &scan)?;
    let targets = match has_known_keys {
        true => targets(ctx, reader.index(), &scan.ranges, Versions::OfSnapshot).await?,
        false => Targets::of_index(reader.index()),
    };
    let spans = match targets {
        Targets::Spans(spans) => spans,
        Targets::Points(keys) => {
            return Ok(ScanFragment {
                scan,
                steps: vec!["lookup"],
                spans: keys.into_iter().map(Span::point).collect(),
            });
        }
    };
    if let Some(filter) = &scan.filter {
        reader.push_down(ctx, filter, scan.lock.is_some());
    }
    let filters = !spans.is_empty() && reader.program(ctx, &spans).is_some();
    let steps = ["scan"].into_iter().chain(filters.then_some("filter")).chain(reduction).collect();
    Ok(ScanFragment { scan, steps, spans })
}
