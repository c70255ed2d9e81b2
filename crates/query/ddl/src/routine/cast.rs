//! CREATE CAST.

use catalog::{CastConversion, CastDescriptor};
use functions::{ExprDefinitions, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, CreateCast, ObjectReference, Signature};
use types::casts::CastContext;
use types::{CastMethod, Oid, TypeCategory};

use crate::Editor;
use crate::routine::signature;

/// The user-defined cast that a DROP or COMMENT names.
pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<Oid> {
    let Some(Signature::Cast { source, target }) = object.signature.as_deref() else {
        unreachable!("the grammar gives a cast its types");
    };
    let (from, to) = (editor.binder().bind_type(source)?.oid, editor.binder().bind_type(target)?.oid);
    let [source, target] = [from, to].map(|ty| editor.lookup().type_name(ty));
    match editor.catalog.cast(editor.database(), from, to) {
        Some(cast) => Ok(cast.oid),
        None if editor.lookup().definitions().cast(from, to).is_some() => Err(SqlError::new(
            sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop cast from {source} to {target} because it is required by the database system"),
        )),
        None => Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("cast from type {source} to type {target} does not exist"),
        )),
    }
}

pub async fn create(editor: &mut Editor<'_>, create: &CreateCast) -> SqlResult<()> {
    let (from, to) = (editor.binder().bind_type(&create.source)?, editor.binder().bind_type(&create.target)?);
    for (side, ty) in [("source", from), ("target", to)] {
        if ty.category() == TypeCategory::Pseudo {
            let message = format!("{side} data type {} is a pseudo-type", editor.lookup().type_name(ty.oid));
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        if ty.is_domain() {
            editor.notices().warning(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("cast will be ignored because the {side} data type is a domain"),
            );
        }
    }
    let conversion = match &create.method {
        ast::CastMethod::Function(function) => {
            CastConversion::Function(cast_function(editor, function, from.oid, to.oid)?)
        }
        ast::CastMethod::InOut => CastConversion::InOut,
        ast::CastMethod::Binary => return Err(SqlError::not_supported("CREATE CAST WITHOUT FUNCTION")),
    };
    let (from, to) = (from.oid, to.oid);
    if from == to {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "source data type and target data type are the same",
        ));
    }
    if editor.lookup().definitions().cast(from, to).is_some_and(|existing| !existing.is_addition()) {
        let message = format!(
            "cast from type {} to type {} already exists",
            editor.lookup().type_name(from),
            editor.lookup().type_name(to)
        );
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    let context = match create.context {
        ast::CastContext::Implicit => CastContext::Implicit,
        ast::CastContext::Assignment => CastContext::Assignment,
        ast::CastContext::Explicit => CastContext::Explicit,
    };
    editor.save(CastDescriptor {
        oid: editor.cx.new_oid().await?,
        database: editor.database(),
        from,
        to,
        context,
        conversion,
    });
    Ok(())
}

fn cast_function(editor: &Editor<'_>, name: &ObjectReference, from: Oid, to: Oid) -> SqlResult<Oid> {
    let function = signature::resolve(editor, name)?;
    let is_binary = |from: Oid, to: Oid| {
        from == to || editor.lookup().definitions().cast(from, to).is_some_and(|it| it.method == CastMethod::Relabel)
    };
    let flaw = match *function.args() {
        [] | [_, _, _, _, ..] => "cast function must take one to three arguments",
        [first, ..] if !is_binary(from, first) => {
            "argument of cast function must match or be binary-coercible from source data type"
        }
        [_, _, ..] => return Err(SqlError::not_supported("a cast function with a type modifier")),
        _ if !is_binary(function.result(), to) => {
            "return data type of cast function must match or be binary-coercible to target data type"
        }
        _ if function.kind() != FunctionKind::Function => "cast function must be a normal function",
        _ if function.returns_set() => "cast function must not return a set",
        _ => return Ok(Oid(function.id().0)),
    };
    Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, flaw))
}
