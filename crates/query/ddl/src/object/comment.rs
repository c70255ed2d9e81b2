//! COMMENT ON.

use catalog::ObjectId;
use sqlstate::SqlResult;
use syntax::ast::{ObjectKind, ObjectReference};
use types::UserTypeKind;

use crate::editor::comments::{CommentKey, put};
use crate::editor::{kinds, roles};
use crate::{Editor, address, database};

pub fn set(editor: &mut Editor<'_>, object: &ObjectReference, text: Option<&str>) -> SqlResult<()> {
    match address::built_in(object) {
        // Its OID takes the place of a column number of the database. The empty text hides its default comment.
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
