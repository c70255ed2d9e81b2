//! The table locks that a DDL statement takes before it runs.
//!
//! They wait for open writers and block new ones. Unlike in PostgreSQL they do not block readers, which read the schema
//! and the rows at their own snapshot. A table that the statement changes without naming it is locked afterwards
//! ([`DdlOutcome::locks`](crate::DdlOutcome::locks)).

use std::collections::BTreeSet;

use catalog::{Catalog, RelationKind, SearchPath, Table};
use syntax::ast::{
    AlterTableAction, ColumnChange, ColumnConstraintKind, ColumnDefinition, ColumnHint, CreateTable, Ddl, DomainChange,
    DropBehavior, ObjectKind, ObjectName, Persistence, ReindexKind, TableConstraint, TableConstraintKind, TableElement,
};
use txn::LockMode;
use types::Oid;

use crate::relation::foreign_keys;
use crate::table::alter::{is_inherited, reaches_descendants, tenants};
use crate::user_type::domain;

/// Readers have their own snapshots, so EXCLUSIVE is the strongest mode that DDL needs.
const ACCESS_EXCLUSIVE: LockMode = LockMode::Exclusive;

/// How a statement waits for its table locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locking {
    /// It waits for one lock after the other, as PostgreSQL does.
    InOrder,
    /// It waits for one lock at a time, without holding the others, because writers reach these tables in no particular order.
    Together,
    /// Like `Together`, and new writers proceed while it waits for open ones.
    Concurrently,
    /// Like `Concurrently`, but it first tries for a moment without readers too. A transaction that reads the table before the
    /// change, and writes after it, would fail.
    BetweenTransactions,
}

impl Locking {
    pub fn of(statement: &Ddl) -> Locking {
        match statement {
            Ddl::CreateIndex(create) if create.concurrently => Locking::Concurrently,
            Ddl::AlterTable(alter) if alter.concurrently => Locking::BetweenTransactions,
            Ddl::AlterTable(alter)
                if matches!(alter.actions[..], [AlterTableAction::DetachPartition { concurrently: true, .. }]) =>
            {
                Locking::Concurrently
            }
            Ddl::AlterTable(alter) if alter.actions.iter().any(tenants::is_tenant_action) => Locking::Together,
            Ddl::AlterDomain { .. } => Locking::Together,
            Ddl::Drop(drop) if drop.kind == ObjectKind::Schema => Locking::Together,
            Ddl::Reindex(reindex) if matches!(reindex.kind, ReindexKind::Schema | ReindexKind::Database) => {
                Locking::Together
            }
            _ if changes_partitions(statement) => Locking::Together,
            _ => Locking::InOrder,
        }
    }
}

/// The tables to lock, in order. A caller that had to wait for one must reload the catalog and call this again.
pub fn locks_needed(statement: &Ddl, catalog: &Catalog, path: &SearchPath) -> Vec<(Table, LockMode)> {
    if does_nothing(statement, catalog, path) {
        return Vec::new();
    }
    let find = |name: &ObjectName| table_behind(catalog, path, name);
    let mut named: Vec<(Table, LockMode)> = Vec::new();
    tables_of(statement, &find, &mut |name, mode| named.extend(find(name).map(|table| (table, mode))));
    // A statement may name a table any number of times.
    let mut known = BTreeSet::new();
    named.retain(|(table, mode)| known.insert((table.oid, *mode)));
    let reached = reached_by_cascade(statement, catalog, path).into_iter().map(|table| (table, ACCESS_EXCLUSIVE));
    let constrained =
        constrained_by_domain(statement, catalog, path).into_iter().map(|table| (table, LockMode::TableShare));
    let mut locks =
        Vec::from_iter(parents_of_dropped(statement, &named, catalog).map(|table| (table, ACCESS_EXCLUSIVE)));
    let linked =
        named.first().filter(|_| changes_partitions(statement)).map(|(table, _)| linked_tables(catalog, table));
    for (table, mode) in named.into_iter().chain(reached).chain(constrained).filter(|(table, _)| !table.is_temporary())
    {
        // A change of the list of partitions affects the default partition, but not the others.
        let (root, mode) = match table.partition_scheme().filter(|_| locks.is_empty() && changes_partitions(statement))
        {
            Some(scheme) => {
                locks.push((table.clone(), mode));
                (scheme.default_partition().and_then(|oid| catalog.table(oid)), ACCESS_EXCLUSIVE)
            }
            None if locks.is_empty() && spares_descendants(statement, &table) => {
                locks.push((table, mode));
                continue;
            }
            None => (Some(&table), mode),
        };
        let recurses = reaches_children(statement, catalog, path, table.oid);
        let members = root
            .into_iter()
            .flat_map(|root| if recurses { catalog.with_descendants(root) } else { catalog.partition_tree(root) });
        let members = members.filter(|member| !member.is_temporary());
        locks.extend(members.map(|member| (member.clone(), mode)));
    }
    locks.extend(linked.into_iter().flatten().map(|table| (table, LockMode::ShareRowExclusive)));
    let sequences = altered_identities(statement, catalog, path);
    locks.extend(sequences.into_iter().map(|sequence| (sequence, LockMode::ShareRowExclusive)));
    locks
}

