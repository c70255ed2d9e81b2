//! Columns of relations and attributes of composite types.

use sqlstate::SqlResult;
use types::{Datum, EnumValue, Oid, SqlType};

use super::{ColumnId, StoredExpr};

#[derive(Clone, Debug, PartialEq)]
pub struct ColumnDescriptor {
    pub id: ColumnId,
    /// PostgreSQL's attribute number, from 1; 0 for the hidden row id.
    pub attnum: i16,
    pub name: String,
    /// The type of the values. For a column of a domain this is the domain's base type. It carries `collation`, or else that
    /// of the database.
    pub ty: SqlType,
    /// The declared type, if that is a domain or an array of a domain.
    pub domain: Option<Oid>,
    pub not_null: bool,
    /// For an identity column this is the `nextval` call.
    pub default: Option<StoredExpr>,
    /// `GENERATED ALWAYS AS (…)`.
    pub generated: Option<StoredExpr>,
    /// The generated column is computed when it is read. Stored rows, and the rows of the write pipeline, have NULL in it.
    pub is_virtual: bool,
    /// The table has the column only because it inherits it, and so loses it when its parents do. Unused in a partition.
    pub inherited: bool,
    /// The value in rows that were written before the column was added, in text form. For an enum it is the label's key as a
    /// `bytea`, because the label can be renamed.
    pub missing: Option<String>,
    /// The type became `timestamptz` without a rewrite, so older rows hold a `timestamp` in UTC.
    pub was_timestamp: bool,
    pub identity: Option<Identity>,
    pub hidden: bool,
    pub dropped: bool,
    /// The cluster version under which the column was dropped, if it was recorded. Only the [conversion](crate::upgrade) reads it.
    pub drop_version: Option<u32>,
    /// The earlier types of a stored generated column, the oldest first. A row may hold a value that was converted from them.
    pub former_types: Vec<SqlType>,
    /// Set by COLLATE, unless that names the default.
    pub collation: Option<Oid>,
    /// `SET STATISTICS`.
    pub statistics_target: Option<i32>,
    /// The number of dimensions that an array column was declared with, if more than one.
    pub dimensions: Option<i32>,
    /// `SET STORAGE`, `SET COMPRESSION` and `SET (…)`, by name. They have no effect.
    pub hints: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    Always,
    ByDefault,
}

impl ColumnDescriptor {
    /// The value of `missing`.
    pub fn missing_value(&self) -> SqlResult<Datum> {
        let Some(text) = &self.missing else { return Ok(Datum::Null) };
        let is_enum = self.ty.is_enum();
        Ok(match Datum::parse_stored(text, if is_enum { SqlType::BYTEA } else { self.ty })? {
            Datum::Bytea(key) if is_enum => Datum::Enum(EnumValue::new(self.ty.oid, &key)),
            value => value,
        })
    }

    /// A nullable column without a default.
    pub fn new(id: ColumnId, attnum: i16, name: &str, ty: SqlType) -> ColumnDescriptor {
        ColumnDescriptor {
            id,
            attnum,
            name: name.to_owned(),
            ty,
            domain: None,
            not_null: false,
            default: None,
            generated: None,
            is_virtual: false,
            inherited: false,
            missing: None,
            was_timestamp: false,
            identity: None,
            hidden: false,
            dropped: false,
            drop_version: None,
            former_types: Vec::new(),
            collation: None,
            statistics_target: None,
            dimensions: None,
            hints: Vec::new(),
        }
    }

    /// The type as the user declared it (`pg_attribute.atttypid`).
    pub fn declared_type(&self) -> SqlType {
        self.domain.map_or(self.ty, SqlType::from)
    }

    /// The column's entry in `pg_collation`; 0 if its type is not collatable.
    pub fn collation_oid(&self) -> Oid {
        self.collation.or_else(|| self.ty.entry().map(|entry| entry.collation)).unwrap_or(Oid(0))
    }

    /// The sequence of an identity column.
    pub fn identity_sequence(&self) -> Option<Oid> {
        self.identity?;
        self.default.as_ref()?.relations().first().copied()
    }
}
