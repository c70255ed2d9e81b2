//! Scratch files in a folder. A file is unlinked as soon as it is open, so that it never outlives the process.
//!
//! The files share the disk with the store, which stops the node if a write fails. So they never take its last free space.
//! Each file is encrypted with a key that is only in memory, because it may have rows that must not be stored on this node.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use storage::FileCipher;
use txn::{Scratch, ScratchFile};

/// The bytes that all files together may grow between two measurements of the disk.
const UNMEASURED_BYTES_MAX: u64 = 1 << 20;

pub struct FolderScratch {
    folder: PathBuf,
    next: AtomicU64,
    space: Arc<Space>,
}

struct NamelessFile {
    file: File,
    cipher: FileCipher,
    end: u64,
    space: Arc<Space>,
}

struct Space {
    spare_bytes: Box<dyn Fn() -> u64 + Send + Sync>,
    /// What may be written before the next measurement.
    granted_bytes: AtomicU64,
}

impl Space {
    fn take(&self, bytes: u64) -> io::Result<()> {
        if self
            .granted_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(bytes))
            .is_err()
        {
            let full = || io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full");
            let left = (self.spare_bytes)().checked_sub(bytes).ok_or_else(full)?;
            self.granted_bytes.store(left.min(UNMEASURED_BYTES_MAX), Ordering::Relaxed);
        }
        Ok(())
    }
}

impl FolderScratch {
    /// The folder is created with the first file. `spare_bytes` measures the free space that the store does not need.
    pub fn new(folder: PathBuf, spare_bytes: impl Fn() -> u64 + Send + Sync + 'static) -> FolderScratch {
        let space = Arc::new(Space { spare_bytes: Box::new(spare_bytes), granted_bytes: AtomicU64::new(0) });
        FolderScratch { folder, next: AtomicU64::new(0), space }
    }
}

impl Scratch for FolderScratch {
    fn create(&self) -> io::Result<Box<dyn ScratchFile>> {
        fs::create_dir_all(&self.folder)?;
        // One process uses the folder (it holds the lock of the data directory above it).
        let path = self.folder.join(self.next.fetch_add(1, Ordering::Relaxed).to_string());
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
        fs::remove_file(&path)?;
        Ok(Box::new(NamelessFile { file, cipher: FileCipher::random(), end: 0, space: self.space.clone() }))
    }
}

impl ScratchFile for NamelessFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<u64> {
        self.space.take(bytes.len() as u64)?;
        let start = self.end;
        // Even a failed write uses up its part of the key stream.
        self.end += bytes.len() as u64;
        let mut bytes = bytes.to_vec();
        self.cipher.apply(start, &mut bytes);
        self.file.write_all_at(&bytes, start)?;
        Ok(start)
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; len];
        self.file.read_exact_at(&mut bytes, offset)?;
        self.cipher.apply(offset, &mut bytes);
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_together_take_only_the_spare_space() {
        let (folder, spare) = (tempfile::tempdir().unwrap(), Arc::new(AtomicU64::new(5)));
        let measured = spare.clone();
        let scratch = FolderScratch::new(folder.path().to_owned(), move || measured.load(Ordering::Relaxed));
        let append = || scratch.create().unwrap().append(b"one").map_err(|error| error.kind());
        assert_eq!(append(), Ok(0));
        spare.store(2, Ordering::Relaxed);
        assert_eq!(append(), Err(io::ErrorKind::StorageFull));
        spare.store(3, Ordering::Relaxed);
        assert_eq!(append(), Ok(0));
    }

    #[test]
    fn a_file_has_other_bytes_on_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let (first, link) = (folder.path().join("0"), folder.path().join("link"));
        fs::write(&first, "").and_then(|()| fs::hard_link(&first, &link)).unwrap();
        let mut file = FolderScratch::new(folder.path().to_owned(), || u64::MAX).create().unwrap();
        assert_eq!([file.append(b"a secret").unwrap(), file.append(b"a secret").unwrap()], [0, 8]);
        assert_eq!(file.read(2, 7).unwrap(), &b"secreta"[..]);
        let stored = fs::read(link).unwrap();
        assert!(!stored.starts_with(b"a secret") && stored[..8] != stored[8..16]);
    }

    #[test]
    fn a_file_has_no_name_and_keeps_its_bytes() {
        let folder = tempfile::tempdir().unwrap();
        let scratch = FolderScratch::new(folder.path().join("scratch"), || u64::MAX);
        let mut file = scratch.create().unwrap();
        assert_eq!(file.append(b"one").unwrap(), 0);
        assert_eq!(file.append(b"three").unwrap(), 3);
        assert_eq!(file.read(3, 5).unwrap(), &b"three"[..]);
        assert!(file.read(3, 6).is_err());
        assert_eq!(fs::read_dir(folder.path().join("scratch")).unwrap().count(), 0);
    }
}
