//! The directory of a store: its lock and its identity.
//!
//! ```text
//!   DIR/LOCK     held while a process uses the store
//!   DIR/STORE    format, cluster and node, as text, with a checksum
//!   DIR/KEYS     the data keys of an encrypted store
//!   DIR/data/    RocksDB's files, and in log/ the segments of the raft logs
//!   DIR/columns/ the files of the column cache, which may be deleted at any time
//! ```
//!
//! A directory belongs to one node id. An empty one becomes a new node. A non-empty one without `STORE` is not ours,
//! and is left alone. So the identity is written before any data, and a cluster member without data does not start.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::poison::io_failed;
use crate::encryption::{Keyring, StoreKeys};
use crate::{CacheFiles, DiskUsage, Error, FreeSpace, Result};

const TITLE: &str = "cairn store";

/// The format of everything below the directory. A new one is added when an older build could not read the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The raft logs are a column family of RocksDB. `upgrade` converts such a store when it is opened.
    LogInRocksDb = 1,
    SegmentedLog = 2,
    /// Format 2 on its way to format 4. Some files and log records are not encrypted yet.
    Encrypting = 3,
    Encrypted = 4,
}

const FORMATS: [Format; 4] = [Format::LogInRocksDb, Format::SegmentedLog, Format::Encrypting, Format::Encrypted];

/// The owner of a directory. The cluster and the node are unknown until it has joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// A random value, chosen by the process that found the directory empty.
    pub token: u64,
    pub member: Option<Member>,
}

/// A node's identity within its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub cluster: u64,
    pub node: u64,
}

/// A directory that this process has locked.
#[derive(Debug)]
pub struct StoreDirectory {
    path: PathBuf,
    identity: Option<Identity>,
    format: Format,
    keyring: Option<Arc<Keyring>>,
    _lock: DirectoryLock,
}

/// A locked file. Closing it would not end the lock while a child process, between its fork and its exec, shares the file.
#[derive(Debug)]
struct DirectoryLock(File);

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        let _else_at_the_close = self.0.unlock();
    }
}

