//! Relations that were created or altered after a transaction took its snapshot.
//!
//! PostgreSQL resolves names in the current catalog at every isolation level, and reads rows at the snapshot: a table that
//! was created since is found, and is empty. Here the catalog is part of the snapshot, and takes the newer definitions on demand
//! ([`catalog_store::TransactionCatalog`]): when a statement cannot be planned without them, and before the commands that name
//! tables without being planned. Rows are still read at the snapshot, so the transaction stays serializable there. A relation
//! that cannot be shown at the snapshot, because it was rewritten or the transaction has used its older definition, is a 40001.

use sqlstate::{SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use syntax::ast::{Statement, Utility};

use super::block::Block;
use super::planning::Invocation;
use super::snapshot::{self, StatementSnapshot};
use super::{Prepared, Request, StatementContext, transaction};

/// Plans a statement of an open transaction. The snapshot's catalog is replaced if the statement needs a newer one.
pub async fn plan(
    cx: &StatementContext,
    request: Request<'_>,
    snapshot: &mut StatementSnapshot,
) -> SqlResult<Invocation> {
    match request.plan(cx, &snapshot.catalog) {
        Ok(invocation) if !invocation.planned.statistics.must_load() => Ok(invocation),
        first => Box::pin(plan_again(cx, request, snapshot, first)).await,
    }
}

/// Follows a first attempt that has failed, or that has lacked statistics.
async fn plan_again(
    cx: &StatementContext,
    request: Request<'_>,
    snapshot: &mut StatementSnapshot,
    first: SqlResult<Invocation>,
) -> SqlResult<Invocation> {
    match first {
        Err(error) if snapshot.open.txn.is_historic() => Err(error),
        Err(error) => plan_with_newer(cx, request, snapshot, error).await,
        Ok(invocation) => {
            cx.server().statistics.load_for(&invocation.planned.statistics).await;
            request.plan(cx, &snapshot.catalog)
        }
    }
}

/// Plans the statement again if the schema has changed since the snapshot. Otherwise `error` stands. So does a refusal for
/// lack of privileges, which the catalog has from the latest version already.
async fn plan_with_newer(
    cx: &StatementContext,
    request: Request<'_>,
    snapshot: &mut StatementSnapshot,
    error: SqlError,
) -> SqlResult<Invocation> {
    if error.state() == sqlstate::INSUFFICIENT_PRIVILEGE {
        return Err(error);
    }
    let latest = cx.latest_catalog().await?;
    if latest.base() == snapshot.catalog.base() {
        return Err(error);
    }
    if !cx.is_nested() && cx.session.block_is(Block::may_advance) {
        transaction::materialize_portals(cx).await?;
        cx.guard(snapshot.open.txn.renew()).await?;
        snapshot::reload(cx, snapshot).await?;
        return request.plan(cx, &snapshot.catalog);
    }
    // A statement that is wrong under the latest schema gets PostgreSQL's error, because no retry would help.
    request.plan(cx, &latest)?;
    let open = &snapshot.open;
    snapshot.catalog = cx.guard(cx.session.catalog.take_definitions(&latest, &open.txn, &open.used)).await?;
    request.plan(cx, &snapshot.catalog).map_err(|error| {
        let detail = format!("In the transaction's snapshot, {}.", error.0.message);
        SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_detail(detail).with_hint(TRY_AGAIN)
    })
}

/// Extends the catalog before a command that resolves table names outside the planner.
pub async fn include_for_command(cx: &StatementContext, prepared: &Prepared) -> SqlResult<()> {
    if !names_tables(prepared) || cx.session.block_is(Block::may_advance) {
        return Ok(());
    }
    let Some(open) = cx.session.open().filter(|open| !open.txn.is_historic()) else { return Ok(()) };
    Box::pin(async move {
        let catalog = snapshot::catalog_of(cx, &open).await?;
        let latest = cx.latest_catalog().await?;
        if latest.base() != catalog.base() {
            cx.guard(cx.session.catalog.take_definitions(&latest, &open.txn, &open.used)).await?;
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
