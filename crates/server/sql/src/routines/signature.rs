//! The actual types of a routine's parameters and result in one call.

use catalog::{RoutineDescriptor, RoutineKind};
use functions::ExprDefinitions;
use functions::resolve::Resolver;
use planner::bind::Environment;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Name;
use types::{Oid, SqlType, TypeCategory};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Signature {
    /// One for each parameter, including output parameters. Domains are not erased.
    pub parameters: Vec<SqlType>,
    /// Of each row, if the routine returns a set.
    pub result: SqlType,
}

impl Signature {
    /// Resolves polymorphic types from the types of the input arguments. `expected` is the type of the call, which
    /// names the columns of a function that returns `record`.
    pub fn new(
        routine: &RoutineDescriptor,
        arg_types: &[SqlType],
        expected: Option<SqlType>,
        definitions: &dyn ExprDefinitions,
    ) -> SqlResult<Signature> {
        let mut arguments = arg_types.iter().map(|ty| definitions.erase_domain(*ty));
        let instantiate = |ty: Oid| -> SqlResult<SqlType> {
            if !is_polymorphic(ty) {
                return Ok(ty.into());
            }
            let actual: Vec<Oid> = arg_types.iter().map(|ty| ty.oid).collect();
            Ok(Resolver::new(definitions).instantiate(&actual, &routine.signature(), ty)?.into())
        };
        let mut parameters = Vec::with_capacity(routine.parameters.len());
        for parameter in &routine.parameters {
            let argument = if parameter.is_input() { arguments.next() } else { None };
            let ty = instantiate(parameter.ty)?;
            // The modifier of a record names its columns.
            parameters.push(argument.filter(|argument| ty == SqlType::RECORD && argument.is_row()).unwrap_or(ty));
        }
        // As in PostgreSQL, the body compares its arguments under the collation of the call, unless it was bound when it was
        // defined.
        let named = arg_types.iter().map(|ty| ty.collation).filter(|it| !it.is_default());
        let of_call = named.reduce(types::Collation::combined).filter(|it| *it != types::Collation::CONFLICT);
        if let Some(collation) = of_call.filter(|_| routine.standard_body.is_none()) {
            let collatable = parameters.iter_mut().filter(|ty| definitions.erase_domain(**ty).is_collatable());
            collatable.for_each(|ty| *ty = ty.with_collation(collation));
        }
        let result = match (instantiate(routine.result)?, expected) {
            (SqlType::RECORD, Some(expected)) => expected,
            (SqlType::RECORD, None) => output_record(routine, &parameters, definitions),
            (result, _) => result,
        };
        Ok(Signature { parameters, result })
    }

    /// The types of the output parameters with their domains, and without a collation.
    pub fn outputs(&self, routine: &RoutineDescriptor) -> Vec<SqlType> {
        let outputs = routine.parameters.iter().zip(&self.parameters).filter(|(parameter, _)| parameter.is_output());
        outputs.map(|(_, ty)| SqlType::from(ty.oid)).collect()
    }
}

/// The record of a routine's output parameters, or plain `record` if it has none.
fn output_record(routine: &RoutineDescriptor, types: &[SqlType], definitions: &dyn ExprDefinitions) -> SqlType {
    if routine.outputs().count() < if is_procedure(routine) { 1 } else { 2 } {
        return SqlType::RECORD;
    }
    let outputs = routine.parameters.iter().zip(types).filter(|(parameter, _)| parameter.is_output());
    SqlType::record_of(outputs.enumerate().map(|(index, (parameter, &ty))| {
        let name = parameter.name.clone().unwrap_or_else(|| format!("column{}", index + 1));
        (name.into(), definitions.erase_domain(ty))
    }))
}

pub(super) fn is_polymorphic(ty: Oid) -> bool {
    let ty = SqlType::from(ty);
    ty != SqlType::ANY
        && ty.category() == TypeCategory::Pseudo
        && ty.entry().is_some_and(|entry| entry.name.starts_with("any"))
}

/// Whether the type is a domain or an array of one.
pub(super) fn has_domain(ty: SqlType) -> bool {
    ty.element().unwrap_or(ty).is_domain()
}

pub(super) fn is_procedure(routine: &RoutineDescriptor) -> bool {
    routine.kind == RoutineKind::Procedure
}

/// Resolves `table%ROWTYPE`.
pub(super) fn row_type(table: &[Name], environment: Environment<'_>) -> SqlResult<SqlType> {
    let names: Vec<&str> = table.iter().map(Name::as_str).collect();
    let found = match names[..] {
        [name] => environment.catalog.resolve_relation(environment.path, None, name),
        [schema, name] => environment.catalog.resolve_relation(environment.path, Some(schema), name),
        _ => None,
    };
    let missing =
        || SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", names.join(".")));
    let found = found.map(|table| catalog::builtin::layout_in(environment.path.version, table));
    found.and_then(|table| table.row_type()).map(SqlType::from).ok_or_else(missing)
}
