//! Decides whether a schema change affects a transaction that has used the earlier descriptors.
//!
//! The patterns here name every field, so a new field of a table, column or index does not compile until it is classified.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Catalog, ColumnDescriptor, IndexDescriptor, IndexState, Table, TableDescriptor, TableUse, TypeDefinition,
};
use types::{Oid, UserTypeId, UserTypeKind};

/// True if the change from `then` to `now` does not affect this use.
pub(crate) fn is_unchanged(then: &Table, now: &Table, how: TableUse) -> bool {
    Arc::ptr_eq(then, now) || is_same_table(then, now, how > TableUse::Lock)
}

/// A reader relies on the storage, the columns, and the indexes that it may have used. A writer also relies on the indexes
/// that it maintains, the constraints that it checks and the triggers that it fires.
fn is_same_table(then: &TableDescriptor, now: &TableDescriptor, writes: bool) -> bool {
    let TableDescriptor {
        kind,
        columns,
        indexes,
        checks,
        foreign_keys,
        referenced_by,
        triggers,
        foreign_keys_disabled,
        partition_of,
        constraint_epoch,
        // Names, counters and settings that do not decide which rows are valid or how they are stored.
        min_version: _,
        oid: _,
        database: _,
        schema: _,
        name: _,
        persistence: _,
        next_column: _,
        next_index: _,
        options: _,
        replica_identity: _,
        replica_index: _,
        truncations: _,
        // Privileges apply when a statement starts.
        owner: _,
        acl: _,
        column_acls: _,
        row_type_acl: _,
        row_security: _,
        force_row_security: _,
        policies: _,
    } = then;
    // A reader has not used an unfinished index.
    let mut used_indexes = indexes.iter().filter(|index| writes || index.state != IndexState::WriteOnly);
    let has_same_rows = *kind == now.kind
        && are_same_columns(columns, &now.columns, writes)
        && used_indexes.all(|index| now.index(index.id).is_some_and(|now| is_same_index(index, now, writes)));
    if !has_same_rows || !writes {
        return has_same_rows;
    }
    // A dropped foreign key is ignored: checking it did no harm, and dropping its other table may not wait for the writer.
    indexes.len() == now.indexes.len()
        && (triggers, *foreign_keys_disabled) == (&now.triggers, now.foreign_keys_disabled)
        && (*partition_of, *constraint_epoch) == (now.partition_of, now.constraint_epoch)
        && checks.len() == now.checks.len()
        && checks.iter().zip(&now.checks).all(|(then, now)| then.oid == now.oid && then.condition == now.condition)
        && now.foreign_keys.iter().all(|now| foreign_keys.iter().any(|then| then.oid == now.oid))
        && now.referenced_by.iter().all(|child| referenced_by.contains(child))
}

fn are_same_columns(then: &[ColumnDescriptor], now: &[ColumnDescriptor], writes: bool) -> bool {
    then.len() == now.len() && then.iter().zip(now).all(|(then, now)| is_same_column(then, now, writes))
}

fn is_same_column(then: &ColumnDescriptor, now: &ColumnDescriptor, writes: bool) -> bool {
    let ColumnDescriptor {
        id,
        ty,
        missing,
        dropped,
        domain,
        not_null,
        generated,
        // `id` and `ty` determine these.
        attnum: _,
        hidden: _,
        collation: _,
        // A row with an earlier default is still valid.
        default: _,
        identity: _,
        // These have no effect on rows.
        name: _,
        statistics_target: _,
        dimensions: _,
        hints: _,
    } = then;
    (id, ty, missing, dropped) == (&now.id, &now.ty, &now.missing, &now.dropped)
        && (!writes || (domain, not_null, generated) == (&now.domain, &now.not_null, &now.generated))
}

fn is_same_index(then: &IndexDescriptor, now: &IndexDescriptor, writes: bool) -> bool {
    let IndexDescriptor {
        method,
        columns,
        include,
        shards,
        unique,
        nulls_not_distinct,
        exclusion,
        deferrable,
        // The entries of an index keep their meaning for as long as it has its id.
        id: _,
        expressions: _,
        predicate: _,
        collation_version: _,
        // Writers maintain an index in every state.
        state: _,
        // These have no effect on entries.
        oid: _,
        name: _,
        primary: _,
        constraint: _,
        initially_deferred: _,
        options: _,
        parent: _,
        clustered: _,
    } = then;
    let rules = (&now.unique, &now.nulls_not_distinct, &now.exclusion, &now.deferrable);
    (method, columns, include, shards) == (&now.method, &now.columns, &now.include, &now.shards)
        && (!writes || (unique, nulls_not_distinct, exclusion, deferrable) == rules)
}

/// The name of a table that has got a foreign key to `table`. `is_own` tells the relations that the transaction has changed.
pub(crate) fn child_with_new_key(
    table: &Table,
    then: &Catalog,
    now: &Catalog,
    is_own: &dyn Fn(Oid) -> bool,
) -> Option<String> {
    for oid in table.referenced_by.iter().copied().filter(|oid| !is_own(*oid)) {
        let (Some(old), Some(new)) = (then.table(oid), now.table(oid)) else { continue };
        if new.foreign_keys.iter().any(|key| key.target == table.oid && old.foreign_key(key.oid).is_none()) {
            return Some(new.name.clone());
        }
    }
    None
}

/// The name of a composite type whose attributes have changed, and whose values the rows of `table` contain at any depth.
/// A new constraint of a domain shows in the table's own descriptor, and a new enum label does not affect a writer.
pub(crate) fn changed_composite_type(
    table: &Table,
    then: &Catalog,
    now: &Catalog,
    is_own: &dyn Fn(Oid) -> bool,
) -> Option<String> {
    let mut pending: Vec<Oid> = table.visible_columns().map(|column| column.ty.oid).collect();
    let mut visited = BTreeSet::new();
    while let Some(ty) = pending.pop() {
        let Some(user) = UserTypeId::of(ty).filter(|user| visited.insert(user.object)) else { continue };
        let kind = match user.kind {
            UserTypeKind::Composite => {
                let (Some(old), Some(new)) = (then.table(user.object), now.table(user.object)) else { continue };
                if !is_own(old.oid) && !are_same_columns(&old.columns, &new.columns, true) {
                    return Some(old.name.clone());
                }
                pending.extend(old.visible_columns().map(|column| column.ty.oid));
                continue;
            }
            UserTypeKind::Multirange => UserTypeKind::Range,
            UserTypeKind::Enum | UserTypeKind::Domain | UserTypeKind::Range => user.kind,
        };
        match then.user_type(types::user_type(kind, user.object).oid).map(|descriptor| &descriptor.kind) {
            Some(TypeDefinition::Domain(domain)) => pending.push(domain.base.oid),
            Some(TypeDefinition::Range(range)) => pending.push(range.subtype),
            Some(TypeDefinition::Enum(_)) | None => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use catalog::{ColumnId, IndexColumn, RelationKind, testing};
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
        assert_eq!(verdicts(|t| t.referenced_by.push(Oid(5))), (true, false), "the writer did not look for children");
    }
}
