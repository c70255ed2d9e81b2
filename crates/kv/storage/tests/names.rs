//! A new data directory under a power failure. A synced file may lack its name, which is durable only once its
//! directory is synced.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::c_int;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use storage::{Error, Identity, Member, RocksEngine, RocksOptions, StoreDirectory};

/// The names that each directory had when it was synced last.
static DURABLE: Mutex<BTreeMap<PathBuf, BTreeSet<String>>> = Mutex::new(BTreeMap::new());

fn names(directory: &Path) -> Option<BTreeSet<String>> {
    let entries = fs::read_dir(directory).ok()?;
    Some(entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect())
}

/// Replaces the C library's function in this test binary. Rust's `sync_all` calls it.
#[unsafe(no_mangle)]
pub extern "C" fn fsync(file: c_int) -> c_int {
    let path = fs::read_link(format!("/proc/self/fd/{file}")).unwrap_or_default();
    if let Some(names) = names(&path) {
        DURABLE.lock().unwrap().insert(path, names);
    }
    // SAFETY: the system call that the C library's function makes, with the same argument.
    unsafe { libc::syscall(libc::SYS_fsync, file) as c_int }
}

fn is_durable(path: &Path) -> bool {
    let (directory, name) = (path.parent().unwrap(), path.file_name().unwrap().to_str().unwrap());
    DURABLE.lock().unwrap().get(directory).is_some_and(|names| names.contains(name))
}

const NAMED: Identity = Identity { token: 7, member: Some(Member { cluster: 8, node: 1 }) };

/// A cluster member has made promises, so all directory entries that lead to its data must survive a power failure.
#[test]
fn the_directory_entries_of_a_store_are_durable() {
    let folder = tempfile::tempdir().unwrap();
    let above = folder.path().canonicalize().unwrap();
    let path = above.join("cluster/node1");
    let mut directory = StoreDirectory::open(&path).unwrap();
    directory.set_identity(Identity { token: 7, member: None }).unwrap();
    assert!(is_durable(&path.join("STORE")), "its name comes before its data");
    let engine = RocksEngine::open(directory, &RocksOptions::default()).unwrap();
    engine.with_directory(|directory| directory.set_identity(NAMED)).unwrap();
    let log = path.join("data/log");
    assert!(is_durable(&log.join("0000000001.log")));
    for made in
        [above.join("cluster"), path.clone(), path.join("STORE"), path.join("data"), log.clone(), log.join("SYNCED")]
    {
        assert!(is_durable(&made), "{}", made.display());
    }
}

/// Its replicas could vote twice in a term, and would lack the entries that they have acknowledged.
#[test]
fn a_node_without_its_data_does_not_start_as_itself() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        StoreDirectory::open(folder.path()).and_then(|directory| RocksEngine::open(directory, &RocksOptions::default()))
    };
    StoreDirectory::open(folder.path()).unwrap().set_identity(Identity { token: 7, member: None }).unwrap();
    let engine = open().unwrap();
    engine.with_directory(|directory| directory.set_identity(NAMED)).unwrap();
    drop(engine);
    drop(open().unwrap());
    fs::remove_dir_all(folder.path().join("data")).unwrap();
    let Err(error) = open() else { panic!("it started from nothing, under the name that it had") };
    assert!(matches!(&error, Error::Unusable(why) if why.contains("data are gone")), "{error}");
}
