//! Copies the schema, one entry of `pg_dump` at a time.

use super::dump::Entry;
use super::privileges;
use super::report::Report;
use crate::peer::Peer;
use crate::verb::Failure;

/// Runs within a transaction. The entries that Cairn refuses go into the report.
pub async fn restore(dump: &[Entry], target: &Peer, report: &mut Report) -> Result<(), Failure> {
    target.run("SET LOCAL check_function_bodies = off; SET LOCAL client_min_messages = error").await?;
    for entry in dump {
        if entry.has_privileges() {
            restore_privileges(entry, target, report).await?;
        } else {
            report.leave_out(&entry.subject, target.attempt(&entry.sql).await?);
        }
    }
    Ok(())
}

/// Each statement is tried alone, so that a refused GRANT does not undo a REVOKE or the grants of other roles.
async fn restore_privileges(entry: &Entry, target: &Peer, report: &mut Report) -> Result<(), Failure> {
    let mut refusals = Vec::new();
    for statement in privileges::statements(&entry.sql) {
        refusals.extend(target.attempt(statement).await?.map(|why| format!("{statement}: {why}")));
    }
    report.leave_out(&entry.subject, (!refusals.is_empty()).then(|| refusals.join("; ")));
    Ok(())
}
