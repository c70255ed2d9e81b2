//! SET CONSTRAINTS, and the rule that a table with deferred events pending cannot be altered.

use catalog::{Catalog, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Ddl, ObjectName};
use types::Oid;

use crate::statement::{Execution, StatementContext, commit, snapshot, transaction};

/// No names means ALL. Checks that are no longer deferred run now.
pub async fn set(cx: &StatementContext, names: &[ObjectName], deferred: bool) -> SqlResult<Execution> {
    transaction::warn_outside_block(cx, "SET CONSTRAINTS");
    transaction::ensure_block(cx.session());
    let mut constraints = None;
    if !names.is_empty() {
        let catalog = snapshot::begin_statement(cx).await?.catalog;
        let found = names.iter().map(|name| deferrable_named(cx, &catalog, name, deferred));
        constraints = Some(found.collect::<SqlResult<Vec<_>>>()?.concat());
    }
    cx.session().block(|block| block.deferred.set(constraints, deferred));
    commit::check_deferred(cx, false).await?;
    Ok(Execution::done("SET CONSTRAINTS"))
}

/// The deferrable constraints of this name in the first schema that has any constraint of this name.
fn deferrable_named(
    cx: &StatementContext,
    catalog: &Catalog,
    name: &ObjectName,
    deferred: bool,
) -> SqlResult<Vec<Oid>> {
    cx.check_database(name)?;
    let path = cx.search_path(catalog);
    let schemas = match &name.schema {
        None => path.schemas,
        Some(schema) => {
            let missing =
                || SqlError::new(sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"));
            vec![catalog.schema(path.database, schema.as_str()).ok_or_else(missing)?.oid]
        }
    };
    let name = name.name.as_str();
    for schema in schemas {
        let all = catalog.relations_in(schema).into_iter().flat_map(|table| constraints_of(table));
        let named: Vec<_> = all.filter(|(_, known, _)| *known == name).collect();
        if deferred && named.iter().any(|(_, _, deferrable)| !deferrable) {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("constraint \"{name}\" is not deferrable")));
        }
        if !named.is_empty() {
            return Ok(named.into_iter().filter(|(_, _, deferrable)| *deferrable).map(|(oid, _, _)| oid).collect());
        }
    }
    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
}

/// OID, name, and whether the constraint is deferrable.
fn constraints_of(table: &TableDescriptor) -> impl Iterator<Item = (Oid, &str, bool)> {
    let indexes = table.indexes.iter().filter_map(|index| Some((index.constraint?, &*index.name, index.deferrable)));
    let triggers = table.triggers.iter().filter_map(|it| Some((it.constraint?, &*it.name, it.deferrable)));
    let foreign_keys = table.foreign_keys.iter().map(|key| (key.oid, &*key.name, key.deferrable));
    indexes.chain(triggers).chain(foreign_keys).chain(table.checks.iter().map(|check| (check.oid, &*check.name, false)))
}

/// A schema change must not affect a table that an enclosing statement uses, or whose rows have yet to be checked.
pub fn require_idle_tables(cx: &StatementContext, statement: &Ddl, catalog: &Catalog) -> SqlResult<()> {
    let Some((what, names)) = ddl::forbids_pending_events(statement) else { return Ok(()) };
    let busy = |table: &Table, why: &str| {
        Err(SqlError::new(sqlstate::OBJECT_IN_USE, format!("cannot {what} \"{}\" because {why}", table.name)))
    };
    let named: Vec<Table> = names.into_iter().filter_map(|name| cx.find_table(catalog, name).ok()).collect();
    if cx.is_nested() {
        let locked = ddl::locks_needed(statement, catalog, &cx.search_path(catalog));
        if let Some(table) =
            named.iter().chain(locked.iter().map(|(table, _)| table)).find(|table| cx.is_in_use(table.oid))
        {
            return busy(table, "it is being used by active queries in this session");
        }
    }
    match named.iter().find(|table| cx.session().block_is(|block| block.deferred.concern(table.oid))) {
        Some(table) => busy(table, "it has pending trigger events"),
        None => Ok(()),
    }
}
