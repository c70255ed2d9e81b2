//! The leader's side of implicit locks (rule 50).
//!
//! A key that a large transaction has inserted or deleted is locked by being in its write buffer. Before another transaction claims a
//! key of that index, the leader asks the gateway, and enters the lock into its table if it exists. The request then waits
//! as for any lock. Uniqueness does not depend on this, because the commit requires inserted keys to be absent. A
//! deleted key belongs to a row that is locked explicitly.

use std::sync::Arc;

use env::probe;
use keyspace::{Key, Span, TxnId, index_prefix};
use rpc::range::{
    CommitRequest, GetRequest, Intention, LockMode, LockSpec, LockTableId, PrewriteRequest, RangeBody, ReadOp, Writes,
};
use rpc::{KvError, KvResult};

use super::Evaluation;
use super::lock::{CHECK_INTERVAL, RETRY_PAUSE};
use crate::replica::Replica;
use crate::replica::locks::WriteIntention;

/// Keys that the transaction with `intention` may have locked implicitly.
pub struct ImplicitLockQuery {
    replica: Arc<Replica>,
    intention: WriteIntention,
    keys: Vec<Key>,
}

pub async fn intend(request: &Evaluation<'_>, txn: TxnId, keys: Vec<Key>, deletes: bool) -> KvResult<Intention> {
    request.admit().await?;
    request.check_keys_inside(keys.iter())?;
    let Some(index) = keys.first().and_then(|key| index_prefix(key)).map(Key::from) else {
        return Err(KvError::NotSupported { what: "an intention outside an index".to_owned() });
    };
    let replica = &request.replica;
    let is_span_free =
        replica.locks.intend(WriteIntention { index: index.clone(), txn, node: request.from, deletes })?;
    let span = Span::prefix(index).intersection(&request.span_at(&keys[0])?);
    let inquiries = inquiries_for(replica, replica.locks.intentions(), txn, keys.iter());
    make_explicit(request, inquiries).await;
    Ok(Intention { span, are_keys_free: is_span_free || replica.locks.are_free_for(txn, &keys), is_span_free })
}

/// The inquiries to send to gateways before `body` is evaluated. There are none unless a large transaction writes
/// here.
pub fn inquiries(request: &Evaluation<'_>, body: &RangeBody) -> Vec<ImplicitLockQuery> {
    let replica = &request.replica;
    match body {
        RangeBody::Read(read) => {
            let Some((lock, txn)) = read.lock.zip(read.txn) else { return Vec::new() };
            let keys = read.reads.iter().filter_map(|op| match op {
                ReadOp::Get { key, .. } => Some(key),
                ReadOp::Scan(_) | ReadOp::Writer { .. } => None,
            });
            inquiries_for(replica, intentions_against(replica, lock), txn, keys)
        }
        RangeBody::Get(get) => inquiries_of_get(replica, get),
        RangeBody::CommitOneRange(CommitRequest { writes }) | RangeBody::Prewrite(PrewriteRequest { writes, .. }) => {
            inquiries_of_commit(replica, writes)
        }
        _ => Vec::new(),
    }
}

pub fn inquiries_of_get(replica: &Arc<Replica>, get: &GetRequest) -> Vec<ImplicitLockQuery> {
    let Some((txn, lock)) = get.lock().filter(|_| replica.locks.has_intentions()) else { return Vec::new() };
    inquiries_for(replica, intentions_against(replica, lock), txn, std::iter::once(&get.key))
}

/// A claim may conflict with any implicit lock. KEY SHARE on an existing key conflicts only with its deletion.
fn intentions_against(replica: &Replica, lock: LockSpec) -> Vec<WriteIntention> {
    if !lock.absent_too && lock.mode != LockMode::KeyShare {
        return Vec::new();
    }
    let mut intentions = replica.locks.intentions();
    intentions.retain(|intention| lock.absent_too || intention.deletes);
    intentions
}

/// A commit claims the keys that it inserts without having locked them.
pub fn inquiries_of_commit(replica: &Arc<Replica>, writes: &Writes) -> Vec<ImplicitLockQuery> {
    let blind = writes.mutations.iter().filter(|it| it.must_be_absent && it.lock_table == LockTableId::NONE);
    if blind.clone().next().is_none() {
        return Vec::new();
    }
    let intentions = replica.locks.intentions();
    // A transaction with an insert intention has inquired before it wrote. If two still have the same key, the first
    // commit must win.
    if intentions.iter().any(|intention| intention.txn == writes.txn && !intention.deletes) {
        return Vec::new();
    }
    inquiries_for(replica, intentions, writes.txn, blind.map(|mutation| &mutation.key))
}

fn inquiries_for<'k>(
    replica: &Arc<Replica>,
    intentions: Vec<WriteIntention>,
    claimant: TxnId,
    keys: impl Iterator<Item = &'k Key> + Clone,
) -> Vec<ImplicitLockQuery> {
    let query = |intention: WriteIntention| {
        let mut keys: Vec<Key> = keys.clone().filter(|key| key.starts_with(&intention.index)).cloned().collect();
        keys.sort_unstable();
        (!keys.is_empty()).then(|| ImplicitLockQuery { replica: replica.clone(), intention, keys })
    };
    intentions.into_iter().filter(|intention| intention.txn != claimant).filter_map(query).collect()
}

/// Asks the gateways, and enters the locks that they report.
pub async fn make_explicit(request: &Evaluation<'_>, inquiries: Vec<ImplicitLockQuery>) {
    let settle = |ImplicitLockQuery { replica, intention, keys }: ImplicitLockQuery| async move {
        let Some(mut locked) = ask_gateway(request, &intention, &keys).await else {
            return replica.locks.release_intentions(intention.txn);
        };
        let descriptor = replica.descriptor();
        locked.retain(|key| descriptor.spans.contains(key));
        if intention.deletes && !locked.is_empty() {
            probe!("lock_of_a_deleted_key_made_explicit");
        }
        replica.locks.make_explicit(&intention, &locked);
    };
    futures::future::join_all(inquiries.into_iter().map(settle)).await;
}

/// `None` if the transaction has ended or its gateway is gone (rule 47). A live gateway may be slow, since it does not
/// respond while it spills the write buffer.
async fn ask_gateway(request: &Evaluation<'_>, intention: &WriteIntention, keys: &[Key]) -> Option<Vec<Key>> {
    let (env, cluster) = (&request.shared.env, request.shared.cluster.get()?);
    let response = async {
        loop {
            match cluster.implicit_locks(intention.node, intention.txn, keys.to_vec()).await {
                Ok(locked) => return locked,
                Err(_) => env.sleep(RETRY_PAUSE).await,
            }
        }
    };
    let gone = async {
        loop {
            env.sleep(CHECK_INTERVAL).await;
            if request.may_hold_locks(intention.node, intention.txn).await != Some(true) {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        locked = response => locked,
        () = gone => None,
    }
}
