//! Portals: statements with their parameters and their progress. SQL cursors are portals too.
//!
//! Later statements of the transaction must not change what a portal has yet to read. Before a top-level statement
//! writes, or moves to another timestamp, open portals are therefore read to their end into memory. A [lazy](Portal::is_lazy) one
//! keeps its snapshot instead, like the statement around a function.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use env::Reservation;
use env::sync::Mutex;
use gateway::providers::CursorRow;
use settings::SessionMemory;
use sqlstate::{SqlError, SqlResult};
use types::{Oid, Row};

use super::by_name::ByName;
use super::cursor::changed_keys::KeyWatchers;
use super::cursor::state::Cursor;
use super::results::StoredResult;
use super::{BoundParameters, Execution, Formats, Planned, Prepared};

pub struct Portal {
    pub prepared: Arc<Prepared>,
    /// See [`NamedStatement::described`](super::named::NamedStatement::described).
    pub described: Option<Arc<Planned>>,
    pub progress: Progress,
    /// The formats in which Execute sends its rows.
    pub formats: Formats,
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

    /// True if it would show that a row was computed before it is fetched.
    pub(super) fn is_lazy(&self) -> bool {
        self.has_plan(|planned| planned.calls_volatile_routine || planned.locks || !planned.plan.is_repeatable())
    }

    /// True if the error of a row can wait until that row is fetched. A commit must compute all rows of a cursor that outlives it.
    pub(super) fn may_defer_errors(&self) -> bool {
        !self.is_holdable() && !self.is_pinned
    }

    fn has_plan(&self, test: impl Fn(&Planned) -> bool) -> bool {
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
pub struct Portals {
    table: Mutex<ByName<Portal>>,
    /// These two summarise the table, so that a transaction without cursors does not have to search it.
    has_any: AtomicBool,
    may_have_running: AtomicBool,
    created: AtomicU64,
    pub(super) key_watchers: KeyWatchers,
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
        !self.has_any.load(Relaxed)
    }

    pub fn contains(&self, name: &str) -> bool {
        self.table.lock().get_mut(name).is_some()
    }

    /// Every change of the table or of a portal in it goes through this function.
    fn change<T>(&self, action: impl FnOnce(&mut ByName<Portal>) -> T) -> T {
        let table = &mut *self.table.lock();
        let result = action(table);
        let has_named = !table.named.is_empty();
        self.has_any.store(has_named || table.unnamed.is_some(), Relaxed);
        self.may_have_running.store(has_named || table.unnamed.as_ref().is_some_and(Portal::is_running), Relaxed);
        result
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
        let portal = Portal {
            prepared,
            described,
            progress,
            formats: Formats::default(),
            cursor: None,
            rows_sent: 0,
            depth: Some(depth),
            is_pinned: false,
            serial: self.created.fetch_add(1, Relaxed),
            _charge,
        };
        self.change(|table| table.insert(name, portal));
        Ok(())
    }

    pub fn with<T>(&self, name: &str, action: impl FnOnce(&mut Portal) -> T) -> Option<T> {
        self.change(|table| table.get_mut(name).map(action))
    }

    pub fn borrow(&self, name: &str) -> Option<Borrowed<'_>> {
        let portal = self.remove(name)?;
        Some(Borrowed { portals: self, entry: Some((name.to_owned(), portal)) })
    }

    /// Returns false if there is no such portal.
    pub fn close(&self, name: &str) -> bool {
        !self.is_empty() && self.remove(name).is_some()
    }

    pub fn close_all(&self) {
        self.change(|table| *table = ByName::default());
    }

    pub(super) fn remove(&self, name: &str) -> Option<Portal> {
        self.change(|table| table.remove(name))
    }

    pub(super) fn cursor_names(&self) -> Vec<String> {
        self.names(|portal| portal.cursor.is_some())
    }

    pub(super) fn pinned_names(&self) -> Vec<String> {
        self.names(|portal| portal.is_pinned)
    }

