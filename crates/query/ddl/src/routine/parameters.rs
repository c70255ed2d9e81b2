//! The parameter list of a routine.

use catalog::{ArgMode, Parameter, RoutineDescriptor, StoredExpr};
use functions::resolve::is_polymorphic;
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Name, ParameterMode, SourceExpr};
use types::casts::CastContext;
use types::{Oid, SqlType};

use crate::Editor;

/// PostgreSQL's limit.
const PARAMETERS_MAX: usize = 100;

pub fn bind(editor: &Editor<'_>, written: &[ast::Parameter], is_procedure: bool) -> SqlResult<Vec<Parameter>> {
    let mut parameters: Vec<Parameter> = Vec::new();
    for parameter in written {
        editor.cx.check_cancellation()?;
        if parameter.ty.setof {
            return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "functions cannot accept set arguments"));
        }
        let mode = match parameter.mode() {
            ParameterMode::In => ArgMode::In,
            ParameterMode::Out => ArgMode::Out,
            ParameterMode::InOut => ArgMode::InOut,
            ParameterMode::Variadic => ArgMode::Variadic,
            ParameterMode::Table => ArgMode::Table,
        };
        let mut bound = Parameter::new(
            parameter.name.as_ref().map(Name::as_str),
            mode,
            editor.binder().bind_type(&parameter.ty)?.oid,
        );
        bound.default = parameter.default.as_ref().map(|default| bind_default(editor, &bound, default)).transpose()?;
        check_next(&parameters, &bound, is_procedure)?;
        parameters.push(bound);
        if parameters.iter().filter(|parameter| parameter.is_input()).count() > PARAMETERS_MAX {
            let message = format!("functions cannot have more than {PARAMETERS_MAX} arguments");
            return Err(SqlError::new(sqlstate::TOO_MANY_ARGUMENTS, message));
        }
    }
    Ok(parameters)
}

fn bind_default(editor: &Editor<'_>, parameter: &Parameter, default: &SourceExpr) -> SqlResult<StoredExpr> {
    if !parameter.is_input() {
        return Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "only input parameters can have default values",
        ));
    }
    let value = editor.binder().bind_expr(&default.expr, Definition::Default)?;
    let own = value.ty().oid;
    let converted = match is_polymorphic(parameter.ty) {
        true => editor.binder().can_convert(own, parameter.ty, CastContext::Assignment).then_some(value),
        false => editor.binder().convert(value, parameter.ty.into(), CastContext::Assignment)?,
    };
    converted.map(StoredExpr::new).ok_or_else(|| {
        let [wanted, own] = [parameter.ty, own].map(|ty| editor.lookup().type_name(ty));
        SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("argument of DEFAULT must be type {wanted}, not type {own}"))
    })
}

/// Fails if a default of the saved routine needs itself, through calls that omit arguments.
pub fn check_defaults(editor: &Editor<'_>, routine: &RoutineDescriptor) -> SqlResult<()> {
    for default in routine.parameters.iter().filter_map(|parameter| parameter.default.as_ref()) {
        if !default.to_expr()?.fill_defaults(&editor.lookup().definitions()) {
            let message = format!("a parameter default of function {} refers to itself", routine.name);
            return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message));
        }
    }
    Ok(())
}

/// Checks that a parameter may follow the earlier ones.
fn check_next(earlier: &[Parameter], next: &Parameter, is_procedure: bool) -> SqlResult<()> {
    let is_passed = next.is_input() || is_procedure;
    if is_passed && earlier.iter().any(|parameter| parameter.mode == ArgMode::Variadic) {
        let message =
            format!("VARIADIC parameter must be the last {}parameter", if next.is_input() { "input " } else { "" });
        return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message));
    }
    let ty = SqlType::from(next.ty);
    let is_list =
        ty.element().is_some() || [SqlType::ANYARRAY, SqlType::ANYCOMPATIBLEARRAY, SqlType::ANY].contains(&ty);
    if next.mode == ArgMode::Variadic && !is_list {
        return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "VARIADIC parameter must be an array"));
    }
    // A pure input and a pure output can share a name.
    let conflicts =
        |other: &Parameter| (other.is_input() && next.is_input()) || (other.is_output() && next.is_output());
    if let Some(name) =
        next.name.as_ref().filter(|_| earlier.iter().any(|other| other.name == next.name && conflicts(other)))
    {
        let message = format!("parameter name \"{name}\" used more than once");
        return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message));
    }
    if is_passed && next.default.is_none() && earlier.iter().any(|parameter| parameter.default.is_some()) {
        return Err(match next.is_input() {
            true => SqlError::new(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "input parameters after one with a default value must also have defaults",
            ),
            false => SqlError::new(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "procedure OUT parameters cannot appear after one with a default value",
            ),
        });
    }
    Ok(())
}

/// Checks that the arguments of a call determine each polymorphic result type.
pub fn check_polymorphism(editor: &Editor<'_>, routine: &RoutineDescriptor) -> SqlResult<()> {
    let inputs = routine.signature();
    let mut results = routine.outputs().map(|parameter| parameter.ty).chain([routine.result]);
    results.try_for_each(|result| check_determined(editor, result, &inputs, "result"))
}

/// `what` names the role of `wanted` in the error message.
pub fn check_determined(editor: &Editor<'_>, wanted: Oid, inputs: &[Oid], what: &str) -> SqlResult<()> {
    let sources: &[&str] = match editor.lookup().type_name(wanted).as_str() {
        _ if !is_polymorphic(wanted) => return Ok(()),
        "anyrange" | "anymultirange" => &["anyrange", "anymultirange"],
        "anycompatiblerange" | "anycompatiblemultirange" => &["anycompatiblerange", "anycompatiblemultirange"],
        "anycompatible" | "anycompatiblearray" | "anycompatiblenonarray" => &[
            "anycompatible",
            "anycompatiblearray",
            "anycompatiblenonarray",
            "anycompatiblerange",
            "anycompatiblemultirange",
        ],
        _ => &["anyelement", "anyarray", "anynonarray", "anyenum", "anyrange", "anymultirange"],
    };
    if inputs
        .iter()
        .any(|input| is_polymorphic(*input) && sources.contains(&editor.lookup().type_name(*input).as_str()))
    {
        return Ok(());
    }
    let (last, others) = sources.split_last().expect("no list is empty");
    let list = format!("{}{} or {last}", others.join(", "), if others.len() > 1 { "," } else { "" });
    Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, format!("cannot determine {what} data type")).with_detail(
        format!("A result of type {} requires at least one input of type {list}.", editor.lookup().type_name(wanted)),
    ))
}
