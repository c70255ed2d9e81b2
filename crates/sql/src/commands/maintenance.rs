//! VACUUM, ANALYZE, CHECK TABLE, LISTEN, NOTIFY and other small commands.

use catalog::{RelationKind, SqlError, SqlResult, Table, TableUse};
use executor::verify;
use syntax::ast::{MaintenanceTarget, Name, ObjectName, Utility};

use super::cluster;
use crate::statement::{StatementContext, snapshot, transaction};

pub async fn run(cx: &StatementContext, utility: &Utility) -> SqlResult<&'static str> {
    match utility {
        // Garbage collection needs no command.
        Utility::Vacuum { analyze, targets, .. } => {
            if !analyze && targets.iter().any(|target| !target.columns.is_empty()) {
                let message = "ANALYZE option must be specified when a column list is provided";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            transaction::forbid_block(cx, "VACUUM")?;
            find_targets(cx, targets).await?;
            Ok("VACUUM")
        }
        Utility::Analyze { targets, .. } => {
            find_targets(cx, targets).await?;
            Ok("ANALYZE")
        }
        Utility::Cluster { table, .. } => {
            find_tables(cx, table.iter().cloned().collect()).await?;
            Ok("CLUSTER")
        }
        Utility::CheckTable(names) => {
            check_tables(cx, names).await?;
            Ok("CHECK TABLE")
        }
        // What is acknowledged is on the disks of a quorum already.
        Utility::Checkpoint => Ok("CHECKPOINT"),
        Utility::Load(_) => Ok("LOAD"),
        Utility::Listen(channel) => {
            listen(cx, Some(channel), true);
            Ok("LISTEN")
        }
        Utility::Unlisten(channel) => {
            listen(cx, channel.as_ref(), false);
            Ok("UNLISTEN")
        }
        Utility::Notify { channel, payload } => {
            transaction::ensure_block(cx.session());
            transaction::queue_notifications(cx.session())?;
            transaction::notify(cx.session(), channel.as_str(), payload.as_deref().unwrap_or(""))?;
            Ok("NOTIFY")
        }
        Utility::AlterSystem(variable) => {
            transaction::forbid_block(cx, "ALTER SYSTEM")?;
            Err(SqlError::not_supported(format!("ALTER SYSTEM SET {}", variable.name))
                .with_hint("Give settings of a node on its command line or in its configuration file."))
        }
        Utility::MoveLeader { range, node } => {
            transaction::forbid_block(cx, "ALTER RANGE")?;
            cluster::move_leader(cx, *range, *node).await?;
            Ok("ALTER RANGE")
        }
        Utility::PrepareTransaction(_) | Utility::CommitPrepared(_) | Utility::RollbackPrepared(_) => {
            Err(SqlError::not_supported("two-phase commit by the client (PREPARE TRANSACTION)"))
        }
        Utility::SecurityLabel { .. } => {
            Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "no security label providers have been loaded"))
        }
        other => unreachable!("not a maintenance statement: {other:?}"),
    }
}

/// CHECK TABLE. It reads one snapshot like a query, so it neither blocks writers nor waits for them.
async fn check_tables(cx: &StatementContext, names: &[ObjectName]) -> SqlResult<()> {
    let snapshot = snapshot::begin_statement(cx).await?;
    let (open, catalog) = (&snapshot.open, &snapshot.catalog);
    let mut tables = names.iter().map(|name| cx.find_table(catalog, name)).collect::<SqlResult<Vec<_>>>()?;
    if names.is_empty() {
        let relations = catalog.relations(cx.state().database.oid).into_iter();
        tables.extend(relations.filter(|table| table.stores_rows()).cloned());
    }
    cx.session().block(|block| block.has_queried = true);
    let ctx = snapshot.executor(cx);
    for table in &tables {
        require_rows(table, "check")?;
        open.used.record(table, TableUse::Read);
        cx.guard(verify::check_table(&ctx, table)).await?;
    }
    Ok(())
}

/// Fails unless all tables and columns exist.
async fn find_targets(cx: &StatementContext, targets: &[MaintenanceTarget]) -> SqlResult<()> {
    let names = targets.iter().map(|target| target.table.clone()).collect();
    let tables = find_tables(cx, names).await?;
    tables.iter().zip(targets).try_for_each(|(table, target)| check_columns(table, &target.columns))
}

async fn find_tables(cx: &StatementContext, names: Vec<ObjectName>) -> SqlResult<Vec<Table>> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let catalog = snapshot::begin_statement(cx).await?.catalog;
    names.iter().map(|name| cx.find_table(&catalog, name)).collect()
}

/// Checks the column list of ANALYZE, which skips views and sequences.
fn check_columns(table: &Table, names: &[Name]) -> SqlResult<()> {
    if matches!(table.kind, RelationKind::View { .. } | RelationKind::Sequence(_)) {
        return Ok(());
    }
    for (at, name) in names.iter().enumerate() {
        let column = format!("column \"{name}\" of relation \"{}\"", table.name);
        if table.column_named(name.as_str()).is_none() {
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("{column} does not exist")));
        }
        if names[..at].contains(name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("{column} appears more than once")));
        }
    }
    Ok(())
}

/// `None` stands for all channels.
fn listen(cx: &StatementContext, channel: Option<&Name>, on: bool) {
    transaction::ensure_block(cx.session());
    cx.session().block(|block| block.notifications.listen(channel.map(Name::as_str), on));
}

/// Fails for a relation that has no rows of its own.
pub fn require_rows(table: &Table, what: &str) -> SqlResult<()> {
    let kind = match &table.kind {
        RelationKind::View { .. } => "view",
        RelationKind::Sequence(_) => "sequence",
        RelationKind::Virtual => "system table",
        RelationKind::Composite => "composite type",
        _ => return Ok(()),
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot {what} {kind} \"{}\"", table.name)))
}
