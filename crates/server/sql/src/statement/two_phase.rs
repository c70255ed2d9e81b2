//! PREPARE TRANSACTION, COMMIT PREPARED and ROLLBACK PREPARED (docs/internals/decisions/0083-prepared-transactions.md).

use std::collections::BTreeMap;

use catalog::Table;
use catalog_store::rows::{parse_table_lock_key, table_lock_key};
use keyspace::{Span, table_span};
use session_locks::tables::Announcer;
use sqlstate::{Notice, Retry, SqlError, SqlResult};
use txn::{AdvisoryLock, Isolation, Keep, LockMode, NotPrepared, Preparation, PreparedTxn, TableLock, Transaction};
use types::Oid;

use super::block::Open;
use super::{
    StatementContext, after_commit, commit, error_context, latest_schema, locks, prepared_wait, snapshot, transaction,
};

/// PostgreSQL's limit.
const NAME_BYTES_MAX: usize = 199;

/// Returns the command tag. The block is over afterwards, also after an error.
pub async fn prepare(cx: &StatementContext, name: &str) -> SqlResult<&'static str> {
    let session = &cx.session;
    if !session.block_is(|block| block.explicit) {
        cx.notice(Notice::warning(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress"));
    }
    if !transaction::is_in_block(cx) {
        return Ok("ROLLBACK");
    }
    if session.block_is(|block| block.failed) {
        transaction::abort(session).await;
        return Ok("ROLLBACK");
    }
    transaction::ensure_block(session);
    if let Err(error) = prepare_block(cx, name).await {
        transaction::abort(session).await;
        return Err(error.retryable(Retry::No));
    }
    let block = session.transaction().block.take().expect("only this statement ends the block");
    // As in PostgreSQL, the session keeps the settings of the transaction, and sees none of its changes.
    session.catalog.rollback();
    session.state.settings(|settings| settings.end_transaction());
    transaction::release_advisory_locks(session).await;
    // A split is harmless if the transaction is rolled back.
    after_commit::run(cx, block.after_commit).await;
    Ok("PREPARE TRANSACTION")
}

async fn prepare_block(cx: &StatementContext, name: &str) -> SqlResult<()> {
    let (session, server) = (&cx.session, cx.server());
    let count_max = server.settings.loaded().await?.integer_or_default("max_prepared_transactions") as usize;
    commit::check_deferred(cx, true).await?;
    latest_schema::check_commit(cx)?;
    commit::complete_change_notes(cx).await?;
    let open = snapshot::open_transaction(cx).await?;
    check_session_state(cx, &open)?;
    check_request(name, count_max)?;
    commit::await_placement(cx).await?;
    let mut locks = session.state.advisory.to_prepare()?;
    let advisory_locks: Vec<AdvisoryLock> = locks
        .iter()
        .map(|(span, mode)| AdvisoryLock { key: span.start.to_vec().into(), is_shared: *mode == LockMode::Share })
        .collect();
    let tables = lock_tables(cx, &open, &mut locks).await?;
    let row = PreparedTxn {
        txn: open.txn.id().0,
        name: name.to_owned(),
        database: session.state.database.oid.0,
        owner: session.state.role().oid.0,
        prepared_at: server.now_micros(),
        tables,
        advisory_locks,
        ..PreparedTxn::default()
    };
    session.portals.close_in_block();
    drop(session.block(|block| block.take_open()));
    let catalog = session.catalog.current();
    let (txn, tables) = open.for_commit(&catalog);
    let prepared = send(cx, txn?, Preparation { row: row.clone(), locks, count_max }).await;
    if prepared.is_ok()
        && let Err(error) = tables.announcer.keep_until_decided(&row).await
    {
        tracing::warn!(%error, "could not announce the table locks of a prepared transaction");
    }
    // A change that may be committed later is logged now.
    if prepared.as_ref().err().is_none_or(|error| error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN) {
        let audit = session.block(|block| std::mem::take(&mut block.audit)).unwrap_or_default();
        audit.iter().for_each(|entry| entry.write(&session.server.monitor.events, &session.state));
    }
    prepared
}

async fn send(cx: &StatementContext, txn: Transaction, preparation: Preparation) -> SqlResult<()> {
    let (name, count_max) = (preparation.row.name.clone(), preparation.count_max);
    cx.server().running.prepare(txn, preparation).await.map_err(|why| match why {
        NotPrepared::NameInUse => {
            SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("transaction identifier \"{name}\" is already in use"))
        }
        NotPrepared::TooMany => {
            SqlError::new(sqlstate::OUT_OF_MEMORY, "maximum number of prepared transactions reached")
                .with_hint(format!("Increase max_prepared_transactions (currently {count_max})."))
        }
        NotPrepared::Failed(error) => error_context::commit_error(&cx.session, error),
    })
}

/// Fails if the transaction has effects on its session, which another session could not finish.
fn check_session_state(cx: &StatementContext, open: &Open) -> SqlResult<()> {
    let session = &cx.session;
    transaction::queue_notifications(session)?;
    let keeps_temporary = cx.catalog().has_temporary_objects_of(&session.catalog.before_transaction());
    let what = if session.portals.has_new_holdable() {
        "created a cursor WITH HOLD"
    } else if open.used.has_temporary() || !keeps_temporary {
        "operated on temporary objects"
    } else if session.block_is(|block| !block.notifications.is_empty()) {
        "executed LISTEN, UNLISTEN, or NOTIFY"
    } else if session.state.open().is_some_and(|shown| !shown.snapshots.is_empty()) {
        "exported snapshots"
    } else if open.used.uses().iter().any(|(table, how)| *how >= catalog::TableUse::Write && table.is_global()) {
        // COMMIT PREPARED would have to announce the write.
        "written to a global table"
    } else if open.txn.is_historic() {
        "used AS OF SYSTEM TIME"
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot PREPARE a transaction that has {what}")))
}

fn check_request(name: &str, count_max: usize) -> SqlResult<()> {
    if name.len() > NAME_BYTES_MAX {
        return Err(SqlError::invalid_parameter(format!("transaction identifier \"{name}\" is too long")));
    }
    if count_max == 0 {
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "prepared transactions are disabled")
            .with_hint("Set max_prepared_transactions to a nonzero value."));
    }
    Ok(())
}

