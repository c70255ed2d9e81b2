//! Compiles PL/pgSQL routines and DO blocks, and passes them to the interpreter.

use std::sync::Arc;

use catalog::RoutineDescriptor;
use executor::RoutineResult;
use executor::plpgsql::{self, GrowStack, ResultKind, ResultSpec, Value};
use planner::bind::VariableConflict;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Name;
use types::{Datum, Definitions, Oid, SqlType};

use super::cache::RoutineCache;
use super::header;
use super::position::{in_body, in_statement};
use super::runtime::StatementRuntime;
use super::signature::{Signature, is_polymorphic, is_procedure};
use super::validate::check_plpgsql;
use crate::statement::StatementContext;

type Program = plpgsql::Program<StatementRuntime>;

pub(super) async fn call(
    cx: StatementContext,
    routine: &Arc<RoutineDescriptor>,
    signature: Signature,
    args: Vec<Datum>,
) -> SqlResult<RoutineResult> {
    if [header::TRIGGER, catalog::EVENT_TRIGGER_TYPE].contains(&routine.result) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "trigger functions can only be called as triggers"));
    }
    let program = program(&cx, routine, None)?;
    let mut args = args.into_iter();
    let mut variables = Vec::with_capacity(routine.parameters.len() + 1);
    for (parameter, &ty) in routine.parameters.iter().zip(&signature.parameters) {
        let datum = if parameter.is_input() { args.next() } else { None };
        variables.push(Value { datum: datum.unwrap_or_default(), ty });
    }
    if header::has_result_variable(routine) {
        variables.push(Value { datum: Datum::Null, ty: signature.result });
    }
    let kind = match routine.returns_set {
        true => ResultKind::Set,
        false if is_procedure(routine) => ResultKind::Procedure,
        false => ResultKind::Value,
    };
    let outputs = (0..routine.parameters.len()).filter(|&index| routine.parameters[index].is_output()).collect();
    plpgsql::run(
        &StatementRuntime::new(cx, Vec::new()),
        &program,
        variables,
        &ResultSpec { kind, ty: signature.result, is_polymorphic: is_polymorphic(routine.result), outputs },
    )
    .await
}

/// Distinguishes the programs of one trigger function. Plans depend on the names and columns of transition tables.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TriggerKey {
    pub trigger: Oid,
    pub transition_tables: Vec<(String, SqlType)>,
}

/// The session's program for a routine.
pub(super) fn program(
    cx: &StatementContext,
    routine: &Arc<RoutineDescriptor>,
    trigger: Option<TriggerKey>,
) -> SqlResult<Arc<Program>> {
    RoutineCache::get(cx, routine, trigger, || {
        let program = Program::compile(
            routine.oid,
            &routine.source,
            &header::of_routine(routine),
            describe(cx, routine),
            variable_conflict(cx)?,
        );
        program.map_err(|error| in_body(&routine.source, error))
    })
}

/// The name and argument types of a routine, as `regprocedure` prints them.
fn describe(cx: &StatementContext, routine: &RoutineDescriptor) -> String {
    let catalog = cx.catalog();
    let path = cx.search_path(&catalog);
    let definitions = catalog.definitions(&path);
    let types: Vec<String> = routine.inputs().map(|parameter| definitions.describe_type(parameter.ty)).collect();
    let is_visible = catalog.resolve_routines(&path, None, &routine.name).iter().any(|other| other.oid == routine.oid);
    let name = if is_visible {
        types::quote_identifier(&routine.name)
    } else {
        catalog.qualified_name(routine.schema, &routine.name)
    };
    format!("{name}({})", types.join(","))
}

fn variable_conflict(cx: &StatementContext) -> SqlResult<VariableConflict> {
    Ok(match cx.evaluator()?.shared.host.environment().setting("plpgsql.variable_conflict").as_deref() {
        Some("use_variable") => VariableConflict::UseVariable,
        Some("use_column") => VariableConflict::UseColumn,
        _ => VariableConflict::Error,
    })
}

/// Runs a DO block. `statement` is the text that contains it, for error positions.
pub async fn run_do_block(
    cx: &StatementContext,
    language: Option<&Name>,
    body: &str,
    statement: &str,
) -> SqlResult<()> {
    check_inline_language(language.map_or("plpgsql", Name::as_str))?;
    let header = header::of_do_block();
    let compiled =
        Program::compile(Oid(0), body, &header, header.name.clone(), variable_conflict(cx)?).and_then(|program| {
            let catalog = cx.catalog();
            check_plpgsql(&catalog, &cx.search_path(&catalog), program.function(), body).map(|()| program)
        });
    let program = compiled.map_err(|error| in_statement(statement, body, error))?;
    let runtime = StatementRuntime::new(cx.nested_procedure()?, Vec::new());
    let result = ResultSpec::without_parameters(ResultKind::Procedure, SqlType::VOID);
    GrowStack::new(plpgsql::run(&runtime, &program, Vec::new(), &result)).await.map(drop)
}

fn check_inline_language(language: &str) -> SqlResult<()> {
    match language {
        "plpgsql" => Ok(()),
        "sql" | "c" | "internal" => {
            let message = format!("language \"{language}\" does not support inline code execution");
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
        }
        "plperl" | "plperlu" | "plpython3u" | "pltcl" | "pltclu" => {
            Err(SqlError::not_supported(format!("language \"{language}\"")))
        }
        _ => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("language \"{language}\" does not exist"))),
    }
}
