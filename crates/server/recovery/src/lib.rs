//! Offline recovery of a cluster that has permanently lost a majority.
//!
//! The steps of `cairn recover`, on stopped nodes (docs/operations/recovery.md, "Loss of a majority"):
//!
//! ```text
//!   look     on every surviving node          its replicas                ──► Report
//!   plan     anywhere                         the survivors, the losses   ──► Plan
//!   apply    on every surviving node          its part, in one batch
//! ```
//!
//! [`accept_loss`] lets a single node start again after it has lost a part of its log.
//!
//! [`ranges::recovery`] changes the replicas, and [`placement::recovery`] the state of the system range.

mod counters;
mod file;
mod plan;
mod rollback;
mod splits;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use catalog::{FIRST_RESERVED_STORAGE, LAST_RESERVED_STORAGE};
use catalog_store::sequence::value_key;
use env::Env;
use file::{Point, Rollback};
use keyspace::{Epoch, Key, NodeId, RangeId, SYSTEM_RANGE, Span, SpanSet, TableId, Timestamp, encoding, table_span};
use placement::recovery::{Survived, catch_up, known};
use placement::version::{self, VERSIONS};
use ranges::format::merging::Merging;
use ranges::format::state;
use ranges::recovery::RecoveryPoint;
use ranges::recovery::{self, Remains};
use rpc::cluster::{IdKind, NodeInfo};
use rpc::codec;
use rpc::range::RangeDescriptor;
use storage::{
    Batch, Durability, Engine, Family, Identity, Member, RocksEngine, RocksOptions, Snapshot, StoreDirectory, StoreKeys,
};

use file::{Action, Bounds, Hex, Known, Place, Replica, Spans, Step};
pub use file::{Plan, Report};
use membership::{Generations, PEERS_KEY, converted_version, load_peers, load_version};
pub use plan::{PlanOptions, plan};

/// The key of the last plan that was applied here.
const APPLIED: &[u8] = b"n/recovered";

/// Why a step has changed nothing. Each is one sentence for an operator.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The directory or the plan does not fit.
    #[error("{0}")]
    Refused(String),
}

/// The data directory of a stopped node, which is locked while this exists.
pub struct Stopped {
    env: Env,
    engine: Arc<dyn Engine>,
    token: u64,
    cluster: u64,
    node: NodeId,
}

/// The changes that a plan has made on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// Ranges whose only replica is now on this node.
    pub alone: usize,
    /// Replicas that were removed.
    pub removed: usize,
    /// Empty ranges that were created.
    pub made: usize,
}

/// The state of a node that has accepted the loss of a part of its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Left {
    /// The count of ranges without another replica, which continue without the lost writes.
    pub alone: usize,
    /// The count of replicas that are quarantined until they are replaced.
    pub shared: usize,
}

/// Lets a node start again whose log has lost writes that were acknowledged. Returns `None` if it has lost nothing.
///
/// # Errors
/// A process uses the directory, or it is not that of a node.
pub fn accept_loss(data: &Path, keys: Option<&StoreKeys>) -> Result<Option<Left>, RecoveryError> {
    let mut left = Left::default();
    let has_lost = RocksEngine::accept_loss(open_directory(data, keys)?, &RocksOptions::default(), |engine| {
        let (mut batch, shared, alone) = recovery::distrust(&(Arc::new(engine.clone()) as Arc<dyn Engine>))?;
        Generations::skip_lost(engine, &mut batch)?;
        left = Left { alone, shared };
        Ok(batch)
    })?;
    Ok(has_lost.then_some(left))
}

fn open_directory(data: &Path, keys: Option<&StoreKeys>) -> Result<StoreDirectory, RecoveryError> {
    // Opening would create a store. If only the STORE file is missing, opening reports that.
    if !data.join("STORE").exists() && !data.join("data").exists() {
        return Err(refused(data, "is not the data directory of a node"));
    }
    let mut directory = StoreDirectory::open(data)?;
    if let Some(keys) = keys.filter(|_| directory.is_encrypted()) {
        directory.unlock(keys)?;
    }
    Ok(directory)
}

fn refused(data: &Path, why: &str) -> RecoveryError {
    RecoveryError::Refused(format!("{} {why}", data.display()))
}

impl Stopped {
    /// # Errors
    /// A process uses the directory, or it is not that of a node.
    pub fn open(data: &Path, keys: Option<&StoreKeys>, env: &Env) -> Result<Stopped, RecoveryError> {
        let directory = open_directory(data, keys)?;
        let Some(Identity { token, member: Some(member) }) = directory.identity() else {
            return Err(refused(data, "belongs to no cluster yet"));
        };
        Stopped::new(Arc::new(RocksEngine::open(directory, &RocksOptions::default())?), token, member, env)
    }

