//! The state that the statements of one session share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use catalog::Catalog;
use catalog_store::{CatalogMark, TransactionCatalog};
use env::sync::{Mutex, MutexGuard};
use executor::Ctids;
use gateway::global_tables::Fenced;
use gateway::{Server, SessionState};
use keyspace::TxnId;
use monitor::proto::Commits;
use notifications::Listener;
use session_functions::{EvalScope, Functions};
use statement_cache::PlanSettings;
use table_statistics::UncommittedStatistics;
use tokio::sync::Semaphore;
use txn::{Footprint, UnusedTimestamp, Waits};

use super::Dispatch;
use super::block::{Block, BlockMark, Open};
use super::caches::{Caches, CompiledRoutines};
use super::compiled::{CompiledStatements, Conditions};
use super::named::{self, NamedStatements};
use super::portal::{PortalChanges, Portals};
use super::spare::Spares;

/// Only the session's own task takes these locks, and never across an await. They exist because statements nest.
pub struct SessionContext {
    pub server: Arc<Server>,
    pub state: Arc<SessionState>,
    pub catalog: TransactionCatalog,
    pub portals: Portals,
    pub statements: NamedStatements,
    pub listener: Listener,
    /// Those of the present transaction.
    pub ctids: Arc<Ctids>,
    /// Counts the hidden row ids of the present transaction.
    pub(super) row_ids: Arc<AtomicU64>,
    pub(super) last_tenant: Arc<executor::LastTenant>,
    pub(super) dispatch: &'static dyn Dispatch,
    /// With the generation of the settings from which they were taken.
    pub(super) plan_settings: Mutex<Option<(u64, Arc<PlanSettings>)>>,
    /// The functions of the last [`EvalScope`], also with the generation of the settings.
    converting: Mutex<Option<(u64, Arc<Functions>)>>,
    /// See [`restricted`](super::restricted).
    pub(super) is_restricted: AtomicBool,
    pub(super) table_reads: Mutex<TableReads>,
    /// The job of the online rewrite whose rows the session is converting, and the time at which it began.
    pub(super) converts_for: Mutex<Option<(u64, Option<i64>)>>,
    /// A task holds the only permit while it creates, acquires or releases a replication slot for the session.
    pub(super) slot_release: Arc<Semaphore>,
    /// See [`changes::publish::SlotSession::is_drop_in_doubt`].
    pub(super) is_slot_drop_in_doubt: Arc<AtomicBool>,
    transaction: Mutex<TransactionState>,
    caches: Caches,
    pub(super) compiled_routines: CompiledRoutines,
    pub(super) compiled: CompiledStatements,
}

/// Whether functions may read tables. See [`table_reads`](super::table_reads).
#[derive(Default)]
pub(super) enum TableReads {
    #[default]
    Allowed,
    Forbidden,
    /// A function has tried to read the relation of this name. An exception handler must not hide that.
    Refused(String),
}

#[derive(Default)]
pub struct TransactionState {
    pub block: Option<Box<Block>>,
    /// An earlier block, for its allocations.
    pub(super) spare_block: Option<Box<Block>>,
    pub(super) spares: Spares,
    /// The start of the current statement, if it began outside a block and has not opened one yet.
    pub(super) next_block_time: Option<i64>,
    pub prefetched: Option<Prefetched>,
    /// How the next transaction begins, if not with a request to the oracle.
    pub(super) beginning: Option<Beginning>,
    /// The snapshot that the last AS OF SYSTEM TIME clause has chosen, if that was `with_max_staleness`.
    pub(super) stale: Option<txn::StaleSnapshot>,
    /// What a proxy needs to know of the session, with the generation of the settings in it.
    pub(super) image: Option<(u64, Vec<u8>)>,
    pub speculation: Speculation,
    pub retries: Retries,
    /// The commits of the running top-level statement that have written.
    pub commits: Option<Commits>,
    /// The first statement of the current block that can write, as the statistics know it.
    pub first_write: Option<monitor::statements::StatementKey>,
    /// The restart points of finished steps and statements, oldest first, for as long as the transaction may be retried.
    pub(super) passed_points: Vec<RestartPoint>,
    /// The size of all commits of the session that have failed.
    pub failed_commit_bytes: usize,
    /// The holder of the lock for which the last failed commit did not wait.
    pub(super) commit_blocker: Option<TxnId>,
}

