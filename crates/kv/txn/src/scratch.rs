//! The interface to temporary files for spilling, which `node` implements.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use env::sync::RwLock;

/// Creates temporary files, which do not outlive the process.
pub trait Scratch: Send + Sync + 'static {
    fn create(&self) -> io::Result<Box<dyn ScratchFile>>;
}

/// A temporary file that is written sequentially, then read at any offset, and deleted when dropped. It need not
/// survive a crash, and the reader verifies checksums.
///
/// Calls may block on the page cache.
pub trait ScratchFile: Send + Sync {
    /// Appends the bytes and returns their offset.
    fn append(&mut self, bytes: &[u8]) -> io::Result<u64>;
    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes>;
}

/// Scratch files in memory: for tests and the simulator.
#[derive(Clone, Debug, Default)]
pub struct MemoryScratch {
    bytes: Arc<RwLock<u64>>,
}

impl MemoryScratch {
    /// The bytes appended to all files so far.
    pub fn bytes_written(&self) -> u64 {
        *self.bytes.read()
    }
}

impl Scratch for MemoryScratch {
    fn create(&self) -> io::Result<Box<dyn ScratchFile>> {
        Ok(Box::new(MemoryFile { total: self.bytes.clone(), blocks: Vec::new(), end: 0 }))
    }
}

struct MemoryFile {
    total: Arc<RwLock<u64>>,
    /// Each appended piece with its offset.
    blocks: Vec<(u64, Bytes)>,
    end: u64,
}

impl ScratchFile for MemoryFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<u64> {
        let offset = self.end;
        self.blocks.push((offset, Bytes::copy_from_slice(bytes)));
        self.end += bytes.len() as u64;
        *self.total.write() += bytes.len() as u64;
        Ok(offset)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let at = self.blocks.partition_point(|(start, _)| *start <= offset);
        let past_end = || io::Error::from(io::ErrorKind::UnexpectedEof);
        let (start, block) = at.checked_sub(1).and_then(|at| self.blocks.get(at)).ok_or_else(past_end)?;
        let from = (offset - start) as usize;
        if from + len > block.len() {
            return Err(past_end());
        }
        Ok(block.slice(from..from + len))
    }
}
