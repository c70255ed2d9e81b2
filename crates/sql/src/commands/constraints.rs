//! SET CONSTRAINTS, and the rule that a table with deferred events pending cannot be altered.

use catalog::{Catalog, SqlError, SqlResult, TableDescriptor};
use expr::Oid;
use syntax::ast::{Ddl, ObjectName};

use crate::ddl;
use crate::statement::{Execution, StatementContext, snapshot, transaction};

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
    transaction::check_deferred(cx, false).await?;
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
    let is_deferrable = move |oid| table.foreign_keys.iter().any(|key| key.oid == oid && key.deferrable);
    let named = table.constraint_oids().filter_map(move |oid| Some((oid, table.constraint_name(oid)?)));
    named.map(move |(oid, name)| (oid, name, is_deferrable(oid)))
}

pub fn forbid_pending_events(cx: &StatementContext, statement: &Ddl, catalog: &Catalog) -> SqlResult<()> {
    let Some((what, names)) = ddl::forbids_pending_events(statement) else { return Ok(()) };
    let mut tables = names.into_iter().filter_map(|name| cx.find_table(catalog, name).ok());
    match tables.find(|table| cx.session().block_is(|block| block.deferred.concern(table.oid))) {
        None => Ok(()),
        Some(table) => {
            let message = format!("cannot {what} \"{}\" because it has pending trigger events", table.name);
            Err(SqlError::new(sqlstate::OBJECT_IN_USE, message))
        }
    }
}
