//! No job of any workload fails because garbage collection has overtaken its reads (72000), however the clocks step. A job that
//! was paused because its node kept dying continues by itself.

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

/// The faults last long enough for a pause of four minutes, and the oracle's time may pass at half speed.
const AWAIT_RESUMPTION: &str = "
    DO $$ DECLARE
        paused text;
    BEGIN
        FOR attempt IN 1..600 LOOP
            paused = (SELECT min(description) FROM cairn.jobs
                      WHERE state = 'paused' AND error LIKE 'the node that ran the job has died %');
            EXIT WHEN paused IS NULL;
            PERFORM pg_sleep(1);
            COMMIT;
        END LOOP;
        ASSERT paused IS NULL, 'a job stays paused: ' || paused;
    END $$";

/// Returns false if the node could not list the jobs.
pub async fn until_jobs_resume(world: &World, gateways: &Gateways, node: usize) -> bool {
    run_once(world, PermittedErrors::new("jobs_resume", &[]), gateways, node, "cairn", AWAIT_RESUMPTION).await
        == Some(Ok(()))
}

/// Returns false if the node could not list the jobs.
pub async fn audit_jobs(world: &World, gateways: &Gateways, node: usize) -> bool {
    run_once(world, ERRORS, gateways, node, "cairn", AUDIT).await == Some(Ok(()))
}
