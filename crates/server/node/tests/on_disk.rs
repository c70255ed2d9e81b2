//! Runs tests whose nodes have a store on disk.

use std::path::Path;
use std::time::Duration;

/// Runs `test` with an empty directory, and waits until the stores in it are closed. A node's own thread may be the one to close
/// its store, and RocksDB aborts if that coincides with the exit of the process.
pub fn run(test: impl AsyncFnOnce(&Path)) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().canonicalize().unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(test(&path));
    drop(runtime);
    let are_closed = (0..3000).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        let mut files = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        !files.any(|file| file.path().read_link().is_ok_and(|target| target.starts_with(&path)))
    });
    assert!(are_closed, "a stopped node closes its store");
}
