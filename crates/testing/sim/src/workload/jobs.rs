//! No job of any workload fails because garbage collection has overtaken its reads (72000).

use super::sql_client::SqlClient;
use crate::{Gateways, World};

const AUDIT: &str = "
    DO $$ DECLARE
        failure text = (SELECT min(description || ': ' || error) FROM cairn.jobs
                        WHERE state = 'failed' AND error LIKE '%snapshot too old%');
    BEGIN
        ASSERT failure IS NULL, failure;
    END $$";

/// Returns false if the node could not list the jobs.
pub async fn audit_jobs(world: &World, gateways: &Gateways, node: usize) -> bool {
    let Some((gateway, server)) = gateways.get_sql(node) else { return false };
    let audit = async move {
        let mut client = SqlClient::connect(&server).await?;
        let result = client.run(AUDIT).await;
        client.session.close().await;
        result
    };
    match gateway.run(audit).await {
        Some(Ok(())) => true,
        Some(Err(error)) if ["P0004", "72000"].iter().any(|state| error.state() == *state) => {
            world.violation("jobs_keep_their_history", error.to_string());
            true
        }
        Some(Err(_)) | None => false,
    }
}
