//! Plans a statement for Parse, PREPARE and Describe, without beginning a transaction.

use std::sync::Arc;

use sqlstate::SqlResult;

use super::named::NamedStatement;
use super::{
    Planned, Prepared, Request, StatementContext, history, latest_schema, newer_relations, planning, snapshot,
};

/// The statement's plan as of now, without beginning a transaction. `None` if it has no plan.
///
/// If `prefetches`, the timestamp that is fetched for this also serves the statement's execution.
pub async fn describe(
    cx: &StatementContext,
    prepared: &Arc<Prepared>,
    prefetches: bool,
) -> SqlResult<Option<Arc<Planned>>> {
    if !prepared.is_planned() || cx.session.block_is(|block| block.failed) {
        return Ok(None);
    }
    if let Some(open) = cx.session.open() {
        snapshot::catalog_of(cx, &open).await?;
        latest_schema::take_names(cx, &open).await?;
        let mut snapshot = snapshot::current(cx, open);
        return Ok(Some(newer_relations::plan(cx, Request::new(prepared, &[]), &mut snapshot).await?.planned));
    }
    let catalog = snapshot::catalog_at(cx, history::planning_timestamp(cx, prepared, prefetches).await?).await?;
    planning::plan(cx, prepared, &catalog).map(Some)
}

/// The catalog as a statement would see it now, without beginning a transaction.
pub async fn current_catalog(cx: &StatementContext) -> SqlResult<Arc<catalog::Catalog>> {
    let timestamp = match cx.session.open() {
        Some(open) => open.txn.timestamp(),
        None => cx.guard(cx.server().config.txn.timestamp()).await?,
    };
    snapshot::catalog_at(cx, timestamp).await
}

/// Makes the enum labels that exist now known to the session, without beginning a transaction.
pub async fn refresh_labels(cx: &StatementContext) -> SqlResult<()> {
    // The statement must not run at a timestamp that was fetched before its labels existed.
    cx.session.transaction().prefetched = None;
    current_catalog(cx).await?;
    if let Some(open) = cx.session.open() {
        latest_schema::take_names(cx, &open).await?;
    }
    Ok(())
}

impl NamedStatement {
    /// Plans the statement, which reports its errors and fixes its types.
    pub async fn new(cx: &StatementContext, prepared: Arc<Prepared>, prefetches: bool) -> SqlResult<NamedStatement> {
        let described = describe(cx, &prepared, prefetches).await?;
        Ok(NamedStatement {
            prepared,
            described,
            inner_params: None,
            from_sql: false,
            prepared_at: cx.started_at,
            charge: None,
        })
    }
}
