//! CREATE and ALTER SEQUENCE.

use catalog::{ColumnId, RelationKind, SequenceDescriptor, Table, TableDescriptor};
use catalog_store::sequence::{current_state, options, value_key};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateSequence, ObjectKind, ObjectName, ObjectReference, SequenceOption};
use txn::{SequenceState, TxnError};
use types::{Oid, SqlType};

use crate::editor::{creation, storage};
use crate::relation::sequences::{
    Owner, SequenceSpec, allocate, begin, check_in_range, persistence, save, write_ahead,
};
use crate::{Editor, address};

pub async fn create(editor: &mut Editor<'_>, create: &CreateSequence) -> SqlResult<()> {
    let destination = creation::destination(editor, &create.name, create.persistence).await?;
    let (schema, name) = (destination.schema, create.name.name.as_str());
    if creation::skips_existing(editor, schema, name, create.if_not_exists)? {
        return Ok(());
    }
    let mut sequence = spec(editor, SequenceSpec::new(SqlType::INT8), &create.options)?;
    let owner = sequence.take_owner();
    let mut descriptor = allocate(editor, sequence).await?;
    if let Some(owner) = owner {
        descriptor.owned_by = find_owner(editor, &owner, schema, editor.cx.user)?;
    }
    let relation = creation::new_relation(editor, &destination, name, RelationKind::Sequence(descriptor)).await?;
    save(editor, relation);
    Ok(())
}

fn spec(editor: &Editor<'_>, base: SequenceSpec, options: &[SequenceOption]) -> SqlResult<SequenceSpec> {
    if let Some(SequenceOption::SequenceName(_)) =
        options.iter().find(|option| matches!(option, SequenceOption::SequenceName(_)))
    {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid sequence option SEQUENCE NAME"));
    }
    base.with(editor, options)
}

pub async fn alter(
    editor: &mut Editor<'_>,
    name: &ObjectName,
    if_exists: bool,
    options: &[SequenceOption],
) -> SqlResult<()> {
    let object = ObjectReference::new(ObjectKind::Sequence, name.clone());
    match address::resolve_for_alter(editor, &object, if_exists)? {
        Some(sequence) => change(editor, &editor.table(sequence.oid()), options).await,
        None => Ok(()),
    }
}

/// Applies options to an existing sequence. It gets a new storage id if it may go back to used values, so that a rollback
/// restores its position.
pub async fn change(editor: &mut Editor<'_>, table: &Table, options: &[SequenceOption]) -> SqlResult<()> {
    let RelationKind::Sequence(old) = &table.kind else { unreachable!("the caller has checked the kind") };
    let mut sequence = spec(editor, SequenceSpec::of(old), options)?;
    let owner = sequence.take_owner();
    let is_identity =
        |(owner, column)| editor.table(owner).column(column).and_then(|it| it.identity_sequence()) == Some(table.oid);
    if owner.is_some() && old.owned_by.is_some_and(is_identity) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot change ownership of identity sequence"));
    }
    let restart = sequence.restart;
    let mut descriptor = sequence.into_descriptor(old.storage);
    descriptor.owned_by = match owner {
        Some(owner) => find_owner(editor, &owner, table.schema, table.owner)?,
        None => old.owned_by,
    };
    if let Some(at) = restart {
        let at = at.unwrap_or(descriptor.start);
        check_in_range(&descriptor, at, "RESTART")?;
        restart_at(editor, &mut descriptor, at).await?;
    } else if (descriptor.start, descriptor.min, descriptor.max) != (old.start, old.min, old.max) {
        keep_position(editor, old, &descriptor).await?;
    }
    if restart.is_none() && may_repeat_values(old, &descriptor) {
        let state = state_of(editor, old).await?;
        storage::drop_rows(editor, old.storage);
        descriptor.storage = editor.cx.ids.storage().await?;
        write_ahead(editor, descriptor.storage, state).await?;
    }
    let mut changed = TableDescriptor::clone(table);
    changed.kind = RelationKind::Sequence(descriptor);
    if let Some(persistence) = persistence(options) {
        if table.is_temporary() {
            let message = format!("cannot change logged status of table \"{}\" because it is temporary", table.name);
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        changed.persistence = persistence;
    }
    save(editor, changed);
    Ok(())
}

/// Whether the new options can lead to values that the old ones would give only once.
fn may_repeat_values(old: &SequenceDescriptor, new: &SequenceDescriptor) -> bool {
    let course = |it: &SequenceDescriptor| (it.increment, it.min, it.max, it.cycle);
    (old.increment > 0) != (new.increment > 0) || new.cycle && course(old) != course(new)
}

async fn state_of(editor: &Editor<'_>, sequence: &SequenceDescriptor) -> SqlResult<SequenceState> {
    Ok(current_state(sequence, editor.cx.used.cache().client()).await?)
}

/// Makes `at` the next value, under a new storage id.
async fn restart_at(editor: &mut Editor<'_>, descriptor: &mut SequenceDescriptor, at: i64) -> SqlResult<()> {
    storage::drop_rows(editor, descriptor.storage);
    descriptor.storage = editor.cx.ids.storage().await?;
    // A sequence without a stored state is at its start value.
    if at != descriptor.start {
        write_ahead(editor, descriptor.storage, SequenceState { last_value: at, is_called: false }).await?;
    }
    Ok(())
}

/// Without RESTART a sequence continues from its current value, which must be within the new bounds. An unused
/// sequence is at its old start value, which is stored before the descriptor gets a new one.
async fn keep_position(editor: &Editor<'_>, old: &SequenceDescriptor, new: &SequenceDescriptor) -> SqlResult<()> {
    let state = state_of(editor, old).await?;
    check_in_range(new, state.last_value, "RESTART")?;
    if new.start == old.start || state != SequenceState::initial(options(old)) {
        return Ok(());
    }
    let txn = begin(editor).await?;
    txn.writes().put_new(value_key(old.storage), state.encode())?;
    match txn.commit().await {
        // A state was stored already.
        Ok(_) | Err(TxnError::KeyExists { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// `schema` and `role` are the sequence's.
fn find_owner(editor: &Editor<'_>, owner: &Owner, schema: Oid, role: Oid) -> SqlResult<Option<(Oid, ColumnId)>> {
    let Some((table_name, column_name)) = owner else { return Ok(None) };
    let table = editor.lookup().relation(table_name)?;
    if !table.is_table() {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("sequence cannot be owned by relation \"{}\"", table.name),
        ));
    }
    if table.owner != role {
        let message = "sequence must have same owner as table it is linked to";
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    if table.schema != schema {
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "sequence must be in same schema as table it is linked to",
        ));
    }
    let Some(column) = table.column_named(&column_name.text) else {
        let message = format!("column \"{column_name}\" of relation \"{}\" does not exist", table.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
    };
    Ok(Some((table.oid, column.id)))
}
