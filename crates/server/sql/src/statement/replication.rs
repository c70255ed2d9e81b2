//! The functions of logical replication.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::sync::atomic::Ordering;

use catalog::ServerVersion;
use changes::publish::{
    Decoder, DecoderOptions, Message, NewSlot, PluginOptions, SlotFlags, SlotSession, TemporarySlots,
};
use changes::{Lsn, TextStyle};
use env::BoxFuture;
use env::sync::Mutex;
use executor::Context;
use executor::change_notes::{self, Kind, LogicalMessage};
use futures::FutureExt;
use gateway::Effect;
use keyspace::Timestamp;
use session_functions::{Argument, Call, Entry, Table, Waiting, bind_arguments, records, void, waiting};
use sqlstate::{SqlError, SqlResult};
use system_views::listed_columns_and_filter;
use system_views::row::{Int2Vector, ToDatum};
use txn::{Isolation, TxnOptions};
use types::{ArrayValue, Datum, EvalContext, FunctionId, Oid, Row, SqlType};

use super::{SessionContext, StatementContext};

const FUNCTIONS: &[Entry<Waiting<StatementContext>>] = &[
    waiting!("pg_logical_slot_get_changes", |call| changes(call, Format::Text, true).await),
    waiting!("pg_logical_slot_peek_changes", |call| changes(call, Format::Text, false).await),
    waiting!("pg_logical_slot_get_binary_changes", |call| changes(call, Format::Binary, true).await),
    waiting!("pg_logical_slot_peek_binary_changes", |call| changes(call, Format::Binary, false).await),
    waiting!("pg_get_publication_tables", |call; name: &str| {
        records(publication_tables(call.session, &[name])?.into_iter().map(|row| row[1..].to_vec()))
    }),
    waiting!("tables_of_publications", |call; names: &ArrayValue| {
        let names = names.elements.iter().filter(|name| !name.is_null());
        let names = names.map(Argument::read).collect::<SqlResult<Vec<&str>>>()?;
        records(publication_tables(call.session, &names)?)
    }),
    waiting!("pg_current_wal_lsn" | "pg_current_wal_insert_lsn" | "pg_current_wal_flush_lsn", |call| {
        Lsn::after(call.session.server().config.txn.timestamp().await?.at).to_datum()
    }),
    waiting!("pg_create_logical_replication_slot", |call; name: &str, plugin: &str, is_temporary: bool, two_phase: Option<bool>, failover: Option<bool>| {
        let flags = SlotFlags { two_phase, failover };
        let new = NewSlot { name: name.to_owned(), plugin: plugin.to_owned(), is_temporary, flags };
        let slots = slot_session(call.session).await?;
        let position = slots.create(&new, slots.service.now().await?).await?;
        Datum::tuple([Datum::text(name), position.to_datum()])
    }),
    waiting!("pg_drop_replication_slot", |call; name: &str| {
        slot_session(call.session).await?.drop_slot(name, false).await.map(void)
    }),
    waiting!("pg_replication_slot_advance", |call; name: &str, target: Position| {
        let position = slot_session(call.session).await?.advance(name, target.0).await?;
        Datum::tuple([Datum::text(name), position.to_datum()])
    }),
    waiting!("pg_logical_emit_message_text", |call; is_transactional: bool, prefix: &str, content: &str| {
        emit_message(call.session, call.ctx, is_transactional, prefix, content.as_bytes()).await
    }),
    waiting!("pg_logical_emit_message_bytea", |call; is_transactional: bool, prefix: &str, content: &[u8]| {
        emit_message(call.session, call.ctx, is_transactional, prefix, content).await
    }),
    waiting!("pg_current_snapshot", |call| current_snapshot(call.session, call.ctx, call.function.result.into()).await),
    waiting!("pg_ls_replslotdir", |call; name: &str| slot_files(call.session, name).await),
    waiting!("pg_control_system", |call| control_system(call.session).await),
];

