//! Reads of single keys: the path without waits, and the gets that save their sender a round trip (rules 45, 46 and 63).

use std::time::Duration;

use env::{buggify, probe};
use keyspace::{Key, Timestamp, TxnId};
use mvcc::Version;
use rpc::cluster::TimestampReply;
use rpc::range::{
    GetMode, GetRequest, KeyValue, LockMode, LockSpec, LockTableId, LockWait, RangeReply, ReadOp, ReadReply,
    ReadRequest, ReadResult, Reread,
};
use rpc::{KvError, KvResult};

use super::fence::{Covered, Fenced};
use super::lock::BRIEF_WAIT;
use super::page::ROW_OVERHEAD;
use super::{Evaluation, engine_error, layer, read};
use crate::replica::leadership::Ticket;
use crate::replica::timestamp_cache::Read;
use crate::shared::Shared;

/// The result of [`get_at_once`].
pub struct Found {
    pub version: Option<Version>,
    pub lock_table: LockTableId,
}

impl Found {
    pub fn reply(self, get: &GetRequest) -> RangeReply {
        if get.mode == GetMode::Latest {
            return RangeReply::LatestValue { value: self.version.map(|version| version.value) };
        }
        let results = vec![ReadResult::of_key(row_of(&get.key, self.version))];
        RangeReply::Read(ReadReply { results, lock_table: self.lock_table, ..ReadReply::default() })
    }
}

fn row_of(key: &Key, version: Option<Version>) -> Option<KeyValue> {
    version.map(|version| KeyValue { key: key.clone(), value: version.value, at: version.at })
}

/// Serves uncontended gets at a sole voter or under a lease. `None` means that the general path is needed.
pub fn at_once(request: &Evaluation<'_>, read: &ReadRequest) -> KvResult<Option<ReadReply>> {
    let is_simple = read.reads.iter().all(|op| plain_key(op).is_some())
        && read.layer.as_deref().is_none_or(layer::is_simple)
        && (read.lock.is_none() || read.reads.len() == 1);
    let gets = read.reads.iter().filter_map(plain_key);
    let Some(ticket) = ticket_at_once(request).filter(|_| is_simple) else { return Ok(None) };
    let Some(fenced) = fence_at_once(request, Read { at: read.at, reader: read.txn }, read.lock, gets.clone()) else {
        return Ok(None);
    };
    let mut reply = ReadReply { results: Vec::with_capacity(read.reads.len()), ..ReadReply::default() };
    let mut bytes = 0;
    for key in gets {
        let version = layer::get(&fenced.latest(), read, key)?;
        let Some(lock_table) = lock_at_once(request, key, read.at, read.txn.zip(read.lock), version.is_some())? else {
            return Ok(None);
        };
        let row = row_of(key, version);
        bytes += row.as_ref().map_or(0, |row| key.len() + row.value.len() + ROW_OVERHEAD);
        reply.lock_table = lock_table;
        reply.results.push(ReadResult::of_key(row));
        if read.bytes_max > 0 && bytes >= read.bytes_max {
            break;
        }
    }
    Ok(fenced.confirm_at_once(&ticket, read.oldest())?.then_some(reply))
}

/// [`at_once`] for a [`get`] that needs no timestamp from the oracle and no inherited row.
pub fn get_at_once(request: &Evaluation<'_>, get: &GetRequest) -> KvResult<Option<Found>> {
    let Some(ticket) = ticket_at_once(request).filter(|_| get.layer.is_none()) else { return Ok(None) };
    let key = &get.key;
    let (at, fenced) = match get.mode {
        GetMode::At { at, txn, lock } => {
            (at, fence_at_once(request, Read { at, reader: txn }, lock, std::iter::once(key)))
        }
        GetMode::Latest if is_ready(request, key) => {
            let at = Timestamp::MAX.before();
            let fenced = request.fence_undated(key, || has_writer(request, key, at, None));
            (at, fenced.inspect(|_| probe!("read_without_timestamp")))
        }
        GetMode::Latest | GetMode::Fresh { .. } => return Ok(None),
    };
    let Some(fenced) = fenced else { return Ok(None) };
    let version = mvcc::get(&fenced.latest(), key, at).map_err(engine_error)?;
    let Some(lock_table) = lock_at_once(request, key, at, get.lock(), version.is_some())? else { return Ok(None) };
    Ok(fenced.confirm_at_once(&ticket, at)?.then_some(Found { version, lock_table }))
}

