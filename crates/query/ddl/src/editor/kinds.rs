//! Finds relations and types of the kind that a statement expects, and reports those of another kind.

use std::sync::Arc;

use catalog::{RelationKind, Table, TableDescriptor, TypeDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ObjectKind, ObjectName};
use types::Oid;

use crate::editor::lookup;
use crate::{Editor, command};

/// The kind under which statements name a relation.
pub fn kind_of(relation: &TableDescriptor) -> ObjectKind {
    match relation.kind {
        RelationKind::Table { .. }
        | RelationKind::Partitioned(_)
        | RelationKind::Hierarchy { .. }
        | RelationKind::Virtual => ObjectKind::Table,
        RelationKind::View { .. } => ObjectKind::View,
        RelationKind::MaterializedView { .. } => ObjectKind::MaterializedView,
        RelationKind::Sequence(_) => ObjectKind::Sequence,
        RelationKind::Composite => ObjectKind::Type,
    }
}

/// `"v" is not a table`.
pub fn is_not(name: &str, wanted: ObjectKind) -> SqlError {
    let article = if wanted == ObjectKind::Index { "an" } else { "a" };
    SqlError::new(
        sqlstate::WRONG_OBJECT_TYPE,
        format!("\"{name}\" is not {article} {}", command::keywords(wanted).to_lowercase()),
    )
}

pub fn relation(editor: &Editor<'_>, kind: ObjectKind, name: &ObjectName) -> SqlResult<Table> {
    if editor.lookup().find_index(name)?.is_some() {
        return Err(is_not(name.name.as_str(), kind));
    }
    let table = editor.lookup().user_relation(name)?;
    if kind_of(&table) == kind { Ok(table) } else { Err(is_not(&table.name, kind)) }
}

/// [`lookup::Lookup::user_relation`] for a statement that can have IF EXISTS.
pub fn relation_or_skip(editor: &Editor<'_>, name: &ObjectName, if_exists: bool) -> SqlResult<Option<Table>> {
    match editor.lookup().user_relation(name) {
        Err(error) if if_exists && lookup::is_missing(&error) => {
            editor.notices().skip_or_fail(true, lookup::no_relation(name)).map(|()| None)
        }
        found => found.map(Some),
    }
}

/// The OID of any type.
pub fn type_named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Oid> {
    let found = editor.catalog.resolve_type(&editor.path, editor.lookup().qualifier(name)?, name.name.as_str());
    found.ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{}\" does not exist", lookup::shown(name)))
    })
}

/// The descriptor of an enum, domain or range that a user created. The domains of `information_schema` are built in.
pub fn created_type(editor: &Editor<'_>, oid: Oid) -> Option<Arc<TypeDescriptor>> {
    editor.catalog.user_type(oid).filter(|ty| !builtin::is_builtin_schema(ty.schema)).cloned()
}

/// An object that cannot be dropped on its own, because it is built in or a part of another, cannot be altered either.
pub fn in_terms_of_alter(error: SqlError) -> SqlError {
    match error.0.message.strip_prefix("cannot drop ") {
        Some(rest) => SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot alter {rest}")),
        None => error,
    }
}
