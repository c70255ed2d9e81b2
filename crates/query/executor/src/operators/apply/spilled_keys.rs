//! A set of encoded keys in a temporary file. They are sorted by their hashes, so a lookup reads about one block.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use crate::ordering::{RowOrder, Sorter};
use crate::spill::{LastBlock, Meter, Spool};
use crate::{Batch, Context, Operator};

/// The hash of one in so many keys stays in memory.
const SECTION_KEYS: usize = 64;

pub struct SpilledKeys {
    /// Each row is a hash and its key. A key may occur more than once.
    rows: Spool,
    last_block: LastBlock,
    /// The first hash of each section.
    sections: Vec<i64>,
}

pub struct SpilledKeysBuilder {
    sorter: Sorter,
    unsorted: Batch,
}

impl SpilledKeysBuilder {
    pub fn new(ctx: &Context, meter: &Meter) -> SpilledKeysBuilder {
        let sorter = Sorter::new(ctx, RowOrder::by_column(0, SqlType::INT8), meter);
        SpilledKeysBuilder { sorter, unsorted: Batch::default() }
    }

    pub fn add(&mut self, key: &[u8]) {
        self.unsorted.push([Datum::Int8(hash_of(key)), Datum::Bytea(key.into())]);
    }

    /// Must be called after each batch of keys.
    pub async fn end_batch(&mut self, ctx: &Context) -> SqlResult<()> {
        match std::mem::take(&mut self.unsorted).non_empty() {
            Some(rows) => self.sorter.push(ctx, rows).await,
            None => Ok(()),
        }
    }

    pub async fn finish(self, ctx: &Context, meter: &Meter) -> SqlResult<SpilledKeys> {
        let mut sorted = self.sorter.finish(ctx, 2).await?;
        let (mut rows, mut sections) = (Spool::new(meter), Vec::new());
        while let Some(batch) = sorted.next(ctx).await? {
            for row in batch.iter() {
                if rows.len() == sections.len() * SECTION_KEYS {
                    sections.push(hash_and_key(row).0);
                }
                rows.push(ctx, row.iter().cloned())?;
            }
        }
        Ok(SpilledKeys { rows, last_block: LastBlock::default(), sections })
    }
}

impl SpilledKeys {
    pub fn contains(&mut self, wanted: &[u8]) -> SqlResult<bool> {
        let wanted_hash = hash_of(wanted);
        let section = self.sections.partition_point(|first| *first < wanted_hash).saturating_sub(1);
        for position in section * SECTION_KEYS..self.rows.len() {
            let (hash, key) = hash_and_key(self.rows.row_near(position, &mut self.last_block)?);
            if hash > wanted_hash {
                break;
            }
            if hash == wanted_hash && key == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn hash_of(key: &[u8]) -> i64 {
    FixedState::default().hash_one(key).cast_signed()
}

fn hash_and_key(row: &[Datum]) -> (i64, &[u8]) {
    let [Datum::Int8(hash), Datum::Bytea(key)] = row else { unreachable!("the row is a hash and a key") };
    (*hash, &key[..])
}
