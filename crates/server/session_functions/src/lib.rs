//! The built-in functions that need the session, the catalog or the cluster.
//!
//! They see the session through [`Functions`], and cannot run statements. Each file lists its functions as typed entries of a
//! [`Table`]. Those that never wait are evaluated through [`types::Environment`], and the others start in [`blocking`].

pub mod blocking;
mod catalog_info;
mod code_owner;
mod counters;
mod ddl_scope;
mod definitions;
mod environment;
mod input;
mod locks;
mod monitoring;
mod sequence;
mod session_info;
mod signal;
mod statement_settings;
mod statistics_import;
mod table;

use std::sync::{Arc, OnceLock};

use catalog::{Catalog, Principal, SearchPath};
use env::sync::{Mutex, MutexGuard};
use executor::Ctids;
use gateway::{Server, SessionState};
use sqlstate::SqlError;
use statement_cache::Planned;
use table_statistics::UncommittedStatistics;
use types::{EvalContext, Oid};

pub use self::environment::need_of_builtin;
use self::sequence::StatementSequences;
use self::statement_settings::StatementSettings;
pub use self::table::{Argument, Call, Entry, Leading, NameOr, Table, Waiting, records, void};

/// The session as the expressions of one statement see it.
pub struct Functions {
    pub server: Arc<Server>,
    pub state: Arc<SessionState>,
    pub catalog: Arc<Catalog>,
    pub settings: StatementSettings,
    block: BlockStatus,
    trigger_depth: u16,
    /// The running plan.
    pub planned: Option<Arc<Planned>>,
    /// The statement is a superuser's, and evaluates expressions of another role's table.
    pub calls_as_owner: bool,
    /// `None` outside a running plan.
    pub own_statistics: Option<Arc<UncommittedStatistics>>,
    /// `None` outside a running plan.
    pub ctids: Option<Arc<Ctids>>,
    /// See [`Environment::at_statement_start`].
    at_start: OnceLock<Box<Functions>>,
    sequences: OnDemand<StatementSequences>,
}

/// State that most statements neither create nor drop.
#[derive(Default)]
struct OnDemand<T>(OnceLock<Mutex<T>>);

impl<T: Default> OnDemand<T> {
    fn lock(&self) -> MutexGuard<'_, T> {
        self.0.get_or_init(Mutex::default).lock()
    }
}

/// The properties of the transaction block that restrict some functions.
#[derive(Clone, Copy, Default)]
pub struct BlockStatus {
    pub is_serializable: bool,
    pub read_only: bool,
    pub has_savepoints: bool,
    /// [`TableLocks::ends`](session_locks::TableLocks::ends) before the transaction began.
    pub lock_ends: u64,
}

/// An evaluation context outside a plan, for converting parameters and results.
pub struct EvalScope {
    functions: Arc<Functions>,
    transaction_time: i64,
    statement_time: i64,
}

impl EvalScope {
    pub fn new(functions: Arc<Functions>, transaction_time: i64, statement_time: i64) -> EvalScope {
        EvalScope { functions, transaction_time, statement_time }
    }

    /// Adopts the session's settings, which computing rows may have changed.
    pub fn refresh(&mut self) {
        let Functions { server, state, catalog, settings, .. } = &*self.functions;
        if !state.settings(|now| Arc::ptr_eq(now.active(), settings.at_start())) {
            self.functions = Arc::new(Functions::new(server.clone(), state.clone(), catalog.clone()));
        }
    }

    #[inline]
    pub fn eval(&self) -> EvalContext<'_> {
        EvalContext::new(self.functions.settings.eval(), &*self.functions)
            .with_times(self.statement_time, self.transaction_time)
    }
}

impl Functions {
    pub fn new(server: Arc<Server>, state: Arc<SessionState>, catalog: Arc<Catalog>) -> Functions {
        let (active, block) = (state.active(), BlockStatus::default());
        Functions {
            server,
            state,
            catalog,
            settings: StatementSettings::new(active),
            block,
            trigger_depth: 0,
            planned: None,
            calls_as_owner: false,
            own_statistics: None,
            ctids: None,
            at_start: OnceLock::new(),
            sequences: OnDemand::default(),
        }
    }

    /// Begins a run of a plan, under the session's present settings.
    pub fn enter(&mut self, block: BlockStatus, trigger_depth: u16) {
        (self.block, self.trigger_depth) = (block, trigger_depth);
        self.state.settings(|now| self.settings.start_with(now.active()));
    }

    /// Forgets all that belongs to the run that has ended.
    pub fn leave(&mut self) {
        self.settings.forget_changes();
        self.own_statistics = None;
        self.at_start.take();
        if self.sequences.0.get().is_some() {
            self.sequences = OnDemand::default();
        }
    }

    pub fn with_catalog(&self, catalog: Arc<Catalog>) -> Functions {
        let mut functions = Functions::new(self.server.clone(), self.state.clone(), catalog);
        (functions.calls_as_owner, functions.own_statistics) = (self.calls_as_owner, self.own_statistics.clone());
        (functions.planned, functions.ctids) = (self.planned.clone(), self.ctids.clone());
        functions.enter(self.block, self.trigger_depth);
        functions
    }

    /// Where unqualified names are looked for.
    pub fn path(&self) -> &SearchPath {
        self.settings.path(|| {
            let active = self.state.active();
            let path = self.catalog.search_path_of(self.state.database.oid, self.state.role().oid, &active.search_path);
            path.with_version(active.server_version)
        })
    }

    /// The current role.
    pub fn principal(&self) -> Principal<'_> {
        self.catalog.principal(self.state.database.oid, self.state.role().oid)
    }

    /// `None` for an object of another database, which does not exist for this session.
    fn local(&self, oid: Oid) -> Option<Oid> {
        (!self.catalog.is_in_other_database(self.state.database.oid, oid)).then_some(oid)
    }

    /// The OID of an object in an argument, or the invalid OID if the object is in another database.
    fn object_in(&self, argument: Oid) -> Oid {
        self.local(argument).unwrap_or_default()
    }
}

pub fn read_only_error(what: &str) -> SqlError {
    SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {what} in a read-only transaction"))
}

fn eval_error(error: SqlError) -> SqlError {
    let mut converted = SqlError::new(sqlstate::INTERNAL_ERROR, error.0.message);
    (converted.0.state, converted.0.detail, converted.0.hint) = (error.0.state, error.0.detail, error.0.hint);
    converted
}
