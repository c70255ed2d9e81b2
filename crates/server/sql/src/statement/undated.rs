//! Saves the request to a remote oracle for a query that is alone in its transaction and reads one key (protocol.md, rule 63).
//!
//! The query runs under the session's last catalog, and counts only if that is still the latest one afterwards. Other sessions
//! never see its transaction: one that locks a table orders such a read before itself.

use std::sync::Arc;

use env::FastPath;
use sqlstate::{Retry, SqlResult};
use statement_cache::Shortcut;
use txn::{CatalogTimestamp, TxnOptions};

use super::block::Open;
use super::execution::Consumer;
use super::snapshot::StatementSnapshot;
use super::spare::Spares;
use super::{Execution, Prefetched, Request, StatementContext, runner, transaction};

/// Whether to try [`read`]. If the oracle is on this node, its timestamp is kept for the statement's transaction instead.
pub fn saves_a_request(cx: &StatementContext) -> bool {
    let is_first = {
        let state = cx.session.transaction();
        state.block.is_none() && state.prefetched.is_none()
    };
    if !is_first {
        return false;
    }
    let locks = &cx.server().locks.tables;
    let table_lock_ends = locks.ends();
    let Some(timestamp) = cx.server().config.txn.local_timestamp() else {
        return !cx.state().is_job && !locks.are_announced();
    };
    cx.session.transaction().prefetched = Some(Prefetched { timestamp: Some(timestamp), table_lock_ends });
    false
}

/// `None` if the statement has to run with a timestamp.
pub async fn read(cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
    match cx.guard(try_read(cx, request)).await {
        // The outdated catalog, or the lack of a timestamp, may have caused any other error.
        Err(error) if error.0.retry != Retry::No || !error.kind().is_interruption() => Ok(None),
        read => read,
    }
}

async fn try_read(cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
    let (server, catalog) = (cx.server(), cx.catalog());
    let invocation = request.plan(cx, &catalog)?;
    invocation.planned.check_privileges()?;
    request.check_result_type(&invocation.planned)?;
    if !invocation.planned.needs.allow(Shortcut::UndatedRead) || !invocation.checks.is_empty() {
        return Ok(None);
    }
    transaction::ensure_block(&cx.session);
    let known = CatalogTimestamp { at: catalog.base(), catalog: catalog.base(), unsettled: false };
    let options = TxnOptions { read_only: true, fast_paths: cx.fast_paths().clone(), ..TxnOptions::default() };
    let txn = server.config.txn.begin_undated(known, options);
    let (reads, mut spares) = (txn.snapshot(), std::mem::take(&mut cx.session.transaction().spares));
    let (used, announcer) = (spares.used_tables(server, txn.isolation()), spares.announcer(server, txn.id()));
    let open = Open { txn: Arc::new(txn), used, announcer };
    let snapshot = StatementSnapshot { open, catalog, reads };
    let mut execution = runner::open(cx, &snapshot, invocation, Consumer::Draining).await?;
    execution.materialize().await?;
    let StatementSnapshot { open, catalog, .. } = snapshot;
    let (txn, tables) = open.for_commit(&catalog);
    txn?.commit().await?;
    let spares = Spares::of(cx.state(), tables);
    cx.session.transaction().spares = spares;
    let is_current = Arc::ptr_eq(&cx.latest_catalog().await?, &catalog);
    Ok(is_current.then_some(execution).inspect(|_| cx.fast_paths().count(FastPath::UndatedRead)))
}
