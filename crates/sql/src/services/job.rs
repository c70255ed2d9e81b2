//! What the statements and the runner of jobs share on a node.

use bytes::Bytes;

use super::Server;

/// The first byte of a backup task from another node.
pub(crate) const FORMAT: u8 = 30;

pub struct JobService;

impl Server {
    /// `task` is what follows [`FORMAT`].
    pub(crate) async fn run_backup_task(&self, _task: &[u8]) -> Bytes {
        Bytes::new()
    }
}
