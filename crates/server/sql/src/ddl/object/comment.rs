//! COMMENT ON.

use catalog::{CommentDescriptor, DescriptorKind, ObjectId, SqlResult};
use expr::types::UserTypeKind;
use expr::{Oid, types};
use syntax::ast::{ObjectKind, ObjectReference};

use crate::ddl::object::address;
use crate::ddl::{Editor, database, extension, role};

/// The `objoid` and `objsubid` of a row of `pg_description`.
pub type CommentKey = (Oid, i16);

pub fn set(editor: &mut Editor<'_>, object: &ObjectReference, text: Option<&str>) -> SqlResult<()> {
    let key = resolve(editor, object)?;
    put(editor, key, text.filter(|text| !text.is_empty()));
    Ok(())
}

/// Sets or removes one comment.
pub fn put(editor: &mut Editor<'_>, (object, attnum): CommentKey, text: Option<&str>) {
    if editor.catalog.comment(object, attnum) == text {
        return;
    }
    let mut texts = editor.catalog.comments_on(object).map_or_else(Vec::new, |old| old.texts.clone());
    texts.retain(|(known, _)| *known != attnum);
    texts.extend(text.map(|text| (attnum, text.to_owned())));
    texts.sort();
    if texts.is_empty() {
        editor.delete((DescriptorKind::Comment, object));
    } else {
        editor.save(CommentDescriptor { object, texts });
    }
}

fn resolve(editor: &mut Editor<'_>, object: &ObjectReference) -> SqlResult<CommentKey> {
    let name = object.name.name.as_str();
    let id = match object.kind {
        ObjectKind::Database => return Ok((database::named(editor, name)?.oid, 0)),
        ObjectKind::Role => return Ok((role::named(editor, name)?.oid, 0)),
        ObjectKind::Extension if name == extension::PLPGSQL => return Ok((extension::PLPGSQL_OID, 0)),
        _ => address::resolve(editor, object).map_err(address::in_terms_of_alter)?,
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
