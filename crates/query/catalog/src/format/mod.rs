//! The encoding of descriptors.
//!
//! ```text
//! value = FORMAT kind record
//! ```
//!
//! Tags and codes are append-only. Bytes that cannot be decoded are an error, never a partial descriptor.

mod definitions;
mod record;
mod skip_ids;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use functions::Expr;
use types::casts::CastContext;
use types::text_search::{Definition as TextSearchDefinition, Template};
use types::{KeyFormat, Oid, OrderVersion};

use self::record::{Field, Record, Value, codes, fields, put_field, read_field, record, variants};
use crate::descriptor::*;

/// Raised when a reader of the old format would misunderstand the new one. New fields alone do not raise it.
const FORMAT: u8 = 1;

impl Descriptor {
    /// The value of the descriptor's row.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT, self.kind() as u8];
        match self {
            Descriptor::Database(database) => database.write(&mut out),
            Descriptor::Schema(schema) => schema.write(&mut out),
            Descriptor::Relation(table) => table.write(&mut out),
            Descriptor::Role(role) => role.write(&mut out),
            Descriptor::Comment(comment) => comment.write(&mut out),
            Descriptor::Extension(extension) => extension.write(&mut out),
            Descriptor::Type(ty) => ty.write(&mut out),
            Descriptor::Routine(routine) => routine.write(&mut out),
            Descriptor::Operator(operator) => operator.write(&mut out),
            Descriptor::Cast(cast) => cast.write(&mut out),
            Descriptor::Collation(collation) => collation.write(&mut out),
            Descriptor::EventTrigger(trigger) => trigger.write(&mut out),
            Descriptor::TextSearch(object) => object.write(&mut out),
            Descriptor::Statistics(statistics) => statistics.write(&mut out),
            Descriptor::Publication(publication) => publication.write(&mut out),
            Descriptor::Subscription(subscription) => subscription.write(&mut out),
        }
        out
    }

    /// `None` if the bytes are not a descriptor of this format.
    pub fn decode(bytes: &[u8]) -> Option<Descriptor> {
        let [FORMAT, kind, body @ ..] = bytes else { return None };
        Some(match DescriptorKind::from_code(u64::from(*kind))? {
            DescriptorKind::Database => DatabaseDescriptor::read(body)?.into(),
            DescriptorKind::Schema => SchemaDescriptor::read(body)?.into(),
            DescriptorKind::Relation => TableDescriptor::read(body).or_else(|| placeholder(body))?.into(),
            DescriptorKind::Role => RoleDescriptor::read(body)?.into(),
            DescriptorKind::Comment => CommentDescriptor::read(body)?.into(),
            DescriptorKind::Extension => ExtensionDescriptor::read(body)?.into(),
            DescriptorKind::Type => TypeDescriptor::read(body)?.into(),
            DescriptorKind::Routine => RoutineDescriptor::read(body)?.into(),
            DescriptorKind::Operator => OperatorDescriptor::read(body)?.into(),
            DescriptorKind::Cast => CastDescriptor::read(body)?.into(),
            DescriptorKind::Collation => CollationDescriptor::read(body)?.into(),
            DescriptorKind::EventTrigger => EventTriggerDescriptor::read(body)?.into(),
            DescriptorKind::TextSearch => TextSearchDescriptor::read(body)?.into(),
            DescriptorKind::Statistics => StatisticsDescriptor::read(body)?.into(),
            DescriptorKind::Publication => PublicationDescriptor::read(body)?.into(),
            DescriptorKind::Subscription => SubscriptionDescriptor::read(body)?.into(),
        })
    }
}

// ---- databases, schemas and roles ----

record!(DatabaseDescriptor {
    1 oid, 2 name, 3 owner, 4 collate, 5 ctype, 6 is_template, 7 refuses_connections, 8 connection_limit, 9 settings,
    10 role_settings, 11 acl, 12 default_acls, 13 builtin_acls, 30 large_objects, 31 has_large_object_comments,
    32 expires_at, 40 icu_locale, 41 builtin_locale, 50 order_version,
});
codes!(OrderVersion { 1 V1, 2 V2 } or V1);
record!(SchemaDescriptor { 1 oid, 2 database, 3 name, 4 owner, 5 acl });
record!(RoleDescriptor {
    1 oid, 2 name, 3 superuser, 4 inherit, 5 create_role, 6 create_db, 7 login, 8 replication, 9 bypass_rls,
    10 connection_limit, 11 password, 12 valid_until, 13 member_of, 14 settings, 15 builtin_acls,
});
record!(Membership { 1 role, 2 admin, 3 grantor, 4 inherit, 5 forbids_set });
record!(CommentDescriptor { 1 object, 2 texts });
record!(ExtensionDescriptor {
    1 oid, 2 database, 3 name, 4 schema, 5 version, 6 owner, 7 has_fixed_schema, 8 requires, 9 pins, 10 members, 11 dumped,
    12 initial_acls,
});
record!(EventTriggerDescriptor { 1 oid, 2 database, 3 name, 4 owner, 5 event, 6 function, 7 firing, 8 tags });
codes!(DatabaseEvent { 1 CommandStart, 2 CommandEnd, 3 Drop, 4 TableRewrite, 5 Login });

