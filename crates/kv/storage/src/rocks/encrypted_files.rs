//! Prepares the files of an encrypted store before RocksDB opens them.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use super::directory::sync_directory;
use crate::encryption::{HEADER_LEN, Keyring};

/// The copy that is being written. RocksDB ignores the name.
const COPY: &str = "encrypting.tmp";
const CHUNK_BYTES: usize = 1 << 20;
const FILES_PER_REPORT: usize = 100;

/// Replaces each unencrypted file in `data` with an encrypted copy. It can be repeated after a crash, because each
/// replacement is atomic, and plaintext is never mistaken for a header.
pub(super) fn encrypt_all(data: &Path, keyring: &Keyring) -> io::Result<()> {
    let (files, copy) = (files_in(data)?, data.join(COPY));
    for (done, (path, _)) in files.iter().enumerate() {
        if done.is_multiple_of(FILES_PER_REPORT) {
            tracing::info!(done, files = files.len(), "encrypting the store");
        }
        if *path != copy && !has_header(path, keyring)? {
            encrypt(path, &copy, keyring)?;
            fs::rename(&copy, path)?;
        }
    }
    sync_directory(data)
}

/// Empties the files that have only a torn header. RocksDB never syncs its unused write-ahead log, but reads it at a start.
pub(super) fn clear_torn_headers(data: &Path, keyring: &Keyring) -> io::Result<()> {
    for (path, len) in files_in(data)? {
        let is_wal = path.extension().is_some_and(|extension| extension == "log");
        if is_wal && len <= HEADER_LEN as u64 && !has_header(&path, keyring)? {
            File::create(&path)?.sync_all()?;
        }
    }
    Ok(())
}

/// The files that are not empty, with their lengths.
fn files_in(data: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(data)? {
        let path = entry?.path();
        let metadata = fs::metadata(&path)?;
        if metadata.is_file() && metadata.len() > 0 {
            files.push((path, metadata.len()));
        }
    }
    Ok(files)
}

fn has_header(path: &Path, keyring: &Keyring) -> io::Result<bool> {
    let mut header = Vec::new();
    File::open(path)?.take(HEADER_LEN as u64).read_to_end(&mut header)?;
    Ok(keyring.open_file(&header).is_some())
}

fn encrypt(from: &Path, to: &Path, keyring: &Keyring) -> io::Result<()> {
    let (mut source, mut target) = (File::open(from)?, File::create(to)?);
    let (header, cipher) = keyring.new_file();
    target.write_all(&header)?;
    // RocksDB's offsets include the header.
    let (mut offset, mut chunk) = (HEADER_LEN as u64, vec![0; CHUNK_BYTES]);
    loop {
        let len = source.read(&mut chunk)?;
        if len == 0 {
            return target.sync_all();
        }
        cipher.apply(offset, &mut chunk[..len]);
        target.write_all(&chunk[..len])?;
        offset += len as u64;
    }
}
