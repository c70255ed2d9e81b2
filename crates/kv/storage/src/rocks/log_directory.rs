//! The files of the segmented log in the operating system.

use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::directory::{make_directory, sync_directory};
use super::poison::io_failed;
use crate::log::{Directory, File};
use crate::{Error, Result};

/// The directory of the segments, which is created with its first file.
pub struct LogDirectory(pub PathBuf);

struct LogFile {
    path: PathBuf,
    file: fs::File,
}

impl Directory for LogDirectory {
    fn list(&self) -> Result<Vec<String>> {
        let names = |path: &Path| -> io::Result<Vec<String>> {
            fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        };
        match names(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            names => names.map_err(|error| io_failed(&self.0, &error)),
        }
    }

    fn open(&self, name: &str) -> Result<Arc<dyn File>> {
        let path = self.0.join(name);
        let open = || {
            make_directory(&self.0)?;
            let file = fs::File::options().create(true).truncate(false).read(true).write(true).open(&path)?;
            // An empty file may be from a process that died before it synced the name.
            if file.metadata()?.len() == 0 {
                sync_directory(&self.0)?;
            }
            Ok(file)
        };
        let file = open().map_err(|error: io::Error| io_failed(&path, &error))?;
        Ok(Arc::new(LogFile { path, file }))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let path = self.0.join(name);
        fs::remove_file(&path).and_then(|()| sync_directory(&self.0)).map_err(|error| io_failed(&path, &error))
    }
}

impl LogFile {
    fn checked<T>(&self, outcome: io::Result<T>) -> Result<T> {
        outcome.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::Corrupt(format!("{} is too short", self.path.display())),
            _ => io_failed(&self.path, &error),
        })
    }
}

impl File for LogFile {
    fn size(&self) -> Result<u64> {
        self.checked(self.file.metadata().map(|metadata| metadata.len()))
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<()> {
        self.checked(self.file.read_exact_at(bytes, offset))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.checked(self.file.write_all_at(bytes, offset))
    }

    fn truncate(&self, size: u64) -> Result<()> {
        self.checked(self.file.set_len(size))
    }

    fn sync(&self) -> Result<()> {
        self.checked(self.file.sync_data())
    }

    fn start_writeback(&self) {
        start_writeback(&self.file);
    }
}

/// Starts to write the file to the disk without waiting, so that the next sync of any file on that disk makes it durable.
pub fn start_writeback(file: &fs::File) {
    // SAFETY: the descriptor is open, and the call takes no pointers.
    let _comes_later_then = unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}
