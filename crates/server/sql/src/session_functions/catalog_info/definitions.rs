//! `pg_get_expr`, `pg_get_indexdef` and the other functions that print an object's definition.

use catalog::{Deparser, RoutineDescriptor};
use functions::{ArgMode, FunctionEntry};
use sqlstate::{SqlError, SqlResult};
use system_views::{NodeTree, view_definition, view_of_rule};
use types::{Datum, FunctionId, Oid};

use crate::session_functions::{Functions, flag, integer, text};

impl Functions {
    /// The outer `None` means that `source` is another function, the inner that the object does not exist.
    pub(super) fn definition(&self, source: &str, args: &[&Datum]) -> SqlResult<Option<Option<String>>> {
        let Some(function) = source.strip_prefix("pg_get_") else { return Ok(None) };
        let (catalog, object) = (&self.catalog, args.first().map_or(Oid(0), |arg| self.object_in(arg)));
        // The last argument of the `_ext` variants is `pretty`.
        let deparser = self.deparser().pretty(function == "viewdef_wrap" || flag(args.last(), false));
        let view = |oid: Oid| {
            self.local(oid).and_then(|oid| catalog.table(oid)).map_or(Ok(None), |view| view_definition(deparser, view))
        };
        Ok(Some(match function.trim_end_matches("_ext") {
            // The defaults of built-in functions are plain text.
            "expr" => match NodeTree::parse(text(args[0])) {
                Some(tree) => tree.print(deparser).transpose()?,
                None => Some(text(args[0]).to_owned()),
            },
            "indexdef" => index_definition(deparser, object, args.get(1).map_or(0, |column| integer(column))),
            "constraintdef" => deparser.constraint_definition(object),
            "triggerdef" => catalog.trigger(object).map(|(table, trigger)| deparser.trigger_definition(table, trigger)),
            "viewdef" | "viewdef_wrap" => view(object)?,
            "viewdef_name" => view(self.relation(text(args[0]))?)?,
            "ruledef" => catalog.table(view_of_rule(object)).zip(view(view_of_rule(object))?).map(|(table, query)| {
                let name = if deparser.pretty {
                    deparser.relation_name(table)
                } else {
                    catalog.qualified_name(table.schema, &table.name)
                };
                format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {query}")
            }),
            "partkeydef" => catalog.table(object).and_then(|table| deparser.partition_key(table)),
            "partition_constraintdef" => catalog.table(object).and_then(|table| deparser.partition_constraint(table)),
            "statisticsobjdef" => deparser.statistics_definition(object),
            "statisticsobjdef_columns" => deparser.statistics_keys(object),
            "function_arg_default" => usize::try_from(integer(args[1]) - 1)
                .ok()
                .and_then(|position| argument_default(deparser, object, position)),
            function if function.starts_with("function") => {
                match (catalog.routine(object), functions::by_id(FunctionId(object.0))) {
                    (Some(routine), _) => user_routine(deparser, function, routine)?,
                    (None, Some(entry)) => built_in_function(deparser, function, entry)?,
                    (None, None) => None,
                }
            }
            _ => return Ok(None),
        }))
    }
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

fn user_routine(deparser: Deparser<'_>, function: &str, routine: &RoutineDescriptor) -> SqlResult<Option<String>> {
    Ok(match function {
        "function_arguments" => Some(deparser.routine_arguments(routine, true)),
        "function_identity_arguments" => Some(deparser.routine_arguments(routine, false)),
        "function_result" => deparser.routine_result(routine),
        "function_sqlbody" => deparser.routine_body(routine).transpose()?,
        _ if routine.aggregate().is_some() => return Err(is_aggregate(&routine.name)),
        _ => Some(deparser.routine_definition(routine)?),
    })
}

fn built_in_function(deparser: Deparser<'_>, function: &str, entry: &FunctionEntry) -> SqlResult<Option<String>> {
    Ok(match function {
        "function_arguments" => Some(entry.arguments_text(true)),
        "function_identity_arguments" => Some(entry.arguments_text(false)),
        "function_result" => entry.result_text(),
        "function_sqlbody" => None,
        _ if entry.kind == functions::FunctionKind::Aggregate => return Err(is_aggregate(entry.name)),
        _ => deparser.built_in_definition(entry).transpose()?,
    })
}
