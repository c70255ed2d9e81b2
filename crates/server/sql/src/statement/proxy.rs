//! Runs a statement that another node has [forwarded](super::forward), on the ordinary path but in a proxy session.
//!
//! It commits only if the gateway can derive the statement's whole result from the anchor: that row was changed or nothing was,
//! the RETURNING list is in its stored value, and nothing has happened to the session.

use std::sync::Arc;
use std::time::Duration;

use keyspace::{Key, Timestamp};
use peers::proto::ForwardedStatement;
use sqlstate::SqlResult;
use statement_cache::Lookup;
use txn::{Forwarded, ProxyTicket};
use types::{Oid, Row};

use super::execution::Consumer;
use super::retry::{Attempt, Unit, retry};
use super::session_context::Beginning;
use super::{Execution, Placement, Request, SessionContext, StatementContext, commit, runner, transaction};

/// The time up to the commit. A longer wait belongs at the gateway, where it can be seen and cancelled.
const TIME_MAX: Duration = Duration::from_millis(200);

/// `None` if the outcome is unknown.
pub async fn run(
    session: &Arc<SessionContext>,
    ticket: ProxyTicket,
    anchor: &Key,
    statement: &ForwardedStatement,
) -> Option<Forwarded> {
    session.state.begin_message();
    let mut cx = StatementContext::top_level(session, Placement { is_alone: true, commits: true, in_message: false });
    let limit = cx.env().now() + TIME_MAX;
    let deadline = cx.deadline.map_or(limit, |deadline| deadline.min(limit));
    session.state.cancel.set_deadline(deadline, cx.env());
    (cx.deadline, cx.started_at) = (Some(deadline), statement.started_at);
    transaction::ensure_block(session);
    session.block(|block| block.began_at = statement.started_at);
    session.transaction().beginning = Some(Beginning::Forwarded(ticket));

    let outcome = execute(&cx, anchor, statement).await.unwrap_or(Forwarded::Declined);
    let needs_client = session.state.misses_client() || !session.state.take_notices().is_empty();
    let outcome = if needs_client { Forwarded::Unsupported } else { outcome };
    if matches!(outcome, Forwarded::Declined | Forwarded::Unsupported) {
        transaction::abort(session).await;
        return Some(outcome);
    }
    match commit::commit(&cx).await {
        Ok(()) => Some(outcome),
        Err(error)
            if error.state() == sqlstate::SERIALIZATION_FAILURE || error.state() == sqlstate::UNIQUE_VIOLATION =>
        {
            Some(Forwarded::Declined)
        }
        Err(_) => None,
    }
}

/// Does all but the commit. `None` after any error, which the gateway will meet again.
async fn execute(cx: &StatementContext, anchor: &Key, statement: &ForwardedStatement) -> Option<Forwarded> {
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
    let (execution, rows) = retry(cx, Unit::Step, &mut Collect(request)).await.ok()?;
    let is_same_catalog = cx.catalog().version() == Some(Timestamp(statement.catalog));
    commit::check_deferred(cx, true).await.ok().filter(|()| is_same_catalog)?;

    let outcome = cx.session.open()?.txn.outcome_at(anchor).ok()?;
    Some(match (outcome, execution.row_count(), &rows[..]) {
        (Some(Forwarded::Unchanged), 0, []) => Forwarded::Unchanged,
        (Some(Forwarded::Written(_)), 1, []) => Forwarded::Written(None),
        (Some(Forwarded::Written(Some(value))), 1, [row]) => {
            let derived = execution.planned()?.row_write.as_ref()?.returned(anchor, &value).ok()?;
            if stored(&derived) == stored(row) { Forwarded::Written(Some(value)) } else { Forwarded::Unsupported }
        }
        _ => Forwarded::Unsupported,
    })
}

fn stored(row: &Row) -> Vec<u8> {
    let mut bytes = Vec::new();
    row.iter().for_each(|value| types::stored::put(&mut bytes, value));
    bytes
}

/// One attempt, which keeps the rows of RETURNING.
struct Collect<'a>(Request<'a>);

impl Attempt for Collect<'_> {
    type Output = (Execution, Vec<Row>);

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Self::Output> {
        let (mut execution, mut rows) = (runner::start(cx, self.0, Consumer::Draining, None).await?, Vec::new());
        while let Some(batch) = cx.guard(execution.next(usize::MAX)).await? {
            if execution.fields().is_some() {
                rows.extend(batch);
            }
        }
        Ok((execution, rows))
    }
}
