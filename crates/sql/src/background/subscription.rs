//! One job for each subscription, which runs its worker.

use std::sync::Arc;

use jobs::JobKind;
use tokio::sync::watch;

use crate::services::Server;
use crate::services::job::JobService;

/// Starts the task that gives each subscription a job, and returns the kind of those jobs.
pub fn start(_: &Arc<Server>, _: &JobService, _: watch::Receiver<bool>) -> Vec<(&'static str, Arc<dyn JobKind>)> {
    Vec::new()
}
