//! One round of a group: joins its queued reads into requests, and divides the responses among them.

use std::sync::Arc;

use env::{FastPath, probe};
use futures::future::join_all;
use rpc::leader::Backoff;
use rpc::range::{RangeReply, ReadOp, ReadReply};
use rpc::{KvError, KvResult};

use crate::read::group::{QueuedRead, ReadQueue, ResponseShare};
use crate::route::Sent;
use crate::state::Core;

/// A request of this size takes no further read.
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// Counted for each get and scan besides its keys and its program.
const READ_BYTES: usize = 64;

/// At least one read. All have the same range, timestamp and lock.
struct SharedRequest {
    reads: Vec<QueuedRead>,
    bytes: usize,
}

/// Returns the reads that are left for the next round.
pub(super) async fn send(core: &Core, ReadQueue { reads, checks }: ReadQueue) -> Vec<QueuedRead> {
    if !checks.is_empty() {
        let fresh = core.client.fresh().await.map(|fresh| fresh.at);
        for check in checks {
            let _check_was_dropped = check.send(fresh.clone());
        }
        return reads;
    }
    let (requests, mut postponed) = combine(reads);
    let mut in_flight = Vec::with_capacity(requests.len());
    for request in requests {
        in_flight.push(request.send(core));
    }
    let mut left: Vec<QueuedRead> = join_all(in_flight).await.into_iter().flatten().collect();
    left.append(&mut postponed);
    left
}

/// Also returns the reads that do not fit.
fn combine(reads: Vec<QueuedRead>) -> (Vec<SharedRequest>, Vec<QueuedRead>) {
    let (mut requests, mut postponed) = (Vec::<SharedRequest>::new(), Vec::new());
    let kind = |read: &QueuedRead| (Arc::as_ptr(&read.route), read.request.at, read.request.lock);
    for read in reads.into_iter().filter(|read| !read.response.is_canceled()) {
        match requests.iter_mut().rfind(|request| kind(&request.reads[0]) == kind(&read)) {
            None => requests.push(SharedRequest { bytes: bytes_of(&read), reads: vec![read] }),
            Some(full) if full.bytes >= REQUEST_BYTES_MAX => postponed.push(read),
            Some(request) => {
                request.bytes += bytes_of(&read);
                request.reads.push(read);
            }
        }
    }
    (requests, postponed)
}

fn bytes_of(read: &QueuedRead) -> usize {
    let bytes = |op: &ReadOp| match op {
        ReadOp::Get { key, .. } | ReadOp::Writer { key } => key.len(),
        ReadOp::Scan(scan) => {
            scan.span.start.len() + scan.span.end.len() + scan.program.as_ref().map_or(0, bytes::Bytes::len)
        }
    };
    read.request.reads.iter().map(|op| READ_BYTES + bytes(op)).sum()
}

impl SharedRequest {
    /// Returns the reads that the range has not reached.
    async fn send(self, core: &Core) -> Vec<QueuedRead> {
        if self.reads.len() > 1 {
            probe!("request_shared");
            core.fast_paths.count(FastPath::SharedRequest);
        }
        let mut backoff = self.reads[0].backoff.clone();
        let outcome = {
            let first = &self.reads[0];
            let lock = core.within_time_limit(first.request.lock);
            let request = || core.read_request(first.request.at, lock(), self.operations());
            core.send_read_now(&first.route, &mut backoff, request).await
        };
        self.respond(outcome, &backoff)
    }

    fn operations(&self) -> Vec<ReadOp> {
        let mut all = Vec::with_capacity(self.reads.len());
        self.reads.iter().for_each(|read| all.extend_from_slice(&read.request.reads));
        all
    }

    fn respond(self, outcome: KvResult<Sent>, backoff: &Backoff) -> Vec<QueuedRead> {
        let error = match outcome {
            Ok(Sent::Reply(RangeReply::Read(reply))) if !reply.results.is_empty() => {
                return self.divide(reply, backoff);
            }
            // Each read is repeated alone, so that the error reaches only the one that has caused it.
            Ok(Sent::Reply(_)) | Err(KvError::Evaluation { .. }) => return Vec::new(),
            Ok(Sent::Rerouted) => None,
            Err(error) => Some(error),
        };
        for read in self.reads {
            let outcome = error.clone().map_or(Ok(Sent::Rerouted), Err);
            let _read_was_dropped =
                read.response.send(ResponseShare { outcome, backoff: backoff.clone(), is_first: false });
        }
        Vec::new()
    }

    /// Every read learns of a newer version of any locked row, as it would in a request of its own for all these rows.
    fn divide(self, reply: ReadReply, backoff: &Backoff) -> Vec<QueuedRead> {
        let ReadReply { results, newer, waited, mut waits, lock_table, overwritten_at } = reply;
        let (mut results, mut unread) = (results.into_iter(), Vec::new());
        for (position, read) in self.reads.into_iter().enumerate() {
            let results: Vec<_> = results.by_ref().take(read.request.reads.len()).collect();
            if results.is_empty() {
                unread.push(read);
                continue;
            }
            let reply = ReadReply {
                results,
                newer: newer.clone(),
                waited,
                waits: std::mem::take(&mut waits),
                lock_table,
                overwritten_at,
            };
            let outcome = Ok(Sent::Reply(RangeReply::Read(reply)));
            let share = ResponseShare { outcome, backoff: backoff.clone(), is_first: position == 0 };
            let _read_was_dropped = read.response.send(share);
        }
        unread
    }
}
