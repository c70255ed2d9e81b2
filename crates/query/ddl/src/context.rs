//! The interface between DDL and the statement runner.

use std::sync::Arc;

use catalog::{
    Catalog, ColumnId, Lsn, ObjectId, Principal, RoutineDescriptor, SearchPath, StandardBody, Table, TableUses,
};
use catalog_store::UsedTables;
use env::BoxFuture;
use functions::Expr;
use keyspace::{IndexId, Key, NodeId};
use planner::bind::Environment;
use planner::plan::Plan;
use planner::statistics::TableStatistics;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::SetVariable;
use txn::{LockMode, Transaction};
use types::{Datum, Oid, Row, SqlType};

use crate::IdPool;

/// What CREATE DATABASE asks of its host.
#[derive(Clone, Copy)]
pub struct DatabaseCopy<'a> {
    pub template: &'a catalog::DatabaseDescriptor,
    pub system_time: Option<&'a syntax::ast::SourceExpr>,
    pub name: &'a str,
    /// The new database may share the rows of the template.
    pub may_branch: bool,
}

/// The transaction and session state in which a DDL statement runs.
#[derive(Clone, Copy)]
pub struct DdlContext<'a> {
    pub txn: &'a Transaction,
    /// The statement's source text, for error positions.
    pub source: &'a str,
    /// The catalog as the transaction sees it before the statement.
    pub catalog: &'a Arc<Catalog>,
    pub path: &'a SearchPath,
    /// The current role.
    pub user: Oid,
    pub ids: &'a IdPool,
    pub used: &'a UsedTables,
    pub host: &'a dyn DdlHost,
    pub subscriber: &'a dyn Subscriber,
}

impl DdlContext<'_> {
    /// Allocates the OID of a new object.
    pub(crate) async fn new_oid(&self) -> SqlResult<Oid> {
        let oid = self.ids.oid_for(self.catalog).await?;
        if oid > types::OBJECT_OID_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the cluster has used all object identifiers"));
        }
        Ok(oid)
    }
}

/// The services that DDL needs from the executor and the session.
pub trait DdlHost: Send + Sync {
    /// Evaluates an expression that has no column references and calls no user function.
    fn evaluate(&self, expr: &Expr) -> SqlResult<Datum>;

    /// Runs a plan in the transaction and passes its rows to `each` in batches. Returns the row count.
    fn run<'a>(
        &'a self,
        catalog: &'a Arc<Catalog>,
        plan: &'a Plan,
        each: &'a mut (dyn FnMut(Vec<Row>) -> SqlResult<()> + Send),
    ) -> BoxFuture<'a, SqlResult<u64>>;

    /// Records the tables of a user's query, and takes their weak locks. A wait restarts the statement.
    fn lock_for_query<'a>(&'a self, tables: &'a TableUses) -> BoxFuture<'a, SqlResult<()>>;

    /// The planner's statistics of a table, if it has any.
    fn statistics<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, SqlResult<Option<Arc<TableStatistics>>>>;

    /// Gives `new` the statistics of `old`, from which it has copied `rows` rows, except those of the `changed` columns.
    fn inherit_statistics<'a>(
        &'a self,
        old: &'a Table,
        new: &'a Table,
        rows: u64,
        changed: Vec<ColumnId>,
    ) -> BoxFuture<'a, SqlResult<()>>;

    /// Copies or links the data of a database in the transaction, and returns its descriptors under new OIDs and storage ids.
    fn copy_database<'a>(
        &'a self,
        catalog: &'a Catalog,
        copy: DatabaseCopy<'a>,
    ) -> BoxFuture<'a, SqlResult<Vec<catalog::Descriptor>>>;

    /// The statement's execution context, reading from another catalog.
    fn executor_context(&self, catalog: &Arc<Catalog>) -> SqlResult<executor::Context>;

    /// The binder's environment with the statement's parameters and variables, for a query that runs once.
    fn query_environment<'a>(&'a self, catalog: &'a Catalog, path: &'a SearchPath, source: &'a str) -> Environment<'a>;

    /// The setting `row_security`. If it is off, a query fails instead of leaving out the rows that policies hide.
    fn row_security(&self) -> bool;

    /// The catalog that the statements of functions and triggers see and change.
    fn session_catalog(&self) -> Arc<Catalog>;

    /// Replaces [`DdlHost::session_catalog`]. A restart of the statement undoes this.
    fn set_session_catalog(&self, catalog: Arc<Catalog>);

    /// Another node that has no room for more versions of the catalog, among those that respond.
    fn node_with_full_catalog(&self) -> BoxFuture<'_, Option<NodeId>>;

    /// True if an enclosing statement is reading or writing the table.
    fn is_in_use(&self, table: Oid) -> bool;

    /// True if an enclosing statement may write to the table, or has fired one of its triggers.
    fn is_being_written(&self, table: Oid) -> bool;

    /// True if an enclosing statement uses the table only to check a foreign key.
    fn is_being_checked(&self, table: Oid) -> bool;

    /// Fails once the statement is cancelled or has timed out. A loop that saves descriptors must call it, because the
    /// statement is otherwise interrupted only while it waits.
    fn check_cancellation(&self) -> SqlResult<()>;

    /// Applies the settings under which an incremental view is computed, until the result is dropped.
    fn enter_view(&self, view: &Table) -> SqlResult<Box<dyn Send>>;

    /// Runs functions as `owner` until the result is dropped.
    fn restrict_to(&self, owner: Oid) -> Box<dyn Send>;

    /// A value's text form, independent of the session's settings.
    fn to_text(&self, value: &Datum, ty: SqlType) -> SqlResult<String>;

    /// The split keys, one per shard, in front of the index entries that begin with `values`.
    fn split_keys(&self, table: &Table, index: IndexId, values: &[Datum]) -> SqlResult<Vec<Key>>;

    /// The verifier that is stored in place of a password.
    fn password_verifier(&self, password: &str) -> SqlResult<String>;

    /// Validates a SET, and returns the parameter's canonical name and the text to store; `None` if it is reset.
    fn stored_setting(&self, catalog: &Catalog, variable: &SetVariable) -> SqlResult<Option<(String, String)>>;

    /// True if this is the name of a built-in configuration parameter.
    fn is_setting(&self, name: &str) -> bool;

    /// Fails with 42501 unless the role may change this configuration parameter.
    fn check_may_set(&self, principal: &Principal<'_>, name: &str) -> SqlResult<()>;

    /// The session's value of a configuration parameter, as SHOW prints it.
    fn current_setting(&self, name: &str) -> SqlResult<String>;

    /// The checks of `check_function_bodies`. `statement` is the text of the CREATE statement, for error positions.
    fn validate_routine(
        &self,
        catalog: &Catalog,
        path: &SearchPath,
        routine: &RoutineDescriptor,
        statement: &str,
    ) -> SqlResult<()>;

    /// Binds the `RETURN expression` or `BEGIN ATOMIC … END` of a routine.
    fn standard_body(
        &self,
        catalog: &Catalog,
        path: &SearchPath,
        routine: &RoutineDescriptor,
        text: &str,
    ) -> SqlResult<StandardBody>;

    /// The node that runs the session.
    fn node(&self) -> NodeId;

    /// The session's process id.
    fn session(&self) -> u32;

    /// False if the session has ended, or its node is dead.
    fn is_session_open(&self, node: NodeId, session: u32) -> BoxFuture<'_, SqlResult<bool>>;

    /// Sends a notice to the client.
    fn notice(&self, notice: Notice);

    /// True if event triggers will read [`DdlOutcome::report`].
    fn wants_report(&self) -> bool;

    /// Called before ALTER TABLE rewrites a table, even an empty one. An error ends the statement.
    fn before_rewrite(&self) -> SqlResult<()>;

    /// The extension whose script is running.
    fn creating_extension(&self) -> Option<Oid>;

    /// `Knobs::split_new_tables`.
    fn split_new_tables(&self) -> u32;

    /// True if the database has a replication slot whose plugin needs no publication.
    fn has_slot_of_all_tables(&self) -> BoxFuture<'_, SqlResult<bool>>;

    /// True if every node supports this cluster version.
    fn is_version_active(&self, version: u32) -> BoxFuture<'_, bool>;
}

