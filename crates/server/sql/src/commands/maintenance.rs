//! VACUUM, ANALYZE, CHECK TABLE, LISTEN, NOTIFY and other small commands.

mod analyze;

use catalog::builtin::roles;
use catalog::{Catalog, RelationKind, Table, TableUse};
use executor::verify;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTable, AlterTableAction, Ddl, Name, ObjectKind, ObjectName, Utility};

use super::schema_change::{self, Change};
use super::{cluster, vector_merge};
use crate::statement::{StatementContext, snapshot, transaction};

pub async fn run(cx: &StatementContext, utility: &Utility) -> SqlResult<&'static str> {
    match utility {
        Utility::Vacuum { analyze, verbose, targets, .. } => {
            if !analyze && targets.iter().any(|target| !target.columns.is_empty()) {
                let message = "ANALYZE option must be specified when a column list is provided";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            transaction::forbid_block(cx, "VACUUM")?;
            let options = analyze::Options { is_vacuum: true, analyzes: *analyze, verbose: *verbose };
            let tables = analyze::run(cx, targets, options).await?;
            Box::pin(vector_merge::vacuum(cx, &tables)).await?;
            Ok("VACUUM")
        }
        Utility::Analyze { verbose, targets } => {
            analyze::run(cx, targets, analyze::Options { is_vacuum: false, analyzes: true, verbose: *verbose }).await?;
            Ok("ANALYZE")
        }
        Utility::Cluster { table, index } => {
            if let Some(name) = table {
                cluster_table(cx, name, index.as_ref()).await?;
            }
            Ok("CLUSTER")
        }
        Utility::CheckTable(names) => {
            check_tables(cx, names).await?;
            Ok("CHECK TABLE")
        }
        // CHECKPOINT has nothing to do, because every acknowledged write is already durable on a quorum.
        Utility::Checkpoint => check_checkpoint_privilege(cx).await.map(|()| "CHECKPOINT"),
        Utility::Load(_) => cx.require_superuser("LOAD").await.map(|()| "LOAD"),
        Utility::Listen(channel) => {
            listen(cx, Some(channel), true)?;
            Ok("LISTEN")
        }
        Utility::Unlisten(channel) => {
            listen(cx, channel.as_ref(), false)?;
            Ok("UNLISTEN")
        }
        Utility::Notify { channel, payload } => {
            transaction::ensure_block(cx.session());
            transaction::queue_notifications(cx.session())?;
            transaction::notify(cx.session(), channel.as_str(), payload.as_deref().unwrap_or(""))?;
            Ok("NOTIFY")
        }
        Utility::MoveLeader { range, node } => {
            transaction::forbid_block(cx, "ALTER RANGE")?;
            cluster::move_leader(cx, *range, *node).await?;
            Ok("ALTER RANGE")
        }
        Utility::SecurityLabel { .. } => {
            Err(SqlError::invalid_parameter("no security label providers have been loaded"))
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
        tables.extend(
            relations.filter(|table| table.stores_rows() && require_owner(cx, catalog, table).is_ok()).cloned(),
        );
    }
    cx.session().block(|block| block.has_queried = true);
    let ctx = snapshot.executor(cx);
    for table in &tables {
        require_rows(table, "check")?;
        require_owner(cx, catalog, table)?;
        open.used.record(table, TableUse::Read);
        let _as_owner = cx.maintain_as(table.owner);
        cx.guard(verify::check_table(&ctx, table)).await?;
        if table.is_maintained() {
            cx.guard(Box::pin(super::incremental_view::check(cx, &ctx, table))).await?;
        }
    }
    Ok(())
}

/// CLUSTER. Rows are always stored in primary key order, so it only marks the index, as ALTER TABLE … CLUSTER ON does.
async fn cluster_table(cx: &StatementContext, name: &ObjectName, index: Option<&Name>) -> SqlResult<()> {
    let catalog = snapshot::begin_statement(cx).await?.catalog;
    let table = cx.find_table(&catalog, name)?;
    if !cx.principal(&catalog).may_maintain(&table) {
        require_owner(cx, &catalog, &table)?;
    }
    // System catalogs are computed, and have no indexes.
    if table.kind == RelationKind::Virtual {
        return Ok(());
    }
    require_rows(&table, "cluster")?;
    let Some(index) = index else { return Ok(()) };
    // As in PostgreSQL, the index of a partitioned table gets no mark.
    let is_done = table.named_indexes().any(|it| it.name == index.text && (it.clustered || !table.stores_rows()));
    if is_done {
        return Ok(());
    }
    transaction::require_read_write(cx, "CLUSTER")?;
    let schema = Some(Name::new(catalog.schema_name(table.schema), name.name.at));
    let mark = Ddl::AlterTable(AlterTable {
        kind: ObjectKind::Table,
        name: ObjectName { schema, ..name.clone() },
        if_exists: false,
        only: true,
        concurrently: false,
        is_for_cluster: true,
        actions: vec![AlterTableAction::ClusterOn(index.clone())],
    });
    Box::pin(schema_change::run(cx, Change::Statement(&mark), None, None)).await.map(drop)
}

fn require_owner(cx: &StatementContext, catalog: &Catalog, table: &Table) -> SqlResult<()> {
    if cx.principal(catalog).has_privileges_of(table.owner) {
        return Ok(());
    }
    Err(SqlError::permission_denied(format!("must be owner of {} {}", table.kind_name(), table.name)))
}

async fn check_checkpoint_privilege(cx: &StatementContext) -> SqlResult<()> {
    let catalog = cx.latest_catalog().await?;
    if cx.principal(&catalog).has_privileges_of(roles::CHECKPOINT) {
        return Ok(());
    }
    Err(SqlError::permission_denied("must be superuser or have privileges of pg_checkpoint to do CHECKPOINT"))
}

/// `None` stands for all channels.
fn listen(cx: &StatementContext, channel: Option<&Name>, on: bool) -> SqlResult<()> {
    /// An estimate of a subscription in the session and in the node's table of channels.
    const CHANNEL_BYTES: usize = 512;
    let session = cx.session();
    transaction::ensure_block(session);
    // A session at its limit must be able to stop listening.
    let is_free = !on && session.block_is(|block| block.notifications.is_empty());
    let memory = &cx.state().memory;
    let charge = if is_free { memory.reservation() } else { memory.charge(CHANNEL_BYTES, "channel")? };
    session.block(|block| block.notifications.listen(channel.map(Name::as_str), on, charge));
    Ok(())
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