/// True if the statement is going to be skipped or to fail, because of an object that exists or does not.
fn does_nothing(statement: &Ddl, catalog: &Catalog, path: &SearchPath) -> bool {
    match statement {
        Ddl::CreateTable(create) => is_name_taken(create, catalog, path),
        Ddl::AlterTable(alter) => table_behind(catalog, path, &alter.name).is_none(),
        Ddl::Drop(drop) if drop.kind == ObjectKind::Trigger => {
            let table = drop.names.first().and_then(|name| table_behind(catalog, path, name));
            table.zip(drop.member.as_ref()).is_none_or(|(table, name)| table.trigger_named(name.as_str()).is_none())
        }
        _ => false,
    }
}

fn is_name_taken(create: &CreateTable, catalog: &Catalog, path: &SearchPath) -> bool {
    let schema = match create.name.schema.as_ref().map(|schema| schema.as_str()) {
        Some("pg_temp") => catalog.temporary_schema(),
        Some(name) => catalog.schema(path.database, name).map(|schema| schema.oid),
        None if create.persistence == Persistence::Temporary || path.creates_temporary => catalog.temporary_schema(),
        None => path.creation(),
    };
    schema.is_some_and(|schema| catalog.name_in(schema, create.name.name.as_str()).is_some())
}

/// True if the statement leaves the partitions and children of the first table that it names as they are.
fn spares_descendants(statement: &Ddl, table: &Table) -> bool {
    match statement {
        Ddl::CreateIndex(create) => create.only,
        Ddl::CreateTrigger(create) => !create.for_each_row,
        Ddl::Rename(rename) => rename.object.member.is_none(),
        Ddl::SetSchema { .. } | Ddl::OwnerTo { .. } => true,
        Ddl::AlterTable(alter) => alter.actions.iter().all(|action| match action {
            AlterTableAction::AlterColumn {
                change: ColumnChange::SetDefault(_) | ColumnChange::DropDefault, ..
            } => alter.only,
            _ => !reaches_descendants(table, action) || alter.only && !is_inherited(action),
        }),
        _ => false,
    }
}

/// The partitioned tables that lose a partition. They are locked first, because writers reach a partition through them.
fn parents_of_dropped(statement: &Ddl, named: &[(Table, LockMode)], catalog: &Catalog) -> impl Iterator<Item = Table> {
    let drops_tables = matches!(statement, Ddl::Drop(drop) if drop.kind == ObjectKind::Table);
    let dropped = named.iter().filter(move |(table, _)| drops_tables && !table.is_temporary());
    dropped.filter_map(move |(table, _)| catalog.table(table.partition_of?).cloned())
}

/// The identity sequences whose options the statement changes. The change reads the position of a sequence, so `nextval`
/// must be locked out before it runs.
fn altered_identities(statement: &Ddl, catalog: &Catalog, path: &SearchPath) -> Vec<Table> {
    let Ddl::AlterTable(alter) = statement else { return Vec::new() };
    let Some(table) = table_behind(catalog, path, &alter.name).filter(|table| !table.is_temporary()) else {
        return Vec::new();
    };
    let mut sequences = BTreeSet::new();
    for action in &alter.actions {
        let name = match action {
            AlterTableAction::AlterColumn { name, change: ColumnChange::SetType { .. } } => name,
            AlterTableAction::AlterColumn { name, change: ColumnChange::SetIdentity { options, .. } }
                if !options.is_empty() =>
            {
                name
            }
            _ => continue,
        };
        let recurses = !alter.only && is_inherited(action);
        let members = if recurses { catalog.with_descendants(&table) } else { vec![&table] };
        let members = members.into_iter().filter(|member| !member.is_temporary());
        let columns = members.filter_map(|member| member.column_named(name.as_str()));
        sequences.extend(columns.filter_map(|column| column.identity_sequence()));
    }
    sequences.into_iter().filter_map(|oid| catalog.table(oid).cloned()).collect()
}

