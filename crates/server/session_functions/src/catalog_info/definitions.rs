//! `pg_get_expr`, `pg_get_indexdef` and the other functions that print an object's definition.

use catalog::{Deparser, RoutineDescriptor};
use functions::{ArgMode, FunctionEntry};
use sqlstate::{SqlError, SqlResult};
use system_views::row::ToDatum;
use system_views::{NodeTree, view_definition, view_of_rule};
use types::{FunctionId, Oid};

use crate::Functions;
use crate::table::{Entry, Immediate, immediate};

/// All but the first return NULL if the object does not exist.
pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    immediate!("pg_get_expr*", |session; text: &str, _table: Oid, pretty: Option<bool>| match NodeTree::parse(text) {
        Some(tree) => tree.print(session.printer(pretty)).transpose()?,
        // The defaults of built-in functions are plain text.
        None => Some(text.to_owned()),
    }),
    immediate!("pg_get_indexdef*", |session; index: Oid, column: Option<i64>, pretty: Option<bool>| {
        index_definition(session.printer(pretty), session.object_in(index), column.unwrap_or(0))
    }),
    immediate!("pg_get_constraintdef*", |session; constraint: Oid, pretty: Option<bool>| {
        session.printer(pretty).constraint_definition(session.object_in(constraint))
    }),
    immediate!("pg_get_triggerdef*", |session; trigger: Oid, pretty: Option<bool>| {
        let found = session.catalog.trigger(session.object_in(trigger));
        found.map(|(table, trigger)| session.printer(pretty).trigger_definition(table, trigger))
    }),
    immediate!("pg_get_viewdef" | "pg_get_viewdef_ext", |session; view: Oid, pretty: Option<bool>| {
        session.view_definition(view, pretty)
    }),
    immediate!("pg_get_viewdef_wrap", |session; view: Oid| session.view_definition(view, Some(true))),
    immediate!("pg_get_viewdef_name*", |session; view: &str, pretty: Option<bool>| {
        session.view_definition(session.relation(view)?, pretty)
    }),
    immediate!("pg_get_ruledef*", |session; rule: Oid, pretty: Option<bool>| session.rule_definition(rule, pretty)),
    immediate!("pg_get_partkeydef", |session; table: Oid| {
        session.catalog.table(session.object_in(table)).and_then(|table| session.printer(None).partition_key(table))
    }),
    immediate!("pg_get_partition_constraintdef", |session; table: Oid| {
        let table = session.catalog.table(session.object_in(table));
        table.and_then(|table| session.printer(None).partition_constraint(table))
    }),
    immediate!("pg_get_statisticsobjdef", |session; object: Oid| {
        session.printer(None).statistics_definition(session.object_in(object))
    }),
    immediate!("pg_get_statisticsobjdef_columns", |session; object: Oid| {
        session.printer(None).statistics_keys(session.object_in(object))
    }),
    immediate!("pg_get_statisticsobjdef_expressions", |session; object: Oid| {
        session.deparser().statistics_expressions(session.object_in(object)).to_datum()
    }),
    immediate!("pg_get_function_arg_default", |session; function: Oid, number: i64| {
        let position = usize::try_from(number - 1).ok();
        position.and_then(|position| argument_default(session.printer(None), session.object_in(function), position))
    }),
    immediate!("pg_get_function_arguments", |session; oid: Oid| session.function_text(oid, Part::Arguments)),
    immediate!("pg_get_function_identity_arguments", |session; oid: Oid| {
        session.function_text(oid, Part::IdentityArguments)
    }),
    immediate!("pg_get_function_result", |session; oid: Oid| session.function_text(oid, Part::Result)),
    immediate!("pg_get_function_sqlbody", |session; oid: Oid| session.function_text(oid, Part::SqlBody)),
    immediate!("pg_get_functiondef", |session; oid: Oid| session.function_text(oid, Part::Definition)),
];