    /// Like [`Stopped::open`], for an engine that no node uses.
    pub fn new(engine: Arc<dyn Engine>, token: u64, member: Member, env: &Env) -> Result<Stopped, RecoveryError> {
        version::check(VERSIONS, converted_version(load_version(&*engine)?)).map_err(RecoveryError::Refused)?;
        Ok(Stopped { env: env.clone(), engine, token, cluster: member.cluster, node: NodeId(member.node) })
    }

    /// Applies the logs, as every start does, and reads all keys. It changes nothing else.
    pub fn look(&self) -> Result<Report, RecoveryError> {
        recovery::replay(&self.env, self.node, &self.engine)?;
        let snapshot = self.engine.snapshot();
        let (bound, directory) = known(&state::metadata_entries(&*snapshot, SYSTEM_RANGE)?).map_err(unreadable)?;
        let (point, remains) = (RecoveryPoint::load(&*snapshot)?, recovery::remains(&self.engine)?);
        let without = |spans: &SpanSet| Spans::of(&SpanSet::from(Span::all()).difference(spans));
        Ok(Report {
            cluster: Hex(self.cluster),
            node: self.node.0,
            token: Hex(self.token),
            version: load_version(&*self.engine)?,
            highest_timestamp: mvcc::highest_timestamp(&*snapshot)?.max(bound).0,
            highest_table: highest_table(&*snapshot)?,
            nodes: load_peers(&*self.engine)?.into_iter().map(place).collect(),
            replicas: remains.iter().map(|remains| replica(&*snapshot, remains)).collect::<storage::Result<_>>()?,
            gc_threshold: remains.iter().map(|remains| remains.identity.gc_threshold.0).max().unwrap_or(0),
            sequences: point
                .as_ref()
                .map(|point| tables::sequences(&*snapshot, point.at))
                .transpose()?
                .unwrap_or_default(),
            point: point.map(|point| Point { at: point.at.0, without: without(&point.spans) }),
            // The names only explain a plan, so a damaged catalog must not prevent one.
            tables: tables::read(&*snapshot).unwrap_or_default(),
            directory: directory.iter().map(known_range).collect(),
        })
    }

    /// Applies this node's part of the plan atomically. Returns `None` if it was applied before.
    ///
    /// # Errors
    /// The plan is for another cluster, or this node has run since its report.
    pub fn apply(&self, plan: &Plan) -> Result<Option<Changed>, RecoveryError> {
        if plan.cluster.0 != self.cluster || !plan.nodes.contains(&self.node.0) {
            let why =
                format!("the plan is not for {} of cluster {:x}, whose directory this is", self.node, self.cluster);
            return Err(RecoveryError::Refused(why));
        }
        let number = number_of(plan);
        if self.engine.get(Family::Local, APPLIED)?.as_ref() == Some(&number) {
            return Ok(None);
        }
        recovery::replay(&self.env, self.node, &self.engine)?;
        let mut steps: Vec<Step> = plan.steps.iter().filter(|step| step.node == self.node.0).cloned().collect();
        self.check_unchanged(&steps)?;
        recovery::settle(&self.env, self.node, &self.engine, &continuing(&steps))?;
        let mut remains = recovery::remains(&self.engine)?;
        remains.retain(|it| it.identity.has_state());
        for Remains { identity, last, .. } in &remains {
            let RangeDescriptor { id, spans, .. } = &identity.descriptor;
            steps.extend(splits::step_of(&steps, *id, spans.start(), *last));
        }

        let alone = continuing(&steps);
        if let Some(rollback) = &plan.rollback {
            remains.retain(|it| alone.contains(&it.identity.descriptor.id));
            self.roll_back(rollback, &remains)?;
        }

        let (mut batch, mut changed) = (Batch::new(), Changed::default());
        for step in &steps {
            self.take_step(step, &mut batch, &mut changed)?;
        }
        if let Some(bounds) = plan.system.as_ref().filter(|_| alone.contains(&SYSTEM_RANGE)) {
            self.catch_up(bounds, &mut batch)?;
        }
        let lost_nodes: BTreeSet<NodeId> = plan.lost_nodes.iter().copied().map(NodeId).collect();
        recovery::mark_lost(&self.engine, &lost_nodes, &mut batch)?;
        let mut peers = load_peers(&*self.engine)?;
        peers.retain(|info| !lost_nodes.contains(&info.node));
        batch.put(Family::Local, PEERS_KEY, codec::encode_record(&peers, load_version(&*self.engine)?));
        Generations::forget(&mut batch);
        batch.put(Family::Local, APPLIED, number);
        // The state that this batch builds on was flushed by `settle`.
        self.engine.write(&batch, Durability::Logged)?;
        self.engine.sync()?;
        self.engine.flush()?;
        Ok(Some(changed))
    }

