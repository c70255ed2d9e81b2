//! Constraints whose checks wait: SET CONSTRAINTS, what is due at COMMIT, and what must not happen to a table before.

use std::sync::Arc;

use expr::Oid;

use super::Session;
use super::block::warning;
use super::run::{Limit, Place, TRIES_MAX};
use catalog::Retry;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{Catalog, TableDescriptor};
use executor::write::Due;
use syntax::ast::{Ddl, ObjectKind, ObjectName};

impl Session {
    /// SET CONSTRAINTS; no names are ALL. What is to wait no longer is checked now.
    pub(crate) async fn set_constraints(
        &mut self,
        names: &[ObjectName],
        deferred: bool,
        place: Place,
        limit: &Limit,
    ) -> SqlResult<()> {
        if !self.is_in_block(place) {
            self.state.notice(warning(
                sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                "SET CONSTRAINTS can only be used in transaction blocks",
            ));
        }
        self.ensure_block();
        let mut constraints = None;
        if !names.is_empty() {
            let (_, catalog) = self.start_statement(limit).await?;
            let mut found = Vec::new();
            for name in names {
                found.extend(self.constraints_named(&catalog, name, deferred)?);
            }
            constraints = Some(found);
        }
        if let Some(block) = &self.block {
            block.deferred.set(constraints, deferred);
        }
        self.check_deferred(false, limit).await
    }

    /// All deferrable constraints of that name in the first schema that has one of the name at all.
    fn constraints_named(&self, catalog: &Catalog, name: &ObjectName, deferred: bool) -> SqlResult<Vec<Oid>> {
        let path = self.search_path(catalog);
        if name.database.as_ref().is_some_and(|database| *database.text != *self.state.database.name) {
            let message = format!("cross-database references are not implemented: \"{name}\"");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let schemas = match &name.schema {
            None => path.schemas,
            Some(schema) => match catalog.schema(path.database, schema.as_str()) {
                Some(schema) => vec![schema.oid],
                None => {
                    return Err(SqlError::new(
                        sqlstate::INVALID_SCHEMA_NAME,
                        format!("schema \"{schema}\" does not exist"),
                    ));
                }
            },
        };
        let name = name.name.as_str();
        for schema in schemas {
            let tables = catalog.relations_in(schema);
            let all = tables.into_iter().flat_map(|table| constraints_of(table));
            let named: Vec<_> = all.filter(|(_, known, _)| *known == name).collect();
            if deferred && named.iter().any(|(_, _, deferrable)| !deferrable) {
                return Err(SqlError::new(
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("constraint \"{name}\" is not deferrable"),
                ));
            }
            if !named.is_empty() {
                return Ok(named.into_iter().filter(|(_, _, deferrable)| *deferrable).map(|(oid, _, _)| oid).collect());
            }
        }
        Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
    }

    /// Makes the checks that wait no longer; at the end of the transaction, all.
    ///
    /// They are a statement of their own, with a number of its own: under READ COMMITTED it sees what has been committed by now.
    pub(crate) async fn check_deferred(&mut self, at_end: bool, limit: &Limit) -> SqlResult<()> {
        let Some(block) = &self.block else { return Ok(()) };
        let due = block.deferred.take_due(at_end);
        // Boxed: every statement's future has room for a commit.
        if due.is_empty() { Ok(()) } else { Box::pin(self.check_now(due, limit)).await }
    }

    async fn check_now(&mut self, due: Due, limit: &Limit) -> SqlResult<()> {
        let (open, catalog) = self.start_statement(limit).await?;
        let mut ctx = self.context(&open, catalog);
        let mut tries = 0;
        loop {
            match limit.run(due.check(&ctx)).await {
                Err(error) if error.0.retry == Retry::Statement && tries < TRIES_MAX => {
                    tries += 1;
                    let catalog = self.restart_statement(&open, limit).await?;
                    ctx = self.context(&open, catalog);
                }
                result => return result,
            }
        }
    }

    /// 55006 for a table that a schema change must leave alone until its rows have been checked.
    pub(crate) fn require_checked(&self, statement: &Ddl, catalog: &Arc<Catalog>) -> SqlResult<()> {
        let Some(block) = &self.block else { return Ok(()) };
        let Some((what, names)) = changed_tables(statement) else { return Ok(()) };
        let tables = names.into_iter().filter_map(|name| self.find_table(catalog, name).ok());
        match tables.into_iter().find(|table| block.deferred.concern(table.oid)) {
            None => Ok(()),
            Some(table) => {
                let message = format!("cannot {what} \"{}\" because it has pending trigger events", table.name);
                Err(SqlError::new(sqlstate::OBJECT_IN_USE, message))
            }
        }
    }
}

/// With their names, and whether they may be deferred.
fn constraints_of(table: &TableDescriptor) -> impl Iterator<Item = (Oid, &str, bool)> {
    let is_deferrable = move |oid| table.foreign_keys.iter().any(|key| key.oid == oid && key.deferrable);
    let named = table.constraint_oids().filter_map(move |oid| Some((oid, table.constraint_name(oid)?)));
    named.map(move |(oid, name)| (oid, name, is_deferrable(oid)))
}

/// The tables whose rows, or whose way to be written, a schema change touches.
fn changed_tables(statement: &Ddl) -> Option<(&'static str, Vec<&ObjectName>)> {
    match statement {
        Ddl::AlterTable(alter) if alter.kind == ObjectKind::Table => Some(("ALTER TABLE", vec![&alter.name])),
        Ddl::OwnerTo { object, .. } if object.kind == ObjectKind::Table => Some(("ALTER TABLE", vec![&object.name])),
        Ddl::Truncate(truncate) => Some(("TRUNCATE", truncate.tables.iter().collect())),
        Ddl::Drop(drop) if drop.kind == ObjectKind::Table => Some(("DROP TABLE", drop.names.iter().collect())),
        Ddl::CreateIndex(create) => Some(("CREATE INDEX", vec![&create.table])),
        _ => None,
    }
}