// ---- large objects ----

record!(LargeObject { 1 owner, 2 acl, 3 size });

impl LargeObject {
    pub fn to_bytes(&self) -> bytes::Bytes {
        let mut out = Vec::new();
        self.write(&mut out);
        out.into()
    }

    pub fn from_bytes(bytes: &[u8]) -> sqlstate::SqlResult<LargeObject> {
        let message = "the metadata of a large object cannot be decoded";
        LargeObject::read(bytes).ok_or_else(|| sqlstate::SqlError::new(sqlstate::DATA_CORRUPTED, message))
    }
}

// ---- privileges ----

record!(AclItem { 1 grantee, 2 grantor, 3 privileges, 4 grantable });
record!(DefaultAcl { 1 oid, 2 role, 3 schema, 4 class, 5 items });
codes!(AclClass {
    1 Table, 2 Column, 3 Sequence, 4 Database, 5 Schema, 6 Routine, 7 Type, 8 Language, 9 Tablespace, 10 Parameter,
    11 LargeObject,
});
variants!(Securable {
    1 Database { 1 0: oid }, 2 Schema { 1 0: oid }, 3 Relation { 1 0: oid }, 4 Routine { 1 0: oid }, 5 Type { 1 0: oid },
    6 Language { 1 0: oid }, 7 Tablespace { 1 0: oid }, 8 Parameter { 1 0: name },
});
record!(PolicyDescriptor { 1 oid, 2 name, 3 command, 4 permissive, 5 roles, 6 using, 7 with_check });
codes!(PolicyCommand { 1 All, 2 Select, 3 Insert, 4 Update, 5 Delete });

/// The field is always written, so its absence identifies an object of a release that stored no privileges.
impl Value for Acl {
    fn encode(&self, out: &mut Vec<u8>) {
        put_field(1, &self.is_legacy, out);
        put_field(2, &self.items.is_some(), out);
        self.items.iter().flatten().for_each(|item| put_field(3, item, out));
    }

    fn decode(bytes: &[u8]) -> Option<Acl> {
        let has_items: bool = read_field(bytes, 2)?;
        Some(Acl { is_legacy: read_field(bytes, 1)?, items: has_items.then_some(read_field(bytes, 3)?) })
    }

    fn absent() -> Option<Acl> {
        Some(Acl::LEGACY)
    }
}

// ---- relations ----

