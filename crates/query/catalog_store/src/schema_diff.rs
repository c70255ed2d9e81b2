//! Decides whether a schema change affects a transaction that has used the earlier version of a descriptor.
//!
//! Every new version does, unless the two are equal once the parts that are known to be harmless are erased from both. A field
//! that this file does not name is therefore guarded. DDL takes its table locks by the same rule ([`locks_for_change`]), so it
//! waits for exactly the open writers that it would otherwise fail.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Acl, Catalog, ColumnDescriptor, Descriptor, DescriptorId, DescriptorKind, IndexDescriptor, IndexState,
    RelationKind, Table, TableDescriptor, TableUse, TypeDefinition,
};
use txn::LockMode;
use types::Oid;

/// True if the change from `then` to `now` does not affect this use.
pub fn is_unchanged(then: &Table, now: &Table, how: TableUse) -> bool {
    if Arc::ptr_eq(then, now) {
        return true;
    }
    let now = &if how < TableUse::Write { without_null_columns(then, now) } else { now.clone() };
    has_same_rules(then, now, how) && has_same_indexes(then, now, how) && !misses_rewrite(then, now, how)
}

/// `now` without the columns that were added since `then`, if a row that lacks them has NULL there and is valid.
pub(crate) fn without_null_columns(then: &TableDescriptor, now: &Table) -> Table {
    let is_added = |column: &ColumnDescriptor| column.id >= then.next_column;
    let is_null = |column: &ColumnDescriptor| {
        let has_value = column.default.is_some() || column.missing.is_some() || column.generated.is_some();
        !(has_value || column.not_null || column.hidden || column.domain.is_some())
    };
    if !now.is_table()
        || now.next_column == then.next_column
        || !now.columns.iter().filter(|it| is_added(it)).all(is_null)
    {
        return now.clone();
    }
    let columns = now.columns.iter().filter(|column| !is_added(column)).cloned().collect();
    Arc::new(TableDescriptor { columns, next_column: then.next_column, ..TableDescriptor::clone(now) })
}

/// The table locks that exclude the writers and row lockers which the change of a relation affects. `catalog` has the change.
pub fn locks_for_change(then: &Table, catalog: &Catalog) -> Vec<(Table, LockMode)> {
    let now = catalog.table(then.oid);
    let mut locks = Vec::from_iter(lock_on_relation(then, now).map(|mode| (then.clone(), mode)));
    let row_type = |table: &Table| erase_definition(Descriptor::Relation(table.clone()));
    // A writer would erase a new field from the rows that it updates.
    if now.is_some_and(|now| row_type(then) != row_type(now)) {
        let tables = catalog.tables_storing(then.oid).into_iter().filter(|table| !table.is_temporary());
        locks.extend(tables.map(|table| (table.clone(), LockMode::TableShare)));
    }
    locks
}

/// `now` is `None` for a dropped relation.
fn lock_on_relation(then: &Table, now: Option<&Table>) -> Option<LockMode> {
    let affects = |how| now.is_none_or(|now| !is_unchanged(then, now, how));
    if affects(TableUse::Lock) && !matches!(then.kind, RelationKind::Sequence(_)) {
        return Some(LockMode::Exclusive);
    }
    // Older transactions learn of a new name by the lock, and a statement locks no view or sequence in advance.
    let is_renamed = matches!(then.kind, RelationKind::View { .. } | RelationKind::Sequence(_))
        && now.is_some_and(|now| !has_same_names(then, now));
    (is_renamed || affects(TableUse::Write)).then_some(LockMode::TableShare)
}