    /// It can be repeated. A sequence keeps its latest state, because a transaction may take values after its commit timestamp.
    fn roll_back(&self, rollback: &Rollback, replicas: &[Remains]) -> Result<(), RecoveryError> {
        let point = RecoveryPoint {
            at: Timestamp(rollback.at),
            spans: replicas.iter().flat_map(|it| it.identity.descriptor.spans.iter().cloned()).collect(),
        };
        // The end of a log may have collected garbage since the report.
        if let Some(replica) = replicas.iter().find(|it| it.identity.gc_threshold >= point.at) {
            return Err(self.outdated(replica.identity.descriptor.id));
        }
        let spared: BTreeSet<Key> = rollback.sequences.iter().map(|storage| value_key(TableId(*storage))).collect();
        let mut batch = Batch::new();
        point.roll_back(&*self.engine.snapshot(), |key| spared.contains(key), &mut batch)?;
        Ok(self.engine.write(&batch, Durability::Logged)?)
    }

    /// The node must not have run since its report was made.
    fn check_unchanged(&self, steps: &[Step]) -> Result<(), RecoveryError> {
        let here: BTreeMap<u64, Remains> =
            recovery::remains(&self.engine)?.into_iter().map(|it| (it.identity.descriptor.id.0, it)).collect();
        // A sole voter elects itself in every replay, which appends an entry.
        let ends_at = |replica: &Remains, reported: (u64, u64)| {
            let Remains { identity, last, .. } = replica;
            *last == reported || *last > reported && identity.members.voters == [identity.replica.0]
        };
        for step in steps {
            let replica = here.get(&step.range);
            let is_same = match step.action {
                Action::Alone { last_term, last_index, .. } => {
                    replica.is_some_and(|it| ends_at(it, (last_term, last_index)))
                }
                Action::Remove { last_term, last_index } => {
                    replica.is_none_or(|it| ends_at(it, (last_term, last_index)))
                }
                Action::Empty { .. } => replica.is_none(),
            };
            if !is_same {
                return Err(self.outdated(RangeId(step.range)));
            }
        }
        Ok(())
    }

    fn outdated(&self, range: RangeId) -> RecoveryError {
        RecoveryError::Refused(format!(
            "{range} on {} is not as it was when the plan was made: look at all nodes again, and make another plan",
            self.node
        ))
    }

    fn take_step(&self, step: &Step, batch: &mut Batch, changed: &mut Changed) -> Result<(), RecoveryError> {
        let range = RangeId(step.range);
        match &step.action {
            Action::Alone { config, span, without, .. } => {
                let epoch = Epoch { config: *config, span: *span };
                let kept = without.removed_from(Span::all());
                let stands = recovery::stand_alone(&self.engine, self.node, range, epoch, Some(&kept), batch)?;
                changed.alone += usize::from(stands);
            }
            Action::Remove { .. } => {
                changed.removed += usize::from(recovery::remove(&self.engine, range, batch)?);
            }
            Action::Empty { start, end, span } => {
                let (keys, epoch) = (Span::new(start.0.clone(), end.0.clone()), Epoch { config: 1, span: *span });
                recovery::begin_empty(&self.engine, self.node, (range, keys.into(), epoch), batch)?;
                changed.made += 1;
            }
        }
        Ok(())
    }

    /// Repairs the metadata of the local replica of the system range, which may have missed entries.
    fn catch_up(&self, bounds: &Bounds, batch: &mut Batch) -> Result<(), RecoveryError> {
        let survived = Survived {
            timestamps: Timestamp(bounds.numbers),
            version: bounds.version,
            ids: vec![
                (IdKind::Range, bounds.range),
                (IdKind::Replica, bounds.replica),
                (IdKind::Node, bounds.node),
                (IdKind::Storage, bounds.table),
                (IdKind::Oid, 0),
            ],
            members: bounds.members.iter().map(|(token, place)| (token.0, info(place))).collect(),
        };
        let snapshot = self.engine.snapshot();
        let metadata_entries: BTreeMap<Bytes, Bytes> =
            state::metadata_entries(&*snapshot, SYSTEM_RANGE)?.into_iter().collect();
        let changed = catch_up(&survived, |name| metadata_entries.get(name.as_bytes()).cloned()).map_err(unreadable)?;
        for (name, value) in changed {
            state::put_metadata(batch, SYSTEM_RANGE, name.as_bytes(), value);
        }
        counters::advance(&*snapshot, batch)?;
        Ok(())
    }
}

/// The ranges that these steps continue from one replica.
fn continuing(steps: &[Step]) -> BTreeSet<RangeId> {
    steps.iter().filter(|step| matches!(step.action, Action::Alone { .. })).map(|step| RangeId(step.range)).collect()
}

/// A hash of the plan's content.
fn number_of(plan: &Plan) -> Bytes {
    let text = serde_json::to_vec(plan).expect("a plan can be written");
    Bytes::copy_from_slice(&crc32fast::hash(&text).to_be_bytes())
}