record!(TableDescriptor {
    0 min_version, 1 oid, 2 database, 3 schema, 4 name, 5 owner, 6 kind, 7 columns, 8 next_column, 9 indexes, 10 next_index,
    11 checks, 12 foreign_keys, 13 referenced_by, 14 options, 15 replica_identity, 16 replica_index, 17 persistence,
    18 triggers, 19 partition_of, 20 constraint_epoch, 21 foreign_keys_disabled, 22 acl, 23 column_acls, 24 row_type_acl,
    25 row_security, 26 force_row_security, 27 policies, 28 truncations, 40 inherits, 41 children, 42 had_children,
    60 rewrite, 70 colocate_with, 71 own_bound, 72 tenancy,
} without newer_constraints);
record!(TableRewrite { 1 job, 2 target, 3 values, 4 settings, 5 sequences, 6 uses, 7 relations_hash, 8 began_at });
codes!(ReplicaIdentity { 1 Nothing, 2 Full, 3 Index });
record!(SequenceDescriptor {
    1 storage, 2 ty, 3 start, 4 increment, 5 min, 6 max, 7 cache, 8 cycle, 9 owned_by,
});
// The missing tags of these two are in `definitions`.
fields!(ColumnDescriptor {
    1 id, 2 attnum, 3 name, 4 ty, 5 not_null, 9 missing, 10 identity, 11 hidden, 12 dropped, 13 collation, 14 default,
    15 generated, 16 domain, 17 statistics_target, 18 dimensions, 19 hints, 20 was_timestamp, 21 drop_version,
    22 former_types, 40 is_virtual, 41 inherited,
});
fields!(CheckDescriptor {
    1 oid, 2 name, 4 columns, 5 validated, 6 condition, 7 no_inherit, 8 inherited, 40 not_enforced, 41 not_null,
});
codes!(Identity { 1 Always, 2 ByDefault });
record!(IndexDescriptor {
    1 id, 2 oid, 3 name, 4 unique, 5 primary, 6 columns, 7 include, 8 constraint, 9 state, 10 shards, 11 method,
    12 nulls_not_distinct, 13 expressions, 14 predicate, 15 exclusion, 16 deferrable, 17 initially_deferred, 18 options,
    19 parent, 20 clustered, 21 collation_version, 30 key_format, 31 statistics_targets, 40 without_overlaps,
    60 marked_invalid, 61 marked_unready, 70 buckets, 71 is_grouped,
});
record!(Tenancy { 1 tenant_table, 2 home, 3 is_direct, 4 buckets, 5 tenant_column });
record!(Buckets { 1 column, 2 count, 3 has_directory });
codes!(KeyFormat { 1 Untyped, 2 Typed } or Untyped);
record!(IndexColumn { 1 column, 2 descending, 3 nulls_first, 4 operator_class, 5 collation });
codes!(IndexState { 1 WriteOnly, 2 Public, 3 Newer });
codes!(IndexMethod { 1 BTree, 2 Hash, 3 Gin, 4 Gist, 5 SpGist, 6 Brin, 7 Hnsw, 8 IvfFlat } or BTree);
record!(ForeignKeyDescriptor {
    1 oid, 2 name, 3 columns, 4 target, 5 target_columns, 6 on_delete, 7 on_update, 8 match_full, 9 deferrable,
    10 initially_deferred, 11 validated, 12 delete_set_columns, 13 parent, 40 not_enforced, 41 period,
    42 enabled_on_table, 43 enabled_on_target,
});
codes!(ReferentialAction { 1 NoAction, 2 Restrict, 3 Cascade, 4 SetNull, 5 SetDefault });
record!(TriggerDescriptor {
    1 oid, 2 name, 3 timing, 4 events, 5 columns, 6 for_each_row, 7 condition, 8 function, 9 arguments, 10 old_table,
    11 new_table, 12 constraint, 13 referenced_table, 14 deferrable, 15 initially_deferred, 16 firing, 17 parent,
});
codes!(TriggerTiming { 1 Before, 2 After, 3 InsteadOf });
codes!(TriggerEvent { 1 Insert, 2 Delete, 3 Update, 4 Truncate });
codes!(TriggerFiring { 1 Origin, 2 Replica, 3 Always, 4 Disabled });
record!(StatisticsDescriptor {
    1 oid, 2 database, 3 schema, 4 name, 5 owner, 6 table, 7 columns, 8 expressions, 9 kinds, 10 target,
});
codes!(StatisticsKind { 1 Distinct, 2 Dependencies, 3 CommonValues });
record!(PartitionScheme { 1 strategy, 2 columns, 3 expressions, 4 partitions, 5 key_format });
codes!(PartitionStrategy { 1 Range, 2 List, 3 Hash });
record!(Partition { 1 table, 2 bound });
record!(OwnBound { 1 ordinal, 2 bound });
variants!(PartitionBound {
    1 Default {}, 2 List { 1 0: values }, 3 Range { 1 from: from, 2 to: to }, 4 Hash { 1 modulus: modulus, 2 remainder: remainder },
});
variants!(RangeDatum { 1 MinValue {}, 2 Value { 1 0: value }, 3 MaxValue {} });

/// The other partitions are in their own rows.
impl Field for PartitionList {
    fn put(&self, tag: u64, out: &mut Vec<u8>) {
        self.listed().iter().for_each(|partition| put_field(tag, partition, out));
    }

    fn absent() -> Option<PartitionList> {
        Some(PartitionList::default())
    }

    fn take(slot: &mut Option<PartitionList>, bytes: &[u8]) -> Option<()> {
        slot.get_or_insert_default().list(Partition::decode(bytes)?);
        Some(())
    }
}

