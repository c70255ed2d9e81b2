//! No job of any workload fails because garbage collection has overtaken its reads (72000).

use super::errors::PermittedErrors;
use super::sql_client::run_once;
use crate::{Gateways, World};

const ERRORS: PermittedErrors = PermittedErrors::new("jobs_keep_their_history", &[]);

const AUDIT: &str = "
    DO $$ DECLARE
        failure text = (SELECT min(description || ': ' || error) FROM cairn.jobs
                        WHERE state = 'failed' AND error LIKE '%snapshot too old%');
    BEGIN
        ASSERT failure IS NULL, failure;
    END $$";

/// Returns false if the node could not list the jobs.
pub async fn audit_jobs(world: &World, gateways: &Gateways, node: usize) -> bool {
    run_once(world, ERRORS, gateways, node, "cairn", AUDIT).await == Some(Ok(()))
}
