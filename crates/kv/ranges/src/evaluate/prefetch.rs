//! Loads what reads and commit checks need on a thread that may block.
//!
//! Evaluation reads the engine synchronously, on a worker of the runtime. A worker that waits for the disk serves no other
//! session, and a node would have only as many disk reads in flight as it has cores. And a scan that runs in a single task, like
//! that of an UPDATE, would spend half of its time on loading rows while other cores are idle.

use env::buggify;
use keyspace::{Key, Span, Timestamp};
use mvcc::{Limits, Row, Visit};
use rpc::range::{RangeBody, ReadOp, ReadRequest, RefreshRequest, ScanOp, Writes};
use storage::{Engine, Latest, Snapshot};

use super::Evaluation;
use super::page::direction;

/// The bytes of rows that are loaded for one scan, which is about what one page visits.
const SCAN_BYTES_MAX: usize = 1 << 20;

/// A scan whose page has visited this much will probably continue.
const LONG_SCAN_BYTES: usize = SCAN_BYTES_MAX / 4;

/// The leaves of the span cache that are loaded ahead of a scan, which is about four pages.
const LEAVES_AHEAD: usize = 512;

/// Loads the blocks of a read, while the data does not fit into memory.
pub async fn prefetch(request: &Evaluation<'_>, read: &ReadRequest) {
    let engine = &request.shared.engine;
    if !reads_from_disk(request) {
        return;
    }
    let is_cached = |op: &ReadOp| matches!(op, ReadOp::Get { key, .. } if engine.has_cached(key));
    let missing: Vec<ReadOp> = read.reads.iter().filter(|op| !is_cached(op)).cloned().collect();
    if missing.is_empty() {
        return;
    }
    let at = read.at;
    load_elsewhere(request, move |engine| load(engine, &missing, at, SCAN_BYTES_MAX)).await;
}

/// Like [`prefetch`] for the versions that a commit, a refresh or a recovery checks.
pub async fn prefetch_checks(request: &Evaluation<'_>, body: &RangeBody) {
    if !reads_from_disk(request) || request.replica.leadership.ticket().is_none() {
        return;
    }
    let mut keys: Vec<Key> = match body {
        RangeBody::CommitOneRange(commit) => checked_keys(&commit.writes),
        RangeBody::Prewrite(prewrite) => checked_keys(&prewrite.writes),
        RangeBody::CommitColocated(commit) => commit.parts.iter().flat_map(|part| checked_keys(&part.writes)).collect(),
        RangeBody::CheckKeys(check) => check.keys.clone(),
        RangeBody::Refresh(refresh) => return prefetch_refresh(request, refresh).await,
        _ => return,
    };
    keys.retain(|key| !request.shared.engine.has_cached(key));
    if !keys.is_empty() {
        load_elsewhere(request, move |engine| {
            let latest = Latest::new(engine);
            keys.iter().try_for_each(|key| mvcc::newest(&latest, key).map(drop))
        })
        .await;
    }
}

fn checked_keys(writes: &Writes) -> Vec<Key> {
    let written = writes.mutations.iter().map(|mutation| mutation.key.clone());
    written.chain(writes.locked.iter().map(|locked| locked.key.clone())).collect()
}

async fn prefetch_refresh(request: &Evaluation<'_>, refresh: &RefreshRequest) {
    let (from, to) = (refresh.from, refresh.to);
    if request.replica.recent_writes.changed_in(&refresh.spans, from, to).is_none() {
        let scan =
            |span: &Span| ReadOp::Scan(ScanOp { span: span.clone(), reverse: false, rows_max: 0, program: None });
        let scans: Vec<ReadOp> = refresh.spans.iter().map(scan).collect();
        load_elsewhere(request, move |engine| load(engine, &scans, to, usize::MAX)).await;
    }
}

fn reads_from_disk(request: &Evaluation<'_>) -> bool {
    request.shared.engine.reads_from_disk() || buggify!(&request.shared.env, "reads_from_disk", 0.01)
}

async fn load_elsewhere(
    request: &Evaluation<'_>,
    load: impl FnOnce(&dyn Engine) -> storage::Result<()> + Send + 'static,
) {
    let (permit, engine) = (request.shared.admission.admit_prefetch().await, request.shared.engine.clone());
    let work = move || {
        let _evaluation_reports_errors = load(&*engine);
        drop(permit);
    };
    request.shared.env.blocking(work).await;
}

/// Begins to cache the start of `rest`, where a scan will continue whose page has visited so many bytes. A range does that for
/// one scan at a time.
pub fn read_ahead(request: &Evaluation<'_>, visited: usize, rest: &Span) {
    let (engine, env) = (&request.shared.engine, &request.shared.env);
    if visited < LONG_SCAN_BYTES && !buggify!(env, "short_scan_reads_ahead", 0.1) {
        return;
    }
    let Ok(turn) = request.replica.reading_ahead.clone().try_lock_owned() else { return };
    let (engine, rest) = (engine.clone(), rest.clone());
    let loading = env.blocking(move || {
        Latest::new(&*engine).leaves(&rest).map(|mut leaves| leaves.read_ahead(rest.start.clone(), LEAVES_AHEAD))
    });
    env.spawn("read ahead", async move {
        let _evaluation_reports_errors = loading.await;
        drop(turn);
    });
}

/// Scans are left out once they have loaded `bytes_left` together.
fn load(engine: &dyn Engine, reads: &[ReadOp], at: Timestamp, mut bytes_left: usize) -> storage::Result<()> {
    let latest = Latest::new(engine);
    reads.iter().try_for_each(|op| match op {
        ReadOp::Get { key, .. } | ReadOp::Writer { key } => mvcc::get(&latest, key, at).map(drop),
        ReadOp::Scan(scan) if scan.span.is_empty() || bytes_left == 0 => Ok(()),
        ReadOp::Scan(scan) => {
            let limits = Limits { rows: scan.rows_max, bytes: SCAN_BYTES_MAX };
            let visit = |row: Row<'_>| {
                let bytes = row.key.len() + row.value.len();
                bytes_left = bytes_left.saturating_sub(bytes);
                Ok(Visit::Take { bytes })
            };
            mvcc::scan(&latest, &scan.span, at, direction(scan), limits, visit).map(drop)
        }
    })
}
