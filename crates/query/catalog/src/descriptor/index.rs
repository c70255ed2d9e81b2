//! Indexes, with the PRIMARY KEY, UNIQUE and EXCLUDE constraints that they enforce.

use keyspace::IndexId;
use types::{KeyFormat, Oid, SqlType};

use super::{Buckets, ColumnId, IndexMethod, StoredExpr};

#[derive(Clone, Debug, PartialEq)]
pub struct IndexDescriptor {
    pub id: IndexId,
    pub oid: Oid,
    pub name: String,
    pub method: IndexMethod,
    pub unique: bool,
    pub nulls_not_distinct: bool,
    pub primary: bool,
    /// The key. A part whose `column` is a [`ColumnId::of_expression`] stands for one of `expressions`.
    pub columns: Vec<IndexColumn>,
    pub expressions: Vec<StoredExpr>,
    pub include: Vec<ColumnId>,
    /// The WHERE clause of a partial index.
    pub predicate: Option<StoredExpr>,
    /// The OID of the PRIMARY KEY, UNIQUE or EXCLUDE constraint that the index enforces.
    pub constraint: Option<Oid>,
    /// The operators of an EXCLUDE constraint, by `pg_operator` OID, one for each key part.
    pub exclusion: Vec<Oid>,
    /// The exclusion constraint is a PRIMARY KEY or UNIQUE … WITHOUT OVERLAPS. Its last part must not be an empty range.
    pub without_overlaps: bool,
    pub deferrable: bool,
    pub initially_deferred: bool,
    pub state: IndexState,
    /// `WITH (hash_shards = …)`: entries are spread over this many key prefixes by a hash of the key.
    pub shards: Option<u32>,
    /// Set in the tables of tenants, for the indexes that are stored with the rows. It excludes `shards`.
    pub buckets: Option<Buckets>,
    /// A GIN index stores its entries by the value of its first column, so that it can join a colocation group.
    pub is_grouped: bool,
    /// The other storage parameters, as written.
    pub options: Vec<(String, String)>,
    /// The index of the partitioned table to which this one is attached.
    pub parent: Option<Oid>,
    /// `SET STATISTICS` of key expressions, by [`ColumnId::of_expression`].
    pub statistics_targets: Vec<(ColumnId, i32)>,
    /// `CLUSTER ON`.
    pub clustered: bool,
    /// An UPDATE has cleared `pg_index.indisvalid`. See [`IndexDescriptor::is_withdrawn`].
    pub marked_invalid: bool,
    /// An UPDATE has cleared `pg_index.indisready`.
    pub marked_unready: bool,
    /// The version of the collation data that made the sort keys in its entries; `None` without a linguistic collation.
    pub collation_version: Option<String>,
    /// It is chosen when the index is built. The primary key in an entry has the format of the primary index.
    pub key_format: KeyFormat,
}

/// One part of an index key or partition key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexColumn {
    pub column: ColumnId,
    pub descending: bool,
    pub nulls_first: bool,
    /// An [`OperatorClass`](crate::OperatorClass); `None` is the default for the type and method.
    pub operator_class: Option<Oid>,
    /// The [id](types::Collation::id) that COLLATE or a pattern operator class sets; `None` is the collation of the column or expression.
    pub collation: Option<Oid>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexState {
    /// Writers maintain the index, but it is not read, because its backfill is still running (protocol rule 36).
    WriteOnly,
    Public,
    /// The index is complete, but was built after the snapshot of the transaction that sees it in this state
    /// (`pg_index.indcheckxmin`). This state is never stored.
    Newer,
}

impl IndexColumn {
    /// An ascending key part with default options.
    pub fn new(column: ColumnId) -> IndexColumn {
        IndexColumn { column, descending: false, nulls_first: false, operator_class: None, collation: None }
    }
}

