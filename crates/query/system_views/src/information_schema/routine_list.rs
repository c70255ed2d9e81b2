//! Built-in and user-defined routines in one form.

use std::sync::LazyLock;

use catalog::builtin::PG_CATALOG;
use catalog::{ArgMode, RoutineDescriptor, Volatility};
use functions::{FunctionEntry, FunctionKind};
use types::Oid;

use crate::routine::{language_of, source_of};
use crate::selection::Selection;
use crate::{VirtualContext, plpgsql};

pub(super) struct Routine<'a> {
    pub oid: Oid,
    pub schema: Oid,
    pub name: &'a str,
    pub kind: FunctionKind,
    pub result: Oid,
    pub language: &'static str,
    pub source: &'a str,
    pub volatility: Volatility,
    pub strict: bool,
    pub security_definer: bool,
    origin: Origin<'a>,
}

#[derive(Clone, Copy)]
enum Origin<'a> {
    BuiltIn(&'a FunctionEntry),
    Stored(&'a RoutineDescriptor),
}

pub(super) struct Argument<'a> {
    pub name: Option<&'a str>,
    pub mode: ArgMode,
    pub ty: Oid,
    pub default: Option<String>,
}

/// The routines of `pg_proc`. A condition on one of `schema_columns` leaves out those of other schemas.
pub(super) fn list<'a>(
    cx: &VirtualContext<'a>,
    selection: &Selection<'_>,
    schema_columns: &[&str],
) -> Vec<Routine<'a>> {
    static HANDLERS: LazyLock<[FunctionEntry; 3]> = LazyLock::new(plpgsql::handlers);
    let mut routines = Vec::new();
    for entry in functions::all().iter().chain(HANDLERS.iter()) {
        let schema = if entry.extension.is_some() { cx.extension_schema(entry.extension) } else { Some(PG_CATALOG) };
        routines.extend(schema.map(|schema| Routine::built_in(entry, schema)));
    }
    routines.extend(cx.routines().into_iter().map(|routine| Routine::stored(routine)));
    if let Some(filter) = schema_columns.iter().find_map(|column| selection.filter(column)) {
        routines.retain(|routine| filter.admits_text(cx.schema_name(routine.schema)));
    }
    routines
}

/// The name that identifies one overload.
pub(super) fn specific_name(name: &str, oid: Oid) -> String {
    format!("{name}_{oid}")
}

impl<'a> Routine<'a> {
    fn built_in(entry: &'a FunctionEntry, schema: Oid) -> Routine<'a> {
        Routine {
            oid: Oid(entry.id.0),
            schema,
            name: entry.name,
            kind: entry.kind,
            result: entry.result,
            language: language_of(entry),
            source: source_of(entry),
            volatility: entry.volatility,
            strict: entry.strict,
            security_definer: false,
            origin: Origin::BuiltIn(entry),
        }
    }

    fn stored(routine: &'a RoutineDescriptor) -> Routine<'a> {
        Routine {
            oid: routine.oid,
            schema: routine.schema,
            name: &routine.name,
            kind: routine.function_kind(),
            result: routine.result,
            language: routine.language.name(),
            source: &routine.source,
            volatility: routine.volatility,
            strict: routine.strict,
            security_definer: routine.security_definer,
            origin: Origin::Stored(routine),
        }
    }

    pub fn specific_name(&self) -> String {
        specific_name(self.name, self.oid)
    }

    /// The inputs and the outputs.
    pub fn arguments(&self, cx: &VirtualContext<'_>) -> Vec<Argument<'a>> {
        let routine = match self.origin {
            Origin::BuiltIn(entry) => return built_in_arguments(entry),
            Origin::Stored(routine) => routine,
        };
        let arguments = routine.parameters.iter().map(|parameter| Argument {
            name: parameter.name.as_deref(),
            mode: parameter.mode,
            ty: parameter.ty,
            default: parameter.default.as_ref().map(|default| cx.deparser().default_expression(default)),
        });
        arguments.collect()
    }
}

fn built_in_arguments(entry: &FunctionEntry) -> Vec<Argument<'static>> {
    let types = if entry.all_args.is_empty() { &entry.args } else { &entry.all_args };
    let argument = |(position, ty): (usize, &Oid)| Argument {
        name: entry.arg_names.get(position).copied().filter(|name| !name.is_empty()),
        mode: entry.arg_modes.get(position).copied().unwrap_or(ArgMode::In),
        ty: *ty,
        default: None,
    };
    let mut arguments: Vec<Argument<'static>> = types.iter().enumerate().map(argument).collect();
    let inputs = arguments.iter_mut().filter(|it| !matches!(it.mode, ArgMode::Out | ArgMode::Table));
    for (input, default) in inputs.rev().zip(entry.defaults.iter().rev()) {
        input.default = Some((*default).to_owned());
    }
    arguments
}
