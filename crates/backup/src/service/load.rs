//! Loads the rows of a block into storage that no descriptor refers to yet.

use bytes::Bytes;
use catalog::{SqlError, SqlResult};
use expr::stored::remap_row;
use jobs::{Job, Lease};
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{Key, Timestamp};
use prost::Message;
use txn::TxnOptions;

use super::Service;
use super::publish::Checkpoint;
use crate::block::{Block, Version};
use crate::protocol::{Load, Position, RestorePlan};
use crate::selection::translate;

/// The size of one transaction, which then needs one request and no intents.
const BATCH_BYTES: usize = 384 << 10;

/// What a write takes in a request besides its key and value.
const WRITE_OVERHEAD: usize = 48;

/// `None` deletes.
type Write = (Key, Option<Bytes>);

impl Service {
    pub(super) async fn load(&self, lease: Lease, load: &Load) -> SqlResult<()> {
        let (owned, stage) = (load.clone(), load.plan.position.stage);
        for batch in self.env.blocking(move || batches(&owned)).await? {
            self.jobs.retry(|| self.write_batch(lease, stage, &batch)).await?;
        }
        Ok(())
    }

    /// A delayed request of an earlier stage must not overwrite the newer rows of a later one, or those of a published table.
    async fn write_batch(&self, lease: Lease, stage: u64, batch: &[Write]) -> SqlResult<()> {
        let txn = self.txn.begin(TxnOptions::default()).await?;
        if Checkpoint::of(&self.jobs.fence(&txn, lease).await?)?.position.stage != stage {
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "the restore is at another stage"));
        }
        batch.iter().try_for_each(|(key, value)| txn.put(key.clone(), value.clone(), value.is_none()))?;
        txn.commit().await?;
        Ok(())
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

fn batches(load: &Load) -> SqlResult<Vec<Vec<Write>>> {
    let (mut batches, mut batch, mut bytes) = (Vec::new(), Vec::new(), 0);
    for version in Block::decompress(&load.block)?.visible_at(Timestamp(load.at)) {
        let Some((key, value)) = relocate(version, &load.plan)? else { continue };
        bytes += key.len() + value.as_ref().map_or(0, Bytes::len) + WRITE_OVERHEAD;
        batch.push((key, value));
        if bytes >= BATCH_BYTES {
            batches.push(std::mem::take(&mut batch));
            bytes = 0;
        }
    }
    batches.extend((!batch.is_empty()).then_some(batch));
    Ok(batches)
}

/// `None` for a row of a relation or an index that is not restored.
fn relocate(version: &Version, plan: &RestorePlan) -> SqlResult<Option<Write>> {
    let malformed = || SqlError::new(sqlstate::DATA_CORRUPTED, "a row of the backup cannot be decoded");
    let mut rest = &version.key[..];
    let storage = take_uint(&mut rest).ok_or_else(malformed)?;
    let index = take_uint(&mut { rest }).ok_or_else(malformed)?;
    let found = plan.relocations.binary_search_by_key(&storage, |relocation| relocation.old_storage).ok();
    let Some(relocation) = found.map(|found| &plan.relocations[found]).filter(|it| it.indexes.contains(&index)) else {
        return Ok(None);
    };
    let mut key = Vec::with_capacity(version.key.len() + 1);
    put_uint(&mut key, relocation.new_storage);
    key.extend_from_slice(rest);
    let value = match &version.value {
        Some(row) if relocation.has_user_types && !plan.types.is_empty() && !row.is_empty() => {
            Some(remap_row(row, &mut |oid| translate(&plan.types, oid)).map_err(|_| malformed())?.into())
        }
        value => value.clone(),
    };
    Ok(Some((key.into(), value)))
}
