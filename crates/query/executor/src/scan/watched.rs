//! A scan whose filter reads settings that may change between two of its rows.
//!
//! The ranges filter far ahead of the consumer, under the settings with which the scan began. Few consumers change a setting that
//! matters, so this is usually correct. After such a change it reads its spans once more without a filter, passes over the rows
//! that it has returned, and tests each further row in its turn. Both reads have the same snapshot and the same order.

use functions::Expr;
use planner::plan;
use planner::plan::expression::{conjunction, is_row_free, reads_settings};
use sqlstate::SqlResult;
use types::{EvalContext, Settings};

use super::source::Source;
use super::{Running, Scan, State};
use crate::deferred_error::{DeferredError, is_caused_by_row};
use crate::expressions::fold_constants;
use crate::spans::{SkipScan, Targets};
use crate::stepping::Step;
use crate::{Batch, Context, NextBatch, Operator, Rows, SettingsMark};

/// It ignores [`Operator::restrict`], because the second read must find exactly the rows that the first has returned.
pub struct WatchedScan {
    scan: Scan,
    step: Step,
    /// The rest of the scan's last batch.
    buffered: Rows,
    /// Set while the ranges evaluate the filter.
    pushed: Option<Box<Pushed>>,
    /// Set during the second read.
    terms: Option<Vec<Expr>>,
    error: DeferredError,
}

struct Pushed {
    /// The terms of the filter that read columns. The others are tested only once.
    terms: Vec<Expr>,
    /// The terms and the settings as the ranges have got them.
    folded: Option<Expr>,
    settings: Settings,
    mark: Box<dyn SettingsMark>,
    targets: Targets,
    returned: usize,
}

impl WatchedScan {
    /// Whether a change of settings may change which rows pass the filter.
    pub fn is_needed(filter: &Expr) -> bool {
        row_terms(filter).any(reads_settings)
    }

    /// Whether a second read of the scan is sure to have the order of the first.
    pub fn suits(node: &plan::Scan) -> bool {
        !node.reads_several_shards() && SkipScan::range_of(node).is_none()
    }

    pub fn new(scan: Scan) -> WatchedScan {
        let (step, error) = (scan.step.clone(), DeferredError::default());
        WatchedScan { scan, step, buffered: Rows::default(), pushed: None, terms: None, error }
    }

    async fn start(&mut self, ctx: &Context) -> SqlResult<()> {
        let Some(targets) = self.scan.find_targets(ctx).await? else {
            self.scan.state = State::Done;
            return Ok(());
        };
        self.scan.state = self.scan.start_at(ctx, targets.clone()).await?;
        let is_pushed = match &self.scan.state {
            State::Fragment(_, is_filtered) => *is_filtered,
            State::Running(Running { source: Source::Spans { scans, .. }, .. }) => scans.spec().program.is_some(),
            State::Running(_) | State::NotStarted | State::Done => false,
        };
        if is_pushed && let Some(mark) = ctx.mark_settings() {
            let terms: Vec<Expr> = self.scan.node.filter.iter().flat_map(row_terms).cloned().collect();
            let (folded, settings) = (folded_filter(&terms, ctx), ctx.shared.host.settings().clone());
            self.pushed = Some(Box::new(Pushed { terms, folded, settings, mark, targets, returned: 0 }));
        }
        Ok(())
    }

    /// Returns false at the end of the scan.
    async fn fill_buffer(&mut self, ctx: &Context) -> SqlResult<bool> {
        if self.buffered.len() == 0 {
            let Some(batch) = self.scan.next(ctx).await? else { return Ok(false) };
            self.buffered = batch.into_iter();
        }
        Ok(true)
    }

    /// Begins the second read, and passes over the rows up to the last one that was returned.
    async fn read_again(&mut self, ctx: &Context) -> SqlResult<()> {
        let Some(pushed) = self.pushed.take() else { return Ok(()) };
        let Pushed { terms, folded, settings, targets, mut returned, .. } = *pushed;
        let (node, demand) = (self.scan.node.clone(), self.scan.demand.clone());
        self.scan = Scan::unfiltered(node, &demand);
        self.scan.prepare(ctx)?;
        self.scan.state = self.scan.start_reading(ctx, targets).await?;
        (self.buffered, self.terms) = (Rows::default(), Some(terms));
        while returned > 0 && self.fill_buffer(ctx).await? {
            ctx.step().await?;
            let (Some(row), Some(filter)) = (self.buffered.next(), &folded) else { break };
            returned -= usize::from(filter.holds(&row, &EvalContext { settings: &settings, ..ctx.eval() })?);
        }
        Ok(())
    }

    /// Tests buffered rows until those of one step have passed.
    async fn test_step(&mut self, ctx: &Context, passed: &mut Batch) -> SqlResult<()> {
        'rows: while passed.len() < self.step.rows()
            && let Some(row) = self.buffered.next()
        {
            ctx.step().await?;
            for term in self.terms.as_deref().unwrap_or_default() {
                if !ctx.holds(term, &row).await? {
                    continue 'rows;
                }
            }
            passed.push(row);
        }
        Ok(())
    }
}

impl Pushed {
    /// Whether the ranges would still get the same filter.
    fn is_current(&mut self, ctx: &Context) -> bool {
        if self.mark.is_current() {
            return true;
        }
        let Some(mark) = ctx.mark_settings() else { return false };
        self.mark = mark;
        self.folded.as_ref().zip(folded_filter(&self.terms, ctx)).is_some_and(|(before, now)| {
            before.same_as(&now) && (self.settings == *ctx.shared.host.settings() || !reads_settings(before))
        })
    }
}

fn row_terms(filter: &Expr) -> impl Iterator<Item = &Expr> {
    filter.filter_terms().iter().filter(|term| !is_row_free(term))
}

fn folded_filter(terms: &[Expr], ctx: &Context) -> Option<Expr> {
    let mut filter = conjunction(terms.iter().cloned())?;
    fold_constants(&mut filter, ctx);
    Some(filter)
}

impl Operator for WatchedScan {
    fn reset(&mut self) -> bool {
        (self.buffered, self.pushed, self.error) = Default::default();
        // The second read has replaced the scan.
        self.terms.is_none() && self.scan.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            if matches!(self.scan.state, State::NotStarted) {
                Box::pin(self.start(ctx)).await?;
            }
            if self.pushed.as_mut().is_some_and(|pushed| pushed.is_current(ctx)) {
                match self.fill_buffer(ctx).await {
                    // The failing row may be one that the consumer reaches under other settings.
                    Err(error) if is_caused_by_row(&error) => {}
                    outcome => {
                        outcome?;
                        let batch = self.buffered.next_batch(self.step.rows());
                        match (&mut self.pushed, &batch) {
                            (Some(pushed), Some(batch)) => pushed.returned += batch.len(),
                            // A later change of settings does not restart a scan that has ended.
                            _ => self.pushed = None,
                        }
                        return Ok(batch);
                    }
                }
            }
            if self.pushed.is_some() {
                Box::pin(self.read_again(ctx)).await?;
            }
            if self.terms.is_none() {
                return self.scan.next(ctx).await;
            }
            while self.fill_buffer(ctx).await? {
                let mut passed = Batch::default();
                let outcome = Box::pin(self.test_step(ctx, &mut passed)).await;
                if let Some(batch) = self.error.batch(passed, outcome)? {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}
