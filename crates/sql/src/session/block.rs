//! A session's transaction: the block from BEGIN to COMMIT, or the implicit one around statements outside a block.
//!
//! A block costs nothing until a statement needs a number: BEGIN, SAVEPOINT and SET only write down what was said, and the
//! transaction underneath begins with the first statement that reads or writes.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use keyspace::Timestamp;
use txn::{Isolation, Savepoint, Transaction};

use super::Notice;
use super::advisory::AtSavepoint;
use super::notify::{Pending, PendingMark};
use super::settings::{Active, Layers};
use super::table_locks::Announcer;
use crate::ddl::AfterCommit;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{Catalog, TableModes, UsedTables};
use executor::write::{DeferredAtSavepoint, DeferredChecks};
use syntax::ast::{IsolationLevel, TransactionMode};

pub(crate) struct Block {
    /// BEGIN opened it; else it ends with its statement, its message, or Sync.
    pub explicit: bool,
    pub failed: bool,
    pub modes: Modes,
    /// A statement has taken a number: the isolation level stands.
    pub has_read: bool,
    /// A statement has read at it, or is about to: LOCK TABLE, which does not, leaves a level that keeps its snapshot free to
    /// begin with what those did that it waited for.
    pub has_queried: bool,
    /// [`TableLocks::ends`](super::table_locks::TableLocks::ends) before its last number was taken.
    pub ends_seen: u64,
    open: Option<Open>,
    /// As they were at its begin.
    settings: Layers,
    savepoints: Vec<Mark>,
    /// Microseconds since 2000: `now()`.
    pub began_at: i64,
    pub after_commit: AfterEnd,
    pub notifications: Pending,
    /// Checks that wait for its end.
    pub deferred: Arc<DeferredChecks>,
}

/// A transaction that has begun. Portals that run in it share it.
#[derive(Clone)]
pub(crate) struct Open {
    pub txn: Arc<Transaction>,
    pub used: Arc<UsedTables>,
    /// Counts hidden row ids.
    pub row_ids: Arc<AtomicU64>,
    /// The table locks it has told other nodes of.
    pub announcer: Arc<Announcer>,
}

/// What is done when the block has committed, and forgotten when it has not.
#[derive(Clone, Default)]
pub(crate) struct AfterEnd {
    pub ddl: Vec<AfterCommit>,
}

struct Mark {
    name: String,
    /// `None`: the transaction had not begun yet.
    savepoint: Option<Savepoint>,
    read_only: bool,
    after_commit: AfterEnd,
    notifications: PendingMark,
    tables: TableModes,
    deferred: DeferredAtSavepoint,
    kept: Kept,
}

/// What the session keeps outside of the transaction, as it is at a savepoint.
#[derive(Clone)]
pub(crate) struct Kept {
    pub settings: Layers,
    pub advisory: AtSavepoint,
    /// With what the transaction had changed in it by then.
    pub catalog: Option<Arc<Catalog>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Modes {
    pub isolation: IsolationLevel,
    pub read_only: bool,
    pub deferrable: bool,
    /// AS OF SYSTEM TIME: the number it reads at, and then only reads.
    pub system_time: Option<Timestamp>,
}

impl Modes {
    /// `transaction_isolation` and its relatives. `None`: another setting.
    pub fn setting(&self, name: &str) -> Option<&'static str> {
        let flag = |on: bool| if on { "on" } else { "off" };
        match name.to_ascii_lowercase().as_str() {
            "transaction_isolation" => Some(self.isolation.sql()),
            "transaction_read_only" => Some(flag(self.read_only)),
            "transaction_deferrable" => Some(flag(self.deferrable)),
            _ => None,
        }
    }

    pub fn of(defaults: &Active) -> Modes {
        Modes {
            isolation: defaults.default_isolation,
            read_only: defaults.default_read_only,
            deferrable: defaults.default_deferrable,
            system_time: None,
        }
    }

    pub fn apply(&mut self, modes: &[TransactionMode]) {
        for mode in modes {
            match mode {
                TransactionMode::Isolation(level) => self.isolation = *level,
                TransactionMode::ReadOnly(read_only) => self.read_only = *read_only,
                TransactionMode::Deferrable(deferrable) => self.deferrable = *deferrable,
            }
        }
    }

    /// READ UNCOMMITTED is READ COMMITTED, as in PostgreSQL.
    pub fn level(&self) -> Isolation {
        match self.isolation {
            IsolationLevel::ReadUncommitted | IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
            IsolationLevel::RepeatableRead => Isolation::RepeatableRead,
            IsolationLevel::Serializable => Isolation::Serializable,
        }
    }
}

impl Block {
    pub fn new(explicit: bool, modes: Modes, settings: Layers, began_at: i64) -> Block {
        Block {
            explicit,
            failed: false,
            modes,
            has_read: false,
            has_queried: false,
            ends_seen: 0,
            open: None,
            settings,
            savepoints: Vec::new(),
            began_at,
            after_commit: AfterEnd::default(),
            notifications: Pending::default(),
            deferred: Arc::default(),
        }
    }

    pub fn open(&self) -> Option<&Open> {
        self.open.as_ref()
    }

    /// Will it write nothing, whichever of its savepoints it goes back to?
    pub fn never_writes(&self) -> bool {
        self.modes.read_only && self.savepoints.first().is_none_or(|first| first.read_only)
    }

    /// Its next statement may read at a later number, whatever happened since the last one was taken.
    pub fn begins_anew(&self) -> bool {
        !self.has_queried || self.modes.level() == Isolation::ReadCommitted
    }