/// An argument of the type `pg_lsn`.
struct Position(Lsn);

impl Argument<'_> for Position {
    fn read(value: &Datum) -> SqlResult<Position> {
        Lsn::from_datum(value).map(Position).ok_or_else(|| types::convert::mismatch("pg_lsn", value))
    }
}

#[derive(PartialEq, Eq)]
enum Format {
    Text,
    Binary,
}

/// The versions of PostgreSQL 15's control file and system catalogs, by which tools tell what the catalogs look like.
const CONTROL_VERSION: i32 = 1300;
const CATALOG_VERSION: i32 = 202_209_061;

/// The text of a session's last snapshot, so that the function has one value for each read timestamp.
#[derive(Default)]
struct LastSnapshot(Mutex<(Timestamp, String)>);

/// Starts the call if the function is one of these. The result of a set-returning one is an array of its rows.
pub(super) fn call<'a>(
    caller: impl FnOnce() -> StatementContext,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    static TABLE: LazyLock<Table<Waiting<StatementContext>>> = LazyLock::new(|| Table::new(&[FUNCTIONS]));
    TABLE.start_with(caller, ctx, function, args)
}

pub async fn may_use_slots(cx: &StatementContext) -> SqlResult<bool> {
    let catalog = cx.latest_catalog().await?;
    Ok(catalog.role_by_oid(cx.state().role().oid).is_some_and(|role| role.superuser || role.replication))
}

/// Fails unless the current role may use slots. What it then does to them cannot be undone.
pub async fn slot_session(cx: &StatementContext) -> SqlResult<SlotSession> {
    if !may_use_slots(cx).await? {
        return Err(SqlError::permission_denied("must be superuser or replication role to use replication slots"));
    }
    cx.guard(wait_for_slot_release(cx.session()).map(SqlResult::Ok)).await?;
    let state = cx.state();
    state.note_effect(Effect::Irreversible);
    Ok(SlotSession {
        service: cx.server().change_service()?.clone(),
        id: state.id,
        user: state.role().oid,
        database: state.database.oid,
        application: state.settings(|settings| settings.show("application_name"))?,
        temporary: cx.session().cache::<TemporarySlots>(),
        task_permit: cx.session().slot_release.clone(),
        is_drop_in_doubt: cx.session().is_slot_drop_in_doubt.clone(),
    })
}

/// Waits until the session's last slot is free and its position is stored, or until a cancelled change of it is undone.
pub async fn wait_for_slot_release(session: &SessionContext) {
    if session.slot_release.available_permits() == 0 {
        let _permit = Box::pin(session.slot_release.acquire()).await;
    }
}

/// Like [`wait_for_slot_release`], but an interrupted statement waits only for its grace period. Returns the statement's
/// `outcome`, or 40003 if it was interrupted during the commit that drops a slot.
pub async fn end_statement(session: &SessionContext, outcome: SqlResult<()>) -> SqlResult<()> {
    if session.slot_release.available_permits() == 0 {
        let (cancel, env) = (&session.state.cancel, &session.server.config.env);
        let _task_continues = Box::pin(cancel.with_grace(env, wait_for_slot_release(session))).await;
    }
    let is_in_doubt = session.is_slot_drop_in_doubt.swap(false, Ordering::Relaxed);
    outcome.map_err(|error| match is_in_doubt && error.state() == sqlstate::QUERY_CANCELED {
        true => SqlError::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, error.0.message)
            .with_detail("The replication slot may have been dropped."),
        false => error,
    })
}

pub fn text_style(cx: &StatementContext) -> TextStyle {
    let active = cx.state().active();
    TextStyle { settings: active.eval.clone(), encoding: active.client_encoding }
}

