//! Enum types. A label's key never changes, so adding or renaming a label touches no row.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{EnumLabel, TypeDefinition, TypeDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterEnum, EnumChange, ObjectName};
use types::{NAME_BYTES_MAX, Oid, SqlType, UserTypeKind, enum_keys};

use crate::Editor;
use crate::editor::kinds;

pub async fn create(editor: &mut Editor<'_>, name: &ObjectName, written: &[String]) -> SqlResult<()> {
    let mut labels = Vec::with_capacity(written.len());
    let mut seen = BTreeSet::new();
    for (position, (label, key)) in written.iter().zip(enum_keys::initial(written.len())).enumerate() {
        check_length(label)?;
        if !seen.insert(label) {
            let message = format!("enum label \"{label}\" used more than once");
            return Err(SqlError::new(sqlstate::UNIQUE_VIOLATION, message));
        }
        labels.push(EnumLabel {
            oid: editor.cx.new_oid().await?,
            name: label.clone(),
            key: key.into(),
            sort_order: position as f32 + 1.0,
        });
    }
    let ty = super::new_type(editor, name, UserTypeKind::Enum, TypeDefinition::Enum(labels)).await?;
    editor.save(ty);
    Ok(())
}

pub async fn alter(editor: &mut Editor<'_>, alter: &AlterEnum) -> SqlResult<()> {
    let oid = kinds::type_named(editor, &alter.name)?;
    if editor.catalog.is_shell(oid) {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{}\" is only a shell", alter.name.name)));
    }
    let Some(old) = editor.catalog.user_type(oid).filter(|_| SqlType::from(oid).is_enum()).cloned() else {
        let message = format!("{} is not an enum", editor.lookup().type_name(oid));
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    };
    let mut labels = old.labels().to_vec();
    match &alter.change {
        EnumChange::Add { label, if_not_exists, before, after } => {
            check_length(label)?;
            if let Err(error) = check_free(&labels, label) {
                return editor.notices().skip_or_fail(*if_not_exists, error);
            }
            let position = match (before, after) {
                (Some(next), _) => position_of(&labels, next)?,
                (_, Some(previous)) => position_of(&labels, previous)? + 1,
                (None, None) => labels.len(),
            };
            insert(&mut labels, position, editor.cx.new_oid().await?, label);
        }
        EnumChange::Rename { from, to } => {
            check_length(to)?;
            let position = position_of(&labels, from)?;
            check_free(&labels, to)?;
            labels[position].name.clone_from(to);
        }
    }
    editor.save(TypeDescriptor { kind: TypeDefinition::Enum(labels), ..Arc::unwrap_or_clone(old) });
    Ok(())
}

fn insert(labels: &mut Vec<EnumLabel>, position: usize, oid: Oid, name: &str) {
    let (previous, next) = (labels[..position].last(), labels.get(position));
    let mut key = enum_keys::between(previous.map(|label| &label.key[..]), next.map(|label| &label.key[..]));
    // A variable can keep the value of a label that is rolled back. OIDs are never reused, so with this suffix no later
    // label gets the same key. The order is decided before the suffix, and a key has no trailing zeros.
    key.extend(oid.0.to_be_bytes());
    while key.pop_if(|byte| *byte == 0).is_some() {}
    let sort_order = match (previous, next) {
        (Some(previous), Some(next)) => previous.sort_order.midpoint(next.sort_order),
        (Some(previous), None) => previous.sort_order + 1.0,
        (None, Some(next)) => next.sort_order - 1.0,
        (None, None) => 1.0,
    };
    labels.insert(position, EnumLabel { oid, name: name.to_owned(), key: key.into(), sort_order });
    // Repeated halving exhausts the precision of `enumsortorder`.
    if !labels.is_sorted_by(|a, b| a.sort_order < b.sort_order) {
        labels.iter_mut().enumerate().for_each(|(position, label)| label.sort_order = position as f32 + 1.0);
    }
}

fn position_of(labels: &[EnumLabel], name: &str) -> SqlResult<usize> {
    let position = labels.iter().position(|label| label.name == name);
    position.ok_or_else(|| SqlError::invalid_parameter(format!("\"{name}\" is not an existing enum label")))
}

fn check_free(labels: &[EnumLabel], name: &str) -> SqlResult<()> {
    if labels.iter().any(|label| label.name == name) {
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("enum label \"{name}\" already exists")));
    }
    Ok(())
}

fn check_length(label: &str) -> SqlResult<()> {
    if label.len() > NAME_BYTES_MAX {
        return Err(SqlError::new(sqlstate::INVALID_NAME, format!("invalid enum label \"{label}\""))
            .with_detail(format!("Labels must be {NAME_BYTES_MAX} bytes or less.")));
    }
    Ok(())
}