    pub fn set_open(&mut self, open: Open) {
        assert!(self.open.is_none(), "a block has one transaction");
        self.has_read = true;
        self.open = Some(open);
    }

    /// The transaction is given up for a new one that does the same again.
    pub fn take_open(&mut self) -> Option<Open> {
        self.has_queried = false;
        self.deferred.forget();
        self.open.take()
    }

    /// Settings as they were before the block.
    pub fn settings(&self) -> &Layers {
        &self.settings
    }

    pub fn has_savepoints(&self) -> bool {
        !self.savepoints.is_empty()
    }

    /// `SET TRANSACTION`. 25001 once a statement has read, and after a savepoint, where only READ ONLY may be said.
    pub fn set_modes(&mut self, modes: &[TransactionMode]) -> SqlResult<()> {
        for mode in modes {
            self.check_mode(*mode)?;
        }
        self.modes.apply(modes);
        Ok(())
    }

    fn check_mode(&self, mode: TransactionMode) -> SqlResult<()> {
        let (has_read, is_nested) = (self.has_read, self.has_savepoints());
        let refusal = match mode {
            TransactionMode::Isolation(level) if level == self.modes.isolation => return Ok(()),
            TransactionMode::Isolation(_) if has_read => {
                "SET TRANSACTION ISOLATION LEVEL must be called before any query"
            }
            TransactionMode::Isolation(_) if is_nested => {
                "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction"
            }
            TransactionMode::ReadOnly(false) if self.modes.read_only && is_nested => {
                "cannot set transaction read-write mode inside a read-only transaction"
            }
            TransactionMode::ReadOnly(false) if self.modes.read_only && has_read => {
                "transaction read-write mode must be set before any query"
            }
            TransactionMode::ReadOnly(false) if self.modes.system_time.is_some() => {
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "AS OF SYSTEM TIME specified with READ WRITE mode"));
            }
            TransactionMode::Deferrable(_) if is_nested => {
                "SET TRANSACTION [NOT] DEFERRABLE cannot be called within a subtransaction"
            }
            TransactionMode::Deferrable(_) if has_read => {
                "SET TRANSACTION [NOT] DEFERRABLE must be called before any query"
            }
            _ => return Ok(()),
        };
        Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, refusal))
    }

    /// From here on the block reads what was at `at`, and writes nothing.
    pub fn go_back_to(&mut self, at: Timestamp) -> SqlResult<()> {
        if self.has_read && self.modes.system_time != Some(at) {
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

    // ---- savepoints ----

    pub fn savepoint(&mut self, name: &str, kept: Kept) {
        let savepoint = self.open.as_ref().map(|open| open.txn.savepoint());
        let after_commit = self.after_commit.clone();
        let tables = self.open.as_ref().map(|open| open.used.modes_at_savepoint()).unwrap_or_default();
        let deferred = self.deferred.at_savepoint();
        let read_only = self.modes.read_only;
        let (name, notifications) = (name.to_owned(), self.notifications.mark());
        self.savepoints.push(Mark { name, savepoint, read_only, after_commit, notifications, tables, deferred, kept });
    }

    /// The savepoint and all after it are forgotten; what was done stays.
    pub fn release(&mut self, name: &str) -> SqlResult<()> {
        let at = self.find(name)?;
        self.end_read_only(self.savepoints[at].read_only);
        self.savepoints.truncate(at);
        Ok(())
    }

    /// Those after the savepoint are forgotten: it is the last one.
    pub fn forget_after(&mut self, name: &str) -> SqlResult<()> {
        let at = self.find(name)?;
        self.savepoints.truncate(at + 1);
        Ok(())
    }

    /// What was done since the last savepoint is undone, and what was locked since is free; the savepoint stays. Gives what
    /// the session is to go back to. `None`: there is no savepoint.
    pub async fn undo(&mut self) -> SqlResult<Option<Kept>> {
        let Some(mark) = self.savepoints.last() else { return Ok(None) };
        let (kept, read_only) = (mark.kept.clone(), mark.read_only);
        self.after_commit = mark.after_commit.clone();
        self.notifications.rollback_to(mark.notifications);
        self.deferred.rollback_to(mark.deferred.clone());
        if let Some(open) = &self.open {
            open.used.rollback_modes_to(mark.tables.clone());
            // Where the transaction began after the savepoint it goes on all the same: the client has seen what it read.
            open.txn.rollback_to(mark.savepoint.unwrap_or_else(|| open.txn.beginning())).await?;
        }
        self.end_read_only(read_only);
        Ok(Some(kept))
    }

    /// READ ONLY that was said after a savepoint ends with it, whichever way. Who reads the past goes on doing so.
    fn end_read_only(&mut self, before: bool) {
        self.modes.read_only = before || self.modes.system_time.is_some();
    }

    fn find(&self, name: &str) -> SqlResult<usize> {
        let at = self.savepoints.iter().rposition(|mark| mark.name == name);
        at.ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist"))
        })
    }

    /// How many savepoints are open: portals made under more than are left go with them.
    pub fn depth(&self) -> usize {
        self.savepoints.len()
    }
}

/// Rolls back. Portals that still hold the transaction let it go later, which rolls it back as well.
pub(crate) async fn end(open: Open) {
    if let Some(txn) = Arc::into_inner(open.txn) {
        txn.rollback().await;
    }
}

/// A warning in the words that PostgreSQL has for it.
pub(crate) fn warning(state: &'static str, message: impl Into<String>) -> Notice {
    Notice { severity: "WARNING", error: SqlError::new(state, message) }
}
