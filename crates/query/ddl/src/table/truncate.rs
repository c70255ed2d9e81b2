//! TRUNCATE: an empty table under a new storage id.

use std::collections::BTreeSet;

use catalog::{ObjectId, Table, TableDescriptor, TriggerEvent, TriggerTiming};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{DropBehavior, ObjectKind, SequenceOption, Truncate};
use types::Oid;

use crate::editor::{kinds, nested, phases, storage};
use crate::relation::inheritance;
use crate::{Editor, sequence};

pub async fn truncate(editor: &mut Editor<'_>, truncate: &Truncate) -> SqlResult<()> {
    let tables = targets(editor, truncate)?;
    for table in &tables {
        editor.nesting.reserve(table.oid);
    }
    for table in tables.iter().filter(|table| has_trigger(table, TriggerTiming::Before)) {
        let context = editor.executor();
        executor::write::fire_truncate_triggers(&context, table, TriggerTiming::Before).await?;
        nested::adopt_changes(editor)?;
    }
    for table in &tables {
        empty(editor, table.oid).await?;
        if truncate.restart_identity {
            for sequence in editor.lookup().owned_sequences(table) {
                sequence::change(editor, &sequence, &[SequenceOption::Restart(None)]).await?;
            }
        }
    }
    let with_trigger = tables.iter().filter(|table| has_trigger(table, TriggerTiming::After));
    editor.effects.truncated = with_trigger.map(|table| editor.table(table.oid)).collect();
    editor.effects.emptied = tables;
    Ok(())
}

fn has_trigger(table: &TableDescriptor, timing: TriggerTiming) -> bool {
    table.triggers.iter().any(|trigger| trigger.timing == timing && trigger.events.contains(&TriggerEvent::Truncate))
}

pub async fn empty(editor: &mut Editor<'_>, table: Oid) -> SqlResult<()> {
    editor.lock_with_dependents(ObjectId::Relation(table));
    // A stream looks for phases only in a transaction that has changed a descriptor, and a root may have no partitions.
    let is_published_root = phases::is_published_root(editor.changes(), &editor.table(table));
    let mut table = editor.edit_table(table);
    if table.stores_rows() || is_published_root {
        storage::replace(editor, &mut table).await?;
        table.truncations = Some(table.truncations.map_or(1, |count| count.wrapping_add(1)));
        editor.save_table(table);
    }
    Ok(())
}

/// The named tables and their descendants. With CASCADE, also the tables that reference them, recursively.
fn targets(editor: &Editor<'_>, truncate: &Truncate) -> SqlResult<Vec<Table>> {
    let mut tables: Vec<Table> = Vec::new();
    let mut known = BTreeSet::new();
    for (name, only) in truncate.tables.iter().zip(&truncate.only) {
        editor.cx.check_cancellation()?;
        let table = kinds::relation(editor, ObjectKind::Table, name)?;
        if table.partition_scheme().is_some() && *only {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot truncate only a partitioned table")
                .with_hint("Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly."));
        }
        let reached = if *only { vec![table] } else { inheritance::tree(editor, &table) };
        tables.extend(reached.into_iter().filter(|table| known.insert(table.oid)));
    }
    let mut next = 0;
    while let Some(table) = tables.get(next).cloned() {
        next += 1;
        for child in table.referenced_by.iter().filter(|oid| known.insert(**oid)).map(|oid| editor.table(*oid)) {
            if truncate.behavior == DropBehavior::Restrict {
                return Err(referenced(&table, &child));
            }
            editor
                .notices()
                .notice(sqlstate::SUCCESSFUL_COMPLETION, format!("truncate cascades to table \"{}\"", child.name));
            tables.push(child);
        }
    }
    Ok(tables)
}

fn referenced(table: &TableDescriptor, child: &TableDescriptor) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot truncate a table referenced in a foreign key constraint")
        .with_detail(format!("Table \"{}\" references \"{}\".", child.name, table.name))
        .with_hint(format!("Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.", child.name))
}
