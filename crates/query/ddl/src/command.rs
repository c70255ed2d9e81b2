//! What the statement runner needs to know about a DDL statement before it runs.

use catalog::TableDescriptor;
use syntax::ast::{
    AlterTableAction, ColumnChange, ColumnHint, Ddl, ObjectKind, ObjectName, ReindexKind, TableConstraintKind,
};

/// The statement's command tag. A statement that stores the rows of a query reports `SELECT n` instead when it completes.
pub fn command_tag(statement: &Ddl) -> String {
    let with_kind = |verb: &str, kind| format!("{verb} {}", keywords(kind));
    let tag = match statement {
        Ddl::CreateTable(_) => "CREATE TABLE",
        Ddl::CreateTableAs(create) if create.materialized => "CREATE MATERIALIZED VIEW",
        Ddl::CreateTableAs(_) | Ddl::CreateTableAsExecute(_) => "CREATE TABLE AS",
        Ddl::CreateIndex(_) => "CREATE INDEX",
        Ddl::CreateView(_) => "CREATE VIEW",
        Ddl::CreateSequence(_) => "CREATE SEQUENCE",
        Ddl::CreateSchema(_) => "CREATE SCHEMA",
        Ddl::CreateDatabase(_) => "CREATE DATABASE",
        Ddl::CreateRole(_) => "CREATE ROLE",
        Ddl::CreateExtension { .. } => "CREATE EXTENSION",
        Ddl::CreateShellType(_) | Ddl::CreateEnum { .. } | Ddl::CreateComposite { .. } | Ddl::CreateRange { .. } => {
            "CREATE TYPE"
        }
        Ddl::CreateRoutine(create) if create.is_procedure => "CREATE PROCEDURE",
        Ddl::CreateRoutine(_) => "CREATE FUNCTION",
        Ddl::CreateAggregate(_) => "CREATE AGGREGATE",
        Ddl::CreateOperator { .. } => "CREATE OPERATOR",
        Ddl::CreateCast(_) => "CREATE CAST",
        Ddl::CreateCollation(_) => "CREATE COLLATION",
        Ddl::CreateStatistics(_) => "CREATE STATISTICS",
        Ddl::CreateTrigger(_) => "CREATE TRIGGER",
        Ddl::CreateDomain(_) => "CREATE DOMAIN",
        Ddl::CreatePublication(_) => "CREATE PUBLICATION",
        Ddl::CreateSubscription(_) => "CREATE SUBSCRIPTION",
        Ddl::AlterPublication { .. } => "ALTER PUBLICATION",
        Ddl::AlterSubscription(_) => "ALTER SUBSCRIPTION",
        Ddl::AlterTable(alter) => return with_kind("ALTER", alter.kind),
        Ddl::AlterSequence { .. } => "ALTER SEQUENCE",
        Ddl::AlterStatistics { .. } => "ALTER STATISTICS",
        Ddl::AlterDatabase { .. } => "ALTER DATABASE",
        Ddl::AlterRole(_) => "ALTER ROLE",
        Ddl::AlterEnum(_) | Ddl::AlterComposite { .. } => "ALTER TYPE",
        Ddl::AlterDomain { .. } => "ALTER DOMAIN",
        Ddl::AlterRoutine { object, .. } => return with_kind("ALTER", object.kind),
        Ddl::UpdateExtension { .. } | Ddl::AlterExtension { .. } => "ALTER EXTENSION",
        Ddl::CreateEventTrigger(_) => "CREATE EVENT TRIGGER",
        Ddl::CreateTextSearch { object, .. } => return with_kind("CREATE", object.kind),
        Ddl::AlterEventTrigger { object, .. } | Ddl::AlterTextSearch { object, .. } => {
            return with_kind("ALTER", object.kind);
        }
        Ddl::RefreshCollationVersion(_) => "ALTER COLLATION",
        Ddl::DropRoutines(drop) => return with_kind("DROP", drop.kind),
        Ddl::Rename(rename) => return with_kind("ALTER", rename.object.kind),
        Ddl::SetSchema { object, .. } | Ddl::OwnerTo { object, .. } => return with_kind("ALTER", object.kind),
        Ddl::Drop(drop) => return with_kind("DROP", drop.kind),
        Ddl::Truncate(_) => "TRUNCATE TABLE",
        Ddl::Reindex(_) => "REINDEX",
        Ddl::Comment { .. } => "COMMENT",
        Ddl::Access(statement) => statement.tag(),
        Ddl::RefreshMaterializedView { .. } => "REFRESH MATERIALIZED VIEW",
    };
    tag.to_owned()
}

