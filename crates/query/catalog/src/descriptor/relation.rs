//! Relations: tables, views, sequences and composite types.

use std::sync::Arc;

use keyspace::{IndexId, PlacementRules, TableId};
pub use syntax::ast::OnCommit;
use types::{Oid, SqlType, UserTypeKind};

use super::{
    Acl, AclClass, AclItem, CheckDescriptor, ColumnDescriptor, ColumnId, ForeignKeyDescriptor, IndexColumn,
    IndexDescriptor, IndexState, ObjectId, OwnBound, PartitionScheme, PolicyDescriptor, StoredExpr, StoredQuery,
    Tenancy, TriggerDescriptor,
};

/// The OID of the schema `cairn`. It is below the OIDs that PostgreSQL assigns during `initdb`.
pub(crate) const CAIRN_SCHEMA: Oid = Oid(9_000);

pub type Table = Arc<TableDescriptor>;

/// Anything with a row in `pg_class` except an index, which is a part of its table.
#[derive(Clone, Debug, PartialEq)]
pub struct TableDescriptor {
    /// The cluster version that a build must know to use the relation; `None` if every build can.
    pub min_version: Option<u32>,
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub kind: RelationKind,
    pub persistence: Persistence,
    /// In `attnum` order, including dropped and hidden columns.
    pub columns: Vec<ColumnDescriptor>,
    pub next_column: ColumnId,
    /// A relation with rows has its primary index first: on the primary key, on the hidden row id, or
    /// [on a home and the primary key](IndexDescriptor::is_home_storage).
    pub indexes: Vec<IndexDescriptor>,
    pub next_index: IndexId,
    pub checks: Vec<CheckDescriptor>,
    pub foreign_keys: Vec<ForeignKeyDescriptor>,
    /// The tables that have foreign keys to this one.
    pub referenced_by: Vec<Oid>,
    /// Sorted by name, which is the order in which they fire.
    pub triggers: Vec<TriggerDescriptor>,
    /// `DISABLE TRIGGER ALL`: writes to this table neither check the foreign keys that it had then nor run their actions.
    pub foreign_keys_disabled: bool,
    /// The partitioned table of which this is a partition. Its scheme has the bound.
    pub partition_of: Option<Oid>,
    /// The stored form of that bound, unless the parent's row lists it.
    pub own_bound: Option<Arc<OwnBound>>,
    /// The parents that INHERITS names, in order.
    pub inherits: Vec<Oid>,
    /// The permanent tables that inherit directly from this one. [`Catalog::child_tables`](crate::Catalog::child_tables) also
    /// finds the session's temporary ones.
    pub children: Vec<Oid>,
    /// A table inherits from this one, or once did (`relhassubclass`).
    pub had_children: bool,
    /// `WITH (…)`, as written. A view's CHECK OPTION is here too, as in PostgreSQL.
    pub options: Vec<(String, String)>,
    /// `WITH (colocate_with = …)`. The table may have been dropped since: see
    /// [`Catalog::colocation_target`](crate::Catalog::colocation_target).
    pub colocate_with: Option<Oid>,
    pub tenancy: Option<Tenancy>,
    /// `None` is DEFAULT: the primary key.
    pub replica_identity: Option<ReplicaIdentity>,
    /// The index of [`ReplicaIdentity::Index`], which may have been dropped since.
    pub replica_index: Option<Oid>,
    /// Incremented when a constraint that is stored elsewhere, such as a domain's, starts to apply to the rows. That
    /// aborts concurrent writers which did not check it.
    pub constraint_epoch: Option<u32>,
    /// Incremented by TRUNCATE, so that a change stream can tell it from a rewrite.
    pub truncations: Option<u32>,
    pub acl: Acl,
    /// The columns on which privileges were granted. Entries of dropped columns have no meaning.
    pub column_acls: Vec<(ColumnId, Vec<AclItem>)>,
    pub row_type_acl: Acl,
    /// `ENABLE ROW LEVEL SECURITY`.
    pub row_security: bool,
    /// `FORCE ROW LEVEL SECURITY`: the policies restrict the owner too.
    pub force_row_security: bool,
    /// Sorted by name.
    pub policies: Vec<PolicyDescriptor>,
    /// Set while ALTER TABLE CONCURRENTLY copies the rows.
    pub rewrite: Option<Arc<TableRewrite>>,
    /// The constraints and unique indexes that the rows of the transaction's snapshot may violate. A column stands for its
    /// NOT NULL. Writers enforce them, but readers must not rely on them. The list is never stored.
    pub newer_constraints: Vec<ObjectId>,
}

