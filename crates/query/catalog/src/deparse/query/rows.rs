//! Rows as values in a stored query.

use syntax::ast::{At, Expr, ExprKind, Name, TypeName};
use types::{Oid, SqlType};

use super::QueryWriter;
use super::naming::Range;
use crate::descriptor::{ColumnId, Referent, StoredQuery, TableDescriptor};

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

    /// Notes that `value` is converted to the type `ty`, which matters only if it is a row.
    fn expect_row(&mut self, value: &Expr, ty: Oid) {
        if matches!(value.kind, ExprKind::Row(_) | ExprKind::Column(_) | ExprKind::Star(_)) {
            self.row_types.insert(value.at, ty);
        }
    }

    /// The same for the operand of a written cast, or for its elements.
    pub(super) fn expect_cast(&mut self, value: &Expr, ty: &TypeName) {
        let Some(Referent::Type(oid)) = self.referent(ty.at) else { return };
        let mut pending = vec![value];
        while let Some(value) = pending.pop() {
            match &value.kind {
                ExprKind::Array(elements) => pending.extend(elements),
                _ => self.expect_row(value, *oid),
            }
        }
    }

    /// The same for the arguments of a user's function that is named at `at`. The last of them have the `names`.
    pub(super) fn expect_arguments(&mut self, at: At, args: &[Expr], names: &[Name]) {
        let catalog = self.deparser.catalog;
        let Some(Referent::Routine(oid)) = self.referent(at) else { return };
        let Some(routine) = catalog.routine(*oid) else { return };
        let positional = args.len() - names.len();
        for (position, arg) in args.iter().enumerate() {
            let parameter = match position.checked_sub(positional) {
                Some(named) => routine.inputs().find(|it| it.name.as_ref() == Some(&names[named].text)),
                None => routine.inputs().take(position + 1).last(),
            };
            if let Some(parameter) = parameter {
                // A row for an array is one of the values of a VARIADIC parameter.
                self.expect_row(arg, SqlType::from(parameter.ty).element().map_or(parameter.ty, |it| it.oid));
            }
        }
    }

    /// The same for the operands of a user's operator at `at`. Two row constructors are compared field by field instead.
    pub(super) fn expect_operands(&mut self, at: At, left: Option<&Expr>, right: &Expr) {
        let catalog = self.deparser.catalog;
        let Some(Referent::Operator(oid)) = self.referent(at) else { return };
        let Some(operator) = catalog.operator(*oid) else { return };
        let is_row = |operand: &Expr| matches!(operand.kind, ExprKind::Row(_));
        if left.is_some_and(is_row) && is_row(right) {
            return;
        }
        if let Some((left, ty)) = left.zip(operator.left) {
            self.expect_row(left, ty);
        }
        self.expect_row(right, operator.right);
    }

    /// The relation of the composite type to which the row at `at` is converted. The binder records that at the row's own
    /// position only where no cast, call or operator tells it, and earlier releases never do.
    fn converted_to(&self, at: At) -> Option<Oid> {
        let catalog = self.deparser.catalog;
        let base = self.row_types.get(&at).map(|ty| catalog.base_type(SqlType::from(*ty)).oid);
        match (base.and_then(|ty| catalog.relation_of_type(ty)), self.referent(StoredQuery::row_position(at))) {
            (Some(table), _) => Some(table.oid),
            (None, Some(Referent::Relation(then))) => Some(then.oid),
            (None, _) => None,
        }
    }

    /// A row constructor. If it is converted, it gets a field for each attribute that its type has now.
    pub(super) fn row(&mut self, entries: &[Expr], at: At) {
        let (stored, catalog) = (self.stored, self.deparser.catalog);
        let converted = self.converted_to(at).and_then(|oid| {
            let (now, fields) = (catalog.table(oid)?, self.row_fields(entries)?);
            Some((stored.row_attributes(now, fields.len())?, now, fields))
        });
        match converted {
            Some((then, now, fields)) => self.current_row(now, &then, &fields),
            None => self.list("ROW(", entries, ")"),
        }
    }

    /// The whole row at `at` as a row constructor, if it is converted to a type whose attributes have changed.
    pub(super) fn former_whole_row(&mut self, at: At) -> Option<String> {
        let (stored, catalog) = (self.stored, self.deparser.catalog);
        let Referent::Star(columns) = stored.referent(StoredQuery::whole_row_position(at))? else { return None };
        let now = catalog.table(self.converted_to(at)?)?;
        let then = stored.row_attributes(now, columns.len())?;
        if now.visible_columns().map(|column| column.id).eq(then.iter().copied()) {
            return None;
        }
        let fields: Vec<_> = self.star_outputs(columns).into_iter().map(|it| Field::Expanded(it.text)).collect();
        Some(self.captured(|writer| writer.current_row(now, &then, &fields)))
    }

    /// A row with the attributes of `now`. The `fields` are the values of the attributes `then`.
    fn current_row(&mut self, now: &TableDescriptor, then: &[ColumnId], fields: &[Field<'_>]) {
        self.push("ROW(");
        self.separated(now.visible_columns(), ", ", |writer, column| {
            match then.iter().position(|id| *id == column.id).map(|position| &fields[position]) {
                Some(Field::Written(value)) => {
                    writer.expect_row(value, column.ty.oid);
                    writer.expr(value);
                }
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