/// Turns the uses of tables, which only this node knows of, into real locks. Those become durable like row locks. Statements
/// learn of a strong lock from announcements, which a node can miss, so such a lock also adds its table's rows to `frozen`.
async fn lock_tables(
    cx: &StatementContext,
    open: &Open,
    frozen: &mut Vec<(Span, LockMode)>,
) -> SqlResult<Vec<TableLock>> {
    // ROW SHARE also keeps TRUNCATE and rewrites from changing what the transaction has read.
    let keeps_reads = open.txn.isolation() == Isolation::Serializable && open.txn.is_writer();
    let weakest = if keeps_reads { LockMode::RowShare } else { LockMode::AccessShare };
    let mut wanted = Vec::from_iter(open.used.weak_modes());
    wanted.extend(
        open.txn.locks().list().into_iter().filter_map(|(key, mode)| Some((parse_table_lock_key(&key)?, mode))),
    );
    let mut modes: BTreeMap<Oid, LockMode> = BTreeMap::new();
    for (table, mode) in wanted {
        let known = modes.entry(table).or_insert(weakest);
        *known = known.with(mode);
    }
    for (table, mode) in &modes {
        if locks::is_weak(*mode) {
            cx.guard(open.txn.locks().hold(&table_lock_key(*table), *mode, locks::BLOCK, Keep::Validated)).await?;
        } else if !mode.is_compatible_with(LockMode::RowExclusive) {
            let committed = cx.guard(cx.server().catalogs.latest(None)).await?;
            let storage = committed.table(*table).and_then(|table| table.storage());
            let of_rows = if mode.is_compatible_with(LockMode::RowShare) { LockMode::Share } else { LockMode::Update };
            frozen.extend(storage.map(|storage| (table_span(storage), of_rows)));
        }
    }
    Ok(modes.into_iter().map(|(table, mode)| TableLock { table: table.0, mode: mode as u32 }).collect())
}

/// COMMIT PREPARED or ROLLBACK PREPARED. Returns the command tag.
pub async fn finish(cx: &StatementContext, name: &str, commits: bool) -> SqlResult<&'static str> {
    let (server, tag) = (cx.server(), if commits { "COMMIT PREPARED" } else { "ROLLBACK PREPARED" });
    transaction::forbid_block(cx, tag)?;
    let missing = || {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("prepared transaction with identifier \"{name}\" does not exist"),
        )
    };
    if name.len() > NAME_BYTES_MAX {
        return Err(missing());
    }
    let row = cx.guard(server.config.txn.find_prepared(name)).await?.ok_or_else(missing)?;
    let (catalog, role, database) = (cx.latest_catalog().await?, cx.state().role().oid, Oid(row.database));
    if role.0 != row.owner && !catalog.is_superuser(role) {
        return Err(SqlError::permission_denied("permission denied to finish prepared transaction")
            .with_hint("Must be superuser or the user that prepared the transaction."));
    }
    // The database may have been dropped while the transaction was being prepared.
    if database != cx.state().database.oid && catalog.database_by_oid(database).is_some() {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "prepared transaction belongs to another database")
            .with_hint("Connect to the database where the transaction was prepared to finish it."));
    }
    let mut announcer = None;
    if commits && row.changes_catalog {
        let owner = server.config.txn.timestamp().await?.at.into();
        cx.guard(announcer.insert(Announcer::new(server.locks.clone(), owner)).announce_definitions()).await?;
    }
    let decided = server.config.txn.decide_prepared(&row, commits).await?;
    server.locks.withdraw_prepared_locks(&row);
    decided.map(|_| tag).ok_or_else(missing)
}

/// Waits for the end of the transactions that are prepared now, and whose lock on a table conflicts with its mode.
pub async fn wait_for_users(cx: &StatementContext, wanted: &[(Table, LockMode)]) -> SqlResult<()> {
    let conflicts = |lock: &TableLock| {
        let excludes =
            |mode: LockMode| LockMode::ALL.get(lock.mode as usize).is_none_or(|held| !held.is_compatible_with(mode));
        wanted.iter().any(|(table, mode)| table.oid.0 == lock.table && excludes(*mode))
    };
    let client = &cx.server().config.txn;
    for row in cx.guard(client.list_prepared()).await? {
        if row.tables.iter().any(conflicts) {
            prepared_wait::until_decided(cx, &row).await?;
        }
    }
    Ok(())
}

/// Fails if a database that is to be dropped has prepared transactions.
pub async fn check_database_is_unused(cx: &StatementContext, name: &str) -> SqlResult<()> {
    let catalog = cx.latest_catalog().await?;
    let Some(database) = catalog.database(name) else { return Ok(()) };
    let prepared = cx.guard(cx.server().config.txn.list_prepared()).await?;
    let detail = match prepared.iter().filter(|row| row.database == database.oid.0).count() {
        0 => return Ok(()),
        1 => "There is 1 prepared transaction using the database.".to_owned(),
        count => format!("There are {count} prepared transactions using the database."),
    };
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, format!("database \"{name}\" is being accessed by other users"))
        .with_detail(detail))
}