impl Functions {
    fn printer(&self, pretty: Option<bool>) -> Deparser<'_> {
        self.deparser().pretty(pretty.unwrap_or(false))
    }

    fn view_definition(&self, view: Oid, pretty: Option<bool>) -> SqlResult<Option<String>> {
        let view = self.local(view).and_then(|oid| self.catalog.table(oid));
        view.map_or(Ok(None), |view| view_definition(self.printer(pretty), view))
    }

    fn rule_definition(&self, rule: Oid, pretty: Option<bool>) -> SqlResult<Option<String>> {
        let (view, deparser) = (view_of_rule(self.object_in(rule)), self.printer(pretty));
        Ok(self.catalog.table(view).zip(self.view_definition(view, pretty)?).map(|(table, query)| {
            let name = match deparser.pretty {
                true => deparser.relation_name(table),
                false => self.catalog.qualified_name(table.schema, &table.name),
            };
            format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {query}")
        }))
    }

    fn function_text(&self, function: Oid, part: Part) -> SqlResult<Option<String>> {
        let (function, deparser) = (self.object_in(function), self.printer(None));
        match (self.catalog.routine(function), functions::by_id(FunctionId(function.0))) {
            (Some(routine), _) => user_routine(deparser, part, routine),
            (None, Some(entry)) => built_in_function(deparser, part, entry),
            (None, None) => Ok(None),
        }
    }
}

/// What is printed of a function.
enum Part {
    Arguments,
    IdentityArguments,
    Result,
    SqlBody,
    Definition,
}

/// `column` is the position of one key part or included column, from 1, or 0 for the whole statement.
fn index_definition(deparser: Deparser<'_>, index: Oid, column: i64) -> Option<String> {
    let (table, index) = deparser.catalog.index(index)?;
    Some(match column {
        0 => deparser.index_definition(table, index),
        _ => {
            usize::try_from(column - 1).ok().and_then(|at| deparser.index_column(table, index, at)).unwrap_or_default()
        }
    })
}

/// `position` counts from 0, and includes the output arguments.
fn argument_default(deparser: Deparser<'_>, function: Oid, position: usize) -> Option<String> {
    if let Some(routine) = deparser.catalog.routine(function) {
        return Some(deparser.default_expression(routine.parameters.get(position)?.default.as_ref()?));
    }
    let entry = functions::by_id(FunctionId(function.0))?;
    let is_input = |at: &usize| !matches!(entry.arg_modes.get(*at), Some(ArgMode::Out | ArgMode::Table));
    let inputs = (0..entry.args.len().max(entry.all_args.len())).filter(is_input);
    let found = inputs.rev().zip(entry.defaults.iter().rev()).find(|(at, _)| *at == position);
    found.map(|(_, default)| (*default).to_owned())
}

fn is_aggregate(name: &str) -> SqlError {
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is an aggregate function"))
}

fn user_routine(deparser: Deparser<'_>, part: Part, routine: &RoutineDescriptor) -> SqlResult<Option<String>> {
    Ok(match part {
        Part::Arguments => Some(deparser.routine_arguments(routine, true)),
        Part::IdentityArguments => Some(deparser.routine_arguments(routine, false)),
        Part::Result => deparser.routine_result(routine),
        Part::SqlBody => deparser.routine_body(routine).transpose()?,
        Part::Definition if routine.aggregate().is_some() => return Err(is_aggregate(&routine.name)),
        Part::Definition => Some(deparser.routine_definition(routine)?),
    })
}

fn built_in_function(deparser: Deparser<'_>, part: Part, entry: &FunctionEntry) -> SqlResult<Option<String>> {
    Ok(match part {
        Part::Arguments => Some(entry.arguments_text(true)),
        Part::IdentityArguments => Some(entry.arguments_text(false)),
        Part::Result => entry.result_text(),
        Part::SqlBody => None,
        Part::Definition if entry.kind == functions::FunctionKind::Aggregate => return Err(is_aggregate(entry.name)),
        Part::Definition => deparser.built_in_definition(entry).transpose()?,
    })
}