/// Describes a change that a statement has missed, because it used `table` under the catalog `then` when `now` was committed.
///
/// Indexes do not count. A transaction that commits below a new index is seen by its build, and one that commits above it
/// is checked by [`is_unchanged`]. The same holds for a new column that the statement would have left NULL.
pub fn missed_by_use(then: &Catalog, now: &Catalog, table: &Table, how: TableUse) -> Option<String> {
    let decides_rows = how == TableUse::Write || matches!(table.kind, RelationKind::View { .. });
    if decides_rows
        && now.supersedes(then, (DescriptorKind::Relation, table.oid))
        && now.table(table.oid).is_none_or(|now| {
            !has_same_rules(table, &without_null_columns(table, now), how) || !has_same_names(table, now)
        })
    {
        return Some(conflict_on("Table", &table.name));
    }
    let schema = then.schema_name(table.schema);
    if decides_rows
        && now.supersedes(then, (DescriptorKind::Schema, table.schema))
        && now.schema_name(table.schema) != schema
    {
        return Some(conflict_on("Schema", schema));
    }
    let used = (how == TableUse::Write).then(|| then.definitions_used_by(table))?;
    used.into_iter().find_map(|id| changed_definition(then, now, id))
}

/// True if a statement that was planned under `then` needs the definitions of `now` for this use.
pub fn is_outdated(then: &Catalog, now: &Catalog, table: &Table, how: TableUse) -> bool {
    let is_current = |oid: Oid| !now.supersedes(then, (DescriptorKind::Relation, oid));
    !is_current(table.oid) && now.table(table.oid).is_none_or(|now| !is_unchanged(table, now, how))
        || how == TableUse::Write && child_with_new_key(table, then, now, &is_current).is_some()
        || missed_by_use(then, now, table, how).is_some()
}

/// Describes the change of a type, a routine or another definition, if it affects the values that a write computes.
pub fn changed_definition(then: &Catalog, now: &Catalog, id: DescriptorId) -> Option<String> {
    let (_, old) = then.get(id.0, id.1).filter(|_| now.supersedes(then, id))?;
    if now.get(id.0, id.1).is_some_and(|(_, new)| erase_definition(new) == erase_definition(old.clone())) {
        return None;
    }
    let kind = match id.0 {
        DescriptorKind::Type | DescriptorKind::Relation => "Type",
        DescriptorKind::Routine => "Function",
        _ => "Object",
    };
    Some(conflict_on(kind, old.names().first().map_or("", |entry| &entry.name)))
}

/// The DETAIL of the serialization failure.
pub(crate) fn conflict_on(kind: &str, name: &str) -> String {
    format!("{kind} \"{name}\" was changed by a concurrent transaction.")
}

/// A rename is harmless after a statement. Before it, the name may have been given to another table or column.
fn has_same_names(then: &TableDescriptor, now: &TableDescriptor) -> bool {
    (then.schema, &then.name) == (now.schema, &now.name)
        && then.columns.iter().zip(&now.columns).all(|(then, now)| then.name == now.name)
}

/// Compares everything but the indexes and an online rewrite.
fn has_same_rules(then: &TableDescriptor, now: &TableDescriptor, how: TableUse) -> bool {
    // A check may have excluded the table from the scan of a hierarchy.
    let is_member = then.had_children || !then.inherits.is_empty();
    if is_member && then.checks.iter().any(|check| check.validated && now.constraint_name(check.oid).is_none()) {
        return false;
    }
    // The writer would not announce its commit (protocol.md, rule 73).
    if how >= TableUse::Write && now.is_global() && !then.is_global() {
        return false;
    }
    let (mut old, mut new) = (erase_table(then, how), erase_table(now, how));
    // It did no harm to check a foreign key that has been dropped.
    old.foreign_keys.retain(|key| now.foreign_key(key.oid).is_some());
    old.referenced_by.retain(|child| now.referenced_by.contains(child));
    // A new partition takes rows only from the default partition, whose own descriptor then changes.
    if let (RelationKind::Partitioned(old), RelationKind::Partitioned(new)) = (&old.kind, &mut new.kind)
        && how != TableUse::Read
        && new.partitions.includes(&old.partitions)
    {
        new.partitions = old.partitions.clone();
    }
    if how != TableUse::Read {
        let known: BTreeSet<Oid> = old.children.iter().copied().collect();
        new.children.retain(|child| known.contains(child));
    }
    old == new
}

