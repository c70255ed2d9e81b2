//! A statement that has started, and the shape of its result.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use executor::{Batch, HeldRows, Profile};
use planner::plan::Field;
use sqlstate::{Retry, SqlError, SqlResult};
use types::Row;

use super::Planned;
use super::compiled::{Operators, Tree};
use super::row_styles::RowStyles;

/// How the rows of a statement are going to be consumed.
#[derive(Clone, Copy)]
pub enum Consumer<'a> {
    /// All of them, by a caller that can discard them if the statement restarts.
    Draining,
    /// The same, with figures for EXPLAIN ANALYZE.
    Profiling(&'a Profile),
    /// In pieces, of which the first has this many rows. The statement cannot restart after that.
    Portal { first: usize },
    /// In pieces, by a routine. A conflict restarts the outermost statement.
    Routine,
    /// In pieces, by a routine that cannot restart. The statement itself can, until it has started.
    IrreversibleRoutine,
}

/// A started statement. It produces rows on demand, so rows that are never requested are not locked.
pub struct Execution {
    shape: ResultShape,
    running: Option<Operators>,
    ready: VecDeque<Row>,
    /// Charges materialized rows to the statement's memory budget.
    charge: Option<Box<HeldRows>>,
    count: u64,
    /// A call has failed or was cancelled, so rows may be lost.
    has_failed: bool,
    /// The error of the row that follows `ready`. See [`Execution::read_ahead`].
    deferred_error: Option<SqlError>,
    /// Set for a query whose rows are buffered while it may change their text form.
    styles: Option<Box<RowStyles>>,
}

/// What the client is told about a result besides its rows.
#[derive(Clone)]
pub enum ResultShape {
    Planned(Arc<Planned>),
    Command { tag: Cow<'static, str>, fields: Option<Box<[Field]>> },
}

impl ResultShape {
    /// The result columns; `None` for a statement that returns no rows.
    pub fn fields(&self) -> Option<&[Field]> {
        match self {
            ResultShape::Planned(planned) => planned.fields(),
            ResultShape::Command { fields, .. } => fields.as_deref(),
        }
    }

    /// The tag of CommandComplete after `rows` rows.
    pub fn tag(&self, rows: u64) -> String {
        self.tag_in(rows, &mut String::new()).to_owned()
    }

    /// Like [`ResultShape::tag`], in a buffer that the caller reuses.
    pub fn tag_in<'a>(&'a self, rows: u64, buffer: &'a mut String) -> &'a str {
        let verb = match self {
            ResultShape::Planned(planned) => planned.tag,
            ResultShape::Command { tag, fields: Some(_) } if tag == "FETCH" => &**tag,
            ResultShape::Command { tag, .. } => return tag,
        };
        buffer.clear();
        buffer.push_str(verb);
        buffer.push(' ');
        types::io::write_int(buffer, rows.cast_signed());
        buffer
    }
}

impl Execution {
    fn new(shape: ResultShape) -> Execution {
        Execution {
            shape,
            running: None,
            ready: VecDeque::new(),
            charge: None,
            count: 0,
            has_failed: false,
            deferred_error: None,
            styles: None,
        }
    }

    /// The result of a command that returns no rows.
    pub fn done(tag: impl Into<Cow<'static, str>>) -> Execution {
        let tag = tag.into();
        let digits = tag.bytes().rev().take_while(u8::is_ascii_digit).count();
        let count = tag[tag.len() - digits..].parse().unwrap_or(0);
        Execution { count, ..Execution::new(ResultShape::Command { tag, fields: None }) }
    }

    /// The result of a command that has computed its rows.
    pub fn with_rows(tag: &str, fields: Vec<Field>, rows: Vec<Row>) -> Execution {
        let shape = ResultShape::Command { tag: tag.to_owned().into(), fields: Some(fields.into()) };
        Execution { ready: rows.into(), ..Execution::new(shape) }
    }