impl Value for RelationKind {
    fn encode(&self, out: &mut Vec<u8>) {
        fn variant(out: &mut Vec<u8>, code: u8, body: &impl Value) {
            out.push(code);
            body.encode(out);
        }
        match self {
            RelationKind::Table { storage } => variant(out, 1, storage),
            RelationKind::View { query } => variant(out, 2, query),
            RelationKind::Sequence(sequence) => variant(out, 3, sequence),
            RelationKind::MaterializedView { storage, query, populated } => {
                out.push(4);
                put_field(1, storage, out);
                put_field(2, query, out);
                put_field(3, populated, out);
            }
            RelationKind::Partitioned(scheme) => variant(out, 5, scheme),
            RelationKind::Composite => out.push(6),
            RelationKind::Virtual | RelationKind::Hierarchy { .. } => unreachable!("such a relation is not stored"),
        }
    }

    fn decode(bytes: &[u8]) -> Option<RelationKind> {
        let (code, body) = bytes.split_first()?;
        Some(match code {
            1 => RelationKind::Table { storage: Value::decode(body)? },
            2 => RelationKind::View { query: Value::decode(body)? },
            3 => RelationKind::Sequence(Value::decode(body)?),
            4 => RelationKind::MaterializedView {
                storage: read_field(body, 1)?,
                query: read_field(body, 2)?,
                populated: read_field(body, 3)?,
            },
            5 => RelationKind::Partitioned(Value::decode(body)?),
            6 => RelationKind::Composite,
            _ => return None,
        })
    }
}

/// A temporary relation is never stored, so one flag is enough.
impl Value for Persistence {
    fn encode(&self, out: &mut Vec<u8>) {
        (*self == Persistence::Unlogged).encode(out);
    }

    fn decode(bytes: &[u8]) -> Option<Persistence> {
        Some(if bool::decode(bytes)? { Persistence::Unlogged } else { Persistence::Permanent })
    }

    fn absent() -> Option<Persistence> {
        Some(Persistence::Permanent)
    }
}

/// The fields of a relation that keep their meaning in every version.
struct Header {
    min_version: u32,
    oid: Oid,
    database: Oid,
    schema: Oid,
    name: String,
    owner: Oid,
}

fields!(Header { 0 min_version, 1 oid, 2 database, 3 schema, 4 name, 5 owner });

/// Stands in for a relation that cannot be decoded because it is too new. It has a name and no storage.
fn placeholder(record: &[u8]) -> Option<TableDescriptor> {
    let header = Header::read(record).filter(|header| header.min_version > min_version::SUPPORTED)?;
    let kind = RelationKind::View { query: Arc::new(StoredQuery::new("SELECT".to_owned(), Vec::new(), Vec::new())) };
    let empty = TableDescriptor::empty(header.oid, header.database, header.schema, &header.name, kind);
    Some(TableDescriptor { owner: header.owner, min_version: Some(header.min_version), ..empty })
}

// ---- stored expressions and queries ----

/// An expression that exists only as text is empty here, and `definitions` supplies the text.
impl Value for StoredExpr {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.tree().map(Expr::encode).unwrap_or_default());
    }

    fn decode(bytes: &[u8]) -> Option<StoredExpr> {
        if bytes.is_empty() { <StoredExpr as Value>::absent() } else { Expr::decode(bytes).ok().map(StoredExpr::new) }
    }

    fn absent() -> Option<StoredExpr> {
        Some(StoredExpr::from_text(""))
    }
}

record!(Choices { 1 operators, 2 casts, 3 constraints, 4 row_types });
record!(Reference { 1 at, 2 target });
record!(ColumnUse { 1 qualifier, 2 name, 3 relation });
record!(RelationReference { 1 oid, 2 columns });
variants!(Referent {
    1 Relation { 1 0: relation }, 2 Routine { 1 0: oid }, 3 Type { 1 0: oid }, 4 Operator { 1 0: oid },
    5 Collation { 1 0: oid }, 6 Literal { 1 0: constant }, 7 Star { 1 0: columns }, 8 Column { 1 0: column },
    9 Field { 1 relation: relation, 2 column: column },
});
variants!(ObjectId {
    1 Schema { 1 0: oid }, 2 Extension { 1 0: oid }, 3 Relation { 1 0: oid }, 4 Column { 1 table: table, 2 column: column },
    5 Default { 1 table: table, 2 column: column }, 6 Index { 1 table: table, 2 index: index },
    7 Constraint { 1 table: table, 2 constraint: constraint }, 8 Trigger { 1 table: table, 2 trigger: trigger },
    9 Type { 1 0: oid }, 10 DomainConstraint { 1 domain: domain, 2 constraint: constraint }, 11 Routine { 1 0: oid },
    12 Operator { 1 0: oid }, 13 Cast { 1 0: oid }, 14 Collation { 1 0: oid }, 15 OperatorClass { 1 0: oid },
    16 Policy { 1 table: table, 2 policy: policy }, 17 Publication { 1 0: oid },
    18 PublicationMember { 1 publication: publication, 2 member: member }, 19 Subscription { 1 0: oid },
    20 Statistics { 1 0: oid },
    30 EventTrigger { 1 0: oid },
    31 TextSearch { 1 0: oid },
});

