//! SET CONSTRAINTS, and the rule that a table with deferred events pending cannot be altered.

use std::collections::BTreeSet;

use catalog::{Catalog, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, Ddl, ObjectName};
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
        let mut found: Option<Vec<Oid>> = None;
        for table in catalog.relations_in(schema) {
            for constraint in constraints_of(table).into_iter().filter(|constraint| constraint.name == name) {
                let oids = found.get_or_insert_default();
                if constraint.is_deferrable {
                    oids.extend(with_copies(catalog, table, &constraint));
                } else if deferred {
                    let message = format!("constraint \"{name}\" is not deferrable");
                    return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
                }
            }
        }
        if let Some(oids) = found {
            return Ok(oids);
        }
    }
    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
}

/// A constraint of any kind.
struct Constraint<'a> {
    oid: Oid,
    name: &'a str,
    is_deferrable: bool,
    /// The OID by which its copies refer to it: that of its index or trigger, or its own.
    part: Oid,
    /// The `part` of the constraint of which it is a copy.
    parent: Option<Oid>,
}

fn constraints_of(table: &TableDescriptor) -> Vec<Constraint<'_>> {
    let mut all = Vec::new();
    for it in &table.indexes {
        if let Some(oid) = it.constraint {
            all.push(Constraint { oid, name: &it.name, is_deferrable: it.deferrable, part: it.oid, parent: it.parent });
        }
    }
    for it in &table.triggers {
        if let Some(oid) = it.constraint {
            all.push(Constraint { oid, name: &it.name, is_deferrable: it.deferrable, part: it.oid, parent: it.parent });
        }
    }
    for it in &table.foreign_keys {
        let oid = it.oid;
        all.push(Constraint { oid, name: &it.name, is_deferrable: it.deferrable, part: oid, parent: it.parent });
    }
    for it in &table.checks {
        all.push(Constraint { oid: it.oid, name: &it.name, is_deferrable: false, part: it.oid, parent: None });
    }
    all
}

/// A constraint of `table` and its copies for partitions, which may have other names and schemas.
fn with_copies(catalog: &Catalog, table: &Table, root: &Constraint<'_>) -> Vec<Oid> {
    let (mut oids, mut parts) = (vec![root.oid], BTreeSet::from([root.part]));
    for member in catalog.partition_tree(table) {
        for constraint in constraints_of(member) {
            if constraint.parent.is_some_and(|parent| parts.contains(&parent)) {
                parts.insert(constraint.part);
                oids.push(constraint.oid);
            }
        }
    }
    oids
}

/// A schema change must not affect a table that an enclosing statement uses, or whose rows have yet to be checked.
pub fn require_idle_tables(cx: &StatementContext, statement: &Ddl, catalog: &Catalog) -> SqlResult<()> {
    let Some((what, names)) = ddl::forbids_pending_events(statement) else { return Ok(()) };
    let busy = |table: &Table, why: &str| {
        Err(SqlError::new(sqlstate::OBJECT_IN_USE, format!("cannot {what} \"{}\" because {why}", table.name)))
    };
    let mut named: Vec<Table> = names.into_iter().filter_map(|name| cx.find_table(catalog, name).ok()).collect();
    if named.iter().any(|table| table.had_children) {
        // The statement locks the inheritance children that it reaches.
        let below: BTreeSet<Oid> =
            named.iter().flat_map(|table| catalog.with_descendants(table)).map(|table| table.oid).collect();
        let locked = ddl::locks_needed(statement, catalog, &cx.search_path(catalog));
        named.extend(locked.into_iter().map(|(table, _)| table).filter(|table| below.contains(&table.oid)));
    }
    if cx.is_nested() || !cx.session().portals.is_empty() {
        let locked = ddl::locks_needed(statement, catalog, &cx.search_path(catalog));
        if let Some(table) =
            named.iter().chain(locked.iter().map(|(table, _)| table)).find(|table| cx.is_in_use(table.oid))
        {
            return busy(table, "it is being used by active queries in this session");
        }
    }
    if named.first().is_some_and(|it| it.partition_scheme().is_some() && ddl::keeps_events_of_partitions(statement, it))
    {
        return Ok(());
    }
    let pending = if let Ddl::AlterTable(alter) = statement
        && let [AlterTableAction::DetachPartition { partition, .. }] = &alter.actions[..]
    {
        cx.find_table(catalog, partition).ok().filter(|partition| {
            let lost = constraints_lost_by_detach(catalog, partition);
            cx.session().block_is(|block| lost.iter().any(|oid| block.deferred.has_pending(*oid)))
        })
    } else {
        named.into_iter().find(|table| cx.session().block_is(|block| block.deferred.concern(catalog, table.oid)))
    };
    pending.map_or(Ok(()), |table| busy(&table, "it has pending trigger events"))
}

/// The constraint triggers that a partition has inherited, which are dropped when it is detached. The events of a foreign key
/// stay valid, because they belong to the declared key, not to its copy for a referenced partition.
fn constraints_lost_by_detach(catalog: &Catalog, partition: &Table) -> Vec<Oid> {
    let is_inherited =
        |it: &Constraint<'_>| it.parent.is_some() && partition.triggers.iter().any(|trigger| trigger.oid == it.part);
    let triggers = constraints_of(partition).into_iter().filter(is_inherited);
    triggers.flat_map(|trigger| with_copies(catalog, partition, &trigger)).collect()
}