/// The second storage of a table, which a job fills and which writers maintain. No query reads it.
#[derive(Clone, Debug, PartialEq)]
pub struct TableRewrite {
    pub job: u64,
    /// The new storage, columns, indexes and checks. This descriptor is in no catalog, and is linked to no other table.
    pub target: Table,
    /// The values of new and converted columns, over an old row. The other columns keep theirs.
    pub values: Vec<(ColumnId, StoredExpr)>,
    /// The settings under which every session computes `values`.
    pub settings: Vec<(String, String)>,
    /// The sequences that stand in for those of new columns, each with its column in the table that the statement names.
    pub sequences: Vec<(Oid, ColumnId)>,
    /// The objects that `target` and `values` need. DDL cannot change them meanwhile.
    pub uses: Vec<ObjectId>,
    /// A hash of the relations that the functions could name when the rewrite began, and of their definitions.
    pub relations_hash: Option<i64>,
    /// The value of `now()` in `values`, in microseconds since 2000. `None` before cluster version 10.
    pub began_at: Option<i64>,
}

impl TableRewrite {
    /// The value of `search_path` among its settings.
    pub fn search_path(&self) -> &str {
        self.settings.iter().find(|(name, _)| name == "search_path").map_or("", |(_, path)| path.as_str())
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum RelationKind {
    /// The rows are stored under `storage`, which a rewrite or TRUNCATE replaces.
    Table {
        storage: TableId,
    },
    View {
        query: Arc<StoredQuery>,
    },
    /// `populated` is false after `WITH NO DATA`.
    MaterializedView {
        storage: TableId,
        query: Arc<StoredQuery>,
        populated: bool,
    },
    /// A table whose rows are stored in its partitions.
    Partitioned(PartitionScheme),
    /// A table together with its descendants, as [`Catalog::hierarchy`](crate::Catalog::hierarchy) makes it for plans. It is
    /// in no catalog. The table itself is the first member.
    Hierarchy {
        members: Vec<Oid>,
    },
    Sequence(SequenceDescriptor),
    /// `CREATE TYPE … AS (…)`. The type is [`TableDescriptor::row_type`], and the columns are its attributes.
    Composite,
    /// A relation of `pg_catalog`, `information_schema` or `cairn`, whose rows are computed.
    Virtual,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Persistence {
    #[default]
    Permanent,
    /// Replicated and durable like a permanent table. Only `pg_class` shows the difference.
    Unlogged,
    /// The descriptor exists only in its session.
    Temporary(OnCommit),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckOption {
    Local,
    Cascaded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaIdentity {
    Nothing,
    Full,
    Index,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SequenceDescriptor {
    /// The sequence's value is one key under this storage id. It is advanced outside transactions.
    pub storage: TableId,
    pub ty: SqlType,
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cache: i64,
    pub cycle: bool,
    pub owned_by: Option<(Oid, ColumnId)>,
}

impl TableDescriptor {
    /// A permanent relation without columns, owned by the bootstrap superuser.
    pub fn empty(oid: Oid, database: Oid, schema: Oid, name: &str, kind: RelationKind) -> TableDescriptor {
        TableDescriptor {
            min_version: None,
            oid,
            database,
            schema,
            name: name.to_owned(),
            owner: Oid(10),
            kind,
            persistence: Persistence::Permanent,
            columns: Vec::new(),
            next_column: ColumnId(1),
            indexes: Vec::new(),
            next_index: IndexId::PRIMARY,
            checks: Vec::new(),
            foreign_keys: Vec::new(),
            referenced_by: Vec::new(),
            triggers: Vec::new(),
            foreign_keys_disabled: false,
            partition_of: None,
            own_bound: None,
            inherits: Vec::new(),
            children: Vec::new(),
            had_children: false,
            options: Vec::new(),
            colocate_with: None,
            tenancy: None,
            replica_identity: None,
            replica_index: None,
            constraint_epoch: None,
            truncations: None,
            acl: Acl::default(),
            column_acls: Vec::new(),
            row_type_acl: Acl::default(),
            row_security: false,
            force_row_security: false,
            policies: Vec::new(),
            rewrite: None,
            newer_constraints: Vec::new(),
        }
    }

    // ---- columns ----

    /// Appends a nullable column without a default.
    pub fn add_column(&mut self, name: &str, ty: SqlType) -> &mut ColumnDescriptor {
        let attnum = self.columns.iter().map(|column| column.attnum).max().unwrap_or(0) + 1;
        self.push_column(name, ty, attnum)
    }

    /// Gives a table without a primary key its primary index, on a hidden row id of 16 bytes: the start timestamp of the
    /// inserting transaction and a counter. That index has no OID and no name.
    pub fn add_row_id(&mut self) {
        let column = self.push_column("rowid", SqlType::UUID, 0);
        column.not_null = true;
        column.hidden = true;
        let key = vec![IndexColumn::new(column.id)];
        self.next_index = self.next_index.max(IndexId(IndexId::PRIMARY.0 + 1));
        self.indexes
            .insert(0, IndexDescriptor { unique: true, ..IndexDescriptor::new(IndexId::PRIMARY, Oid(0), "", key) });
    }

    fn push_column(&mut self, name: &str, ty: SqlType, attnum: i16) -> &mut ColumnDescriptor {
        let id = self.reserved_columns().map(|id| ColumnId(id.0 + 1)).fold(self.next_column, ColumnId::max);
        self.next_column = ColumnId(id.0 + 1);
        self.columns.push(ColumnDescriptor::new(id, attnum, name, ty));
        self.columns.last_mut().expect("it was just pushed")
    }

    pub fn column(&self, id: ColumnId) -> Option<&ColumnDescriptor> {
        self.columns.iter().find(|column| column.id == id)
    }

    /// A column that statements can refer to.
    pub fn column_named(&self, name: &str) -> Option<&ColumnDescriptor> {
        self.visible_columns().find(|column| column.name == name)
    }

    /// The columns of `SELECT *`.
    pub fn visible_columns(&self) -> impl Iterator<Item = &ColumnDescriptor> + Clone {
        self.columns.iter().filter(|column| !column.hidden && !column.dropped)
    }

    /// The position of each visible column among the columns that the relation had earlier.
    pub fn positions_among(&self, earlier: &[ColumnId]) -> Vec<Option<usize>> {
        self.visible_columns().map(|column| earlier.iter().position(|id| *id == column.id)).collect()
    }

    /// The layout of a row in plans: the visible columns, then the hidden row id.
    pub fn row_columns(&self) -> impl Iterator<Item = &ColumnDescriptor> {
        self.visible_columns().chain(self.columns.iter().filter(|column| column.hidden && !column.dropped))
    }

    /// The hidden row id of a table without a primary key.
    pub fn row_id(&self) -> Option<&ColumnDescriptor> {
        self.columns.iter().find(|column| column.hidden)
    }

    // ---- indexes, constraints and triggers ----

    pub fn index(&self, id: IndexId) -> Option<&IndexDescriptor> {
        self.indexes.iter().find(|index| index.id == id)
    }

    /// The index that stores the rows.
    pub fn primary(&self) -> Option<&IndexDescriptor> {
        self.indexes.first()
    }

    /// All indexes but a primary index on the hidden row id or on a home, which is invisible in SQL.
    pub fn named_indexes(&self) -> impl Iterator<Item = &IndexDescriptor> {
        self.indexes.iter().filter(|index| index.oid != Oid(0))
    }

    /// The unique index on exactly these columns that a foreign key can rely on. The primary key is preferred.
    pub fn unique_index_on(&self, columns: &[ColumnId]) -> Option<&IndexDescriptor> {
        let fits = |index: &&IndexDescriptor| {
            let is_usable =
                index.unique && index.state != IndexState::WriteOnly && index.is_plain() && !index.deferrable;
            is_usable
                && index.columns.len() == columns.len()
                && index.columns.iter().all(|part| columns.contains(&part.column))
                && columns.iter().all(|id| index.columns.iter().any(|part| part.column == *id))
        };
        self.named_indexes().filter(fits).min_by_key(|index| !index.primary)
    }

    /// The index of this table that a foreign key to it relies on.
    pub fn referenced_index(&self, key: &ForeignKeyDescriptor) -> Option<&IndexDescriptor> {
        if key.period { self.temporal_key_on(&key.target_columns) } else { self.unique_index_on(&key.target_columns) }
    }

    /// The key WITHOUT OVERLAPS on exactly these columns, of which the last is the period.
    pub fn temporal_key_on(&self, columns: &[ColumnId]) -> Option<&IndexDescriptor> {
        self.named_indexes().find(|index| {
            index.without_overlaps
                && index.state != IndexState::WriteOnly
                && !index.deferrable
                && index.columns.len() == columns.len()
                && index.columns.last().map(|part| &part.column) == columns.last()
                && index.columns.iter().all(|part| columns.contains(&part.column))
        })
    }

    /// The type of a part of an index or partition key. `expression` is the part's expression, if it has one.
    pub fn key_type(&self, part: &IndexColumn, expression: Option<&StoredExpr>) -> SqlType {
        let of_column = || self.column(part.column).map_or(SqlType::UNKNOWN, |column| column.ty);
        expression.map_or_else(of_column, StoredExpr::ty)
    }

    /// The key parts of an index that are stored as [`types::range_keys`].
    pub fn range_parts(&self, index: &IndexDescriptor) -> Vec<ColumnId> {
        let is_range = |part: &&IndexColumn| types::range_keys::is_range(self.key_type(part, index.expression(part)));
        let parts = if index.has_range_keys() { &index.columns[..] } else { &[] };
        parts.iter().filter(is_range).map(|part| part.column).collect()
    }

    /// The key parts of an exclusion constraint that are stored as [`types::spatial_keys`].
    pub fn spatial_parts(&self, index: &IndexDescriptor) -> Vec<ColumnId> {
        let is_spatial = |(part, operator): &(&IndexColumn, &Oid)| {
            types::spatial_keys::is_spatial(self.key_type(part, index.expression(part)))
                && types::operators::by_oid(**operator).is_some_and(|operator| operator.name != "=")
        };
        index.columns.iter().zip(&index.exclusion).filter(is_spatial).map(|(part, _)| part.column).collect()
    }

    /// The OID and name of each constraint.
    pub fn constraints(&self) -> impl Iterator<Item = (Oid, &str)> {
        let of_indexes = self.indexes.iter().filter_map(|index| Some((index.constraint?, index.name.as_str())));
        let checks = self.checks.iter().map(|check| (check.oid, check.name.as_str()));
        let foreign_keys = self.foreign_keys.iter().map(|key| (key.oid, key.name.as_str()));
        let of_triggers = self.triggers.iter().filter_map(|trigger| Some((trigger.constraint?, trigger.name.as_str())));
        of_indexes.chain(checks).chain(foreign_keys).chain(of_triggers)
    }

    pub fn constraint_oids(&self) -> impl Iterator<Item = Oid> {
        self.constraints().map(|(oid, _)| oid)
    }

    pub fn constraint_name(&self, oid: Oid) -> Option<&str> {
        self.constraints().find(|(known, _)| *known == oid).map(|(_, name)| name)
    }

    pub fn check_named(&self, name: &str) -> Option<&CheckDescriptor> {
        self.checks.iter().find(|check| check.name == name)
    }

    /// The checks that `pg_constraint` lists as such.
    pub fn listed_checks(&self) -> impl Iterator<Item = &CheckDescriptor> {
        self.checks.iter().filter(|check| !check.is_plain_not_null())
    }

    pub fn trigger_named(&self, name: &str) -> Option<&TriggerDescriptor> {
        self.triggers.iter().find(|trigger| trigger.name == name)
    }

    // ---- privileges and policies ----

    /// The class of [`TableDescriptor::acl`]. A composite type uses only [`TableDescriptor::row_type_acl`].
    pub fn acl_class(&self) -> AclClass {
        match self.kind {
            RelationKind::Sequence(_) => AclClass::Sequence,
            RelationKind::Composite => AclClass::Type,
            _ => AclClass::Table,
        }
    }

    pub fn column_acl(&self, column: ColumnId) -> &[AclItem] {
        self.column_acls.iter().find(|(id, _)| *id == column).map_or(&[], |(_, items)| items)
    }

    pub fn set_column_acl(&mut self, column: ColumnId, items: Vec<AclItem>) {
        self.column_acls.retain(|(id, _)| *id != column);
        self.column_acls.extend((!items.is_empty()).then_some((column, items)));
    }

    /// The existing columns that have an ACL, including system columns.
    pub fn granted_columns(&self) -> impl Iterator<Item = (ColumnId, &[AclItem])> {
        let exists = |id: &ColumnId| self.column(*id).is_none_or(|column| !column.dropped);
        self.column_acls.iter().filter(move |(id, _)| exists(id)).map(|(id, items)| (*id, &items[..]))
    }

    pub fn policy_named(&self, name: &str) -> Option<&PolicyDescriptor> {
        self.policies.iter().find(|policy| policy.name == name)
    }

    // ---- kinds ----

    pub fn storage(&self) -> Option<TableId> {
        match &self.kind {
            RelationKind::Table { storage } | RelationKind::MaterializedView { storage, .. } => Some(*storage),
            RelationKind::Sequence(sequence) => Some(sequence.storage),
            RelationKind::View { .. }
            | RelationKind::Hierarchy { .. }
            | RelationKind::Partitioned(_)
            | RelationKind::Composite
            | RelationKind::Virtual => None,
        }
    }

    /// The storage that an online rewrite is filling.
    pub fn next_storage(&self) -> Option<TableId> {
        self.rewrite.as_ref()?.target.storage()
    }

    /// The ids of the columns that an online rewrite will add. Its copies have them already.
    pub fn reserved_columns(&self) -> impl Iterator<Item = ColumnId> {
        let planned = self.rewrite.iter().flat_map(|rewrite| &rewrite.target.columns);
        planned.map(|column| column.id).filter(|id| self.column(*id).is_none())
    }

    pub fn is_rewritten_by(&self, job: u64) -> bool {
        self.rewrite.as_ref().is_some_and(|rewrite| rewrite.job == job)
    }

    /// True for an ordinary table and for a materialized view.
    pub fn stores_rows(&self) -> bool {
        matches!(self.kind, RelationKind::Table { .. } | RelationKind::MaterializedView { .. })
    }

    /// True for an ordinary table, a partitioned table and a hierarchy.
    pub fn is_table(&self) -> bool {
        matches!(self.kind, RelationKind::Table { .. } | RelationKind::Partitioned(_) | RelationKind::Hierarchy { .. })
    }

    /// The tables of a [`RelationKind::Hierarchy`]; empty for any other relation.
    pub fn members(&self) -> &[Oid] {
        match &self.kind {
            RelationKind::Hierarchy { members } => members,
            _ => &[],
        }
    }

    pub fn is_hierarchy(&self) -> bool {
        matches!(self.kind, RelationKind::Hierarchy { .. })
    }

    /// True if a query on the table may read partitions or inheritance children.
    pub fn may_have_children(&self) -> bool {
        self.had_children || self.partition_scheme().is_some()
    }

    /// The partitioned table, or the parents that INHERITS names.
    pub fn parents(&self) -> impl Iterator<Item = Oid> {
        self.partition_of.into_iter().chain(self.inherits.iter().copied())
    }

    pub fn is_temporary(&self) -> bool {
        matches!(self.persistence, Persistence::Temporary(_))
    }

    /// The query of a view or materialized view.
    pub fn query(&self) -> Option<&Arc<StoredQuery>> {
        match &self.kind {
            RelationKind::View { query } | RelationKind::MaterializedView { query, .. } => Some(query),
            _ => None,
        }
    }

    pub fn partition_scheme(&self) -> Option<&PartitionScheme> {
        match &self.kind {
            RelationKind::Partitioned(scheme) => Some(scheme),
            _ => None,
        }
    }

    /// The OID of the composite type of its rows. A sequence has none, and neither has a view of the schema `cairn`.
    pub fn row_type(&self) -> Option<Oid> {
        let has_one = !matches!(self.kind, RelationKind::Sequence(_)) && self.schema != CAIRN_SCHEMA;
        has_one.then(|| types::user_type(UserTypeKind::Composite, self.oid).oid)
    }

    /// The kind of relation as PostgreSQL's messages call it.
    pub fn kind_name(&self) -> &'static str {
        match self.kind {
            RelationKind::Table { .. }
            | RelationKind::Partitioned(_)
            | RelationKind::Hierarchy { .. }
            | RelationKind::Virtual => "table",
            RelationKind::View { .. } => "view",
            RelationKind::MaterializedView { .. } => "materialized view",
            RelationKind::Sequence(_) => "sequence",
            RelationKind::Composite => "composite type",
        }
    }

    // ---- options ----

    /// The value of a storage parameter, as it was written.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// A view's `WITH CHECK OPTION`, which is stored as the option `check_option`.
    pub fn check_option(&self) -> Option<CheckOption> {
        let value = self.option("check_option")?;
        Some(if value.eq_ignore_ascii_case("local") { CheckOption::Local } else { CheckOption::Cascaded })
    }

    /// A view's `security_barrier`: conditions from outside must not see the rows that the view hides.
    pub fn is_security_barrier(&self) -> bool {
        self.is_option_on("security_barrier")
    }

    /// A view's `security_invoker`: its relations are accessed as the current role, not as the view's owner.
    pub fn is_security_invoker(&self) -> bool {
        self.is_option_on("security_invoker")
    }

    /// True for a materialized view with `refresh = 'incremental'`.
    pub fn is_incremental(&self) -> bool {
        self.option("refresh").is_some_and(|value| value.eq_ignore_ascii_case("incremental"))
    }

    /// True for an incremental view that has rows to keep current.
    pub fn is_maintained(&self) -> bool {
        matches!(self.kind, RelationKind::MaterializedView { populated: true, .. }) && self.is_incremental()
    }

    /// DDL has validated the value, so it is one of PostgreSQL's spellings of a Boolean.
    fn is_option_on(&self, option: &str) -> bool {
        let is_true = |value: &str| value.starts_with(['t', 'T', 'y', 'Y', '1']) || value.eq_ignore_ascii_case("on");
        self.option(option).is_some_and(is_true)
    }

    /// True if every node reads the table from its own replicas, and so its writers announce their commits.
    pub fn is_global(&self) -> bool {
        self.option("locality").is_some_and(|value| value.eq_ignore_ascii_case("global"))
    }

    /// True if its keys and values may be stored only on some nodes.
    pub fn is_constrained(&self) -> bool {
        self.option("constraints").is_some_and(|value| !value.trim().is_empty())
    }

    /// The placement rules in its storage parameters, which DDL has validated.
    pub fn placement_rules(&self) -> PlacementRules {
        let mut rules = PlacementRules { is_global: self.is_global(), ..PlacementRules::default() };
        for (name, value) in &self.options {
            match name.as_str() {
                "replicas" => rules.replicas = value.parse().ok(),
                "constraints" => rules.constraints = value.parse().unwrap_or_default(),
                "leader_preference" => rules.leader_preference = value.parse().unwrap_or_default(),
                _ => {}
            }
        }
        rules
    }
}

impl TableDescriptor {
    pub fn foreign_key(&self, oid: Oid) -> Option<&ForeignKeyDescriptor> {
        self.foreign_keys.iter().find(|key| key.oid == oid)
    }

    /// True if `key` references one partition on behalf of a key that references the partitioned table. As in PostgreSQL, a
    /// derived key only reacts to changes of that partition's rows. It does not check the rows of its own table.
    pub fn is_derived_key(&self, key: &ForeignKeyDescriptor) -> bool {
        key.parent.is_some_and(|parent| self.foreign_key(parent).is_some())
    }

    /// The key that `key` is derived from, through all levels of partitions; otherwise `key` itself.
    pub fn declared_key<'a>(&'a self, mut key: &'a ForeignKeyDescriptor) -> &'a ForeignKeyDescriptor {
        while let Some(parent) = key.parent.and_then(|parent| self.foreign_key(parent)) {
            key = parent;
        }
        key
    }

    /// The foreign keys that `pg_constraint` has. It lists the derived keys of a partitioned table only once.
    pub fn listed_foreign_keys(&self) -> impl Iterator<Item = &ForeignKeyDescriptor> {
        self.foreign_keys.iter().filter(|key| !self.is_derived_key(key) || self.declared_key(key).parent.is_none())
    }
}
