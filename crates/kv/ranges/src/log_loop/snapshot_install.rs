//! Puts the chunks of an accepted snapshot in place of a replica's data. It blocks, so it runs on another thread than the log loop.
//!
//! The versions of each span become runs of their own. A run then overlaps no other range's rows, so the engine ingests it as a
//! file in its last level, and a later removal of the replica frees that file without rewriting others.

use bytes::Bytes;
use keyspace::{Span, SpanSet};
use mvcc::ChunkEntry;
use storage::{Batch, Durability, Engine, Family, Operation, SortedBatch};

use crate::format::state::{self, Installing};
use crate::shared::Shared;

/// The size at which a run ends within a span.
const RUN_BYTES: usize = 16 << 20;

/// Skips the families in which a span is empty. A range deletion would slow their reads down, and cost a file at the next flush.
/// Returns true if it has deleted anything.
fn clear(engine: &dyn Engine, spans: Option<&SpanSet>) -> storage::Result<bool> {
    let Some(spans) = spans.filter(|_| !env::sabotage("keep_what_a_snapshot_replaces")) else { return Ok(false) };
    let (mut all, mut batch, snapshot) = (Batch::new(), Batch::new(), engine.snapshot());
    state::clear_data(&mut all, spans);
    for operation in all.operations() {
        let Operation::DeleteRange { family, start, end } = operation else {
            unreachable!("a span is cleared by ranges")
        };
        let mut entries = snapshot.iter(*family, start, end);
        if entries.seek(start).is_err() || entries.valid() {
            batch.delete_range(*family, start.clone(), end.clone());
        }
    }
    engine.write(&batch, Durability::Unlogged)?;
    Ok(!batch.is_empty())
}

/// Clears the old and the new spans, and copies the chunks into place. After an interruption it is repeated from the
/// start.
pub fn install_chunks(shared: &Shared, installing: &Installing, old_spans: Option<&SpanSet>) -> storage::Result<()> {
    let (engine, range) = (&*shared.engine, installing.identity.descriptor.id);
    let has_deleted = clear(engine, old_spans)? | clear(engine, Some(&installing.identity.descriptor.spans))?;
    copy_chunks(shared, installing, has_deleted)?;
    let mut batch = Batch::new();
    state::put_identity(&mut batch, &installing.identity);
    state::put_applied(&mut batch, range, &installing.applied);
    if !env::sabotage("leave_metadata_out_of_snapshots") {
        state::replace_metadata(&mut batch, range, &installing.metadata_entries);
    }
    state::clear_installing(&mut batch, range);
    engine.write(&batch, Durability::Unlogged)
}

fn copy_chunks(shared: &Shared, installing: &Installing, has_unflushed_deletion: bool) -> storage::Result<()> {
    let engine = &*shared.engine;
    let (range, spans) = (installing.identity.descriptor.id, &installing.identity.descriptor.spans);
    let mut runs = Runs { shared, has_unflushed_deletion, span: None, run: SortedBatch::default() };
    for number in 0..installing.chunks {
        let missing = || storage::Error::Corrupt(format!("part {number} of a snapshot of {range} is missing"));
        let (chunk, mut others) = (state::chunk(engine, range, number)?.ok_or_else(missing)?, Batch::new());
        mvcc::read_chunk(&chunk, spans, |entry| match entry.family {
            Family::Data => runs.add(&entry),
            family => {
                others.put(family, Bytes::copy_from_slice(entry.key), Bytes::copy_from_slice(entry.value));
                Ok(())
            }
        })?;
        engine.write(&others, Durability::Unlogged)?;
        if engine.is_stalled() {
            // Writes do not wait by themselves, so the memtables would grow without a limit.
            engine.flush()?;
        }
    }
    runs.end_run()
}

struct Runs<'s> {
    shared: &'s Shared,
    has_unflushed_deletion: bool,
    /// The span of the versions in `run`.
    span: Option<Span>,
    run: SortedBatch,
}

impl Runs<'_> {
    fn add(&mut self, version: &ChunkEntry<'_>) -> storage::Result<()> {
        if self.span.as_ref() != Some(version.span) || self.run.bytes() >= RUN_BYTES {
            self.end_run()?;
            self.span = Some(version.span.clone());
        }
        self.run.put(version.key, |out| out.extend_from_slice(version.value));
        Ok(())
    }

    fn end_run(&mut self) -> storage::Result<()> {
        // A file cannot be ingested beside the unflushed deletion that has cleared the span. A smaller run goes to the memtable.
        if self.run.bytes() >= RUN_BYTES && std::mem::take(&mut self.has_unflushed_deletion) {
            self.shared.engine.flush()?;
        }
        if self.run.bytes() == 0 { Ok(()) } else { self.shared.ingest(std::mem::take(&mut self.run)) }
    }
}
