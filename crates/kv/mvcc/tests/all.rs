//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The architecture test checks that no file is missing here.

mod properties;
mod runs;
mod scripts;
mod undo;

/// Adds the entries of a snapshot's chunk to a batch.
fn import_chunk(chunk: &[u8], spans: &keyspace::SpanSet, batch: &mut storage::Batch) -> mvcc::Result<()> {
    mvcc::read_chunk(chunk, spans, |entry| {
        batch.put(entry.family, entry.key.to_vec(), entry.value.to_vec());
        Ok(())
    })
}
