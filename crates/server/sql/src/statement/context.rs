//! The context in which one statement runs.

use std::sync::Arc;

use catalog::{Catalog, SearchPath, Table};
use env::{Budget, Env, FastPaths, Mono};
use gateway::{Server, SessionState};
use session_functions::EvalScope;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::ObjectName;
use types::Oid;

use super::{Planned, SessionContext};

/// A statement's session, time limit and nesting. It is cheap to clone, and does not keep the transaction alive.
#[derive(Clone)]
pub struct StatementContext {
    pub(super) session: Arc<SessionContext>,
    pub(super) placement: Placement,
    pub(super) deadline: Option<Mono>,
    /// `statement_timestamp()`, in microseconds since 2000.
    pub(super) started_at: i64,
    /// The number of routine calls that enclose the statement.
    pub(super) depth: u16,
    /// How many of them are triggers.
    pub(super) trigger_depth: u16,
    /// An enclosing function is STABLE or IMMUTABLE.
    pub(super) is_read_only: bool,
    /// Only procedures and DO blocks enclose the statement, and the client has no transaction block open.
    pub(super) may_commit: bool,
    /// Inherited from the running plan that calls a routine.
    pub(super) caller: Option<Arc<Caller>>,
    /// Shared by nested statements, so that a loop of short ones yields too.
    pub(super) pace: Option<Arc<executor::Pace>>,
    /// The rows of a trigger's transition tables, in the order of [`Prepared::with_relations`](super::Prepared::with_relations).
    pub(super) transition_tables: Option<Arc<[Arc<executor::Spool>]>>,
}

pub(super) struct Caller {
    pub memory: Budget,
    pub snapshot: txn::Snapshot,
    /// The running plan, and the table of the trigger that it has fired.
    pub planned: Option<Arc<Planned>>,
    pub trigger_table: Option<Oid>,
    pub outer: Option<Arc<Caller>>,
}

/// The position of a top-level statement among the client's messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Placement {
    /// Its implicit transaction has no other statement, so it can be retried in a new one.
    pub is_alone: bool,
    /// Its implicit transaction commits before CommandComplete is sent.
    pub commits: bool,
    /// Its Query message has other statements. Their implicit transaction counts as a transaction block.
    pub in_message: bool,
}

impl StatementContext {
    /// The context of a client's statement that starts now. This arms `statement_timeout`.
    pub fn top_level(session: &Arc<SessionContext>, placement: Placement) -> StatementContext {
        let SessionContext { server, state, .. } = &**session;
        let env = &server.config.env;
        let timeout = state.settings(|settings| {
            server.settings.update(settings);
            interrupt::begin_statement(settings.active().statement_memory);
            settings.active().statement_timeout
        });
        let deadline = timeout.map(|timeout| env.now() + timeout);
        match deadline {
            Some(deadline) => state.cancel.set_deadline(deadline, env),
            None => state.cancel.clear_deadline(),
        }
        let mut transaction = session.transaction();
        // Only the statements of one message can be retried together.
        if placement.in_message && transaction.block.as_ref().is_some_and(|block| block.has_begun) {
            state.begin_attempt();
            transaction.pass_restart_point();
        } else {
            state.begin_transaction_attempt();
            transaction.passed_points.clear();
        }
        (transaction.retries, transaction.commits, transaction.beginning) = Default::default();
        let started_at = server.now_micros();
        transaction.next_block_time = transaction.block.is_none().then_some(started_at);
        let in_block = transaction.block.as_ref().is_some_and(|block| block.explicit);
        StatementContext {
            session: session.clone(),
            placement,
            deadline,
            started_at,
            depth: 0,
            trigger_depth: 0,
            is_read_only: false,
            may_commit: !in_block && !placement.in_message,
            caller: None,
            pace: None,
            transition_tables: None,
        }
    }

