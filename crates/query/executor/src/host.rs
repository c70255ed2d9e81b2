//! What the executor needs from the layer above it.
//!
//! Every plan runs on a [`Host`]. A statement also has a [`Session`], but the task that a shuffle starts on another node has none.

use std::any::Any;
use std::sync::Arc;

use catalog::{Catalog, Table, TableDescriptor, TableUse};
use env::BoxFuture;
use functions::{Expr, Routine};
use keyspace::Key;
use planner::plan::view_request::ViewRequest;
use sqlstate::SqlResult;
use types::{Datum, Environment, EvalContext, FunctionId, Oid, Row, SqlType};

use crate::peers::Distribution;
use crate::write::TriggerCall;
use crate::{Context, RoutineResult, SpillSpace};

/// A scan, and the function that makes a row of each entry.
pub struct StoredRows {
    pub scan: txn::Scan,
    pub decode: fn(&Catalog, &txn::KeyValue) -> SqlResult<Row>,
}

/// The session's settings at one moment.
pub trait SettingsMark: Send + Sync {
    /// Whether the session has the same values now.
    fn is_current(&mut self) -> bool;

    /// Takes back the changes since the mark. Calling the result makes them again, and keeps other changes.
    fn postpone_changes(&self) -> Box<dyn FnOnce() + Send>;
}

/// What every plan needs, wherever it runs.
pub trait Host: Any + Send + Sync {
    /// Evaluates the built-in functions that need the session and never wait.
    fn environment(&self) -> &dyn Environment;

    fn settings(&self) -> &types::Settings;

    /// See [`Context::suspend`].
    fn suspend(&mut self) {}

    /// `None` if the node cannot write temporary files.
    fn spill_space(&self) -> Option<SpillSpace>;

    /// The same host over another catalog snapshot.
    fn with_catalog(&self, catalog: Arc<Catalog>) -> Arc<dyn Host>;

    /// `None` in the task of a shuffle.
    fn session(&self) -> Option<&dyn Session>;
}

/// The session that runs a statement.
pub trait Session:
    Calls + Authority + SessionSettings + StatementState + TableLocking + SystemViews + Statistics + Send + Sync
{
    /// `None` if the statement must not divide its work among the nodes.
    fn distribution(&self) -> Option<Distribution>;
}

/// Calls the functions that need a session.
pub trait Calls {
    /// Starts a call of a built-in function that may wait, such as `nextval`. `None` for any other function.
    fn call_blocking<'a>(
        &'a self,
        ctx: &'a Context,
        function: FunctionId,
        args: &'a [Datum],
    ) -> Option<BoxFuture<'a, SqlResult<Datum>>>;

    /// The result of `function`, which is a form of `nextval`. `None` leaves the call to [`Calls::call_blocking`].
    fn nextval_now(&self, ctx: &Context, function: FunctionId, sequence: Oid) -> Option<i64>;

    /// The rows of a built-in set-returning function that needs the session.
    fn call_set(&self, function: FunctionId, args: &[&Datum]) -> SqlResult<Vec<Row>>;

    /// Starts a call of a built-in function that runs queries and returns a set of records of type `ty`, such as `crosstab`.
    fn call_table_function<'a>(
        &'a self,
        ctx: &'a Context,
        function: FunctionId,
        args: &'a [Datum],
        ty: SqlType,
    ) -> Option<BoxFuture<'a, SqlResult<RoutineResult>>>;

    /// Calls a user-defined function whose result has type `ty`. Fails with 42501 without EXECUTE on it.
    fn call_routine<'a>(
        &'a self,
        ctx: &'a Context,
        routine: &'a Routine,
        args: Vec<Datum>,
        arg_types: &'a [SqlType],
        ty: SqlType,
    ) -> BoxFuture<'a, SqlResult<Datum>>;

    /// Calls a user-defined function that returns a set of values of type `ty`.
    fn call_routine_set<'a>(
        &'a self,
        ctx: &'a Context,
        routine: &'a Routine,
        args: Vec<Datum>,
        arg_types: &'a [SqlType],
        ty: SqlType,
    ) -> BoxFuture<'a, SqlResult<RoutineResult>>;

    fn call_trigger<'a>(&'a self, ctx: &'a Context, call: &'a TriggerCall<'a>)
    -> BoxFuture<'a, SqlResult<Option<Row>>>;

    /// A number that changes whenever the session does something whose repetition can be observed, such as a write or a call of
    /// a volatile built-in function. `None` if equal calls of a routine may differ anyway, because they run as different roles.
    fn effect_count(&self, ctx: &Context) -> Option<u64>;

    /// Counts a random choice in [`Calls::effect_count`].
    fn note_random_choice(&self);

    /// Announces that each of `exprs` is about to be evaluated `times` times, so that sequence values can be
    /// allocated in one request.
    fn expect_evaluations(&self, exprs: &mut dyn Iterator<Item = &Expr>, times: usize, ctx: &EvalContext<'_>);
}

