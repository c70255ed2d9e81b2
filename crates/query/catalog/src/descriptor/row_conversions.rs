//! Where a stored query converts anonymous rows to composite types. The binder finds that out on demand, and it is not stored.

use std::collections::{BTreeMap, BTreeSet};

use syntax::ast::At;
use types::Oid;

use super::ColumnUse;

/// A composite type is identified by the OID of its relation.
#[derive(Debug, Default)]
pub struct RowConversions {
    /// The converted rows by their positions in the text, each with its composite type.
    pub rows: BTreeMap<At, (WrittenRow, Oid)>,
    /// The types of all other conversions. The query cannot be printed for other attributes of these types.
    pub unprintable: BTreeSet<Oid>,
}

/// An anonymous row whose fields can be printed one by one.
#[derive(Clone, Debug)]
pub enum WrittenRow {
    Constructor,
    /// The whole row of a FROM item with these columns.
    Whole(Vec<ColumnUse>),
    /// A column of type `record` with these fields.
    Column(Vec<String>),
}
