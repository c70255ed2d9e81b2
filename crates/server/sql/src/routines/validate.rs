//! Checks the body of a routine when it is created.

use std::sync::Arc;

use catalog::{Catalog, Language, RoutineDescriptor, SearchPath, StandardBody};
use executor::plpgsql::check_shadowing;
use planner::bind::{self, Bound, Environment};
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::Statement;
use syntax::plpgsql::ast::{Function, VariableType};
use types::{Definitions, EvalContext, SqlType, TypeCategory};

use super::header;
use super::position::{in_body, in_statement};
use super::signature::{Signature, is_polymorphic, row_type};
use super::sql_function::Arguments;
use super::sql_result::ResultConversion;
use crate::statement::StatementContext;

/// The checks of `check_function_bodies`. `statement` is the text of the CREATE statement, for error positions.
pub fn check_body(
    cx: &StatementContext,
    catalog: &Catalog,
    path: &SearchPath,
    routine: &RoutineDescriptor,
    statement: &str,
) -> SqlResult<()> {
    // The creator must be allowed to take the role that a SET clause names.
    let names_role = |(name, _): &&(String, String)| matches!(name.as_str(), "role" | "session_authorization");
    drop(cx.override_settings(&routine.settings.iter().filter(names_role).cloned().collect::<Vec<_>>())?);
    let locate = |error| in_statement(statement, &routine.source, error);
    match routine.language {
        Language::PlPgSql => {
            let function = check_plpgsql_routine(catalog, path, routine).map_err(locate)?;
            report_shadowing(cx, &function, &routine.source, statement)
        }
        Language::Sql if routine.standard_body.is_none() => check_sql(catalog, path, routine).map_err(locate),
        Language::Sql | Language::Internal => Ok(()),
    }
}

fn report_shadowing(cx: &StatementContext, function: &Function, body: &str, statement: &str) -> SqlResult<()> {
    let locate = |error| in_statement(statement, body, error);
    for warning in check_shadowing(function, body, cx.eval_scope().eval().environment).map_err(locate)? {
        cx.notice(Notice { error: locate(warning.error), ..warning });
    }
    Ok(())
}

/// Binds `RETURN expression` or `BEGIN ATOMIC … END`, and checks its result type. Without `is_checked`, which is the setting
/// `check_function_bodies`, a view that it writes to need not be writable yet. Its literals are read in `session`, so that they mean the
/// same for every caller.
pub fn standard_body(
    session: EvalContext<'_>,
    catalog: &Catalog,
    path: &SearchPath,
    routine: &RoutineDescriptor,
    text: &str,
    is_checked: bool,
) -> SqlResult<StandardBody> {
    if routine.inputs().any(|parameter| is_polymorphic(parameter.ty)) {
        let message = "SQL function with unquoted function body cannot have polymorphic arguments";
        return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message));
    }
    let (signature, arguments) = arguments(catalog, path, routine)?;
    let (mut statements, mut last) = (Vec::new(), None);
    for source in syntax::standard_body_statements(text)? {
        if !syntax::parse(&source)?.iter().all(|parsed| is_plannable(&parsed.statement)) {
            let command = source.split_whitespace().next().unwrap_or_default().to_uppercase();
            let message = format!("{command} is not yet supported in unquoted SQL function body");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let environment = Environment::new(catalog, path, &source).with_variables(&arguments).read_literals_in(session);
        let bound =
            bind::bind_view(if is_checked { environment } else { environment.without_expanding_target_views() });
        let (bound, query) = bound.map_err(|error| in_body(&source, error))?;
        last = result_columns(&bound);
        statements.push(Arc::new(query));
    }
    check_result(routine, last, &signature, Environment::new(catalog, path, ""))?;
    Ok(StandardBody { is_return: text.starts_with(['r', 'R']), statements })
}

fn arguments(catalog: &Catalog, path: &SearchPath, routine: &RoutineDescriptor) -> SqlResult<(Signature, Arguments)> {
    let definitions = catalog.definitions(path);
    let signature = Signature::new(routine, &[], None, &definitions)?;
    let arguments = Arguments::new(routine, &signature, &definitions);
    Ok((signature, arguments))
}

fn check_sql(catalog: &Catalog, path: &SearchPath, routine: &RoutineDescriptor) -> SqlResult<()> {
    let statements = syntax::parse(&routine.source)?;
    // The actual types are known only in a call.
    if routine.inputs().any(|parameter| is_polymorphic(parameter.ty)) {
        return Ok(());
    }
    let (signature, arguments) = arguments(catalog, path, routine)?;
    let environment = Environment::new(catalog, path, &routine.source).with_variables(&arguments);
    let mut last = None;
    for parsed in &statements {
        last = match is_plannable(&parsed.statement) {
            true => result_columns(&bind::bind(&parsed.statement, environment)?),
            false => None,
        };
    }
    check_result(routine, last, &signature, environment)
}

fn is_plannable(statement: &Statement) -> bool {
    use Statement::{Delete, Insert, Merge, Query, Update};
    matches!(statement, Query(_) | Insert(_) | Update(_) | Delete(_) | Merge(_))
}

fn result_columns(bound: &Bound) -> Option<Vec<SqlType>> {
    Some(bound.plan.result_fields().iter().map(|field| field.ty).collect())
        .filter(|columns: &Vec<_>| !columns.is_empty() && bound.catalog_columns.is_empty())
}

fn check_result(
    routine: &RoutineDescriptor,
    columns: Option<Vec<SqlType>>,
    signature: &Signature,
    environment: Environment<'_>,
) -> SqlResult<()> {
    if signature.result == SqlType::VOID {
        return Ok(());
    }
    let conversion = ResultConversion::new(routine, columns.as_deref(), signature, environment);
    conversion.map(drop).map_err(|error| error.in_context(format!("SQL function \"{}\"", routine.name)))
}

fn check_plpgsql_routine(catalog: &Catalog, path: &SearchPath, routine: &RoutineDescriptor) -> SqlResult<Function> {
    if routine.result == header::TRIGGER && !routine.parameters.is_empty() {
        return Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "trigger functions cannot have declared arguments",
        )
        .with_hint("The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead."));
    }
    if routine.result == catalog::EVENT_TRIGGER_TYPE && !routine.parameters.is_empty() {
        return Err(SqlError::new(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "event trigger functions cannot have declared arguments",
        ));
    }
    let function = syntax::plpgsql::parse(&routine.source, &header::of_routine(routine))?;
    check_plpgsql(catalog, path, &function, &routine.source).map(|()| function)
}

/// Checks the types of a function's variables and the syntax of its SQL.
pub(super) fn check_plpgsql(catalog: &Catalog, path: &SearchPath, function: &Function, source: &str) -> SqlResult<()> {
    let environment = Environment::new(catalog, path, source);
    for variable in &function.variables {
        let ty = match variable.ty.without_brackets() {
            VariableType::Named(name) => bind::bind_type(name, environment)?,
            VariableType::RowOf(table) => row_type(table, environment)?,
            _ => continue,
        };
        if let Some(collation) = &variable.collation {
            bind::bind_collation(collation, environment)?;
            let definitions = catalog.definitions(path);
            if !definitions.erase_domain(ty).is_collatable() {
                let message = format!("collations are not supported by type {}", definitions.describe_type(ty.oid));
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
        }
        if !ty.is_row() && (ty.category() == TypeCategory::Pseudo || ty == SqlType::UNKNOWN) {
            let name = catalog.definitions(path).describe_type(ty.oid);
            let message = format!("variable \"{}\" has pseudo-type {name}", variable.name);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(syntax::plpgsql::check_fragments(function, source)?)
}
