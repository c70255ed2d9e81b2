//! A node's copy of the cluster settings, from which sessions take their defaults.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::sync::Mutex;
use keyspace::Timestamp;
use settings::{ClusterValues, Settings};

/// A node's copy.
#[derive(Default)]
pub struct ClusterSettings {
    /// That of `current`, which every statement compares with its session's.
    pub(super) generation: AtomicU64,
    /// With the timestamp at which they were read.
    pub(super) current: Mutex<(Timestamp, Arc<ClusterValues>)>,
}

impl ClusterSettings {
    pub(super) fn values(&self) -> Arc<ClusterValues> {
        self.current.lock().1.clone()
    }

    /// Brings a session's defaults up to date, unless it does not follow the cluster.
    pub fn update(&self, settings: &mut Settings) {
        let own = settings.cluster_generation();
        if own != 0 && own != self.generation.load(Ordering::Relaxed) {
            settings.set_cluster(self.values());
        }
    }
}
