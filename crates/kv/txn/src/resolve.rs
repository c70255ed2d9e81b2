//! Resolving the intents of a decided transaction, after which its record can be collected.
//!
//! This runs in the background. If a range does not respond, its intents and the record stay for readers to resolve.

use keyspace::{Key, Timestamp, TxnId};
use rpc::range::{RangeBody, RecordOp, ResolveKeys, ResolveRequest};

use crate::client::Client;
use crate::commit::{Written, record};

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

/// `true` when every range has applied it.
async fn resolve(client: &Client, txn: TxnId, batch: Written, commit_at: Option<Timestamp>) -> bool {
    let request = |keys| RangeBody::Resolve(ResolveRequest { txn, commit_at, keys });
    let errors: Vec<_> = match batch {
        Written::Keys(keys) => {
            let responses = client.router.scatter(keys, |keys| request(ResolveKeys::These(keys.to_vec()))).await;
            responses.into_iter().filter_map(|(_, response)| response.err()).collect()
        }
        Written::Within(span) => {
            let responses =
                client.router.scatter(vec![span], |span| request(ResolveKeys::Within(span[0].clone()))).await;
            responses.into_iter().filter_map(|(_, response)| response.err()).collect()
        }
    };
    for error in &errors {
        tracing::debug!(%txn, %error, "could not resolve intents; readers will");
    }
    errors.is_empty()
}
