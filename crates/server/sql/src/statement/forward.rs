//! The fast paths for a write of a few rows whose leader is another node (docs/internals/decisions/0090-forwarded-writes.md).
//!
//! A statement that is alone in its transaction is sent to that node, where a [`proxy`](super::proxy) runs it. The proxy either
//! succeeds promptly or declines, and the statement then runs here. So errors, long lock waits and cancellations all take the
//! general path. In a transaction block, the first lock request also fetches the timestamp.
//!
//! A statement is forwarded if it is a [`RowWrite`] of a table without partitions, has no join, subquery, trigger or user
//! function, and uses sequences only to fill the columns of an INSERT. Its session must never have created a temporary object,
//! and must have neither an advisory lock nor a low priority.
//!
//! The gateway chooses the transaction's id, a deadline three recent response times ahead, but at least half a second, and the
//! *write scope*: the rows' keys, or for a serial key the 8,192 values after the session's `currval`. It derives RETURNING and
//! `currval` from the rows written there, which it searches for after a lost response. Each response brings an unused timestamp,
//! which serves as an id for ten seconds.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use catalog::Catalog;
use catalog_store::sequence::value_key;
use env::{FastPath, TaskPriority};
use executor::{Insertion, RowWrite, WriteScope};
use gateway::carried::{CarriedValues, sequence_descriptor};
use gateway::proxies::image_of;
use keyspace::{Key, NodeId, Span};
use peers::proto::{ForwardedStatement, GeneratedValues, SequenceValues};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use statement_cache::Shortcut;
use syntax::ast::Statement;
use txn::{Forwarded, TxnError};
use types::{Datum, Oid};

use super::planning::Invocation;
use super::{Execution, Planned, Request, StatementContext, locks};

/// A larger statement gains little, and the proxy keeps session images in memory.
pub(super) const STATEMENT_BYTES_MAX: usize = 32 << 10;

/// A statement as it is planned under the session's last catalog, which may be outdated.
pub struct Expected {
    planned: Arc<Planned>,
    write_scope: WriteScope,
    catalog: Arc<Catalog>,
}

/// True if the cluster can run a statement of this session at another node.
pub fn has_proxies(cx: &StatementContext) -> bool {
    // A proxy would run the statement at the normal priority.
    cx.server().config.txn.may_begin_elsewhere() && TaskPriority::current() == TaskPriority::Normal
}

/// True if the statement is a write, and the cluster can run such a write at another node.
pub fn may_apply(cx: &StatementContext, request: Request<'_>) -> bool {
    matches!(request.prepared.statement, Some(Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_)))
        && has_proxies(cx)
}

/// Plans a statement under the session's last catalog. `None` unless it could begin to run with that plan at once.
pub(super) fn expected_plan(cx: &StatementContext, request: Request<'_>) -> Option<(Invocation, Arc<Catalog>)> {
    // A session with temporary objects has a catalog of its own, which has no version.
    let catalog = Some(cx.catalog()).filter(|it| it.version().is_some() && request.outdated_input(it).is_none())?;
    let invocation = request.plan(cx, &catalog).ok()?;
    let planned = &invocation.planned;
    let may_run = planned.current_of.is_empty()
        && planned.denial.is_none()
        && request.check_result_type(planned).is_ok()
        && !locks::may_be_contested(cx, planned);
    may_run.then_some((invocation, catalog))
}

/// The statement for a proxy. `None` if a parameter cannot be sent.
pub(super) fn statement_of(
    cx: &StatementContext,
    request: Request<'_>,
    planned: &Planned,
    catalog: &Catalog,
) -> Option<ForwardedStatement> {
    let declared = planned.params.get(..request.params.len())?;
    // The stored form of a row lacks its type.
    if declared.iter().any(|ty| ty.has_parts()) {
        return None;
    }
    let mut parameters = Vec::new();
    request.params.iter().for_each(|value| types::stored::put(&mut parameters, value));
    Some(ForwardedStatement {
        session: session_image(cx),
        text: request.literals.map_or_else(|| request.prepared.text(), |it| it.text()).to_owned(),
        parameter_types: declared.iter().map(|ty| ty.oid.0).collect(),
        parameters,
        catalog: catalog.version()?.0,
        started_at: cx.started_at,
        ..ForwardedStatement::default()
    })
}

impl Expected {
    pub fn of(cx: &StatementContext, request: Request<'_>) -> Option<Expected> {
        let (Invocation { planned, slots, .. }, catalog) = expected_plan(cx, request)?;
        let write = planned.row_write.as_ref()?;
        let write_scope = write_scope_of(cx, write, &slots, &catalog)?;
        let proxy = cx.server().config.txn.proxy_of(&write_scope.spans)?;
        let applies = write.insertion().is_none_or(|insertion| saves_requests(cx, insertion, proxy, &catalog))
            && !has_own_slice(cx, write);
        applies.then_some(Expected { planned, write_scope, catalog })
    }

    /// The row whose lock is the statement's first request.
    pub fn into_first_lock(mut self) -> Option<Key> {
        self.write_scope.spans.pop().filter(|_| self.write().locks_row_first()).map(|row| row.start)
    }

    /// True unless the statement is known to need more than a proxy provides.
    pub fn is_portable(&self) -> bool {
        self.planned.needs.allow(Shortcut::Forwarding) && !self.planned.needs_client.load(Ordering::Relaxed)
    }

