//! Describes index keys in SQL terms, for error messages and `pg_locks`.

use catalog::quote::quote_ident;
use catalog::{Catalog, Deparser, IndexColumn, IndexDescriptor, Table, TableDescriptor};
use keyspace::{IndexId, Key, encoding};
use planner::plan::write::inverted_classes;
use sqlstate::SqlError;
use types::{EvalContext, keys};

/// A storage key, decoded as an entry of an index on plain columns.
pub struct NamedKey<'t> {
    pub table: &'t Table,
    index: &'t IndexDescriptor,
    /// `None` if the key does not reproduce the values.
    values: Option<String>,
}

impl<'t> NamedKey<'t> {
    /// `None` if the key belongs to none of these tables.
    pub fn of(tables: impl IntoIterator<Item = &'t Table>, key: &Key, eval: &EvalContext<'_>) -> Option<NamedKey<'t>> {
        let mut rest = &key[..];
        let (storage, index) = (encoding::take_uint(&mut rest)?, encoding::take_uint(&mut rest)?);
        let table = tables.into_iter().find(|table| table.storage().is_some_and(|id| id.0 == storage))?;
        let index = table.index(IndexId(index))?;
        if index.shard_count().is_some() {
            encoding::take_int(&mut rest)?;
        }
        let decode = |part: &IndexColumn| {
            let ty = table.column(part.column)?.ty;
            let column = keys::KeyColumn { ty, descending: part.descending, nulls_first: part.nulls_first };
            let value = keys::take(&mut rest, &column)?;
            if value.is_null() {
                return Some("null".to_owned());
            }
            (keys::restores(ty) || value.natural_type() == ty.base()).then(|| value.text_form(ty, eval).ok())?
        };
        let is_decodable = index.exclusion.is_empty() && inverted_classes(table, index).is_empty();
        let values = index.columns.iter().map(decode).collect::<Option<Vec<_>>>().filter(|_| is_decodable);
        Some(NamedKey { table, index, values: values.map(|values| values.join(", ")) })
    }

    /// True for the key of a row in a table without a primary key.
    pub fn is_hidden_row_id(&self) -> bool {
        let is_hidden = |part: &IndexColumn| self.table.column(part.column).is_some_and(|column| column.hidden);
        self.table.primary().is_some_and(|primary| primary.id == self.index.id)
            && self.index.columns.iter().all(is_hidden)
    }

    /// 23505, for a key that a commit found to exist.
    pub fn duplicate(&self, catalog: &Catalog) -> SqlError {
        let (names, values) = (key_names(catalog, self.table, self.index), self.values.as_deref().unwrap_or_default());
        unique_violation(catalog, self.table, self.index, &format!("({names})=({values})"))
    }

    /// `Key (a, b)=(1, 2)`; `None` unless the key consists of visible columns.
    pub fn text(&self) -> Option<String> {
        let name =
            |part: &IndexColumn| self.table.column(part.column).filter(|it| !it.hidden).map(|it| it.name.as_str());
        let names = self.index.columns.iter().map(name).collect::<Option<Vec<_>>>()?;
        Some(format!("Key ({})=({})", names.join(", "), self.values.as_ref()?))
    }
}

/// `a, lower(b)`
pub(super) fn key_names(catalog: &Catalog, table: &TableDescriptor, index: &IndexDescriptor) -> String {
    let name = |part: &IndexColumn| part_name(catalog, table, part, index.expression(part));
    index.columns.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// One part of an index key or a partition key.
pub(super) fn part_name(
    catalog: &Catalog,
    table: &TableDescriptor,
    part: &IndexColumn,
    expression: Option<&catalog::StoredExpr>,
) -> String {
    match expression {
        Some(expression) => {
            let path = catalog.search_path(table.database, "", &[catalog.schema_name(table.schema)]);
            Deparser::new(catalog, &path).pretty(true).key_expression(expression, table)
        }
        None => table.column(part.column).map(|column| quote_ident(&column.name)).unwrap_or_default(),
    }
}

/// `key` is of the form `(a, b)=(1, 2)`.
pub(super) fn unique_violation(
    catalog: &Catalog,
    table: &TableDescriptor,
    index: &IndexDescriptor,
    key: &str,
) -> SqlError {
    let message = format!("duplicate key value violates unique constraint \"{}\"", index.name);
    SqlError::new(sqlstate::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key {key} already exists."))
        .on_table(catalog.schema_name(table.schema), &table.name)
        .on_constraint(&index.name)
}
