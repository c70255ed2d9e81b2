//! Loads the rows of a block into storage that no descriptor refers to yet.

use bytes::Bytes;
use catalog_store::unlisted_rules;
use jobs::{Job, Lease};
use keyspace::encoding::take_uint;
use keyspace::{BlockBuilder, PackedWrite, TableId, Timestamp};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{Transaction, TxnOptions};

use super::Service;
use super::publish::Checkpoint;
use crate::block::{Block, Version};
use crate::protocol::{Load, Position};
use crate::relocation::{Write, relocate};

/// The size of one transaction, which then needs one request and no intents.
const BATCH_BYTES: usize = 384 << 10;

/// What a write takes in a request besides its key and value.
const WRITE_OVERHEAD: usize = 48;

/// The rows of one request.
enum Piece {
    /// Replicas ingest it as a file, which bypasses their memtables.
    Run(keyspace::Block),
    Batch(Vec<Write>),
}

impl Service {
    pub(super) async fn load(&self, lease: Lease, load: &Load) -> SqlResult<()> {
        let (owned, phase) = (load.clone(), load.plan.position.phase);
        let keeps_order = load.plan.relocations.iter().flat_map(|it| &it.oids).all(|oids| oids.keys.is_empty());
        // A run is written only into empty storage.
        let run_bytes_max = ((phase == 0 || load.is_first) && keeps_order).then(|| self.txn.run_bytes_max());
        let constrained = self.jobs.retry(|| async { Ok(unlisted_rules::storages(&self.txn).await?) }).await?;
        for piece in self.env.blocking(move || pieces(&owned, run_bytes_max)).await? {
            self.jobs.retry(|| self.write(lease, phase, &piece, &constrained)).await?;
        }
        Ok(())
    }

    /// A delayed request of an earlier phase must not overwrite the newer rows of a later one, or those of a published table.
    /// A run is therefore written at the timestamp at which the job was still at its phase.
    async fn write(&self, lease: Lease, phase: u64, piece: &Piece, constrained: &[TableId]) -> SqlResult<()> {
        let txn = self.begin_at_phase(lease, phase).await?;
        match piece {
            Piece::Run(rows) => self.txn.ingest(txn.timestamp().at, rows.clone()).await?,
            Piece::Batch(rows) => {
                rows.iter().try_for_each(|(key, row)| txn.writes().put(key.clone(), row.clone(), row.is_none()))?
            }
        }
        txn.assume_placement(constrained)?;
        txn.commit().await?;
        Ok(())
    }

    /// A transaction that commits only while the job is at this phase.
    pub(super) async fn begin_at_phase(&self, lease: Lease, phase: u64) -> SqlResult<Transaction> {
        let txn = self.txn.begin(TxnOptions::default()).await?;
        if Checkpoint::of(&self.jobs.fence(&txn, lease).await?)?.position.phase != phase {
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "the restore is at another phase"));
        }
        Ok(txn)
    }

    pub(super) async fn advance(&self, lease: Lease, position: Position) -> SqlResult<Job> {
        let advance = || async move {
            let mut update = self.jobs.begin_update(lease).await?;
            let mut checkpoint = Checkpoint::of(&update.job)?;
            checkpoint.position = checkpoint.position.max(position);
            update.job.checkpoint = checkpoint.encode_to_vec().into();
            update.commit().await
        };
        self.jobs.retry(advance).await
    }
}

/// The write that loads a version, unless it is not wanted.
fn write_of(version: &Version, load: &Load) -> SqlResult<Option<Write>> {
    if load.after.is_some_and(|after| version.at <= after) {
        return Ok(None);
    }
    if load.deltas.is_empty() {
        return relocate(&version.key, version.value.as_ref(), &load.plan);
    }
    let source = take_uint(&mut &version.key[..]);
    let found = load.deltas.binary_search_by_key(&source, |delta| Some(delta.source)).map(|found| &load.deltas[found]);
    let Some(delta) = found.ok().filter(|delta| delta.covers(&version.key)) else { return Ok(None) };
    let (key, value) = delta.inherit(&version.key, version.value.clone())?;
    relocate(&key, value.as_ref(), &load.plan)
}

fn pieces(load: &Load, run_bytes_max: Option<usize>) -> SqlResult<Vec<Piece>> {
    let (mut pieces, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0);
    let limit = run_bytes_max.unwrap_or(BATCH_BYTES);
    for version in Block::decompress(&load.block)?.visible_at(Timestamp(load.at)) {
        let Some((key, value)) = write_of(version, load)? else { continue };
        let size = key.len() + value.as_ref().map_or(0, Bytes::len) + WRITE_OVERHEAD;
        if bytes + size > limit {
            pieces.extend(piece(std::mem::take(&mut rows), std::mem::take(&mut bytes), limit));
        }
        bytes += size;
        rows.push((key, value));
    }
    pieces.extend(piece(rows, bytes, limit));
    Ok(pieces)
}

/// A few rows are not worth a file, and a single row may be too large for a run.
fn piece(mut rows: Vec<Write>, bytes: usize, limit: usize) -> Option<Piece> {
    if bytes <= BATCH_BYTES || bytes > limit {
        return (!rows.is_empty()).then_some(Piece::Batch(rows));
    }
    // Storages need not be in the order of their sources.
    rows.sort_by(|a, b| a.0.cmp(&b.0));
    let mut run = BlockBuilder::with_capacity(bytes);
    for (key, value) in &rows {
        run.push(key, |out| PackedWrite { value: value.as_deref(), ..PackedWrite::default() }.encode(out));
    }
    run.finish().map(Piece::Run)
}
