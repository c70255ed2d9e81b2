//! Clearing an unreachable span: a dropped table or index, or the rows of a failed commit (rule 35).
//!
//! ```text
//!   raise the GC threshold   every leader then rejects writes of transactions that began at or below it
//!   wait for writers         those that are already in flight, and all intents, which could still become versions
//!   remove versions          through the log, many with one range deletion; after a leader change the caller retries
//! ```
//!
//! Each request clears one command's worth, so the caller sets the pace. It keeps no state, and finds the remaining
//! versions again.
//!
//! Small spans get no range deletions, which would pile up on the read path of a test suite that truncates its tables.
//! The leader counts the versions of a range deletion first, because counting them during apply would block the log
//! loop.

use env::Priority;
use keyspace::{Span, Timestamp};
use rpc::KvResult;
use rpc::range::AdminReply;
use storage::Snapshot;

use super::garbage::{VERSIONS_PER_COMMAND, raise_gc_threshold, remove};
use super::{Evaluation, Obstacle, WaitPolicy, recovery};

/// The leader counts the versions first, to keep the range's size exact. This many take well under a request's timeout.
const VERSIONS_PER_SPAN_DELETION: u64 = 200_000;

/// A few deletions of large values would cause no compaction, and so free no disk space.
const SMALL_SPAN_BYTES: u64 = 1 << 20;

pub async fn clear(request: &Evaluation<'_>, span: &Span, threshold: Timestamp) -> KvResult<AdminReply> {
    let ticket = request.admit().await?;
    let span = span.intersection(&request.span_at(&span.start)?);
    if span.is_empty() {
        return Err(request.stale_epoch());
    }
    raise_gc_threshold(request, &ticket, threshold).await?;
    wait_for_writers(request, &span).await?;
    let within = span.clone();
    let few = if env::buggify!(&request.shared.env, "few_keys_are_many", 0.5) { 1 } else { VERSIONS_PER_COMMAND };
    let search = move |engine: &dyn Snapshot| match mvcc::clear_versions(engine, &within, few)? {
        // A range deletion slows down reads until it is compacted, so small spans do without.
        found if found.resume.is_none() && found.value_bytes < SMALL_SPAN_BYTES => Ok(found),
        _ => mvcc::clear_versions_at_once(engine, &within, VERSIONS_PER_SPAN_DELETION),
    };
    let found = remove(request, &ticket, Priority::Normal, search).await?;
    if found.versions > 0 {
        env::probe!("unreachable_span_cleared");
    } else if !request.confirm(&ticket).await {
        // Another leader may have resolved intents since.
        return Err(request.replica.not_leader());
    }
    Ok(AdminReply::Cleared { versions: found.versions, until: found.resume.map_or(span.end, |rest| rest.start) })
}

/// Waits until the span has no in-flight write and no intent.
///
/// # Errors
/// `GaveWay` if a transaction is undecided. The caller retries later.
async fn wait_for_writers(request: &Evaluation<'_>, span: &Span) -> KvResult<()> {
    while let Some(obstacle) = request.obstacle(span, Timestamp::MAX, None) {
        match obstacle {
            Obstacle::InFlightWrite(waiting) => request.await_writer(waiting).await,
            Obstacle::Intent { key, intent, until } => {
                env::probe!("unreachable_span_had_intents");
                recovery::settle(request, &key, &until, intent, None, WaitPolicy::None).await?;
            }
        }
    }
    Ok(())
}
