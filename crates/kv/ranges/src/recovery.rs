//! Offline recovery after the loss of a quorum.
//!
//! When a majority of a range's replicas is permanently lost, one survivor continues alone with whatever data it has.
//! That forfeits Raft's guarantees, so it never happens automatically. An operator inspects the stopped stores and
//! decides for all of them together (`recovery`). Each store is then changed with one batch:
//!
//! ```text
//!   replay         applies the entries that are known to be committed, as every start does
//!   remains        reports the resulting state, which the operator's plan compares across stores
//!   settle         applies the whole log of a surviving replica, including entries that may be uncommitted
//!   stand_alone    makes it the only voter of its range           ┐
//!   remove         deletes a replica that is no longer needed     │ one batch
//!   begin_empty    recreates a range that has no survivor         │
//!   mark_lost      excludes the lost nodes                        ┘
//! ```
//!
//! `distrust` is for a single store that has lost a part of its log.
//!
//! * **A lost node that returns is ignored.** Its messages are dropped unread. Replicas on nodes that the operator has
//!   missed learn of their removal from the much higher epoch.
//! * **The log is applied before the epoch changes**, because an entry takes effect only under the epoch of its
//!   evaluation.

mod point;

pub use self::point::RecoveryPoint;
use std::collections::BTreeSet;
use std::sync::Arc;

use env::Env;
use keyspace::{Epoch, NodeId, RangeId, ReplicaId, SpanSet, Timestamp};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{BoxFuture, Network, NetworkError, RaftEnvelope, Request, Response};
use storage::{Batch, Durability, Engine, RaftLog};

use crate::consensus::{begin_alone, begin_log, commit_all};
use crate::format::state::{self, Applied, INITIAL_INDEX, INITIAL_TERM, Identity, Members};
use crate::log_loop::LogLoop;
use crate::shared::{Shared, StoreConfig};

/// The state of one range in a stopped store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remains {
    pub identity: Identity,
    pub applied: Applied,
    /// The term and index of the last log entry. Of two replicas, the one with the higher pair has every committed
    /// entry that the other has.
    pub last: (u64, u64),
    /// Why the replica is or will be quarantined.
    pub defect: Option<String>,
}

/// The store must be stopped. It is idempotent.
pub fn replay(env: &Env, node: NodeId, engine: &Arc<dyn Engine>) -> storage::Result<()> {
    replay_keeping(env, node, engine, BTreeSet::new())
}

fn replay_keeping(env: &Env, node: NodeId, engine: &Arc<dyn Engine>, kept: BTreeSet<RangeId>) -> storage::Result<()> {
    let (shared, inputs) = Shared::new(StoreConfig {
        cache_bytes: 0,
        pinned_memory: env::PinnedMemory::default(),
        env: env.clone(),
        node,
        engine: engine.clone(),
        network: Arc::new(NoNetwork),
        on_fatal: Box::new(|_| {}),
    })?;
    LogLoop::new(shared, inputs).replay(kept)
}

/// The state of every range that has a replica here.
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

/// Applies the whole logs of these ranges, as far as they can be read and applied.
pub fn settle(env: &Env, node: NodeId, engine: &Arc<dyn Engine>, ranges: &BTreeSet<RangeId>) -> storage::Result<()> {
    let mut batch = Batch::new();
    for range in ranges {
        match RaftLog::open(engine.clone(), range.0) {
            Ok(mut log) => commit_all(&mut log, &mut batch)?,
            Err(storage::Error::Corrupt(_)) => RaftLog::erase(range.0, &mut batch),
            Err(error) => return Err(error),
        }
        // No other replica exists, so this one is tried again.
        state::forget_defect(&mut batch, *range);
    }
    engine.write(&batch, Durability::Logged)?;
    engine.sync()?;
    replay_keeping(env, node, engine, ranges.clone())
}

/// Makes the local replica of `range`, on `node`, its only voter, under `epoch` or a later one. Its keys outside `kept`
/// belong to ranges from splits that it has missed. Returns false if the range has been subsumed.
pub fn stand_alone(
    engine: &Arc<dyn Engine>,
    node: NodeId,
    range: RangeId,
    epoch: Epoch,
    kept: Option<&SpanSet>,
    batch: &mut Batch,
) -> storage::Result<bool> {
    let snapshot = engine.snapshot();
    let Some(mut identity) = state::identity(&*snapshot, range)? else { return Ok(false) };
    let applied = state::applied(&*snapshot, range)?;
    let replica = ReplicaDescriptor { node, replica: identity.replica, role: ReplicaRole::Voter };
    identity.members = Members { voters: vec![identity.replica.0], ..Members::default() };
    let RangeDescriptor { epoch: now, spans, replicas, .. } = &mut identity.descriptor;
    *replicas = vec![replica];
    *now = Epoch { config: epoch.config.max(now.config + 1), span: epoch.span.max(now.span + 1) };
    if let Some(kept) = kept {
        assert!(kept.contains(spans.start()), "a range keeps its lowest key");
        state::clear_data(batch, &spans.difference(kept));
        *spans = spans.intersection(kept);
    }
    // The new epoch prevents the merge that it was frozen for.
    identity.merging = identity.merging.filter(|merging| !merging.is_frozen());
    state::put_identity(batch, &identity);
    state::forget_defect(batch, range);
    let mut log = RaftLog::open(engine.clone(), range.0)?;
    begin_alone(&mut log, applied.index, applied.term, batch)?;
    Ok(true)
}

