//! The file `NAME.partial`, which an export writes and then renames to `NAME`.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

const BLOCK_BYTES: u64 = 1 << 20;

/// It is locked while it is open. Only the holder of the lock may change, rename or remove it.
pub struct PartialFile {
    pub file: File,
    path: PathBuf,
    target: PathBuf,
}

impl PartialFile {
    /// Takes over the file of an export that was killed, and fails if that export is still running.
    pub fn create(target: &Path) -> io::Result<PartialFile> {
        let target = target.canonicalize().unwrap_or_else(|_| target.to_owned());
        let path = target.with_added_extension("partial");
        let opened = File::options().read(true).write(true).create(true).truncate(false).open(&path);
        let file = opened.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        // Any other error comes from a file system without locks, where the export does without.
        let is_taken = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        // The previous holder may have renamed the file since it was opened here.
        let inode = file.metadata()?.ino();
        if is_taken || !path.metadata().is_ok_and(|named| named.ino() == inode) {
            return Err(io::Error::other("another export is writing that file"));
        }
        file.set_len(0)?;
        Ok(PartialFile { file, path, target })
    }

    /// Copies the permissions of the file that this one will replace, if there is one.
    pub fn inherit_permissions(&self) -> io::Result<()> {
        match self.target.metadata() {
            Ok(replaced) => self.file.set_permissions(replaced.permissions()),
            Err(_) => Ok(()),
        }
    }

    /// The rows are moved within the file, because a new file would not have the lock.
    pub fn replace_header(&self, old: &str, new: &str) -> io::Result<()> {
        let growth = new.len().checked_sub(old.len()).expect("the new header only adds quotes") as u64;
        let (rows_start, mut end) = (old.len() as u64, self.file.metadata()?.len());
        let mut buffer = vec![0_u8; BLOCK_BYTES as usize];
        while end > rows_start {
            let start = end.saturating_sub(BLOCK_BYTES).max(rows_start);
            let block = &mut buffer[..(end - start) as usize];
            self.file.read_exact_at(block, start)?;
            self.file.write_all_at(block, start + growth)?;
            end = start;
        }
        self.file.write_all_at(new.as_bytes(), 0)
    }

    pub fn complete(&self) -> io::Result<()> {
        self.file.sync_all()?;
        std::fs::rename(&self.path, &self.target)
    }

    pub fn discard(&self) {
        let _may_not_exist = std::fs::remove_file(&self.path);
    }
}
