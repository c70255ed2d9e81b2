//! The editor's state within an online rewrite, and the changes that other statements must not make while one runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{
    Catalog, ColumnId, Descriptor, DescriptorId, DescriptorKind, ObjectId, RelationKind, StoredExpr, Table,
    TableDescriptor, TypeDefinition,
};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::changes::Changes;
use super::rewrite_uses;

const RUN_AGAIN: &str = "Run the statement again.";

/// ALTER TABLE reads and writes no rows in either state.
pub enum OnlineRewrite {
    /// The statement runs only to list the tables whose rows it would process. `job` is its job, if that has begun.
    Planning { job: Option<u64>, planned: Vec<PlannedRewrite> },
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
            OnlineRewrite::Planning { job, .. } => *job,
            OnlineRewrite::Ending { job, .. } => Some(*job),
        }
    }
}

/// True for a dependent that ALTER TABLE CONCURRENTLY binds again when a column changes its type.
pub fn is_bound_again(catalog: &Catalog, dependent: ObjectId) -> bool {
    let relation = catalog.table(dependent.descriptor().1).filter(|relation| !relation.is_temporary());
    relation.is_some_and(|relation| match dependent {
        ObjectId::Relation(_) => matches!(relation.kind, RelationKind::View { .. }),
        other => matches!(other, ObjectId::Policy { .. }),
    })
}

/// Fails with 55006 if a change that is not flushed yet would invalidate the work of an online rewrite. These are the conflicts
/// that must be found before a statement processes rows. The others are found when the rewrite is planned again.
pub fn check_running(changes: Changes<'_>) -> SqlResult<()> {
    let Changes { before, after, own_job, .. } = changes;
    if changes.unwritten.is_empty() || before.rewritten_tables(changes.database()).next().is_none() {
        return Ok(());
    }
    let (mut baseline, mut affected) = (Catalog::clone(before), Vec::new());
    for id in changes.edited {
        let Some((_, old)) = before.get(id.0, id.1) else { continue };
        match changes.descriptor(*id) {
            // New labels must not count as a new definition below.
            Some(new @ Descriptor::Type(_)) if is_equivalent(&old, &new) => baseline.put_own(new),
            Some(new) if is_equivalent(&old, &new) => {}
            _ if changes.unwritten.contains(id) => affected.extend(invalidated_by(before, after, *id)),
            _ => {}
        }
    }
    affected.extend(rewrite_uses::redefined_by(&baseline, after, changes.database()));
    // Only DROP DATABASE changes the tables of another database.
    for table in affected.into_iter().filter(|table| table.database == changes.database()) {
        if let Some(rewrite) = table.rewrite.as_ref().filter(|rewrite| Some(rewrite.job) != own_job) {
            return Err(in_use(table, rewrite.job));
        }
    }
    Ok(())
}

/// The tables whose rewrites would fail because a descriptor has been changed or dropped.
fn invalidated_by<'c>(before: &'c Catalog, after: &Catalog, (kind, oid): DescriptorId) -> Vec<&'c Table> {
    let mut tables: Vec<&Table> = Vec::new();
    if let Some((old, new)) = before.table(oid).zip(after.table(oid)).filter(|_| kind == DescriptorKind::Relation) {
        let has_new_index = new.indexes.iter().any(|index| old.index(index.id).is_none());
        tables.extend((has_new_index || (old.storage(), old.owner) != (new.storage(), new.owner)).then_some(old));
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
    tables
}

/// True if two versions of an object mean the same to the statement of a rewrite. They differ only in privileges, in a table's own
/// rewrite, or in new labels of an enum.
pub fn is_equivalent(old: &Descriptor, new: &Descriptor) -> bool {
    let mut new = new.clone();
    match (old, &mut new) {
        (Descriptor::Relation(old), Descriptor::Relation(new)) => {
            let new = Arc::make_mut(new);
            (new.acl, new.row_type_acl) = (old.acl.clone(), old.row_type_acl.clone());
            (new.column_acls, new.min_version) = (old.column_acls.clone(), old.min_version);
            new.rewrite.clone_from(&old.rewrite);
        }
        (Descriptor::Routine(old), Descriptor::Routine(new)) => Arc::make_mut(new).acl.clone_from(&old.acl),
        (Descriptor::Type(old), Descriptor::Type(new)) => {
            let new = Arc::make_mut(new);
            new.acl.clone_from(&old.acl);
            if let (TypeDefinition::Enum(known), TypeDefinition::Enum(labels)) = (&old.kind, &mut new.kind)
                && known.iter().all(|old| labels.iter().any(|new| (old.oid, &old.name) == (new.oid, &new.name)))
            {
                labels.clone_from(known);
            }
        }
        _ => {}
    }
    *old == new
}

pub fn in_use(table: &TableDescriptor, job: u64) -> SqlError {
    let message = format!("cannot make this change while table \"{}\" is being rewritten", table.name);
    SqlError::new(sqlstate::OBJECT_IN_USE, message)
        .with_hint(format!("Wait for job {job}, or end it with CANCEL JOB {job}."))
}

/// The statement has another effect at the end of its job than it had at the start.
pub fn outdated(table: &TableDescriptor) -> SqlError {
    let message = format!("the schema changed while table \"{}\" was being rewritten", table.name);
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(RUN_AGAIN)
}

/// True for an error that says that the plan of a rewrite no longer fits.
pub fn is_rewrite_outdated(error: &SqlError) -> bool {
    error.state() == sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE && error.0.hint.as_deref() == Some(RUN_AGAIN)
}
