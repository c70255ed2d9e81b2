//! Replaces all rows of a tenant by those of another snapshot, or by none, in one transaction.
//!
//! Triggers and the actions of foreign keys are off, because a cascade would change other tenants. This module checks the foreign
//! keys instead, and locks as they do. So it can run at READ COMMITTED, where the writes of other tenants cause no conflict.

use futures::{SinkExt, TryStreamExt};

use super::rows::{ForeignKey, Member, TenantRows};
use crate::peer::Peer;
use crate::verb::Failure;

const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL session_replication_role = replica";

/// Returns the counts of the removed and the restored rows.
pub async fn run(peer: &Peer, id: &str, source: Option<&Peer>) -> Result<(u64, u64), Failure> {
    peer.run(BEGIN).await?;
    let rows = TenantRows::find(peer, id).await?;
    match source {
        Some(source) => rows.prepare_source(source).await?,
        None => rows.require_tenant(peer).await?,
    }
    // Once the parents are locked, no row can become their child.
    let mut removed = 0;
    for Member { table, condition, .. } in &rows.members {
        let lock = format!("SELECT count(*) FROM (SELECT FROM {table} WHERE {condition} FOR UPDATE) locked");
        removed += peer.value(&lock).await?.parse::<u64>()?;
    }
    let mut needed = keep_outside_references(peer, &rows).await?;
    for Member { table, condition, .. } in rows.members.iter().rev() {
        peer.run(&format!("DELETE FROM {table} WHERE {condition}")).await?;
        if peer.value(&format!("SELECT EXISTS (SELECT FROM {table} WHERE {condition})")).await? == "t" {
            return Err(Failure(format!("nothing was changed, because a trigger has kept a row of {table}")));
        }
    }
    let mut restored = 0;
    if let Some(source) = source {
        for member in &rows.members {
            restored += copy(source, peer, member).await?;
        }
        needed.extend(rows.foreign_keys.iter().filter(|key| key.is_validated).filter_map(|key| {
            let (Member { table, condition, .. }, columns) = (rows.member(&key.child)?, &key.columns);
            Some((key, format!("SELECT {columns} FROM {table} WHERE {condition} AND ({columns}) IS NOT NULL")))
        }));
    }
    for (key, values) in needed {
        require_parents(peer, key, &values).await?;
    }
    peer.run("COMMIT").await.map(|()| (removed, restored))
}

/// Stores the values by which rows of other tenants, or of none, reference the tenant's rows. Returns a query for each such key.
async fn keep_outside_references<'r>(
    peer: &Peer,
    rows: &'r TenantRows,
) -> Result<Vec<(&'r ForeignKey, String)>, Failure> {
    let mut kept = Vec::new();
    for key in &rows.foreign_keys {
        let Some(references) = rows.references_tenant(key) else { continue };
        let is_own = rows.member(&key.child).map_or("false", |member| &member.condition);
        let values = format!("SELECT {} FROM {} WHERE {references} AND ({is_own}) IS NOT TRUE", key.columns, key.child);
        if peer.value(&format!("SELECT EXISTS ({values})")).await? == "t" {
            let table = format!("pg_temp.referenced_{}", kept.len());
            peer.run(&format!("CREATE TEMPORARY TABLE {table} ON COMMIT DROP AS {values}")).await?;
            kept.push((key, format!("SELECT * FROM {table}")));
        }
    }
    Ok(kept)
}

async fn copy(source: &Peer, target: &Peer, member: &Member) -> Result<u64, Failure> {
    let mut data = std::pin::pin!(source.copy_out(&member.copy_out()).await?);
    let mut sink = std::pin::pin!(target.copy_in(&member.copy_in()).await?);
    while let Some(bytes) = data.try_next().await.map_err(|error| source.failure(&error))? {
        sink.feed(bytes).await.map_err(|error| target.failure(&error))?;
    }
    sink.finish().await.map_err(|error| target.failure(&error))
}

/// Locks the parents of the rows of the query `values`, and fails if one is missing.
async fn require_parents(peer: &Peer, key: &ForeignKey, values: &str) -> Result<(), Failure> {
    let ForeignKey { name, child, parent, referenced, .. } = key;
    let present = format!("SELECT {referenced} FROM {parent} WHERE ({referenced}) IN ({values}) FOR KEY SHARE");
    let missing =
        format!("SELECT missing.*::text FROM ({values} EXCEPT SELECT * FROM ({present}) locked) missing LIMIT 1");
    match peer.column(&missing).await?.pop() {
        None => Ok(()),
        Some(value) => Err(Failure(format!(
            "nothing was changed, because a row of {child} would lack its parent ({referenced})={value} in {parent}, \
             which the foreign key {name} requires"
        ))),
    }
}