impl TransactionState {
    /// Leaves the changes since the restart point to a retry of the whole transaction.
    pub(super) fn pass_restart_point(&mut self) {
        self.passed_points.extend(self.retries.restart_point.take());
    }

    /// Disposes of a block that has ended.
    pub(super) fn recycle(&mut self, mut block: Box<Block>) {
        block.timer = None;
        self.spare_block = Some(block).filter(|block| block.may_renew());
    }

    pub(super) fn count_commit(&mut self, Footprint { ranges, nodes }: Footprint) {
        self.commits.get_or_insert_default().count_one(ranges, nodes);
    }
}

/// What a session knows of its transaction's speculation.
#[derive(Default)]
pub struct Speculation {
    /// The running message holds a whole transaction, and withholds its output.
    pub is_withheld: bool,
    /// The transaction's output so far rests on reads that are not validated.
    pub has_unvalidated_output: bool,
    /// The client sees each statement's results before the commit.
    pub(super) is_interactive: bool,
    /// The global tables that were current when the transaction began.
    pub(super) fenced: Fenced,
}

pub(super) enum Beginning {
    /// Its first statement updates this row.
    WithLock(keyspace::Key),
    Forwarded(txn::ProxyTicket),
    /// A proxy validates a transaction that is open at its gateway.
    Validating(txn::ProxyTicket),
    Speculative,
}

/// A timestamp that Parse has fetched, and that also serves the Execute which had already arrived.
pub struct Prefetched {
    /// `None` in a proxy session, whose ticket owns the timestamp.
    pub timestamp: Option<UnusedTimestamp>,
    /// [`TableLocks::ends`](gateway::table_locks::TableLocks::ends) before the timestamp was fetched.
    pub table_lock_ends: u64,
}

/// The earlier attempts of the running top-level statement.
#[derive(Default)]
pub struct Retries {
    /// Restarts within the current transaction.
    pub restarts: u32,
    /// The transaction has already moved to the next attempt's timestamp.
    pub is_restarted: bool,
    /// A restart of the transaction's statement would undo this one, and no earlier one.
    pub has_restart_point: bool,
    pub restart_point: Option<RestartPoint>,
    /// Waits and restarts of transactions that were aborted for a retry, for EXPLAIN ANALYZE.
    pub aborted: (Waits, u64),
    /// Waits and restarts of the current transaction before the statement began.
    pub baseline: Option<(Waits, u64)>,
    /// The running attempt is all that its transaction has done, so it can be repeated in a new one.
    pub may_abort: bool,
    /// The table lock for which an earlier attempt would have had to wait. The next ones wait for it before they take any other.
    pub awaited_table: Option<(types::Oid, txn::LockMode)>,
}

impl SessionContext {
    /// Counts a statement for the tenant whose rows its transaction has last used.
    pub(crate) fn count_for_tenant(&self, micros: u64, ends_transaction: bool) {
        let (usage, database) = (&self.server.monitor.tenants, self.state.database.oid);
        let mut has_tenant = false;
        self.last_tenant.inspect(|encoding, stored| {
            usage.count(database, (encoding, stored), micros);
            has_tenant = true;
        });
        if has_tenant && ends_transaction {
            self.last_tenant.forget();
        }
    }

    pub fn new(
        server: Arc<Server>,
        state: Arc<SessionState>,
        catalog: Arc<Catalog>,
        dispatch: &'static dyn Dispatch,
    ) -> SessionContext {
        SessionContext {
            listener: Listener::new(server.notifications.clone(), state.id, state.database.oid),
            catalog: TransactionCatalog::new(server.catalogs.clone(), catalog),
            server,
            state,
            is_restricted: AtomicBool::new(false),
            table_reads: Mutex::default(),
            converts_for: Mutex::default(),
            slot_release: Arc::new(Semaphore::new(1)),
            is_slot_drop_in_doubt: Arc::default(),
            ctids: Arc::default(),
            row_ids: Arc::default(),
            last_tenant: Arc::default(),
            portals: Portals::default(),
            statements: NamedStatements::default(),
            dispatch,
            plan_settings: Mutex::default(),
            converting: Mutex::default(),
            transaction: Mutex::default(),
            caches: Caches::default(),
            compiled_routines: CompiledRoutines::default(),
            compiled: CompiledStatements::default(),
        }
    }

