//! Parameters, and names that refer to the arguments and variables of a routine.
//!
//! The precedence rules are those of PostgreSQL's parser hooks for SQL functions and for PL/pgSQL.

use std::sync::Arc;

use catalog::{ColumnId, SystemColumn};
use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{Collation, Datum, SqlType};

use super::Binder;
use super::domain::is_declaration;
use super::lookup::dotted;
use super::row::field_of;

/// The highest parameter number that the wire protocol can carry.
const PARAMS_MAX: u32 = 65_535;

/// The variables in scope of a statement inside a routine. Each has a parameter slot, which the caller fills.
pub trait Variables {
    /// The number of slots reserved for variables. The binder allocates its own slots after them.
    fn slots(&self) -> usize;

    /// Finds the variable that a dotted name starts with, and returns it with the number of parts that name it: 1 for
    /// `v` and `v.field`, 2 for `label.v` and `label.v.field`. The binder selects the field.
    ///
    /// An error, such as an unassigned record, is reported at the name.
    fn named(&self, parts: &[&str]) -> SqlResult<Option<(Variable, usize)>>;

    /// The variable that `$number` refers to. Numbers start at 1.
    fn numbered(&self, number: u32) -> SqlResult<Option<Variable>>;

    fn conflict(&self) -> VariableConflict;

    /// Present if the variable in the slot holds a row that was made before its composite type was altered.
    fn former_row(&self, _slot: usize) -> Option<&FormerRow> {
        None
    }
}

/// The origin of a row whose composite type has been altered. Its variable has the type of a `record` with the former columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerRow {
    pub ty: SqlType,
    /// The attribute that each field belongs to.
    pub attributes: Arc<[ColumnId]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variable {
    pub slot: usize,
    /// For a PL/pgSQL `record`, the type of its current value ([`SqlType::record_of`] or a row type). The
    /// columns of a `record` may have domains.
    pub ty: SqlType,
}

/// How to resolve a name that matches both a variable and a column: `plpgsql.variable_conflict`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VariableConflict {
    #[default]
    Error,
    UseVariable,
    /// The rule of SQL functions.
    UseColumn,
}

