//! Runs a statement that another node has [forwarded](super::forward), on the ordinary path but in a proxy session.
//!
//! It commits only if the gateway can derive the statement's whole result from the write scope: the changed rows are exactly those
//! written there, their stored values hold the RETURNING list and `currval`, and nothing else has happened to the session.
//! The rows of a [query](super::forward_query) are sent as they are, if they are few.
//!
//! A proxy also validates and commits [speculative](super::speculation) transactions, whose results the gateway already has.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::TableUse;
use executor::{Insertion, WriteResult};
use gateway::carried::CarriedValues;
use keyspace::{Span, Timestamp};
use peers::proto::{ForwardedStatement, QueryResult, UsedTable};
use prost::Message;
use settings::Modes;
use sqlstate::{SqlError, SqlResult};
use statement_cache::Lookup;
use syntax::ast::IsolationLevel;
use txn::{Footprint, Forwarded, ProxyReply, ProxyTicket};
use types::{Oid, Row};

use super::execution::Consumer;
use super::retry::{Attempt, Unit, retry};
use super::session_context::Beginning;
use super::snapshot::StatementSnapshot;
use super::{
    Execution, Placement, Request, SessionContext, StatementContext, commit, locks, runner, snapshot, transaction,
};

/// The time up to the commit. A longer wait belongs at the gateway, where it can be seen and cancelled.
const TIME_MAX: Duration = Duration::from_millis(200);

/// The further time in which a write of a global table is announced to all nodes.
const ANNOUNCEMENT_TIME_MAX: Duration = Duration::from_millis(700);

/// The size of a query's rows. A gateway streams a larger result to its client.
const ROWS_BYTES_MAX: usize = 256 << 10;

pub async fn run(session: &Arc<SessionContext>, ticket: ProxyTicket, mut statement: ForwardedStatement) -> ProxyReply {
    let lent = CarriedValues::new(statement.generated.take().unwrap_or_default(), &session.catalog.current());
    session.state.carried(|carried| *carried = lent);
    let began = session.server.now_micros();
    let outcome = run_and_commit(session, ticket, statement).await;
    // The gateway does not learn the tenant, unless it runs the statement itself after a refusal.
    let is_refused = matches!(outcome, Some(Forwarded::Declined | Forwarded::Unsupported));
    match is_refused {
        true => session.last_tenant.forget(),
        false => session.count_for_tenant((session.server.now_micros() - began).try_into().unwrap_or(0), true),
    }
    // The next statement of this session may be another client's.
    session.state.sequences(|sequences| *sequences = Default::default());
    let carried = session.state.carried(std::mem::take);
    let generated = if is_refused { carried.into_returned().encode_to_vec() } else { Vec::new() };
    // The session has made at most one commit.
    let footprint =
        session.transaction().commits.map(|it| Footprint { ranges: it.ranges as u32, nodes: it.nodes as u32 });
    ProxyReply { outcome, generated: generated.into(), footprint }
}

/// `None` if the outcome is unknown.
async fn run_and_commit(
    session: &Arc<SessionContext>,
    mut ticket: ProxyTicket,
    mut statement: ForwardedStatement,
) -> Option<Forwarded> {
    let write_scope = std::mem::take(&mut ticket.write_scope);
    session.state.begin_message();
    let mut cx = StatementContext::top_level(session, Placement { is_alone: true, commits: true, in_message: false });
    let limit = cx.env().now() + TIME_MAX;
    let deadline = cx.deadline.map_or(limit, |deadline| deadline.min(limit));
    session.state.cancel.set_deadline(deadline, cx.env());
    (cx.deadline, cx.started_at) = (Some(deadline), statement.started_at);
    let outcome = match statement.speculation.take() {
        Some(speculation) => validate(&cx, ticket, &statement.tables, speculation.into()).await,
        None => {
            transaction::ensure_block(session);
            session.block(|block| block.began_at = statement.started_at);
            session.transaction().beginning = Some(Beginning::Forwarded(ticket));
            execute(&cx, &write_scope, &statement).await
        }
    };
    let has_notices = !session.state.take_notices().is_empty();
    let mut outcome = match outcome {
        _ if session.state.misses_client() => Forwarded::Unsupported,
        // The notices of a query probably depend on its rows.
        _ if has_notices && write_scope.is_empty() => Forwarded::Declined,
        _ if has_notices => Forwarded::Unsupported,
        outcome => outcome.unwrap_or(Forwarded::Declined),
    };
    if matches!(outcome, Forwarded::Written(_))
        && (commit::await_placement(&cx).await.is_err() || announce_global_writes(&mut cx).await.is_err())
    {
        outcome = Forwarded::Declined;
    }
    if matches!(outcome, Forwarded::Declined | Forwarded::Unsupported) {
        transaction::abort(session).await;
        return Some(outcome);
    }
    match commit::commit(&cx).await {
        Ok(()) => Some(outcome),
        Err(_) if matches!(outcome, Forwarded::Read(_)) => Some(Forwarded::Declined),
        Err(error)
            if error.state() == sqlstate::SERIALIZATION_FAILURE || error.state() == sqlstate::UNIQUE_VIOLATION =>
        {
            Some(Forwarded::Declined)
        }
        Err(_) => None,
    }
}

/// The commit would do this itself, but its error would leave the outcome unknown to the gateway.
async fn announce_global_writes(cx: &mut StatementContext) -> SqlResult<()> {
    if cx.session.open().is_some_and(|open| open.used.may_write_global_table()) {
        let deadline = *cx.deadline.insert(cx.env().now() + ANNOUNCEMENT_TIME_MAX);
        cx.state().cancel.set_deadline(deadline, cx.env());
    }
    commit::announce_global_writes(cx).await
}

