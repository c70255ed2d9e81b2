//! A session's transaction block: from BEGIN to COMMIT, or the implicit one around other statements.
//!
//! BEGIN, SAVEPOINT and SET only record what was requested. The transaction underneath begins, and fetches its timestamp,
//! with the first statement that reads or writes.

use std::sync::Arc;

use catalog::{Catalog, TableUse};
use catalog_store::{CatalogMark, TableModes, UsedTables};
use ddl::AfterCommit;
use env::Reservation;
use executor::Ctids;
use executor::write::{DeferredAtSavepoint, DeferredChecks};
use keyspace::Timestamp;
use notifications::{Pending, PendingMark};
use session_functions::BlockStatus;
use session_locks::advisory::AtSavepoint;
use session_locks::tables::Announcer;
use settings::{Layers, Modes, SessionMemory};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{IsolationLevel, TransactionMode};
use table_statistics::{StatisticsMark, UncommittedStatistics};
use txn::{Isolation, Savepoint, Transaction};

use super::audit;
use super::open_objects::OpenObjects;
use super::spare::HeldTables;

pub struct Block {
    /// BEGIN opened it. An implicit block ends with its statement, its message, or Sync.
    pub explicit: bool,
    pub failed: bool,
    pub modes: Modes,
    /// The modes without what an imported snapshot has added to them.
    pub declared_modes: Option<Modes>,
    /// The transaction has fetched a timestamp.
    pub has_begun: bool,
    /// Its only statements are LOCK TABLE, which fixes neither its modes nor its snapshot.
    pub has_only_locked: bool,
    /// A procedure's COMMIT or ROLLBACK has begun the transaction, and nothing has used it. It can still be replaced.
    pub is_unused: bool,
    /// A statement has read at that timestamp. LOCK TABLE does not, so the snapshot can still move after it has waited.
    pub has_queried: bool,
    /// [`TableLocks::ends`](gateway::table_locks::TableLocks::ends) before the last timestamp was fetched.
    pub ends_seen: u64,
    /// The same counter when the transaction began.
    ends_at_begin: u64,
    pub outdated: OutdatedUses,
    /// `now()`, in microseconds since 2000.
    pub began_at: i64,
    pub after_commit: Vec<AfterCommit>,
    pub audit: Vec<audit::Entry>,
    /// The timer of `transaction_timeout`.
    pub timer: Option<executor::TransactionTimer>,
    pub notifications: Pending,
    pub deferred: Arc<DeferredChecks>,
    pub large_objects: OpenObjects,
    pub statistics: Arc<UncommittedStatistics>,
    /// The session's, which are cleared when a transaction ends.
    ctids: Arc<Ctids>,
    open: Option<Open>,
    /// The settings before the block began.
    settings: Layers,
    savepoints: Vec<SavepointState>,
}

/// The definitions that a transaction has used although they were replaced ([`latest_schema`](super::latest_schema)).
#[derive(Default)]
pub struct OutdatedUses {
    /// Describes an outdated definition that a statement has used.
    pub missed: Option<String>,
    /// The current statement has written under outdated rules, indexes or partitions, which may refuse a valid row.
    pub has_written: bool,
}

/// A transaction that has begun. Running statements and portals share it.
#[derive(Clone)]
pub struct Open {
    pub txn: Arc<Transaction>,
    pub used: Arc<UsedTables>,
    pub announcer: Arc<Announcer>,
}

/// How much work the block had queued for its commit at a savepoint.
#[derive(Clone)]
pub struct BlockMark {
    after_commit: usize,
    audit: usize,
    notifications: PendingMark,
    large_objects: u64,
    statistics: StatisticsMark,
    deferred: DeferredAtSavepoint,
}

/// The session state outside the block that a savepoint restores.
#[derive(Clone)]
pub struct SessionMark {
    pub settings: Layers,
    pub advisory: AtSavepoint,
    pub catalog: CatalogMark,
}