/// The statement's name if PostgreSQL does not allow it inside a transaction block.
pub fn needs_own_transaction(statement: &Ddl) -> Option<&'static str> {
    match statement {
        Ddl::CreateIndex(create) if create.concurrently => Some("CREATE INDEX CONCURRENTLY"),
        Ddl::Drop(drop) if drop.concurrently => Some("DROP INDEX CONCURRENTLY"),
        Ddl::AlterTable(alter) if alter.concurrently => Some("ALTER TABLE CONCURRENTLY"),
        Ddl::AlterTable(alter)
            if matches!(alter.actions[..], [AlterTableAction::DetachPartition { concurrently: true, .. }]) =>
        {
            Some("ALTER TABLE ... DETACH CONCURRENTLY")
        }
        Ddl::Reindex(reindex) if reindex.concurrently => Some("REINDEX CONCURRENTLY"),
        Ddl::Reindex(reindex) => match reindex.kind {
            ReindexKind::Index | ReindexKind::Table => None,
            ReindexKind::Schema => Some("REINDEX SCHEMA"),
            ReindexKind::Database => Some("REINDEX DATABASE"),
            ReindexKind::System => Some("REINDEX SYSTEM"),
        },
        _ => None,
    }
}

/// True if the statement runs a user's query, and so must read at the transaction's snapshot like any query.
pub fn runs_query(statement: &Ddl) -> bool {
    matches!(statement, Ddl::CreateTableAs(_) | Ddl::RefreshMaterializedView { .. })
}

/// The tables that must have no deferred checks or triggers pending, with the statement's name for the error message.
pub fn forbids_pending_events(statement: &Ddl) -> Option<(&'static str, Vec<&ObjectName>)> {
    match statement {
        Ddl::AlterTable(alter) if alter.kind == ObjectKind::Table => Some(("ALTER TABLE", vec![&alter.name])),
        Ddl::OwnerTo { object, .. } if object.kind == ObjectKind::Table => Some(("ALTER TABLE", vec![&object.name])),
        Ddl::Truncate(truncate) => Some(("TRUNCATE", truncate.tables.iter().collect())),
        Ddl::Drop(drop) if drop.kind == ObjectKind::Table => Some(("DROP TABLE", drop.names.iter().collect())),
        Ddl::CreateIndex(create) => Some(("CREATE INDEX", vec![&create.table])),
        _ => None,
    }
}

/// Whether a statement on a partitioned table may run while its partitions have deferred events pending. It then keeps their
/// columns and the constraints that the events belong to.
pub fn keeps_events_of_partitions(statement: &Ddl, parent: &TableDescriptor) -> bool {
    match statement {
        Ddl::AlterTable(alter) => alter.actions.iter().all(|action| keeps_events(action, parent, alter.only)),
        Ddl::CreateIndex(create) => create.only,
        Ddl::OwnerTo { .. } => true,
        _ => false,
    }
}

