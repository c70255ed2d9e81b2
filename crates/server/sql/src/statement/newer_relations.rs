//! Relations that were created or altered after a transaction took its snapshot.
//!
//! PostgreSQL resolves names in the current catalog at every isolation level, and reads rows at the snapshot: a table that
//! was created since is found, and is empty. Here the catalog is part of the snapshot, and is extended on demand
//! ([`Catalog::extended_by`]): when a statement does not fit its definitions, and before the commands that name tables without
//! being planned. Rows are still read at the snapshot, so the transaction stays serializable there. A relation that cannot
//! be shown at the snapshot, because it was rewritten or the transaction has used its older definition, is a 40001.

use std::sync::Arc;

use catalog::{Catalog, DescriptorKind, RelationKind, Table};
use keyspace::{Timestamp, table_span};
use sqlstate::{SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use syntax::ast::{Statement, Utility};
use txn::{ScanSpec, TxnOptions, TxnResult};

use super::block::{Block, Open};
use super::planning::Invocation;
use super::snapshot::{self, StatementSnapshot};
use super::{Prepared, Request, StatementContext, latest_schema, transaction};
use crate::services::Server;

const UNDEFINED: [&str; 5] = [
    sqlstate::UNDEFINED_TABLE,
    sqlstate::INVALID_SCHEMA_NAME,
    sqlstate::UNDEFINED_COLUMN,
    sqlstate::UNDEFINED_OBJECT,
    sqlstate::UNDEFINED_FUNCTION,
];

/// Plans a statement of an open transaction. The snapshot's catalog is replaced if the statement needs a newer one.
pub async fn plan(
    cx: &StatementContext,
    request: Request<'_>,
    snapshot: &mut StatementSnapshot,
) -> SqlResult<Invocation> {
    match request.plan(cx, &snapshot.catalog) {
        Err(error) if !snapshot.open.txn.is_historic() => Box::pin(recover(cx, request, snapshot, error)).await,
        Ok(invocation) if invocation.planned.statistics.must_load() => {
            Box::pin(cx.server().load_statistics(&invocation.planned.statistics)).await;
            request.plan(cx, &snapshot.catalog)
        }
        planned => planned,
    }
}

/// Plans the statement again if a newer definition may avoid `error`.
async fn recover(
    cx: &StatementContext,
    request: Request<'_>,
    snapshot: &mut StatementSnapshot,
    error: SqlError,
) -> SqlResult<Invocation> {
    let state = error.state();
    // The statement or one of its constants does not fit a definition. Privileges are current already.
    let is_mismatch = (state.starts_with("42") || state.starts_with("22")) && state != sqlstate::INSUFFICIENT_PRIVILEGE;
    if UNDEFINED.contains(&state) || is_mismatch && latest_schema::is_outdated(cx, &snapshot.catalog).await? {
        return plan_with_newer(cx, request, snapshot).await;
    }
    Err(error)
}

async fn plan_with_newer(
    cx: &StatementContext,
    request: Request<'_>,
    snapshot: &mut StatementSnapshot,
) -> SqlResult<Invocation> {
    if !cx.is_nested() && cx.session.block_is(Block::may_advance) {
        transaction::materialize_portals(cx).await?;
        cx.guard(snapshot.open.txn.renew()).await?;
        snapshot::reload(cx, snapshot).await?;
        return request.plan(cx, &snapshot.catalog);
    }
    let current = cx.guard(cx.server().catalogs.latest(Some(&snapshot.catalog))).await?;
    request.plan(cx, &current)?;
    let extended = cx.guard(extend(cx.server(), &snapshot.open, &snapshot.catalog, &current)).await?;
    let invocation = request.plan(cx, &extended).map_err(|error| {
        let detail = format!("In the transaction's snapshot, {}.", error.0.message);
        SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_detail(detail).with_hint(TRY_AGAIN)
    })?;
    cx.session.set_catalog(Some(extended.clone()));
    snapshot.catalog = extended;
    Ok(invocation)
}

/// Extends the catalog before a command that resolves table names outside the planner.
pub async fn include_for_command(cx: &StatementContext, prepared: &Prepared) -> SqlResult<()> {
    if !names_tables(prepared) || cx.session.block_is(Block::may_advance) {
        return Ok(());
    }
    let Some(open) = cx.session.open().filter(|open| !open.txn.is_historic()) else { return Ok(()) };
    Box::pin(async move {
        let catalog = snapshot::catalog_of(cx, &open).await?;
        let current = cx.guard(cx.server().catalogs.latest(Some(&catalog))).await?;
        if current.base() != catalog.base() {
            cx.session.set_catalog(Some(cx.guard(extend(cx.server(), &open, &catalog, &current)).await?));
        }
        Ok(())
    })
    .await
}

fn names_tables(prepared: &Prepared) -> bool {
    match &prepared.statement {
        Some(Statement::Ddl(_)) => true,
        Some(Statement::Utility(utility)) => matches!(
            **utility,
            Utility::Copy(_)
                | Utility::LockTable { .. }
                | Utility::Analyze { .. }
                | Utility::Cluster { .. }
                | Utility::CheckTable(_)
        ),
        _ => false,
    }
}

async fn extend(server: &Server, open: &Open, held: &Catalog, current: &Catalog) -> TxnResult<Arc<Catalog>> {
    let used: Vec<_> = open.used.uses().iter().map(|(table, _)| table.oid).collect();
    let (mut extended, added) = held.extended_by(current, &used);
    for table in added {
        // A bulk load writes a new table's rows ahead of its commit, so the snapshot could show a part of them.
        if has_rows_at(server, &table, open.txn.timestamp().at).await? {
            extended.remove(DescriptorKind::Relation, table.oid);
        }
    }
    Ok(Arc::new(extended))
}

async fn has_rows_at(server: &Server, table: &Table, timestamp: Timestamp) -> TxnResult<bool> {
    let RelationKind::Table { storage } = &table.kind else { return Ok(false) };
    let txn = server.config.txn.begin(TxnOptions { as_of: Some(timestamp), ..TxnOptions::default() }).await?;
    let spec = ScanSpec { rows_max: 1, ..ScanSpec::new(txn.snapshot(), table_span(*storage)) };
    let rows = txn.scan(spec).next_page().await?;
    txn.commit().await?;
    Ok(!rows.is_empty())
}