struct SavepointState {
    name: Option<String>,
    /// `None` if the transaction had not begun.
    savepoint: Option<Savepoint>,
    read_only: bool,
    tables: TableModes,
    block: BlockMark,
    session: SessionMark,
    _charge: Option<Reservation>,
}

impl Open {
    /// If a portal still shares the transaction, it is rolled back when that portal is dropped.
    pub async fn rollback(self) {
        if let Some(txn) = Arc::into_inner(self.txn) {
            txn.rollback().await;
        }
    }

    /// Takes the transaction out for its commit. `catalog` is the one under which it has written.
    pub(super) fn for_commit(self, catalog: &Catalog) -> (SqlResult<Transaction>, HeldTables) {
        // Rows written under a definition that is newer than the snapshot must commit after that definition.
        if catalog.has_newer()
            && self.used.uses().iter().any(|(table, how)| {
                let stores_newer_type = || catalog.types_stored_in(table).iter().any(|(_, ty)| catalog.is_newer(*ty));
                *how > TableUse::Read && (catalog.is_newer(table.oid) || stores_newer_type())
            })
        {
            self.txn.require_later_commit();
        }
        let in_use =
            || SqlError::new(sqlstate::INVALID_TRANSACTION_TERMINATION, "cannot commit while a query is running");
        (Arc::into_inner(self.txn).ok_or_else(in_use), HeldTables { used: self.used, announcer: self.announcer })
    }
}

impl Block {
    pub(super) fn new(explicit: bool, modes: Modes, settings: Layers, began_at: i64, ctids: Arc<Ctids>) -> Block {
        Block {
            explicit,
            failed: false,
            modes,
            declared_modes: None,
            has_begun: false,
            has_only_locked: false,
            is_unused: false,
            has_queried: false,
            ends_seen: 0,
            ends_at_begin: 0,
            outdated: OutdatedUses::default(),
            began_at,
            after_commit: Vec::new(),
            audit: Vec::new(),
            timer: None,
            notifications: Pending::default(),
            deferred: Arc::default(),
            large_objects: OpenObjects::default(),
            statistics: Arc::default(),
            ctids,
            open: None,
            settings,
            savepoints: Vec::new(),
        }
    }

    /// True if a block that has ended holds nothing, so that [`Block::renew`] makes it equal to a new one.
    pub(super) fn may_renew(&self) -> bool {
        self.open.is_none()
            && self.timer.is_none()
            && self.after_commit.is_empty()
            && self.audit.is_empty()
            && self.notifications.is_empty()
            && self.savepoints.is_empty()
            && (Arc::strong_count(&self.deferred), Arc::strong_count(&self.statistics)) == (1, 1)
            && self.deferred.is_unused()
            && self.statistics.version() == 0
    }

    /// [`Block::new`] in place.
    pub(super) fn renew(&mut self, explicit: bool, modes: Modes, settings: Layers, began_at: i64) {
        debug_assert!(self.may_renew());
        (self.explicit, self.modes, self.settings, self.began_at) = (explicit, modes, settings, began_at);
        (self.failed, self.has_begun, self.has_only_locked, self.is_unused, self.has_queried) = Default::default();
        (self.declared_modes, self.ends_seen, self.ends_at_begin, self.outdated) = Default::default();
    }

    pub fn open(&self) -> Option<&Open> {
        self.open.as_ref()
    }

    pub fn status(&self) -> BlockStatus {
        let is_serializable = self.modes.isolation == IsolationLevel::Serializable;
        BlockStatus {
            is_serializable,
            read_only: self.modes.read_only,
            has_savepoints: self.has_savepoints(),
            lock_ends: self.ends_at_begin,
        }
    }

    /// True if it stays read-only whichever savepoint it rolls back to.
    pub fn never_writes(&self) -> bool {
        self.modes.read_only && self.savepoints.first().is_none_or(|first| first.read_only)
    }

    /// True if its next statement may read at a later timestamp without any validation.
    pub fn may_advance(&self) -> bool {
        !self.has_queried || self.modes.level() == Isolation::ReadCommitted
    }

