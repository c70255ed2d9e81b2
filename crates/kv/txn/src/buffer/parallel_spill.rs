//! Spills a large backlog on several threads, without holding the transaction's lock.
//!
//! Sampled keys divide the backlog into spans. A job sorts the writes of one span, and appends their blocks to a shared file. The
//! parts then form one run without a merge. Meanwhile the buffer keeps the backlog, for the inquiries about implicit locks.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use env::sync::Mutex;
use env::{Env, Pipeline};
use keyspace::{Key, Span};

use super::Buffer;
use super::backlog::Writes;
use super::run::{Run, cannot_write};
use crate::scratch::{Scratch, ScratchFile};
use crate::{CommandId, TxnResult};

/// The fewest writes that are worth a job.
const PART_WRITES_MIN: usize = 8 << 10;

/// Each job reads all keys to find its own, so more would gain little.
const PARTS_MAX: usize = 4;

const SAMPLES_PER_PART: usize = 64;

/// A buffer is spilled in parallel when less than this fraction of it is free. A batch that fills the rest spills it by itself.
const FREE_DIVISOR: usize = 8;

pub(crate) struct ParallelSpill {
    writes: Arc<Writes>,
    command: CommandId,
    author: CommandId,
    scratch: Arc<dyn Scratch>,
}

/// The run of a backlog.
pub(crate) struct Spilled {
    spill: ParallelSpill,
    run: Run,
}

impl Buffer {
    /// `None` unless the backlog is large, and would soon be spilled anyway. It is complete if its statement writes no more.
    pub fn due_spill(&self, is_complete: bool) -> Option<ParallelSpill> {
        let backlog = self.backlog.as_ref().filter(|backlog| backlog.writes.len() >= 2 * PART_WRITES_MIN)?;
        let is_nearly_full = self.unspilled_bytes() > self.limit_bytes - self.limit_bytes / FREE_DIVISOR;
        let scratch = self.scratch.clone().filter(|_| is_nearly_full || is_complete && self.exceeds_map(backlog))?;
        backlog.drop_lookup();
        Some(ParallelSpill {
            writes: backlog.writes.clone(),
            command: backlog.command,
            author: backlog.author,
            scratch,
        })
    }

    /// Replaces the backlog by its run, and spills all older parts. It does nothing if the backlog has changed.
    pub fn finish_spill(&mut self, Spilled { spill, run }: Spilled) -> TxnResult<()> {
        if !self.backlog.as_ref().is_some_and(|backlog| Arc::ptr_eq(&backlog.writes, &spill.writes)) {
            return Ok(());
        }
        self.unordered = Default::default();
        self.spill(&*spill.scratch, Some(run))
    }
}

impl ParallelSpill {
    pub async fn run(self, env: &Env) -> TxnResult<Spilled> {
        let file = SharedFile(Arc::new(Mutex::new(self.scratch.create().map_err(cannot_write)?)));
        let parts = (self.writes.len() / PART_WRITES_MIN).min(PARTS_MAX);
        let (mut spans, mut jobs) = (self.spans(parts).into_iter(), Pipeline::new(env, None));
        let mut run = Run::with_filter(self.writes.len());
        loop {
            while !jobs.is_full()
                && let Some(span) = spans.next()
            {
                let (writes, command, author, file) = (self.writes.clone(), self.command, self.author, file.clone());
                // The buffer is charged for the sort already.
                jobs.start(0, move || writes.spill(&span, command, author, &file));
            }
            let Some(part) = jobs.next().await else { return Ok(Spilled { spill: self, run }) };
            run.append_spilled(part?);
        }
    }

    /// Consecutive spans that cover all keys, and have about the same count of writes.
    fn spans(&self, parts: usize) -> Vec<Span> {
        let (writes, count) = (&*self.writes, parts * SAMPLES_PER_PART);
        let mut samples: Vec<&[u8]> = (0..count).map(|sample| writes.key(sample * writes.len() / count)).collect();
        samples.sort_unstable();
        let splits = samples.into_iter().step_by(SAMPLES_PER_PART).skip(1).map(Key::from);
        let bounds: Vec<Key> = [Key::MIN].into_iter().chain(splits).chain([Key::MAX]).collect();
        bounds.windows(2).map(|pair| Span::new(pair[0].clone(), pair[1].clone())).collect()
    }
}

/// Scratch space in which all files are the same.
#[derive(Clone)]
struct SharedFile(Arc<Mutex<Box<dyn ScratchFile>>>);

impl Scratch for SharedFile {
    fn create(&self) -> io::Result<Box<dyn ScratchFile>> {
        Ok(Box::new(self.clone()))
    }
}

impl ScratchFile for SharedFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<u64> {
        self.0.lock().append(bytes)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        self.0.lock().read(offset, len)
    }
}
