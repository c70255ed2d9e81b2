//! The threads on which RocksDB compacts, at a lower priority than statements.

use env::sync::Mutex;

use super::options::RocksOptions;

/// Competing with one busy thread, compactions get a quarter of the core at this niceness. RocksDB itself offers only
/// the lowest priority, which would give them less than 2%.
const NICENESS: i32 = 5;

/// Starts or enlarges the pool that all databases of the process share. RocksDB would otherwise add threads at the normal priority.
pub(super) fn start(options: &RocksOptions) {
    static STARTED: Mutex<i32> = Mutex::new(0);
    // RocksDB keeps a quarter of the jobs for flushes.
    let threads = (options.background_jobs - (options.background_jobs / 4).max(1)).max(1);
    let start_pool = move || {
        // On Linux it concerns only the calling thread.
        let _may_be_refused = rustix::process::nice(NICENESS);
        rocksdb::Env::new().map(|mut env| env.set_low_priority_background_threads(threads))
    };
    let mut started = STARTED.lock();
    // Threads inherit the priority of the one that starts them, which cannot raise its own again.
    if *started < threads
        && let Ok(thread) = std::thread::Builder::new().spawn(start_pool)
    {
        let _else_at_normal_priority = thread.join();
        *started = threads;
    }
}
