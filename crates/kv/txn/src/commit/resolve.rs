//! Resolving the intents of a decided transaction, after which its record can be collected.
//!
//! This runs in the background. If a range does not respond, its intents and the record stay for readers, and
//! finally for garbage collection.

use std::sync::Arc;

use keyspace::{Key, Span, SpanSet, Timestamp, TxnId};
use rpc::leader::Backoff;
use rpc::range::{Mutation, RangeBody, RangeReply, RecordOp, RecordRequest, ResolveKeys, ResolveRequest, TxnState};
use rpc::{KvError, KvResult};

use crate::error::unexpected;
use crate::route::{Route, Sent};
use crate::shared::Client;
use crate::state::lock_set::hull;

/// Resolves `written` batch by batch, so that each request is about as large as a prewrite was.
///
/// One batch is in flight at a time, which leaves the ranges' threads to other statements after a large commit. Readers do not
/// wait meanwhile: they see the intents of a committed transaction as versions.
pub(crate) async fn finish(
    client: &Client,
    txn: TxnId,
    anchor: &Key,
    written: Vec<Written>,
    commit_at: Option<Timestamp>,
) {
    if env::sabotage("forget_records_early") {
        let _told_later = record(client, txn, anchor, RecordOp::Forget).await;
    }
    let mut all_applied = true;
    for batch in written {
        all_applied &= resolve(client, txn, batch, commit_at).await;
    }
    if all_applied && let Err(error) = record(client, txn, anchor, RecordOp::Forget).await {
        tracing::debug!(%txn, %error, "could not release a transaction record");
    }
}

/// [`finish`] for the transaction of another coordinator. A record does not list the keys, so every range is asked.
pub(crate) async fn finish_abandoned(client: &Client, txn: TxnId, anchor: &Key, commit_at: Option<Timestamp>) -> bool {
    resolve(client, txn, Written::Within(Span::all()), commit_at).await
        && record(client, txn, anchor, RecordOp::Forget).await.is_ok()
}

/// Resolves one batch. Returns true if every range has applied it.
async fn resolve(client: &Client, txn: TxnId, batch: Written, commit_at: Option<Timestamp>) -> bool {
    let is_deferred = matches!(batch, Written::Few(_)) && commit_at.is_some();
    let body = if is_deferred { RangeBody::ResolveLater } else { RangeBody::Resolve };
    let request = |keys| body(ResolveRequest { txn, commit_at, keys });
    let errors: Vec<_> = match batch {
        Written::Few(keys) | Written::Keys(keys) => {
            let responses = client.router.scatter(keys, |keys| request(ResolveKeys::These(keys.to_vec()))).await;
            responses.into_iter().filter_map(|(_, response)| response.err()).collect()
        }
        Written::Within(span) => {
            let responses = client.router.scatter(vec![span], |parts| request(ResolveKeys::Within(hull(parts)))).await;
            responses.into_iter().filter_map(|(_, response)| response.err()).collect()
        }
    };
    for error in &errors {
        tracing::debug!(%txn, %error, "could not resolve intents; readers will");
    }
    errors.is_empty()
}

/// Keys of one batch, in key order.
#[derive(Clone, Debug)]
pub(crate) enum Written {
    /// The only batch of a small commit, whose resolution may be deferred (rule 61).
    Few(Vec<Key>),
    Keys(Vec<Key>),
    /// All keys that the transaction wrote in the span.
    Within(Span),
}

/// A batch with more keys is remembered as a span.
const LISTED_KEYS_MAX: usize = 1024;

impl Written {
    pub fn of(mutations: &[Mutation]) -> Written {
        match mutations {
            [first, .., last] if mutations.len() > LISTED_KEYS_MAX => {
                Written::Within(Span::new(first.key.clone(), last.key.successor()))
            }
            _ => Written::Keys(mutations.iter().map(|mutation| mutation.key.clone()).collect()),
        }
    }
}

/// Sends one operation to a transaction's record.
pub(crate) async fn record(client: &Client, txn: TxnId, anchor: &Key, op: RecordOp) -> KvResult<TxnState> {
    Ok(record_in_range(client, txn, anchor, |_| op.clone()).await?.0)
}

/// Like [`record`], for an operation that depends on the spans of the anchor's range. Also returns that range.
pub(crate) async fn record_in_range(
    client: &Client,
    txn: TxnId,
    anchor: &Key,
    op: impl Fn(&SpanSet) -> RecordOp,
) -> KvResult<(TxnState, Arc<Route>)> {
    let mut backoff = Backoff::new();
    loop {
        let route = client.router.route(anchor, &mut backoff).await?;
        let request = || RangeBody::Record(RecordRequest { txn, anchor: anchor.clone(), op: op(route.spans()) });
        let sent = client.router.send(&route, &mut backoff, request).await?;
        match sent {
            Sent::Reply(RangeReply::Record(record)) => return Ok((record.state, route)),
            Sent::Reply(RangeReply::Committed { at }) => return Ok((TxnState::Committed { at }, route)),
            Sent::Reply(other) => return Err(KvError::Corrupt { what: unexpected(&other).to_string() }),
            Sent::Rerouted => {}
        }
    }
}
