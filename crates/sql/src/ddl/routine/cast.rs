//! CREATE CAST.

use catalog::{SqlError, SqlResult};
use expr::Oid;
use syntax::ast::{ObjectReference, Signature};

use crate::ddl::Editor;

/// The user-defined cast that a DROP or COMMENT names.
pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<Oid> {
    let Some(Signature::Cast { source, target }) = object.signature.as_deref() else {
        unreachable!("the grammar gives a cast its types");
    };
    let (from, to) = (editor.bind_type(source)?.oid, editor.bind_type(target)?.oid);
    let [source, target] = [from, to].map(|ty| editor.type_name(ty));
    match editor.catalog.cast(editor.database(), from, to) {
        Some(cast) => Ok(cast.oid),
        None if editor.definitions().cast(from, to).is_some() => Err(SqlError::new(
            sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop cast from {source} to {target} because it is required by the database system"),
        )),
        None => Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("cast from type {source} to type {target} does not exist"),
        )),
    }
}