/// Each index that may have been read must still be maintained, and a writer must have maintained all that exist now.
fn has_same_indexes(then: &TableDescriptor, now: &TableDescriptor, how: TableUse) -> bool {
    let is_kept = |old: &IndexDescriptor| match now.index(old.id) {
        Some(new) => erase_index(old, how) == erase_index(new, how),
        None => old.state == IndexState::WriteOnly,
    };
    then.indexes.iter().all(is_kept)
        && (how < TableUse::Write || now.indexes.iter().all(|index| then.index(index.id).is_some()))
}

/// A writer must have maintained the storage that is being filled now.
fn misses_rewrite(then: &TableDescriptor, now: &TableDescriptor, how: TableUse) -> bool {
    how >= TableUse::Write && now.rewrite.is_some() && now.next_storage() != then.next_storage()
}

fn erase_table(table: &TableDescriptor, how: TableUse) -> TableDescriptor {
    let blank = TableDescriptor::empty(table.oid, table.database, Oid(0), "", RelationKind::Virtual);
    let mut table = TableDescriptor {
        columns: table.columns.iter().map(|column| erase_column(column, how)).collect(),
        indexes: blank.indexes,
        rewrite: blank.rewrite,
        newer_constraints: blank.newer_constraints,
        // It is compared in the parent's scheme.
        own_bound: blank.own_bound,
        // Names, counters and settings that do not decide which rows are valid or how they are stored.
        schema: blank.schema,
        name: blank.name,
        min_version: blank.min_version,
        persistence: blank.persistence,
        next_index: blank.next_index,
        options: blank.options,
        colocate_with: blank.colocate_with,
        tenancy: blank.tenancy,
        replica_identity: blank.replica_identity,
        replica_index: blank.replica_index,
        // Privileges apply when a statement starts.
        owner: blank.owner,
        acl: blank.acl,
        column_acls: blank.column_acls,
        row_type_acl: blank.row_type_acl,
        row_security: blank.row_security,
        force_row_security: blank.force_row_security,
        policies: blank.policies,
        ..table.clone()
    };
    if how < TableUse::Write {
        (table.checks, table.foreign_keys, table.referenced_by, table.triggers) = Default::default();
        (table.foreign_keys_disabled, table.partition_of, table.constraint_epoch) = Default::default();
    }
    // Writers enforce a constraint whether or not it is validated.
    for check in &mut table.checks {
        (check.name, check.validated) = Default::default();
    }
    for key in &mut table.foreign_keys {
        (key.name, key.validated) = Default::default();
    }
    table.referenced_by.sort_unstable();
    table
}

fn erase_column(column: &ColumnDescriptor, how: TableUse) -> ColumnDescriptor {
    let mut column = column.clone();
    (column.name, column.statistics_target, column.dimensions, column.hints) = Default::default();
    if how < TableUse::Write {
        (column.domain, column.not_null, column.default, column.identity) = Default::default();
        if !column.is_virtual {
            column.generated = None;
        }
    }
    column
}

fn erase_index(index: &IndexDescriptor, how: TableUse) -> IndexDescriptor {
    // Writers maintain an index in every state.
    let mut index = IndexDescriptor { oid: Oid(0), state: IndexState::Public, ..index.clone() };
    (index.name, index.primary, index.constraint, index.options, index.parent, index.clustered) = Default::default();
    (index.marked_invalid, index.marked_unready) = (false, false);
    if how < TableUse::Write {
        (index.unique, index.deferrable, index.initially_deferred) = Default::default();
    }
    index
}

