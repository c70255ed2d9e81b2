//! # The last resort
//!
//! A majority of a range's replicas is gone for good. One that is left goes on alone: whatever it has is the range from
//! then on. That gives up what Raft promises, so nothing here happens by itself. An operator looks at stopped stores,
//! decides for all of them together (`node/recovery`), and each is changed with one batch:
//!
//! ```text
//!   replay         applies what is known to be committed, as every start does
//!   remains        what is there then: whoever decides compares it with what others have
//!   settle         the whole log of a replica that will stand alone counts, also what no quorum is known to have
//!   stand_alone    it is the only voter of its range          ┐
//!   remove         a replica that is not needed any more      │ one batch
//!   begin_empty    a range of which nothing is left           │
//!   give_up        nodes that are not listened to any more    ┘
//! ```
//!
//! `distrust` is for a single store that has lost a part of its log.
//!
//! * **Who comes back by mistake is not believed.** What a node that was given up sends is not even read. Replicas on
//!   nodes that the operator has missed learn from the epoch, which is far above theirs, that they are members no more.
//! * **Everything is applied before the epoch changes**: entries of the log count only under that of their evaluation.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::Env;
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, Timestamp};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{BoxFuture, Network, NetworkError, RaftEnvelope, Request, Response};
use storage::{Batch, Durability, Engine, RaftLog};

use crate::consensus::{begin_alone, begin_log, commit_all};
use crate::format::state::{self, Applied, INITIAL_INDEX, INITIAL_TERM, Identity, Members};
use crate::log_loop::LogLoop;
use crate::shared::{Shared, StoreConfig};

/// What a stopped store has of one range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remains {
    pub identity: Identity,
    pub applied: Applied,
    /// Term and index of the last entry of its log. Of two replicas the one with the higher pair has whatever a quorum
    /// ever had, as far as either has it.
    pub last: (u64, u64),
    /// Why it is out of use, or will be.
    pub defect: Option<String>,
}

/// Nobody may use the store meanwhile. Repeating it is harmless.
pub fn replay(env: &Env, node: NodeId, engine: &Arc<dyn Engine>) -> storage::Result<()> {
    replay_keeping(env, node, engine, BTreeSet::new())
}

fn replay_keeping(env: &Env, node: NodeId, engine: &Arc<dyn Engine>, kept: BTreeSet<RangeId>) -> storage::Result<()> {
    let (shared, inputs) = Shared::new(StoreConfig {
        env: env.clone(),
        node,
        engine: engine.clone(),
        network: Arc::new(Nobody),
        on_fatal: Box::new(|_| {}),
    })?;
    LogLoop::new(shared, inputs).replay(kept)
}

/// Of every range that has a replica here.
pub fn remains(engine: &Arc<dyn Engine>) -> storage::Result<Vec<Remains>> {
    let snapshot = engine.snapshot();
    let mut found = Vec::new();
    for identity in state::identities(&**engine)? {
        let range = identity.descriptor.id;
        let (last, damage) = match RaftLog::open(engine.clone(), range.0) {
            Ok(log) => ((log.term(log.last_index())?.unwrap_or_default(), log.last_index()), None),
            Err(storage::Error::Corrupt(what)) => ((0, 0), Some(what)),
            Err(error) => return Err(error),
        };
        let defect = state::defect(&**engine, range)?.or(damage);
        found.push(Remains { applied: state::applied(&*snapshot, range)?, identity, last, defect });
    }
    Ok(found)
}

/// Applies all that the logs of these ranges hold, but for what cannot be read or applied.
pub fn settle(env: &Env, node: NodeId, engine: &Arc<dyn Engine>, ranges: &BTreeSet<RangeId>) -> storage::Result<()> {
    let mut batch = Batch::new();
    for range in ranges {
        match RaftLog::open(engine.clone(), range.0) {
            Ok(mut log) => commit_all(&mut log, &mut batch)?,
            Err(storage::Error::Corrupt(_)) => RaftLog::erase(range.0, &mut batch),
            Err(error) => return Err(error),
        }
        // Nobody else has the range: it is looked at again.
        state::forget_defect(&mut batch, *range);
    }
    engine.write(&batch, Durability::Logged)?;
    engine.sync()?;
    replay_keeping(env, node, engine, ranges.clone())
}

