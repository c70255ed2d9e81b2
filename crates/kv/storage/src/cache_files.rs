//! Files whose loss costs only time. They are never synced, and any of them may be deleted or damaged at any time.
//!
//! A file is a sequence of parts. The caller keeps the [`Extent`] of each, with its checksum, so a read returns the bytes that
//! were written or fails. The files of an encrypted store are encrypted like RocksDB's.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::sync::Mutex;

use crate::FileCipher;
use crate::encryption::{HEADER_LEN, Keyring};

/// The files by their ids. Clones share them.
#[derive(Clone)]
pub struct CacheFiles {
    medium: Medium,
    keyring: Option<Arc<Keyring>>,
}

#[derive(Clone)]
enum Medium {
    Directory(PathBuf),
    Memory(Arc<Mutex<BTreeMap<u64, Arc<[u8]>>>>),
}

/// One part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub offset: u32,
    pub len: u32,
    pub checksum: u32,
}

/// A file that is open for reading.
pub struct CacheFile {
    contents: Contents,
    cipher: Option<FileCipher>,
}

enum Contents {
    File(File),
    Memory(Arc<[u8]>),
}

/// Files in memory.
impl Default for CacheFiles {
    fn default() -> CacheFiles {
        CacheFiles { medium: Medium::Memory(Arc::default()), keyring: None }
    }
}

impl CacheFiles {
    /// The directory is created with its first file.
    pub(crate) fn in_directory(path: PathBuf, keyring: Option<Arc<Keyring>>) -> CacheFiles {
        CacheFiles { medium: Medium::Directory(path), keyring }
    }

    pub fn list(&self) -> Vec<u64> {
        let id_of = |entry: fs::DirEntry| u64::from_str_radix(entry.file_name().to_str()?, 16).ok();
        match &self.medium {
            Medium::Directory(path) => fs::read_dir(path).into_iter().flatten().flatten().filter_map(id_of).collect(),
            Medium::Memory(files) => files.lock().keys().copied().collect(),
        }
    }

    /// Writes a new file, and returns the extent of each part. The parts must have less than 4 GiB together.
    pub fn write(&self, id: u64, parts: &[Vec<u8>]) -> io::Result<Vec<Extent>> {
        let (header, cipher) = self.keyring.as_ref().map(|keyring| keyring.new_file()).unzip();
        let mut bytes = Vec::with_capacity(HEADER_LEN + parts.iter().map(Vec::len).sum::<usize>());
        bytes.extend(header.iter().flatten());
        let mut extents = Vec::with_capacity(parts.len());
        for part in parts {
            let narrow = |number: usize| u32::try_from(number).map_err(io::Error::other);
            let (offset, len) = (narrow(bytes.len())?, narrow(part.len())?);
            extents.push(Extent { offset, len, checksum: crc32fast::hash(part) });
            bytes.extend_from_slice(part);
        }
        if let Some(cipher) = cipher {
            cipher.apply(HEADER_LEN as u64, &mut bytes[HEADER_LEN..]);
        }
        match &self.medium {
            Medium::Directory(path) => write_file(path, id, &bytes).inspect_err(|_| self.remove(id))?,
            Medium::Memory(files) => drop(files.lock().insert(id, bytes.into())),
        }
        Ok(extents)
    }

    pub fn open(&self, id: u64) -> io::Result<CacheFile> {
        let contents = match &self.medium {
            Medium::Directory(path) => Contents::File(File::open(path_of(path, id))?),
            Medium::Memory(files) => Contents::Memory(files.lock().get(&id).ok_or(io::ErrorKind::NotFound)?.clone()),
        };
        let cipher = match &self.keyring {
            Some(keyring) => Some(keyring.open_file(&contents.read(0, HEADER_LEN)?).ok_or_else(damaged)?),
            None => None,
        };
        Ok(CacheFile { contents, cipher })
    }

    pub fn remove(&self, id: u64) {
        match &self.medium {
            // A file that remains is removed at the next start.
            Medium::Directory(path) => drop(fs::remove_file(path_of(path, id))),
            Medium::Memory(files) => drop(files.lock().remove(&id)),
        }
    }
}

impl CacheFile {
    pub fn read(&self, extent: Extent) -> io::Result<Vec<u8>> {
        let mut bytes = self.contents.read(extent.offset as usize, extent.len as usize)?;
        if let Some(cipher) = &self.cipher {
            cipher.apply(extent.offset.into(), &mut bytes);
        }
        if crc32fast::hash(&bytes) == extent.checksum { Ok(bytes) } else { Err(damaged()) }
    }
}

impl Contents {
    fn read(&self, offset: usize, len: usize) -> io::Result<Vec<u8>> {
        match self {
            Contents::File(file) => {
                let mut bytes = vec![0; len];
                file.read_exact_at(&mut bytes, offset as u64).map(|()| bytes)
            }
            Contents::Memory(bytes) => Ok(bytes.get(offset..offset + len).ok_or_else(damaged)?.to_vec()),
        }
    }
}

fn path_of(directory: &Path, id: u64) -> PathBuf {
    directory.join(format!("{id:016x}"))
}

fn write_file(directory: &Path, id: u64, bytes: &[u8]) -> io::Result<()> {
    let write = || fs::write(path_of(directory, id), bytes);
    match write() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::create_dir_all(directory).and_then(|()| write()),
        outcome => outcome,
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is damaged")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_returns_what_was_written_or_fails() {
        let keyring = Arc::new(Keyring::default());
        keyring.add_key(|_| Ok(())).unwrap();
        for keyring in [None, Some(keyring)] {
            let (folder, is_encrypted) = (tempfile::tempdir().unwrap(), keyring.is_some());
            let directory = folder.path().join("columns");
            let (files, parts) =
                (CacheFiles::in_directory(directory.clone(), keyring), [b"salary".to_vec(), vec![7; 9]]);
            let extents = files.write(42, &parts).unwrap();
            let read = || extents.iter().map(|extent| files.open(42)?.read(*extent)).collect::<io::Result<Vec<_>>>();
            assert_eq!((read().unwrap(), files.list()), (parts.to_vec(), vec![42]));

            let (path, stored) = (path_of(&directory, 42), fs::read(path_of(&directory, 42)).unwrap());
            assert_eq!(stored.windows(6).any(|bytes| bytes == b"salary"), !is_encrypted);
            for at in 0..stored.len() {
                let mut flipped = stored.clone();
                flipped[at] ^= 1;
                for damaged in [&flipped[..], &stored[..at]] {
                    fs::write(&path, damaged).unwrap();
                    assert!(read().is_err(), "{at}");
                }
            }
            files.remove(42);
            assert!(read().is_err() && files.list().is_empty());
        }
    }
}
