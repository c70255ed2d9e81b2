//! LOCK TABLE.

use std::collections::BTreeSet;

use catalog::{Catalog, Privileges, RelationKind, Securable, Table, TableDescriptor};
use planner::bind;
use session_functions::read_only_error;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ObjectName, Statement, TableLockMode};
use txn::LockMode;

use crate::statement::{Execution, StatementContext, locks, snapshot, transaction};

/// Locks the tables one after the other, in the order written, as PostgreSQL does.
pub async fn run(
    cx: &StatementContext,
    names: &[(ObjectName, bool)],
    mode: TableLockMode,
    nowait: bool,
) -> SqlResult<Execution> {
    transaction::require_block(cx, "LOCK TABLE")?;
    let mode = lock_mode(mode);
    // READ ONLY allows every mode, as in PostgreSQL. A historical read has no writers to block.
    if !locks::is_weak(mode) && cx.session().block_is(|block| block.modes.system_time.is_some()) {
        return Err(read_only_error("LOCK TABLE"));
    }
    let has_only_locked = !cx.is_nested() && !cx.session().block_is(|block| block.has_fixed_modes());
    let mut snapshot = snapshot::begin_statement(cx).await?;
    cx.session().block(|block| block.has_only_locked = has_only_locked);
    for (name, only) in names {
        // Under a later catalog the name may denote other tables, which are then locked too.
        let mut locked = BTreeSet::new();
        loop {
            let mut tables = tables_named(cx, name, *only, mode, &snapshot.catalog)?;
            tables.retain(|table| !locked.contains(&table.oid));
            if tables.is_empty() || snapshot.open.txn.is_historic() {
                break;
            }
            for table in tables {
                cx.state().cancel.check()?;
                locked.insert(table.oid);
                let has_waited = locks::lock_table(cx, &snapshot.open, &table, mode, nowait).await?;
                // Even without a wait, a writer may have committed between the snapshot and the lock.
                if has_waited || !cx.is_nested() && !cx.session().block_is(|block| block.has_queried) {
                    locks::after_wait(cx, &mut snapshot).await?;
                }
                if has_waited {
                    break;
                }
            }
        }
    }
    Ok(Execution::done("LOCK TABLE"))
}

/// The named table with its descendants, or the tables that a view or a partitioned table reads.
fn tables_named(
    cx: &StatementContext,
    name: &ObjectName,
    only: bool,
    mode: LockMode,
    catalog: &Catalog,
) -> SqlResult<Vec<Table>> {
    let relation = cx.find_table(catalog, name)?;
    if relation.is_table() || matches!(relation.kind, RelationKind::View { .. }) {
        cx.principal(catalog).require(&Securable::Relation(relation.oid), privileges_for(cx, mode))?;
    }
    match &relation.kind {
        RelationKind::Table { .. } if only => Ok(vec![relation]),
        RelationKind::Table { .. } => Ok(catalog.with_descendants(&relation).into_iter().cloned().collect()),
        RelationKind::View { .. } | RelationKind::Partitioned(_) => {
            let statement = Statement::Query(Box::new(copy::select(name, &[], false)));
            // No policy applies without a role. The tables that a policy reads need neither a lock nor a privilege.
            let mut path = cx.search_path(catalog);
            path.role = None;
            let cancellation = || cx.state().cancel.check();
            let environment = bind::Environment::new(catalog, &path, "").with_cancellation(&cancellation);
            // Nor do the tables that a function reads.
            let bound = bind::bind(&statement, environment.without_inlining())?;
            // The tables of a view are locked on behalf of the role that reads them.
            let mut permitted = BTreeSet::new();
            for read in &bound.privileges {
                let Securable::Relation(oid) = read.object else { continue };
                if catalog.table(oid).is_some_and(|relation| is_never_locked(relation)) {
                    continue;
                }
                let role = read.role.unwrap_or_else(|| cx.state().role().oid);
                catalog.principal(path.database, role).require(&read.object, privileges_for(cx, mode))?;
                let family = catalog.table(oid).into_iter().flat_map(|table| catalog.with_descendants(table));
                permitted.extend(family.map(|table| table.oid));
            }
            // The binder also lists tables that need no privilege, such as those of a CTE that nothing reads.
            // They are locked only if the role could lock them by name.
            let principal = cx.principal(catalog);
            for (table, _) in bound.tables.own() {
                if principal.has(&Securable::Relation(table.oid), privileges_for(cx, mode)) {
                    permitted.extend(catalog.with_descendants(table).into_iter().map(|table| table.oid));
                }
            }
            let tables = bound.tables.own().iter().flat_map(|(table, _)| catalog.partition_tree(table));
            let tables: Vec<Table> =
                tables.filter(|table| table.is_table() && permitted.contains(&table.oid)).cloned().collect();
            // A view has no lock of its own, so the statement would block no session.
            if tables.is_empty() && !locks::is_weak(mode) {
                return Err(SqlError::not_supported("this lock mode on a view that reads no table"));
            }
            Ok(tables)
        }
        RelationKind::Virtual => Ok(Vec::new()),
        _ => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table or view", relation.name))),
    }
}

fn is_never_locked(relation: &TableDescriptor) -> bool {
    matches!(relation.kind, RelationKind::Sequence(_) | RelationKind::MaterializedView { .. })
}

/// Any one of these privileges permits the mode.
fn privileges_for(cx: &StatementContext, mode: LockMode) -> Privileges {
    let is_version_18 = cx.state().active().server_version >= catalog::ServerVersion::V18;
    let any_mode = Privileges::UPDATE | Privileges::DELETE | Privileges::TRUNCATE | Privileges::MAINTAIN;
    match mode {
        LockMode::AccessShare if is_version_18 => any_mode | Privileges::INSERT | Privileges::SELECT,
        LockMode::RowShare if is_version_18 => any_mode | Privileges::INSERT,
        LockMode::AccessShare => Privileges::SELECT | Privileges::MAINTAIN,
        LockMode::RowExclusive => any_mode | Privileges::INSERT,
        _ => any_mode,
    }
}

fn lock_mode(mode: TableLockMode) -> LockMode {
    match mode {
        TableLockMode::AccessShare => LockMode::AccessShare,
        TableLockMode::RowShare => LockMode::RowShare,
        TableLockMode::RowExclusive => LockMode::RowExclusive,
        TableLockMode::ShareUpdateExclusive => LockMode::ShareUpdateExclusive,
        TableLockMode::Share => LockMode::TableShare,
        TableLockMode::ShareRowExclusive => LockMode::ShareRowExclusive,
        TableLockMode::Exclusive => LockMode::Exclusive,
        TableLockMode::AccessExclusive => LockMode::AccessExclusive,
    }
}
