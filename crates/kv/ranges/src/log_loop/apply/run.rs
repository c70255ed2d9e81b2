//! Applying a sorted run of versions, which the engine may ingest as a file.

use storage::{Family, Operation, SortedBatch};

use super::{Changes, Effect};
use crate::consensus::Defect;
use crate::format::command::Run;
use crate::log_loop::peer::Peer;

/// `versions` are those of `run`, if its proposer has prepared them.
pub(super) fn apply_run(
    peer: &mut Peer,
    run: &Run,
    versions: Option<SortedBatch>,
    changes: &mut Changes,
) -> Result<(), Defect> {
    let (first, span) = (run.rows.first_key(), &peer.identity.descriptor.span);
    if !span.contains(&first) || !span.contains(&run.rows.last_key()) {
        return Err(Defect::Unreadable("a command writes outside of its range".to_owned()));
    }
    let versions = versions.unwrap_or_else(|| mvcc::run_versions(&run.rows, run.at, run.writer));
    peer.applied.bytes += versions.bytes() as u64;
    peer.applied.versions += versions.entries().len() as u64;
    if peer.consensus.is_leader() {
        peer.replica.recent_writes.note_run(run.rows.span(), run.at);
    }
    // Runs are ingested before the batch is written, so an earlier deletion in it would remove these versions.
    let deletes = |it: &Operation| it.family() == Family::Data && !matches!(it, Operation::Put { .. });
    if changes.batch.operations().iter().any(deletes) {
        changes.batch.append(versions.to_batch());
    } else {
        changes.runs.push(versions);
    }
    if run.resolves_intent {
        mvcc::remove_intent(&mut changes.batch, &first);
        changes.effects.push(Effect::Intent { range: peer.replica.range, key: first, head: None });
    }
    Ok(())
}
