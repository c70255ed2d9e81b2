//! What DDL needs from the layers above it, one trait for each role.

use std::sync::Arc;

use catalog::{Catalog, ColumnId, Lsn, Principal, RoutineDescriptor, SearchPath, StandardBody, Table, TableUses};
use env::BoxFuture;
use keyspace::NodeId;
use planner::bind::Environment;
use planner::plan::Plan;
use planner::statistics::TableStatistics;
use sqlstate::{Notice, SqlResult};
use syntax::ast::SetVariable;
use txn::Transaction;
use types::{Oid, Row};

/// The client that sent the statement.
pub trait Client: Send + Sync {
    /// Sends a notice to the client.
    fn notice(&self, notice: Notice);
}

/// Plans and runs the queries that a statement contains or needs.
pub trait Queries: Send + Sync {
    /// Runs a plan in the transaction and passes its rows to `each` in batches. Returns the row count.
    fn run<'a>(
        &'a self,
        catalog: &'a Arc<Catalog>,
        plan: &'a Plan,
        each: &'a mut (dyn FnMut(Vec<Row>) -> SqlResult<()> + Send),
    ) -> BoxFuture<'a, SqlResult<u64>>;

    /// Records the tables of a user's query, and takes their weak locks. A wait restarts the statement.
    fn lock_for_query<'a>(&'a self, tables: &'a TableUses) -> BoxFuture<'a, SqlResult<()>>;

    /// The binder's environment with the statement's parameters and variables, for a query that runs once.
    fn query_environment<'a>(&'a self, catalog: &'a Catalog, path: &'a SearchPath, source: &'a str) -> Environment<'a>;

    /// Applies the settings under which an incremental view is computed, until the result is dropped.
    fn enter_view(&self, view: &catalog::TableDescriptor) -> SqlResult<Box<dyn Send>>;

    /// Runs functions as `owner` until the result is dropped.
    fn restrict_to(&self, owner: Oid) -> Box<dyn Send>;
}

/// The planner's statistics of tables.
pub trait Statistics: Send + Sync {
    /// The planner's statistics of a table, if it has any.
    fn of_table<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, SqlResult<Option<Arc<TableStatistics>>>>;

    /// Gives `new` the statistics of `old`, from which it has copied `rows` rows, except those of the `changed` columns.
    fn inherit<'a>(
        &'a self,
        old: &'a Table,
        new: &'a Table,
        rows: u64,
        changed: Vec<ColumnId>,
    ) -> BoxFuture<'a, SqlResult<()>>;
}

/// The configuration parameters.
pub trait Settings: Send + Sync {
    /// The setting `row_security`. If it is off, a query fails instead of leaving out the rows that policies hide.
    fn row_security(&self) -> bool;

    /// The session's value of a configuration parameter, as SHOW prints it.
    fn current_setting(&self, name: &str) -> SqlResult<String>;

    /// True if ALTER SYSTEM has set `server_version` to 18.
    fn is_cluster_at_18(&self) -> bool;

    /// True if this is the name of a built-in configuration parameter.
    fn is_setting(&self, name: &str) -> bool;

    /// Fails with 42501 unless the role may change this configuration parameter.
    fn check_may_set(&self, principal: &Principal<'_>, name: &str) -> SqlResult<()>;

    /// Validates a SET, and returns the parameter's canonical name and the text to store; `None` if it is reset.
    fn stored_setting(&self, catalog: &Catalog, variable: &SetVariable) -> SqlResult<Option<(String, String)>>;
}

/// Compiles the bodies of routines in their languages.
pub trait RoutineBodies: Send + Sync {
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
}

/// The session's statements that enclose this one, and those that its functions and triggers run.
pub trait OtherStatements: Send + Sync {
    /// The catalog that the statements of functions and triggers see and change.
    fn session_catalog(&self) -> Arc<Catalog>;

    /// Replaces [`OtherStatements::session_catalog`]. A restart of the statement undoes this.
    fn set_session_catalog(&self, catalog: Arc<Catalog>);

    /// True if an enclosing statement is reading or writing the table.
    fn is_in_use(&self, table: Oid) -> bool;

    /// True if an enclosing statement may write to the table, or has fired one of its triggers.
    fn is_being_written(&self, table: Oid) -> bool;

    /// True if an enclosing statement uses the table only to check a foreign key.
    fn is_being_checked(&self, table: Oid) -> bool;
}

/// The other nodes, their sessions, and the data of other databases.
pub trait Cluster: Send + Sync {
    /// Another node that has no room for more versions of the catalog, among those that respond.
    fn node_with_full_catalog(&self) -> BoxFuture<'_, Option<NodeId>>;

    /// False if the session has ended, or its node is dead.
    fn is_session_open(&self, node: NodeId, session: u32) -> BoxFuture<'_, SqlResult<bool>>;

    /// The statement of an unfinished online rewrite, and the role that runs it.
    fn rewrite_statement(&self, job: u64) -> BoxFuture<'_, SqlResult<(String, Oid)>>;

    /// Copies or links the data of a database in the transaction, and returns its descriptors under new OIDs and storage ids.
    fn copy_database<'a>(
        &'a self,
        catalog: &'a Catalog,
        copy: DatabaseCopy<'a>,
    ) -> BoxFuture<'a, SqlResult<Vec<catalog::Descriptor>>>;
}

/// The copy that CREATE DATABASE makes of its template.
#[derive(Clone, Copy)]
pub struct DatabaseCopy<'a> {
    pub template: &'a catalog::DatabaseDescriptor,
    pub system_time: Option<&'a syntax::ast::SourceExpr>,
    pub name: &'a str,
    /// The new database may share the rows of the template.
    pub may_branch: bool,
    /// Values of type `oid` are copied unchanged, even if they name objects of the template.
    pub keeps_oids: bool,
}

/// Change streams: the slots and feeds that read this database, and the subscriptions that write to it.
pub trait Replication: Send + Sync {
    /// The output plugin of each replication slot of a database.
    fn slot_plugins(&self, database: Oid) -> BoxFuture<'_, SqlResult<Vec<String>>>;

    /// The jobs of the change feeds that a role owns, in any database.
    fn feeds_of(&self, role: Oid) -> BoxFuture<'_, SqlResult<Vec<u64>>>;

    /// Gives the change feeds that `roles` own in this database to another role, in the transaction.
    fn reassign_feeds<'a>(&'a self, catalog: &'a Catalog, roles: &'a [Oid], to: Oid) -> BoxFuture<'a, SqlResult<()>>;

    /// Fails unless a subscription can use this connection string.
    fn check_connection(&self, conninfo: &str) -> SqlResult<()>;

    /// Fails unless a subscription can write to this relation.
    fn check_target(&self, catalog: &Catalog, table: &Table) -> SqlResult<()>;

    /// The position up to which a subscription has applied changes.
    fn applied_lsn(&self, subscription: Oid) -> BoxFuture<'_, SqlResult<Lsn>>;

    /// Removes the record that a subscription has copied a table.
    fn forget_table(&self, txn: &Transaction, subscription: Oid, table: Oid) -> SqlResult<()>;
}
