//! The entry points for this node's own gateway. They share their evaluation with the requests of [`super::handle`].

use std::sync::Arc;

use bytes::Bytes;
use columnar::BlockPage;
use keyspace::{Epoch, Key, RangeId, Timestamp};
use rpc::local::{LocalGet, LocalGets, LocalPage, LocalScan, LocalValue, RowVisitor, ValueVisitor};
use rpc::range::{Allocation, SequenceRequest, Writes};
use rpc::{BoxFuture, KvResult};

use super::{
    Evaluation, after_error, commit_one_range, cost, follower, implicit_locks, local_scan, point, prefetch, sequence,
};
use crate::shared::Shared;

fn evaluation(shared: &Arc<Shared>, range: RangeId, epoch: Epoch) -> Option<Evaluation<'_>> {
    Some(Evaluation { shared, replica: shared.replica(range)?, from: shared.node, epoch })
}

pub fn get(shared: &Arc<Shared>, range: RangeId, epoch: Epoch, get: LocalGet<'_>) -> Option<LocalValue> {
    let request = evaluation(shared, range, epoch)?;
    if let (Some(lock), Some(txn)) = (get.lock, get.txn) {
        let needs_inquiry = request.replica.locks.has_intentions()
            && implicit_locks::may_be_locked(&request.replica, txn, get.key, lock);
        if needs_inquiry || shared.pinned_memory.check().is_err() && request.replica.locks.is_large(txn) {
            return None;
        }
    }
    let value = point::get_at_once(&request, get).ok()??;
    cost::note_get(&request, get.key);
    Some(value)
}

pub fn get_undated(shared: &Arc<Shared>, range: RangeId, epoch: Epoch, key: &Key) -> Option<Option<Bytes>> {
    let request = evaluation(shared, range, epoch)?;
    let value = point::undated_get(&request, key).ok()??;
    cost::note_get(&request, key);
    Some(value)
}

pub fn allocate(shared: &Arc<Shared>, range: RangeId, epoch: Epoch, wanted: &SequenceRequest) -> Option<Allocation> {
    let request = evaluation(shared, range, epoch)?;
    let allocation = sequence::allocate_at_once(&request, wanted)?;
    cost::note_get(&request, &wanted.key);
    Some(allocation)
}

pub fn scan(
    shared: &Arc<Shared>,
    range: RangeId,
    epoch: Epoch,
    scan: LocalScan<'_>,
    visit: RowVisitor<'_>,
) -> Option<LocalPage> {
    let request = evaluation(shared, range, epoch)?;
    let page = local_scan::scan_at_once(&request, scan, visit).ok()??;
    cost::note_scan(&request, &scan.scan.span, page.rows);
    Some(page)
}

pub fn scan_blocks(
    shared: &Arc<Shared>,
    range: RangeId,
    epoch: Epoch,
    scan: LocalScan<'_>,
    blocks: &mut BlockPage,
) -> Option<LocalPage> {
    let request = evaluation(shared, range, epoch)?;
    let page = local_scan::blocks_at_once(&request, scan, blocks).ok()??;
    cost::note_scan(&request, &scan.scan.span, page.rows);
    Some(page)
}

pub async fn catch_up(shared: &Arc<Shared>, range: RangeId, index: u64) -> bool {
    let Some(replica) = shared.replica(range) else { return false };
    follower::catch_up(&shared.env, &replica, index).await
}

pub fn scan_fenced(
    shared: &Arc<Shared>,
    range: RangeId,
    epoch: Epoch,
    index: u64,
    scan: LocalScan<'_>,
    blocks: &mut BlockPage,
) -> Option<LocalPage> {
    follower::read_fenced_blocks(&evaluation(shared, range, epoch)?, index, scan, blocks).ok()
}

pub fn get_many(
    shared: &Arc<Shared>,
    range: RangeId,
    epoch: Epoch,
    gets: LocalGets<'_>,
    visit: ValueVisitor<'_>,
) -> Option<usize> {
    let request = evaluation(shared, range, epoch)?;
    let count = local_scan::gets_at_once(&request, gets, visit).ok()??;
    cost::note_gets(&request, &gets.keys[..count]);
    Some(count)
}

pub fn commit<'a>(
    shared: &'a Arc<Shared>,
    range: RangeId,
    epoch: Epoch,
    writes: &'a Writes,
) -> Option<BoxFuture<'a, KvResult<Timestamp>>> {
    let request = evaluation(shared, range, epoch)?;
    if prefetch::reads_from_disk(&request)
        || !implicit_locks::inquiries_of_commit(writes, || Some(request.replica.clone())).is_empty()
    {
        return None;
    }
    cost::note_writes(&request, writes, None);
    Some(Box::pin(async move {
        match commit_one_range::commit(&request, writes).await {
            Ok(at) => Ok(at),
            Err(error) => Err(Box::pin(after_error(shared, range, error)).await),
        }
    }))
}
