//! Lets the ranges do the first step of an aggregate or a top-n whose input is a scan.

use catalog::SqlResult;
use expr::fragment::Reduction;
use expr::{Accumulator, Aggregate, Expr, SortKey};
use planner::plan::expression::{is_volatile, substitute};
use planner::plan::failure::can_fail;
use planner::plan::{Node, Plan};

use super::project::Project;
use crate::profile::Recorder;
use crate::scan::FragmentScan;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

/// Fewer rows are cheaper to send than a fragment is to prepare.
const ROWS_MIN: f64 = 50.0;

/// A page has some thousand rows. With more groups, or a larger limit, than this it would hardly shrink.
const TUPLES_MAX: usize = 1000;

/// An operator that returns partial groups: their keys, then a state for each call. `None` if that is not possible.
pub async fn partial_groups(ctx: &Context, plan: &PlanRef, scope: &Scope) -> SqlResult<Option<BoxOperator>> {
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, ordered } = &plan.node else { return Ok(None) };
    let has_partial_form = |call: &Aggregate| {
        call.user.is_none()
            && !call.distinct
            && call.order_by.is_empty()
            && Accumulator::new(call).is_ok_and(|state| state.has_partial_form())
    };
    let is_small = plan.rows <= (TUPLES_MAX as f64).min(input.rows / 2.0);
    if !is_small || scan_below(input).is_none() || !aggregates.iter().all(has_partial_form) {
        return Ok(None);
    }
    let reduction = Reduction::Aggregate { keys: keys.clone(), calls: aggregates.clone() };
    open(ctx, &plan.input(0), reduction, !ordered, scope).await
}

/// An operator that returns at least the first `limit` rows of `input` by `keys`, unsorted.
pub async fn first_rows(
    ctx: &Context,
    input: &PlanRef,
    keys: &[SortKey],
    limit: usize,
    scope: &Scope,
) -> SqlResult<Option<BoxOperator>> {
    if limit > TUPLES_MAX.min(input.rows as usize / 10) || scan_below(input).is_none() {
        return Ok(None);
    }
    let scan = open(ctx, input, Reduction::TopN { keys: keys.to_vec(), limit }, true, scope).await?;
    Ok(match input.node {
        Node::Project { .. } => scan.map(|scan| Box::new(Project::new(scan, input, &Demand::default())) as BoxOperator),
        _ => scan,
    })
}

/// The scan that `plan` is or projects. The projection is skipped for most rows, so it must have no effect.
fn scan_below(plan: &Plan) -> Option<&Plan> {
    let is_harmless = |expr: &Expr| !is_volatile(expr) && !expr.calls_routine();
    let scan = match &plan.node {
        Node::Project { input, exprs } if exprs.iter().all(is_harmless) => input,
        _ => plan,
    };
    (matches!(scan.node, Node::Scan(_)) && scan.rows >= ROWS_MIN).then_some(scan)
}

async fn open(
    ctx: &Context,
    input: &Plan,
    mut reduction: Reduction,
    may_divide: bool,
    scope: &Scope,
) -> SqlResult<Option<BoxOperator>> {
    let Some(plan @ Plan { node: Node::Scan(node), .. }) = scan_below(input) else { return Ok(None) };
    if let Node::Project { exprs, .. } = &input.node {
        let mut evaluated = reduction.exprs_mut();
        evaluated.iter_mut().for_each(|expr| substitute(expr, exprs));
        // An error in any row must still be raised.
        if exprs.iter().any(|expr| can_fail(expr) && !evaluated.iter().any(|known| known.same_as(expr))) {
            return Ok(None);
        }
    }
    let scan = FragmentScan::open(ctx, node, reduction, may_divide).await?;
    Ok(scan.map(|scan| Box::new(Reduced { scan, figures: scope.reduced_scan(plan) }) as BoxOperator))
}

struct Reduced {
    scan: FragmentScan,
    figures: Option<Recorder>,
}

impl Operator for Reduced {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let start = ctx.shared.env.now();
            let (batch, rows) = self.scan.next(ctx).await?.unzip();
            if let Some(figures) = &self.figures {
                figures.record(rows.unwrap_or(0), ctx.shared.env.now().since(start));
            }
            Ok(batch)
        })
    }
}
