//! ALTER TABLE, which also alters views and indexes.

use super::*;

#[derive(Clone, Debug)]
pub struct AlterTable {
    pub kind: ObjectKind,
    pub name: ObjectName,
    pub if_exists: bool,
    pub only: bool,
    /// `ALTER TABLE CONCURRENTLY`
    pub concurrently: bool,
    /// True if CLUSTER has built the statement to mark its index. MAINTAIN is then enough to run it.
    pub is_for_cluster: bool,
    pub actions: Vec<AlterTableAction>,
}

#[derive(Clone, Debug)]
pub enum AlterTableAction {
    AddColumn {
        if_not_exists: bool,
        column: ColumnDefinition,
    },
    DropColumn {
        name: Name,
        if_exists: bool,
        behavior: DropBehavior,
    },
    AlterColumn {
        name: Name,
        change: ColumnChange,
    },
    AddConstraint(TableConstraint),
    DropConstraint {
        name: Name,
        if_exists: bool,
        behavior: DropBehavior,
    },
    ValidateConstraint {
        name: Name,
    },
    AlterConstraint {
        name: Name,
        change: ConstraintChange,
    },
    Inherit(ObjectName),
    NoInherit(ObjectName),
    SetOptions(Vec<Setting>),
    ResetOptions(Vec<Setting>),
    OwnerTo(RoleName),
    SetTablespace(Name),
    SetLogged(bool),
    /// `None` is DEFAULT.
    SetAccessMethod(Option<Name>),
    ClusterOn(Name),
    SetWithoutCluster,
    /// Changes nothing, because no table has OIDs.
    SetWithoutOids,
    ReplicaIdentity(ReplicaIdentityClause),
    /// `{ENABLE | DISABLE} ROW LEVEL SECURITY`
    SetRowSecurity(bool),
    /// `[NO] FORCE ROW LEVEL SECURITY`
    ForceRowSecurity(bool),
    SetTriggerState {
        triggers: TriggerSelection,
        state: TriggerFiring,
    },
    AttachPartition {
        partition: ObjectName,
        bound: PartitionBound,
    },
    DetachPartition {
        partition: ObjectName,
        concurrently: bool,
    },
    /// `ALTER INDEX … ATTACH PARTITION index`
    AttachIndex(ObjectName),
    NotSupported(&'static str),
    /// `SPLIT AT VALUES (…), (…)`: splits the table's range at these keys.
    SplitAt(Vec<Vec<Expr>>),
    /// `SET TENANTS [(…)]`: each row of the table is a tenant.
    SetTenants(Vec<Setting>),
    /// `SET WITHOUT TENANTS`
    SetWithoutTenants,
}

#[derive(Clone, Debug)]
pub enum ColumnChange {
    SetDefault(SourceExpr),
    DropDefault,
    SetNotNull,
    DropNotNull,
    SetType {
        ty: TypeName,
        collation: Option<Vec<Name>>,
        using: Option<SourceExpr>,
    },
    AddIdentity {
        always: bool,
        options: Vec<SequenceOption>,
    },
    /// `SET GENERATED …` and sequence options.
    SetIdentity {
        always: Option<bool>,
        options: Vec<SequenceOption>,
    },
    DropIdentity {
        if_exists: bool,
    },
    SetExpression(SourceExpr),
    DropExpression {
        if_exists: bool,
    },
    Hint(ColumnHint),
}

/// Advice on how to store or analyze a column.
#[derive(Clone, Debug)]
pub enum ColumnHint {
    Statistics(i64),
    Storage(Name),
    Compression(Name),
    Options(Vec<Setting>),
    ResetOptions(Vec<Setting>),
}

#[derive(Clone, Debug)]
pub enum ReplicaIdentityClause {
    Default,
    Full,
    Nothing,
    Index(Name),
}

/// The attributes that ALTER CONSTRAINT sets.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConstraintChange {
    pub deferral: Option<Deferral>,
    pub enforced: Option<bool>,
    pub inherit: Option<bool>,
}
