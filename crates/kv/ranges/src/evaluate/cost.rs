//! The estimated cost of requests, which counts towards their range's load. Recovery and administration do not count.
//!
//! The weights are microseconds, measured with a release build on three small nodes. Only their ratios decide what moves.

use keyspace::{Key, NodeId, RangeId, Span};
use rpc::load::HOP;
use rpc::range::{Candidates, GetMode, RangeBody, RangeReply, RangeResponse, ReadOp, Writes};

use super::Evaluation;
use crate::replica::load::{Commit, Cost};
use crate::shared::Shared;

const REQUEST: u64 = 7;
const KEY_READ: u64 = 3;
/// At each replica.
const KEY_WRITTEN: u64 = 5;
const ENTRY_AT_LEADER: u64 = 200;
const ENTRY_AT_FOLLOWER: u64 = 140;
/// The rows that are scanned in a microsecond, and likewise the rows or keys that are sent.
const ROWS_PER_MICROSECOND: u64 = 2;

/// The keys that a sample keeps of a commit.
const COMMIT_KEYS_MAX: usize = 8;

/// The scans of a request, each with the index of its result. Their cost is known only from the response.
#[derive(Default)]
pub struct Scans(Vec<(usize, Span)>);

/// Counts a request that is about to be evaluated.
pub fn note_request(request: &Evaluation<'_>, body: &RangeBody) -> Scans {
    match body {
        RangeBody::Read(read) => {
            note_reads(request, read.reads.len(), |index| match &read.reads[index] {
                ReadOp::Get { key, .. } | ReadOp::Writer { key } => Span::point(key.clone()),
                ReadOp::Scan(scan) => scan.span.clone(),
            });
            let scan = |(index, op): (usize, &ReadOp)| match op {
                ReadOp::Scan(scan) => Some((index, scan.span.clone())),
                ReadOp::Get { .. } | ReadOp::Writer { .. } => None,
            };
            return Scans(read.reads.iter().enumerate().filter_map(scan).collect());
        }
        RangeBody::SkipLocked(wanted) => match &wanted.candidates {
            Candidates::Scan(scan) => note_reads(request, 1, |_| scan.span.clone()),
            Candidates::Keys { keys, .. } => keys.iter().take(1).for_each(|key| note_get(request, key)),
        },
        RangeBody::Get(get) => {
            // A read of the latest version fetches a timestamp often only where that costs nothing.
            if matches!(get.mode, GetMode::Fresh { .. }) {
                request.replica.load.note_timestamp();
            }
            note_get(request, &get.key);
        }
        RangeBody::Sequence(sequence) => note_get(request, &sequence.key),
        RangeBody::CommitOneRange(commit) => note_writes(request, &commit.writes, None),
        RangeBody::Prewrite(prewrite) => note_writes(request, &prewrite.writes, Some(&prewrite.anchor)),
        _ => {}
    }
    Scans::default()
}

pub fn note_get(request: &Evaluation<'_>, key: &Key) {
    note_reads(request, 1, |_| Span::point(key.clone()));
}

pub fn note_gets(request: &Evaluation<'_>, keys: &[Key]) {
    note_reads(request, keys.len(), |index| Span::point(keys[index].clone()));
}

/// Counts a scan without a program, and its rows.
pub fn note_scan(request: &Evaluation<'_>, span: &Span, rows: u64) {
    let of_rows = rows / ROWS_PER_MICROSECOND;
    let cost = Cost { leader: REQUEST + KEY_READ + of_rows, follower: 0, hop: hop(1) + of_rows, keys: 1 };
    request.replica.load.note(&request.shared.env, request.from, cost, |_| span.clone(), || None);
}

fn note_reads(request: &Evaluation<'_>, count: usize, span_at: impl Fn(usize) -> Span) {
    let keys = count as u64;
    if keys > 0 {
        let cost = Cost { leader: REQUEST + keys * KEY_READ, follower: 0, hop: hop(keys), keys };
        request.replica.load.note(&request.shared.env, request.from, cost, span_at, || None);
    }
}

/// Counts a range's part of a commit. With an `anchor`, the keys are written as intents.
pub fn note_writes(request: &Evaluation<'_>, writes: &Writes, anchor: Option<&Key>) {
    let (mutations, keys) = (&writes.mutations, writes.mutations.len() as u64);
    if keys == 0 {
        return;
    }
    // The resolution of intents writes each key again, and often shares a later entry.
    let at_replica = |entry: u64| match anchor {
        Some(_) => entry + entry / 2 + 2 * keys * KEY_WRITTEN,
        None => entry + keys * KEY_WRITTEN,
    };
    let (leader, follower) = (REQUEST + at_replica(ENTRY_AT_LEADER), at_replica(ENTRY_AT_FOLLOWER));
    let commit = || {
        let kept = mutations.len().min(COMMIT_KEYS_MAX);
        let key = |number: usize| mutations[number * (mutations.len() - 1) / (kept - 1).max(1)].key.clone();
        Some(Commit { keys: (0..kept).map(key).collect(), anchor: anchor.cloned() })
    };
    let span_at = |index: usize| Span::point(mutations[index].key.clone());
    let cost = Cost { leader, follower, hop: hop(keys), keys };
    request.replica.load.note(&request.shared.env, request.from, cost, span_at, commit);
}

fn hop(keys: u64) -> u64 {
    HOP + keys / ROWS_PER_MICROSECOND
}

impl Scans {
    /// Counts the rows that the scans have read.
    pub fn note_rows(self, shared: &Shared, range: RangeId, from: NodeId, response: &RangeResponse) {
        if self.0.is_empty() {
            return;
        }
        let (Ok(RangeReply::Read(reply)), Some(replica)) = (response, shared.replica(range)) else { return };
        for (index, span) in self.0 {
            let Some(result) = reply.results.get(index) else { return };
            let returned = result.rows.len() as u64;
            let leader = (returned + result.filtered) / ROWS_PER_MICROSECOND;
            if leader > 0 {
                let cost = Cost { leader, follower: 0, hop: returned / ROWS_PER_MICROSECOND, keys: 0 };
                replica.load.note(&shared.env, from, cost, |_| span.clone(), || None);
            }
        }
    }
}