    pub(super) fn of_plan(planned: Arc<Planned>, operators: Operators) -> Execution {
        let is_buffered = || planned.locks || planned.calls_volatile_routine || operators.ctx.txn().is_speculative();
        let styles = (planned.setting_use.may_change_output() && !planned.writes && is_buffered()).then(Box::default);
        Execution { running: Some(operators), styles, ..Execution::new(ResultShape::Planned(planned)) }
    }

    /// A statement that has finished, as on another node, with the rows that it returns. `count` are those that it has changed.
    pub(super) fn of_finished(planned: Arc<Planned>, count: usize, rows: Vec<Row>) -> Execution {
        Execution { count: count as u64, ready: rows.into(), ..Execution::new(ResultShape::Planned(planned)) }
    }

    pub fn shape(&self) -> &ResultShape {
        &self.shape
    }

    pub fn into_shape(self) -> ResultShape {
        self.shape
    }

    pub fn planned(&self) -> Option<&Arc<Planned>> {
        match &self.shape {
            ResultShape::Planned(planned) => Some(planned),
            ResultShape::Command { .. } => None,
        }
    }

    pub fn fields(&self) -> Option<&[Field]> {
        self.shape.fields()
    }

    /// The rows that the statement has changed, or else those that it has returned so far.
    pub fn row_count(&self) -> u64 {
        self.count
    }

    fn changes_rows(&self) -> bool {
        self.planned().is_some_and(|planned| planned.changes_rows)
    }

    /// The styles of the rows that have been computed so far. Those of later rows are not recorded.
    pub fn take_styles(&mut self) -> RowStyles {
        self.styles.take().map(|styles| *styles).unwrap_or_default()
    }

    /// True while it needs its transaction.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// True while it has rows to read from its transaction.
    pub(super) fn is_reading(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.is_detached)
    }

    /// Announces that the consumer may change settings after any row, however many it asks for.
    pub fn expect_setting_changes(&mut self) {
        if let Some(running) = &mut self.running {
            running.unchanged_max = 1;
        }
    }

