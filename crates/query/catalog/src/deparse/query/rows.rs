//! Rows as values in a stored query.

use syntax::ast::{At, Expr, ExprKind, Name, TypeName};
use types::{Oid, SqlType};

use super::QueryWriter;
use super::naming::Range;
use crate::descriptor::{Referent, StoredQuery};

/// One field of a row constructor.
enum Field<'e> {
    Written(&'e Expr),
    /// One of the values that a star stands for, as printed.
    Expanded(String),
}

impl QueryWriter<'_> {
    /// The whole row of a FROM item or target, or else an argument of a function.
    pub(super) fn whole_row(&mut self, names: &[Name]) -> String {
        let printed = self.range_name(names);
        let range = names.last().and_then(|name| self.range_in_scope(&name.text));
        let Some((_, relation)) = range.filter(|range| self.naming.may_hide_row(range)) else { return printed };
        // No column can hide `t.*`, but a list would expand it unless it is part of an expression.
        match relation.and_then(|oid| self.deparser.catalog.table(oid)?.row_type()) {
            Some(ty) => format!("{printed}.*::{}", self.deparser.bare_type_name(ty)),
            None => format!("COALESCE({printed}.*)"),
        }
    }

    /// The innermost FROM item with this name, or a row of the target.
    fn range_in_scope(&self, name: &str) -> Option<Range> {
        let of_target = || {
            let (target, relation) = self.written.as_ref()?;
            let is_row = target == name || matches!(name, "excluded" | "old" | "new");
            is_row.then(|| (name.to_owned(), *relation))
        };
        self.ranges.iter().rev().find(|range| range.0 == name).cloned().or_else(of_target)
    }

    /// A row constructor. If it was converted at `at`, it gets a field for each attribute that its type has now.
    pub(super) fn row(&mut self, entries: &[Expr], at: At) {
        let relation = match self.referent(StoredQuery::row_position(at)) {
            Some(Referent::Relation(then)) => Some(then.oid),
            _ => None,
        };
        self.row_of_type(entries, relation);
    }

    /// The same for a row with a written cast, for which earlier releases recorded only the name of the type.
    pub(super) fn cast_row(&mut self, entries: &[Expr], ty: &TypeName) {
        let catalog = self.deparser.catalog;
        let table = match self.referent(ty.at) {
            Some(Referent::Type(oid)) => catalog.relation_of_type(catalog.base_type(SqlType::from(*oid)).oid),
            _ => None,
        };
        self.row_of_type(entries, table.map(|table| table.oid));
    }

    fn row_of_type(&mut self, entries: &[Expr], relation: Option<Oid>) {
        let (stored, catalog) = (self.stored, self.deparser.catalog);
        let converted = relation.and_then(|oid| {
            let (now, fields) = (catalog.table(oid)?, self.row_fields(entries)?);
            Some((stored.row_attributes(now, fields.len())?, now, fields))
        });
        let Some((then, now, fields)) = converted else { return self.list("ROW(", entries, ")") };
        self.push("ROW(");
        self.separated(now.visible_columns(), ", ", |writer, column| {
            match then.iter().position(|id| *id == column.id).map(|position| &fields[position]) {
                Some(Field::Written(Expr { kind: ExprKind::Row(inner), .. })) => {
                    let relation = catalog.relation_of_type(column.ty.oid).map(|table| table.oid);
                    stacker::maybe_grow(64 << 10, 1 << 20, || writer.row_of_type(inner, relation));
                }
                Some(Field::Written(value)) => writer.expr(value),
                Some(Field::Expanded(text)) => writer.push(text),
                None => writer.push("NULL"),
            }
        });
        self.push(")");
    }

    /// The entries with their stars expanded; `None` if the values of a star were not recorded.
    fn row_fields<'e>(&mut self, entries: &'e [Expr]) -> Option<Vec<Field<'e>>> {
        let mut fields = Vec::with_capacity(entries.len());
        for entry in entries {
            if !matches!(entry.kind, ExprKind::Star(_) | ExprKind::FieldStar(_)) {
                fields.push(Field::Written(entry));
            } else if let Some(Referent::Star(columns)) = self.referent(entry.at) {
                fields.extend(columns.iter().map(|column| Field::Expanded(self.column_text(column, true))));
            } else {
                fields.extend(self.expanded_fields(entry)?.into_iter().map(|field| Field::Expanded(field.text)));
            }
        }
        Some(fields)
    }
}