/// Dates a read that has pushed a writer of `key`, which it would otherwise push again.
pub async fn date_read(shared: &Shared, key: &Key) {
    let is_undated = shared.replica_of(key).is_some_and(|replica| replica.undated_reads.contains(key));
    let Some(cluster) = shared.cluster.get().filter(|_| is_undated) else { return };
    // The oracle may have moved to this node, whose client then logs nothing.
    let fetch = cluster.fetches().begin();
    if let Some(Ok(timestamp)) = shared.env.timeout(BRIEF_WAIT, cluster.fresh_timestamp()).await {
        cluster.fetches().finish(fetch, timestamp.first);
    }
}

/// A ticket that may need no confirmation by a quorum.
pub fn ticket_at_once(request: &Evaluation<'_>) -> Option<Ticket> {
    let leadership = &request.replica.leadership;
    let ticket = leadership.ticket().filter(|ticket| ticket.epoch == request.epoch)?;
    (ticket.sole_voter || leadership.may_be_leased()).then_some(ticket)
}

fn plain_key(op: &ReadOp) -> Option<&Key> {
    match op {
        ReadOp::Get { key, program: None } => Some(key),
        _ => None,
    }
}

/// Fences `keys`, unless one is outside the range, or would have to wait for the disk, a writer or a lock.
fn fence_at_once<'f, 'k>(
    request: &'f Evaluation<'_>,
    read: Read,
    lock: Option<LockSpec>,
    keys: impl Iterator<Item = &'k Key> + Clone,
) -> Option<Fenced<'f>> {
    let is_lockable = |key: &Key, lock: LockSpec| {
        matches!(lock.wait, LockWait::Block { .. })
            && read.reader.is_some_and(|txn| !request.replica.locks.is_blocked(txn, key, lock.mode))
            && !buggify!(&request.shared.env, "fast_path_declined", 0.3)
    };
    if !keys.clone().all(|key| is_ready(request, key) && lock.is_none_or(|lock| is_lockable(key, lock))) {
        return None;
    }
    let look = || keys.clone().find(|key| has_writer(request, key, read.at, read.reader)).map_or(Ok(()), Err);
    request.fence(read, keys.clone().map(Covered::Key), look).ok().map(|(fenced, ())| fenced)
}

/// True if the key is in the range, and reading it does not wait for the disk.
pub fn is_ready(request: &Evaluation<'_>, key: &Key) -> bool {
    let reader = &request.shared.reader;
    request.replica.contains(key) && (!reader.needs_prefetch() || reader.has_cached(key))
}

pub fn has_writer(request: &Evaluation<'_>, key: &Key, at: Timestamp, reader: Option<TxnId>) -> bool {
    let replica = &request.replica;
    replica.in_flight.has_write_below(key, at, reader, || request.shared.env.now()) || has_intent(request, key)
}

#[inline]
fn has_intent(request: &Evaluation<'_>, key: &Key) -> bool {
    !request.replica.intents.is_empty() && request.replica.intents.get(key).is_some()
}

/// Takes the lock, if there is one, and returns the id of its table. `None` if the key is not available, is being
/// written, or has a version above the read timestamp.
fn lock_at_once(
    request: &Evaluation<'_>,
    key: &Key,
    at: Timestamp,
    lock: Option<(TxnId, LockSpec)>,
    has_row: bool,
) -> KvResult<Option<LockTableId>> {
    let Some((txn, lock)) = lock else { return Ok(Some(LockTableId::NONE)) };
    let replica = &request.replica;
    let lock_table = replica.locks.table_id(txn, key);
    let is_free = || replica.intents.is_empty() || replica.intents.foreign_lock(key, txn, lock.mode).is_none();
    let is_done = !(has_row || lock.absent_too)
        || is_free()
            && replica.locks.acquire_now(txn, request.from, key, lock.mode)?.is_ok()
            && replica.in_flight.active_of_others(key, txn, false).is_none()
            && !has_intent(request, key)
            && is_free()
            && !has_version_above(request, key, at)?;
    Ok(is_done.then_some(lock_table))
}

fn has_version_above(request: &Evaluation<'_>, key: &Key, at: Timestamp) -> KvResult<bool> {
    let mut is_written = false;
    if request.replica.recent_writes.visit_above(at, |written, _| is_written |= *written == **key) {
        return Ok(is_written);
    }
    Ok(mvcc::newest(&request.latest(), key).map_err(engine_error)?.is_some_and(|newest| newest.at > at))
}

async fn serve(request: &Evaluation<'_>, read: ReadRequest) -> KvResult<ReadReply> {
    match at_once(request, &read)? {
        Some(reply) => Ok(reply),
        None => Box::pin(read::read(request, read)).await,
    }
}

