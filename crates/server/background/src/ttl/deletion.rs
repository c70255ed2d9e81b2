//! One run of a TTL job: deletes the expired rows in batches, in the order of the column.
//!
//! A batch fails if one of its rows cannot be deleted, as for a foreign key. It is then halved until only such rows remain.

use std::sync::Arc;

use catalog::{Catalog, Table, TableDescriptor};
use ddl::RowTtl;
use gateway::Server;
use jobs::is_transient;
use postgres_protocol::escape::escape_literal as literal;
use sql::session::JobSession;
use sqlstate::{SqlError, SqlResult};
use types::quote_identifier;

use crate::owner::session_of_owner;

const BATCH_ROWS: usize = 1000;

#[derive(Default)]
pub(super) struct Outcome {
    pub deleted: u64,
    /// The first error for which expired rows remain.
    pub failure: Option<SqlError>,
}

struct Deletion<'a> {
    server: &'a Server,
    table: &'a TableDescriptor,
    /// Qualified and quoted.
    name: String,
    session: JobSession,
    outcome: Outcome,
}

/// Fails only with a transient error.
pub(super) async fn delete_expired(
    server: &Arc<Server>,
    catalog: &Catalog,
    table: &TableDescriptor,
    ttl: &RowTtl<'_>,
) -> SqlResult<Outcome> {
    let session = match session_of_owner(server, catalog, table).await {
        Ok(session) => session,
        Err(error) => return Ok(Outcome { deleted: 0, failure: Some(permanent(error)?) }),
    };
    session.pin_name(catalog, table.oid);
    // A table that inherits from this one has its own options.
    let only = if table.stores_rows() { "ONLY " } else { "" };
    let name =
        format!("{only}{}.{}", quote_identifier(catalog.schema_name(table.schema)), quote_identifier(&table.name));
    let mut deletion = Deletion { server, table, name, session, outcome: Outcome::default() };
    if let Err(error) = deletion.run(ttl).await {
        deletion.outcome.failure.get_or_insert(permanent(error)?);
    }
    Ok(deletion.outcome)
}

impl Deletion<'_> {
    async fn run(&mut self, ttl: &RowTtl<'_>) -> SqlResult<()> {
        let (name, column) = (self.name.clone(), quote_identifier(&ttl.column.name));
        if let Some(zone) = ttl.time_zone {
            self.session.run(&format!("SET timezone = {}", literal(zone))).await?;
        }
        let cutoff = format!("SELECT pg_catalog.now() - interval {}", literal(ttl.lifetime));
        let cutoff = self.session.run(&cutoff).await?.value.unwrap_or_default();
        let expired = format!("{column} OPERATOR(pg_catalog.<) pg_catalog.timestamptz {}", literal(&cutoff));
        // Without an index each batch scans the table, so the batches grow.
        let is_indexed = self.table.indexes.iter().any(|it| it.is_plain() && it.columns[0].column == ttl.column.id);
        let (mut remaining, mut limit) = (expired.clone(), BATCH_ROWS);
        while is_unchanged(self.server, self.table).await? {
            let next = format!("SELECT {column} FROM {name} WHERE {remaining} ORDER BY 1 LIMIT {limit}");
            let Some(last) = self.session.run(&next).await?.value.as_deref().map(literal) else { break };
            self.delete_batch(&format!("{remaining} AND {column} OPERATOR(pg_catalog.<=) {last}")).await?;
            remaining = format!("{expired} AND {column} OPERATOR(pg_catalog.>) {last}");
            limit = if is_indexed { limit } else { limit.saturating_mul(2) };
        }
        if self.table.force_row_security && is_unchanged(self.server, self.table).await? {
            // This fails if policies restrict the owner, because they may have hidden expired rows.
            self.session.run("SET row_security = off").await?;
            self.session.run(&format!("SELECT {column} FROM {name} LIMIT 0")).await?;
        }
        Ok(())
    }

    /// `batch` is a condition.
    async fn delete_batch(&mut self, batch: &str) -> SqlResult<()> {
        let Err(error) = self.delete_at_once(batch).await else { return Ok(()) };
        self.session.run("ROLLBACK").await?;
        permanent(error)?;
        if let Err(error) = self.delete_by_halves(batch).await {
            self.session.run("ROLLBACK").await?;
            self.outcome.failure.get_or_insert(permanent(error)?);
        }
        Ok(())
    }

    async fn delete_at_once(&mut self, batch: &str) -> SqlResult<()> {
        self.session.run("BEGIN").await?;
        let deleted = self.delete(batch).await?;
        self.commit(deleted).await
    }

    /// Rows may have the same time and no key, so they are told apart by `ctid`, which is valid within one transaction.
    async fn delete_by_halves(&mut self, batch: &str) -> SqlResult<()> {
        self.session.run("BEGIN").await?;
        self.session.run("SET CONSTRAINTS ALL IMMEDIATE").await?;
        // An error that does not depend on the rows, such as a missing privilege, is not worth a search.
        self.delete("false").await?;
        let list = format!("SELECT pg_catalog.string_agg(ctid::pg_catalog.text, ' ') FROM {} WHERE {batch}", self.name);
        let rows = self.session.run(&list).await?.value.unwrap_or_default();
        let rows: Vec<&str> = rows.split_whitespace().collect();
        let (mut parts, mut deleted): (Vec<&[&str]>, u64) = (rows.chunks(BATCH_ROWS / 2).collect(), 0);
        while let Some(part) = parts.pop() {
            let array = literal(&format!("{{\"{}\"}}", part.join("\",\"")));
            self.session.run("SAVEPOINT part").await?;
            match self.delete(&format!("ctid OPERATOR(pg_catalog.=) ANY ({array}::pg_catalog.tid[]) AND {batch}")).await
            {
                Ok(count) => deleted += count,
                Err(error) => {
                    let error = permanent(error)?;
                    self.session.run("ROLLBACK TO part").await?;
                    if part.len() == 1 {
                        self.outcome.failure.get_or_insert(error);
                    } else {
                        parts.extend(part.chunks(part.len().div_ceil(2)));
                    }
                }
            }
            self.session.run("RELEASE part").await?;
        }
        self.commit(deleted).await
    }

    async fn delete(&mut self, condition: &str) -> SqlResult<u64> {
        Ok(self.session.run(&format!("DELETE FROM {} WHERE {condition}", self.name)).await?.row_count)
    }

    /// Commits only if the table is unchanged. The DELETE may have waited for a schema change that has removed the TTL.
    async fn commit(&mut self, deleted: u64) -> SqlResult<()> {
        let (end, deleted) =
            if is_unchanged(self.server, self.table).await? { ("COMMIT", deleted) } else { ("ROLLBACK", 0) };
        self.session.run(end).await?;
        self.outcome.deleted += deleted;
        Ok(())
    }
}

/// The statements name the table, so they must stop when it is renamed or loses its TTL.
async fn is_unchanged(server: &Server, table: &TableDescriptor) -> SqlResult<bool> {
    let is_same = |now: &Table| (now.schema, &now.name, &now.options) == (table.schema, &table.name, &table.options);
    Ok(server.catalogs.latest(None).await?.table(table.oid).is_some_and(is_same))
}

/// Fails with a transient error, and returns any other.
fn permanent(error: SqlError) -> SqlResult<SqlError> {
    if is_transient(&error) { Err(error) } else { Ok(error) }
}
