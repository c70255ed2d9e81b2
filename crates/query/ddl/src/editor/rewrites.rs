//! The editor's state within an online rewrite, and the changes that other statements must not make while one runs.

use std::collections::BTreeMap;

use catalog::{
    Catalog, ColumnId, Dependency, DependencyKind, DescriptorId, DescriptorKind, ObjectId, StoredExpr, Table,
    TableDescriptor,
};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::changes::Changes;
use super::rewrite_uses;

/// ALTER TABLE reads and writes no rows in either state.
pub enum OnlineRewrite {
    /// The statement runs only to list the tables whose rows it would process.
    Planning(Vec<PlannedRewrite>),
    /// The job is ending. The statement takes over the storage of `targets`, which have the OIDs of their tables.
    Ending { job: u64, targets: BTreeMap<Oid, Table> },
}

/// See [`catalog::TableRewrite`].
pub struct PlannedRewrite {
    pub target: Table,
    pub values: Vec<(ColumnId, StoredExpr)>,
}

impl OnlineRewrite {
    pub fn job(&self) -> Option<u64> {
        match self {
            OnlineRewrite::Planning(_) => None,
            OnlineRewrite::Ending { job, .. } => Some(*job),
        }
    }
}

/// Fails with 55006 if a change that is not flushed yet would invalidate the work of an online rewrite.
pub fn check_running(changes: Changes<'_>) -> SqlResult<()> {
    if changes.unwritten.is_empty() {
        return Ok(());
    }
    let (before, own) = (changes.before, changes.own_job);
    for id in changes.unwritten {
        let mut affected = invalidated_by(before, changes.after, *id).into_iter();
        // Only DROP DATABASE changes the tables of another database.
        if let Some((table, job)) = affected.find(|(it, job)| it.database == changes.database() && Some(*job) != own) {
            return Err(in_use(table, job));
        }
    }
    let mut affected = rewrite_uses::redefined_by(before, changes.after, changes.database()).into_iter();
    affected.find(|(_, job)| Some(*job) != own).map_or(Ok(()), |(table, job)| Err(in_use(table, job)))
}

/// The tables, each with its job, whose rewrites would fail because a descriptor has been created, changed or dropped.
fn invalidated_by<'c>(before: &'c Catalog, after: &Catalog, (kind, oid): DescriptorId) -> Vec<(&'c Table, u64)> {
    let mut tables: Vec<&Table> = Vec::new();
    if let Some(old) = before.table(oid).filter(|_| kind == DescriptorKind::Relation)
        && after.table(oid).is_none_or(|new| !keeps_definition(old, new))
    {
        tables.extend(before.with_descendants(old));
    }
    let object = before.object(oid).filter(|object| object.descriptor() == (kind, oid));
    for edge in object.map(|object| before.dependents(object)).unwrap_or_default() {
        if let ObjectId::Relation(dependent) = edge.dependent
            && let Some(table) = before.table(dependent)
            && table.rewrite.as_ref().is_some_and(|rewrite| rewrite.uses.contains(&edge.referenced))
        {
            tables.push(table);
        }
    }
    for edge in after.get(kind, oid).map(|(_, descriptor)| descriptor.dependencies()).unwrap_or_default() {
        tables.extend(obstructed_by(before, &edge));
    }
    tables.into_iter().filter_map(|table| Some((table, table.rewrite.as_ref()?.job))).collect()
}

/// A table whose rewrite converts or drops the column on which a view, a policy or the like has come to depend. The job would
/// otherwise fail after it has copied all rows.
fn obstructed_by<'c>(before: &'c Catalog, edge: &Dependency) -> Option<&'c Table> {
    let ObjectId::Column { table, column } = edge.referenced else { return None };
    // A foreign key follows a change of type.
    if edge.kind != DependencyKind::Normal || matches!(edge.dependent, ObjectId::Constraint { .. }) {
        return None;
    }
    let root = before.table(table)?;
    let name = &root.column(column)?.name;
    let member = before.with_descendants(root).into_iter().find(|member| replaces_column(member, name))?;
    before.dependents(edge.referenced).iter().all(|known| known.dependent != edge.dependent).then_some(member)
}

fn replaces_column(table: &TableDescriptor, name: &str) -> bool {
    let Some(rewrite) = &table.rewrite else { return false };
    let Some((old, new)) = table.column_named(name).zip(rewrite.target.column_named(name)) else { return true };
    (old.id, old.declared_type(), old.collation) != (new.id, new.declared_type(), new.collation)
        || rewrite.values.iter().any(|(id, _)| *id == old.id)
}

/// True if only parts have changed on which no copy of a row depends. A field that is not named here is guarded.
fn keeps_definition(old: &TableDescriptor, new: &TableDescriptor) -> bool {
    let harmless = old.clone();
    *old == TableDescriptor {
        min_version: harmless.min_version,
        options: harmless.options,
        triggers: harmless.triggers,
        foreign_keys: harmless.foreign_keys,
        foreign_keys_disabled: harmless.foreign_keys_disabled,
        referenced_by: harmless.referenced_by,
        replica_identity: harmless.replica_identity,
        replica_index: harmless.replica_index,
        acl: harmless.acl,
        column_acls: harmless.column_acls,
        row_type_acl: harmless.row_type_acl,
        row_security: harmless.row_security,
        force_row_security: harmless.force_row_security,
        policies: harmless.policies,
        ..new.clone()
    }
}

pub fn in_use(table: &TableDescriptor, job: u64) -> SqlError {
    let message = format!("cannot make this change while table \"{}\" is being rewritten", table.name);
    SqlError::new(sqlstate::OBJECT_IN_USE, message)
        .with_hint(format!("Wait for job {job}, or end it with CANCEL JOB {job}."))
}

/// The statement has another effect at the end of its job than it had at the start.
pub fn outdated(table: &TableDescriptor) -> SqlError {
    let message = format!("the schema changed while table \"{}\" was being rewritten", table.name);
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint("Run the statement again.")
}
