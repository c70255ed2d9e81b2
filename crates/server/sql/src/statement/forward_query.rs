//! Sends a [`SmallQuery`](executor::SmallQuery) that is alone in its transaction to the node that leads its rows, where a
//! [`proxy`](super::proxy) runs it (protocol.md, rule 54).
//!
//! The query has no effect, so it simply runs here if the proxy declines or does not respond. Forwarding saves work in all, but
//! adds some at the proxy. So a node that has room keeps its queries from a proxy that has none.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use env::FastPath;
use keyspace::Span;
use keyspace::cluster_version::V10;
use peers::proto::QueryResult;
use prost::Message;
use sqlstate::SqlResult;
use txn::Forwarded;
use types::Row;

use super::forward::{STATEMENT_BYTES_MAX, expected_plan, has_proxies, statement_of};
use super::planning::Invocation;
use super::{Execution, Planned, Request, StatementContext};

/// The runs of a plan that stay here after a proxy was too busy for it, or has declined it, perhaps after working on it for its
/// whole time.
const RUNS_AT_GATEWAY: u8 = 64;

pub struct ForwardedQuery {
    planned: Arc<Planned>,
    keys: Vec<Span>,
    statement: Bytes,
}

impl ForwardedQuery {
    /// `None` unless forwarding is expected to save a request.
    pub fn of(cx: &StatementContext, request: Request<'_>) -> Option<ForwardedQuery> {
        let client = &cx.server().config.txn;
        if !has_proxies(cx) || client.cluster_version() < V10 || cx.state().is_job {
            return None;
        }
        let (Invocation { planned, slots, checks, .. }, catalog) = expected_plan(cx, request)?;
        let query =
            planned.small_query.as_ref().filter(|_| checks.is_empty() && !planned.needs_client.load(Relaxed))?;
        let keys = query.likely_keys(&slots)?;
        let saved = keys.len() as i32 - 1 + client.requests_saved(client.proxy_of(&keys)?, std::iter::empty());
        if saved <= 0 || planned.runs_at_gateway.fetch_update(Relaxed, Relaxed, |runs| runs.checked_sub(1)).is_ok() {
            return None;
        }
        let statement =
            statement_of(cx, request, &planned, &catalog).filter(|it| it.encoded_len() <= STATEMENT_BYTES_MAX)?;
        Some(ForwardedQuery { planned, keys, statement: statement.encode_to_vec().into() })
    }

    /// `None` if the query has to run here.
    pub async fn run(self, cx: &StatementContext) -> SqlResult<Option<Execution>> {
        let ForwardedQuery { planned, keys, statement } = self;
        // Nothing protects it from garbage collection meanwhile, and a later statement must not read at it.
        cx.session.transaction().prefetched = None;
        let request = cx.server().config.txn.forward_query(&keys[0].start, keys.len() as u32, statement);
        let result = match cx.guard(async { SqlResult::Ok(request.await) }).await? {
            Forwarded::Read(result) => QueryResult::decode(result).ok(),
            refusal => {
                planned.needs_client.fetch_or(matches!(refusal, Forwarded::Unsupported), Relaxed);
                None
            }
        };
        if result.as_ref().is_none_or(|result| result.is_saturated && !cx.env().is_saturated()) {
            planned.runs_at_gateway.store(RUNS_AT_GATEWAY, Relaxed);
        }
        let Some(rows) = result.and_then(|result| decode(&result.values, planned.plan.fields.len())) else {
            return Ok(None);
        };
        cx.fast_paths().count(FastPath::ForwardedStatement);
        Ok(Some(Execution::of_finished(planned, 0, rows)))
    }
}

fn decode(mut encoded: &[u8], width: usize) -> Option<Vec<Row>> {
    let mut rows = Vec::new();
    while !encoded.is_empty() {
        let mut row = Row::new();
        types::stored::take_many(&mut encoded, width, &mut row).ok()?;
        rows.push(row);
    }
    Some(rows)
}