fn unreadable(error: codec::DecodeError) -> RecoveryError {
    storage::Error::Corrupt(format!("the system range's registers: {error}")).into()
}

/// The highest storage id that was allocated for the stored rows. A branch uses its allocated id plus an offset.
fn highest_table(snapshot: &dyn Snapshot) -> storage::Result<u64> {
    let offset = TableId(0).for_branch();
    let of_branches = last_storage_below(snapshot, &Key::MAX)?.saturating_sub(offset.0);
    // After a recovery by an older release, the allocated ids may be above the reserved ones.
    let of_tables = match last_storage_below(snapshot, &table_span(offset).start)? {
        last if last > LAST_RESERVED_STORAGE.0 => last,
        _ => last_storage_below(snapshot, &table_span(FIRST_RESERVED_STORAGE).start)?,
    };
    Ok(of_tables.max(of_branches))
}

/// Keys begin with the storage id of their table.
fn last_storage_below(snapshot: &dyn Snapshot, end: &Key) -> storage::Result<u64> {
    let mut iter = snapshot.iter(Family::Data, &Key::MIN, end);
    iter.seek_for_prev(end)?;
    if !iter.valid() {
        return Ok(0);
    }
    Ok(encoding::take_uint(&mut iter.key()).unwrap_or(0))
}

fn place(info: NodeInfo) -> Place {
    let NodeInfo { node, rpc_address, sql_address, http_address, .. } = info;
    Place { node: node.0, rpc_address, sql_address, http_address }
}

fn info(place: &Place) -> NodeInfo {
    let Place { node, rpc_address, sql_address, http_address } = place.clone();
    NodeInfo { node: NodeId(node), rpc_address, sql_address, http_address, silent_ms: 0, live: false }
}

fn members(descriptor: &RangeDescriptor) -> Vec<(u64, u64)> {
    descriptor.replicas.iter().map(|member| (member.node.0, member.replica.0)).collect()
}

fn known_range(descriptor: &RangeDescriptor) -> Known {
    let RangeDescriptor { id, epoch, spans, .. } = descriptor;
    let (start, end, gaps) = (Hex(spans.start().clone()), Hex(spans.end().clone()), Spans::between(spans));
    Known { range: id.0, start, end, gaps, config: epoch.config, span: epoch.span, members: members(descriptor) }
}

fn replica(snapshot: &dyn Snapshot, remains: &Remains) -> storage::Result<Replica> {
    let Remains { identity, applied, last: (last_term, last_index), defect } = remains;
    let RangeDescriptor { id, epoch, spans, .. } = &identity.descriptor;
    let (frozen_for, may_take_in) = match &identity.merging {
        Some(Merging::Right { left, .. }) => (Some(left.0), false),
        Some(Merging::Left { canceled, .. }) => (None, !canceled),
        None => (None, false),
    };
    let mut last_write = Timestamp::ZERO;
    for span in spans {
        last_write = last_write.max(mvcc::last_commit(snapshot, span)?);
    }
    Ok(Replica {
        range: id.0,
        replica: identity.replica.0,
        keys: spans.to_string(),
        start: Hex(spans.start().clone()),
        end: Hex(spans.end().clone()),
        gaps: Spans::between(spans),
        config: epoch.config,
        span: epoch.span,
        members: members(&identity.descriptor),
        voters: identity.members.voters.clone(),
        outgoing: identity.members.outgoing.clone(),
        applied: applied.index,
        last_write_ms: last_write.unix_ms(),
        last_term: *last_term,
        last_index: *last_index,
        frozen_for,
        may_take_in,
        defect: defect.clone(),
    })
}

#[cfg(test)]
mod tests {
    use keyspace::{IndexId, TxnId, index_span};
    use storage::{MemoryDisk, MemoryEngine};

    use super::*;

    #[test]
    fn only_allocated_storage_ids_count() {
        let engine = MemoryEngine::open(&MemoryDisk::new());
        let large_objects = TableId(FIRST_RESERVED_STORAGE.0 + 16_384);
        let above_reserved = TableId(LAST_RESERVED_STORAGE.0 + 1001);
        for (storage, highest) in [
            (TableId(1000), 1000),
            (TableId(1064).for_branch(), 1064),
            (large_objects, 1064),
            (LAST_RESERVED_STORAGE, 1064),
            (TableId(1128), 1128),
            (above_reserved, above_reserved.0),
        ] {
            let (mut batch, key) = (Batch::new(), index_span(storage, IndexId::PRIMARY).start);
            mvcc::put_version(&mut batch, &key, Timestamp(2), TxnId(2), None, true);
            engine.write(&batch, Durability::Unlogged).unwrap();
            assert_eq!(highest_table(&*engine.snapshot()).unwrap(), highest);
        }
    }
}
