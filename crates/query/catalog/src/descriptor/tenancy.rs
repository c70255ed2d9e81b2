//! How the tables of tenants are stored (docs/internals/decisions/0153-tenants.md).

use types::Oid;

use super::ColumnId;

/// Makes a table a *member*: its rows are stored in the bucket of their *home*.
#[derive(Clone, Debug, PartialEq)]
pub struct Tenancy {
    /// The table whose rows are the tenants. It is a member itself, and may have been dropped since.
    pub tenant_table: Oid,
    /// The column that holds a row's home. It is NOT NULL.
    pub home: ColumnId,
    /// The home is a tenant. Otherwise it is the key of a row in another member.
    pub is_direct: bool,
    /// The count of buckets, which all members share.
    pub buckets: u32,
    /// A column of this name makes a table a member without a foreign key. Only the tenant table has it.
    pub tenant_column: Option<String>,
}

/// Each key of an index begins with the [bucket](types::buckets) that one column of its row names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buckets {
    /// It is a part of the key if the index is unique. Otherwise it may also be the home, which every entry has.
    pub column: ColumnId,
    pub count: u32,
    /// The index also lists the buckets in which each value of its first column has had entries.
    pub has_directory: bool,
}
