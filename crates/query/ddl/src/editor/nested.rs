//! Reconciles a statement with the DDL that its functions and triggers run.
//!
//! Nested statements change the session's catalog, while the statement edits its own copy. Both sets of changes are
//! committed, so the catalog that the statement leaves must have both.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Catalog, ColumnId, Descriptor, DescriptorId, DescriptorKind, ObjectId, Table, TableDescriptor, TableUse,
};
use catalog_store::schema_diff;
use executor::change_notes::visit_writes;
use keyspace::{IndexId, index_span};
use sqlstate::{SqlError, SqlResult};
use txn::CommandId;
use types::{Oid, SqlType};

use super::{Editor, references};
use crate::DdlContext;

/// What a statement must remember to recognise the work of nested statements.
pub struct Nesting {
    /// The session's catalog when the statement last looked at it.
    session_catalog: Arc<Catalog>,
    /// The transaction's command when the statement began. Nested statements have later ones.
    first_command: CommandId,
    reserved: BTreeSet<DescriptorId>,
}

impl Nesting {
    pub fn new(cx: &DdlContext<'_>) -> Nesting {
        Nesting {
            session_catalog: cx.statements.session_catalog(),
            first_command: cx.txn.snapshot().command,
            reserved: BTreeSet::new(),
        }
    }

    /// Forbids nested statements to change a table on which the statement works.
    pub fn reserve(&mut self, table: Oid) {
        self.reserved.insert((DescriptorKind::Relation, table));
    }
}

/// Fails with 55006 if a nested statement has written to a table whose rules, indexes or storage the statement changes. Those
/// rows were written under the old definition, and the statement's scans have not seen them.
pub async fn check_writes(editor: &Editor<'_>) -> SqlResult<()> {
    if editor.cx.txn.snapshot().command == editor.nesting.first_command {
        return Ok(());
    }
    let tables = editor.edited.iter().filter_map(|id| editor.cx.catalog.table(id.1).zip(editor.catalog.table(id.1)));
    let changed: Vec<_> = tables.filter(|(old, new)| old.stores_rows() && invalidates_writes(old, new)).collect();
    for (old, _) in changed {
        let Some(storage) = old.storage() else { continue };
        let message = format!("cannot write to table \"{}\" in a function that its schema change calls", old.name);
        let refuse = |_: &[u8], _: Option<&[u8]>| Err(SqlError::new(sqlstate::OBJECT_IN_USE, message.clone()));
        visit_writes(editor.cx.txn, editor.nesting.first_command, index_span(storage, IndexId::PRIMARY), refuse)
            .await?;
    }
    Ok(())
}

/// Lets nested statements see the changes so far.
pub fn publish(editor: &mut Editor<'_>) -> SqlResult<()> {
    adopt_changes(editor)?;
    editor.nesting.session_catalog = editor.snapshot();
    editor.cx.statements.set_session_catalog(editor.nesting.session_catalog.clone());
    Ok(())
}

/// Takes over the changes of nested statements. Fails with 55006 if they collide with the statement's own.
pub fn adopt_changes(editor: &mut Editor<'_>) -> SqlResult<()> {
    let session = editor.cx.statements.session_catalog();
    if Arc::ptr_eq(&session, &editor.nesting.session_catalog) {
        return Ok(());
    }
    let nested = session.changed_since(&editor.nesting.session_catalog);
    if nested.is_empty() {
        return Ok(());
    }
    if nested.iter().any(|id| collides(editor, &session, *id)) {
        return Err(SqlError::new(
            sqlstate::OBJECT_IN_USE,
            "cannot change an object that is being used by an active schema change in this session",
        )
        .with_detail("A function or trigger that the statement called has changed an object that it uses."));
    }
    let mut merged = Catalog::clone(&session);
    for &(kind, oid) in &editor.edited {
        merged.share_size((kind, oid), &editor.catalog);
        match editor.descriptor((kind, oid)) {
            Some(descriptor) => merged.put_own(descriptor),
            None if merged.get(kind, oid).is_some() => merged.remove_own(kind, oid),
            None => {}
        }
    }
    editor.catalog = merged;
    editor.nesting.session_catalog = session;
    Ok(())
}

/// True if the statement works on the descriptor that a nested one has changed, uses its name, or needs it although
/// it is dropped. Also true if one of the two relies on columns that the other has changed.
fn collides(editor: &Editor<'_>, session: &Catalog, id: DescriptorId) -> bool {
    if editor.edited.contains(&id) || editor.nesting.reserved.contains(&id) {
        return true;
    }
    let mut own = editor.edited.iter().filter_map(|edited| editor.descriptor(*edited));
    match session.get(id.0, id.1) {
        Some((_, theirs)) => {
            misfits(session, &editor.catalog, &theirs).iter().any(|used| editor.edited.contains(used))
                || own.any(|own| share_a_name(&own, &theirs) || misfits(&editor.catalog, session, &own).contains(&id))
        }
        None => own.any(|own| references::of(&editor.catalog, editor.database(), &own).contains(&id)),
    }
}

/// TRUNCATE discards the rows that its triggers write, and a new foreign key to the table is validated after the last function.
fn invalidates_writes(old: &Table, new: &Table) -> bool {
    let new = Arc::new(TableDescriptor { referenced_by: old.referenced_by.clone(), ..TableDescriptor::clone(new) });
    old.truncations == new.truncations && !schema_diff::is_unchanged(old, &new, TableUse::Write)
}

/// The relations that have changed in `other` in a way that does not fit a descriptor of `source`.
fn misfits(source: &Catalog, other: &Catalog, descriptor: &Descriptor) -> BTreeSet<DescriptorId> {
    let versions = |oid: Oid| source.table(oid).zip(other.table(oid));
    let (mut found, mut is_table) = (BTreeSet::new(), false);
    if let Descriptor::Relation(table) = descriptor {
        is_table = table.is_table();
        found = source.types_stored_in(table);
        found.retain(|(_, oid)| versions(*oid).is_some_and(|(old, new)| !old.has_same_fields(new)));
    }
    for edge in descriptor.dependencies() {
        let id = edge.referenced.descriptor();
        let Some((old, new)) = versions(id.1).filter(|_| id != descriptor.id()) else { continue };
        let is_kept = |column: ColumnId| field(old, column) == field(new, column);
        let fits = match edge.referenced {
            ObjectId::Column { column, .. } => is_kept(column),
            _ if is_table => old.has_same_fields(new),
            // A new column does no harm to a view or a function.
            _ => old.visible_columns().all(|column| is_kept(column.id)),
        };
        if !fits {
            found.insert(id);
        }
    }
    found
}

fn field(table: &TableDescriptor, column: ColumnId) -> Option<(&str, SqlType)> {
    table.visible_columns().find(|it| it.id == column).map(|it| (it.name.as_str(), it.ty))
}

fn share_a_name(a: &Descriptor, b: &Descriptor) -> bool {
    let names = b.names();
    a.names().iter().any(|a| names.iter().any(|b| a.class == b.class && a.parent == b.parent && a.name == b.name))
}
