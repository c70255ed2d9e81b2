//! Statements that change the catalog.

use super::*;

#[derive(Clone, Debug)]
pub enum Ddl {
    CreateTable(CreateTable),
    CreateTableAs(CreateTableAs),
    CreateTableAsExecute(CreateTableAs<PreparedQuery>),
    CreateIndex(CreateIndex),
    CreateView(CreateView),
    CreateSequence(CreateSequence),
    CreateSchema(CreateSchema),
    CreateDatabase(CreateDatabase),
    CreateRole(CreateRole),
    CreateExtension { name: Name, if_not_exists: bool, schema: Option<Name>, version: Option<String>, cascade: bool },
    CreateShellType(ObjectName),
    CreateEnum { name: ObjectName, labels: Vec<String> },
    CreateComposite { name: ObjectName, attributes: Vec<ColumnDefinition> },
    CreateRange { name: ObjectName, definitions: Vec<Definition> },
    CreateDomain(CreateDomain),
    CreateRoutine(CreateRoutine),
    CreateAggregate(CreateAggregate),
    CreateOperator { name: ObjectName, definitions: Vec<Definition> },
    CreateCast(CreateCast),
    CreateCollation(CreateCollation),
    CreateStatistics(CreateStatistics),
    CreateTrigger(CreateTrigger),
    CreateEventTrigger(CreateEventTrigger),
    CreateTextSearch { object: ObjectReference, definitions: Vec<Definition> },
    CreatePublication(CreatePublication),
    CreateSubscription(CreateSubscription),
    AlterTable(AlterTable),
    AlterStatistics { name: ObjectName, if_exists: bool, target: i64 },
    AlterSequence { name: ObjectName, if_exists: bool, options: Vec<SequenceOption> },
    AlterDatabase { name: Name, change: DatabaseChange },
    AlterRole(AlterRole),
    AlterEnum(AlterEnum),
    AlterComposite { name: ObjectName, changes: Vec<AttributeChange> },
    AlterDomain { name: ObjectName, change: DomainChange },
    AlterRoutine { object: ObjectReference, options: Vec<RoutineOption> },
    AlterPublication { name: Name, change: PublicationChange },
    AlterSubscription(AlterSubscription),
    AlterEventTrigger { object: ObjectReference, state: TriggerFiring },
    AlterTextSearch { object: ObjectReference, change: Box<TextSearchChange> },
    AlterExtension { name: Name, adds: bool, member: ObjectReference },
    UpdateExtension { name: Name, version: Option<String> },
    RefreshCollationVersion(ObjectName),
    Rename(Rename),
    SetSchema { object: ObjectReference, if_exists: bool, schema: Name },
    OwnerTo { object: ObjectReference, if_exists: bool, owner: RoleName },
    Drop(DropObjects),
    DropRoutines(DropRoutines),
    Truncate(Truncate),
    Reindex(Reindex),
    Comment { object: ObjectReference, text: Option<String> },
    Access(Access),
    RefreshMaterializedView { name: ObjectName, concurrently: bool, with_data: bool },
}

#[derive(Clone, Debug)]
pub struct CreateView {
    pub name: ObjectName,
    pub or_replace: bool,
    pub persistence: Persistence,
    pub recursive: bool,
    pub columns: Vec<Name>,
    pub options: Vec<Setting>,
    pub query: SourceQuery,
    pub check_option: Option<CheckOption>,
}

/// `WITH [LOCAL | CASCADED] CHECK OPTION`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckOption {
    Local,
    Cascaded,
}

#[derive(Clone, Debug)]
pub struct CreateSequence {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub persistence: Persistence,
    pub options: Vec<SequenceOption>,
}

#[derive(Clone, Debug)]
pub struct CreateSchema {
    pub name: Option<Name>,
    pub if_not_exists: bool,
    pub owner: Option<RoleName>,
    pub elements: Vec<super::Statement>,
}

#[derive(Clone, Debug)]
pub struct CreateDatabase {
    pub name: Name,
    /// `TEMPLATE`, `ENCODING`, `LC_COLLATE`, `OWNER`, … lower case.
    pub options: Vec<(String, SettingValueOrDefault)>,
    /// `AS OF SYSTEM TIME …`: when the template is read.
    pub system_time: Option<SourceExpr>,
}

/// `None` is DEFAULT.
pub type SettingValueOrDefault = Option<super::SettingValue>;

#[derive(Clone, Debug)]
pub enum DatabaseChange {
    Options(Vec<(String, SettingValueOrDefault)>),
    Set(super::SetVariable),
    ResetFromParent,
}

#[derive(Clone, Debug)]
pub struct Truncate {
    pub tables: Vec<ObjectName>,
    /// For each table, whether ONLY precedes it.
    pub only: Vec<bool>,
    pub restart_identity: bool,
    pub behavior: DropBehavior,
}
