//! COMMENT ON.

use catalog::ObjectId;
use sqlstate::SqlResult;
use syntax::ast::{ObjectKind, ObjectReference};
use types::UserTypeKind;

use crate::editor::comments::{CommentKey, put};
use crate::editor::{kinds, roles};
use crate::{Editor, address, database, extension};

pub fn set(editor: &mut Editor<'_>, object: &ObjectReference, text: Option<&str>) -> SqlResult<()> {
    match built_in(object) {
        // The empty text hides the comment that the object has by default.
        Some(oid) => {
            let key = (editor.database(), oid);
            put(editor, key, Some(text.unwrap_or_default()));
        }
        None => {
            let key = resolve(editor, object)?;
            put(editor, key, text.filter(|text| !text.is_empty()));
        }
    }
    Ok(())
}

/// The OID of a language or of the extension `plpgsql`. Such an object has the same OID in every database, so its comment is
/// stored with that of the database, under this OID in place of a column number.
pub fn built_in(object: &ObjectReference) -> Option<i16> {
    match (object.kind, object.name.name.as_str()) {
        (ObjectKind::Language, "internal") => Some(12),
        (ObjectKind::Language, "c") => Some(13),
        (ObjectKind::Language, "sql") => Some(14),
        (ObjectKind::Language, "plpgsql") => Some(13_563),
        (ObjectKind::Extension, extension::PLPGSQL) => i16::try_from(extension::PLPGSQL_OID.0).ok(),
        _ => None,
    }
}

fn resolve(editor: &mut Editor<'_>, object: &ObjectReference) -> SqlResult<CommentKey> {
    let name = object.name.name.as_str();
    let id = match object.kind {
        ObjectKind::Database => return Ok((database::named(editor, name)?.oid, 0)),
        ObjectKind::Role => return Ok((roles::named(editor, name)?.oid, 0)),
        _ => address::resolve(editor, object).map_err(kinds::in_terms_of_alter)?,
    };
    editor.rely_on(id.descriptor());
    Ok(match id {
        ObjectId::Column { table, column } => {
            (table, editor.table(table).column(column).map_or(0, |column| column.attnum))
        }
        ObjectId::Relation(oid) if object.kind == ObjectKind::Type => {
            (types::user_type(UserTypeKind::Composite, oid).oid, 0)
        }
        other => (other.oid(), 0),
    })
}
