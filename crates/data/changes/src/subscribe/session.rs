//! The local side of a subscription: the session that runs its statements, and the tables that it may write.
//!
//! Triggers and the functions in defaults, checks and indexes run as the table's owner. If its partitions have several
//! owners, they run as one whose privileges the others have, or else with those of PUBLIC. Only `nextval` for serial
//! columns runs as the subscription's owner.

use std::sync::Arc;

use bytes::Bytes;
use catalog::{Catalog, ColumnDescriptor, SearchPath, Table, TableDescriptor};
use env::BoxFuture;
use futures::stream::BoxStream;
use sqlstate::{SqlError, SqlResult};
use txn::Transaction;
use types::Oid;

/// A READ COMMITTED session of the subscription's owner, with `session_replication_role = replica`.
pub trait LocalSession: Send {
    /// Its `pg_backend_pid()`.
    fn id(&self) -> u32;

    /// Makes statements fail with 40001 unless `table` still has the name that it has in `catalog`.
    fn pin_name(&self, catalog: &Catalog, table: Oid);

    fn unpin_names(&self);

    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, SqlResult<()>>;

    fn prepare<'a>(&'a mut self, name: &'a str, sql: &'a str, parameters: &'a [Oid]) -> BoxFuture<'a, SqlResult<()>>;

    /// Takes the parameters as text, and returns the number of rows changed.
    fn execute<'a>(&'a mut self, name: &'a str, parameters: Vec<Option<Bytes>>) -> BoxFuture<'a, SqlResult<u64>>;

    /// Runs COPY FROM STDIN.
    fn copy<'a>(&'a mut self, sql: &'a str, data: BoxStream<'a, SqlResult<Bytes>>) -> BoxFuture<'a, SqlResult<()>>;

    /// The transaction of the open block, and its catalog. It must be dropped before the block commits.
    fn transaction(&mut self) -> BoxFuture<'_, SqlResult<(Arc<Transaction>, Arc<Catalog>)>>;
}

/// Fails for a relation that is no table.
pub fn check_replication_target(catalog: &Catalog, table: &TableDescriptor) -> SqlResult<()> {
    if table.is_table() {
        return Ok(());
    }
    let name = format!("{}.{}", catalog.schema_name(table.schema), table.name);
    Err(SqlError::new(
        sqlstate::WRONG_OBJECT_TYPE,
        format!("cannot use relation \"{name}\" as logical replication target"),
    )
    .with_detail(format!("This operation is not supported for {}s.", table.kind_name())))
}

/// The local table with the name of a published one.
pub(super) fn local_table<'c>(catalog: &'c Catalog, database: Oid, schema: &str, name: &str) -> SqlResult<&'c Table> {
    let table = catalog.resolve_relation(&SearchPath::empty(database), Some(schema), name);
    let table = table.ok_or_else(|| unfit(schema, name, "does not exist"))?;
    check_replication_target(catalog, table).map(|()| table)
}

/// The local column for each published one.
pub(super) fn local_columns<'t, 'n>(
    table: &'t TableDescriptor,
    schema: &str,
    names: impl Iterator<Item = &'n String> + Clone,
) -> SqlResult<Vec<&'t ColumnDescriptor>> {
    let find = |name: &String| table.visible_columns().find(|it| it.name == *name && it.generated.is_none());
    let missing: Vec<String> =
        names.clone().filter(|name| find(name).is_none()).map(|it| format!("\"{it}\"")).collect();
    let noun = if missing.len() == 1 { "column" } else { "columns" };
    let problem = || unfit(schema, &table.name, &format!("is missing replicated {noun}: {}", missing.join(", ")));
    names.map(find).collect::<Option<_>>().ok_or_else(problem)
}

pub(super) fn unfit(schema: &str, table: &str, problem: &str) -> SqlError {
    let message = format!("logical replication target relation \"{schema}.{table}\" {problem}");
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
