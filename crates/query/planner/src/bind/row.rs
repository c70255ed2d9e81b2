//! Rows as values: row constructors, whole rows of relations, and their fields.

use catalog::{ColumnUse, Referent, StoredQuery, WrittenRow};
use functions::Expr;
use types::{Collation, Definitions, FunctionId, SqlType, operators};

use super::Binder;
use super::collation::{indeterminate_collation, under_collation};
use super::literal::is_untyped;
use super::scope::{Column, Relation};
use sqlstate::SqlResult;
use syntax::ast::{self, ExprKind};

/// The value of `ROW(…)`. Its fields are called `f1`, `f2` and so on.
pub(super) fn anonymous_row(fields: Vec<Expr>) -> Expr {
    let columns = fields.iter().enumerate().map(|(index, field)| (format!("f{}", index + 1).into(), field.ty()));
    Expr::Row { ty: SqlType::record_of(columns), fields }
}

pub(super) fn is_record(ty: SqlType) -> bool {
    ty.base() == SqlType::RECORD
}

/// Whether the type is a record or an array of records. Its modifier then identifies the record's columns.
pub(super) fn holds_records(ty: SqlType) -> bool {
    matches!(ty.base(), SqlType::RECORD | SqlType::RECORD_ARRAY)
}

/// Whether an entry of a list stands for several values.
pub(super) fn is_star(written: &ast::Expr) -> bool {
    matches!(written.kind, ExprKind::Star(_) | ExprKind::FieldStar(_))
}

