//! CREATE OPERATOR.

use catalog::{OperatorDescriptor, SqlError, SqlResult};
use expr::Oid;
use syntax::ast::{ObjectReference, Signature};

use crate::ddl::Editor;

/// The user-defined operator that a DROP, ALTER or COMMENT names.
pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<Oid> {
    let Some(Signature::Operands(left, Some(right))) = object.signature.as_deref() else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "postfix operators are not supported"));
    };
    let left = left.as_ref().map(|ty| editor.bind_type(ty)).transpose()?.map(|ty| ty.oid);
    let (symbol, right) = (object.name.name.as_str(), editor.bind_type(right)?.oid);
    let shown =
        format!("{} {symbol} {}", left.map(|ty| editor.type_name(ty)).unwrap_or_default(), editor.type_name(right));
    match find(editor, editor.qualifier(&object.name)?, symbol, left, right) {
        Some(oid) if editor.catalog.operator(oid).is_some() => Ok(oid),
        Some(_) => Err(SqlError::new(
            sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop or alter operator {} because it is required by the database system", shown.trim()),
        )),
        None => Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("operator does not exist: {}", shown.trim()))),
    }
}

pub fn find(editor: &Editor<'_>, schema: Option<&str>, symbol: &str, left: Option<Oid>, right: Oid) -> Option<Oid> {
    let mut operators = editor.definitions().operators(schema, symbol).into_iter();
    operators.find(|operator| (operator.left, operator.right) == (left, right)).map(|operator| operator.oid)
}

pub fn check_free(editor: &Editor<'_>, operator: &OperatorDescriptor) -> SqlResult<()> {
    match find(editor, Some(editor.schema_name(operator.schema)), &operator.name, operator.left, operator.right) {
        Some(_) => {
            Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, format!("operator {} already exists", operator.name)))
        }
        None => Ok(()),
    }
}