/// Removes the local replica, so that neither it nor an earlier one can return. Returns false if there is none.
pub fn remove(engine: &Arc<dyn Engine>, range: RangeId, batch: &mut Batch) -> storage::Result<bool> {
    let Some(identity) = state::identity(&*engine.snapshot(), range)? else { return Ok(false) };
    if identity.has_state() {
        state::clear_data(batch, &identity.descriptor.spans);
    }
    state::destroy(batch, range, identity.replica);
    RaftLog::erase(range.0, batch);
    Ok(true)
}

/// Creates an empty range whose only replica is here.
pub fn begin_empty(
    engine: &Arc<dyn Engine>,
    node: NodeId,
    (range, spans, epoch): (RangeId, SpanSet, Epoch),
    batch: &mut Batch,
) -> storage::Result<()> {
    let replica = ReplicaId(1);
    let replicas = vec![ReplicaDescriptor { node, replica, role: ReplicaRole::Voter }];
    let members = Members { voters: vec![replica.0], ..Members::default() };
    state::clear_data(batch, &spans);
    let descriptor = RangeDescriptor { id: range, epoch, spans, replicas };
    let identity = Identity { replica, descriptor, members, gc_threshold: Timestamp::ZERO, merging: None };
    state::put_identity(batch, &identity);
    let applied = Applied { index: INITIAL_INDEX, term: INITIAL_TERM, ..Applied::default() };
    state::put_applied(batch, range, &applied);
    begin_log(&mut RaftLog::open(engine.clone(), range.0)?, batch);
    Ok(())
}

/// Quarantines the replicas of a store that has lost acknowledged writes, so that they cannot vote and are replaced.
/// Sole replicas continue. Returns the counts of quarantined and of continuing replicas.
pub fn distrust(engine: &Arc<dyn Engine>) -> storage::Result<(Batch, usize, usize)> {
    let identities = state::identities(&**engine)?;
    let (mut batch, mut count) = (Batch::new(), 0);
    for identity in &identities {
        reconnect_log(engine, identity.descriptor.id, &mut batch)?;
        if identity.descriptor.replicas.len() > 1 {
            state::put_defect(&mut batch, identity.descriptor.id, "a part of its log was lost");
            count += 1;
        }
    }
    Ok((batch, count, identities.len() - count))
}

/// Restarts a log after the applied state, if what is left of the log does not reach that state.
fn reconnect_log(engine: &Arc<dyn Engine>, range: RangeId, batch: &mut Batch) -> storage::Result<()> {
    let applied = match state::installing(&**engine, range)? {
        Some(snapshot) => snapshot.applied,
        None => state::applied(&*engine.snapshot(), range)?,
    };
    let mut log = match RaftLog::open(engine.clone(), range.0) {
        Ok(log) if applied.index == 0 || log.term(applied.index)? == Some(applied.term) => return Ok(()),
        Ok(log) => log,
        Err(storage::Error::Corrupt(_)) => {
            RaftLog::erase(range.0, batch);
            RaftLog::empty(engine.clone(), range.0)
        }
        Err(error) => return Err(error),
    };
    begin_alone(&mut log, applied.index, applied.term, batch)
}

/// Makes the store ignore all messages from these nodes.
pub fn mark_lost(engine: &Arc<dyn Engine>, nodes: &BTreeSet<NodeId>, batch: &mut Batch) -> storage::Result<()> {
    let mut all = state::lost_nodes(&**engine)?;
    all.extend(nodes);
    state::put_lost_nodes(batch, &all);
    Ok(())
}

/// The network of a stopped store.
pub(crate) struct NoNetwork;

impl Network for NoNetwork {
    fn call(&self, to: NodeId, _: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        Box::pin(std::future::ready(Err(NetworkError::Unreachable(to))))
    }

    fn send_raft(&self, _: NodeId, _: Vec<RaftEnvelope>) {}
}
