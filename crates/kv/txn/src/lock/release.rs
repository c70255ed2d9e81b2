//! Releasing locks. A failure affects only how long others wait, and the locks expire with the node's session.

use std::collections::VecDeque;
use std::sync::Arc;

use env::BoxFuture;
use keyspace::{Key, Span, TxnId};
use rpc::range::{KeepLocksRequest, LockMode, RangeBody, ReleaseLocksRequest};

use crate::route::Shardable;
use crate::shared::Client;
use crate::state::Core;
use crate::state::lock_set::Undone;
use crate::{Locks, TxnError, TxnResult};

/// The most keys in one request of a rollback.
const PAGE_KEYS_MAX: usize = 4096;

/// Releases and downgrades locks after a rollback to a savepoint.
pub(crate) async fn undone(client: &Client, txn: TxnId, undone: &Undone) -> TxnResult<()> {
    let (mut released, mut weakened) = (undone.released(), undone.weakened());
    while let Some(page) = next_page(&mut released) {
        keys(client, txn, page).await?;
    }
    while let Some(page) = next_page(&mut weakened) {
        weaken(client, txn, page).await?;
    }
    Ok(())
}

fn next_page<T>(items: &mut impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(Vec::from_iter(items.take(PAGE_KEYS_MAX))).filter(|page| !page.is_empty())
}

/// Releases `keys`, which are in key order.
pub(crate) async fn keys(client: &Client, txn: TxnId, keys: Vec<Key>) -> TxnResult<()> {
    let request = |keys: &[Key]| {
        RangeBody::ReleaseLocks(ReleaseLocksRequest { txn, keys: Some(keys.to_vec()), weaken: Vec::new() })
    };
    for (_, response) in client.router.scatter(keys, request).await {
        response.map_err(TxnError::from)?;
    }
    Ok(())
}

/// Downgrades the locks on `keys`, which are in key order, to the given modes.
async fn weaken(client: &Client, txn: TxnId, keys: Vec<(Key, LockMode)>) -> TxnResult<()> {
    let request = |keys: &[(Key, LockMode)]| {
        RangeBody::ReleaseLocks(ReleaseLocksRequest { txn, keys: Some(Vec::new()), weaken: keys.to_vec() })
    };
    for (_, response) in client.router.scatter(keys, request).await {
        response.map_err(TxnError::from)?;
    }
    Ok(())
}

/// Releases the transaction's locks in the spans `within`, except for `kept`, which is in key order.
async fn others(
    client: &Client,
    txn: TxnId,
    round: u64,
    within: Vec<Span>,
    kept: Vec<(Key, LockMode)>,
) -> TxnResult<()> {
    let request = |spans: &[Span]| {
        let is_meant = |(key, _): &&(Key, LockMode)| spans.iter().any(|span| span.contains(key));
        let locks = kept.iter().filter(is_meant).cloned().collect();
        RangeBody::KeepLocks(KeepLocksRequest { txn, round, within: spans.to_vec(), locks })
    };
    for (_, response) in client.router.scatter(within, request).await {
        response.map_err(TxnError::from)?;
    }
    Ok(())
}

/// Withdraws the transaction's waits in `spans`, and releases the locks there that it does not know of. A leader ignores a
/// round that is not above the last one, so the pages are sent in turn, each as a round of its own.
pub(crate) async fn unknown(core: &Core, spans: Vec<Span>) -> TxnResult<()> {
    let mut spans = VecDeque::from(spans);
    while !spans.is_empty() {
        let ((within, known), round) = {
            let mut state = core.state.lock();
            (state.locks.next_known(&mut spans), state.commands.advance().0)
        };
        others(&core.client, core.id, round, within, known).await?;
    }
    Ok(())
}

/// Withdraws the waits that [`Locks::hold`] has abandoned. A leader on another node does not notice a cancellation.
pub(crate) async fn abandoned_waits(core: &Core) -> TxnResult<()> {
    let (keys, round) = {
        let mut state = core.state.lock();
        if state.locks.awaited.is_empty() {
            return Ok(());
        }
        (Vec::from_iter(state.locks.awaited.iter().cloned()), state.commands.advance().0)
    };
    let within = keys.iter().cloned().map(Span::point).collect();
    // Another session may be locking these keys on the transaction's behalf, so the granted locks are kept.
    let kept = keys.into_iter().map(|key| (key, LockMode::AccessExclusive)).collect();
    others(&core.client, core.id, round, within, kept).await?;
    core.state.lock().locks.awaited.clear();
    Ok(())
}

impl<'t> Locks<'t> {
    /// Withdraws the requests for row locks that have failed or were cancelled, and releases what they were granted. A rollback
    /// to a savepoint does that too.
    pub fn release_unanswered(self) -> BoxFuture<'t, TxnResult<()>> {
        Box::pin(async move {
            let core = self.core();
            let within = core.state.lock().locks.take_unanswered();
            // The spans stay unanswered if the request fails, or if this future is dropped.
            within.iter().for_each(|span| core.state.lock().locks.ask_for_rows(span.clone()));
            unknown(core, within.clone()).await?;
            within.iter().for_each(|span| core.state.lock().locks.answered(span));
            Ok(())
        })
    }
}

impl Shardable for (Key, LockMode) {
    fn start(&self) -> &Key {
        &self.0
    }

    fn cut(self, _end: &Key) -> (Self, Option<Self>) {
        (self, None)
    }
}

/// Releases all locks and queued lock requests of the transaction.
pub(crate) fn all(core: &Core) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let touched = core.state.lock().locks.touched();
        if touched.is_empty() {
            return;
        }
        let request =
            |_: &[_]| RangeBody::ReleaseLocks(ReleaseLocksRequest { txn: core.id, keys: None, weaken: Vec::new() });
        for (spans, response) in core.client.router.scatter(touched, request).await {
            if let Err(error) = response {
                tracing::warn!(txn = %core.id, ?spans, %error, "locks could not be released");
            }
        }
    })
}

pub(crate) fn all_in_background(core: &Arc<Core>) {
    if core.state.lock().locks.is_empty() {
        return;
    }
    let shared = core.clone();
    core.client.env.spawn("release locks", async move { all(&shared).await });
}
