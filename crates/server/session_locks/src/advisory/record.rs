//! The durable record of an advisory lock's holders.
//!
//! Each held lock has a row in the system range: a format version, then the node, start timestamp and mode of each
//! holder. Small transactions of their own change it. Readers ignore holders whose node has died or restarted.

use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{Key, NodeId, Timestamp};
use sqlstate::{Retry, SqlError, SqlResult};
use txn::{Isolation, LockMode, LockSpec, LockWait, TxnOptions};

use super::name::LockName;
use crate::Locks;

const FORMAT: u8 = 1;

/// Attempts at a change that conflicts with others.
const TRIES_MAX: u32 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub node: NodeId,
    /// The start timestamp of the transaction that owns the session's locks.
    pub began: Timestamp,
    pub is_shared: bool,
}

/// Adds `me` to the holders, or upgrades its mode. If other holders conflict, it returns them instead.
pub(crate) fn join(locks: &Arc<Locks>, name: LockName, me: Holder) -> BoxFuture<'_, SqlResult<Vec<Holder>>> {
    Box::pin(async move {
        change(locks, name, |holders| {
            let others = holders.iter().filter(|holder| holder.began != me.began);
            let conflicting: Vec<Holder> =
                others.filter(|holder| !(holder.is_shared && me.is_shared)).copied().collect();
            if conflicting.is_empty() {
                holders.retain(|holder| holder.began != me.began);
                holders.push(me);
            }
            conflicting
        })
        .await
    })
}

pub(crate) fn leave(locks: &Arc<Locks>, name: LockName, began: Timestamp) -> BoxFuture<'_, SqlResult<()>> {
    Box::pin(async move { change(locks, name, |holders| holders.retain(|holder| holder.began != began)).await })
}

async fn change<T>(locks: &Arc<Locks>, name: LockName, change: impl Fn(&mut Vec<Holder>) -> T) -> SqlResult<T> {
    let mut tries = 0;
    loop {
        match try_change(locks, &name.record_key(), &change).await {
            Err(error) if error.0.retry != Retry::No && tries < TRIES_MAX => tries += 1,
            result => return result,
        }
    }
}

async fn try_change<T>(locks: &Arc<Locks>, key: &Key, change: impl Fn(&mut Vec<Holder>) -> T) -> SqlResult<T> {
    let txn = locks.node.txn.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await?;
    txn.begin_statement().await?;
    let wait = LockWait::Block { timeout: None };
    let lock = LockSpec { mode: LockMode::Update, wait, absent_too: true };
    let found = txn.reads().get_latest(txn.snapshot().with_own_writes(), std::slice::from_ref(key), Some(lock)).await?;
    let before = match found.into_iter().next().flatten() {
        Some(value) => decode(&value)
            .ok_or_else(|| SqlError::new(sqlstate::DATA_CORRUPTED, "an advisory lock's record cannot be read"))?,
        None => Vec::new(),
    };
    let cluster = locks.node.cluster();
    let is_over = |holder: &Holder| cluster.is_some_and(|it| it.is_session_over(holder.node, holder.began));
    let mut after: Vec<Holder> = before.iter().filter(|holder| !is_over(holder)).copied().collect();
    let result = change(&mut after);
    if after != before {
        txn.writes().put(key.clone(), (!after.is_empty()).then(|| encode(&after)), false)?;
    }
    txn.commit().await?;
    Ok(result)
}

fn encode(holders: &[Holder]) -> Bytes {
    let mut out = vec![FORMAT];
    for holder in holders {
        put_uint(&mut out, holder.node.0);
        put_uint(&mut out, holder.began.0);
        put_uint(&mut out, u64::from(holder.is_shared));
    }
    out.into()
}

/// `None`: malformed.
fn decode(bytes: &[u8]) -> Option<Vec<Holder>> {
    let [FORMAT, rest @ ..] = bytes else { return None };
    let mut rest = rest;
    let mut holders = Vec::new();
    while !rest.is_empty() {
        let (node, began) = (NodeId(take_uint(&mut rest)?), Timestamp(take_uint(&mut rest)?));
        let is_shared = match take_uint(&mut rest)? {
            0 => false,
            1 => true,
            _ => return None,
        };
        holders.push(Holder { node, began, is_shared });
    }
    Some(holders)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_as_they_were_written() {
        let holder = |node, began, is_shared| Holder { node: NodeId(node), began: Timestamp(began), is_shared };
        let holders = vec![holder(1, 1 << 60, false), holder(300, 7, true)];
        assert_eq!(decode(&encode(&holders)), Some(holders.clone()));
        let whole = encode(&holders);
        assert_eq!(decode(&whole[..whole.len() - 1]), None);
        assert_eq!(decode(b"\x02"), None, "of another version");
    }
}
