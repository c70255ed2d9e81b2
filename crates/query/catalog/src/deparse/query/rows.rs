//! Rows as values in a stored query.

use sqlstate::{SqlError, SqlResult};
use syntax::ast::{At, Expr, ExprKind, Name};

use super::QueryWriter;
use super::naming::Range;
use crate::deparse::Deparser;
use crate::descriptor::{Referent, RelationReference, RowConversions, StoredQuery, WrittenRow};
use crate::quote::quote_ident;

/// One field of a row constructor.
enum Field<'e> {
    Written(&'e Expr),
    /// A field of a star, a whole row or a record, as printed.
    Expanded(String),
}

impl Deparser<'_> {
    /// The conversions of a query, unless their types are known to have the attributes that they had. Fails if one
    /// cannot be found, because the text as it was written would fill other attributes.
    pub(super) fn outdated_conversions(self, stored: &StoredQuery) -> SqlResult<RowConversions> {
        let has_changed = |then: &RelationReference| {
            let now = self.catalog.table(then.oid).into_iter().flat_map(|table| table.visible_columns());
            now.map(|column| column.id).ne(then.columns.iter().map(|(id, _)| *id))
        };
        if !stored.may_convert_to(has_changed) {
            return Ok(RowConversions::default());
        }
        let explained = |error: SqlError| {
            error
                .with_detail(format!(
                    "A definition cannot be printed for the current attributes of its row types: {}",
                    stored.text
                ))
                .with_hint("Correct or drop that definition.")
        };
        let conversions = self.catalog.row_conversions(self.path.database, stored, self.body_of).map_err(explained)?;
        let mut recorded = stored.choices.row_types.iter();
        if recorded.any(|then| conversions.unprintable.contains(&then.oid) && has_changed(then)) {
            return Err(explained(SqlError::not_supported("printing the conversion of a computed record")));
        }
        Ok(conversions)
    }
}

impl QueryWriter<'_> {
    /// The whole row of a FROM item or target, or else an argument of a function.
    pub(super) fn whole_row(&mut self, names: &[Name], at: At) -> String {
        let printed = self.range_name(names, at);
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

    /// If the row at `at` is converted to a type whose attributes have changed, which of its `width` fields fills each of them.
    fn field_sources(&self, at: At, width: usize) -> Option<Vec<Option<usize>>> {
        let now = self.deparser.catalog.table(self.conversions.rows.get(&at)?.1)?;
        let then = self.stored.row_attributes(now, width)?;
        let sources = now.positions_among(&then);
        sources.iter().copied().ne((0..width).map(Some)).then_some(sources)
    }

    /// A row constructor. If it is converted, it gets a field for each attribute that its type has now.
    pub(super) fn row(&mut self, entries: &[Expr], at: At) {
        if self.conversions.rows.contains_key(&at)
            && let Some(fields) = self.row_fields(entries)
            && let Some(sources) = self.field_sources(at, fields.len())
        {
            return self.current_row(&sources, &fields);
        }
        self.list("ROW(", entries, ")");
    }

    /// The whole row at `at` as a row constructor, if it is converted to a type whose attributes have changed.
    pub(super) fn former_whole_row(&mut self, at: At) -> Option<String> {
        let (WrittenRow::Whole(columns), _) = self.conversions.rows.get(&at)?.clone() else { return None };
        let sources = self.field_sources(at, columns.len())?;
        let fields: Vec<_> = self.star_outputs(&columns).into_iter().map(|it| Field::Expanded(it.text)).collect();
        Some(self.captured(|writer| writer.cast_row(&sources, &fields, at)))
    }

    /// The column at `at`, whose name is printed as `column`. A record is rebuilt if its composite type has other attributes now.
    pub(super) fn column_value(&mut self, column: &str, at: At) {
        let Some((WrittenRow::Column(names), _)) = self.conversions.rows.get(&at) else { return self.push(column) };
        let Some(sources) = self.field_sources(at, names.len()) else { return self.push(column) };
        let fields: Vec<_> =
            names.iter().map(|name| Field::Expanded(format!("({column}).{}", quote_ident(name)))).collect();
        self.push(format!("CASE WHEN {column} IS DISTINCT FROM NULL THEN "));
        self.cast_row(&sources, &fields, at);
        self.push(" END");
    }

    /// A constructor in place of the value at `at`. Without the cast, an operator could compare it field by field.
    fn cast_row(&mut self, sources: &[Option<usize>], fields: &[Field<'_>], at: At) {
        self.current_row(sources, fields);
        if let Some(ty) = self.deparser.catalog.table(self.conversions.rows[&at].1).and_then(|it| it.row_type()) {
            self.push(format!("::{}", self.deparser.bare_type_name(ty)));
        }
    }

    fn current_row(&mut self, sources: &[Option<usize>], fields: &[Field<'_>]) {
        self.push("ROW(");
        self.separated(sources, ", ", |writer, source| match source.map(|position| &fields[position]) {
            Some(Field::Written(value)) => writer.expr(value),
            Some(Field::Expanded(text)) => writer.push(text),
            None => writer.push("NULL"),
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
