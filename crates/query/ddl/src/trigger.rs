//! CREATE TRIGGER, and the renaming of triggers.

use std::collections::BTreeSet;

use catalog::{
    ColumnDescriptor, ColumnId, ObjectId, StoredExpr, Table, TableDescriptor, TriggerDescriptor, TriggerEvent,
    TriggerTiming,
};
use functions::Expr;
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateTrigger, Name, ObjectKind, ObjectName, SourceExpr, TriggerEvents};
use types::Oid;

use crate::editor::{kinds, lookup};
use crate::relation::triggers::insert;
use crate::relation::{columns, partitions};
use crate::removal::remove;
use crate::routine::signature;
use crate::routine::signature::TRIGGER_TYPE;
use crate::{Editor, table};

pub async fn create(editor: &mut Editor<'_>, create: &CreateTrigger) -> SqlResult<()> {
    let old = editor.lookup().user_relation(&create.table)?;
    let mut trigger = TriggerDescriptor {
        for_each_row: create.for_each_row,
        arguments: create.arguments.clone(),
        ..TriggerDescriptor::new(
            editor.cx.new_oid().await?,
            create.name.as_str(),
            create.timing,
            events(&create.events),
            Oid(0),
        )
    };
    check_relation_kind(&old, &trigger)?;
    check_timing(&trigger, create)?;
    set_transition_tables(&old, &mut trigger, create)?;
    trigger.condition = create.when.as_ref().map(|when| bind_condition(editor, &old, &trigger, when)).transpose()?;
    trigger.function = function(editor, &create.function)?;
    trigger.columns = update_columns(&old, &create.events.update_columns)?;
    if let Some(constraint) = &create.constraint {
        trigger.constraint = Some(editor.cx.new_oid().await?);
        trigger.referenced_table =
            constraint.referenced.as_ref().map(|name| editor.lookup().relation(name)).transpose()?.map(|it| it.oid);
        (trigger.deferrable, trigger.initially_deferred) =
            (constraint.deferral.deferrable, constraint.deferral.initially_deferred);
    }
    let mut table = TableDescriptor::clone(&old);
    if let Some(replaced) = old.trigger_named(&trigger.name).filter(|_| create.or_replace) {
        if replaced.constraint.is_some() || replaced.parent.is_some() {
            let message = format!(
                "trigger \"{}\" for relation \"{}\" is a constraint trigger or a child trigger",
                trigger.name, old.name
            );
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        trigger.oid = replaced.oid;
        drop_copies(editor, &old, replaced.oid)?;
        table.triggers.retain(|other| other.oid != replaced.oid);
    }
    if create.or_replace && create.for_each_row {
        drop_namesakes_of_partitions(editor, &old, &trigger.name)?;
    }
    insert(&mut table, trigger)?;
    editor.save_table(table);
    if create.for_each_row { table::alter::propagate(editor, old.oid).await } else { Ok(()) }
}

fn events(written: &TriggerEvents) -> Vec<TriggerEvent> {
    use TriggerEvent::{Delete, Insert, Truncate, Update};
    let all =
        [(written.insert, Insert), (written.delete, Delete), (written.update, Update), (written.truncate, Truncate)];
    all.into_iter().filter_map(|(is_listed, event)| is_listed.then_some(event)).collect()
}

fn check_relation_kind(table: &TableDescriptor, trigger: &TriggerDescriptor) -> SqlResult<()> {
    let (name, is_instead) = (&table.name, trigger.timing == TriggerTiming::InsteadOf);
    let (kind, detail) = match kinds::kind_of(table) {
        ObjectKind::Table if is_instead => ("table", "Tables cannot have INSTEAD OF triggers."),
        ObjectKind::View if !is_instead && trigger.for_each_row => {
            ("view", "Views cannot have row-level BEFORE or AFTER triggers.")
        }
        ObjectKind::View if trigger.events.contains(&TriggerEvent::Truncate) => {
            ("view", "Views cannot have TRUNCATE triggers.")
        }
        ObjectKind::Table | ObjectKind::View => return Ok(()),
        _ => return Err(lookup::wrong_relation_kind(format!("relation \"{name}\" cannot have triggers"), table)),
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is a {kind}")).with_detail(detail))
}

fn check_timing(trigger: &TriggerDescriptor, create: &CreateTrigger) -> SqlResult<()> {
    let is_instead = trigger.timing == TriggerTiming::InsteadOf;
    let rules = [
        (trigger.for_each_row && create.events.truncate, "TRUNCATE FOR EACH ROW triggers are not supported"),
        (is_instead && !trigger.for_each_row, "INSTEAD OF triggers must be FOR EACH ROW"),
        (is_instead && create.when.is_some(), "INSTEAD OF triggers cannot have WHEN conditions"),
        (is_instead && !create.events.update_columns.is_empty(), "INSTEAD OF triggers cannot have column lists"),
        (create.or_replace && create.constraint.is_some(), "CREATE OR REPLACE CONSTRAINT TRIGGER is not supported"),
    ];
    first_violation(sqlstate::FEATURE_NOT_SUPPORTED, &rules)
}

fn set_transition_tables(
    table: &TableDescriptor,
    trigger: &mut TriggerDescriptor,
    create: &CreateTrigger,
) -> SqlResult<()> {
    let events = &create.events;
    for transition in &create.transitions {
        if !table.is_table() {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is a view", table.name))
                .with_detail("Triggers on views cannot have transition tables."));
        }
        let is_partitioned = table.partition_of.is_some() || table.partition_scheme().is_some();
        let is_after = trigger.timing == TriggerTiming::After;
        first_violation(
            sqlstate::INVALID_OBJECT_DEFINITION,
            &[(!is_after, "transition table name can only be specified for an AFTER trigger")],
        )?;
        let unsupported = [
            (!transition.is_table, "ROW variable naming in the REFERENCING clause is not supported"),
            (
                is_partitioned && trigger.for_each_row,
                "ROW triggers with transition tables are not supported on partitions",
            ),
            (
                !table.inherits.is_empty() && trigger.for_each_row,
                "ROW triggers with transition tables are not supported on inheritance children",
            ),
            (events.truncate, "TRUNCATE triggers with transition tables are not supported"),
            (trigger.events.len() > 1, "transition tables cannot be specified for triggers with more than one event"),
            (!events.update_columns.is_empty(), "transition tables cannot be specified for triggers with column lists"),
        ];
        first_violation(sqlstate::FEATURE_NOT_SUPPORTED, &unsupported)?;
        let (slot, version, is_available, needs) = match transition.is_new {
            true => (&mut trigger.new_table, "NEW", !events.delete, "an INSERT"),
            false => (&mut trigger.old_table, "OLD", !events.insert, "a DELETE"),
        };
        if !is_available {
            let message = format!("{version} TABLE can only be specified for {needs} or UPDATE trigger");
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
        if slot.replace(transition.name.text.clone()).is_some() {
            let message = format!("{version} TABLE cannot be specified multiple times");
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
    }
    if trigger.old_table.is_some() && trigger.old_table == trigger.new_table {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "OLD TABLE name and NEW TABLE name cannot be the same",
        ));
    }
    Ok(())
}

fn first_violation(state: &'static str, rules: &[(bool, &str)]) -> SqlResult<()> {
    rules
        .iter()
        .find(|(is_violated, _)| *is_violated)
        .map_or(Ok(()), |(_, message)| Err(SqlError::new(state, *message)))
}

fn bind_condition(
    editor: &Editor<'_>,
    table: &TableDescriptor,
    trigger: &TriggerDescriptor,
    when: &SourceExpr,
) -> SqlResult<StoredExpr> {
    let condition = editor.binder().bind_expr(&when.expr, Definition::TriggerWhen(table))?;
    let columns: Vec<&ColumnDescriptor> = table.row_columns().collect();
    let reads = |matches: &dyn Fn(Option<usize>) -> bool| {
        condition
            .any(&mut |node| matches!(node, Expr::Column { index, .. } if matches(index.checked_sub(columns.len()))))
    };
    let (reads_old, reads_new) = (reads(&|in_new| in_new.is_none()), reads(&|in_new| in_new.is_some()));
    let reads_generated = reads(&|in_new| in_new.is_some_and(|position| columns[position].generated.is_some()));
    let rules = [
        (
            !trigger.for_each_row && (reads_old || reads_new),
            "statement trigger's WHEN condition cannot reference column values",
        ),
        (
            reads_old && trigger.events.contains(&TriggerEvent::Insert),
            "INSERT trigger's WHEN condition cannot reference OLD values",
        ),
        (
            reads_new && trigger.events.contains(&TriggerEvent::Delete),
            "DELETE trigger's WHEN condition cannot reference NEW values",
        ),
        (
            reads_generated && trigger.timing == TriggerTiming::Before,
            "BEFORE trigger's WHEN condition cannot reference NEW generated columns",
        ),
    ];
    first_violation(sqlstate::INVALID_OBJECT_DEFINITION, &rules)?;
    Ok(StoredExpr::of_trigger_rows(table, condition))
}

fn function(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Oid> {
    let function = signature::exact(editor, name, &[])?;
    if function.result() != TRIGGER_TYPE {
        let message = format!("function {} must return type trigger", lookup::shown(name));
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(Oid(function.id().0))
}

fn update_columns(table: &TableDescriptor, names: &[Name]) -> SqlResult<Vec<ColumnId>> {
    let mut ids = Vec::new();
    for name in names {
        let id = columns::named(table, name.as_str())?.id;
        if ids.contains(&id) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
        }
        ids.push(id);
    }
    Ok(ids)
}

/// A trigger and its copies in the partitions of its table, each with the OID of its table.
fn with_copies(editor: &Editor<'_>, table: &Table, trigger: Oid) -> Vec<(Oid, Oid)> {
    let mut oids = BTreeSet::from([trigger]);
    let mut found = vec![(table.oid, trigger)];
    for partition in partitions::tree(editor, table).iter().skip(1) {
        if let Some(copy) = partition.triggers.iter().find(|it| it.parent.is_some_and(|parent| oids.contains(&parent)))
        {
            oids.insert(copy.oid);
            found.push((partition.oid, copy.oid));
        }
    }
    found
}

fn drop_copies(editor: &mut Editor<'_>, table: &Table, trigger: Oid) -> SqlResult<()> {
    let copies = with_copies(editor, table, trigger).into_iter().skip(1);
    remove::all(editor, &copies.map(|(table, trigger)| ObjectId::Trigger { table, trigger }).collect::<Vec<_>>())
}

/// OR REPLACE also replaces the triggers of that name that were created on the partitions themselves.
fn drop_namesakes_of_partitions(editor: &mut Editor<'_>, table: &Table, name: &str) -> SqlResult<()> {
    for partition in partitions::tree(editor, table).into_iter().filter(|it| it.oid != table.oid) {
        if let Some(own) = partition.trigger_named(name).filter(|it| it.parent.is_none() && it.constraint.is_none()) {
            drop_copies(editor, &partition, own.oid)?;
            remove::all(editor, &[ObjectId::Trigger { table: partition.oid, trigger: own.oid }])?;
        }
    }
    Ok(())
}

pub fn rename(editor: &mut Editor<'_>, table: Oid, trigger: Oid, to: &str) -> SqlResult<()> {
    let table = editor.table(table);
    if let Some(copy) = table.triggers.iter().find(|it| it.oid == trigger && it.parent.is_some()) {
        let message = format!("cannot rename trigger \"{}\" on table \"{}\"", copy.name, table.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    for (table, trigger) in with_copies(editor, &table, trigger) {
        let mut table = editor.edit_table(table);
        let position = table.triggers.iter().position(|it| it.oid == trigger).expect("the trigger was just found");
        let renamed = TriggerDescriptor { name: to.to_owned(), ..table.triggers.remove(position) };
        insert(&mut table, renamed)?;
        editor.save_table(table);
    }
    Ok(())
}