impl Binder<'_> {
    /// Binds `$number`.
    pub(super) fn param(&mut self, number: u32, at: ast::At) -> SqlResult<Expr> {
        let missing = |binder: &Self| {
            binder.error_at(at, sqlstate::UNDEFINED_PARAMETER, format!("there is no parameter ${number}"))
        };
        if number == 0 || number > PARAMS_MAX {
            return Err(missing(self));
        }
        if let Some(variables) = self.environment.variables {
            let variable = variables.numbered(number).map_err(self.placed(at))?.ok_or_else(|| missing(self))?;
            return self.whole_variable(variable, at);
        }
        let index = number as usize - 1;
        if self.params.len() <= index {
            self.params.resize(index + 1, None);
        }
        let declared = self.params[index].unwrap_or(SqlType::UNKNOWN);
        let slot = self.slots.for_parameter(index);
        self.implicit(Expr::Param { index: slot, ty: self.erase_domain(declared) }, declared, at)
    }

    /// The index in `params` of the parameter that occupies a slot.
    pub(super) fn parameter_in(&self, slot: usize) -> Option<usize> {
        self.slots.parameter_in(slot).filter(|index| *index < self.params.len())
    }

    /// Binds a possibly qualified name: a column, a whole row, a variable or a field of a variable.
    pub(super) fn name_reference(&mut self, names: &[ast::Name], at: ast::At) -> SqlResult<Expr> {
        let Some(variables) = self.environment.variables else { return self.column(names, at) };
        let conflict = variables.conflict();
        if conflict == VariableConflict::UseVariable
            && let Ok(Some(variable)) = self.variable(names, at)
        {
            return Ok(variable);
        }
        match self.column(names, at) {
            Ok(_) if conflict == VariableConflict::Error && self.is_variable(names) => {
                let name = dotted(names);
                Err(self
                    .error_at(at, sqlstate::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous"))
                    .with_detail("It could refer to either a PL/pgSQL variable or a table column."))
            }
            Err(error) if [sqlstate::UNDEFINED_COLUMN, sqlstate::UNDEFINED_TABLE].contains(&error.state()) => {
                self.variable(names, at)?.ok_or(error)
            }
            column => column,
        }
    }

    /// The variable that the qualifier of `name.*` refers to. A relation of that name takes precedence.
    pub(super) fn star_variable(&mut self, qualifier: &[ast::Name], at: ast::At) -> SqlResult<Option<Expr>> {
        if qualifier.is_empty() || self.find_relation(qualifier, at)?.is_some() {
            return Ok(None);
        }
        self.variable(qualifier, at)
    }

    fn is_variable(&self, names: &[ast::Name]) -> bool {
        match self.find_variable(names) {
            Ok(Some((_, []))) => true,
            Ok(Some((variable, [field]))) => self.has_field(self.erase_domain(variable.ty), field.as_str()),
            _ => false,
        }
    }

    /// The variable that `names` starts with, and the remaining parts.
    fn find_variable<'n>(&self, names: &'n [ast::Name]) -> SqlResult<Option<(Variable, &'n [ast::Name])>> {
        let Some(variables) = self.environment.variables else { return Ok(None) };
        let parts: Vec<&str> = names.iter().map(ast::Name::as_str).collect();
        let found = match variables.named(&parts)? {
            // A stored body qualifies an argument by the name that its routine had then.
            None if self.expansion.stored.is_some() && parts.len() > 1 => {
                variables.named(&parts[1..])?.map(|(variable, used)| (variable, used + 1))
            }
            found => found,
        };
        Ok(found.map(|(variable, used)| (variable, &names[used..])))
    }

    pub(super) fn variable(&mut self, names: &[ast::Name], at: ast::At) -> SqlResult<Option<Expr>> {
        match self.find_variable(names).map_err(self.placed(at))? {
            Some((variable, [])) => self.whole_variable(variable, at).map(Some),
            Some((variable, [field])) if self.row_columns_of(self.erase_domain(variable.ty)).is_some() => {
                let record = self.read_variable(variable);
                let attribute = self.attribute_name(record.ty(), field);
                let value = self.named_field(&record, &attribute).ok_or_else(|| {
                    if record.ty().is_composite() && SystemColumn::named(field.as_str()).is_some() {
                        let message = format!("system column \"{field}\" of a row variable is not supported");
                        return self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message);
                    }
                    let message = format!("record \"{}\" has no field \"{field}\"", names[names.len() - 2]);
                    self.error_at(at, sqlstate::UNDEFINED_COLUMN, message)
                });
                value.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The value of a variable. A [`FormerRow`] gets the attributes that its type has now.
    fn whole_variable(&mut self, variable: Variable, at: ast::At) -> SqlResult<Expr> {
        let value = self.read_variable(variable);
        let former = self.environment.variables.and_then(|variables| variables.former_row(variable.slot));
        let Some(former) = former else { return Ok(value) };
        // If the attributes have only been renamed or retyped, the record's fields are in the right positions.
        let relation = self.catalog().relation_of_type(former.ty.oid);
        let relation = relation.filter(|it| it.visible_columns().map(|column| &column.id).ne(former.attributes.iter()));
        let Some((relation, given)) = relation.zip(value.ty().record_columns()) else { return Ok(value) };
        let mut fields = Vec::new();
        for (column, source) in relation.visible_columns().zip(relation.positions_among(&former.attributes)) {
            fields.push(match source.map(|index| field_of(&value, index, given[index].1)) {
                Some(field) if field.ty() == self.stored_type(column.ty) => field,
                Some(field) => self.coerce(field, column.declared_type(), CastContext::Assignment, at)?,
                None => Expr::Const { value: Datum::Null, ty: column.ty },
            });
        }
        Ok(Expr::Row { fields, ty: former.ty })
    }

    fn read_variable(&mut self, variable: Variable) -> Expr {
        self.findings.variables_read.insert(variable.slot, variable.ty);
        let erased = |ty: SqlType| match ty.collation {
            Collation::DEFAULT => self.erase_domain(ty),
            collation => self.erase_domain(ty).with_collation(collation),
        };
        let ty = match variable.ty.record_columns().filter(|_| is_declaration(variable.ty)) {
            Some(columns) => SqlType::record_of(columns.iter().map(|(name, ty)| (name.clone(), erased(*ty)))),
            None => erased(variable.ty),
        };
        Expr::Param { index: variable.slot, ty: ty.unresolved() }
    }
}
