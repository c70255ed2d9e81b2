//! A connection with `replication=database`. It takes the commands of the replication protocol as well as SQL.

use std::sync::Arc;
use std::time::Duration;

use catalog_store::UsedTables;
pub use changes::Lsn;
pub use changes::publish::{Command, Decoder, Message, SlotHold};
use changes::publish::{DecoderOptions, NewSlot, SlotSession, SnapshotAction};
use env::BoxFuture;
use gateway::Phase;
use peers::{SharedSnapshot, SnapshotId};
use planner::plan::Field;
use settings::Value;
use sqlstate::{SqlError, SqlResult};
use txn::{Isolation, Transaction, TxnOptions};
use types::{Datum, SqlType};

use super::{Output, Session};
use crate::statement::block::Block;
use crate::statement::replication::{end_statement, may_use_slots, slot_session, text_style};
use crate::statement::{Placement, StatementContext, send_rows, snapshot, transaction};

/// What a replication connection keeps between commands.
#[derive(Default)]
pub struct Replication {
    /// Holds the snapshot that the last command has exported.
    exported: Option<Transaction>,
}

/// The state of START_REPLICATION. The caller sends the messages, and then calls [`Session::end_streaming`].
pub struct Streaming {
    pub decoder: Decoder,
    /// `wal_sender_timeout`.
    pub timeout: Option<Duration>,
}

type Column = (&'static str, SqlType, Datum);

impl Session {
    /// Fails unless the role may open a replication connection.
    pub fn begin_replication(&self) -> BoxFuture<'_, SqlResult<Replication>> {
        Box::pin(async move {
            match may_use_slots(&self.statement_context(Placement::default())).await? {
                true => Ok(Replication::default()),
                false => Err(SqlError::permission_denied("must be superuser or replication role to start walsender")),
            }
        })
    }

    /// Handles a Query message, like [`Session::simple`].
    pub fn replication_query<'a>(
        &'a mut self,
        replication: &'a mut Replication,
        text: &'a str,
        out: &'a mut dyn Output,
    ) -> BoxFuture<'a, SqlResult<Option<Streaming>>> {
        Box::pin(async move {
            replication.exported = None;
            let Some(command) = Command::parse(text) else { return self.simple(text, out).await.map(|()| None) };
            self.context.state.cancel.start_statement();
            let cx = self.statement_context(Placement::default());
            cx.state().begin_statement(text, &Arc::from(text), cx.started_at());
            match async { run(&cx, replication, command?, out).await }.await {
                Ok(Some(streaming)) => Ok(Some(streaming)),
                outcome => self.end_command(outcome.map(drop), text).await.map(|()| None),
            }
        })
    }

    /// Completes when the running command is canceled, or the session is terminated.
    pub async fn interrupted(&self) -> SqlError {
        self.context.state.cancel.cancelled().await
    }

    /// Microseconds since 2000.
    pub fn now_micros(&self) -> i64 {
        self.context.server.now_micros()
    }

    /// Stores the slot's position and releases it.
    pub fn end_streaming<'a>(
        &'a mut self,
        hold: &'a SlotHold,
        outcome: SqlResult<()>,
        text: &'a str,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let released = hold.finish().await;
            self.end_command(outcome.and(released), text).await
        })
    }

    async fn end_command(&self, outcome: SqlResult<()>, text: &str) -> SqlResult<()> {
        let outcome = end_statement(&self.context, outcome).await;
        let began_at = self.context.block(|block| block.began_at);
        let phase = if began_at.is_some() { Phase::InTransaction } else { Phase::Idle };
        self.context.state.set_phase(phase, began_at, self.now_micros());
        if outcome.is_err() {
            transaction::fail(&self.context).await;
        }
        outcome.map_err(|error| self.failed(error, text))
    }
}

