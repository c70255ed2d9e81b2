//! The in-memory state of one replica, shared between the request tasks and the log loop.

pub mod checksums;
pub mod closed;
pub mod empty_spans;
pub mod in_flight;
pub mod intents;
pub mod leadership;
pub mod load;
pub mod locks;
pub mod node_lease;
pub mod recent_writes;
pub mod records;
pub mod sequences;
pub mod stale_flag;
pub mod timestamp_cache;
pub mod undated_reads;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::sync::RwLock;
use env::{Env, PinnedCharge};
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Timestamp};
use rpc::KvError;
use rpc::cluster::ReplicaStatus;
use rpc::range::{RangeDescriptor, ReplicaRole};
use smallvec::SmallVec;
use tokio::sync::{Notify, watch};

use self::checksums::{Comparisons, LastChecksum};
use self::closed::ClosedPast;
use self::empty_spans::EmptySpans;
use self::in_flight::InFlightWrites;
use self::intents::IntentIndex;
use self::leadership::{LeaderView, Leadership};
use self::load::Load;
use self::locks::{Deadlocks, Locks};
use self::recent_writes::RecentWrites;
use self::records::Records;
use self::sequences::Sequences;
use self::stale_flag::StaleFlag;
use self::timestamp_cache::TimestampCache;
use self::undated_reads::UndatedReads;
use crate::admission::RangeAdmission;
use crate::format::merging::Merging;
use crate::format::state::{Applied, Identity};

/// See [`Store::marks`](crate::Store::marks).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusMark {
    replica: ReplicaId,
    /// Changes with every change of the descriptor.
    epoch: Epoch,
    term: u64,
    pub(crate) leads: bool,
    applied: u64,
    bytes: u64,
    versions: u64,
    caught_up: SmallVec<[ReplicaId; 4]>,
}

#[derive(Debug)]
pub struct Replica {
    pub range: RangeId,
    pub id: ReplicaId,
    pub leadership: Leadership,
    pub cache: TimestampCache,
    pub undated_reads: UndatedReads,
    pub in_flight: Arc<InFlightWrites>,
    pub intents: IntentIndex,
    pub locks: Locks,
    pub(crate) admission: RangeAdmission,
    pub records: Arc<Records>,
    pub empty_spans: Arc<EmptySpans>,
    pub recent_writes: RecentWrites,
    pub sequences: Sequences,
    pub load: Load,
    pub checksum: LastChecksum,
    pub comparisons: Comparisons,
    pub closed: ClosedPast,
    pub(crate) stale_flag: StaleFlag,
    /// Locked while rows are loaded ahead of a scan.
    pub(crate) reading_ahead: Arc<tokio::sync::Mutex<()>>,
    /// Serializes the corrections of the range's size; see `format/size.rs`.
    pub(crate) counting: tokio::sync::Mutex<()>,
    /// The log index of the last run whose ingestion has begun. The engine may have its versions before that is applied.
    pub(crate) last_run: AtomicU64,
    /// The log index of the last snapshot that was accepted. It is acknowledged before it is installed.
    pub(crate) last_snapshot: AtomicU64,
    descriptor: RwLock<Arc<RangeDescriptor>>,
    gc_threshold: AtomicU64,
    applied: AtomicU64,
    applied_more: Notify,
    bytes: AtomicU64,
    versions: AtomicU64,
    /// At the leader: the followers that have caught up.
    caught_up: RwLock<Vec<ReplicaId>>,
    defect: RwLock<Option<String>>,
    merging: RwLock<Option<Merging>>,
}

impl Replica {
    /// `leading` receives the term in which the replica is the leader.
    pub(crate) fn new(
        env: &Env,
        identity: &Identity,
        deadlocks: Arc<Deadlocks>,
        lock_memory: PinnedCharge,
        leading: Arc<watch::Sender<Option<u64>>>,
        stale_flag: StaleFlag,
    ) -> Replica {
        let range = identity.descriptor.id;
        Replica {
            range,
            id: identity.replica,
            leadership: Leadership::new(leading),
            cache: TimestampCache::new(env.knobs().timestamp_cache_spans),
            undated_reads: UndatedReads::default(),
            in_flight: Arc::default(),
            intents: IntentIndex::charged_to(lock_memory.sibling()),
            locks: Locks::new(env.clone(), range, deadlocks, lock_memory),
            admission: RangeAdmission::default(),
            records: Arc::default(),
            empty_spans: Arc::new(EmptySpans::new(env.knobs().caches.has(env::Caching::EmptySpans))),
            recent_writes: RecentWrites::default(),
            sequences: Sequences::default(),
            load: Load::default(),
            checksum: LastChecksum::default(),
            comparisons: Comparisons::default(),
            closed: ClosedPast::default(),
            stale_flag,
            reading_ahead: Arc::default(),
            counting: tokio::sync::Mutex::default(),
            last_run: AtomicU64::new(0),
            last_snapshot: AtomicU64::new(0),
            descriptor: RwLock::new(Arc::new(identity.descriptor.clone())),
            gc_threshold: AtomicU64::new(identity.gc_threshold.0),
            applied: AtomicU64::new(0),
            applied_more: Notify::new(),
            bytes: AtomicU64::new(0),
            versions: AtomicU64::new(0),
            caught_up: RwLock::default(),
            defect: RwLock::default(),
            merging: RwLock::new(identity.merging.clone()),
        }
    }

    pub fn descriptor(&self) -> Arc<RangeDescriptor> {
        self.descriptor.read().clone()
    }

