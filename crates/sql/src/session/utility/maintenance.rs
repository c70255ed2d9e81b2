//! VACUUM, ANALYZE, LOCK TABLE, LISTEN and the rest: what needs nothing done here says so with the right tag, and what is
//! not there says 0A000.

use std::sync::Arc;

use super::range::move_leader;
use crate::session::Session;
use crate::session::run::{Limit, Outcome, Place};
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{Catalog, RelationKind, Table, TableUse};
use executor::verify;
use syntax::ast::{MaintenanceTarget, Name, ObjectName, Utility};

impl Session {
    pub(crate) async fn run_maintenance(
        &mut self,
        utility: &Utility,
        place: Place,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        let done = |tag: &str| Ok(Outcome::done(tag));
        match utility {
            // Versions go by themselves; statistics are gathered as data change.
            Utility::Vacuum { analyze, targets, .. } => {
                if !analyze && targets.iter().any(|target| !target.columns.is_empty()) {
                    let message = "ANALYZE option must be specified when a column list is provided";
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
                }
                self.forbid_block_here("VACUUM", place)?;
                self.find_targets(targets, limit).await?;
                done("VACUUM")
            }
            Utility::Analyze { targets, .. } => {
                self.find_targets(targets, limit).await?;
                done("ANALYZE")
            }
            Utility::Cluster { table, .. } => {
                self.find_tables(table.iter().cloned().collect(), limit).await?;
                done("CLUSTER")
            }
            Utility::CheckTable(names) => {
                self.check_tables(names, limit).await?;
                done("CHECK TABLE")
            }
            // What is acknowledged is on the disks of a quorum already.
            Utility::Checkpoint => done("CHECKPOINT"),
            Utility::Load(_) => done("LOAD"),
            Utility::LockTable { tables, mode, nowait } => {
                self.require_block("LOCK TABLE", place)?;
                self.lock_tables(tables, *mode, *nowait, limit).await?;
                done("LOCK TABLE")
            }
            Utility::Listen(channel) => {
                self.ensure_block();
                self.listen(Some(channel.as_str()), true);
                done("LISTEN")
            }
            Utility::Unlisten(channel) => {
                self.ensure_block();
                self.listen(channel.as_ref().map(|channel| channel.as_str()), false);
                done("UNLISTEN")
            }
            Utility::Notify { channel, payload } => {
                self.ensure_block();
                self.notify(channel.as_str(), payload.as_deref().unwrap_or(""))?;
                done("NOTIFY")
            }
            Utility::AlterSystem(variable) => {
                self.forbid_block_here("ALTER SYSTEM", place)?;
                Err(SqlError::not_supported(format!("ALTER SYSTEM SET {}", variable.name))
                    .with_hint("Give settings of a node on its command line or in its configuration file."))
            }
            Utility::MoveLeader { range, node } => {
                self.forbid_block_here("ALTER RANGE", place)?;
                move_leader(&self.server, *range, *node, limit).await?;
                done("ALTER RANGE")
            }
            Utility::PrepareTransaction(_) | Utility::CommitPrepared(_) | Utility::RollbackPrepared(_) => {
                Err(SqlError::not_supported("two-phase commit by the client (PREPARE TRANSACTION)"))
            }
            Utility::Do { .. } => Err(SqlError::not_supported("DO")),
            Utility::SecurityLabel { .. } => {
                Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "no security label providers have been loaded"))
            }
            other => unreachable!("not a maintenance statement: {other:?}"),
        }
    }

    pub(crate) fn forbid_block_here(&self, what: &str, place: Place) -> SqlResult<()> {
        if place.in_message || self.block.is_some() {
            return Err(SqlError::new(
                sqlstate::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            ));
        }
        Ok(())
    }

    /// CHECK TABLE. It reads one snapshot like a query, so it neither blocks writers nor waits for them.
    async fn check_tables(&mut self, names: &[ObjectName], limit: &Limit) -> SqlResult<()> {
        let (open, catalog) = self.start_statement(limit).await?;
        let mut tables = names.iter().map(|name| self.find_table(&catalog, name)).collect::<SqlResult<Vec<_>>>()?;
        if names.is_empty() {
            let relations = catalog.relations(self.state.database.oid).into_iter();
            tables.extend(relations.filter(|table| matches!(table.kind, RelationKind::Table { .. })).cloned());
        }
        if let Some(block) = &mut self.block {
            block.has_queried = true;
        }
        let ctx = self.context(&open, catalog);
        for table in &tables {
            require_table(table, "check")?;
            open.used.record(table, TableUse::Read);
            limit.run(verify::check_table(&ctx, table)).await?;
        }
        Ok(())
    }

    /// 42P01 for a table that is not there, 42703 for a column.
    async fn find_targets(&mut self, targets: &[MaintenanceTarget], limit: &Limit) -> SqlResult<()> {
        let names = targets.iter().map(|target| target.table.clone()).collect();
        let tables = self.find_tables(names, limit).await?;
        tables.iter().zip(targets).try_for_each(|(table, target)| check_columns(table, &target.columns))
    }

    /// 42P01 for a table that is not there.
    async fn find_tables(&mut self, names: Vec<ObjectName>, limit: &Limit) -> SqlResult<Vec<Table>> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let (_, catalog) = self.start_statement(limit).await?;
        names.iter().map(|name| self.find_table(&catalog, name)).collect()
    }

    pub(crate) fn find_table(&self, catalog: &Arc<Catalog>, name: &ObjectName) -> SqlResult<Table> {
        if name.database.as_ref().is_some_and(|database| *database.text != *self.state.database.name) {
            let message = format!("cross-database references are not implemented: \"{name}\"");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let path = self.search_path(catalog);
        let schema = name.schema.as_ref().map(|schema| schema.as_str());
        if let Some(schema) = schema.filter(|schema| catalog.schema(path.database, schema).is_none()) {
            return Err(SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")));
        }
        match catalog.resolve_relation(&path, schema, name.name.as_str()) {
            Some(table) => Ok(table.clone()),
            None => Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))),
        }
    }
}

/// Those that ANALYZE is told to look at. What is no table it passes over, whatever is said of it.
fn check_columns(table: &Table, names: &[Name]) -> SqlResult<()> {
    if matches!(table.kind, RelationKind::View { .. } | RelationKind::Sequence(_)) {
        return Ok(());
    }
    for (at, name) in names.iter().enumerate() {
        let column = format!("column \"{name}\" of relation \"{}\"", table.name);
        if table.column_named(name.as_str()).is_none() {
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("{column} does not exist")));
        }
        if names[..at].contains(name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("{column} appears more than once")));
        }
    }
    Ok(())
}

/// A relation that COPY TO reads by its name.
pub(crate) fn require_copyable(table: &Table) -> SqlResult<()> {
    match require_table(table, "copy from") {
        Err(error) if matches!(table.kind, RelationKind::View { .. }) => {
            Err(error.with_hint("Try the COPY (SELECT ...) TO variant."))
        }
        Err(_) if matches!(table.kind, RelationKind::Virtual) => Ok(()),
        result => result,
    }
}

/// A relation that holds rows of its own.
pub(crate) fn require_table(table: &Table, what: &str) -> SqlResult<()> {
    let kind = match &table.kind {
        RelationKind::Table { .. } => return Ok(()),
        RelationKind::View { .. } => "view",
        RelationKind::Sequence(_) => "sequence",
        RelationKind::Virtual => "system table",
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot {what} {kind} \"{}\"", table.name)))
}