// ---- types, routines, operators and casts ----

record!(TypeDescriptor { 1 oid, 2 database, 3 schema, 4 name, 5 owner, 6 kind, 7 acl });
variants!(TypeDefinition { 1 Enum { 1 0: labels }, 2 Domain { 1 0: domain }, 3 Range { 1 0: range }, 4 Shell {} });
record!(EnumLabel { 1 oid, 2 name, 3 key, 4 sort_order });
record!(DomainDefinition { 1 base, 2 not_null, 3 default, 4 checks, 5 collation });
record!(RangeDefinition { 1 subtype, 2 collation, 3 difference, 4 multirange_name, 5 companions });
record!(RangeCompanions { 1 multirange_schema, 2 constructor_schema, 3 constructor_name });
record!(CollationDescriptor { 1 oid, 2 database, 3 schema, 4 name, 5 owner, 6 is_icu, 7 locale, 8 deterministic, 9 version });
record!(RoutineDescriptor {
    1 oid, 2 database, 3 schema, 4 name, 5 owner, 6 kind, 7 language, 8 parameters, 9 result, 10 returns_set,
    11 volatility, 12 strict, 13 security_definer, 14 leakproof, 15 parallel, 16 cost, 17 rows, 18 settings, 19 source,
    20 standard_body, 21 acl,
});
variants!(RoutineKind { 1 Function {}, 2 Procedure {}, 3 Aggregate { 1 0: aggregate } });
record!(StandardBody { 1 is_return, 2 statements });
record!(Parameter { 1 name, 2 mode, 3 ty, 4 default });
record!(AggregateDefinition { 1 transition, 2 state_type, 3 initial, 4 finish, 5 finish_extra, 6 combine, 7 sort_operator, 8 moving });
record!(MovingAggregate { 1 transition, 2 inverse, 3 state_type, 4 initial, 5 finish, 6 finish_extra });
codes!(Language { 1 Internal, 2 Sql, 3 PlPgSql });
codes!(Parallel { 1 Safe, 2 Restricted, 3 Unsafe });
codes!(Volatility { 1 Immutable, 2 Stable, 3 Volatile });
codes!(ArgMode { 1 In, 2 Out, 3 InOut, 4 Variadic, 5 Table });
record!(OperatorDescriptor {
    1 oid, 2 database, 3 schema, 4 name, 5 owner, 6 left, 7 right, 8 result, 9 function, 10 commutator, 11 negator,
    12 restrict, 13 join, 14 hashes, 15 merges, 16 shells,
});
record!(ShellOperator { 1 oid, 2 schema, 3 name, 4 left, 5 right });
record!(CastDescriptor { 1 oid, 2 database, 3 from, 4 to, 5 context, 6 conversion });
codes!(CastContext { 1 Implicit, 2 Assignment, 3 Explicit });
variants!(CastConversion { 1 Function { 1 0: oid }, 2 InOut {}, 3 Binary {} });

// ---- text search ----

record!(TextSearchDescriptor { 1 oid, 2 database, 3 schema, 4 name, 5 owner, 6 definition });
variants!(TextSearchDefinition {
    1 Configuration { 1 0: mappings },
    2 Dictionary { 1 template: template, 2 options: options },
});
codes!(Template { 1 Simple, 2 Snowball, 3 Unaccent });

// ---- logical replication ----

record!(PublicationDescriptor {
    1 oid, 2 database, 3 name, 4 owner, 5 all_tables, 6 actions, 7 via_root, 8 tables, 9 schemas,
});
codes!(PublishedAction { 1 Insert, 2 Update, 3 Delete, 4 Truncate });
record!(PublishedTable { 1 oid, 2 table, 3 columns, 4 filter });
record!(PublishedSchema { 1 oid, 2 schema });
record!(SubscriptionDescriptor {
    1 oid, 2 database, 3 name, 4 owner, 5 connection, 6 publications, 7 slot, 8 enabled, 9 disable_on_error,
    10 synchronous_commit, 11 skip_lsn, 12 tables, 13 revision,
});
record!(SubscribedTable { 1 table, 2 copy_data });
