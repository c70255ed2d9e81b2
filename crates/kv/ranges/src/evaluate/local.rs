//! The entry points for this node's own gateway. They share their evaluation with the requests of [`super::handle`].

use std::sync::Arc;

use columnar::BlockPage;
use keyspace::{Epoch, RangeId, Timestamp};
use rpc::local::{CommitPart, Freshness, LocalGets, LocalPage, LocalScan, LocalValue, RowVisitor, ValueVisitor};
use rpc::range::{Allocation, GetRequest, ReadReply, ReadRequest, SequenceRequest};
use rpc::{KvError, KvResult};
use smallvec::SmallVec;

use super::commit::Part;
use super::{Evaluation, after_error, cost, follower, implicit_locks, local_scan, point, prefetch, sequence};
use crate::shared::Shared;

fn evaluation(shared: &Arc<Shared>, range: RangeId, epoch: Epoch) -> Option<Evaluation<'_>> {
    Some(Evaluation { shared, replica: shared.replica(range)?, from: shared.node, epoch })
}

pub fn get(shared: &Arc<Shared>, range: RangeId, epoch: Epoch, get: &GetRequest) -> Option<LocalValue> {
    get_for(&evaluation(shared, range, epoch)?, get)
}

/// [`get`] for any sender.
pub(super) fn get_for(request: &Evaluation<'_>, get: &GetRequest) -> Option<LocalValue> {
    if let Some((txn, _)) = get.lock() {
        let needs_inquiry = !implicit_locks::inquiries_of_get(&request.replica, get).is_empty();
        if needs_inquiry || request.shared.pinned_memory.check().is_err() && request.replica.locks.is_large(txn) {
            return None;
        }
    }
    let point::Found { version, lock_table } = point::get_at_once(request, get).ok()??;
    cost::note_get(request, &get.key);
    Some(LocalValue { value: version.map(|version| version.value), lock_table })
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

pub async fn read_replica(shared: &Arc<Shared>, read: ReadRequest, freshness: Freshness) -> KvResult<ReadReply> {
    let Some(replica) = follower::replica_for(shared, &read, &freshness) else {
        return Err(KvError::Refused { why: "this node has no replica of the range".to_owned() });
    };
    let (range, epoch) = (replica.range, replica.descriptor().epoch);
    match follower::read(&Evaluation { shared, replica, from: shared.node, epoch }, read, freshness).await {
        Ok(reply) => Ok(reply),
        Err(error) => Err(Box::pin(after_error(shared, range, error)).await),
    }
}

pub async fn commit(shared: &Arc<Shared>, shares: &[CommitPart]) -> KvResult<Timestamp> {
    let mut parts = SmallVec::<[Part<'_>; 1]>::new();
    for CommitPart { range, epoch, writes } in shares {
        let Some(request) = evaluation(shared, *range, *epoch) else {
            return Err(super::commit::unserved(shares.len(), KvError::RangeNotFound { range: *range }));
        };
        let inquiries = implicit_locks::inquiries_of_commit(&request.replica, writes);
        if !inquiries.is_empty() {
            Box::pin(implicit_locks::make_explicit(&request, inquiries)).await;
        }
        if prefetch::reads_from_disk(&request) {
            Box::pin(prefetch::prefetch_writes(&request, writes)).await;
        }
        cost::note_writes(&request, writes, None);
        parts.push(Part { request, writes });
    }
    match super::commit::commit(&parts).await {
        Ok(at) => Ok(at),
        Err(error) => Err(Box::pin(after_error(shared, shares[0].range, error)).await),
    }
}