    pub(super) fn set_open(&mut self, open: Open) {
        assert!(self.open.is_none(), "a block has one transaction");
        self.has_begun = true;
        (self.ends_at_begin, self.outdated) = (self.ends_seen, OutdatedUses::default());
        self.open = Some(open);
    }

    pub(super) fn take_open(&mut self) -> Option<Open> {
        (self.has_queried, self.has_only_locked) = (false, false);
        self.deferred.forget();
        self.large_objects.close_all();
        self.ctids.clear();
        self.open.take()
    }

    /// Takes the transaction out, so that a retry can begin another one in this block.
    pub(super) fn reopen(&mut self) -> Option<Open> {
        self.has_begun = false;
        self.audit.clear();
        self.statistics.rollback_to(StatisticsMark::default());
        self.take_open()
    }

    /// Returns the modes under which the statement runs.
    pub(super) fn begin_statement(&mut self) -> Modes {
        self.deferred.begin_statement();
        self.large_objects.begin_statement();
        self.modes
    }

    pub(super) fn settings(&self) -> &Layers {
        &self.settings
    }

    /// `SET TRANSACTION`. Only READ ONLY is allowed after the first query or savepoint.
    pub fn set_modes(&mut self, modes: &[TransactionMode]) -> SqlResult<()> {
        for mode in modes {
            self.check_mode(*mode)?;
        }
        self.modes.apply(modes);
        if let Some(declared) = &mut self.declared_modes {
            declared.apply(modes);
        }
        if let Some(open) = self.open.as_ref().filter(|_| self.has_only_locked) {
            open.txn.set_modes(self.modes.level(), self.never_writes());
            open.used.set_isolation(self.modes.level());
        }
        Ok(())
    }

    /// The modes of the transaction that AND CHAIN begins. It does not inherit an imported snapshot.
    pub fn chained_modes(&self) -> Modes {
        self.declared_modes.unwrap_or(self.modes)
    }

    /// True after any statement that has used the transaction, except LOCK TABLE.
    pub fn has_fixed_modes(&self) -> bool {
        self.has_begun && !self.has_only_locked
    }

