//! Transfers an object to another owner, if the current role may do so.

use catalog::{Descriptor, Privileges, RelationKind, Securable, SequenceDescriptor, Table};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::Editor;

/// A table's sequences get the new owner too.
pub fn of_relation(editor: &mut Editor<'_>, table: &Table, owner: Oid) -> SqlResult<()> {
    if let RelationKind::Sequence(SequenceDescriptor { owned_by: Some((linked, _)), .. }) = table.kind
        && table.owner != owner
    {
        let detail = format!("Sequence \"{}\" is linked to table \"{}\".", table.name, editor.table(linked).name);
        let message = format!("cannot change owner of sequence \"{}\"", table.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
    }
    let relations = editor.lookup().owned_sequences(table).into_iter().chain([table.clone()]);
    relations.into_iter().try_for_each(|relation| transfer(editor, Descriptor::Relation(relation), owner))
}

pub fn transfer(editor: &mut Editor<'_>, mut descriptor: Descriptor, owner: Oid) -> SqlResult<()> {
    if descriptor.owner() == Some(owner) {
        return Ok(());
    }
    if !editor.principal().is_superuser() {
        check_could_create(editor, &descriptor, owner)?;
    }
    check_needs_no_superuser(editor, &descriptor, owner)?;
    descriptor.set_owner(owner);
    editor.save(descriptor);
    Ok(())
}

/// Fails if the object is one that only a superuser may own, and `owner` is not one.
pub fn check_needs_no_superuser(editor: &Editor<'_>, descriptor: &Descriptor, owner: Oid) -> SqlResult<()> {
    let by_superuser = editor.principal().is_superuser();
    let (kind, name, variety) = match descriptor {
        _ if editor.catalog.is_superuser(owner) => return Ok(()),
        Descriptor::Subscription(subscription) => ("subscription", &subscription.name, "a"),
        Descriptor::EventTrigger(trigger) => ("event trigger", &trigger.name, "an"),
        Descriptor::Publication(it) if it.all_tables && !by_superuser => ("publication", &it.name, "a FOR ALL TABLES"),
        Descriptor::Publication(it) if !it.schemas.is_empty() && !by_superuser => {
            ("publication", &it.name, "a FOR TABLES IN SCHEMA")
        }
        _ => return Ok(()),
    };
    Err(SqlError::permission_denied(format!("permission denied to change owner of {kind} \"{name}\""))
        .with_hint(format!("The owner of {variety} {kind} must be a superuser.")))
}

/// A transfer may only achieve what dropping the object and creating it as the new owner would.
fn check_could_create(editor: &Editor<'_>, descriptor: &Descriptor, owner: Oid) -> SqlResult<()> {
    editor.current_role().require_member(owner)?;
    match (descriptor, descriptor.schema()) {
        (Descriptor::Database(_), _) => editor.current_role().require_create_db("change owner of database"),
        (_, Some(schema)) => {
            editor.catalog.principal(editor.database(), owner).require(&Securable::Schema(schema), Privileges::CREATE)
        }
        (_, None) => editor.principal().require(&Securable::Database(editor.database()), Privileges::CREATE),
    }
}
