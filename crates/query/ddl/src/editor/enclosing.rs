//! Refuses the changes that would break a statement whose function or trigger runs the DDL.

use catalog::{DescriptorKind, Table};
use sqlstate::{SqlError, SqlResult};

use super::changes::Changes;

/// Fails with 55006 if the statement has changed the storage or the indexes on which the plan of an enclosing statement
/// relies. That includes the tables in which the plan checks foreign keys.
pub fn check(changes: Changes<'_>, tag: &str) -> SqlResult<()> {
    let statements = changes.cx.statements;
    let relations = changes.edited.iter().filter(|id| id.0 == DescriptorKind::Relation);
    for old in relations.filter_map(|id| changes.before.table(id.1)).filter(|old| old.stores_rows()) {
        let new = changes.after.table(old.oid);
        // An index that is only dropped does no harm: its entries stay until they are below the GC threshold.
        let built = || new.into_iter().flat_map(|new| &new.indexes).filter(|index| old.index(index.id).is_none());
        let is_replaced = new.is_some_and(|new| new.storage() != old.storage())
            || built().any(|index| old.indexes.iter().any(|before| before.oid == index.oid));
        // A default partition has narrower bounds once it gets a sibling.
        let has_new_bounds =
            old.partition_of.is_some() && new.is_some_and(|new| new.constraint_epoch != old.constraint_epoch);
        let is_changed = is_replaced || has_new_bounds || new.is_none() || built().next().is_some();
        if (is_changed && statements.is_in_use(old.oid)) || (is_replaced && statements.is_being_checked(old.oid)) {
            let message =
                format!("cannot {tag} \"{}\" because it is being used by active queries in this session", old.name);
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
        }
    }
    check_rows_of_triggers(changes)
}

/// Fails with 55006 if the statement adds or drops a field of values that an enclosing statement passes to triggers.
/// That statement keeps making them with the former fields.
fn check_rows_of_triggers(changes: Changes<'_>) -> SqlResult<()> {
    let fields = |relation: &Table| relation.visible_columns().map(|column| column.id).collect::<Vec<_>>();
    let passes_rows = |relation: &Table| {
        relation.triggers.iter().any(|it| it.for_each_row || it.old_table.is_some() || it.new_table.is_some())
    };
    let relations = changes.edited.iter().filter(|id| id.0 == DescriptorKind::Relation);
    let versions = relations.filter_map(|id| changes.before.table(id.1).zip(changes.after.table(id.1)));
    for (old, _) in versions.filter(|(old, new)| fields(old) != fields(new)) {
        let mut users = changes.before.relations_containing(old.oid).into_iter();
        if let Some(user) = users.find(|it| passes_rows(it) && changes.cx.statements.is_being_written(it.oid)) {
            let message = format!("cannot alter type \"{}\" while the triggers of \"{}\" use it", old.name, user.name);
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
        }
    }
    Ok(())
}
