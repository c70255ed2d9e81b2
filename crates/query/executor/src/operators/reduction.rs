//! Lets other nodes do the first step of an aggregate or a top-n: the ranges of a scan, or the tasks of a shuffle.

use columnar::fragment::Reduction;
use functions::{Accumulator, Aggregate, Expr, SortKey};
use planner::plan::Node;
use planner::plan::expression::{is_volatile, substitute};
use planner::plan::failure::can_fail;
use sqlstate::SqlResult;
use types::SqlType;

use super::pipeline;
use super::project::{Project, input_column};
use super::shuffle::ShuffledPlan;
use crate::operator::KeyFilters;
use crate::plan_ref::node_part;
use crate::profile::Recorder;
use crate::scan::{FragmentScan, Wanted};
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

/// A page has some ten thousand rows. With more scattered groups than this it would hardly shrink.
const GROUPS_MAX: f64 = 20_000.0;

/// The largest limit of a top-n, and the most groups that count as a small result.
pub const FEW_TUPLES: usize = 1000;

/// An operator that returns partial groups: their keys, then a state for each call. `None` if that is not possible.
/// `key_filters` are for the columns of the aggregate's input.
pub async fn partial_groups(
    ctx: &Context,
    plan: &PlanRef,
    key_filters: &KeyFilters,
    scope: &Scope,
) -> SqlResult<Option<BoxOperator>> {
    let (Node::Aggregate { keys, aggregates, .. }, Some(source)) = (&plan.node, source_of_groups(ctx, plan)) else {
        return Ok(None);
    };
    let reduction = Reduction::Aggregate { keys: keys.clone(), calls: aggregates.clone() };
    source.open(ctx, reduction, key_filters, plan.rows <= FEW_TUPLES as f64, scope).await
}

fn source_of_groups(ctx: &Context, plan: &PlanRef) -> Option<Source> {
    let Node::Aggregate { input, keys, grouping_sets: None, aggregates, ordered } = &plan.node else { return None };
    let has_partial_form = |call: &Aggregate| {
        call.user.is_none()
            && !call.distinct
            && call.order_by.is_empty()
            && Accumulator::new(call).is_ok_and(|state| state.has_partial_form())
    };
    let shrinks = keys.is_empty()
        || keys.iter().any(is_part_of_document)
        || ctx.fast_paths().are_eager()
        || plan.rows <= input.rows / 2.0 && (*ordered || plan.rows <= GROUPS_MAX);
    let source = Source::of(ctx, plan.input(0)).filter(|_| shrinks && aggregates.iter().all(has_partial_form))?;
    (!*ordered || source.shuffled.is_none()).then_some(source)
}

/// Whether the first step of an aggregate is better done here than by a pipeline: it saves sending rows between nodes, or its
/// result is too small for the merge to matter. But only a pipeline uses the followers of a range.
pub fn is_best_for_groups(ctx: &Context, plan: &PlanRef) -> bool {
    source_of_groups(ctx, plan).filter(|source| !source.is_spread(ctx)).is_some_and(|source| match source.shuffled {
        Some(shuffled) => shuffled.is_shuffled(ctx),
        None => plan.rows <= FEW_TUPLES as f64 || !ctx.txn().reads().is_on_single_node(),
    })
}

/// The same for a top-n of `input`.
pub fn is_best_for_first_rows(ctx: &Context, input: &PlanRef) -> bool {
    let source = Source::of(ctx, input.clone()).filter(|source| !source.is_spread(ctx));
    source.is_some_and(|source| source.shuffled.is_none_or(|shuffled| shuffled.is_shuffled(ctx)))
}

/// The number of groups of such a key is unknown, but even a group for each row is smaller than the documents.
fn is_part_of_document(key: &Expr) -> bool {
    let mut is_document =
        |part: &Expr| matches!(part, Expr::Column { ty, .. } if matches!(ty.base(), SqlType::JSONB | SqlType::JSON));
    !is_document(key) && key.any(&mut is_document)
}

