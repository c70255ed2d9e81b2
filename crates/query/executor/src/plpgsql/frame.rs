//! The variables of one call.

use std::sync::Arc;

use catalog::Catalog;
use functions::in_place::Variable;
use planner::bind::FormerRow;
use sqlstate::SqlResult;
use syntax::plpgsql::ast::VariableId;
use types::{Collation, Datum, SqlType};

use super::convert::Evaluator;
use super::program::{Layout, TypeInSql};
use super::value::Value;
use super::{Program, Runtime};
use crate::altered_rows::adjust_rows;

pub(super) struct Frame {
    values: Vec<Variable>,
    /// The type of each value. It differs from the declared type for a domain and for a `record`.
    types: Vec<SqlType>,
    /// For each `record` that has a field of a domain, its type with those domains. For the operand of a CASE, its domain.
    declarations: Vec<(VariableId, SqlType)>,
    /// The variables that have not been assigned since the type of their row was altered.
    former_rows: Vec<(VariableId, FormerRow)>,
    layout: Arc<Layout>,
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
        evaluator: &mut Evaluator<'_, R>,
    ) -> SqlResult<Frame> {
        let catalog = runtime.catalog();
        let last = program.last_layout.lock().clone();
        let layout = match last.filter(|last| last.serves(&catalog, &arguments)) {
            Some(layout) => layout,
            None => {
                let layout = Arc::new(Layout::new(program, &arguments, runtime, evaluator.context()?)?);
                program.last_layout.lock().insert(layout).clone()
            }
        };
        let mut values: Vec<Variable> = Vec::with_capacity(layout.declared.len());
        values.extend(arguments.into_iter().map(|argument| Variable::from(argument.datum)));
        // FOUND follows the arguments.
        values.push(Datum::Bool(false).into());
        values.resize_with(layout.declared.len(), Variable::default);
        Ok(Frame {
            values,
            types: layout.base.clone(),
            declarations: Vec::new(),
            former_rows: Vec::new(),
            layout,
            catalog,
            epoch: 1,
        })
    }

    #[inline]
    pub fn datum(&self, id: VariableId) -> &Datum {
        self.values[id].get()
    }

    pub fn get(&self, id: VariableId) -> Value {
        Value { datum: self.datum(id).clone(), ty: self.types[id] }
    }

    /// Stores a value that has already been converted.
    #[inline]
    pub fn set(&mut self, id: VariableId, value: Value) {
        if self.types[id] != value.ty {
            self.types[id] = value.ty;
            self.declare_fields(id, None);
            self.invalidate();
        }
        self.values[id] = value.datum.into();
    }

    /// Notes the domains of the fields of the value that has just been stored in a `record` variable.
    pub fn declare_fields(&mut self, id: VariableId, declaration: Option<SqlType>) {
        self.declare(id, declaration.filter(|ty| ty.oid == SqlType::RECORD.oid));
    }

    /// Notes the type with its domains of the value that has just been stored in a variable without a fixed type.
    pub fn declare(&mut self, id: VariableId, declaration: Option<SqlType>) {
        if self.declaration(id) != declaration || self.former_row(id).is_some() {
            self.former_rows.retain(|(variable, _)| *variable != id);
            self.declarations.retain(|(variable, _)| *variable != id);
            self.declarations.extend(declaration.map(|ty| (id, ty)));
            self.invalidate();
        }
    }

    pub fn declaration(&self, id: VariableId) -> Option<SqlType> {
        self.declarations.iter().find(|(variable, _)| *variable == id).map(|(_, ty)| *ty)
    }

    pub fn former_row(&self, id: VariableId) -> Option<&FormerRow> {
        self.former_rows.iter().find(|(variable, _)| *variable == id).map(|(_, former)| former)
    }

    #[inline]
    pub fn datum_mut(&mut self, id: VariableId) -> &mut Datum {
        self.values[id].get_mut()
    }

    #[inline]
    pub fn variable(&mut self, id: VariableId) -> &mut Variable {
        &mut self.values[id]
    }

    pub fn types(&self) -> &[SqlType] {
        &self.types
    }

    /// The type that SQL sees. A variable and the fields of a `record` keep their domain, which matters to overloads and to
    /// `pg_typeof`. A row whose type was altered loses it.
    pub fn type_in_sql(&self, id: VariableId) -> TypeInSql {
        let is_row = self.types[id].is_row();
        let ty = if self.declared(id) == self.base(id) || is_row && self.types[id] != self.base(id) {
            self.declaration(id).unwrap_or(self.types[id])
        } else {
            self.declared(id)
        };
        let ty = match self.layout.collations[id] {
            Collation::DEFAULT => ty,
            collation => ty.with_collation(collation),
        };
        TypeInSql { ty, is_row, former: self.former_row(id).cloned() }
    }

    #[inline]
    pub fn declared(&self, id: VariableId) -> SqlType {
        self.layout.declared[id]
    }

    #[inline]
    pub fn base(&self, id: VariableId) -> SqlType {
        self.layout.base[id]
    }

    /// Moves to the catalog that a statement has left. A row whose type was altered becomes a `record` of its former
    /// columns, so that its fields keep their names, as in PostgreSQL. It takes the new definition where it is used as a whole.
    /// Rows in an array or in another row take it at once.
    pub fn follow(&mut self, catalog: Arc<Catalog>) {
        if Arc::ptr_eq(&catalog, &self.catalog) {
            return;
        }
        let columns = |catalog: &Catalog, ty: SqlType| {
            let columns = catalog.relation_of_type(ty.oid)?.visible_columns();
            Some(SqlType::record_of(columns.map(|column| (column.name.as_str().into(), column.ty))))
        };
        for (id, ty) in self.types.iter_mut().enumerate() {
            if ty.is_composite()
                && !self.values[id].get().is_null()
                && let Some(relation) = self.catalog.relation_of_type(ty.oid)
                && let Some(former) = columns(&self.catalog, *ty).filter(|it| Some(*it) != columns(&catalog, *ty))
            {
                let attributes = relation.visible_columns().map(|column| column.id).collect();
                self.former_rows.push((id, FormerRow { ty: *ty, attributes }));
                *ty = former;
            }
        }
        for (ty, value) in self.types.iter().zip(&mut self.values).filter(|(ty, _)| ty.has_parts()) {
            adjust_rows(value.get_mut(), *ty, &self.catalog, &catalog);
        }
        self.declarations.retain(|(_, ty)| has_all_domains(*ty, &catalog));
        self.catalog = catalog;
    }

    pub fn values<'a>(&'a self, ids: &'a [VariableId]) -> impl Iterator<Item = Datum> {
        ids.iter().map(|&id| self.datum(id).clone())
    }

    /// Like [`Frame::values`], with NULL in place of the variable `unread`.
    pub fn values_without<'a>(
        &'a self,
        ids: &'a [VariableId],
        unread: Option<VariableId>,
    ) -> impl Iterator<Item = Datum> {
        ids.iter().map(move |&id| if Some(id) == unread { Datum::Null } else { self.datum(id).clone() })
    }

    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    pub fn invalidate(&mut self) {
        self.epoch += 1;
    }
}

/// False if the domain of a column of a `record` has been dropped.
fn has_all_domains(record: SqlType, catalog: &Catalog) -> bool {
    let exists = |scalar: SqlType| !scalar.is_domain() || catalog.domain_chain(scalar.oid).next().is_some();
    record.record_columns().unwrap_or_default().iter().all(|(_, ty)| exists(ty.element().unwrap_or(*ty)))
}
