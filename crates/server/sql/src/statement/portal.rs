//! Portals: statements with their parameters and their progress. SQL cursors are portals too.
//!
//! Later statements of the transaction must not change what a portal has yet to read. Before a top-level statement
//! writes, or moves to another timestamp, open portals are therefore read to their end into memory.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use env::Reservation;
use env::sync::Mutex;
use gateway::providers::CursorRow;
use settings::SessionMemory;
use sqlstate::{SqlError, SqlResult};
use types::Row;

use super::cursor::state::Cursor;
use super::results::StoredResult;
use super::{BoundParameters, Execution, Planned, Prepared};

pub struct Portal {
    pub prepared: Arc<Prepared>,
    /// See [`NamedStatement::described`](super::named::NamedStatement::described).
    pub described: Option<Arc<Planned>>,
    pub progress: Progress,
    pub cursor: Option<Box<Cursor>>,
    /// The rows that Execute messages have taken.
    pub(super) rows_sent: u64,
    /// The number of savepoints that enclose it. `None` for a cursor that has outlived its transaction.
    depth: Option<usize>,
    /// True for the cursor of a running FOR loop.
    pub(super) is_pinned: bool,
    /// Portals are numbered in the order of their creation.
    pub(super) serial: u64,
    /// Its part of the session's memory, if it has a name.
    _charge: Option<Reservation>,
}

pub enum Progress {
    Bound(BoundParameters),
    Running(Box<Execution>),
    /// The statement has run to its end, and its rows are fetched with a row limit.
    Stored(Box<StoredResult>),
    Done,
}

impl Portal {
    /// Records that an Execute message has taken rows.
    pub fn advance(&mut self, rows: u64) {
        self.rows_sent += rows;
        if let Some(cursor) = self.cursor.as_mut().filter(|cursor| !cursor.is_scrollable()) {
            (cursor.position, cursor.current) = (cursor.position + rows, None);
        }
    }

    /// The columns that FETCH returns.
    pub fn fields(&self) -> Option<&[planner::plan::Field]> {
        self.cursor.as_ref().map(|cursor| &cursor.fields[..]).or_else(|| self.described.as_ref()?.fields())
    }

    pub fn is_binary(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.options.binary)
    }

    pub(super) fn is_holdable(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.options.hold)
    }

    /// True for a cursor that has outlived its transaction.
    pub(super) fn is_held(&self) -> bool {
        self.depth.is_none()
    }

    /// Detaches the portal from its transaction, so that a rollback leaves it open. It must have been read to its end.
    pub(super) fn hold(&mut self) {
        self.depth = None;
    }

    pub fn may_write(&self) -> bool {
        self.has_plan(|planned| planned.calls_volatile_routine)
    }

    /// True if a rollback to a savepoint could undo what computing its remaining rows does.
    pub(super) fn has_effects(&self) -> bool {
        self.may_write() || self.has_plan(|planned| planned.locks)
    }

    /// True if the error of a row can wait until that row is fetched. A commit must compute all rows of a cursor that outlives it,
    /// and the effects of a failed function must be rolled back.
    pub(super) fn may_defer_errors(&self) -> bool {
        !self.is_holdable() && !self.is_pinned && !self.has_effects()
    }

    fn has_plan(&self, test: fn(&Planned) -> bool) -> bool {
        let Progress::Running(execution) = &self.progress else { return false };
        execution.is_running() && execution.planned().is_some_and(|planned| test(planned))
    }

    /// See [`Execution::is_reading`].
    pub(super) fn is_reading(&self) -> bool {
        matches!(&self.progress, Progress::Running(execution) if execution.is_reading())
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(&self.progress, Progress::Running(execution) if execution.is_running())
    }
}

/// What the nested statements of one attempt have done to older portals, so that a restart can undo it.
#[derive(Default)]
pub(super) struct PortalChanges {
    /// By the portal's serial number.
    pub moved: BTreeMap<u64, CursorMark>,
    pub closed: Vec<(String, Portal)>,
}

/// The position of a cursor before it was moved.
pub(super) struct CursorMark {
    pub position: u64,
    pub current: Option<Row>,
    pub is_past_end: bool,
    /// The rows that it has passed since, if it cannot scroll back to them.
    pub passed: Vec<Row>,
}

#[derive(Default)]
pub struct Portals(Mutex<Table>);

#[derive(Default)]
struct Table {
    by_name: BTreeMap<String, Portal>,
    created: u64,
}

/// A portal that is taken out of the table while it runs. Dropping this puts it back.
pub struct Borrowed<'a> {
    portals: &'a Portals,
    entry: Option<(String, Portal)>,
}