/// The replica of `range` here, on `node`, becomes its only voter, under `epoch` or a later one. `end`: from there on
/// its keys belong to ranges of which it has not heard. `false`: it has become part of another range.
pub fn stand_alone(
    engine: &Arc<dyn Engine>,
    node: NodeId,
    range: RangeId,
    epoch: Epoch,
    end: Option<&Key>,
    batch: &mut Batch,
) -> storage::Result<bool> {
    let snapshot = engine.snapshot();
    let Some(mut identity) = state::identity(&*snapshot, range)? else { return Ok(false) };
    let applied = state::applied(&*snapshot, range)?;
    let replica = ReplicaDescriptor { node, replica: identity.replica, role: ReplicaRole::Voter };
    identity.members = Members { voters: vec![identity.replica.0], ..Members::default() };
    let RangeDescriptor { epoch: now, span, replicas, .. } = &mut identity.descriptor;
    *replicas = vec![replica];
    *now = Epoch { config: epoch.config.max(now.config + 1), span: epoch.span.max(now.span + 1) };
    if let Some(end) = end.filter(|end| **end < span.end) {
        mvcc::clear_span(&Span::new(end.clone(), span.end.clone()), batch);
        span.end = end.clone();
    }
    // The range that it was frozen for cannot take it in any more: that needs this very epoch.
    identity.merging = identity.merging.filter(|merging| !merging.is_frozen());
    state::put_identity(batch, &identity);
    state::forget_defect(batch, range);
    let mut log = RaftLog::open(engine.clone(), range.0)?;
    begin_alone(&mut log, applied.index, applied.term, batch)?;
    Ok(true)
}

/// The replica here goes, and neither it nor an earlier one comes back. `false`: there is none.
pub fn remove(engine: &Arc<dyn Engine>, range: RangeId, batch: &mut Batch) -> storage::Result<bool> {
    let Some(identity) = state::identity(&*engine.snapshot(), range)? else { return Ok(false) };
    if identity.has_state() {
        mvcc::clear_span(&identity.descriptor.span, batch);
    }
    state::destroy(batch, range, identity.replica);
    RaftLog::erase(range.0, batch);
    Ok(true)
}

/// A new range without a row, with its only replica here.
pub fn begin_empty(
    engine: &Arc<dyn Engine>,
    node: NodeId,
    (range, span, epoch): (RangeId, Span, Epoch),
    batch: &mut Batch,
) -> storage::Result<()> {
    let replica = ReplicaId(1);
    let replicas = vec![ReplicaDescriptor { node, replica, role: ReplicaRole::Voter }];
    let members = Members { voters: vec![replica.0], ..Members::default() };
    mvcc::clear_span(&span, batch);
    let descriptor = RangeDescriptor { id: range, epoch, span, replicas };
    let identity = Identity { replica, descriptor, members, garbage_floor: Timestamp::ZERO, merging: None };
    state::put_identity(batch, &identity);
    let applied = Applied { index: INITIAL_INDEX, term: INITIAL_TERM, ..Applied::default() };
    state::put_applied(batch, range, &applied);
    begin_log(&mut RaftLog::open(engine.clone(), range.0)?, batch);
    Ok(())
}

/// The store has lost writes that its replicas had acknowledged. Those that others have, too, may not vote or
/// acknowledge as if they had them: they stay out of use until they are made anew. Says how many these are, and how
/// many are all that is left of their ranges and go on.
pub fn distrust(engine: &dyn Engine) -> storage::Result<(Batch, usize, usize)> {
    let identities = state::identities(engine)?;
    let shared = identities.iter().filter(|identity| identity.descriptor.replicas.len() > 1);
    let (mut batch, mut count) = (Batch::new(), 0);
    for identity in shared {
        state::put_defect(&mut batch, identity.descriptor.id, "a part of its log was lost");
        count += 1;
    }
    Ok((batch, count, identities.len() - count))
}

/// Nothing that these nodes send is believed here any more.
pub fn give_up(engine: &Arc<dyn Engine>, nodes: &BTreeSet<NodeId>, batch: &mut Batch) -> storage::Result<()> {
    let mut all = state::given_up(&**engine)?;
    all.extend(nodes);
    state::put_given_up(batch, &all);
    Ok(())
}

/// The network of a store that is not in use.
struct Nobody;

impl Network for Nobody {
    fn call(&self, to: NodeId, _: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        Box::pin(std::future::ready(Err(NetworkError::Unreachable(to))))
    }

    fn send_raft(&self, _: NodeId, _: Vec<RaftEnvelope>) {}
}