    /// The next rows, at least one and at most `rows_max`; `None` at the end.
    pub async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        let mut rows = self.next_with_keys(rows_max).await?;
        if let Some(key) = self.planned().and_then(|planned| planned.cursor_keys.first()) {
            rows.iter_mut().flatten().for_each(|row| row.truncate(key.columns.start));
        }
        Ok(rows)
    }

    /// As [`Execution::next`], without an allocation for each row.
    pub async fn next_batch(&mut self, rows_max: usize) -> SqlResult<Option<Batch>> {
        let is_cursor = self.planned().is_some_and(|planned| !planned.cursor_keys.is_empty());
        if is_cursor || self.has_failed || !self.ready.is_empty() {
            return Ok(Box::pin(self.next(rows_max)).await?.map(Batch::from));
        }
        let Some(mut batch) = self.pull(rows_max).await? else { return Ok(None) };
        if batch.len() > rows_max {
            self.ready.extend(batch.split_off(rows_max));
        }
        if !self.changes_rows() {
            self.count += batch.len() as u64;
        }
        Ok(Some(batch))
    }

    async fn next_with_keys(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        self.check_not_failed()?;
        if self.ready.is_empty() {
            self.ready = self.pull(rows_max).await?.unwrap_or_default().into_rows().into();
        }
        let rows: Vec<Row> = match self.ready.len() <= rows_max {
            true => std::mem::take(&mut self.ready).into(),
            false => self.ready.drain(..rows_max).collect(),
        };
        if !self.changes_rows() {
            self.count += rows.len() as u64;
        }
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }

    /// As [`Execution::next`], for a portal that an earlier statement has started: a restart would not help it.
    pub async fn resume(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        self.next(rows_max).await.map_err(without_restart)
    }

    /// As [`Execution::resume`], with the keys that follow the columns of a cursor's rows.
    pub(super) async fn resume_with_keys(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        self.next_with_keys(rows_max).await.map_err(without_restart)
    }

    /// Puts back the rows that were consumed last, so that they are returned again.
    pub(super) fn put_back(&mut self, rows: Vec<Row>) {
        if !self.changes_rows() {
            self.count = self.count.saturating_sub(rows.len() as u64);
        }
        rows.into_iter().rev().for_each(|row| self.ready.push_front(row));
    }

    /// Runs the statement to its end and keeps its remaining rows in memory. It then no longer needs its transaction.
    pub async fn materialize(&mut self) -> SqlResult<()> {
        if self.has_failed {
            self.running = None;
            return Ok(());
        }
        self.prefetch(usize::MAX).await
    }

    /// Reads the remaining rows, but leaves the select list to be computed under the settings of each fetch. Returns false,
    /// without an effect, if the plan does not need or allow that.
    pub(super) async fn detach(&mut self) -> SqlResult<bool> {
        let may_detach = !self.has_failed && self.planned().is_some_and(|planned| planned.plan.is_repeatable());
        let Some(mut running) = self.running.take_if(|_| may_detach) else { return Ok(false) };
        self.has_failed = true;
        running.request(usize::MAX)?;
        running.forgo_reuse();
        let Tree { root, ctx, is_detached, .. } = &mut *running;
        if let Some(detaching) = root.detach(ctx, usize::MAX) {
            detaching.await?;
            *is_detached = true;
        }
        (self.has_failed, self.running) = (false, Some(running));
        Ok(!self.is_reading())
    }

    /// As [`Execution::materialize`], for rows that may never be fetched. The error of such a row waits until it is.
    pub(super) async fn read_ahead(&mut self) -> SqlResult<()> {
        match self.materialize().await {
            Err(error) if executor::is_caused_by_row(&error) => {
                (self.has_failed, self.deferred_error) = (false, Some(error));
                Ok(())
            }
            outcome => outcome,
        }
    }

    pub(super) async fn prefetch(&mut self, rows: usize) -> SqlResult<()> {
        self.check_not_failed()?;
        while self.running.is_some() && self.ready.len() < rows {
            let wanted = if rows == usize::MAX { rows } else { rows - self.ready.len() };
            let Some(batch) = self.pull(wanted).await?.map(Batch::into_rows) else { break };
            let ctx = &self.running.as_ref().expect("it has just returned rows").ctx;
            let charged = self.charge.get_or_insert_with(|| Box::new(HeldRows::new(ctx))).charge(&batch);
            charged.inspect_err(|_| self.has_failed = true)?;
            self.ready.extend(batch);
        }
        Ok(())
    }

    /// After ROLLBACK TO, a client may fetch from a portal that has failed. It must not appear to be at its end.
    pub fn check_not_failed(&self) -> SqlResult<()> {
        if self.has_failed {
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "portal cannot be run")
                .with_detail("It has failed before."));
        }
        Ok(())
    }

    async fn pull(&mut self, wanted: usize) -> SqlResult<Option<Batch>> {
        if let Some(error) = self.deferred_error.take() {
            self.has_failed = true;
            return Err(error);
        }
        let changes_rows = self.changes_rows();
        // After an error or a cancellation the operators are dropped, which stops their tasks.
        let Some(mut running) = self.running.take() else { return Ok(None) };
        self.has_failed = true;
        running.request(wanted)?;
        let batch = running.next().await?;
        if let (Some(styles), Some(batch)) = (&mut self.styles, &batch) {
            styles.record(&running.ctx, batch.len())?;
        }
        self.has_failed = false;
        match &batch {
            // The root does not count changed rows if it only projects the RETURNING list of a nested write.
            Some(batch) if changes_rows => self.count += batch.len() as u64,
            Some(_) => {}
            None => self.count = running.root.changed().unwrap_or(self.count),
        }
        self.running = Some(running).filter(|_| batch.is_some());
        Ok(batch)
    }
}

pub(super) fn without_restart(error: SqlError) -> SqlError {
    if error.0.retry == Retry::Statement { error.retryable(Retry::No) } else { error }
}
