//! Background tasks that watch the disk.
//!
//! With the default reserve, a disk counts as nearly full below 768 MiB of free space, and until 896 MiB are free
//! again. Below 640 MiB the replicas stop accepting log entries. The size of the memtables is added to each threshold,
//! and a store below 512 MiB or a disk below 4 GiB has lower ones.

use std::sync::Weak;
use std::time::Duration;

use storage::{Engine, Family};

use crate::shared::Shared;

/// Stops the node if a write hangs. Otherwise it would look alive to its peers, and its replicas would not be
/// replaced. A writer that waits for a core looks the same from here as one that waits for the disk.
pub async fn detect_stalls(shared: Weak<Shared>) {
    let (mut last, mut silence) = (None, Duration::ZERO);
    loop {
        let Some(env) = shared.upgrade().map(|shared| shared.env.clone()) else { return };
        // The time is counted in sleeps instead of being measured, because the whole process may have been paused.
        let pause = Duration::from_secs(1);
        env.sleep(pause).await;
        let Some(shared) = shared.upgrade() else { return };
        let Some(moved_at) = *shared.moved_at.lock() else { return };
        silence = if last == Some(moved_at) { silence + pause } else { Duration::ZERO };
        last = Some(moved_at);
        if silence >= env.knobs().disk_stall_timeout {
            let seconds = silence.as_secs();
            let why = format!("the disk has not answered for {seconds} s, or the node gets too little processor time");
            return (shared.on_fatal)(storage::Error::Unusable(why));
        }
    }
}

/// Measures the free disk space every second, or more often if a load could use it up sooner. It ends at once for an engine
/// without a disk.
pub async fn track_free_space(shared: Weak<Shared>) {
    let (mut pause, mut empty_memtables) = (Duration::from_secs(1), u64::MAX);
    loop {
        let Some(env) = shared.upgrade().map(|shared| shared.env.clone()) else { return };
        env.sleep(pause).await;
        let Some(shared) = shared.upgrade() else { return };
        let (engine, columns) = (shared.engine.clone(), shared.reader.columns.clone());
        let reserve = env.knobs().disk_reserve.get();
        let measure = move || {
            let disk_space = engine.free_space()?;
            let _the_log_loop_notices_a_failed_engine = columns.fit_disk(Some(disk_space));
            Some((disk_space, memtable_and_file_bytes(&*engine)))
        };
        let Some((disk_space, (memtables, files))) = env.blocking(measure).await else { return };
        // Even empty memtables take megabytes, for their Bloom filters.
        empty_memtables = empty_memtables.min(memtables);
        // The engine writes before it deletes. A flush copies the memtables. A compaction may copy all files of a small
        // store, and is assumed to copy at most twice the configured reserve.
        let working_bytes = memtables - empty_memtables + files.min(reserve.saturating_mul(2));
        pause = Duration::from_millis(if disk_space.free_bytes < working_bytes + reserve { 100 } else { 1000 });
        let free_mib = disk_space.free_bytes >> 20;
        match shared.disk_space.note(disk_space, reserve, working_bytes) {
            Some(true) => {
                tracing::warn!(free_mib, "the disk is nearly full: shedding leadership and accepting no replicas")
            }
            Some(false) => tracing::info!(free_mib, "the disk has enough free space again"),
            None => {}
        }
    }
}

fn memtable_and_file_bytes(engine: &dyn Engine) -> (u64, u64) {
    let total = |name: &str| Family::ALL.into_iter().filter_map(|family| engine.property(family, name)).sum::<u64>();
    (total("rocksdb.cur-size-all-mem-tables"), total("rocksdb.live-sst-files-size"))
}