    pub fn transaction(&self) -> MutexGuard<'_, TransactionState> {
        self.transaction.lock()
    }

    /// Applies `action` to the transaction block, if there is one.
    pub fn block<T>(&self, action: impl FnOnce(&mut Block) -> T) -> Option<T> {
        self.transaction().block.as_deref_mut().map(action)
    }

    /// True if there is a transaction block that satisfies `test`.
    pub fn block_is(&self, test: impl FnOnce(&Block) -> bool) -> bool {
        self.transaction().block.as_deref().is_some_and(test)
    }

    /// The uncommitted statistics of the transaction block; an empty set outside one.
    pub fn own_statistics(&self) -> Arc<UncommittedStatistics> {
        self.block(|block| block.statistics.clone()).unwrap_or_default()
    }

    /// The conditions under which a statement is planned now.
    pub(super) fn conditions(&self, catalog: &Arc<Catalog>) -> Conditions {
        Conditions::of(&self.state, catalog, self.block(|block| block.statistics.version()).unwrap_or(0))
    }

    pub fn has_block(&self) -> bool {
        self.transaction().block.is_some()
    }

    /// The block's transaction, if it has begun.
    pub fn open(&self) -> Option<Open> {
        self.block(|block| block.open().cloned()).flatten()
    }

    /// The settings and names under which values are converted to and from text now.
    pub fn eval_scope(&self) -> EvalScope {
        self.eval_scope_at(self.server.now_micros())
    }

    pub(super) fn eval_scope_at(&self, now: i64) -> EvalScope {
        self.eval_scope_under(self.catalog.current(), now)
    }

    pub(super) fn eval_scope_under(&self, catalog: Arc<Catalog>, now: i64) -> EvalScope {
        let (generation, began_at) = (self.state.settings(|it| it.generation()), self.block(|block| block.began_at));
        let kept = &mut *self.converting.lock();
        kept.take_if(|(made_at, functions)| *made_at != generation || !Arc::ptr_eq(&functions.catalog, &catalog));
        let (_, functions) = kept.get_or_insert_with(|| {
            (generation, Arc::new(Functions::new(self.server.clone(), self.state.clone(), catalog)))
        });
        let (statement_time, transaction_time) = self.times(now, began_at.unwrap_or(now));
        EvalScope::new(functions.clone(), transaction_time, statement_time)
    }

    /// The times of the statement and of its transaction as functions see them. An online rewrite converts all rows as of one time.
    pub(super) fn times(&self, statement_time: i64, transaction_time: i64) -> (i64, i64) {
        let of_rewrite = self.converts_for.lock().and_then(|(_, began_at)| began_at);
        of_rewrite.map_or((statement_time, transaction_time), |began_at| (began_at, began_at))
    }

    /// The session's one value of type `T`, which a layer above the runner keeps here.
    pub fn cache<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.caches.get()
    }

    /// DISCARD PLANS.
    pub fn forget_plans(&self) {
        self.statements.forget_plans();
        self.compiled.clear();
    }

    pub fn clear_caches(&self) {
        self.caches.clear();
        self.compiled_routines.clear();
        self.compiled.clear();
    }
}

/// The session state that nested statements may change, as it was before the first of them.
pub struct RestartPoint {
    pub(super) catalog: CatalogMark,
    pub(super) block: Option<BlockMark>,
    pub(super) portals: u64,
    /// What has happened to the portals that are older than `portals`.
    pub(super) portal_changes: PortalChanges,
    /// The prepared statements, if a nested statement has changed them.
    pub(super) statements: Option<named::ByName>,
}
