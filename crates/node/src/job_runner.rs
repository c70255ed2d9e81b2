//! Connects the jobs of the SQL layer to the cluster.

use std::sync::Arc;

use backup::ExternalDir;
use placement::Placement;
use tokio::sync::watch;

pub struct JobRunner {
    pub sql: Arc<sql::session::Server>,
    pub placement: Placement,
    pub cluster: u64,
    pub external_dir: Option<ExternalDir>,
}

impl JobRunner {
    pub fn start(self, _stopping: watch::Receiver<bool>) {}
}