/// Takes over a speculative transaction with its table locks, as a SERIALIZABLE one. `None` if it must not commit.
async fn validate(
    cx: &StatementContext,
    ticket: ProxyTicket,
    tables: &[UsedTable],
    speculation: Bytes,
) -> Option<Forwarded> {
    let defaults = Modes::of(&cx.state().active());
    let modes = Modes { isolation: IsolationLevel::Serializable, read_only: false, system_time: None, ..defaults };
    transaction::begin(&cx.session, false, Some(modes));
    cx.session.transaction().beginning = Some(Beginning::Validating(ticket));
    let StatementSnapshot { open, catalog, .. } = snapshot::begin_statement(cx).await.ok()?;
    for used in tables {
        let how = match used {
            UsedTable { is_written: true, .. } => TableUse::Write,
            UsedTable { has_locked_rows: true, .. } => TableUse::Lock,
            _ => TableUse::Read,
        };
        locks::lock_reached(cx, &catalog, catalog.table(Oid(used.oid))?, how).await.ok()?;
    }
    cx.guard(open.txn.adopt_speculation(speculation)).await.ok()?;
    Some(if open.txn.writes().count() > 0 { Forwarded::Written(Vec::new()) } else { Forwarded::Unchanged })
}

/// Does all but the commit. `None` after any error, which the gateway will meet again.
async fn execute(cx: &StatementContext, write_scope: &[Span], statement: &ForwardedStatement) -> Option<Forwarded> {
    let (cache, text) = (&cx.server().statements, &statement.text[..]);
    let declared: Vec<Oid> = statement.parameter_types.iter().copied().map(Oid).collect();
    let mut params = Vec::new();
    types::stored::take_many(&mut &statement.parameters[..], declared.len(), &mut params).ok()?;
    let found = match declared.is_empty() {
        true => cache.lookup(text, cx.fast_paths()),
        false => cache.prepare(text, &declared, cx.fast_paths()).map(Lookup::Statement),
    };
    let (prepared, literals) = match found.ok()? {
        Lookup::Statement(prepared) => (prepared, None),
        Lookup::Template(template, literals) => (template, Some(literals)),
        Lookup::Script(_) => return None,
    };
    cx.state().begin_statement(text, &prepared.source, cx.started_at);
    let request = Request { literals: literals.as_ref(), ..Request::new(&prepared, &params) };
    let is_query = write_scope.is_empty();
    let bytes_max = if is_query { ROWS_BYTES_MAX } else { usize::MAX };
    let (execution, rows) = retry(cx, Unit::Step, &mut Collect { request, bytes_max }).await.ok()?;
    let is_same_catalog = cx.catalog().version() == Some(Timestamp(statement.catalog));
    commit::check_deferred(cx, true).await.ok().filter(|()| is_same_catalog)?;
    if !is_query {
        return outcome_of(cx, write_scope, &execution, &rows);
    }
    let result = QueryResult { values: rows, is_saturated: cx.env().is_saturated() };
    (!execution.planned()?.locks).then(|| Forwarded::Read(result.encode_to_vec().into()))
}

/// What the gateway is told of a write that has run and has returned the encoded `rows`, if it then commits.
fn outcome_of(cx: &StatementContext, write_scope: &[Span], execution: &Execution, rows: &[u8]) -> Option<Forwarded> {
    let write = execution.planned()?.row_write.as_ref()?;
    let written = cx.session.open()?.txn.writes().writes_in(write_scope).ok()?;
    let Some(mut written) = written.filter(|written| written.len() as u64 == execution.row_count()) else {
        if env::sabotage("commit_outside_the_write_scope") {
            return Some(Forwarded::Written(Vec::new()));
        }
        let may_fit_next_time = write.insertion().is_some_and(Insertion::has_serial_key);
        return Some(if may_fit_next_time { Forwarded::Declined } else { Forwarded::Unsupported });
    };
    // An UPDATE has changed the key.
    if write.needs_values() && written.iter().any(|row| row.value.is_none()) {
        return Some(Forwarded::Unsupported);
    }
    if !is_actual_result(cx, &write.result(&written).ok()?, rows) {
        return Some(Forwarded::Unsupported);
    }
    if !write.needs_values() {
        written.iter_mut().for_each(|row| row.value = None);
    }
    Some(if written.is_empty() { Forwarded::Unchanged } else { Forwarded::Written(written) })
}

/// True if the statement has returned the derived rows, and has left the derived values in the session.
fn is_actual_result(cx: &StatementContext, derived: &WriteResult, rows: &[u8]) -> bool {
    let has_values = cx.state().sequences(|sequences| {
        sequences.lastval() == derived.last_values.last().copied()
            && derived.last_values.iter().all(|(sequence, value)| sequences.currval(*sequence) == Some(*value))
    });
    let mut encoded = Vec::new();
    encode(&derived.rows, &mut encoded);
    has_values && encoded == rows
}

fn encode(rows: &[Row], out: &mut Vec<u8>) {
    rows.iter().flatten().for_each(|value| types::stored::put(out, value));
}

/// One attempt, which keeps the encoded rows of the result.
struct Collect<'a> {
    request: Request<'a>,
    bytes_max: usize,
}

impl Attempt for Collect<'_> {
    type Output = (Execution, Vec<u8>);

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Self::Output> {
        let (mut execution, mut rows) = (runner::start(cx, self.request, Consumer::Draining, None).await?, Vec::new());
        while let Some(batch) = cx.guard(execution.next(usize::MAX)).await? {
            if execution.fields().is_some() {
                encode(&batch, &mut rows);
            }
            if rows.len() > self.bytes_max {
                return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the result is too large to be forwarded"));
            }
        }
        Ok((execution, rows))
    }
}
