//! Computes the rows and the state of a view in new storage, a batch at a time.

use catalog::Table;
use env::{BoxFuture, FastPath};
use keyspace::Timestamp;
use planner::optimise::incremental::{Circuit, Grouping, Mapping, Step, StepKind};
use sqlstate::SqlResult;
use txn::Isolation;

use super::bag::Bag;
use super::groups::Groups;
use super::progress::Progress;
use super::reader::Cursor;
use super::row_changes::rows_of;
use super::rows;
use crate::Context;

/// Returns the row count. `is_schema_committed`: no earlier statement of the transaction has changed the catalog.
pub fn build<'a>(
    ctx: &'a Context,
    view: &'a Table,
    circuit: &'a Circuit,
    is_schema_committed: bool,
) -> BoxFuture<'a, SqlResult<u64>> {
    Box::pin(async move {
        let at = read_timestamp(ctx);
        let count = fill(&Build { ctx: &ctx.without_clock(), view, circuit }, &circuit.root, &Consumer::View).await?;
        let has_private_rows = circuit
            .sources
            .iter()
            .any(|table| table.is_temporary() || ctx.txn().writes().has_own_writes(ctx.snapshot(), &rows_of(table)));
        // Otherwise the rows are not those of any timestamp, and the view's job computes them again.
        if is_schema_committed && !has_private_rows && read_timestamp(ctx) == at {
            Progress::new(circuit, at).store(ctx, view)?;
        }
        Ok(count)
    })
}

fn read_timestamp(ctx: &Context) -> Timestamp {
    match ctx.txn().isolation() {
        Isolation::Serializable => ctx.txn().timestamp().at,
        Isolation::ReadCommitted | Isolation::RepeatableRead => ctx.snapshot().timestamp,
    }
}

struct Build<'a> {
    ctx: &'a Context,
    view: &'a Table,
    circuit: &'a Circuit,
}

/// Where the rows of an operator go.
enum Consumer<'a> {
    View,
    Groups(&'a Grouping),
    Map(&'a Mapping, &'a Consumer<'a>),
    /// Only the operator's state is wanted.
    Nothing,
}

/// Fills the state of an operator, and passes its rows on. Returns the number of rows that reach the view.
fn fill<'a>(build: &'a Build<'a>, step: &'a Step, consumer: &'a Consumer<'a>) -> BoxFuture<'a, SqlResult<u64>> {
    Box::pin(async move {
        let (is_wanted, mut count) = (!matches!(consumer, Consumer::Nothing), 0);
        match &step.kind {
            StepKind::Group(grouping) => {
                if !build.load_groups(step, grouping).await? {
                    fill(build, &step.inputs[0], &Consumer::Groups(grouping)).await?;
                }
                if is_wanted {
                    count = build.pass_groups(grouping, consumer).await?;
                }
            }
            StepKind::Map(mapping) if is_wanted && step.has_state() => {
                count = fill(build, &step.inputs[0], &Consumer::Map(mapping, consumer)).await?;
            }
            StepKind::Union if step.has_state() => {
                for input in &step.inputs {
                    count += fill(build, input, consumer).await?;
                }
            }
            StepKind::Source(_)
            | StepKind::Map(_)
            | StepKind::Union
            | StepKind::Join(_)
            | StepKind::PerGroup
            | StepKind::PerRow(_) => {
                for input in &step.inputs {
                    fill(build, input, &Consumer::Nothing).await?;
                }
                if is_wanted {
                    count = build.pass_query(step, consumer).await?;
                }
            }
        }
        Ok(count)
    })
}

impl Build<'_> {
    async fn pass_query(&self, step: &Step, consumer: &Consumer<'_>) -> SqlResult<u64> {
        let (mut cursor, mut count) = (Cursor::open(self.ctx, self.circuit.rows(step))?, 0);
        while let Some(batch) = cursor.next_rows().await? {
            let mut rows = Bag::new(self.ctx);
            batch.into_iter().try_for_each(|row| rows.add(row, 1))?;
            count += self.pass(rows, consumer).await?;
        }
        Ok(count)
    }

    /// Fills the state of a grouping from a query that aggregates, and returns true, if there is one.
    async fn load_groups(&self, step: &Step, grouping: &Grouping) -> SqlResult<bool> {
        let is_allowed = self.ctx.fast_paths().is_enabled(FastPath::GroupedViewBuild);
        let Some(query) = self.circuit.partial_groups(step, grouping).filter(|_| is_allowed) else { return Ok(false) };
        self.ctx.fast_paths().count(FastPath::GroupedViewBuild);
        let mut cursor = Cursor::open(self.ctx, query)?;
        while let Some(parts) = cursor.next_rows().await? {
            Groups::new(self.ctx, self.view, grouping).load(parts).await?;
        }
        Ok(true)
    }

    async fn pass_groups(&self, grouping: &Grouping, consumer: &Consumer<'_>) -> SqlResult<u64> {
        let groups = Groups::new(self.ctx, self.view, grouping);
        let (mut scan, mut count, mut is_first) = (groups.scan(), 0, true);
        loop {
            let (page, mut rows) = (scan.next_page().await?, Bag::new(self.ctx));
            page.iter().try_for_each(|entry| groups.add_stored(Some(&entry.value[..]), &mut rows))?;
            if std::mem::take(&mut is_first) && page.is_empty() {
                groups.add_stored(None, &mut rows)?;
            }
            count += self.pass(rows, consumer).await?;
            if page.is_empty() {
                return Ok(count);
            }
        }
    }

    async fn pass(&self, mut batch: Bag, mut consumer: &Consumer<'_>) -> SqlResult<u64> {
        loop {
            match consumer {
                Consumer::Map(mapping, next) => {
                    batch = batch.map(self.ctx, mapping).await?;
                    consumer = *next;
                }
                Consumer::Groups(grouping) => {
                    return Groups::new(self.ctx, self.view, grouping).update(&batch, None).await.map(|()| 0);
                }
                Consumer::View => {
                    rows::store(self.ctx, self.view, self.circuit.key.as_deref(), &batch, true).await?;
                    return Ok(batch.entries().map(|(_, weight)| weight.unsigned_abs()).sum());
                }
                Consumer::Nothing => return Ok(0),
            }
        }
    }
}
