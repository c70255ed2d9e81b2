//! The columns of a row, as `wal2json` describes them.

use catalog::{Catalog, ColumnDescriptor, Deparser, SearchPath, Table};
use sqlstate::SqlResult;
use types::{Datum, EvalContext, Row, SqlType};

use super::json::Json;
use super::options::Options;

/// A list of columns in a change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum List {
    New,
    Identity,
    PrimaryKey,
}

#[derive(Clone, Copy)]
enum Property {
    Name,
    Type,
    TypeOid,
    Value,
    Optional,
    Position,
    Default,
}

pub(super) struct Columns<'a> {
    pub options: &'a Options,
    pub catalog: &'a Catalog,
    pub table: &'a Table,
    pub ctx: &'a EvalContext<'a>,
}

impl Columns<'_> {
    /// Format 1: an array for each property, whose name begins with `prefix`.
    pub fn arrays(&self, list: List, prefix: &str, row: &Row) -> SqlResult<Vec<(String, Json)>> {
        use Property as P;
        let array = |(name, property): (&str, Property)| {
            let values = self.members(list, row).map(|(column, value)| self.describe(property, column, value));
            Ok((format!("{prefix}{name}s"), Json::Array(values.collect::<SqlResult<_>>()?)))
        };
        self.wanted(list, [P::Name, P::Type, P::TypeOid, P::Position, P::Optional, P::Default, P::Value])
            .map(array)
            .collect()
    }

    /// Format 2: an object for each column.
    pub fn objects(&self, list: List, row: &Row) -> SqlResult<Json> {
        use Property as P;
        let object = |(column, value): (&ColumnDescriptor, &Datum)| {
            let wanted =
                self.wanted(list, [P::Name, P::Type, P::TypeOid, P::Value, P::Optional, P::Position, P::Default]);
            let members = wanted.map(|(name, property)| Ok((name.to_owned(), self.describe(property, column, value)?)));
            members.collect::<SqlResult<_>>().map(Json::Object)
        };
        self.members(list, row).map(object).collect::<SqlResult<_>>().map(Json::Array)
    }

    fn members<'r>(&'r self, list: List, row: &'r Row) -> impl Iterator<Item = (&'r ColumnDescriptor, &'r Datum)> {
        let key = self.table.named_indexes().find(|index| index.primary);
        self.table.visible_columns().zip(row).filter(|(column, _)| !column.is_virtual).filter(move |(column, value)| {
            match list {
                List::New => true,
                List::Identity => self.table.identifies_by(column.id) && (self.options.is_format_2 || !value.is_null()),
                List::PrimaryKey => key.is_some_and(|key| key.columns.iter().any(|part| part.column == column.id)),
            }
        })
    }

    /// The properties that the options ask for, with their names.
    fn wanted(&self, list: List, order: [Property; 7]) -> impl Iterator<Item = (&'static str, Property)> {
        let (include, is_new, has_values) = (&self.options.include, list == List::New, list != List::PrimaryKey);
        order.into_iter().filter_map(move |property| {
            let (name, is_wanted) = match property {
                Property::Name => ("name", true),
                Property::Type => ("type", include.types),
                Property::TypeOid => ("typeoid", include.type_oids && (has_values || self.options.is_format_2)),
                Property::Value => ("value", has_values),
                Property::Optional => ("optional", include.not_null && is_new),
                Property::Position => ("position", include.column_positions && is_new),
                Property::Default => ("default", include.default && is_new),
            };
            is_wanted.then_some((name, property))
        })
    }

    fn describe(&self, property: Property, column: &ColumnDescriptor, value: &Datum) -> SqlResult<Json> {
        let ty = if self.options.include.domain_data_type { column.ty } else { column.declared_type() };
        // Format 2 takes only the name from the type of a domain.
        let value_type = if self.options.is_format_2 { column.declared_type() } else { ty };
        Ok(match property {
            Property::Name => Json::string(&column.name),
            Property::Type => Json::string(&self.type_name(ty)),
            Property::TypeOid => Json::literal(value_type.oid.0),
            Property::Value => self.value(column, value_type, value)?,
            Property::Optional => Json::literal(!column.not_null),
            Property::Position => Json::literal(column.attnum),
            Property::Default => column.default.as_ref().map_or(Json::literal("null"), |default| {
                let path = SearchPath::empty(self.table.database);
                Json::string(&Deparser::new(self.catalog, &path).default_expression(default))
            }),
        })
    }

    fn type_name(&self, ty: SqlType) -> String {
        let is_plain = !self.options.include.typmod && !self.options.is_format_2;
        match self.catalog.type_identity(self.table.database, ty.oid).filter(|_| is_plain) {
            Some((_, name)) => name,
            None => {
                // The name is the one under the default search path, without its quotes.
                let qualified = self.ctx.environment.definitions().format_type(ty.oid, Some(ty.typmod));
                let name = qualified.strip_prefix("public.").unwrap_or(&qualified);
                let unquoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
                unquoted.filter(|name| !name.contains('"')).unwrap_or(name).to_owned()
            }
        }
    }

    fn value(&self, column: &ColumnDescriptor, ty: SqlType, value: &Datum) -> SqlResult<Json> {
        use SqlType as T;
        if value.is_null() {
            return Ok(Json::literal("null"));
        }
        let text = value.text_form(column.ty, self.ctx)?;
        Ok(match ty.base() {
            T::BOOL => Json::literal(matches!(value, Datum::Bool(true))),
            T::BYTEA => Json::string(text.strip_prefix("\\x").unwrap_or(&text)),
            T::INT2 | T::INT4 | T::INT8 | T::OID | T::FLOAT4 | T::FLOAT8 | T::NUMERIC
                if !self.options.has_numbers_as_strings =>
            {
                // JSON has neither NaN nor infinity.
                Json::literal(if text.ends_with(|last: char| last.is_ascii_digit()) { text.as_str() } else { "null" })
            }
            _ => Json::string(&text),
        })
    }
}
