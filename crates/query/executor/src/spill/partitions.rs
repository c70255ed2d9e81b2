//! Divides rows among runs by a hash of their key. The rows of one key stay together and in order.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use sqlstate::SqlResult;
use types::Datum;

use super::file::BLOCK_BYTES;
use super::{Meter, Run, RunWriter, SpillFile, WorkMemory};
use crate::Context;

/// The bounds on the number of partitions. Each needs a block in memory, so the free memory decides within them.
const PARTITIONS_MIN: usize = 32;
const PARTITIONS_MAX: usize = 256;

pub struct Partitioner {
    file: SpillFile,
    runs: Vec<RunWriter>,
    level: u64,
    _memory: WorkMemory,
}

pub struct Partition {
    pub rows: Run,
    /// How often its rows have been divided.
    pub level: u64,
}

impl Partitioner {
    /// For rows that have been divided `level` times. Each level has its own hash function.
    pub fn new(ctx: &Context, meter: &Meter, level: u64) -> SqlResult<Partitioner> {
        let (file, mut memory) = (SpillFile::create(ctx, meter)?, WorkMemory::new(ctx, meter));
        // A partition seldom exceeds the memory by much, and many small ones would each cost a write.
        let wanted = if level == 0 { (memory.share() / BLOCK_BYTES).min(PARTITIONS_MAX) } else { 0 };
        let count = if wanted > PARTITIONS_MIN && memory.fits(wanted * BLOCK_BYTES) { wanted } else { PARTITIONS_MIN };
        Ok(Partitioner { runs: (0..count).map(|_| file.begin_run()).collect(), file, level, _memory: memory })
    }

    /// Adds the row that consists of `parts`, and has the encoded `key`.
    pub fn push(&mut self, key: &[u8], parts: &[&[Datum]]) -> SqlResult<()> {
        let partition = FixedState::with_seed(self.level).hash_one(key) as usize % self.runs.len();
        self.runs[partition].push_parts(parts)
    }

    /// Ends all partitions, including empty ones. Further rows are divided in the same way.
    pub fn take_runs(&mut self) -> SqlResult<Vec<Run>> {
        self.runs.iter_mut().map(|run| std::mem::replace(run, self.file.begin_run()).finish()).collect()
    }

    /// The partitions that have rows.
    pub fn finish(mut self) -> SqlResult<impl Iterator<Item = Partition>> {
        let level = self.level + 1;
        Ok(self.take_runs()?.into_iter().filter(|run| run.blocks() > 0).map(move |rows| Partition { rows, level }))
    }
}