/// The services that CREATE and ALTER SUBSCRIPTION need from logical replication.
pub trait Subscriber: Send + Sync {
    /// Fails unless a subscription can use this connection string.
    fn check_connection(&self, conninfo: &str) -> SqlResult<()>;

    /// Fails unless a subscription can write to this relation.
    fn check_target(&self, catalog: &Catalog, table: &Table) -> SqlResult<()>;

    /// The position up to which a subscription has applied changes.
    fn applied_lsn(&self, subscription: Oid) -> BoxFuture<'_, SqlResult<Lsn>>;

    /// Removes the record that a subscription has copied a table.
    fn forget_table(&self, txn: &Transaction, subscription: Oid, table: Oid) -> SqlResult<()>;
}

/// The result of a DDL statement.
pub struct DdlOutcome {
    /// The tag of the CommandComplete message.
    pub tag: String,
    /// The catalog with the statement's changes, for the transaction's next statement.
    pub catalog: Arc<Catalog>,
    pub after_commit: Vec<AfterCommit>,
    /// The indexes on which a CONCURRENTLY statement continues with [`IndexStep`](super::IndexStep)s.
    pub unfinished: Vec<Oid>,
    /// The locks that the changes turned out to need. The caller must take those that it lacks.
    pub locks: Vec<(Table, LockMode)>,
    /// A type, a routine or another object that has no lock of its own was changed or dropped.
    pub replaces_definitions: bool,
    /// The tables whose AFTER TRUNCATE triggers the caller must fire, once nested statements see `catalog`.
    pub truncated: Vec<Table>,
    /// It is complete only if [`DdlHost::wants_report`].
    pub report: Report,
}

/// What a statement has done, for event triggers.
#[derive(Default)]
pub struct Report {
    pub commands: Vec<ReportedCommand>,
    pub dropped: Vec<DroppedObject>,
}

/// A row of `pg_event_trigger_ddl_commands()`.
pub struct ReportedCommand {
    pub tag: String,
    pub subject: Subject,
}

pub enum Subject {
    Object(ObjectId),
    /// The relation that holds the attributes of a composite type.
    Attributes(Oid),
    /// A change of privileges reports only the keyword for its objects.
    Kind(String),
}

/// A row of `pg_event_trigger_dropped_objects()`.
pub struct DroppedObject {
    pub object: ObjectId,
    /// The statement names it.
    pub is_original: bool,
    /// A normal dependency leads to it.
    pub is_normal: bool,
}

/// Work to do if and when the transaction commits.
#[derive(Clone, Debug)]
pub enum AfterCommit {
    /// Split ranges at these keys.
    SplitAt(Vec<Key>),
    /// Split a table into this many ranges at the row ids that the next inserts will get.
    SplitRowIds { table: Table, ranges: u32 },
    /// Split a sharded index between its shards, if several nodes can serve them.
    SplitShards { table: Table, index: IndexId },
}
