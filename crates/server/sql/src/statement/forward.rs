//! The fast paths for a write of one row whose leader is another node (docs/internals/decisions/0090-forwarded-writes.md).
//!
//! A statement that is alone in its transaction is sent to that node, where a [`proxy`](super::proxy) runs it. The proxy either
//! succeeds promptly or declines, and the statement then runs here. So errors, long lock waits and cancellations all take the
//! general path. In a transaction block, the first lock request also fetches the timestamp.
//!
//! A statement is forwarded if it is an UPDATE or DELETE by the primary key of a table without partitions, has no join,
//! subquery, trigger, user function or sequence, and returns at most plain columns of an UPDATE. Its session must never
//! have created a temporary object, and must have neither an advisory lock nor a low priority.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use env::{FastPath, TaskPriority};
use gateway::proxies::image_of;
use keyspace::{Key, Timestamp};
use peers::proto::ForwardedStatement;
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Statement;
use txn::{Forwarded, TxnError};

use super::session_context::Beginning;
use super::{Execution, Planned, Request, StatementContext, locks};

/// A larger statement gains little, and the proxy keeps session images in memory.
const STATEMENT_BYTES_MAX: usize = 32 << 10;

/// A statement as it is planned under the session's last catalog, which may be outdated.
struct Expected {
    planned: std::sync::Arc<Planned>,
    key: Key,
    catalog: Timestamp,
}

/// Precedes a client's statement. `None` if that has to run here.
pub async fn try_elsewhere(cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
    let applies = matches!(request.prepared.statement, Some(Statement::Update(_) | Statement::Delete(_)))
        && cx.fast_paths().are_enabled()
        // A proxy would run the statement at the normal priority.
        && TaskPriority::current() == TaskPriority::Normal
        && cx.server().config.txn.may_begin_elsewhere();
    if !applies {
        return Ok(None);
    }
    match cx.session.block(|block| block.explicit && !block.has_begun && !block.has_savepoints()) {
        Some(true) => {
            let expected = Expected::of(cx, request).filter(|it| it.planned.point_update().is_some());
            cx.session.transaction().beginning = expected.map(|it| Beginning::WithLock(it.key));
        }
        // A retry means that the proxy has declined.
        None if cx.placement.is_alone && cx.session.transaction().retries.aborted.1 == 0 => {
            if let Some(expected) = Expected::of(cx, request) {
                return Box::pin(expected.forward(cx, request)).await;
            }
        }
        Some(false) | None => {}
    }
    Ok(None)
}

impl Expected {
    /// A session with temporary objects has a catalog of its own, which has no version.
    fn of(cx: &StatementContext, request: Request<'_>) -> Option<Expected> {
        let catalog = Some(cx.catalog()).filter(|it| request.outdated_input(it).is_none())?;
        let version = catalog.version()?;
        let invocation = request.plan(cx, &catalog).ok().filter(|it| it.planned.current_of.is_empty())?;
        let planned = invocation.planned;
        let key = planned.row_write.as_ref()?.key(&invocation.slots).ok()??;
        let may_run = planned.denial.is_none()
            && request.check_result_type(&planned).is_ok()
            && !locks::may_be_contested(cx, &planned);
        (may_run && cx.server().config.txn.is_led_elsewhere(&key)).then_some(Expected {
            planned,
            key,
            catalog: version,
        })
    }

    async fn forward(&self, cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
        // The proxy would commit even if this node had lost the session's advisory locks by then (protocol.md, rule 59).
        if cx.state().advisory.holds_any() {
            return Ok(None);
        }
        let Some(statement) = self.encode(cx, request) else { return Ok(None) };
        let unused = cx.session.transaction().prefetched.take().map(|prefetched| prefetched.timestamp.at);
        let forwarding = cx.guard(cx.server().config.txn.prepare_forwarding(&self.key, unused)).await?;
        cx.state().cancel.check()?;
        // Like a commit, the request cannot be cancelled.
        let outcome = match forwarding.send(statement).await {
            Some(outcome) => outcome,
            None => cx.guard(forwarding.resolve()).await.map_err(as_unknown)?,
        };
        let planned = self.planned.clone();
        let execution = match outcome {
            Forwarded::Written(value) => {
                let returning = planned.fields().and(planned.row_write.as_ref());
                let row = returning.map(|write| write.returned(&self.key, &value.unwrap_or_default()));
                Execution::of_forwarded(planned, row.transpose().map_err(as_unknown)?)
            }
            Forwarded::Unchanged => Execution::of_point_update(planned, false),
            Forwarded::Declined => return cx.state().cancel.check().map(|()| None),
            Forwarded::Unsupported => {
                planned.needs_client.store(true, Ordering::Relaxed);
                return cx.state().cancel.check().map(|()| None);
            }
        };
        cx.fast_paths().count(FastPath::ForwardedWrite);
        Ok(Some(execution))
    }

    /// `None` if the statement cannot be forwarded.
    fn encode(&self, cx: &StatementContext, request: Request<'_>) -> Option<Bytes> {
        let declared = self.planned.params.get(..request.params.len())?;
        // The stored form of a row lacks its type.
        if self.planned.needs_client.load(Ordering::Relaxed) || declared.iter().any(|ty| ty.has_parts()) {
            return None;
        }
        let mut parameters = Vec::new();
        request.params.iter().for_each(|value| types::stored::put(&mut parameters, value));
        let statement = ForwardedStatement {
            session: session_image(cx),
            text: request.literals.map_or_else(|| request.prepared.text(), |it| it.text()).to_owned(),
            parameter_types: declared.iter().map(|ty| ty.oid.0).collect(),
            parameters,
            catalog: self.catalog.0,
            started_at: cx.started_at,
        };
        (statement.encoded_len() <= STATEMENT_BYTES_MAX).then(|| statement.encode_to_vec().into())
    }
}

fn session_image(cx: &StatementContext) -> Vec<u8> {
    let generation = cx.state().settings(|settings| settings.generation());
    let kept = cx.session.transaction().image.take().filter(|(made_at, _)| *made_at == generation);
    let image = kept.map_or_else(|| image_of(cx.state()), |(_, image)| image);
    cx.session.transaction().image = Some((generation, image.clone()));
    image
}

/// Any other error would tell the client that the statement has had no effect.
fn as_unknown(error: SqlError) -> SqlError {
    match error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN {
        true => error,
        false => TxnError::OutcomeUnknown { why: error.0.message }.into(),
    }
}