    fn check_mode(&self, mode: TransactionMode) -> SqlResult<()> {
        let (is_fixed, is_nested) = (self.has_fixed_modes(), self.has_savepoints());
        let refusal = match mode {
            TransactionMode::Isolation(level) if level == self.modes.isolation => return Ok(()),
            TransactionMode::Isolation(_) if is_fixed => {
                "SET TRANSACTION ISOLATION LEVEL must be called before any query"
            }
            TransactionMode::Isolation(_) if is_nested => {
                "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction"
            }
            TransactionMode::ReadOnly(false) if self.modes.read_only && is_nested => {
                "cannot set transaction read-write mode inside a read-only transaction"
            }
            TransactionMode::ReadOnly(false) if self.modes.read_only && is_fixed => {
                "transaction read-write mode must be set before any query"
            }
            TransactionMode::ReadOnly(false) if self.modes.system_time.is_some() => {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "AS OF SYSTEM TIME specified with READ WRITE mode"));
            }
            TransactionMode::Deferrable(_) if is_nested => {
                "SET TRANSACTION [NOT] DEFERRABLE cannot be called within a subtransaction"
            }
            TransactionMode::Deferrable(_) if is_fixed => {
                "SET TRANSACTION [NOT] DEFERRABLE must be called before any query"
            }
            _ => return Ok(()),
        };
        Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, refusal))
    }

    /// Makes the block a read-only one at a past timestamp.
    pub fn read_at(&mut self, at: Timestamp) -> SqlResult<()> {
        if self.has_begun && self.modes.system_time != Some(at) {
            let message = match self.modes.system_time {
                Some(set) => format!("inconsistent AS OF SYSTEM TIME timestamp; expected: {set}, got: {at}"),
                None => "AS OF SYSTEM TIME must be given before any query of the transaction".to_owned(),
            };
            return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
        }
        self.modes.system_time = Some(at);
        self.modes.read_only = true;
        Ok(())
    }

    pub(super) fn mark(&self) -> BlockMark {
        BlockMark {
            after_commit: self.after_commit.len(),
            audit: self.audit.len(),
            notifications: self.notifications.mark(),
            large_objects: self.large_objects.mark(),
            statistics: self.statistics.mark(),
            deferred: self.deferred.at_savepoint(),
        }
    }

    pub(super) fn rewind(&mut self, mark: BlockMark) {
        self.after_commit.truncate(mark.after_commit);
        self.audit.truncate(mark.audit);
        self.notifications.rollback_to(mark.notifications);
        self.large_objects.rollback_to(mark.large_objects);
        self.statistics.rollback_to(mark.statistics);
        self.deferred.restore_modes(mark.deferred);
    }

    pub fn has_savepoints(&self) -> bool {
        !self.savepoints.is_empty()
    }

    /// The number of open savepoints.
    pub fn depth(&self) -> usize {
        self.savepoints.len()
    }

    /// The position of the latest savepoint with this name.
    pub fn find_savepoint(&self, name: &str) -> SqlResult<usize> {
        self.savepoints.iter().rposition(|savepoint| savepoint.name.as_deref() == Some(name)).ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist"))
        })
    }

    /// Only a named savepoint is charged to `memory`, because the stack limits the subtransactions.
    pub(super) fn savepoint(
        &mut self,
        name: Option<&str>,
        session: SessionMark,
        memory: &SessionMemory,
    ) -> SqlResult<usize> {
        let ((tables, block), copied_bytes) = interrupt::measure(|| {
            let tables = self.open.as_ref().map(|open| open.used.modes_at_savepoint()).unwrap_or_default();
            (tables, self.mark())
        });
        let bytes = size_of::<SavepointState>() + copied_bytes + session.advisory.bytes();
        let earlier = self.savepoints.last().map_or(&self.settings, |last| &last.session.settings);
        let _charge = name
            .map(|_| memory.charge(bytes + session.settings.bytes_copied_since(earlier), "savepoint"))
            .transpose()?;
        self.savepoints.push(SavepointState {
            name: name.map(str::to_owned),
            savepoint: self.open.as_ref().map(|open| open.txn.savepoint()),
            read_only: self.modes.read_only,
            tables,
            block,
            session,
            _charge,
        });
        Ok(self.savepoints.len() - 1)
    }

    pub(super) fn release(&mut self, position: usize) {
        let Some(released) = self.savepoints.get(position) else { return };
        if let (Some(open), Some(savepoint)) = (&self.open, released.savepoint) {
            open.txn.release_savepoint(savepoint);
        }
        self.restore_read_only(released.read_only);
        self.savepoints.truncate(position);
    }

    /// Returns to a savepoint. The caller restores the session, and rolls the transaction back if there is one.
    pub(super) fn rollback_to(&mut self, position: usize) -> Option<(SessionMark, Option<(Open, Savepoint)>)> {
        self.savepoints.truncate(position + 1);
        let state = self.savepoints.get(position)?;
        self.deferred.rollback_to(state.block.deferred.clone());
        // A transaction that began after the savepoint continues, because the client has seen what it read.
        let undo = self.open.as_ref().map(|open| {
            open.used.rollback_modes_to(state.tables.clone());
            (open.clone(), state.savepoint.unwrap_or_else(|| open.txn.beginning()))
        });
        let (session, mark, read_only) = (state.session.clone(), state.block.clone(), state.read_only);
        self.rewind(mark);
        self.restore_read_only(read_only);
        Some((session, undo))
    }

    /// A READ ONLY that was set after a savepoint, or by a routine's SET clause, ends with it. AS OF SYSTEM TIME does not.
    pub(super) fn restore_read_only(&mut self, before: bool) {
        self.modes.read_only = before || self.modes.system_time.is_some();
    }
}