/// Whether the statement is going to lock the descriptors of the tables whose writers [`locks_needed`] blocks.
pub fn redefines_tables(statement: &Ddl, catalog: &Catalog, path: &SearchPath) -> bool {
    match statement {
        Ddl::AlterDomain { .. } | Ddl::RefreshMaterializedView { concurrently: true, .. } => false,
        Ddl::CreateIndex(create) if create.if_not_exists => {
            let schema = create.table.schema.as_ref().map(|schema| schema.as_str());
            create.name.as_ref().is_none_or(|name| catalog.index_by_name(path, schema, name.as_str()).is_none())
        }
        _ => true,
    }
}

/// Whether the statement also changes the tables that inherit from `table`.
fn reaches_children(statement: &Ddl, catalog: &Catalog, path: &SearchPath, table: Oid) -> bool {
    let recurses =
        |name: &ObjectName, only: bool| !only && table_behind(catalog, path, name).is_some_and(|it| it.oid == table);
    catalog.table(table).is_some_and(|it| it.had_children)
        && match statement {
            Ddl::AlterTable(alter) => recurses(&alter.name, alter.only) && alter.actions.iter().any(is_inherited),
            Ddl::Truncate(truncate) => {
                truncate.tables.iter().zip(&truncate.only).any(|(name, only)| recurses(name, *only))
            }
            Ddl::Rename(rename) => rename.object.member.is_some(),
            _ => false,
        }
}

/// The other ends of the foreign keys from and to a partitioned table. A partition that comes or goes is validated
/// against their rows.
fn linked_tables(catalog: &Catalog, table: &Table) -> Vec<Table> {
    let ends = table.foreign_keys.iter().map(|key| key.target).chain(table.referenced_by.iter().copied());
    let ends: BTreeSet<Oid> = ends.collect();
    let members = ends.into_iter().filter_map(|oid| catalog.table(oid)).flat_map(|end| catalog.partition_tree(end));
    members.filter(|member| !member.is_temporary()).cloned().collect()
}

/// The tables whose writers must know of a domain's new constraint, or whose rows are checked against it.
fn constrained_by_domain(statement: &Ddl, catalog: &Catalog, path: &SearchPath) -> Vec<Table> {
    match statement {
        Ddl::AlterDomain {
            name,
            change: DomainChange::SetNotNull | DomainChange::AddConstraint(_) | DomainChange::ValidateConstraint(_),
        } => domain::tables_with_values(catalog, path, name),
        _ => Vec::new(),
    }
}

fn changes_partitions(statement: &Ddl) -> bool {
    use AlterTableAction::{AttachPartition, DetachPartition};
    match statement {
        Ddl::CreateTable(create) => create.partition_of.is_some(),
        Ddl::AlterTable(alter) => matches!(alter.actions[..], [AttachPartition { .. } | DetachPartition { .. }]),
        _ => false,
    }
}

