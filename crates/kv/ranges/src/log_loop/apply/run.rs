//! Applying a sorted run of versions, which the engine may ingest as a file.
//!
//! Once all earlier entries of the range are applied, the [state writer](crate::log_loop::state_writer) decodes and ingests the
//! versions. Only then is the entry itself applied. In between, the engine has versions of one committed entry beyond its applied
//! index. A crash or a snapshot may preserve that state, which is harmless because ingesting them again changes nothing.
//!
//! An entry may only name the intent that holds its run (rule 49). That intent is removed in the batch that advances the applied
//! index, so a replay or a snapshot that lacks the entry still has the intent.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use keyspace::{Block, Key, SpanSet};
use storage::Engine;

use crate::consensus::{Committed, Defect};
use crate::format::command::{Body, Command, Run};
use crate::log_loop::peer::{IngestedRun, Ingestion, Peer};
use crate::log_loop::replicas::Replicas;
use crate::log_loop::state_writer::Callback;
use crate::proposal::PreparedRun;
use crate::replica::Replica;
use crate::shared::Shared;

/// Returns the state writer's task for `command`, which is in the next entry and will not be refused.
pub(super) fn begin(
    shared: Arc<Shared>,
    peer: &mut Peer,
    entry: &Committed,
    command: Bytes,
) -> impl FnOnce() -> storage::Result<Callback<Replicas>> + Send + use<> {
    peer.ingestion = Some(Ingestion::Running);
    peer.replica.last_run.store(entry.index, Ordering::SeqCst);
    let prepared = peer.take_prepared_run(entry.index, entry.term);
    let (replica, spans, leads) = (peer.replica.clone(), peer.descriptor().spans.clone(), peer.consensus.is_leader());
    move || {
        let (run, versions, _permit) = match prepared.map(|prepared| *prepared) {
            Some(PreparedRun { run, versions, _permit: permit }) => (Ok(run), Some(versions), Some(permit)),
            None => (load(&*shared.engine, command), None, None),
        };
        let outcome = match run.and_then(|run| check_inside(run, &spans)) {
            Ok(run) => {
                if leads {
                    replica.recent_writes.note_run(&run.rows, run.at);
                }
                let versions = versions.unwrap_or_else(|| mvcc::run_versions(&run.rows, run.at, run.writer));
                let (bytes, count) = (versions.bytes() as u64, versions.entries().len() as u64);
                shared.ingest(versions)?;
                let intent: Option<Key> = run.resolves_intent.then(|| run.rows.first_key());
                Ok(IngestedRun { bytes, versions: count, intent })
            }
            Err(defect) => Err(defect),
        };
        Ok(Box::new(move |replicas: &mut Replicas| finish(replicas, &replica, outcome)) as Callback<Replicas>)
    }
}

fn load(engine: &dyn Engine, command: Bytes) -> Result<Run, Defect> {
    match Command::decode(command).map_err(|error| Defect::Unreadable(error.to_string()))?.body {
        Body::Run(run) => Ok(run),
        Body::NamedRun { at, writer, first } => {
            let stored = mvcc::get_intent(&*engine.snapshot(), &first);
            let intent = stored.map_err(|error| Defect::Damaged(error.to_string()))?;
            let run = intent.filter(|intent| intent.txn == writer && intent.run_last.is_some());
            let rows = run.and_then(|intent| intent.value).and_then(Block::decode);
            let rows = rows.ok_or_else(|| Defect::Damaged(format!("the run of {writer} at {first} is missing")))?;
            Ok(Run { at, writer, rows, resolves_intent: true })
        }
        _ => unreachable!("the command has the kind of a run"),
    }
}

fn check_inside(run: Run, spans: &SpanSet) -> Result<Run, Defect> {
    let is_inside = spans.contains_span(&run.rows.span());
    if is_inside { Ok(run) } else { Err(Defect::Unreadable("a command writes outside of its range".to_owned())) }
}

/// The replica may have been removed meanwhile, or have accepted a snapshot. Either clears its span after this run.
fn finish(replicas: &mut Replicas, replica: &Replica, outcome: Result<IngestedRun, Defect>) {
    let waits = |peer: &&mut Peer| peer.replica.id == replica.id && peer.ingestion.is_some();
    let Some(peer) = replicas.touch(replica.range).filter(waits) else { return };
    match outcome {
        Ok(run) => {
            let bytes = run.bytes;
            peer.ingestion = Some(Ingestion::Done(run));
            replicas.flushes.note_applied(bytes);
        }
        Err(defect) => replicas.quarantine(replica.range, &defect),
    }
}