/// An operator that returns at least the first `limit` rows of `input` by `keys`, unsorted.
pub async fn first_rows(
    ctx: &Context,
    input: &PlanRef,
    keys: &[SortKey],
    limit: usize,
    scope: &Scope,
) -> SqlResult<Option<BoxOperator>> {
    let shrinks = limit <= FEW_TUPLES && (limit <= input.rows as usize / 10 || ctx.fast_paths().are_eager());
    let Some(source) = Source::of(ctx, input.clone()).filter(|_| shrinks) else { return Ok(None) };
    let reduction = Reduction::TopN { keys: keys.to_vec(), limit };
    let scan = source.open(ctx, reduction, &KeyFilters::new(), true, scope).await?;
    Ok(match input.node {
        Node::Project { .. } => scan.map(|scan| Box::new(Project::new(scan, input, &Demand::default())) as BoxOperator),
        _ => scan,
    })
}

/// A large scan or a shuffled plan, and the projection above it if there is one.
struct Source {
    plan: PlanRef,
    shuffled: Option<ShuffledPlan>,
    projection: Option<PlanRef<Vec<Expr>>>,
}

impl Source {
    /// The projection is skipped for most rows, so it must have no effect.
    fn of(ctx: &Context, plan: PlanRef) -> Option<Source> {
        let below = if let Node::Project { input, .. } = &plan.node { Some(&**input) } else { None };
        let is_large_scan = matches!(&below.unwrap_or(&*plan).node, Node::Scan(scan) if ctx.is_large(scan));
        let source = if below.is_some() { plan.input(0) } else { plan.clone() };
        let shuffled = ShuffledPlan::of(&source);
        if !is_large_scan && shuffled.is_none() {
            return None;
        }
        let projection = plan.try_map(|plan| match &plan.node {
            Node::Project { exprs, .. } => Some(exprs),
            _ => None,
        });
        let is_harmless = |expr: &Expr| !is_volatile(expr) && !expr.calls_routine();
        let may_skip = projection.as_ref().is_none_or(|exprs| exprs.iter().all(is_harmless));
        may_skip.then_some(Source { plan: source, shuffled, projection })
    }

    fn is_spread(&self, ctx: &Context) -> bool {
        matches!(&self.plan.node, Node::Scan(scan) if pipeline::is_spread(ctx, scan))
    }

    async fn open(
        &self,
        ctx: &Context,
        mut reduction: Reduction,
        key_filters: &KeyFilters,
        is_small: bool,
        scope: &Scope,
    ) -> SqlResult<Option<BoxOperator>> {
        let mut key_filters = key_filters.clone();
        if let Some(exprs) = &self.projection {
            let mut evaluated = reduction.exprs_mut();
            evaluated.iter_mut().for_each(|expr| substitute(expr, exprs));
            // An error in any row must still be raised.
            if exprs.iter().any(|expr| can_fail(expr) && !evaluated.iter().any(|known| known.same_as(expr))) {
                return Ok(None);
            }
            key_filters.retain_mut(|(column, _)| input_column(exprs, *column).map(|below| *column = below).is_some());
        }
        if let Some(shuffled) = &self.shuffled {
            return if key_filters.is_empty() {
                Box::pin(shuffled.open(ctx, reduction, scope)).await
            } else {
                Ok(None)
            };
        }
        let node = node_part!(self.plan, Node::Scan(scan) => scan);
        let wanted =
            Wanted { targets: None, filter: node.filter.as_ref(), key_filters: &key_filters, reduction, is_small };
        let scan = Box::pin(FragmentScan::open(ctx, &node, wanted)).await?;
        Ok(scan.map(|scan| Box::new(Reduced { scan, figures: scope.reduced_scan(&self.plan) }) as BoxOperator))
    }
}

struct Reduced {
    scan: FragmentScan,
    figures: Option<Recorder>,
}

impl Operator for Reduced {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let start = ctx.shared.env.now();
            let batch = self.scan.next(ctx).await?;
            if let Some(figures) = &self.figures {
                figures.record(self.scan.take_rows_passed(), ctx.shared.env.now().since(start));
            }
            Ok(batch)
        })
    }
}
