//! The variables of one call.

use catalog::SqlResult;
use expr::{Datum, SqlType};
use syntax::plpgsql::ast::{VariableId, VariableType};

use super::convert::field_of;
use super::{Program, Runtime, Value};
use crate::Context;

pub(super) struct Frame {
    values: Vec<Datum>,
    /// The type of each value. It differs from the declared type for a domain and for a `record`.
    types: Vec<SqlType>,
    declared: Vec<SqlType>,
    /// Changes whenever bound expressions may have become invalid.
    epoch: u64,
}

impl Frame {
    pub fn new<R: Runtime>(
        program: &Program<R>,
        arguments: Vec<Value>,
        runtime: &R,
        ctx: &Context,
    ) -> SqlResult<Frame> {
        let variables = &program.function().variables;
        let definitions = ctx.shared.host.environment().definitions();
        let mut declared = program.declared_types(runtime, &ctx.shared.catalog)?.to_vec();
        let mut values = vec![Datum::Null; variables.len()];
        let found = Value { datum: Datum::Bool(false), ty: SqlType::BOOL };
        for (id, argument) in arguments.into_iter().chain([found]).enumerate() {
            (values[id], declared[id]) = (argument.datum, argument.ty);
        }
        for (id, variable) in variables.iter().enumerate() {
            match &variable.ty {
                VariableType::Like(other, None) => declared[id] = declared[*other],
                VariableType::Like(other, Some(field)) => {
                    declared[id] = field_of(definitions, declared[*other], &variables[*other].name, field)?.ty;
                }
                _ => {}
            }
        }
        let types = declared.iter().map(|&ty| definitions.erase_domain(ty)).collect();
        Ok(Frame { values, types, declared, epoch: 1 })
    }

    pub fn get(&self, id: VariableId) -> Value {
        Value { datum: self.values[id].clone(), ty: self.types[id] }
    }

    /// Stores a value that has already been converted.
    pub fn set(&mut self, id: VariableId, value: Value) {
        if self.types[id] != value.ty {
            self.types[id] = value.ty;
            self.invalidate();
        }
        self.values[id] = value.datum;
    }

    pub fn datum_mut(&mut self, id: VariableId) -> &mut Datum {
        &mut self.values[id]
    }

    pub fn types(&self) -> &[SqlType] {
        &self.types
    }

    pub fn declared(&self, id: VariableId) -> SqlType {
        self.declared[id]
    }

    pub fn values<'a>(&'a self, ids: &'a [VariableId]) -> impl Iterator<Item = Datum> {
        ids.iter().map(|&id| self.values[id].clone())
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    pub fn invalidate(&mut self) {
        self.epoch += 1;
    }
}