impl Portals {
    /// Fails if the name is taken. The unnamed portal is simply replaced.
    pub fn check_unused(&self, name: &str) -> SqlResult<()> {
        if !name.is_empty() && self.contains(name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().by_name.is_empty()
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.lock().by_name.contains_key(name)
    }

    pub fn serial(&self, name: &str) -> Option<u64> {
        self.with(name, |portal| portal.serial)
    }

    /// Creates a portal under `depth` savepoints.
    pub(crate) fn create(
        &self,
        name: &str,
        prepared: Arc<Prepared>,
        described: Option<Arc<Planned>>,
        depth: usize,
        progress: Progress,
        memory: &SessionMemory,
    ) -> SqlResult<()> {
        let bytes = || {
            let params = if let Progress::Bound(params) = &progress { params.bytes() } else { 0 };
            name.len() + prepared.bytes_with(described.as_deref()) + params
        };
        let _charge = if name.is_empty() { None } else { Some(memory.charge(bytes(), "cursor")?) };
        let table = &mut *self.0.lock();
        let portal = Portal {
            prepared,
            described,
            progress,
            cursor: None,
            rows_sent: 0,
            depth: Some(depth),
            is_pinned: false,
            serial: table.created,
            _charge,
        };
        table.created += 1;
        table.by_name.insert(name.to_owned(), portal);
        Ok(())
    }

    pub fn with<T>(&self, name: &str, action: impl FnOnce(&mut Portal) -> T) -> Option<T> {
        self.0.lock().by_name.get_mut(name).map(action)
    }

    pub fn borrow(&self, name: &str) -> Option<Borrowed<'_>> {
        let entry = self.0.lock().by_name.remove_entry(name)?;
        Some(Borrowed { portals: self, entry: Some(entry) })
    }

    /// Returns false if there is no such portal.
    pub fn close(&self, name: &str) -> bool {
        self.0.lock().by_name.remove(name).is_some()
    }

    pub fn close_all(&self) {
        self.retain(|_| false);
    }

    pub(super) fn remove(&self, name: &str) -> Option<Portal> {
        self.0.lock().by_name.remove(name)
    }

    pub(super) fn cursor_names(&self) -> Vec<String> {
        self.0.lock().by_name.iter().filter(|(_, it)| it.cursor.is_some()).map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn pinned_names(&self) -> Vec<String> {
        self.0.lock().by_name.iter().filter(|(_, it)| it.is_pinned).map(|(name, _)| name.clone()).collect()
    }

    /// Reopens the portals that were closed, and moves cursors back to where they were.
    pub(super) fn undo(&self, changes: PortalChanges) {
        let PortalChanges { mut moved, closed } = changes;
        let table = &mut *self.0.lock();
        table.by_name.extend(closed);
        for portal in table.by_name.values_mut() {
            if let (Some(mark), Some(cursor), Progress::Running(execution)) =
                (moved.remove(&portal.serial), &mut portal.cursor, &mut portal.progress)
            {
                cursor.position = mark.position;
                cursor.current = mark.current;
                cursor.is_past_end = mark.is_past_end;
                execution.put_back(mark.passed);
            }
        }
    }

    /// Closes all but the cursors of earlier transactions.
    pub fn close_in_block(&self) {
        self.retain(|portal| portal.depth.is_none());
    }

    /// True if the block has declared a cursor WITH HOLD.
    pub(super) fn has_new_holdable(&self) -> bool {
        self.0.lock().by_name.values().any(|portal| portal.is_holdable() && portal.depth.is_some())
    }

    pub(super) fn close_before_commit(&self) {
        self.retain(|portal| (portal.is_holdable() || portal.is_pinned) && !portal.is_running());
    }

    pub(super) fn keep_after_commit(&self) {
        self.0.lock().by_name.values_mut().for_each(|portal| portal.depth = None);
    }

    pub(super) fn close_after_savepoint(&self, position: usize) {
        self.retain(|portal| portal.depth.is_none_or(|depth| depth <= position));
    }

    /// Savepoints have been released, and `depth` are left.
    pub(super) fn release(&self, depth: usize) {
        self.0.lock().by_name.values_mut().for_each(|portal| portal.depth = portal.depth.map(|own| own.min(depth)));
    }

    pub(super) fn mark(&self) -> u64 {
        self.0.lock().created
    }

    pub(super) fn close_since(&self, mark: u64) {
        self.retain(|portal| portal.serial < mark);
    }

    fn retain(&self, keep: impl Fn(&Portal) -> bool) {
        self.0.lock().by_name.retain(|_, portal| keep(portal));
    }

    /// The names of the portals that still need their transaction.
    pub(super) fn running(&self, is_wanted: fn(&Portal) -> bool) -> Vec<String> {
        let is_meant = |portal: &Portal| portal.is_running() && is_wanted(portal);
        self.0.lock().by_name.iter().filter(|(_, portal)| is_meant(portal)).map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn cursor_rows(&self) -> Vec<CursorRow> {
        let row = |(name, portal): (&String, &Portal)| {
            let cursor = portal.cursor.as_ref()?;
            Some(CursorRow {
                name: name.clone(),
                statement: portal.prepared.source.to_string(),
                is_holdable: cursor.options.hold,
                is_binary: cursor.options.binary,
                is_scrollable: cursor.is_scrollable(),
                created_at: cursor.declared_at,
            })
        };
        self.0.lock().by_name.iter().filter_map(row).collect()
    }
}

impl Deref for Borrowed<'_> {
    type Target = Portal;

    fn deref(&self) -> &Portal {
        &self.entry.as_ref().expect("it is only taken on drop").1
    }
}

impl DerefMut for Borrowed<'_> {
    fn deref_mut(&mut self) -> &mut Portal {
        &mut self.entry.as_mut().expect("it is only taken on drop").1
    }
}

impl Drop for Borrowed<'_> {
    fn drop(&mut self) {
        self.portals.0.lock().by_name.extend(self.entry.take());
    }
}