async fn run(
    cx: &StatementContext,
    replication: &mut Replication,
    command: Command,
    out: &mut dyn Output,
) -> SqlResult<Option<Streaming>> {
    if cx.session().block_is(|block| block.failed) {
        let message = "current transaction is aborted, commands ignored until end of transaction block";
        return Err(SqlError::new(sqlstate::IN_FAILED_SQL_TRANSACTION, message));
    }
    let (tag, slots) = (command.tag(), slot_session(cx).await?);
    let columns = match command {
        Command::IdentifySystem => vec![
            ("systemid", SqlType::TEXT, Datum::text(slots.service.cluster.to_string())),
            ("timeline", SqlType::INT4, Datum::Int4(1)),
            ("xlogpos", SqlType::TEXT, Datum::text(Lsn::after(cx.guard(slots.service.now()).await?).to_string())),
            ("dbname", SqlType::TEXT, Datum::text(&*cx.state().database.name)),
        ],
        Command::CreateSlot { slot, snapshot } => create_slot(cx, replication, &slots, &slot, snapshot).await?,
        Command::AlterSlot { name, flags } => cx.guard(slots.alter(&name, flags)).await.map(|()| Vec::new())?,
        Command::DropSlot { name, wait } => cx.guard(slots.drop_slot(&name, wait)).await.map(|()| Vec::new())?,
        Command::Start { slot, start, options } => {
            transaction::forbid_block(cx, tag)?;
            let options = DecoderOptions { start, plugin: options, style: text_style(cx) };
            let decoder = cx.guard(slots.decoder(&slot, options)).await?;
            return Ok(Some(Streaming { decoder, timeout: sender_timeout(cx) }));
        }
    };
    if !columns.is_empty() {
        let column = |(name, ty, value): Column| (Field { name: name.to_owned(), ty, origin: None }, value);
        let (fields, row): (Vec<Field>, Vec<Datum>) = columns.into_iter().map(column).unzip();
        out.fields(&fields)?;
        send_rows(out, &fields, &executor::Batch::from_values(row, 1), 0..1, &cx.eval_scope().eval()).await?;
    }
    out.complete(tag).map(|()| None)
}

async fn create_slot(
    cx: &StatementContext,
    replication: &mut Replication,
    slots: &SlotSession,
    slot: &NewSlot,
    action: SnapshotAction,
) -> SqlResult<Vec<Column>> {
    let (mut name, mut exported) = (Datum::Null, None);
    let at = match action {
        SnapshotAction::Nothing => cx.guard(slots.service.now()).await?,
        SnapshotAction::Use => {
            check_may_use_snapshot(cx)?;
            snapshot::begin_statement(cx).await?.open.txn.share_snapshot().at
        }
        SnapshotAction::Export => {
            transaction::forbid_block(cx, "CREATE_REPLICATION_SLOT ... (SNAPSHOT 'export')")?;
            let options = TxnOptions { isolation: Isolation::RepeatableRead, read_only: true, ..TxnOptions::default() };
            let (server, state) = (cx.server(), cx.state());
            let txn = exported.insert(cx.guard(server.config.txn.begin(options)).await?);
            state.set_txn(txn, &UsedTables::new(server.catalogs.clone(), txn.isolation()));
            let timestamp = txn.share_snapshot();
            let shared = SharedSnapshot {
                timestamp,
                database: state.database.oid,
                is_serializable: false,
                read_only: true,
                is_historic: false,
            };
            let id = |number| SnapshotId { session: state.id, txn: txn.id(), number }.to_string();
            name = state.share(shared).map(id).map_or(Datum::Null, Datum::text);
            timestamp.at
        }
    };
    let position = cx.guard(slots.create(slot, at)).await?;
    replication.exported = exported;
    Ok(vec![
        ("slot_name", SqlType::TEXT, Datum::text(slot.name.as_str())),
        ("consistent_point", SqlType::TEXT, Datum::text(position.to_string())),
        ("snapshot_name", SqlType::TEXT, name),
        ("output_plugin", SqlType::TEXT, Datum::text(slot.plugin.as_str())),
    ])
}

fn check_may_use_snapshot(cx: &StatementContext) -> SqlResult<()> {
    let problem = |block: &mut Block| match block {
        _ if block.modes.level() != Isolation::RepeatableRead => Some("in REPEATABLE READ isolation mode transaction"),
        _ if block.has_begun || block.modes.system_time.is_some() => Some("before any query"),
        _ if block.has_savepoints() => Some("outside a subtransaction"),
        _ => None,
    };
    let Some(problem) = cx.session().block(problem).unwrap_or(Some("inside a transaction")) else { return Ok(()) };
    let message = format!("CREATE_REPLICATION_SLOT ... (SNAPSHOT 'use') must be called {problem}");
    Err(SqlError::new(sqlstate::INVALID_TRANSACTION_STATE, message))
}

fn sender_timeout(cx: &StatementContext) -> Option<Duration> {
    let id = settings::find("wal_sender_timeout")?;
    match cx.state().settings(|settings| settings.get(id).clone()) {
        Value::Integer(ms @ 1..) => Some(Duration::from_millis(ms.cast_unsigned())),
        _ => None,
    }
}
