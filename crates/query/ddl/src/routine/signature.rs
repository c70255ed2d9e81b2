//! Finds a routine by its name and parameter types.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{RoutineDescriptor, builtin};
use functions::{ExprDefinitions, Function, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ObjectKind, ObjectName, ObjectReference, Signature};
use types::Oid;

use crate::editor::lookup;
use crate::{Editor, command, extension};

/// The routine that a DROP, ALTER or COMMENT names.
pub fn user_routine(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<Arc<RoutineDescriptor>> {
    let oid = Oid(resolve(editor, object)?.id().0);
    editor.catalog.routine(oid).filter(|routine| !builtin::is_builtin_schema(routine.schema)).cloned().ok_or_else(
        || {
            let name = editor.lookup().deparser().function_signature(oid).unwrap_or_default();
            SqlError::new(
                sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop function {name} because it is required by the database system"),
            )
        },
    )
}

/// A built-in or user-defined routine of the kind that the statement names.
pub fn resolve(editor: &Editor<'_>, object: &ObjectReference) -> SqlResult<Function> {
    let name = lookup::shown(&object.name);
    let kind = if object.kind == ObjectKind::Routine {
        "function".to_owned()
    } else {
        command::keywords(object.kind).to_lowercase()
    };
    let mut candidates = overloads(editor, &object.name)?;
    let Some(Signature::Parameters(parameters)) = object.signature.as_deref() else {
        candidates.retain(|function| {
            object.kind == ObjectKind::Routine || is_procedure(function) == (object.kind == ObjectKind::Procedure)
        });
        return match &candidates[..] {
            [] => Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("could not find a {kind} named \"{name}\""))),
            [only] => check_kind(editor, object, only.clone()),
            _ => Err(SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, format!("{kind} name \"{name}\" is not unique"))
                .with_hint(format!("Specify the argument list to select the {kind} unambiguously."))),
        };
    };
    let inputs = parameters.iter().filter(|parameter| parameter.mode().is_input());
    let types =
        inputs.map(|parameter| Ok(editor.binder().bind_type(&parameter.ty)?.oid)).collect::<SqlResult<Vec<_>>>()?;
    // Without any mode, the list of a procedure can also include its OUT parameters.
    let is_unmarked = parameters.iter().all(|parameter| parameter.mode.is_none());
    let by_inputs = candidates.iter().find(|function| input_types(editor, function) == types);
    match by_inputs.or_else(|| candidates.iter().find(|function| is_unmarked && function.args() == types)) {
        Some(function) => check_kind(editor, object, function.clone()),
        None => Err(SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("{kind} {name}({}) does not exist", type_list(editor, &types)),
        )),
    }
}

/// The function with exactly these parameter types.
pub fn exact(editor: &Editor<'_>, name: &ObjectName, types: &[Oid]) -> SqlResult<Function> {
    let found =
        overloads(editor, name)?.into_iter().find(|function| function.args() == types && !is_procedure(function));
    found.ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("function {}({}) does not exist", lookup::shown(name), type_list(editor, types)),
        )
    })
}

/// The overloads that the name finds, without those that an earlier schema of the search path hides.
fn overloads(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Vec<Function>> {
    let mut functions = editor.lookup().definitions().functions(editor.lookup().qualifier(name)?, name.name.as_str());
    let mut seen = BTreeSet::new();
    functions.retain(|function| seen.insert(input_types(editor, function)));
    Ok(functions)
}

fn input_types(editor: &Editor<'_>, function: &Function) -> Vec<Oid> {
    editor.catalog.routine(Oid(function.id().0)).map_or_else(|| function.args().to_vec(), |routine| routine.signature())
}

fn is_procedure(function: &Function) -> bool {
    function.kind() == FunctionKind::Procedure
}

fn check_kind(editor: &Editor<'_>, object: &ObjectReference, function: Function) -> SqlResult<Function> {
    let shown = format!("{}({})", lookup::shown(&object.name), type_list(editor, &input_types(editor, &function)));
    match object.kind {
        ObjectKind::Function if is_procedure(&function) => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{shown} is not a function")))
        }
        ObjectKind::Procedure if !is_procedure(&function) => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{shown} is not a procedure")))
        }
        ObjectKind::Aggregate if function.kind() != FunctionKind::Aggregate => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("function {shown} is not an aggregate")))
        }
        _ => Ok(function),
    }
}

pub fn type_list(editor: &Editor<'_>, types: &[Oid]) -> String {
    types.iter().map(|ty| editor.lookup().type_name(*ty)).collect::<Vec<_>>().join(", ")
}

/// The routine that has the schema, name and input types of `routine`.
pub fn existing(editor: &Editor<'_>, routine: &RoutineDescriptor) -> Option<Arc<RoutineDescriptor>> {
    let signature = routine.signature();
    editor
        .catalog
        .routines_in(routine.schema, &routine.name)
        .into_iter()
        .find(|other| other.signature() == signature)
        .cloned()
}

/// Saves a routine under its new name or in its new schema.
pub fn save_moved(editor: &mut Editor<'_>, routine: RoutineDescriptor) -> SqlResult<()> {
    if existing(editor, &routine).is_some() || extension::hides(editor, &routine) {
        let (name, types, schema) =
            (&routine.name, type_list(editor, &routine.signature()), editor.catalog.schema_name(routine.schema));
        let message = format!("function {name}({types}) already exists in schema \"{schema}\"");
        return Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message));
    }
    editor.save(routine);
    Ok(())
}

/// The pseudo-type `trigger`.
pub const TRIGGER_TYPE: Oid = Oid(2279);