    fn names(&self, is_wanted: impl Fn(&Portal) -> bool) -> Vec<String> {
        self.table.lock().iter().filter(|(_, portal)| is_wanted(portal)).map(|(name, _)| name.to_owned()).collect()
    }

    /// Reopens the portals that were closed, and moves cursors back to where they were.
    pub(super) fn undo(&self, changes: PortalChanges) {
        let PortalChanges { mut moved, closed } = changes;
        closed.into_iter().for_each(|(name, portal)| self.change(|table| table.insert(&name, portal)));
        self.for_each(|portal| {
            if let (Some(mark), Some(cursor), Progress::Running(execution)) =
                (moved.remove(&portal.serial), &mut portal.cursor, &mut portal.progress)
            {
                cursor.position = mark.position;
                cursor.current = mark.current;
                cursor.is_past_end = mark.is_past_end;
                execution.put_back(mark.passed);
            }
        });
    }

    /// Closes all but the cursors of earlier transactions.
    pub fn close_in_block(&self) {
        self.retain(|portal| portal.depth.is_none());
    }

    /// True if the block has declared a cursor WITH HOLD.
    pub(super) fn has_new_holdable(&self) -> bool {
        self.table.lock().iter().any(|(_, portal)| portal.is_holdable() && portal.depth.is_some())
    }

    pub(super) fn close_before_commit(&self) {
        self.retain(|portal| (portal.is_holdable() || portal.is_pinned) && !portal.is_running());
    }

    pub(super) fn keep_after_commit(&self) {
        self.for_each(|portal| portal.depth = None);
    }

    pub(super) fn close_after_savepoint(&self, position: usize) {
        self.retain(|portal| portal.depth.is_none_or(|depth| depth <= position));
    }

    /// Savepoints have been released, and `depth` are left.
    pub(super) fn release(&self, depth: usize) {
        self.for_each(|portal| portal.depth = portal.depth.map(|own| own.min(depth)));
    }

    pub(super) fn mark(&self) -> u64 {
        self.created.load(Relaxed)
    }

    pub(super) fn close_since(&self, mark: u64) {
        self.retain(|portal| portal.serial < mark);
    }

    fn retain(&self, keep: impl Fn(&Portal) -> bool) {
        if !self.is_empty() {
            self.change(|table| table.retain(keep));
        }
    }

    pub(super) fn for_each(&self, action: impl FnMut(&mut Portal)) {
        if !self.is_empty() {
            self.change(|table| table.values_mut().for_each(action));
        }
    }

    /// False if no portal needs its transaction.
    pub(super) fn may_have_running(&self) -> bool {
        self.may_have_running.load(Relaxed)
    }

    /// True if a named portal that is lazy still reads the table.
    pub(super) fn is_in_use(&self, table: Oid) -> bool {
        let uses_it = |portal: &Portal| portal.has_plan(|planned| planned.tables.is_in_use(table)) && portal.is_lazy();
        self.may_have_running() && self.names(uses_it).iter().any(|name| !name.is_empty())
    }

    /// The names of the portals that still need their transaction.
    pub(super) fn running(&self, is_wanted: fn(&Portal) -> bool) -> Vec<String> {
        if !self.may_have_running() {
            return Vec::new();
        }
        self.names(|portal| portal.is_running() && is_wanted(portal))
    }

    pub(super) fn cursor_rows(&self) -> Vec<CursorRow> {
        let row = |(name, portal): (&str, &Portal)| {
            let cursor = portal.cursor.as_ref()?;
            Some(CursorRow {
                name: name.to_owned(),
                statement: portal.prepared.source.to_string(),
                is_holdable: cursor.options.hold,
                is_binary: cursor.options.binary,
                is_scrollable: cursor.is_scrollable(),
                created_at: cursor.declared_at,
            })
        };
        self.table.lock().iter().filter_map(row).collect()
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
        if let Some((name, portal)) = self.entry.take() {
            self.portals.change(|table| table.insert(&name, portal));
        }
    }
}