/// The role under which the statement runs.
pub trait Authority {
    /// Makes `role` the current role until the result is dropped. `None` if nothing has to be restored.
    fn run_as(&self, role: Oid) -> Option<Box<dyn Send>>;

    /// The role under which an AFTER trigger runs that is queued now: at version 18, the current one. `None` stands for the role
    /// that is current when it fires.
    fn trigger_role(&self) -> Option<Oid>;

    /// Takes on the table's owner and the settings of its online rewrite until the result is dropped. They apply to the
    /// contexts that [`Context::with_catalog`] makes meanwhile.
    fn enter_rewrite(&self, table: &TableDescriptor) -> SqlResult<Option<Box<dyn Send>>>;

    /// True if both the current role and the one outside SECURITY DEFINER routines may update and delete every row.
    fn may_replace_rows(&self, table: &TableDescriptor) -> bool;
}

/// The session's settings, which the functions that a statement calls may change.
pub trait SessionSettings {
    /// Restores the session's present settings when the result is dropped.
    fn preserve_settings(&self) -> Box<dyn Send>;

    fn mark_settings(&self) -> Box<dyn SettingsMark>;

    /// Makes the rest of the statement run under the session's present settings.
    fn adopt_settings(&self) -> SqlResult<()>;

    /// True only if the server itself gives the setting no meaning and no limits.
    fn is_custom_setting(&self, name: &str) -> bool;

    /// True under `session_replication_role = replica`.
    fn is_replica(&self) -> bool;
}

/// What the statement and its transaction have done so far.
pub trait StatementState {
    /// False once the statement has had an effect that a restart would repeat.
    fn may_restart(&self) -> bool;

    /// The session's catalog, which includes the schema changes of nested statements.
    fn session_catalog(&self) -> Arc<Catalog>;

    /// Whether the transaction has deferred a check of this constraint, so that rows may violate it for now.
    fn is_check_pending(&self, constraint: Oid) -> bool;

    /// Tells the session's cursors whether a write to `table` deletes rows. Returns whether one over that table has seen a deletion, and
    /// must therefore learn of the keys that rows take.
    fn note_write(&self, ctx: &Context, table: &Table, deletes: bool) -> bool;

    /// Tells the session's cursors that a row has left or taken the primary key `key`, which consists of `values`.
    fn note_changed_key(&self, ctx: &Context, table: &Table, key: &Key, values: &[Datum]) -> SqlResult<()>;

    /// For reads outside the transaction.
    fn client(&self) -> &txn::TxnClient;
}

/// Locks the tables that a statement reaches while it runs. See [`Context::lock_table`].
pub trait TableLocking {
    fn has_locked(&self, table: &Table, how: TableUse) -> bool;

    /// False if [`TableLocking::lock_table`] is not expected to wait for any table.
    fn may_wait_for_tables(&self) -> bool;

    fn lock_table<'a>(&'a self, ctx: &'a Context, table: &'a Table, how: TableUse) -> BoxFuture<'a, SqlResult<()>>;

    /// Moves the transaction and the session's catalog to a fresh timestamp. Returns false if the transaction cannot move.
    fn advance<'a>(&'a self, ctx: &'a Context) -> BoxFuture<'a, SqlResult<bool>>;
}

/// The rows of the system catalogs and views.
pub trait SystemViews {
    /// The rows of a system view. Each has the view's full width.
    fn virtual_rows<'a>(&'a self, table: Oid, request: &'a ViewRequest) -> BoxFuture<'a, SqlResult<Vec<Row>>>;

    /// The further rows of a system view that are stored outside the catalog, with all its columns.
    fn stored_rows(&self, ctx: &Context, table: Oid, request: &ViewRequest) -> SqlResult<Option<StoredRows>>;
}

/// The planner's statistics, and the counters of the work that statements do.
pub trait Statistics {
    /// The statistics of a table, if the node has them at hand.
    fn statistics(&self, table: &TableDescriptor) -> Option<Arc<planner::statistics::TableStatistics>>;

    /// Counts started scans of an index and the entries that they have read, for `pg_stat_user_indexes`.
    fn count_reads(&self, scan: &planner::plan::Scan, scans: u64, rows: u64);

    /// Counts changed rows, for `pg_stat_user_tables` and so that statistics are refreshed in time.
    fn count_writes(&self, ctx: &Context, table: &TableDescriptor, inserted: u64, updated: u64, deleted: u64);

    /// A build has added the entries of this many rows to an index.
    fn count_indexed(&self, table: &TableDescriptor, index: &catalog::IndexDescriptor, rows: u64);

    /// The statement has written or read this many entries in the log of a vector index, which should be merged in time.
    fn count_unmerged(&self, ctx: &Context, index: Oid, entries: usize);
}
