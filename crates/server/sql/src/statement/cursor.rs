//! Cursors: portals that SQL can fetch from, also backwards.
//!
//! A cursor that locks rows or calls a volatile function computes only the rows that are fetched. Any other computes its remaining
//! rows before a later write of its transaction, and at READ COMMITTED before any later query. A data error still waits for the
//! FETCH that reaches its row, unless the cursor is WITH HOLD.

pub mod changed_keys;
mod current_of;
pub mod state;

use executor::HeldRows;
use gateway::Effect;
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::FetchDirection;
use types::Row;

pub use self::current_of::fill_current_of;
use self::state::{Cursor, CursorOptions, no_such_cursor};
use super::execution::Consumer;
use super::portal::{CursorMark, Portal, PortalChanges, Progress};
use super::{Execution, Request, StatementContext, history, runner, transaction};

/// Rows read at a time when a cursor moves.
const STEP: usize = 1024;

pub async fn open(cx: &StatementContext, name: &str, request: Request<'_>, options: CursorOptions) -> SqlResult<()> {
    cx.state().note_volatile_operation();
    let portals = &cx.session.portals;
    portals.check_unused(name)?;
    let (execution, snapshot) = match &request.prepared.statement {
        Some(syntax::ast::Statement::Query(query)) => {
            let request = Request { prepared: request.prepared.for_cursor(query), ..request };
            let mut snapshot = history::begin_prepared(cx, request.prepared).await?;
            let invocation = runner::admit(cx, request, &mut snapshot).await?;
            if invocation.planned.writes {
                let message = "DECLARE CURSOR must not contain data-modifying statements in WITH";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            (runner::open(cx, &snapshot, invocation, Consumer::Portal { first: 0 }).await?, Some(snapshot.reads))
        }
        _ => (Box::pin(runner::start(cx, request, Consumer::Routine, None)).await?, None),
    };
    let Some(fields) = execution.fields().map(<[Field]>::to_vec) else {
        return Err(SqlError::new(
            sqlstate::INVALID_CURSOR_DEFINITION,
            "cannot open a statement without results as cursor",
        ));
    };
    let described = execution.planned().cloned();
    let scrolls = options.scroll.unwrap_or(!described.as_ref().is_some_and(|planned| planned.locks));
    let memory = cx.server().statement_budget(&cx.state().active());
    let seen = scrolls.then(|| HeldRows::charged_to(memory.reservation()));
    let changed_keys =
        portals.key_watchers.watch(described.as_ref().map_or(&[][..], |planned| &planned.cursor_keys[..]));
    let cursor = Cursor { seen, snapshot, ..Cursor::new(options, cx.started_at, fields, changed_keys) };
    let depth = cx.session.block(|block| block.depth()).unwrap_or(0);
    portals.create(
        name,
        request.prepared.clone(),
        described,
        depth,
        Progress::Running(Box::new(execution)),
        &cx.state().memory,
    )?;
    portals.with(name, |portal| portal.cursor = Some(Box::new(cursor)));
    Ok(())
}

pub async fn fetch(cx: &StatementContext, name: &str, direction: FetchDirection) -> SqlResult<(Vec<Field>, Vec<Row>)> {
    cx.state().note_volatile_operation();
    transaction::resume_statement(&cx.session);
    cx.session.forbid_speculation()?;
    let mut borrowed = cx.session.portals.borrow(name).ok_or_else(|| no_such_cursor(name))?;
    let portal = &mut *borrowed;
    let (serial, must_record) = (portal.serial, prepare_change(cx, portal));
    if portal.cursor.is_none() {
        Box::pin(adopt(cx, portal)).await?;
    }
    if !cx.is_nested() && portal.may_write() {
        cx.state().note_effect(Effect::Irreversible);
    }
    let (Some(cursor), Progress::Running(execution)) = (&mut portal.cursor, &mut portal.progress) else {
        return Err(SqlError::not_supported(format!(
            "fetching by SQL from portal \"{name}\", which has been run to its end,"
        )));
    };
    execution.check_not_failed()?;
    let mut passed = Vec::new();
    let mark = must_record.then(|| (cursor.position, cursor.current.clone(), cursor.is_past_end));
    let keeps_rows = must_record && !cursor.is_scrollable();
    let fetched = Position { cursor, execution, cx, passed: keeps_rows.then_some(&mut passed) }.fetch(direction).await;
    if let Some((position, current, is_past_end)) = mark {
        record_change(cx, |changes| {
            let first = CursorMark { position, current, is_past_end, passed: Vec::new() };
            changes.moved.entry(serial).or_insert(first).passed.extend(passed);
        });
    }
    let mut rows = fetched?;
    rows.iter_mut().for_each(|row| row.truncate(cursor.fields.len()));
    Ok((cursor.fields.clone(), rows))
}

/// MOVE. Returns the number of rows that [`fetch`] would return, without collecting those ahead of the cursor.
pub async fn skip(cx: &StatementContext, name: &str, direction: FetchDirection) -> SqlResult<u64> {
    use FetchDirection::{Backward, Forward, Relative};
    let is_on_row = |portal: &mut Portal| portal.cursor.as_ref().is_some_and(|cursor| cursor.current_row().is_some());
    match direction {
        // Unlike FETCH 0, it does not need to scroll.
        Forward(0) | Backward(0) | Relative(0) if cx.session.portals.with(name, is_on_row) == Some(true) => Ok(1),
        Forward(count) if count > 0 => {
            let mut skipped = 0;
            loop {
                let step = (count - skipped).min(STEP as i64);
                let found = fetch(cx, name, Forward(step)).await?.1.len() as i64;
                skipped += found;
                if found < step || skipped == count {
                    return Ok(skipped as u64);
                }
            }
        }
        _ => Ok(fetch(cx, name, direction).await?.1.len() as u64),
    }
}

/// Makes a portal of the protocol's Bind a cursor that moves only forward. Execute messages can still continue it.
async fn adopt(cx: &StatementContext, portal: &mut Portal) -> SqlResult<()> {
    let Some(fields) = portal.described.as_ref().filter(|planned| !planned.writes).and_then(|planned| planned.fields())
    else {
        return Err(SqlError::not_supported("fetching by SQL from a portal that is not a query"));
    };
    let fields = fields.to_vec();
    if let Progress::Bound(params) = &portal.progress {
        let request = Request::bound(&portal.prepared, params, portal.described.as_ref());
        let execution = runner::start(cx, request, Consumer::Portal { first: 0 }, None).await?;
        portal.progress = Progress::Running(Box::new(execution));
    }
    let (options, position) = (CursorOptions { scroll: Some(false), ..CursorOptions::default() }, portal.rows_sent);
    let keys = portal.described.as_ref().map_or(&[][..], |planned| &planned.cursor_keys[..]);
    let changed_keys = cx.session.portals.key_watchers.watch(keys);
    portal.cursor = Some(Box::new(Cursor { position, ..Cursor::new(options, cx.started_at, fields, changed_keys) }));
    Ok(())
}

pub fn close(cx: &StatementContext, name: &str) -> SqlResult<()> {
    let portal = cx.session.portals.remove(name).ok_or_else(|| no_such_cursor(name))?;
    if prepare_change(cx, &portal) {
        record_change(cx, |changes| changes.closed.push((name.to_owned(), portal)));
    }
    Ok(())
}

pub fn close_all(cx: &StatementContext) -> SqlResult<()> {
    cx.session.portals.cursor_names().iter().try_for_each(|name| close(cx, name))
}

/// Returns true if a change to the portal must be recorded for a restart of the outermost statement. A portal that still
/// reads from the transaction cannot be restored, so changing it rules out the restart.
fn prepare_change(cx: &StatementContext, portal: &Portal) -> bool {
    let mark = cx.session.transaction().retries.restart_point.as_ref().map(|point| point.portals);
    if !cx.is_nested() || mark.is_none_or(|mark| portal.serial >= mark) {
        return false;
    }
    if portal.is_reading() {
        cx.state().note_effect(Effect::Irreversible);
    }
    cx.state().may_retry_statement()
}

fn record_change(cx: &StatementContext, record: impl FnOnce(&mut PortalChanges)) {
    if let Some(point) = &mut cx.session.transaction().retries.restart_point {
        record(&mut point.portal_changes);
    }
}

/// Moves a cursor, which is before the first row (position 0), on a row, or after the last row.
struct Position<'a> {
    cursor: &'a mut Cursor,
    execution: &'a mut Execution,
    cx: &'a StatementContext,
    /// Receives a copy of the rows that are taken from `execution`.
    passed: Option<&'a mut Vec<Row>>,
}

