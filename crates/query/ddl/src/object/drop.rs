//! DROP.

use catalog::{ObjectId, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{DropBehavior, DropObjects, ObjectKind, ObjectName, ObjectReference};

use crate::editor::{kinds, lookup};
use crate::removal::cascade;
use crate::{Editor, address, command, database, index, role};

pub fn drop_objects(editor: &mut Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    match drop.kind {
        ObjectKind::Database => return database::drop_databases(editor, drop),
        ObjectKind::Role => return role::drop_roles(editor, drop),
        _ => {}
    }
    if drop.concurrently && drop.names.len() > 1 {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "DROP INDEX CONCURRENTLY does not support dropping multiple objects",
        ));
    }
    if drop.concurrently && drop.behavior == DropBehavior::Cascade {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "DROP INDEX CONCURRENTLY does not support CASCADE"));
    }
    if drop.concurrently
        && let Some((table, index)) = editor.lookup().find_index(&drop.names[0])?
    {
        if !table.stores_rows() {
            let message = format!("cannot drop partitioned index \"{}\" concurrently", drop.names[0].name);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if !table.is_temporary() {
            return index::online::retire(editor, table.oid, index);
        }
    }
    let reference = |name: &ObjectName| ObjectReference {
        member: drop.member.clone(),
        ..ObjectReference::new(drop.kind, name.clone())
    };
    let objects: Vec<ObjectReference> = drop.names.iter().map(reference).collect();
    drop_references(editor, &objects, drop.if_exists, drop.behavior)
}

pub fn drop_references(
    editor: &mut Editor<'_>,
    objects: &[ObjectReference],
    if_exists: bool,
    behavior: DropBehavior,
) -> SqlResult<()> {
    let mut roots = Vec::new();
    for object in objects {
        match address::resolve(editor, object).map_err(|error| in_terms_of_drop(editor, object, error)) {
            Ok(ObjectId::Schema(oid)) if builtin::is_builtin_schema(oid) => {
                let name = editor.catalog.schema_name(oid);
                let message = format!("cannot drop schema {name} because it is required by the database system");
                return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
            }
            Ok(ObjectId::Routine(oid))
                if object.kind == ObjectKind::Function
                    && editor.catalog.routine(oid).is_some_and(|it| it.aggregate().is_some()) =>
            {
                return Err(SqlError::new(
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("\"{}\" is an aggregate function", lookup::shown(&object.name)),
                )
                .with_hint("Use DROP AGGREGATE to drop aggregate functions."));
            }
            Ok(found) => roots.push(found),
            Err(error) => editor.notices().skip_or_fail(if_exists && lookup::is_missing(&error), error)?,
        }
    }
    cascade::drop_all(editor, &roots, behavior)
}

/// DROP names the kind of a missing relation, and suggests the right statement for one of another kind.
fn in_terms_of_drop(editor: &Editor<'_>, object: &ObjectReference, error: SqlError) -> SqlError {
    use ObjectKind::{ForeignTable, Index, MaterializedView, Sequence, Table, View};
    if !matches!(object.kind, Table | View | MaterializedView | Sequence | Index | ForeignTable) {
        return error;
    }
    match error.state() {
        sqlstate::UNDEFINED_TABLE => {
            let state = if matches!(object.kind, Index | ForeignTable) {
                sqlstate::UNDEFINED_OBJECT
            } else {
                sqlstate::UNDEFINED_TABLE
            };
            let kind = command::keywords(object.kind).to_lowercase();
            SqlError::new(state, format!("{kind} \"{}\" does not exist", object.name.name))
        }
        sqlstate::WRONG_OBJECT_TYPE => {
            let actual =
                editor.lookup().find_relation(&object.name).map_or(Index, |relation| kinds::kind_of(&relation));
            let (keywords, article) = (command::keywords(actual), if actual == Index { "an" } else { "a" });
            error.with_hint(format!("Use DROP {keywords} to remove {article} {}.", keywords.to_lowercase()))
        }
        _ => error,
    }
}