    /// True if `key` is in the range's spans.
    pub fn contains(&self, key: &Key) -> bool {
        self.descriptor.read().spans.contains_key(key)
    }

    pub fn contains_all<'k>(&self, keys: impl IntoIterator<Item = &'k Key>) -> bool {
        let descriptor = self.descriptor.read();
        keys.into_iter().all(|key| descriptor.spans.contains_key(key))
    }

    pub fn gc_threshold(&self) -> Timestamp {
        Timestamp(self.gc_threshold.load(Ordering::SeqCst))
    }

    /// Fails if `at` is at or below the GC threshold (rule 16). Call it after reading.
    pub fn check_gc_threshold(&self, at: Timestamp) -> Result<(), KvError> {
        let threshold = self.gc_threshold();
        if at > threshold || env::sabotage("read_below_gc_threshold") {
            return Ok(());
        }
        env::probe!("request_below_gc_threshold");
        Err(KvError::BelowGcThreshold { at, threshold })
    }

    pub fn leads(&self) -> bool {
        self.leadership.view().leads
    }

    pub fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// False while the replica waits for its first snapshot, or installs one.
    pub fn has_state(&self) -> bool {
        self.applied() >= self.last_snapshot.load(Ordering::Relaxed).max(1)
    }

    pub fn status_mark(&self) -> StatusMark {
        let view = self.leadership.view();
        let caught_up = if view.leads { SmallVec::from_slice(&self.caught_up.read()) } else { SmallVec::new() };
        StatusMark {
            replica: self.id,
            epoch: self.descriptor.read().epoch,
            term: view.term,
            leads: view.leads,
            applied: self.applied(),
            bytes: self.bytes.load(Ordering::Relaxed),
            versions: self.versions.load(Ordering::Relaxed),
            caught_up,
        }
    }

    pub fn status(&self) -> ReplicaStatus {
        let view = self.leadership.view();
        ReplicaStatus {
            descriptor: (*self.descriptor()).clone(),
            replica: self.id,
            is_leader: view.leads,
            term: view.term,
            applied: self.applied.load(Ordering::Relaxed),
            size_bytes: self.bytes.load(Ordering::Relaxed),
            keys: self.versions.load(Ordering::Relaxed),
            caught_up: if view.leads { self.caught_up.read().clone() } else { Vec::new() },
        }
    }

    /// The leader's node, as far as this replica knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.leadership.view().leader
    }

    pub fn not_leader(&self) -> KvError {
        KvError::NotLeader { range: self.range, leader: self.leader() }
    }

    /// True if the range probably has a quorum without this replica.
    pub fn can_be_spared(&self) -> bool {
        let (descriptor, leads) = (self.descriptor(), self.leadership.view().leads);
        let caught_up = self.caught_up.read();
        let voters = || descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
        let is_there = |replica: ReplicaId| !leads || caught_up.contains(&replica);
        let others = voters().filter(|other| other.replica != self.id && is_there(other.replica));
        others.count() > voters().count() / 2
    }

    /// Waits until the log is applied up to `index`.
    pub async fn until_applied(&self, index: u64) {
        loop {
            let mut more = pin!(self.applied_more.notified());
            more.as_mut().enable();
            if self.applied.load(Ordering::SeqCst) >= index {
                return;
            }
            more.await;
        }
    }

    /// Why the replica is quarantined, if it is.
    pub fn defect(&self) -> Option<String> {
        self.defect.read().clone()
    }

    /// The merge that the range takes part in.
    pub fn merging(&self) -> Option<Merging> {
        self.merging.read().clone()
    }

    pub fn is_frozen(&self) -> bool {
        self.merging.read().as_ref().is_some_and(Merging::is_frozen)
    }

    // ---- for the log loop alone ----

    /// All tickets must be revoked first, so that the span never changes during a request.
    pub(crate) fn set_descriptor(&self, descriptor: RangeDescriptor) {
        assert!(self.leadership.ticket().is_none(), "the range does not change while it is served");
        *self.descriptor.write() = Arc::new(descriptor);
        self.stale_flag.set();
    }

    pub(crate) fn change_view(&self, change: impl FnOnce(&mut LeaderView)) {
        self.leadership.change_view(change);
        self.stale_flag.set();
    }

    pub(crate) fn set_merging(&self, merging: Option<Merging>) {
        *self.merging.write() = merging;
    }

    pub(crate) fn set_gc_threshold(&self, threshold: Timestamp) {
        self.gc_threshold.fetch_max(threshold.0, Ordering::SeqCst);
    }

    pub(crate) fn set_applied(&self, applied: &Applied) {
        self.applied.store(applied.index, Ordering::Release);
        self.bytes.store(applied.bytes, Ordering::Relaxed);
        self.versions.store(applied.versions, Ordering::Relaxed);
        self.stale_flag.set();
        self.applied_more.notify_waiters();
    }

    pub(crate) fn set_caught_up(&self, replicas: Vec<ReplicaId>) {
        *self.caught_up.write() = replicas;
        self.stale_flag.set();
    }

    pub(crate) fn set_defect(&self, defect: String) {
        *self.defect.write() = Some(defect);
        self.stale_flag.set();
    }

    /// Drops the state that only a leader keeps.
    pub(crate) fn forget_leadership(&self) {
        self.leadership.void_lease();
        self.leadership.pause();
        self.locks.clear();
        self.records.clear();
        self.empty_spans.clear();
        self.recent_writes.clear();
        self.cache.collapse();
        self.load.forget_quiet();
    }
}
