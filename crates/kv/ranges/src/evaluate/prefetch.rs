//! Which rows each kind of request needs, so that the reader can load them while the request occupies no worker.

use columnar::fragment::Fragment;
use env::buggify;
use keyspace::{Key, Span, Timestamp};
use mvcc::{Limits, Row, Visit};
use rpc::range::{RangeBody, ReadOp, ReadRequest, RefreshRequest, ScanOp, Writes};
use storage::Snapshot;

use super::Evaluation;
use super::page::direction;

/// The bytes of rows that are loaded for one scan, which is about what one page visits.
const SCAN_BYTES_MAX: usize = 1 << 20;

/// Loads the blocks of a read, while the data does not fit into memory.
pub async fn prefetch(request: &Evaluation<'_>, read: &ReadRequest) {
    let reader = &request.shared.reader;
    if !reads_from_disk(request) {
        return;
    }
    let is_cached = |op: &ReadOp| match op {
        ReadOp::Get { key, .. } => reader.has_cached(key),
        ReadOp::Scan(scan) => scan.program.as_deref().is_some_and(Fragment::is_in) && has_columns(request, scan),
        ReadOp::Writer { .. } => false,
    };
    let missing: Vec<ReadOp> = read.reads.iter().filter(|op| !is_cached(op)).cloned().collect();
    if missing.is_empty() {
        return;
    }
    let at = read.at;
    reader.prefetch(move |latest| load(latest, &missing, at, SCAN_BYTES_MAX)).await;
}

/// Like [`prefetch`] for the versions that a commit, a refresh or a recovery checks.
pub async fn prefetch_checks(request: &Evaluation<'_>, body: &RangeBody) {
    if !reads_from_disk(request) || request.replica.leadership.ticket().is_none() {
        return;
    }
    match body {
        RangeBody::CommitOneRange(commit) => prefetch_writes(request, &commit.writes).await,
        RangeBody::Prewrite(prewrite) => prefetch_writes(request, &prewrite.writes).await,
        RangeBody::CheckKeys(check) => prefetch_newest(request, check.keys.clone()).await,
        RangeBody::Refresh(refresh) => prefetch_refresh(request, refresh).await,
        _ => {}
    }
}

pub async fn prefetch_writes(request: &Evaluation<'_>, writes: &Writes) {
    let written = writes.mutations.iter().map(|mutation| mutation.key.clone());
    prefetch_newest(request, written.chain(writes.locked.iter().map(|locked| locked.key.clone())).collect()).await;
}

async fn prefetch_newest(request: &Evaluation<'_>, mut keys: Vec<Key>) {
    keys.retain(|key| !request.shared.reader.has_cached(key));
    if !keys.is_empty() {
        request
            .shared
            .reader
            .prefetch(move |latest| keys.iter().try_for_each(|key| mvcc::newest(latest, key).map(drop)))
            .await;
    }
}

async fn prefetch_refresh(request: &Evaluation<'_>, refresh: &RefreshRequest) {
    let (from, to) = (refresh.from, refresh.to);
    if request.replica.recent_writes.changed_in(&refresh.spans, from, to).is_none() {
        let scan =
            |span: &Span| ReadOp::Scan(ScanOp { span: span.clone(), reverse: false, rows_max: 0, program: None });
        let scans: Vec<ReadOp> = refresh.spans.iter().map(scan).collect();
        request.shared.reader.prefetch(move |latest| load(latest, &scans, to, usize::MAX)).await;
    }
}

/// True if a scan in columns probably begins without reading rows.
pub fn has_columns(request: &Evaluation<'_>, scan: &ScanOp) -> bool {
    !scan.reverse && request.shared.reader.columns.has_block_at(&scan.span)
}

pub fn reads_from_disk(request: &Evaluation<'_>) -> bool {
    request.shared.reader.needs_prefetch() || buggify!(&request.shared.env, "reads_from_disk", 0.01)
}

/// Scans are left out once they have loaded `bytes_left` together.
fn load(latest: &dyn Snapshot, reads: &[ReadOp], at: Timestamp, mut bytes_left: usize) -> storage::Result<()> {
    reads.iter().try_for_each(|op| match op {
        ReadOp::Get { key, .. } | ReadOp::Writer { key } => mvcc::get(latest, key, at).map(drop),
        ReadOp::Scan(scan) if scan.span.is_empty() || bytes_left == 0 => Ok(()),
        ReadOp::Scan(scan) => {
            let limits = Limits { rows: scan.rows_max, bytes: SCAN_BYTES_MAX };
            let visit = |row: Row<'_>| {
                let bytes = row.key.len() + row.value.len();
                bytes_left = bytes_left.saturating_sub(bytes);
                Ok(Visit::Take { bytes })
            };
            mvcc::scan(latest, &scan.span, at, direction(scan), limits, visit).map(drop)
        }
    })
}