    /// `None` if the statement has to run here.
    pub async fn forward(mut self, cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
        let Some(statement) = self.encode(cx, request) else { return Ok(None) };
        let unused = cx.session.transaction().prefetched.take().and_then(|prefetched| prefetched.timestamp);
        let forwarding = cx.guard(cx.server().config.txn.prepare_forwarding(unused)).await?;
        if let Some(row_ids) = self.write().insertion().and_then(|it| it.row_ids(forwarding.lifetime())) {
            self.write_scope.spans = vec![row_ids];
        }
        cx.state().cancel.check()?;
        // Like a commit, the request cannot be cancelled.
        let reply = forwarding.send(&self.write_scope.spans, statement).await;
        let outcome = match reply.outcome {
            Some(outcome) => outcome,
            None => cx.guard(forwarding.resolve(&self.write_scope.spans)).await.map_err(as_unknown)?,
        };
        let written = match outcome {
            Forwarded::Written(written) => written,
            Forwarded::Unchanged | Forwarded::Read(_) => Vec::new(),
            refusal @ (Forwarded::Declined | Forwarded::Unsupported) => {
                self.planned.needs_client.fetch_or(matches!(refusal, Forwarded::Unsupported), Ordering::Relaxed);
                if let Some(returned) =
                    GeneratedValues::decode(reply.generated).ok().filter(|it| !it.sequences.is_empty())
                {
                    self.carry(cx, returned);
                }
                return cx.state().cancel.check().map(|()| None);
            }
        };
        if let Some(footprint) = reply.footprint {
            cx.session.transaction().count_commit(footprint);
        }
        let result = self.write().result(&written).map_err(as_unknown)?;
        for (sequence, value) in result.last_values {
            cx.state().sequences(|sequences| sequences.note_nextval(sequence, value));
        }
        cx.fast_paths().count(FastPath::ForwardedStatement);
        Ok(Some(Execution::of_finished(self.planned, written.len(), result.rows)))
    }

    fn write(&self) -> &RowWrite {
        self.planned.row_write.as_ref().expect("the write scope was made from it")
    }

    /// Keeps sequence values for the case that the statement runs here.
    fn carry(&self, cx: &StatementContext, values: GeneratedValues) {
        let values = CarriedValues::new(values, &self.catalog);
        cx.state().carried(|carried| *carried = values);
    }

    /// Names the sequences of an INSERT, and takes the values of those with a cache from the session. `None` if it has too few.
    fn lend_values(&self, cx: &StatementContext, insertion: &Insertion) -> Option<GeneratedValues> {
        let (mut lent, mut has_all) = (GeneratedValues::default(), true);
        for oid in insertion.sequences() {
            let descriptor = sequence_descriptor(&self.catalog, oid)?;
            let wanted = if descriptor.cache > 1 { insertion.row_count() } else { 0 };
            let pop = |_| cx.state().sequences(|sequences| sequences.blocks.pop(oid, descriptor));
            let values: Vec<i64> = (0..wanted).map_while(pop).collect();
            has_all &= values.len() == wanted;
            lent.sequences.push(SequenceValues { oid: oid.0, values });
        }
        if lent.sequences.iter().any(|sequence| !sequence.values.is_empty()) {
            self.carry(cx, lent.clone());
        }
        has_all.then(|| GeneratedValues { random: self.write_scope.random.clone(), ..lent })
    }

    /// `None` if the statement cannot be forwarded.
    fn encode(&self, cx: &StatementContext, request: Request<'_>) -> Option<Bytes> {
        let mut statement = statement_of(cx, request, &self.planned, &self.catalog)?;
        if let Some(insertion) = self.write().insertion() {
            statement.generated = Some(self.lend_values(cx, insertion)?);
        }
        let write_scope_bytes: usize = self.write_scope.spans.iter().map(|span| span.start.len()).sum();
        (statement.encoded_len() + write_scope_bytes <= STATEMENT_BYTES_MAX).then(|| statement.encode_to_vec().into())
    }
}

/// `None` if the keys that the statement writes cannot be foreseen.
fn write_scope_of(cx: &StatementContext, write: &RowWrite, slots: &[Datum], catalog: &Catalog) -> Option<WriteScope> {
    let Some(insertion) = write.insertion() else {
        return Some(WriteScope { spans: vec![Span::point(write.key(slots).ok()??)], random: Vec::new() });
    };
    let last_value = |oid: Oid| {
        Some((cx.state().sequences(|sequences| sequences.currval(oid))?, sequence_descriptor(catalog, oid)?.increment))
    };
    let scope = cx.eval_scope();
    insertion.write_scope(&scope.eval().with_params(slots), last_value)
}

/// The forwarded statement takes the place of the commit, so it pays off only if the proxy is closer to the other requests.
fn saves_requests(cx: &StatementContext, insertion: &Insertion, proxy: NodeId, catalog: &Catalog) -> bool {
    let sequences = insertion.sequences().filter_map(|oid| sequence_descriptor(catalog, oid));
    let allocations = sequences.filter(|sequence| sequence.cache <= 1).map(|sequence| value_key(sequence.storage));
    insertion.locking_reads() + cx.server().config.txn.requests_saved(proxy, allocations) > 0
}

/// True if the rows go to a slice that this gateway has taken for itself, and not to the write scope.
fn has_own_slice(cx: &StatementContext, write: &RowWrite) -> bool {
    let slices = write.insertion().and_then(Insertion::slices);
    slices.is_some_and(|slices| cx.server().config.txn.slice_for_lone_insert(slices).is_some())
}

pub(super) fn session_image(cx: &StatementContext) -> Vec<u8> {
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
