//! The definitions of routines.

use functions::FunctionEntry;
use sqlstate::SqlResult;
use types::Oid;

use super::Deparser;
use super::constant::quoted;
use super::relation::{clause, join};
use crate::descriptor::{ArgMode, Language, Parallel, Parameter, RoutineDescriptor, RoutineKind, Volatility};
use crate::quote::quote_ident;

impl Deparser<'_> {
    /// `pg_get_function_arguments`, or without defaults `pg_get_function_identity_arguments`.
    pub fn routine_arguments(self, routine: &RoutineDescriptor, with_defaults: bool) -> String {
        let argument = |parameter: &Parameter| {
            let mode = match parameter.mode {
                ArgMode::In | ArgMode::Table => clause(routine.kind == RoutineKind::Procedure, "IN "),
                ArgMode::Out => "OUT ",
                ArgMode::InOut => "INOUT ",
                ArgMode::Variadic => "VARIADIC ",
            };
            let default = parameter.default.as_ref().filter(|_| with_defaults);
            let default = default.map(|default| format!(" DEFAULT {}", self.default_expression(default)));
            format!("{mode}{}{}", self.parameter(parameter), default.unwrap_or_default())
        };
        join(routine.parameters.iter().filter(|parameter| parameter.mode != ArgMode::Table).map(argument))
    }

    fn parameter(self, parameter: &Parameter) -> String {
        let name = parameter.name.as_ref().map(|name| quote_ident(name) + " ");
        name.unwrap_or_default() + &self.bare_type_name(parameter.ty)
    }

    /// `pg_get_function_result`; `None` for a procedure.
    pub fn routine_result(self, routine: &RoutineDescriptor) -> Option<String> {
        let columns = routine.parameters.iter().filter(|parameter| parameter.mode == ArgMode::Table);
        match join(columns.map(|column| self.parameter(column))) {
            _ if routine.kind == RoutineKind::Procedure => None,
            columns if columns.is_empty() => {
                Some(format!("{}{}", clause(routine.returns_set, "SETOF "), self.bare_type_name(routine.result)))
            }
            columns => Some(format!("TABLE({columns})")),
        }
    }

    /// `pg_get_function_sqlbody`; `None` unless the body is in SQL-standard form.
    pub fn routine_body(self, routine: &RoutineDescriptor) -> Option<SqlResult<String>> {
        let body = routine.standard_body.as_ref()?;
        let deparser = Deparser { body_of: Some(routine.oid), ..self };
        if body.is_return {
            return Some(
                deparser.returned_expression(body.statements.first()?)?.map(|value| format!("RETURN {value}")),
            );
        }
        let statements =
            body.statements.iter().map(|statement| deparser.body_statement(statement).map(|text| text + ";\n"));
        Some(statements.collect::<SqlResult<String>>().map(|text| format!("BEGIN ATOMIC\n{text}END")))
    }

    /// `pg_get_functiondef` of a function or procedure.
    pub fn routine_definition(self, routine: &RoutineDescriptor) -> SqlResult<String> {
        let kind = if routine.kind == RoutineKind::Procedure { "procedure" } else { "function" };
        let (name, arguments) =
            (self.catalog.qualified_name(routine.schema, &routine.name), self.routine_arguments(routine, true));
        let mut out = format!("CREATE OR REPLACE {} {name}({arguments})\n", kind.to_uppercase());
        out.extend(self.routine_result(routine).map(|result| format!(" RETURNS {result}\n")));
        out += &format!(" LANGUAGE {}\n", routine.language.name());
        out.extend(Some(attributes(routine)).filter(|line| !line.is_empty()).map(|line| line + "\n"));
        for (name, value) in &routine.settings {
            out += &format!(" SET {} TO {}\n", quote_ident(name), setting_value(name, value));
        }
        let body = self.routine_body(routine).transpose()?;
        Ok(out + &body.unwrap_or_else(|| format!("AS {}", dollar_quoted(kind, &routine.source))) + "\n")
    }

    /// `pg_get_functiondef` of a built-in function; `None` if its extension is not created.
    pub fn built_in_definition(self, entry: &FunctionEntry) -> Option<SqlResult<String>> {
        let schema = self.catalog.builtin_schema(self.path.database, entry.extension)?;
        let (types, modes) =
            if entry.all_args.is_empty() { (&entry.args, &[][..]) } else { (&entry.all_args, &entry.arg_modes[..]) };
        let parameter = |(at, ty): (usize, &Oid)| {
            let name = entry.arg_names.get(at).copied().filter(|name| !name.is_empty());
            Parameter::new(name, modes.get(at).copied().unwrap_or(ArgMode::In), *ty)
        };
        Some(self.routine_definition(&RoutineDescriptor {
            language: Language::Internal,
            parameters: types.iter().enumerate().map(parameter).collect(),
            returns_set: entry.returns_set,
            volatility: entry.volatility,
            strict: entry.strict,
            leakproof: entry.leakproof,
            parallel: match entry.parallel {
                's' => Parallel::Safe,
                'r' => Parallel::Restricted,
                _ => Parallel::Unsafe,
            },
            source: entry.source.to_owned(),
            ..RoutineDescriptor::new(Oid(entry.id.0), self.path.database, schema, entry.name, entry.result)
        }))
    }
}

fn attributes(routine: &RoutineDescriptor) -> String {
    let mut out = [
        clause(routine.volatility == Volatility::Immutable, " IMMUTABLE"),
        clause(routine.volatility == Volatility::Stable, " STABLE"),
        clause(routine.parallel == Parallel::Safe, " PARALLEL SAFE"),
        clause(routine.parallel == Parallel::Restricted, " PARALLEL RESTRICTED"),
        clause(routine.strict, " STRICT"),
        clause(routine.security_definer, " SECURITY DEFINER"),
        clause(routine.leakproof, " LEAKPROOF"),
    ]
    .concat();
    out.extend(routine.cost.filter(|cost| *cost != routine.default_cost()).map(|cost| format!(" COST {cost}")));
    out.extend(routine.rows.filter(|rows| *rows != routine.default_rows()).map(|rows| format!(" ROWS {rows}")));
    out
}

/// The elements of a list of schemas are quoted one by one.
fn setting_value(name: &str, value: &str) -> String {
    if name != "search_path" {
        return quoted(value);
    }
    let unquoted = |item: &str| {
        item.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(item).replace("\"\"", "\"")
    };
    join(value.split(',').map(|item| quoted(&unquoted(item.trim()))))
}

fn dollar_quoted(tag: &str, text: &str) -> String {
    let mut delimiter = format!("${tag}");
    while text.contains(&delimiter) {
        delimiter.push('x');
    }
    format!("{delimiter}${text}{delimiter}$")
}
