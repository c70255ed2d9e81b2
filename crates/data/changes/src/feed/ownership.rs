//! The feeds of roles, for REASSIGN OWNED and DROP ROLE. Both work in the transaction of the statement.

use catalog::Principal;
use jobs::{JobState, Jobs};
use prost::Message as _;
use sqlstate::{SqlError, SqlResult};
use txn::Transaction;
use types::Oid;

use super::definition::Feed;
use super::job::{JOB_KIND, show_owner};

/// The running and paused feeds of some roles, each with its job.
pub async fn owned_by(jobs: &Jobs, txn: &Transaction, roles: &[Oid]) -> SqlResult<Vec<(u64, Feed)>> {
    // A read of the jobs in `txn` would conflict with every renewal of a lease.
    let (mut active, _) = jobs.active().await?;
    active.retain(|job| job.kind == JOB_KIND && job.state() != JobState::Reverting);
    if active.is_empty() {
        return Ok(Vec::new());
    }
    let ids: Vec<u64> = active.iter().map(|job| job.id).collect();
    let (stored, mut feeds) = (Jobs::details_in(txn, &ids).await?, Vec::new());
    for (id, details) in ids.into_iter().zip(stored) {
        let feed = details.map(Feed::from_stored).transpose()?;
        feeds.extend(feed.filter(|feed| roles.contains(&Oid(feed.owner))).map(|feed| (id, feed)));
    }
    Ok(feeds)
}

/// Gives the feeds that `roles` have in the database of `to` to that role. Returns a warning for each that it may not run.
pub async fn reassign(jobs: &Jobs, txn: &Transaction, roles: &[Oid], to: &Principal<'_>) -> SqlResult<Vec<SqlError>> {
    let mut warnings = Vec::new();
    for (id, listed) in owned_by(jobs, txn, roles).await? {
        if listed.tables_in(to.catalog).iter().any(|table| table.database != to.database) {
            continue;
        }
        Jobs::replace_details_in(txn, id, |job, details| {
            let mut feed = Feed::from_stored(details)?;
            // Another transaction may have given it away since it was listed.
            if roles.contains(&Oid(feed.owner)) {
                feed.owner = to.role.0;
                show_owner(job, &feed, to.catalog);
                if let Err(error) = feed.check_privileges(to.catalog) {
                    let message = format!("change feed {id} cannot run under its new owner: {}", error.0.message);
                    let hint = format!("Grant the privilege, and run RESUME JOB {id}.");
                    warnings.push(SqlError::new(sqlstate::WARNING, message).with_hint(hint));
                }
            }
            Ok(feed.encode_to_vec().into())
        })
        .await?;
    }
    Ok(warnings)
}