fn keeps_events(action: &AlterTableAction, parent: &TableDescriptor, only: bool) -> bool {
    use AlterTableAction as Action;
    let keeps_nullability = |name: &str| only || parent.column_named(name).is_some_and(|it| it.not_null);
    match action {
        Action::AddColumn { if_not_exists, column } => {
            *if_not_exists && parent.column_named(column.name.as_str()).is_some()
        }
        Action::AlterColumn { name, change } => match change {
            ColumnChange::AddIdentity { .. }
            | ColumnChange::SetIdentity { .. }
            | ColumnChange::DropIdentity { .. }
            | ColumnChange::Hint(ColumnHint::Options(_) | ColumnHint::ResetOptions(_)) => true,
            ColumnChange::SetNotNull => keeps_nullability(name.as_str()),
            _ => only,
        },
        Action::AddConstraint(constraint) => match &constraint.kind {
            TableConstraintKind::PrimaryKey { columns, .. } => {
                columns.iter().all(|name| keeps_nullability(name.as_str()))
            }
            other => matches!(other, TableConstraintKind::Unique { .. }),
        },
        Action::AlterConstraint { .. }
        | Action::ValidateConstraint { .. }
        | Action::SetOptions(_)
        | Action::ResetOptions(_)
        | Action::OwnerTo(_)
        | Action::SetTablespace(_)
        | Action::SetLogged(_)
        | Action::SetAccessMethod(_)
        | Action::ClusterOn(_)
        | Action::SetWithoutCluster
        | Action::SetWithoutOids
        | Action::ReplicaIdentity(_)
        | Action::SetRowSecurity(_)
        | Action::ForceRowSecurity(_)
        | Action::SetTriggerState { .. }
        | Action::AttachPartition { .. } => true,
        Action::DropColumn { .. }
        | Action::DropConstraint { .. }
        | Action::Inherit(_)
        | Action::NoInherit(_)
        | Action::DetachPartition { .. }
        | Action::AttachIndex(_)
        | Action::NotSupported(_)
        | Action::SetTenants(_)
        | Action::SetWithoutTenants
        | Action::SplitAt(_) => false,
    }
}

/// The keywords that name a kind of object in a command tag.
pub fn keywords(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Table | ObjectKind::Column | ObjectKind::Constraint => "TABLE",
        ObjectKind::View => "VIEW",
        ObjectKind::MaterializedView => "MATERIALIZED VIEW",
        ObjectKind::ForeignTable => "FOREIGN TABLE",
        ObjectKind::Index => "INDEX",
        ObjectKind::Sequence => "SEQUENCE",
        ObjectKind::Schema => "SCHEMA",
        ObjectKind::Database => "DATABASE",
        ObjectKind::Role => "ROLE",
        ObjectKind::Type | ObjectKind::Attribute => "TYPE",
        ObjectKind::Domain | ObjectKind::DomainConstraint => "DOMAIN",
        ObjectKind::Extension => "EXTENSION",
        ObjectKind::Function => "FUNCTION",
        ObjectKind::Procedure => "PROCEDURE",
        ObjectKind::Aggregate => "AGGREGATE",
        ObjectKind::Routine => "ROUTINE",
        ObjectKind::Trigger => "TRIGGER",
        ObjectKind::Rule => "RULE",
        ObjectKind::Policy => "POLICY",
        ObjectKind::Cast => "CAST",
        ObjectKind::Collation => "COLLATION",
        ObjectKind::Conversion => "CONVERSION",
        ObjectKind::Operator => "OPERATOR",
        ObjectKind::OperatorClass => "OPERATOR CLASS",
        ObjectKind::OperatorFamily => "OPERATOR FAMILY",
        ObjectKind::Language => "LANGUAGE",
        ObjectKind::Tablespace => "TABLESPACE",
        ObjectKind::Publication => "PUBLICATION",
        ObjectKind::Subscription => "SUBSCRIPTION",
        ObjectKind::Statistics => "STATISTICS",
        ObjectKind::EventTrigger => "EVENT TRIGGER",
        ObjectKind::AccessMethod => "ACCESS METHOD",
        ObjectKind::Server => "SERVER",
        ObjectKind::ForeignDataWrapper => "FOREIGN DATA WRAPPER",
        ObjectKind::TextSearchDictionary => "TEXT SEARCH DICTIONARY",
        ObjectKind::TextSearchConfiguration => "TEXT SEARCH CONFIGURATION",
        ObjectKind::Transform => "TRANSFORM",
        ObjectKind::LargeObject => "LARGE OBJECT",
    }
}
