//! Writing and syncing the newest segment, and the file that says how far the log is synced.

use std::sync::Arc;

use super::files::{Directory, File};
use super::record::Position;
use crate::Result;

/// The position up to which the log is synced, so that recovery can tell a torn tail from the loss of acknowledged writes.
///
/// It is written after each sync, and reaches the disk within about a second. So the check is exact after a killed process,
/// and misses the last second after a power failure. Syncing it too would double the cost of a commit.
pub struct SyncedMark(Arc<dyn File>);

pub const MARK_FILE: &str = "SYNCED";

impl SyncedMark {
    pub fn open(directory: &dyn Directory) -> Result<SyncedMark> {
        Ok(SyncedMark(directory.open(MARK_FILE)?))
    }

    /// `None` if the file is new or damaged.
    pub fn read(&self) -> Result<Option<Position>> {
        let bytes = self.0.read_all()?;
        let Some((position, rest)) = bytes.split_first_chunk::<12>() else { return Ok(None) };
        Ok(Position::from_bytes(position).filter(|_| rest.starts_with(&crc32fast::hash(position).to_le_bytes())))
    }

    /// Overwrites the value in place. It is small enough for the write to be atomic.
    fn write(&self, position: Position) -> Result<()> {
        let (position, mut bytes) = (position.to_bytes(), [0; 16]);
        bytes[..12].copy_from_slice(&position);
        bytes[12..].copy_from_slice(&crc32fast::hash(&position).to_le_bytes());
        self.0.write_at(0, &bytes)
    }

    pub fn write_durably(&self, position: Position) -> Result<()> {
        self.write(position)?;
        self.0.sync()
    }
}

pub struct Writer {
    file: Arc<dyn File>,
    /// The end of the records in `file`.
    written: Position,
    synced: Position,
    /// The size of `file`. It has zeros after `written`.
    size: u64,
    padding_bytes: usize,
    /// `None` while a loss is being accepted, during which the mark must stay ahead of the log.
    mark: Option<SyncedMark>,
}

impl Writer {
    /// `file` must be synced, and end at `end`.
    pub fn new(file: Arc<dyn File>, end: Position, padding_bytes: usize, mark: Option<SyncedMark>) -> Writer {
        Writer { file, written: end, synced: end, size: end.offset, padding_bytes, mark }
    }

    pub fn written(&self) -> Position {
        self.written
    }

    /// A small write that grows the file is padded with zeros. The next syncs then change neither the file's size nor its
    /// extents, so the file system need not commit its journal for them. Large writes are not worth writing twice.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.write_at(self.written.offset, bytes)?;
        self.written.offset += bytes.len() as u64;
        if self.written.offset > self.size {
            self.size = self.written.offset;
            if bytes.len() < self.padding_bytes / 4 {
                self.file.write_at(self.size, &vec![0; self.padding_bytes])?;
                self.size += self.padding_bytes as u64;
            }
        }
        Ok(())
    }

    /// Syncs the segment, and continues in the file that `create` returns for the next one. So only the newest segment can
    /// be torn.
    pub fn roll(&mut self, create: impl FnOnce(u32) -> Result<Arc<dyn File>>) -> Result<()> {
        self.file.sync()?;
        self.written = Position::start_of(self.written.segment + 1);
        (self.file, self.size) = (create(self.written.segment)?, 0);
        Ok(())
    }

    /// With `write_back`, the mark goes to the disk too, where the next sync makes it durable.
    pub fn sync(&mut self, write_back: bool) -> Result<()> {
        if self.synced == self.written {
            return Ok(());
        }
        self.file.sync()?;
        self.synced = self.written;
        let Some(mark) = &self.mark else { return Ok(()) };
        mark.write(self.synced)?;
        if write_back {
            mark.0.start_writeback();
        }
        Ok(())
    }

    /// Durably accepts the synced records as the complete log.
    pub fn reset_mark(&mut self, mark: SyncedMark) -> Result<()> {
        self.mark.insert(mark).write_durably(self.synced)
    }
}