fn publication_tables(cx: &StatementContext, names: &[&str]) -> SqlResult<Vec<Row>> {
    let (catalog, mut found) = (cx.catalog(), Vec::new());
    for name in names {
        let publication = catalog.require_publication(cx.state().database.oid, name)?;
        found.extend(catalog.published_tables(publication).into_iter().map(|published| (publication, published)));
    }
    // If one publication has a partition and another its ancestor, the rows are sent only as the ancestor's.
    let partitioned = found.iter().map(|(_, published)| published.table).filter(|table| !table.stores_rows());
    let roots: BTreeSet<Oid> = partitioned.map(|table| table.oid).collect();
    found.retain(|(_, published)| catalog.ancestors(published.table).iter().all(|it| !roots.contains(&it.oid)));
    // From version 18 on, a subscriber would take NULL to include the generated columns.
    let lists_all_columns = cx.state().active().server_version >= ServerVersion::V18;
    let rows = found.into_iter().map(|(publication, published)| {
        let entry = publication.entry(published.table.oid);
        let [mut columns, filter] =
            entry.map_or([Datum::Null, Datum::Null], |entry| listed_columns_and_filter(published.table, entry));
        if lists_all_columns {
            columns = ToDatum::to_datum(Int2Vector(published.sent_columns().map(|column| column.attnum).collect()));
        }
        let filter = published.filter.map_or(Datum::Null, |_| filter);
        vec![Datum::Oid(publication.oid.0), Datum::Oid(published.table.oid.0), columns, filter]
    });
    Ok(rows.collect())
}

/// A transactional message gets its LSN at the commit, so the result is only a position before that. Any other is durable
/// when the call returns, whatever the argument `flush` says.
async fn emit_message(
    cx: &StatementContext,
    ctx: &Context,
    is_transactional: bool,
    prefix: &str,
    content: &[u8],
) -> SqlResult<Datum> {
    let (database, prefix, content) = (cx.state().database.oid, prefix.to_owned(), content.to_vec());
    let note = Kind::Message(LogicalMessage { is_transactional, prefix, content });
    if is_transactional {
        let (txn, sequence) = (ctx.txn(), ctx.shared.row_ids.fetch_add(1, Ordering::Relaxed));
        change_notes::write(txn, database, sequence, txn.snapshot().command, note)?;
        txn.reserve_positions(1);
        return Ok(Lsn(txn.timestamp().at.0).to_datum());
    }
    cx.state().note_effect(Effect::Irreversible);
    let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
    let txn = cx.server().config.txn.begin(options).await?;
    change_notes::write(&txn, database, 0, txn.snapshot().command, note)?;
    Ok(Lsn::after(txn.commit().await?).to_datum())
}

async fn current_snapshot(cx: &StatementContext, ctx: &Context, ty: SqlType) -> SqlResult<Datum> {
    let (server, last, at) = (cx.server(), cx.session().cache::<LastSnapshot>(), ctx.snapshot().timestamp);
    let is_known = last.0.lock().0 == at;
    if !is_known {
        let mut running = server.running.in_cluster(cx.env(), &*server.sessions, server.node.cluster(), at).await?;
        running.extend(server.config.txn.prepared_at(at).await?.into_iter().map(|txn| txn.0));
        let others: Vec<String> = running.iter().filter(|id| **id != ctx.txn().id().0).map(u64::to_string).collect();
        *last.0.lock() = (at, format!("{}:{}:{}", running.first().unwrap_or(&at.0), at.0, others.join(",")));
    }
    let text = last.0.lock().1.clone();
    Datum::parse(&text, ty, &EvalContext::detached())
}

/// A slot is stored in the cluster, and has no files.
async fn slot_files(cx: &StatementContext, name: &str) -> SqlResult<Datum> {
    let (slots, _) = changes::publish::list(&cx.server().job_service()?.changes).await?;
    if !slots.iter().any(|slot| slot.name == name) {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("replication slot \"{name}\" does not exist")));
    }
    Ok(session_functions::records([]))
}

