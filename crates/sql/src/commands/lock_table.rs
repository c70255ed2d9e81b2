//! LOCK TABLE.

use std::collections::BTreeSet;

use catalog::{Catalog, RelationKind, SqlError, SqlResult, Table};
use planner::bind;
use syntax::ast::{ObjectName, Statement, TableLockMode};
use txn::LockMode;

use super::copy;
use crate::functions::read_only_error;
use crate::statement::{Execution, StatementContext, locks, snapshot, transaction};

/// Locks the tables one after the other, in the order written, as PostgreSQL does.
pub async fn run(
    cx: &StatementContext,
    names: &[ObjectName],
    mode: TableLockMode,
    nowait: bool,
) -> SqlResult<Execution> {
    transaction::require_block(cx, "LOCK TABLE")?;
    let mode = lock_mode(mode);
    // READ ONLY allows every mode, as in PostgreSQL. A historical read has no writers to block.
    if !locks::is_weak(mode) && cx.session().block_is(|block| block.modes.system_time.is_some()) {
        return Err(read_only_error("LOCK TABLE"));
    }
    let mut snapshot = snapshot::begin_statement(cx).await?;
    for name in names {
        // After a wait the name may denote another table, which is then locked too.
        let mut locked = BTreeSet::new();
        while let Some(table) = tables_named(cx, name, &snapshot.catalog)?.into_iter().find(|it| locked.insert(it.oid))
        {
            if locks::lock_table(cx, &snapshot.open, &table, mode, nowait).await? {
                locks::after_wait(cx, &mut snapshot).await?;
            }
        }
    }
    Ok(Execution::done("LOCK TABLE"))
}

/// The named table, or the tables that a view or a partitioned table reads.
fn tables_named(cx: &StatementContext, name: &ObjectName, catalog: &Catalog) -> SqlResult<Vec<Table>> {
    let relation = cx.find_table(catalog, name)?;
    match &relation.kind {
        RelationKind::Table { .. } => Ok(vec![relation]),
        RelationKind::View { .. } | RelationKind::Partitioned(_) => {
            let statement = Statement::Query(Box::new(copy::select(name, &[], false)));
            let path = cx.search_path(catalog);
            let used = bind::bind(&statement, bind::Environment::new(catalog, &path, ""))?.tables;
            Ok(used.into_iter().map(|(table, _)| table).filter(|table| table.is_table()).collect())
        }
        RelationKind::Virtual => Ok(Vec::new()),
        _ => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table or view", relation.name))),
    }
}

fn lock_mode(mode: TableLockMode) -> LockMode {
    match mode {
        TableLockMode::AccessShare => LockMode::AccessShare,
        TableLockMode::RowShare => LockMode::RowShare,
        TableLockMode::RowExclusive => LockMode::RowExclusive,
        TableLockMode::ShareUpdateExclusive => LockMode::ShareUpdateExclusive,
        TableLockMode::Share => LockMode::TableShare,
        TableLockMode::ShareRowExclusive => LockMode::ShareRowExclusive,
        TableLockMode::Exclusive => LockMode::Exclusive,
        TableLockMode::AccessExclusive => LockMode::AccessExclusive,
    }
}
