//! The variables of one call.

use std::sync::Arc;

use catalog::{Catalog, SqlResult};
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
    /// The declared types with domains erased.
    base: Vec<SqlType>,
    /// The catalog that defines the fields of the composite values.
    catalog: Arc<Catalog>,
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
        let base: Vec<_> = declared.iter().map(|&ty| definitions.erase_domain(ty)).collect();
        Ok(Frame { values, types: base.clone(), declared, base, catalog: ctx.shared.catalog.clone(), epoch: 1 })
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

    /// The type that SQL sees. A scalar keeps its domain, which matters to overloads and to `pg_typeof`.
    pub fn type_in_sql(&self, id: VariableId) -> SqlType {
        if self.declared[id] == self.base[id] || self.types[id].is_row() { self.types[id] } else { self.declared[id] }
    }

    pub fn declared(&self, id: VariableId) -> SqlType {
        self.declared[id]
    }

    pub fn base(&self, id: VariableId) -> SqlType {
        self.base[id]
    }

    /// Moves to the catalog that a statement has left. A row whose type was altered becomes a `record` of its former
    /// columns, so that its fields keep their meaning.
    pub fn follow(&mut self, catalog: Arc<Catalog>) {
        if Arc::ptr_eq(&catalog, &self.catalog) {
            return;
        }
        let columns = |catalog: &Catalog, ty: SqlType| {
            let columns = catalog.relation_of_type(ty.oid)?.visible_columns();
            Some(SqlType::record_of(columns.map(|column| (column.name.as_str().into(), column.ty))))
        };
        for (ty, _) in
            self.types.iter_mut().zip(&self.values).filter(|(ty, value)| ty.is_composite() && !value.is_null())
        {
            *ty = columns(&self.catalog, *ty).filter(|former| Some(*former) != columns(&catalog, *ty)).unwrap_or(*ty);
        }
        self.catalog = catalog;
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
