//! Relations that were created or altered after a transaction took its snapshot.
//!
//! PostgreSQL resolves names in the current catalog at every isolation level, and reads rows at the snapshot: a table that
//! was created since is found, and is empty. Here the catalog is part of the snapshot, and is extended on demand
//! ([`Catalog::extended_by`]): when a statement fails to find something, and before the commands that name tables without
//! being planned. Rows are still read at the snapshot, so the transaction stays serializable there. A relation that cannot
//! be shown at the snapshot, because it was rewritten or the transaction has used its older definition, is a 40001.

use std::sync::Arc;

use keyspace::{Timestamp, table_span};
use txn::{ScanSpec, TxnOptions, TxnResult, Visible};

use super::block::{Block, Open};
use super::prepared::{Planned, Prepared};
use super::run::Limit;
use super::{Server, Session};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{Catalog, DescriptorKind, RelationKind, Table, TableUse};
use catalog::{SCHEMA_CHANGED, TRY_AGAIN};
use syntax::ast::{Statement, Utility};

/// Undefined table, schema, column and object.
const UNDEFINED: [&str; 4] =
    [sqlstate::UNDEFINED_TABLE, sqlstate::INVALID_SCHEMA_NAME, sqlstate::UNDEFINED_COLUMN, sqlstate::UNDEFINED_OBJECT];

impl Session {
    /// Plans a statement of an open transaction. `catalog` is replaced if the statement needs a newer one.
    pub(crate) async fn plan_in_transaction(
        &mut self,
        prepared: &Prepared,
        open: &Open,
        catalog: &mut Arc<Catalog>,
        limit: &Limit,
    ) -> SqlResult<Arc<Planned>> {
        match self.plan(prepared, catalog) {
            Err(error) if UNDEFINED.contains(&error.state()) && !open.txn.is_historic() => {
                Box::pin(self.plan_with_newer(prepared, open, catalog, limit)).await
            }
            planned => planned,
        }
    }

    async fn plan_with_newer(
        &mut self,
        prepared: &Prepared,
        open: &Open,
        catalog: &mut Arc<Catalog>,
        limit: &Limit,
    ) -> SqlResult<Arc<Planned>> {
        if self.block.as_ref().is_some_and(Block::begins_anew) {
            // No snapshot has to be kept.
            self.settle_portals(limit).await?;
            limit.run(open.txn.renew()).await?;
            *catalog = self.catalog_of(open, limit).await?;
            return self.plan(prepared, catalog);
        }
        let current = limit.run(current_catalog(&self.server, catalog)).await?;
        self.plan(prepared, &current)?;
        let extended = limit.run(extend(&self.server, open, catalog, &current)).await?;
        let planned = self.plan(prepared, &extended).map_err(|error| {
            let detail = format!("In the transaction's snapshot, {}.", error.0.message);
            SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_detail(detail).with_hint(TRY_AGAIN)
        })?;
        self.catalog = Some(extended.clone());
        *catalog = extended;
        Ok(planned)
    }

    /// Extends the catalog before a command that resolves table names outside the planner.
    pub(crate) async fn include_newer_relations(&mut self, prepared: &Prepared, limit: &Limit) -> SqlResult<()> {
        let block = self.block.as_ref().filter(|block| !block.begins_anew() && names_tables(prepared));
        let Some(open) = block.and_then(Block::open).filter(|open| !open.txn.is_historic()).cloned() else {
            return Ok(());
        };
        let catalog = self.catalog_of(&open, limit).await?;
        let current = limit.run(current_catalog(&self.server, &catalog)).await?;
        if current.base() != catalog.base() {
            self.catalog = Some(limit.run(extend(&self.server, &open, &catalog, &current)).await?);
        }
        Ok(())
    }

    /// Before a commit: rows written under a definition that is newer than the snapshot must commit after that definition.
    pub(crate) fn commit_after_newer_relations(&self, open: &Open) {
        let Some(catalog) = self.catalog.as_ref().filter(|catalog| catalog.version().is_none()) else { return };
        if open.used.uses().iter().any(|(table, how)| *how > TableUse::Read && catalog.is_newer(table.oid)) {
            open.txn.require_later_commit();
        }
    }
}

fn names_tables(prepared: &Prepared) -> bool {
    match &prepared.statement {
        Some(Statement::Ddl(_)) => true,
        Some(Statement::Utility(utility)) => matches!(
            **utility,
            Utility::Copy(_)
                | Utility::LockTable { .. }
                | Utility::Analyze { .. }
                | Utility::Cluster { .. }
                | Utility::CheckTable(_)
        ),
        _ => false,
    }
}

/// The newest catalog, with the transaction's own changes in `held`.
async fn current_catalog(server: &Server, held: &Arc<Catalog>) -> TxnResult<Arc<Catalog>> {
    server.catalogs.at(server.config.txn.stamp().await?, Some(held)).await
}

async fn extend(server: &Server, open: &Open, held: &Catalog, current: &Catalog) -> TxnResult<Arc<Catalog>> {
    let used: Vec<_> = open.used.uses().iter().map(|(table, _)| table.oid).collect();
    let (mut extended, added) = held.extended_by(current, &used);
    for table in added {
        // A bulk load writes a new table's rows ahead of its commit, so the snapshot could show a part of them.
        if has_rows_at(server, &table, open.txn.stamp().at).await? {
            extended.remove(DescriptorKind::Relation, table.oid);
        }
    }
    Ok(Arc::new(extended))
}

async fn has_rows_at(server: &Server, table: &Table, timestamp: Timestamp) -> TxnResult<bool> {
    let RelationKind::Table { storage } = &table.kind else { return Ok(false) };
    let txn = server.config.txn.begin(TxnOptions { as_of: Some(timestamp), ..TxnOptions::default() }).await?;
    let (span, visible) = (table_span(*storage), Visible::EarlierStatements);
    let spec = ScanSpec { span, reverse: false, rows_max: 1, program: None, lock: None, visible, untracked: false };
    let rows = txn.scan(spec).next_page().await?;
    txn.commit().await?;
    Ok(!rows.is_empty())
}
