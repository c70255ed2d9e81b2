//! Background tasks that watch the disk.

use std::sync::Weak;
use std::time::Duration;

use crate::shared::Shared;

/// Stops the node if its disk hangs. Otherwise it would look alive to its peers, and its replicas would not be
/// replaced.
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
            let why = format!("the disk has not answered for {} s", silence.as_secs());
            return (shared.on_fatal)(storage::Error::Unusable(why));
        }
    }
}

/// Measures the free disk space every second. It ends at once for an engine without a disk.
pub async fn track_free_space(shared: Weak<Shared>) {
    loop {
        let Some(env) = shared.upgrade().map(|shared| shared.env.clone()) else { return };
        env.sleep(Duration::from_secs(1)).await;
        let Some(shared) = shared.upgrade() else { return };
        let engine = shared.engine.clone();
        let Some(disk_space) = env.blocking(move || engine.free_space()).await else { return };
        let free_mib = disk_space.free_bytes >> 20;
        match shared.disk_space.note(disk_space, env.knobs().disk_reserve.get()) {
            Some(true) => {
                tracing::warn!(free_mib, "the disk is nearly full: shedding leadership and accepting no replicas")
            }
            Some(false) => tracing::info!(free_mib, "the disk has enough free space again"),
            None => {}
        }
    }
}
