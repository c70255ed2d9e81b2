//! Pauses the row TTL of tables that a restore or a branch brings back from the past. It would otherwise delete the rows
//! that have expired since.

use std::collections::BTreeMap;

use catalog::quote::quote_ident;
use catalog::{Catalog, Descriptor, Table};
use jobs::{Jobs, NewJob, ROW_TTL};
use sqlstate::SqlResult;
use txn::Transaction;
use types::Oid;

/// Creates the tables' jobs, paused, in the transaction that creates the tables. Returns a remark for the result.
pub async fn pause_row_ttl(txn: &Transaction, target: &Catalog, restored: &[Descriptor]) -> SqlResult<Option<String>> {
    let jobs = jobs_of(target, restored);
    if jobs.is_empty() {
        return Ok(None);
    }
    let ids = Jobs::create_paused_in(txn, &jobs).await?;
    let paused: Vec<String> = jobs.iter().zip(ids).map(|(job, id)| format!("{} (job {id})", job.description)).collect();
    Ok(Some(format!("the row TTL {} is paused until RESUME JOB", paused.join(" and "))))
}

fn jobs_of(target: &Catalog, restored: &[Descriptor]) -> Vec<NewJob> {
    let names: BTreeMap<Oid, &str> = target.descriptors().chain(restored).filter_map(named).collect();
    let name = |oid: Oid| names.get(&oid).copied().unwrap_or_default();
    let job = |table: &Table| {
        let (database, schema) = (name(table.database), quote_ident(name(table.schema)));
        NewJob {
            kind: ROW_TTL,
            description: format!("of {database}.{schema}.{}", quote_ident(&table.name)),
            user: name(table.owner).to_owned(),
            subject: Some(table.oid.0.into()),
            ..NewJob::default()
        }
    };
    let tables = restored.iter().filter_map(|descriptor| match descriptor {
        Descriptor::Relation(table) => Some(table),
        _ => None,
    });
    tables.filter(|table| table.option("ttl_column").is_some()).map(job).collect()
}

fn named(descriptor: &Descriptor) -> Option<(Oid, &str)> {
    match descriptor {
        Descriptor::Database(database) => Some((database.oid, database.name.as_str())),
        Descriptor::Schema(schema) => Some((schema.oid, schema.name.as_str())),
        Descriptor::Role(role) => Some((role.oid, role.name.as_str())),
        _ => None,
    }
}