impl StoreDirectory {
    /// Creates the directory if it does not exist, and locks it for this process.
    pub fn open(path: &Path) -> Result<StoreDirectory> {
        let failed = |error: io::Error| unusable(path, &format!("cannot be used as a data directory: {error}"));
        make_directory(path).map_err(failed)?;
        let is_ours = path.join("STORE").exists() || path.join("LOCK").exists();
        if !is_ours && !is_empty(path).map_err(failed)? {
            return Err(unusable(path, "is not empty and not a data directory of Cairn"));
        }
        let lock = File::options().create(true).truncate(false).write(true).open(path.join("LOCK")).map_err(failed)?;
        let lock = match lock.try_lock() {
            Ok(()) => DirectoryLock(lock),
            Err(TryLockError::WouldBlock) => return Err(unusable(path, "is in use by another process")),
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        };
        let (identity, format) = match fs::read_to_string(path.join("STORE")) {
            Ok(text) => decode(path, &text).map(|(identity, format)| (Some(identity), format))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => (None, Format::SegmentedLog),
            Err(error) => return Err(failed(error)),
        };
        if identity.is_none() && path.join("data").exists() {
            return Err(unusable(path, "holds data, but its STORE file is missing"));
        }
        keep_private(path, identity.is_none()).map_err(failed)?;
        Ok(StoreDirectory { path: path.to_owned(), identity, format, keyring: None, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn identity(&self) -> Option<Identity> {
        self.identity
    }

    /// Durably writes the identity. The token, cluster and node can each be set only once.
    pub fn set_identity(&mut self, identity: Identity) -> Result<()> {
        if let Some(old) = self.identity {
            let keeps = old.token == identity.token && (old.member.is_none() || old.member == identity.member);
            if !keeps {
                return Err(unusable(&self.path, "belongs to another node"));
            }
        }
        self.write_store_file(identity, self.format)
    }

    /// Supplies the keys of a store that has an identity, before it is opened. An unencrypted store is encrypted from now
    /// on, and one that has an earlier key of `keys` gets the current one. A wrong key changes nothing.
    pub fn unlock(&mut self, keys: &StoreKeys) -> Result<()> {
        let data_keys = match self.format {
            Format::LogInRocksDb => {
                return Err(unusable(&self.path, "has format 1 and cannot be encrypted yet: start once without a key"));
            }
            Format::SegmentedLog => Vec::new(),
            Format::Encrypting | Format::Encrypted => match fs::read(self.path.join("KEYS")) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_failed(&self.path, &error)),
                file => keys.unwrap_keys(&self.path, &file.unwrap_or_default())?,
            },
        };
        let keyring = Keyring::new(data_keys);
        keyring.add_key(|data_keys| self.replace_file("KEYS", &keys.wrap(data_keys)))?;
        if !self.is_encrypted() {
            self.set_format(Format::Encrypting)?;
        }
        self.keyring = Some(Arc::new(keyring));
        Ok(())
    }

    /// Durably switches an unlocked store to the current key of `keys`, and to a new data key.
    pub fn rotate_key(&mut self, keys: &StoreKeys) -> Result<()> {
        let keyring = self.keyring().ok_or_else(|| unusable(&self.path, "is not encrypted"))?;
        keyring.add_key(|data_keys| self.replace_file("KEYS", &keys.wrap(data_keys)))
    }

    pub fn is_encrypted(&self) -> bool {
        matches!(self.format, Format::Encrypting | Format::Encrypted)
    }

    pub(super) fn keyring(&self) -> Option<Arc<Keyring>> {
        self.keyring.clone()
    }

    pub(super) fn format(&self) -> Format {
        self.format
    }

    /// Durably and atomically changes the format of a store that has an identity.
    pub(super) fn set_format(&mut self, format: Format) -> Result<()> {
        self.write_store_file(self.identity.expect("a store with data has an identity"), format)
    }

    fn write_store_file(&mut self, identity: Identity, format: Format) -> Result<()> {
        self.replace_file("STORE", encode(identity, format).as_bytes())?;
        (self.identity, self.format) = (Some(identity), format);
        Ok(())
    }

    /// Replaces a file atomically and durably.
    fn replace_file(&self, name: &str, contents: &[u8]) -> Result<()> {
        let failed = |error: io::Error| io_failed(&self.path, &error);
        let (temporary, target) = (self.path.join(format!("{name}.new")), self.path.join(name));
        let mut file = File::create(&temporary).map_err(failed)?;
        file.write_all(contents).map_err(failed)?;
        file.sync_all().map_err(failed)?;
        fs::rename(&temporary, &target).map_err(failed)?;
        sync_directory(&self.path).map_err(failed)
    }

    pub fn disk_usage(&self) -> Option<DiskUsage> {
        Some(DiskUsage { used_bytes: bytes_below(&self.path), free_bytes: self.free_space()?.free_bytes })
    }

    pub fn free_space(&self) -> Option<FreeSpace> {
        free_space(&self.path)
    }

    pub(super) fn data(&self) -> PathBuf {
        self.path.join("data")
    }

    pub(super) fn log(&self) -> PathBuf {
        self.data().join("log")
    }

    pub(super) fn cache_files(&self) -> CacheFiles {
        CacheFiles::in_directory(self.path.join("columns"), self.keyring())
    }

    pub(super) fn has_data(&self) -> bool {
        self.data().join("CURRENT").exists()
    }

    /// Fails if a member has lost its data. Under the same id it could break its promises, for example by voting twice
    /// in a term.
    pub(super) fn check_data(&self) -> Result<()> {
        let is_member = self.identity.is_some_and(|identity| identity.member.is_some());
        if is_member && !self.has_data() {
            let why =
                "belongs to a node whose data are gone: give an empty directory to start another node in its place";
            return Err(unusable(&self.path, why));
        }
        Ok(())
    }
}

/// Closes a new store's directory to other accounts, because it will hold all rows and secrets. The mode of an existing
/// store is the operator's choice, and causes at most a warning.
fn keep_private(path: &Path, is_new: bool) -> io::Result<()> {
    const GROUP: u32 = 0o070;
    const OTHERS: u32 = 0o007;
    let mode = fs::metadata(path)?.permissions().mode() & 0o7777;
    // This fails on a volume that belongs to another account, which is usable nevertheless.
    let is_closed = is_new && fs::set_permissions(path, fs::Permissions::from_mode(mode & !(GROUP | OTHERS))).is_ok();
    if !is_closed && mode & OTHERS != 0 {
        tracing::warn!("the data directory {} is open to other accounts: change its mode to 0700", path.display());
    }
    Ok(())
}

/// Creates a directory and its missing parents. Their names are durable when it returns.
pub(super) fn make_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let above = path.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    make_directory(above)?;
    if let Err(error) = fs::create_dir(path)
        && !path.is_dir()
    {
        return Err(error);
    }
    sync_directory(above)
}

/// Makes the names that were created or changed in a directory durable.
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn unusable(path: &Path, why: &str) -> Error {
    Error::Unusable(format!("{} {why}", path.display()))
}

fn is_empty(path: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(path)? {
        if entry?.file_name() != "lost+found" {
            return Ok(false);
        }
    }
    Ok(true)
}