/// Tables that the statement affects without naming them.
fn reached_by_cascade(statement: &Ddl, catalog: &Catalog, path: &SearchPath) -> Vec<Table> {
    match statement {
        Ddl::Truncate(truncate) if truncate.behavior == DropBehavior::Cascade => {
            let mut tables: Vec<Table> =
                truncate.tables.iter().filter_map(|name| table_behind(catalog, path, name)).collect();
            let named = tables.len();
            let mut known: BTreeSet<Oid> = tables.iter().map(|table| table.oid).collect();
            let mut next = 0;
            while let Some(parent) = tables.get(next).cloned() {
                let children = parent.referenced_by.iter().filter(|child| known.insert(**child));
                tables.extend(children.filter_map(|child| catalog.table(*child)).cloned());
                next += 1;
            }
            tables.split_off(named)
        }
        Ddl::Drop(drop) if drop.kind == ObjectKind::Schema && drop.behavior == DropBehavior::Cascade => {
            let schema = |name: &ObjectName| catalog.schema(path.database, name.name.as_str());
            let relations = drop.names.iter().filter_map(schema).flat_map(|schema| catalog.relations_in(schema.oid));
            relations.filter(|table| table.is_table()).cloned().collect()
        }
        Ddl::AlterTable(alter) if alter.actions.iter().any(tenants::is_tenant_action) => {
            let table = table_behind(catalog, path, &alter.name);
            table.map_or_else(Vec::new, |table| tenants::changed_tables(catalog, &table, &alter.actions[0]))
        }
        Ddl::AlterTable(alter) if !alter.concurrently => {
            let Some(table) = table_behind(catalog, path, &alter.name) else { return Vec::new() };
            let retyped = alter.actions.iter().filter_map(|action| match action {
                AlterTableAction::AlterColumn { name, change: ColumnChange::SetType { .. } } => {
                    table.column_named(name.as_str())
                }
                _ => None,
            });
            // The foreign keys on such a column are validated again, so their other ends must not change.
            let keys = retyped.flat_map(|column| foreign_keys::on_column(catalog, table.oid, column.id));
            let ends = keys.flat_map(|(child, key)| [child.oid, key.target]).filter(|oid| *oid != table.oid);
            ends.filter_map(|oid| catalog.table(oid).cloned()).collect()
        }
        Ddl::Reindex(reindex) if !reindex.concurrently => {
            let database = path.database;
            let relations = match (reindex.kind, catalog.schema(database, reindex.name.name.as_str())) {
                (ReindexKind::Schema, Some(schema)) => catalog.relations_in(schema.oid),
                (ReindexKind::Database, _) => catalog.relations(database),
                _ => Vec::new(),
            };
            relations.into_iter().filter(|table| table.indexes.len() > 1).cloned().collect()
        }
        _ => Vec::new(),
    }
}

/// The table with this name, or the table of the index with this name. The statement itself reports unknown names.
fn table_behind(catalog: &Catalog, path: &SearchPath, name: &ObjectName) -> Option<Table> {
    let (schema, name) = (name.schema.as_ref().map(|schema| schema.as_str()), name.name.as_str());
    let table = catalog.resolve_relation(path, schema, name);
    let table = table.or_else(|| catalog.index_by_name(path, schema, name).map(|(table, _)| table));
    table
        .filter(|table| table.is_table() || table.stores_rows() || matches!(table.kind, RelationKind::Sequence(_)))
        .cloned()
}

