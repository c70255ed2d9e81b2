//! The clauses that CREATE and ALTER of a routine share: volatility, strictness, cost and settings.

use std::sync::Arc;

use catalog::{Parallel, RoutineDescriptor, RoutineKind, Volatility};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ObjectReference, RoutineOption};

use crate::editor::{kinds, lookup};
use crate::routine::signature;
use crate::{Editor, settings};

pub fn alter(editor: &mut Editor<'_>, object: &ObjectReference, options: &[RoutineOption]) -> SqlResult<()> {
    let mut routine = Arc::unwrap_or_clone(signature::user_routine(editor, object).map_err(kinds::in_terms_of_alter)?);
    if routine.aggregate().is_some() {
        let message = format!("\"{}\" is an aggregate function", lookup::shown(&object.name));
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    apply(editor, &mut routine, options)?;
    editor.save(routine);
    Ok(())
}

pub fn apply(editor: &Editor<'_>, routine: &mut RoutineDescriptor, options: &[RoutineOption]) -> SqlResult<()> {
    for option in options {
        let suits_procedure = matches!(option, RoutineOption::SecurityDefiner(_) | RoutineOption::Set(_));
        if routine.kind == RoutineKind::Procedure && !suits_procedure {
            return Err(SqlError::new(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "invalid attribute in procedure definition",
            ));
        }
        match option {
            RoutineOption::Volatility(ast::Volatility::Immutable) => routine.volatility = Volatility::Immutable,
            RoutineOption::Volatility(ast::Volatility::Stable) => routine.volatility = Volatility::Stable,
            RoutineOption::Volatility(ast::Volatility::Volatile) => routine.volatility = Volatility::Volatile,
            RoutineOption::Strict(strict) => routine.strict = *strict,
            RoutineOption::SecurityDefiner(definer) => routine.security_definer = *definer,
            RoutineOption::Leakproof(leakproof) => routine.leakproof = *leakproof,
            RoutineOption::Parallel(name) => routine.parallel = parallel(name.as_str())?,
            RoutineOption::Cost(cost) => routine.cost = Some(positive(*cost, "COST")?),
            RoutineOption::Rows(_) if !routine.returns_set => {
                return Err(SqlError::invalid_parameter("ROWS is not applicable when function does not return a set"));
            }
            RoutineOption::Rows(rows) => routine.rows = Some(positive(*rows, "ROWS")?),
            RoutineOption::Set(variable) if variable.name.eq_ignore_ascii_case("server_version") => {
                let message = "parameter \"server_version\" cannot be set after connection start";
                return Err(SqlError::new(sqlstate::CANT_CHANGE_RUNTIME_PARAM, message));
            }
            RoutineOption::Set(variable) => settings::assign(editor, &mut routine.settings, variable)?,
            RoutineOption::Support(_) => return Err(SqlError::not_supported("a planner support function")),
            RoutineOption::Window => return Err(SqlError::not_supported("a user-defined window function")),
            RoutineOption::Transform(_) => return Err(SqlError::not_supported("a transform")),
        }
    }
    Ok(())
}

pub fn parallel(word: &str) -> SqlResult<Parallel> {
    match word {
        "safe" => Ok(Parallel::Safe),
        "restricted" => Ok(Parallel::Restricted),
        "unsafe" => Ok(Parallel::Unsafe),
        _ => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE")),
    }
}

fn positive(value: f64, clause: &str) -> SqlResult<f32> {
    if value > 0.0 { Ok(value as f32) } else { Err(SqlError::invalid_parameter(format!("{clause} must be positive"))) }
}