fn encode(identity: Identity, format: Format) -> String {
    let mut text = format!("{TITLE}\nformat {}\ntoken {:016x}\n", format as u32, identity.token);
    if let Some(Member { cluster, node }) = identity.member {
        text += &format!("cluster {cluster:016x}\nnode {node}\n");
    }
    let sum = crc32fast::hash(text.as_bytes());
    text + &format!("checksum {sum:08x}\n")
}

fn decode(path: &Path, text: &str) -> Result<(Identity, Format)> {
    let damaged = || Error::Corrupt(format!("{}: the STORE file is damaged", path.display()));
    let (body, sum) = text.split_once("checksum ").ok_or_else(damaged)?;
    let mut lines = body.lines();
    if lines.next() != Some(TITLE) {
        return Err(unusable(path, "is not a data directory of Cairn"));
    }
    // The format is read before the checksum, because a newer format may use another one.
    let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(' ');
    let format: u32 = field("format").and_then(|format| format.parse().ok()).ok_or_else(damaged)?;
    let Some(format) = FORMATS.into_iter().find(|known| *known as u32 == format) else {
        return Err(unusable(path, &format!("has format {format}, and this build of Cairn reads formats 1 to 4")));
    };
    if u32::from_str_radix(sum.trim_end(), 16) != Ok(crc32fast::hash(body.as_bytes())) {
        return Err(damaged());
    }
    let token = field("token").and_then(|token| u64::from_str_radix(token, 16).ok()).ok_or_else(damaged)?;
    let cluster = field("cluster").and_then(|cluster| u64::from_str_radix(cluster, 16).ok());
    let node = field("node").and_then(|node| node.parse().ok());
    let member = cluster.zip(node).map(|(cluster, node)| Member { cluster, node });
    Ok((Identity { token, member }, format))
}

/// The total size of the files below a directory. Files that vanish meanwhile count as zero.
fn bytes_below(path: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(path) else { return 0 };
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.filter_map(io::Result::ok).map(bytes).sum()
}

fn free_space(path: &Path) -> Option<FreeSpace> {
    let stat = rustix::fs::statvfs(path).ok()?;
    Some(FreeSpace { free_bytes: stat.f_bavail * stat.f_frsize, total_bytes: stat.f_blocks * stat.f_frsize })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMED: Identity = Identity { token: 7, member: Some(Member { cluster: 0xfeed, node: 3 }) };

    #[test]
    fn an_identity_is_written_once() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = StoreDirectory::open(dir.path()).unwrap();
        assert_eq!(store.identity(), None);
        store.set_identity(Identity { token: 7, member: None }).unwrap();
        store.set_identity(NAMED).unwrap();
        drop(store);
        let mut store = StoreDirectory::open(dir.path()).unwrap();
        assert_eq!(store.identity(), Some(NAMED));
        for other in [
            Identity { token: 8, ..NAMED },
            Identity { member: None, ..NAMED },
            Identity { member: Some(Member { cluster: 0xfeed, node: 4 }), ..NAMED },
        ] {
            assert!(matches!(store.set_identity(other), Err(Error::Unusable(_))), "{other:?}");
        }
    }

    #[test]
    fn a_new_store_is_private() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        for path in [dir.path().to_owned(), dir.path().join("missing/store")] {
            let _store = StoreDirectory::open(&path).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        }
    }

    #[test]
    fn a_directory_has_one_user() {
        let dir = tempfile::tempdir().unwrap();
        let store = StoreDirectory::open(dir.path()).unwrap();
        let second = StoreDirectory::open(dir.path()).unwrap_err();
        assert!(second.to_string().contains("in use"), "{second}");
        let StoreDirectory { _lock: DirectoryLock(file), .. } = &store;
        let _as_in_a_forked_child = file.try_clone().unwrap();
        drop(store);
        StoreDirectory::open(dir.path()).unwrap();
    }

    #[test]
    fn foreign_directories_are_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("letter.txt"), "dear").unwrap();
        let error = StoreDirectory::open(dir.path()).unwrap_err();
        assert!(error.to_string().contains("not empty"), "{error}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "nothing was added");

        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("STORE"), "cairn store\nformat 9\nchecksum 0\n").unwrap();
        let error = StoreDirectory::open(dir.path()).unwrap_err();
        assert!(error.to_string().contains("format 9"), "{error}");
    }

    #[test]
    fn each_flipped_bit_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        StoreDirectory::open(dir.path()).unwrap().set_identity(NAMED).unwrap();
        let file = dir.path().join("STORE");
        let good = fs::read(&file).unwrap();
        for bit in 0..(good.len() - 1) * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            if bad.eq_ignore_ascii_case(&good) && bit / 8 > good.len() - 10 {
                continue; // a digit of the checksum in upper case is the same checksum
            }
            fs::write(&file, bad).unwrap();
            assert!(StoreDirectory::open(dir.path()).is_err(), "bit {bit}");
        }
    }
}