async fn control_system(cx: &StatementContext) -> SqlResult<Datum> {
    let cluster = Datum::Int8(cx.server().change_service()?.cluster.cast_signed());
    let started_at = Datum::TimestampTz(cx.server().started_at);
    Ok(Datum::tuple([Datum::Int4(CONTROL_VERSION), Datum::Int4(CATALOG_VERSION), cluster, started_at]))
}

/// `pg_logical_slot_get_changes` and its three relatives. `consumes` is false for those that only peek.
async fn changes(call: Call<'_, StatementContext>, format: Format, consumes: bool) -> SqlResult<Datum> {
    bind_arguments!(call.args.iter(); name: Option<&str>, end: Option<Position>, limit: Option<i64>, plugin: Option<&ArrayValue>);
    let (cx, is_binary) = (call.session, format == Format::Binary);
    let slots = slot_session(cx).await?;
    let name = name.ok_or_else(|| SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "slot name must not be null"))?;
    let style = if is_binary {
        text_style(cx)
    } else {
        TextStyle { settings: text_style(cx).settings, ..TextStyle::default() }
    };
    let options = DecoderOptions { start: Lsn::default(), plugin: plugin_options(plugin)?, style };
    let mut decoder = slots.decoder(name, options).await?;
    let rows = read(cx, call.ctx, &mut decoder, is_binary, end, limit.filter(|limit| *limit != 0)).await;
    if rows.is_ok() && consumes {
        // Nothing waits or fails after the confirmation, because a timeout or an error would then lose the changes.
        let permit = cx.session().slot_release.clone().acquire_owned().await;
        let hold = decoder.hold().clone();
        hold.confirm(decoder.position());
        cx.env().spawn("slot release", async move {
            if let Err(error) = hold.finish().await {
                tracing::warn!(%error, "could not store the position of a slot, which may return its changes again");
            }
            drop(permit);
        });
        return rows;
    }
    decoder.hold().finish().await.and(rows)
}

async fn read(
    cx: &StatementContext,
    ctx: &Context,
    decoder: &mut Decoder,
    is_binary: bool,
    end: Option<Position>,
    limit: Option<i64>,
) -> SqlResult<Datum> {
    if decoder.is_binary() && !is_binary {
        let message =
            "the logical decoding output plugin produces binary output, but the function expects textual data";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let mut until = cx.server().config.txn.timestamp().await?;
    until.at = end.map_or(until.at, |Position(lsn)| until.at.min(lsn.last_included()));
    let (mut rows, mut memory) = (Vec::new(), ctx.reservation());
    while let Some(batch) = decoder.next_until(until).await? {
        for Message { lsn, xid, data } in batch {
            memory.grow(data.len() + 4 * size_of::<Datum>())?;
            let data = if is_binary { Datum::Bytea(data.into()) } else { lossy_text(&data) };
            rows.push(Datum::tuple([lsn.to_datum(), Datum::Oid(xid), data]));
        }
        if decoder.is_idle() && limit.is_some_and(|limit| rows.len() as i64 >= limit) {
            break;
        }
    }
    Ok(Datum::array(SqlType::RECORD, rows))
}

/// The content of a logical message may be any bytes.
fn lossy_text(bytes: &[u8]) -> Datum {
    Datum::text(String::from_utf8_lossy(bytes).replace('\0', "\u{fffd}"))
}

/// Pairs up the names and values in a text array.
fn plugin_options(array: Option<&ArrayValue>) -> SqlResult<PluginOptions> {
    let invalid = |message| Err(SqlError::invalid_parameter(message));
    let Some(array) = array else { return invalid("options array must not be null") };
    match array.elements.as_chunks() {
        _ if array.elements.iter().any(Datum::is_null) => invalid("array must not contain nulls"),
        (pairs, []) => pairs
            .iter()
            .map(|[name, value]| Ok((<&str>::read(name)?.to_owned(), Some(<&str>::read(value)?.to_owned()))))
            .collect(),
        _ => invalid("array must have even number of elements"),
    }
}