fn tables_of(
    statement: &Ddl,
    find: &dyn Fn(&ObjectName) -> Option<Table>,
    found: &mut dyn FnMut(&ObjectName, LockMode),
) {
    let is_of_table = |kind| {
        matches!(
            kind,
            ObjectKind::Table
                | ObjectKind::Index
                | ObjectKind::Column
                | ObjectKind::Constraint
                | ObjectKind::Trigger
                | ObjectKind::MaterializedView
        )
    };
    match statement {
        Ddl::CreateTable(create) => {
            create.partition_of.iter().for_each(|clause| found(&clause.parent, ACCESS_EXCLUSIVE));
            create.inherits.iter().for_each(|parent| found(parent, LockMode::ShareUpdateExclusive));
            let mut referenced = |name: &ObjectName, mode: LockMode| {
                if !foreign_keys::may_be_self_reference(&create.name, name) {
                    found(name, mode);
                }
            };
            for element in &create.elements {
                match element {
                    TableElement::Column(column) => of_column(column, &mut referenced),
                    TableElement::Constraint(constraint) => of_constraint(constraint, &mut referenced),
                    TableElement::Like { .. } => {}
                }
            }
        }
        Ddl::CreateStatistics(create) => found(&create.table, LockMode::ShareUpdateExclusive),
        Ddl::CreateTrigger(create) => found(&create.table, LockMode::ShareRowExclusive),
        Ddl::RefreshMaterializedView { name, .. } => found(name, ACCESS_EXCLUSIVE),
        Ddl::AlterSequence { name, .. } => found(name, LockMode::ShareRowExclusive),
        Ddl::CreateIndex(create) => found(&create.table, LockMode::TableShare),
        Ddl::AlterTable(alter) if is_of_table(alter.kind) => {
            let modes = alter.actions.iter().map(mode_of);
            found(&alter.name, modes.reduce(LockMode::with).unwrap_or(ACCESS_EXCLUSIVE));
            let drops_columns = alter.actions.iter().any(|it| matches!(it, AlterTableAction::DropColumn { .. }));
            let is_kept =
                |name: &str| !drops_columns && find(&alter.name).is_some_and(|it| it.column_named(name).is_some());
            for action in &alter.actions {
                match action {
                    AlterTableAction::AddColumn { column, .. } if !is_kept(column.name.as_str()) => {
                        of_column(column, found)
                    }
                    AlterTableAction::AddConstraint(constraint) => of_constraint(constraint, found),
                    AlterTableAction::Inherit(parent) => found(parent, LockMode::ShareUpdateExclusive),
                    AlterTableAction::AttachPartition { partition, .. }
                    | AlterTableAction::DetachPartition { partition, .. } => found(partition, ACCESS_EXCLUSIVE),
                    AlterTableAction::AttachIndex(index) => found(index, LockMode::ShareUpdateExclusive),
                    _ => {}
                }
            }
        }
        Ddl::Rename(rename) if rename.object.kind == ObjectKind::Index => {
            found(&rename.object.name, LockMode::ShareUpdateExclusive)
        }
        Ddl::Rename(rename) if is_of_table(rename.object.kind) => found(&rename.object.name, ACCESS_EXCLUSIVE),
        Ddl::SetSchema { object, .. } | Ddl::OwnerTo { object, .. } if is_of_table(object.kind) => {
            found(&object.name, ACCESS_EXCLUSIVE);
        }
        Ddl::Drop(drop) if drop.concurrently => {
            drop.names.iter().for_each(|name| found(name, LockMode::ShareUpdateExclusive));
        }
        Ddl::Drop(drop) if is_of_table(drop.kind) => drop.names.iter().for_each(|name| found(name, ACCESS_EXCLUSIVE)),
        Ddl::Reindex(reindex) if matches!(reindex.kind, ReindexKind::Index | ReindexKind::Table) => {
            // The index gets other keys, and foreign key checks hold locks on the present ones.
            found(&reindex.name, if reindex.concurrently { LockMode::ShareUpdateExclusive } else { ACCESS_EXCLUSIVE });
        }
        Ddl::Truncate(truncate) => truncate.tables.iter().for_each(|name| found(name, ACCESS_EXCLUSIVE)),
        _ => {}
    }
}

/// The lock that a subcommand of ALTER TABLE needs on the table itself.
fn mode_of(action: &AlterTableAction) -> LockMode {
    match action {
        AlterTableAction::ValidateConstraint { .. }
        | AlterTableAction::AttachPartition { .. }
        | AlterTableAction::AttachIndex(_)
        | AlterTableAction::ClusterOn(_)
        | AlterTableAction::SetWithoutCluster
        | AlterTableAction::AlterColumn {
            change: ColumnChange::Hint(ColumnHint::Statistics(_) | ColumnHint::Options(_) | ColumnHint::ResetOptions(_)),
            ..
        }
        | AlterTableAction::SetOptions(_)
        | AlterTableAction::ResetOptions(_) => LockMode::ShareUpdateExclusive,
        AlterTableAction::SetTriggerState { .. }
        | AlterTableAction::AddConstraint(TableConstraint { kind: TableConstraintKind::ForeignKey { .. }, .. }) => {
            LockMode::ShareRowExclusive
        }
        _ => ACCESS_EXCLUSIVE,
    }
}

fn of_column(column: &ColumnDefinition, found: &mut dyn FnMut(&ObjectName, LockMode)) {
    for constraint in &column.constraints {
        if let ColumnConstraintKind::References(references) = &constraint.kind {
            found(&references.table, LockMode::ShareRowExclusive);
        }
    }
}

fn of_constraint(constraint: &TableConstraint, found: &mut dyn FnMut(&ObjectName, LockMode)) {
    if let TableConstraintKind::ForeignKey { references, .. } = &constraint.kind {
        found(&references.table, LockMode::ShareRowExclusive);
    }
}