/// Fetches a timestamp for the sender, which costs no message if this node is also the oracle.
async fn senders_timestamp(request: &Evaluation<'_>) -> KvResult<TimestampReply> {
    request.admit().await?;
    // Fail early, because the sender's retry deadline starts only at its first failure.
    let env = &request.shared.env;
    env.timeout(env.knobs().rpc_timeout / 2, request.fresh_timestamp()).await.unwrap_or_else(|| {
        Err(KvError::Unavailable { range: request.replica.range, why: KvError::OracleUnavailable.to_string() })
    })
}

/// The general path of a get, which is a [`read`](read::read) of one key at the timestamp of its mode.
pub async fn get(request: &Evaluation<'_>, GetRequest { key, mode, layer }: GetRequest) -> KvResult<RangeReply> {
    let reads = vec![ReadOp::Get { key: key.clone(), program: None }];
    let read = |at, txn, lock| ReadRequest { at, txn, reads, lock, bytes_max: 0, layer };
    match mode {
        GetMode::At { at, txn: Some(txn), lock: Some(lock @ LockSpec { wait: LockWait::Block { .. }, .. }) } => {
            lock_row(request, read(at, Some(txn), Some(lock)), &key, txn, lock).await
        }
        GetMode::At { at, txn, lock } => serve(request, read(at, txn, lock)).await.map(RangeReply::Read),
        GetMode::Fresh { lock: Some(mode) } => {
            let timestamp = senders_timestamp(request).await?;
            let txn = TxnId::from(timestamp.first);
            // It does not queue, because the sender could not show or end that wait.
            if request.replica.locks.is_blocked(txn, &key, mode) {
                return Ok(RangeReply::FreshLock { timestamp, read: None });
            }
            probe!("locked_at_leaders_timestamp");
            let wait = LockWait::Block { timeout: Some(Duration::from_millis(1)) };
            let locking =
                serve(request, read(timestamp.first, Some(txn), Some(LockSpec { mode, wait, absent_too: false })));
            let reply = request.shared.env.timeout(BRIEF_WAIT, locking).await.and_then(Result::ok);
            Ok(RangeReply::FreshLock { timestamp, read: reply.map(Box::new) })
        }
        GetMode::Fresh { lock: None } | GetMode::Latest => {
            let timestamp = senders_timestamp(request).await?;
            probe!("read_at_leaders_timestamp");
            let value = serve(request, read(timestamp.first, None, None)).await?.into_value();
            Ok(RangeReply::FreshValue { timestamp, value })
        }
    }
}

/// Locks and reads a contended row. If it has a newer version, it is read again at a fresh timestamp, so that the restarted
/// statement needs no request while it holds the lock.
async fn lock_row(
    request: &Evaluation<'_>,
    read: ReadRequest,
    key: &Key,
    txn: TxnId,
    lock: LockSpec,
) -> KvResult<RangeReply> {
    let queued = queue(request, &read, key, txn, lock).await?;
    let mut first = serve(request, read.clone()).await?;
    if let Some(waited) = queued {
        first.waited = true;
        first.waits.locks += waited;
        if !lock.absent_too && first.results.iter().all(|result| result.rows.is_empty()) {
            // The previous holder has deleted the row below the read timestamp.
            request.replica.locks.release(txn, std::slice::from_ref(key));
        }
    }
    if first.newer.is_none() {
        return Ok(RangeReply::Read(first));
    }
    let reread = async {
        let timestamp = request.fresh_timestamp().await.ok()?;
        Some((timestamp, serve(request, ReadRequest { at: timestamp.first, ..read }).await.ok()?))
    };
    Ok(match request.shared.env.timeout(BRIEF_WAIT, reread).await.flatten() {
        Some((timestamp, second)) => {
            probe!("reread_after_lock_wait");
            RangeReply::Reread(Box::new(Reread { first, timestamp, second }))
        }
        None => RangeReply::Read(first),
    })
}

/// Waits for the lock on a visible row before the timestamp cache is raised, which would push the holder's commit. Returns
/// the time waited, or `None` if the lock is left to the read.
async fn queue(
    request: &Evaluation<'_>,
    read: &ReadRequest,
    key: &Key,
    txn: TxnId,
    lock: LockSpec,
) -> KvResult<Option<Duration>> {
    request.admit().await?;
    request.check_keys_inside([key])?;
    let locks = &request.replica.locks;
    if !locks.is_blocked(txn, key, lock.mode)
        || locks.holds(txn, key, LockMode::KeyShare)
        || layer::get(&request.latest(), read, key)?.is_none()
    {
        return Ok(None);
    }
    probe!("queued_before_reading");
    let began = request.shared.env.now();
    request.lock(txn, key, lock.mode, lock.wait).await?;
    Ok(Some(request.shared.env.now().since(began)))
}