    /// The context in which a failed statement undoes what it has committed. `statement_timeout` starts again, and a cancel
    /// request is replaced with a short timeout.
    pub fn for_cleanup(&self) -> StatementContext {
        let mut cleanup = StatementContext::top_level(&self.session, self.placement);
        let cancel = &self.state().cancel;
        if cancel.check().is_err() {
            let deadline = self.env().now() + executor::GRACE_PERIOD;
            cancel.start_statement();
            cancel.set_deadline(deadline, self.env());
            cleanup.deadline = Some(deadline);
        }
        cleanup
    }

    pub fn session(&self) -> &Arc<SessionContext> {
        &self.session
    }

    pub fn server(&self) -> &Arc<Server> {
        &self.session.server
    }

    pub fn state(&self) -> &SessionState {
        &self.session.state
    }

    pub fn fast_paths(&self) -> &FastPaths {
        &self.session.state.fast_paths
    }

    pub fn env(&self) -> &Env {
        &self.session.server.config.env
    }

    pub fn placement(&self) -> Placement {
        self.placement
    }

    pub fn started_at(&self) -> i64 {
        self.started_at
    }

    pub fn is_nested(&self) -> bool {
        self.depth > 0
    }

    /// True if a statement that encloses this one, or a cursor, is reading or writing the table, other than to check a foreign key.
    pub fn is_in_use(&self, table: Oid) -> bool {
        std::iter::successors(self.caller.as_deref(), |caller| caller.outer.as_deref()).any(|caller| {
            caller.trigger_table == Some(table) || caller.planned.iter().any(|planned| planned.tables.is_in_use(table))
        }) || self.session.portals.is_in_use(table)
    }

    /// True if a statement that encloses this one may write to the table, or has fired one of its triggers.
    pub fn is_being_written(&self, table: Oid) -> bool {
        std::iter::successors(self.caller.as_deref(), |caller| caller.outer.as_deref()).any(|caller| {
            caller.trigger_table == Some(table) || caller.planned.iter().any(|planned| planned.tables.is_written(table))
        })
    }

    /// True if a statement that encloses this one uses the table only to check a foreign key.
    pub fn is_being_checked(&self, table: Oid) -> bool {
        std::iter::successors(self.caller.as_deref(), |caller| caller.outer.as_deref())
            .any(|caller| caller.planned.iter().any(|planned| planned.tables.is_only_checked(table)))
    }

    pub fn notice(&self, notice: Notice) {
        self.state().notice(notice);
    }

    /// The catalog as the session's last statement saw or left it.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.session.catalog.current()
    }

    pub fn search_path(&self, catalog: &Catalog) -> SearchPath {
        let state = self.state();
        let active = state.active();
        let path = catalog.search_path_of(state.database.oid, state.role().oid, &active.search_path);
        path.with_version(active.server_version)
    }

    /// The settings and names under which values are converted to and from text now.
    pub fn eval_scope(&self) -> EvalScope {
        self.session.eval_scope_at(self.started_at)
    }

    /// Resolves a relation that a statement names outside the planner.
    pub fn find_table(&self, catalog: &Catalog, name: &ObjectName) -> SqlResult<Table> {
        self.check_database(name)?;
        let path = self.search_path(catalog);
        let schema = name.schema.as_ref().map(|schema| schema.as_str());
        catalog.check_schema_usage(&path, schema)?;
        if let Some(table) = catalog.resolve_relation(&path, schema, name.name.as_str()) {
            return Ok(table.clone());
        }
        Err(match schema.filter(|schema| catalog.schema(path.database, schema).is_none()) {
            Some(schema) => SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")),
            None => SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist")),
        })
    }

    /// Fails if `name` is qualified with another database.
    pub fn check_database(&self, name: &ObjectName) -> SqlResult<()> {
        if name.database.as_ref().is_some_and(|database| *database.text != *self.state().database.name) {
            let message = format!("cross-database references are not implemented: \"{name}\"");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(())
    }
}
