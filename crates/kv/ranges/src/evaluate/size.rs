//! Correcting the size of a range at its leader. [`crate::format::size`] explains the scheme.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use env::Priority;
use keyspace::RangeId;
use mvcc::Measured;
use rpc::KvResult;
use storage::Snapshot;

use super::{Evaluation, engine_error};
use crate::format::command::{Body, MetadataChange};
use crate::format::size::{COUNTED, Counted};
use crate::format::state::{self, Applied};
use crate::input::Input;
use crate::proposal::Held;
use crate::replica::leadership::Ticket;

/// How often, and for how long, a measurement waits for a run to be applied.
const RUN_WAITS_MAX: u32 = 4;
const RUN_WAIT: Duration = Duration::from_millis(250);

/// Measures the range, and corrects its size unless runs follow each other without a pause.
pub async fn measure(request: &Evaluation<'_>, priority: Priority) -> KvResult<Measured> {
    let (range, shared) = (request.replica.range, request.shared);
    let ticket = request.admit().await?;
    let spans = request.replica.descriptor().spans.clone();
    let _one_difference_at_a_time =
        request.queue_for("another scan of the range", request.replica.counting.lock()).await?;
    let (snapshot, applied) = snapshot_between_runs(request).await?;
    let count = move || mvcc::measure_spans(&*snapshot, spans.as_slice());
    let measured = shared.env.blocking_at(priority, count).await.map_err(engine_error)?;
    let Some(applied) = applied else { return Ok(measured) };
    let difference = Counted {
        span: ticket.epoch.span,
        bytes: measured.bytes.cast_signed() - applied.bytes.cast_signed(),
        versions: measured.versions.cast_signed() - applied.versions.cast_signed(),
    };
    let is_news = difference.bytes != 0 || difference.versions != 0;
    if is_news || counted_under(&*shared.engine, range)? != ticket.epoch.span {
        put(request, &ticket, difference).await?;
    }
    Ok(measured)
}

/// A snapshot with its applied state. That is `None` if the snapshot may have versions which its sums do not include yet.
async fn snapshot_between_runs(request: &Evaluation<'_>) -> KvResult<(Box<dyn Snapshot>, Option<Applied>)> {
    let (replica, shared) = (&request.replica, request.shared);
    for _ in 0..RUN_WAITS_MAX {
        let snapshot = shared.engine.snapshot();
        let applied = state::applied(&*snapshot, replica.range).map_err(engine_error)?;
        let last_run = replica.last_run.load(Ordering::SeqCst);
        if last_run <= applied.index {
            return Ok((snapshot, Some(applied)));
        }
        shared.env.timeout(RUN_WAIT, replica.until_applied(last_run)).await;
    }
    Ok((shared.engine.snapshot(), None))
}

pub fn counted_under(engine: &dyn storage::Engine, range: RangeId) -> KvResult<u64> {
    let metadata = state::metadata(engine, range, COUNTED).map_err(engine_error)?;
    let counted = metadata.map(Counted::decode).transpose().map_err(|error| engine_error(error.into()))?;
    Ok(counted.map_or(0, |counted| counted.span))
}

/// Subtracts the removed data that replicas cannot count from the command itself.
pub async fn note_removed(request: &Evaluation<'_>, ticket: &Ticket, bytes: u64, versions: u64) -> KvResult<()> {
    let span = counted_under(&*request.shared.engine, request.replica.range)?;
    put(request, ticket, Counted { span, bytes: -bytes.cast_signed(), versions: -versions.cast_signed() }).await
}

async fn put(request: &Evaluation<'_>, ticket: &Ticket, difference: Counted) -> KvResult<()> {
    let body = Body::Metadata { name: Bytes::from_static(COUNTED), change: MetadataChange::Put(difference.encode()) };
    request.send_proposal(ticket, body.encode(ticket.term, ticket.epoch), Held::default(), Input::propose).await
}

/// A span whose files have fewer bytes is read, because most of it may not be in files yet.
const ESTIMATED_BYTES_MIN: u64 = 256 << 10;

/// About how many bytes the versions of `spans` take.
pub async fn estimate(request: &Evaluation<'_>, spans: Vec<keyspace::Span>) -> KvResult<u64> {
    request.admit().await?;
    let engine = request.shared.engine.clone();
    let count = move || -> storage::Result<u64> {
        let (snapshot, mut total) = (engine.snapshot(), 0);
        for span in &spans {
            let in_files = mvcc::approximate_bytes(&*engine, span)?;
            total += if in_files < ESTIMATED_BYTES_MIN { mvcc::measure(&*snapshot, span)?.bytes } else { in_files };
        }
        Ok(total)
    };
    request.shared.env.blocking(count).await.map_err(engine_error)
}