impl Position<'_> {
    async fn fetch(&mut self, direction: FetchDirection) -> SqlResult<Vec<Row>> {
        match direction {
            FetchDirection::Forward(0) | FetchDirection::Backward(0) | FetchDirection::Relative(0) => {
                self.current().await
            }
            FetchDirection::Forward(count) if count > 0 => self.forward(count as u64).await,
            FetchDirection::Backward(count) if count < 0 => self.forward(count.unsigned_abs()).await,
            FetchDirection::Forward(count) | FetchDirection::Backward(count) => {
                self.backward(count.unsigned_abs()).await
            }
            FetchDirection::Absolute(to) if to >= 0 => self.go_to(to as u64).await,
            FetchDirection::Absolute(to) => {
                while !self.forward(STEP as u64).await?.is_empty() {}
                let end = self.cursor.position;
                self.go_to(end.saturating_sub(to.unsigned_abs())).await
            }
            FetchDirection::Relative(by) => {
                let to = self.cursor.position.saturating_add_signed(by);
                self.go_to(to).await
            }
        }
    }

    /// The current row.
    async fn current(&mut self) -> SqlResult<Vec<Row>> {
        let position = self.cursor.position;
        match position.checked_sub(1) {
            None => Ok(Vec::new()),
            Some(_) if self.cursor.is_past_end => Ok(Vec::new()),
            Some(before) => {
                self.must_scroll()?;
                self.cursor.position = before;
                self.forward(1).await
            }
        }
    }

    /// Moves to the row at this position, and returns it if it exists.
    async fn go_to(&mut self, to: u64) -> SqlResult<Vec<Row>> {
        let Some(before) = to.checked_sub(1) else {
            if self.cursor.position > 0 {
                self.must_scroll()?;
            }
            self.cursor.position = 0;
            return Ok(Vec::new());
        };
        if before < self.cursor.position {
            self.must_scroll()?;
            self.cursor.position = before;
        }
        while self.cursor.position < before {
            let step = (before - self.cursor.position).min(STEP as u64);
            if self.forward(step).await?.is_empty() {
                return Ok(Vec::new());
            }
        }
        self.forward(1).await
    }

    async fn forward(&mut self, count: u64) -> SqlResult<Vec<Row>> {
        let mut out = Vec::new();
        // After scrolling back, the cursor first returns the rows that it has already read.
        if let Some(seen) = &self.cursor.seen {
            let from = (self.cursor.position as usize).min(seen.len());
            let to = from.saturating_add(usize::try_from(count).unwrap_or(usize::MAX)).min(seen.len());
            out.extend(seen.rows()[from..to].iter().cloned());
        }
        while (out.len() as u64) < count {
            let step = (count - out.len() as u64).min(STEP as u64) as usize;
            let Some(rows) = self.cx.guard(self.execution.resume_with_keys(step)).await? else {
                // The cursor ends up after the last row, whose position is one more than that of the last row.
                self.cursor.position += out.len() as u64 + u64::from(!self.cursor.at_end(out.len() as u64));
                self.cursor.current = None;
                self.cursor.is_past_end = !self.cursor.is_scrollable();
                return Ok(out);
            };
            if let Some(seen) = &mut self.cursor.seen {
                seen.extend(rows.clone())?;
            }
            if let Some(passed) = &mut self.passed {
                passed.extend_from_slice(&rows);
            }
            out.extend(rows);
        }
        self.cursor.position += out.len() as u64;
        if !self.cursor.is_scrollable() {
            self.cursor.current = out.last().cloned();
        }
        Ok(out)
    }

    async fn backward(&mut self, count: u64) -> SqlResult<Vec<Row>> {
        self.must_scroll()?;
        let Some(seen) = &self.cursor.seen else { return Ok(Vec::new()) };
        let last = self.cursor.position.saturating_sub(1).min(seen.len() as u64);
        let first = last.saturating_sub(count);
        let mut rows = seen.rows()[first as usize..last as usize].to_vec();
        rows.reverse();
        // The cursor ends up on the last row returned, or before the first row if there were too few.
        self.cursor.position = if last - first < count { 0 } else { first + 1 };
        Ok(rows)
    }

    fn must_scroll(&self) -> SqlResult<()> {
        if self.cursor.is_scrollable() {
            return Ok(());
        }
        Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
            .with_hint("Declare it with SCROLL option to enable backward scan."))
    }
}
