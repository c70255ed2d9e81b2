//! Snapshots for which the write buffer keeps the versions that they see.

use std::sync::Arc;

use crate::snapshot::Snapshot;
use crate::state::Core;

/// Keeps a snapshot usable while later commands overwrite the same keys. Without it the write buffer discards the
/// intermediate versions that only this snapshot sees.
pub struct RegisteredSnapshot {
    core: Arc<Core>,
    snapshot: Snapshot,
}

impl RegisteredSnapshot {
    pub(crate) fn new(core: Arc<Core>, snapshot: Snapshot) -> RegisteredSnapshot {
        core.state.lock().commands.register_snapshot(snapshot.command);
        RegisteredSnapshot { core, snapshot }
    }

    pub fn get(&self) -> Snapshot {
        self.snapshot
    }
}

impl Drop for RegisteredSnapshot {
    fn drop(&mut self) {
        self.core.state.lock().commands.release_snapshot(self.snapshot.command);
    }
}