impl IndexDescriptor {
    /// A public, non-unique B-tree index.
    pub fn new(id: IndexId, oid: Oid, name: &str, columns: Vec<IndexColumn>) -> IndexDescriptor {
        IndexDescriptor {
            id,
            oid,
            name: name.to_owned(),
            method: IndexMethod::BTree,
            unique: false,
            nulls_not_distinct: false,
            primary: false,
            columns,
            expressions: Vec::new(),
            include: Vec::new(),
            predicate: None,
            constraint: None,
            exclusion: Vec::new(),
            without_overlaps: false,
            deferrable: false,
            initially_deferred: false,
            state: IndexState::Public,
            shards: None,
            buckets: None,
            is_grouped: false,
            options: Vec::new(),
            parent: None,
            statistics_targets: Vec::new(),
            clustered: false,
            marked_invalid: false,
            marked_unready: false,
            collation_version: None,
            key_format: KeyFormat::Untyped,
        }
    }

    /// True if a mark keeps queries from reading this secondary index. It stays complete and enforces its constraint, so a node
    /// that does not know the marks may ignore them.
    pub fn is_withdrawn(&self) -> bool {
        (self.marked_invalid || self.marked_unready) && self.id != IndexId::PRIMARY
    }

    /// Registers a key expression. Returns the id that its [`IndexColumn`] must have.
    pub fn add_expression(&mut self, expression: StoredExpr) -> ColumnId {
        self.expressions.push(expression);
        ColumnId::of_expression(self.expressions.len() - 1)
    }

    /// The expression of a key part; `None` if the part is a plain column.
    pub fn expression(&self, part: &IndexColumn) -> Option<&StoredExpr> {
        self.expressions.get(part.column.expression_position()?)
    }

    pub fn statistics_target(&self, part: &IndexColumn) -> Option<i32> {
        self.statistics_targets.iter().find(|(id, _)| *id == part.column).map(|(_, target)| *target)
    }

    /// The table columns that the key, the INCLUDE list and the predicate read, sorted.
    pub fn used_columns(&self) -> Vec<ColumnId> {
        let keys = self.columns.iter().map(|part| part.column).filter(|id| id.expression_position().is_none());
        let computed = self.expressions.iter().chain(&self.predicate).flat_map(StoredExpr::columns);
        let mut used: Vec<ColumnId> = keys.chain(self.include.iter().copied()).chain(computed).collect();
        used.sort_unstable();
        used.dedup();
        used
    }

    /// All storage parameters, including `hash_shards`.
    pub fn all_options(&self) -> Vec<(String, String)> {
        let shards = self.shards.map(|shards| ("hash_shards".to_owned(), shards.to_string()));
        shards.into_iter().chain(self.options.iter().filter(|(name, _)| name != "hash_shards").cloned()).collect()
    }

    /// Whether the ranges in its key, if there are any, are stored as [`types::range_keys`].
    pub fn has_range_keys(&self) -> bool {
        matches!(self.method, IndexMethod::Gist | IndexMethod::SpGist) && self.key_format == KeyFormat::Typed
    }

    /// The format of a key part of this type. The terms of an `hstore` or an `oidvector` are the same in all formats.
    pub fn part_format(&self, ty: SqlType) -> KeyFormat {
        let has_terms = matches!(self.method, IndexMethod::Gin | IndexMethod::Gist) && self.exclusion.is_empty();
        match ty.base() {
            SqlType::HSTORE | SqlType::OIDVECTOR if has_terms => KeyFormat::Typed,
            _ => self.key_format,
        }
    }

    /// Whether the key parts are stored as declared. An exclusion constraint has its `=` parts first, and all ascending.
    pub fn is_stored_as_declared(&self) -> bool {
        let is_other = |oid: &Oid| types::operators::by_oid(*oid).is_none_or(|operator| operator.name != "=");
        self.exclusion.is_empty()
            || self.exclusion.iter().map(is_other).is_sorted()
                && self.columns.iter().all(|part| !part.descending && !part.nulls_first)
    }

    /// The first part that an exclusion constraint compares with `=`. The stored keys begin with it.
    pub fn first_equal_part(&self) -> Option<&IndexColumn> {
        let is_equality = |oid: Oid| types::operators::by_oid(oid).is_some_and(|operator| operator.name == "=");
        self.columns.iter().zip(&self.exclusion).find(|(_, oid)| is_equality(**oid)).map(|(part, _)| part)
    }

    /// True for a B-tree over plain columns that has an entry for every row.
    pub fn is_plain(&self) -> bool {
        self.method == IndexMethod::BTree && self.expressions.is_empty() && self.predicate.is_none()
    }
}
