//! The files of the segmented log, behind traits that the operating system and the simulator's disk implement.

use std::sync::Arc;

use crate::Result;

/// A flat directory.
pub trait Directory: Send + Sync {
    /// The names of its files, in any order.
    fn list(&self) -> Result<Vec<String>>;

    /// Opens a file, or creates it. Its name is durable when this returns.
    fn open(&self, name: &str) -> Result<Arc<dyn File>>;

    /// The removal is durable when this returns.
    fn remove(&self, name: &str) -> Result<()>;
}

/// A crash may lose or tear any write that was not synced.
pub trait File: Send + Sync {
    fn size(&self) -> Result<u64>;

    /// Fills `bytes`. It is [`Error::Corrupt`](crate::Error::Corrupt) if the file is too short.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<()>;

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()>;

    fn truncate(&self, size: u64) -> Result<()>;

    fn sync(&self) -> Result<()>;

    /// Starts to write the file to the disk, without waiting.
    fn start_writeback(&self) {}

    fn read_all(&self) -> Result<Vec<u8>> {
        let mut bytes = vec![0; self.size()? as usize];
        self.read_at(0, &mut bytes)?;
        Ok(bytes)
    }
}

pub fn segment_name(segment: u32) -> String {
    format!("{segment:010}.log")
}

/// The numbers of the segments in `directory`, in order.
pub fn list_segments(directory: &dyn Directory) -> Result<Vec<u32>> {
    let names = directory.list()?;
    let mut segments: Vec<u32> = names.iter().filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect();
    segments.sort_unstable();
    Ok(segments)
}