impl Binder<'_> {
    /// The entries of a row constructor or of a row of VALUES, with `t.*` and `(row).*` expanded.
    pub(super) fn row_entries(&mut self, list: &[ast::Expr]) -> SqlResult<Vec<(Expr, ast::At)>> {
        let mut entries = Vec::with_capacity(list.len());
        for written in list {
            let at = written.at;
            match &written.kind {
                ExprKind::Star(qualifier) => {
                    entries.extend(self.star(qualifier, at)?.into_iter().map(|(_, expr, _)| (expr, at)));
                }
                ExprKind::FieldStar(row) => {
                    entries.extend(self.all_fields(row, at)?.into_iter().map(|(_, expr)| (expr, at)));
                }
                _ => entries.push((self.expr(written)?, at)),
            }
        }
        Ok(entries)
    }

    pub(super) fn row_fields(&mut self, list: &[ast::Expr]) -> SqlResult<Vec<Expr>> {
        Ok(self.row_entries(list)?.into_iter().map(|(expr, _)| expr).collect())
    }

    /// The value of the row constructor at `at`.
    pub(super) fn constructed_row(&mut self, fields: Vec<Expr>, at: ast::At) -> Expr {
        self.trace_row(anonymous_row(fields), at, || WrittenRow::Constructor)
    }

    /// `t` or `t.*` as one value. It is NULL where an outer join found no row of `t`.
    pub(super) fn whole_row_of(&mut self, names: &[ast::Name], at: ast::At) -> SqlResult<Expr> {
        if let Some(record) = self.star_variable(names, at)? {
            return Ok(record);
        }
        let (depth, relation) = self.named_relation(names, at)?;
        if relation.is_scalar {
            return Ok(self.reach(depth, relation.columns[0].expr(), at));
        }
        // Record the relation, because the schema's name may later refer to another schema.
        if names.len() > 1 {
            let row =
                || ColumnUse { qualifier: Some(relation.name.clone()), name: String::new(), relation: relation.table };
            self.record(StoredQuery::whole_row_position(at), None, || Referent::Column(row()));
        }
        // A relation's row type has all its current columns, whatever their aliases and whenever they were added.
        let table = relation.table.and_then(|oid| self.catalog().table(oid));
        let row_type = table.and_then(|table| Some((table.row_type()?.into(), table.visible_columns().count())));
        let (ty, columns): (SqlType, Vec<_>) = match row_type.or(relation.row_type.zip(Some(relation.columns.len()))) {
            Some((ty, width)) if self.matches_row_type(&relation, ty) => {
                (ty, relation.columns.iter().take(width).collect())
            }
            _ => {
                let columns: Vec<_> = relation.columns.iter().filter(|column| !column.hidden).collect();
                (SqlType::record_of(columns.iter().map(|column| (column.name.as_str().into(), column.ty))), columns)
            }
        };
        columns.iter().for_each(|column| self.reads_column(column));
        let mut row = Expr::Row { fields: columns.iter().map(|column| column.expr()).collect(), ty };
        if let Some(index) = relation.witness.filter(|_| relation.nullable) {
            let column = relation.columns.iter().find(|column| column.id == index);
            let witness = Expr::Column { index, ty: column.map_or(SqlType::BOOL, |column| column.ty) };
            let exists = Expr::IsNull { arg: Box::new(witness), negated: true };
            row = Expr::Case { whens: vec![(exists, row)], otherwise: None, ty };
        }
        let row = self.reach(depth, row, at);
        let field = |column: &Column| ColumnUse {
            qualifier: Some(relation.name.clone()),
            name: column.name.clone(),
            relation: relation.table,
        };
        Ok(self.trace_row(row, at, || WrittenRow::Whole(columns.into_iter().map(field).collect())))
    }

    /// Removes the test for a missing row from the result of [`Binder::whole_row_of`], and leaves any other value as it is.
    pub(super) fn without_witness(&self, row: Expr) -> Expr {
        match row {
            Expr::Case { mut whens, .. } if matches!(&whens[..], [(Expr::IsNull { arg, .. }, _)] if self.is_witness(arg)) => {
                whens.remove(0).1
            }
            other => other,
        }
    }

    /// False while DDL binds an expression for a new version of the table, which the catalog does not have yet.
    fn matches_row_type(&self, relation: &Relation, ty: SqlType) -> bool {
        self.row_columns_of(ty).is_some_and(|fields| {
            fields.len() <= relation.columns.len()
                && fields.iter().zip(&relation.columns).all(|((_, ty), column)| ty.oid == column.ty.oid)
        })
    }

    /// The relation whose row the expression names, if it names one.
    fn row_relation<'e>(&self, written: &'e ast::Expr) -> Option<&'e [ast::Name]> {
        match &written.kind {
            ExprKind::Star(names) => Some(names),
            ExprKind::Column(names) if matches!(&names[..], [name] if self.names_relation(name)) => Some(names),
            _ => None,
        }
    }

    /// `(row).name`
    pub(super) fn field(&mut self, row: &ast::Expr, name: &ast::Name, at: ast::At) -> SqlResult<Expr> {
        if let Some(relation) = self.row_relation(row) {
            let column: Vec<ast::Name> = relation.iter().chain([name]).cloned().collect();
            return self.name_reference(&column, at);
        }
        let row = self.expr(row)?;
        let ty = row.ty();
        let attribute = self.attribute_name(ty, name);
        if let Some(field) = self.named_field(&row, &attribute) {
            return Ok(field);
        }
        self.computed_field(row, name)?.ok_or_else(|| {
            let type_name = self.type_text(ty);
            let (state, message) = match ty.base() {
                SqlType::RECORD => {
                    (sqlstate::UNDEFINED_COLUMN, format!("could not identify column \"{name}\" in record data type"))
                }
                _ if ty.is_composite() => {
                    (sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" not found in data type {type_name}"))
                }
                _ => (
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("column notation .{name} applied to type {type_name}, which is not a composite type"),
                ),
            };
            self.error_at(at, state, message)
        })
    }

    /// The names and values of `(row).*`.
    pub(super) fn all_fields(&mut self, row: &ast::Expr, at: ast::At) -> SqlResult<Vec<(String, Expr)>> {
        if let Some(relation) = self.row_relation(row) {
            return Ok(self.star(relation, at)?.into_iter().map(|(name, expr, _)| (name, expr)).collect());
        }
        let bound = self.expr(row)?;
        self.expand_row(&bound, row.at)
    }

    /// The names and values of the fields of a row value.
    pub(super) fn fields_of(&self, row: &Expr, at: ast::At) -> SqlResult<Vec<(String, Expr)>> {
        let ty = row.ty();
        let Some(columns) = self.row_columns_of(ty) else {
            let message = match is_record(ty) {
                true => "record type has not been registered".to_owned(),
                false => format!("type {} is not composite", self.type_text(ty)),
            };
            return Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message));
        };
        Ok(columns
            .iter()
            .enumerate()
            .map(|(index, (name, ty))| (name.to_string(), field_of(row, index, *ty)))
            .collect())
    }

    /// The columns of a composite type, or of a record whose columns are known.
    pub(super) fn row_columns_of(&self, ty: SqlType) -> Option<types::RecordColumns> {
        let columns = self.definitions().columns(ty)?;
        if !ty.is_composite() || !self.default_collation.is_linguistic() {
            return Some(columns);
        }
        Some(columns.iter().map(|(name, ty)| (name.clone(), self.stored_type(*ty))).collect())
    }

    pub(super) fn has_field(&self, ty: SqlType, name: &str) -> bool {
        self.row_columns_of(ty).is_some_and(|columns| columns.iter().any(|(column, _)| **column == *name))
    }

    /// Selects a field of a row value by name.
    pub(super) fn named_field(&self, row: &Expr, name: &str) -> Option<Expr> {
        let columns = self.row_columns_of(row.ty())?;
        let index = columns.iter().position(|(column, _)| **column == *name)?;
        Some(field_of(row, index, columns[index].1))
    }

    /// Prepares two records for an operator that compares them as values. The types and collations of their fields must
    /// agree; a literal in a row constructor takes the type of its counterpart.
    pub(super) fn align_records(
        &mut self,
        left: &mut Expr,
        right: &mut Expr,
        function: FunctionId,
        at: ast::At,
    ) -> SqlResult<()> {
        let (Some(a), Some(b)) = (self.row_columns_of(left.ty()), self.row_columns_of(right.ty())) else {
            return Ok(());
        };
        if a.len() != b.len() {
            return Err(self.error_at(
                at,
                sqlstate::DATATYPE_MISMATCH,
                "cannot compare record types with different numbers of columns",
            ));
        }
        // `*=` and its relatives compare bytes.
        let uses_collations = operators::by_function(function).is_some_and(|it| !it.name.starts_with('*'));
        for (index, ((_, a), (_, b))) in a.iter().zip(b.iter()).enumerate() {
            let common = self.implicit_collation([a.collation, b.collation].into_iter());
            let agree = self.will_sort_alike(*a, *b) && common != Some(Collation::CONFLICT);
            match (&mut *left, &mut *right) {
                _ if a.oid == b.oid && (!uses_collations || agree) => {}
                _ if a.oid == b.oid => return Err(indeterminate_collation()),
                (Expr::Row { fields, .. }, _) if is_untyped(*a) => {
                    fields[index] = under_collation(self.implicit(fields[index].clone(), b.base(), at)?, b.collation);
                }
                (_, Expr::Row { fields, .. }) if is_untyped(*b) => {
                    fields[index] = under_collation(self.implicit(fields[index].clone(), a.base(), at)?, a.collation);
                }
                _ => {
                    let (a, b) = (self.type_text(*a), self.type_text(*b));
                    let message =
                        format!("cannot compare dissimilar column types {a} and {b} at record column {}", index + 1);
                    return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
                }
            }
        }
        Ok(())
    }
}

pub(super) fn field_of(row: &Expr, index: usize, ty: SqlType) -> Expr {
    // A field of a named type has its declared collation, whatever the value that the row was made from.
    let stands_for_field =
        |given: SqlType| given.oid == ty.oid && (given.collation == ty.collation || is_record(row.ty()));
    match row {
        Expr::Row { fields, .. } if stands_for_field(fields[index].ty()) => fields[index].clone(),
        _ => Expr::Field { arg: Box::new(row.clone()), index, ty },
    }
}