fn erase_definition(mut descriptor: Descriptor) -> Descriptor {
    let anonymous = (Oid(0), String::new(), Oid(0), Acl::default());
    match &mut descriptor {
        // The relation is used only as a row type, so only its columns are compared.
        Descriptor::Relation(table) => {
            let field = |column: &ColumnDescriptor| ColumnDescriptor {
                domain: column.domain,
                missing: None,
                ..erase_column(column, TableUse::Read)
            };
            let blank = TableDescriptor::empty(table.oid, table.database, Oid(0), "", RelationKind::Composite);
            *table = Arc::new(TableDescriptor { columns: table.columns.iter().map(field).collect(), ..blank });
        }
        Descriptor::Type(ty) => {
            let ty = Arc::make_mut(ty);
            (ty.schema, ty.name, ty.owner, ty.acl) = anonymous;
            match &mut ty.kind {
                // Labels are never removed, and keep their keys.
                TypeDefinition::Enum(labels) => labels.clear(),
                TypeDefinition::Domain(domain) => {
                    for check in &mut domain.checks {
                        (check.name, check.validated) = Default::default();
                    }
                }
                TypeDefinition::Range(range) => range.companions = None,
                TypeDefinition::Shell => {}
            }
        }
        Descriptor::Routine(routine) => {
            let routine = Arc::make_mut(routine);
            (routine.schema, routine.name, routine.owner, routine.acl) = anonymous;
        }
        _ => {}
    }
    descriptor
}

/// The name of a table that has got a foreign key to `table`. `is_exempt` tells the relations that are not compared.
pub(crate) fn child_with_new_key(
    table: &Table,
    then: &Catalog,
    now: &Catalog,
    is_exempt: &dyn Fn(Oid) -> bool,
) -> Option<String> {
    for oid in table.referenced_by.iter().copied().filter(|oid| !is_exempt(*oid)) {
        let (Some(old), Some(new)) = (then.table(oid), now.table(oid)) else { continue };
        if new.foreign_keys.iter().any(|key| key.target == table.oid && old.foreign_key(key.oid).is_none()) {
            return Some(new.name.clone());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use catalog::{ColumnId, IndexColumn, testing};
    use keyspace::{IndexId, TableId};
    use types::SqlType;

    use super::*;

    fn table() -> TableDescriptor {
        testing::table(Oid(16_400), Oid(2200), "t", &[("a", SqlType::INT4), ("b", SqlType::TEXT)])
    }

    fn verdicts(change: impl FnOnce(&mut TableDescriptor)) -> (bool, bool) {
        let mut changed = table();
        change(&mut changed);
        let (then, now) = (Arc::new(table()), Arc::new(changed));
        (is_unchanged(&then, &now, TableUse::Read), is_unchanged(&then, &now, TableUse::Write))
    }

    #[test]
    fn what_matters_to_readers_and_to_writers() {
        assert_eq!(verdicts(|_| ()), (true, true));
        assert_eq!(verdicts(|t| t.name = "u".into()), (true, true), "a rename is harmless");
        assert_eq!(verdicts(|t| t.columns[0].not_null = true), (true, false), "the writer did not check it");
        assert_eq!(verdicts(|t| t.kind = RelationKind::Table { storage: TableId(9) }), (false, false), "truncated");
        assert_eq!(verdicts(|t| t.columns[1].dropped = true), (false, false));
        assert_eq!(verdicts(|t| t.indexes[0].shards = Some(8)), (false, false), "the keys differ");
        assert_eq!(verdicts(|t| t.columns[0].domain = Some(Oid(7))), (true, false), "the writer did not check it");
        let index = IndexDescriptor::new(IndexId(2), Oid(16_401), "t_a_idx", vec![IndexColumn::new(ColumnId(1))]);
        assert_eq!(verdicts(|t| t.indexes.push(index)), (true, false), "the writer did not maintain the index");
        let add_column = |t: &mut TableDescriptor, missing: Option<&str>| {
            let column = ColumnDescriptor::new(t.next_column, 3, "c", SqlType::INT4);
            t.columns.push(ColumnDescriptor { missing: missing.map(str::to_owned), ..column });
            t.next_column.0 += 1;
        };
        assert_eq!(verdicts(|t| add_column(t, None)), (true, false), "the writer would erase its values");
        assert_eq!(verdicts(|t| add_column(t, Some("1"))), (false, false), "the reader has missed its values");
        assert_eq!(verdicts(|t| t.referenced_by.push(Oid(5))), (true, false), "the writer did not look for children");
    }
}
