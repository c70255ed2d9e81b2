//! A node's reports to the system range's leader: its heartbeat, its replicas and its waits. The responses carry the
//! peers, the ended sessions and the cluster version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Env, Mono};
use keyspace::cluster_version::V10;
use keyspace::{Locality, NodeId, RangeId, ReplicaId, Timestamp};
use placement::version::{offer, raised_offer};
use placement::{Peers, Placement, members_digest};
use ranges::{StatusMark, Store};
use rpc::cluster::{ClusterReply, ClusterRequest, NodeInfo, NodeStatus, ReplicaStatus, Versions};
use rpc::disks::DiskReport;
use rpc::load::NodeUsage;
use rpc::{KvError, Transport};
use storage::Engine;
use tokio::sync::watch;
use txn::Renewal;

use crate::contact::Contact;
use crate::stored::{keep_peers, keep_version};

/// What the heartbeat needs from the node's SQL layer.
pub trait LocalSessions: Send + Sync {
    /// The lowest timestamp at which exported snapshots and listeners, which read outside transactions, may still read.
    fn oldest_read(&self) -> Option<Timestamp>;

    /// The operator's limit on the cluster version. `None` until the stored settings have been read.
    fn cluster_version_max(&self) -> Option<u32>;

    /// Ends the sessions whose locks the cluster has released, because it has counted this node as dead until `before`.
    fn end_lost_sessions(&self, before: Timestamp);
}

pub struct Heartbeat {
    pub env: Env,
    pub node: NodeId,
    pub info: NodeInfo,
    pub locality: Locality,
    pub versions: Versions,
    pub store: Store,
    pub placement: Placement,
    pub peers: Peers,
    pub transport: Arc<dyn Transport>,
    pub engine: Arc<dyn Engine>,
    pub contact: Arc<Contact>,
    pub txn: txn::TxnClient,
    pub sessions: Box<dyn LocalSessions>,
}

impl Heartbeat {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let mut reported = Reported::default();
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.heartbeat_once(&mut reported) => {}
            }
            let rest = self.env.sleep(self.env.knobs().node_heartbeat);
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.renew_on_demand(rest, &mut reported) => {}
            }
        }
    }

    /// Sends the heartbeats that confirmations wait for while leases are off, until `rest` is over.
    async fn renew_on_demand(&self, mut rest: BoxFuture<'static, ()>, reported: &mut Reported) {
        loop {
            tokio::select! {
                biased;
                () = &mut rest => return,
                () = self.txn.lease().until_wanted() => self.renew_lease(reported, None).await,
            }
        }
    }

    async fn heartbeat_once(&self, reported: &mut Reported) {
        if let Some(hint) = self.store.leader_view(keyspace::SYSTEM_RANGE).and_then(|view| view.leader) {
            self.placement.leader().hint(hint);
        }
        self.report_locality(&mut reported.locality).await;
        self.report_disk(&mut reported.disk).await;
        // Read before the statuses, so that a change in between is reported again.
        self.renew_lease(reported, Some(self.store.marks())).await;
        self.report_trouble(reported).await;
    }

    /// Sends the heartbeat itself. It reports replicas only if it is given their `marks`.
    async fn renew_lease(&self, reported: &mut Reported, marks: Option<Vec<(RangeId, StatusMark)>>) {
        let (env, leader) = (&self.env, self.placement.leader());
        let life = *self.contact.life.lock();
        let oldest_read = self.sessions.oldest_read().into_iter().chain([self.txn.report_oldest_read()]).min();
        let (members, usage) = (reported.members.take_digest(), reported.usage.measure(env));
        let report = |versions: Versions, replicas: Vec<ReplicaStatus>| {
            let status = NodeStatus { node: self.node, info: self.info.clone(), replicas, life, oldest_read, versions };
            match self.contact.version() >= V10 {
                true => ClusterRequest::DeltaHeartbeat { status: Box::new(status), members, usage },
                false => ClusterRequest::Heartbeat(status),
            }
        };
        // The lease starts with the attempt that is acknowledged.
        let renewal = Mutex::new(Renewal::default());
        let backlog = Mutex::new(Vec::new());
        let ask = |versions: Versions| {
            *renewal.lock() = self.txn.lease().begin_renewal(env);
            let Some(marks) = &marks else { return report(versions, Vec::new()) };
            // Thousands of idle ranges need not be reported twice a second.
            let due = match reported.replicas.knows(leader.leader()) {
                true => reported.replicas.news(marks).collect(),
                false => marks.iter().map(|(range, _)| *range).collect(),
            };
            let (replicas, left_out) = reported.replicas.next_page(due, |range| self.store.status(range));
            *backlog.lock() = left_out;
            report(versions, replicas)
        };
        let limit = self.sessions.cluster_version_max();
        if let Some(limit) = limit.filter(|limit| *limit < self.versions.min)
            && !std::mem::replace(&mut reported.has_logged_void_hold, true)
        {
            let lowest = self.versions.min;
            tracing::error!(
                "cairn.cluster_version_max is {limit}, but this release cannot work below cluster version {lowest}, and holds \
                 that one instead; change the setting with ALTER SYSTEM"
            );
        }
        let offered = offer(self.versions, self.contact.version(), limit);
        let mut answer = leader.ask_within(env.knobs().node_expiry, || ask(offered)).await;
        if let Err(KvError::Refused { why }) = &answer
            && let Some(raised) = raised_offer(self.versions, offered, why)
        {
            answer = leader.ask_within(env.knobs().node_expiry, || ask(raised)).await;
        }
        match answer {
            Ok(ClusterReply::Heartbeat { nodes, sessions_over, version, .. }) => {
                if let Some(marks) = marks {
                    reported.replicas.record(leader.leader(), marks);
                    reported.replicas.backlog = std::mem::take(&mut *backlog.lock());
                }
                let was_silent =
                    self.contact.last().is_some_and(|last| env.now().since(last) >= env.knobs().node_expiry / 2);
                self.contact.note_response(env.now());
                *self.contact.refusal.lock() = None;
                // The recipient is a member, so only a response without changes lists none.
                if nodes.is_empty() {
                    reported.members.digest = members;
                } else {
                    let digest = Some(members_digest(&nodes, &sessions_over, env.knobs().node_expiry));
                    reported.members = KnownMembers { digest, heartbeats_left: FULL_REPORT_HEARTBEATS };
                    self.store.learn_silent(nodes.iter().filter(|info| !info.live).map(|info| info.node).collect());
                }
                self.learn_version(version).await;
                let mut was_dead = false;
                for (node, before) in sessions_over {
                    if reported.sessions_over.get(&node).is_none_or(|known| *known < before) {
                        if node == self.node {
                            self.sessions.end_lost_sessions(before);
                            was_dead = before > life;
                        }
                        self.store.end_sessions(node, before);
                        self.contact.sessions_over.lock().insert(node, before);
                        reported.sessions_over.insert(node, before);
                    }
                }
                let renewal = *renewal.lock();
                if self.txn.lease().renew(renewal, was_dead) || was_silent {
                    self.contact.restored.notify_one();
                }
                if !nodes.is_empty() {
                    self.learn(&nodes).await;
                }
            }
            Ok(_) => tracing::warn!("unexpected kind of response to a heartbeat"),
            Err(KvError::Refused { why }) => {
                if self.contact.refusal().as_ref() != Some(&why) {
                    tracing::error!(why, "the cluster refuses this node");
                }
                self.contact.note_response(env.now());
                *self.contact.refusal.lock() = Some(why);
            }
            Err(error) => tracing::info!(%error, "the system range's leader does not answer"),
        }
    }

    /// Reports damaged replicas and waits for locks.
    async fn report_trouble(&self, reported: &mut Reported) {
        let (env, leader) = (&self.env, self.placement.leader());
        let damaged: Vec<(RangeId, ReplicaId)> =
            self.store.defects().into_iter().map(|(range, replica, _)| (range, replica)).collect();
        if !damaged.is_empty() {
            let report = || ClusterRequest::Damaged { replicas: damaged.clone() };
            if let Err(error) = leader.ask_within(env.knobs().node_heartbeat, report).await {
                tracing::debug!(%error, "damaged replicas could not be reported");
            }
        }
        let edges = self.store.wait_edges();
        if !edges.is_empty() || reported.waits {
            reported.waits = !edges.is_empty();
            let report = leader
                .ask_within(env.knobs().node_heartbeat, || ClusterRequest::WaitsFor { edges: edges.clone() })
                .await;
            if let Err(error) = report {
                tracing::debug!(%error, "waits could not be reported");
            }
        }
    }

    /// Reports the locality before the heartbeat that attracts replicas. It is repeated, because the response has the
    /// other nodes' localities.
    async fn report_locality(&self, report: &mut LocalityReport) {
        if report.heartbeats_left > 0 {
            report.heartbeats_left -= 1;
            return;
        }
        let tell = || ClusterRequest::Locality { node: self.node, locality: self.locality.clone() };
        match self.placement.leader().ask_within(self.env.knobs().node_heartbeat, tell).await {
            Ok(ClusterReply::Localities { nodes }) => {
                self.contact.set_localities(nodes);
                *report = LocalityReport { heartbeats_left: FULL_REPORT_HEARTBEATS, failures: 0 };
            }
            Ok(_) | Err(_) => {
                report.heartbeats_left = report.failures.min(FULL_REPORT_HEARTBEATS);
                report.failures += 1;
            }
        }
    }

    /// Reports the disk status before the heartbeat. While all disks are healthy, most heartbeats go without it.
    async fn report_disk(&self, reported: &mut ReportedDisk) {
        let (node, free_bytes, speed) = (self.node, self.store.low_disk(), self.store.take_disk_speed());
        if reported.heartbeats_left > 0 && reported.is_low == free_bytes.is_some() && !speed.is_noticeable() {
            reported.heartbeats_left -= 1;
            return;
        }
        reported.is_low = free_bytes.is_some();
        let tell = || {
            let slow = self.contact.slow_nodes(self.env.now());
            ClusterRequest::DiskReport(DiskReport { node, free_bytes, speed, slow })
        };
        let (low, slow) = match self.placement.leader().ask_within(self.env.knobs().node_heartbeat, tell).await {
            Ok(ClusterReply::Disks { low, slow }) => (low, slow),
            Ok(_) | Err(_) => {
                reported.heartbeats_left = reported.failures.min(DISK_REPORT_HEARTBEATS);
                reported.failures += 1;
                return;
            }
        };
        // While any disk has a problem, every node must know the state of the others.
        let is_healthy = low.is_empty() && slow.is_empty() && !speed.is_noticeable();
        (reported.heartbeats_left, reported.failures) = (if is_healthy { DISK_REPORT_HEARTBEATS } else { 0 }, 0);
        self.store.learn_low_disks(low.iter().map(|(node, _)| *node).collect());
        self.store.learn_slow_nodes(slow.iter().map(|slow| slow.node).collect());
        *self.contact.low_disks.lock() = low;
        *self.contact.slow_nodes.lock() = (slow, self.env.now());
    }

    /// The version is persisted before it is used. It never decreases, since a late response may come from an earlier
    /// leader.
    async fn learn_version(&self, version: u32) {
        if version <= self.contact.stored_version.load(Ordering::Relaxed) {
            return;
        }
        match keep_version(&self.env, self.engine.clone(), version).await {
            Ok(()) => {
                self.store.learn_cluster_version(version);
                // A leader that accepts this build works at the floor or above.
                self.transport.require_floor(false);
                self.contact.stored_version.store(version, Ordering::Relaxed);
            }
            // The log loop will hit the same disk error, and stop the node.
            Err(error) => tracing::error!(%error, "the cluster's version could not be written"),
        }
    }

    async fn learn(&self, nodes: &[NodeInfo]) {
        self.transport.learn(nodes);
        if self.contact.version() >= V10 {
            let slow = self.contact.slow_nodes(self.env.now());
            let live = nodes.iter().filter(|info| info.responds(self.env.knobs().node_expiry)).map(|info| info.node);
            let healthy = live.filter(|node| slow.iter().all(|slow| slow.node != *node));
            self.placement.timestamps().choose_relays(healthy.collect(), &self.contact.localities());
        }
        if !self.peers.learn(nodes) {
            return;
        }
        if let Err(error) = keep_peers(&self.env, self.engine.clone(), &self.peers).await {
            // The log loop will hit the same disk error, and stop the node.
            tracing::error!(%error, "the list of nodes could not be written");
        }
    }
}

/// The replica statuses that were reported to the leader.
#[derive(Default)]
struct ReportedReplicas {
    to: Option<NodeId>,
    /// In the order of the ranges.
    replicas: Vec<(RangeId, StatusMark)>,
    /// The ranges that did not fit into the last heartbeat, the longest waiting first.
    backlog: Vec<RangeId>,
    heartbeats: u32,
}

/// The approximate size of the statuses in one heartbeat. All of a node's statuses may exceed the largest message.
const PAGE_BYTES: usize = 4 << 20;
/// The approximate size of a status without its spans, and of a span without its bounds.
const STATUS_BYTES: usize = 120;
const SPAN_BYTES: usize = 8;

/// The heartbeats between two full reports. The leader may have begun another term.
const FULL_REPORT_HEARTBEATS: u32 = 20;

impl ReportedReplicas {
    fn news<'m>(&self, marks: &'m [(RangeId, StatusMark)]) -> impl Iterator<Item = RangeId> + use<'m, '_> {
        let mut known = self.replicas.iter().peekable();
        let has_changed = move |(range, mark): &&(RangeId, StatusMark)| {
            while known.next_if(|(other, _)| other < range).is_some() {}
            known.next_if(|(other, _)| other == range).is_none_or(|(_, known)| known != mark)
        };
        marks.iter().filter(has_changed).map(|(range, _)| *range)
    }

    /// Returns the statuses for the next heartbeat, and the ranges that must wait. The backlog precedes `due`, so that busy
    /// ranges cannot starve the others.
    fn next_page(
        &self,
        mut due: Vec<RangeId>,
        status_of: impl Fn(RangeId) -> Option<ReplicaStatus>,
    ) -> (Vec<ReplicaStatus>, Vec<RangeId>) {
        let waiting: BTreeSet<RangeId> = self.backlog.iter().copied().collect();
        due.retain(|range| !waiting.contains(range));
        let mut queue = self.backlog.iter().copied().chain(due);
        let (mut page, mut bytes) = (Vec::new(), 0);
        for status in queue.by_ref().filter_map(status_of) {
            let bounds = status.descriptor.spans.iter().map(|span| SPAN_BYTES + span.start.len() + span.end.len());
            bytes += STATUS_BYTES + bounds.sum::<usize>();
            page.push(status);
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        (page, queue.collect())
    }

    fn knows(&self, leader: Option<NodeId>) -> bool {
        leader.is_some() && self.to == leader && self.heartbeats < FULL_REPORT_HEARTBEATS
    }

    fn record(&mut self, leader: Option<NodeId>, marks: Vec<(RangeId, StatusMark)>) {
        self.heartbeats = if self.knows(leader) { self.heartbeats + 1 } else { 0 };
        self.to = leader;
        self.replicas = marks;
    }
}

/// The lists of members that the leader has last sent.
#[derive(Default)]
struct KnownMembers {
    digest: Option<u64>,
    /// Until they are requested anyway, for the lengths of the nodes' silences.
    heartbeats_left: u32,
}

impl KnownMembers {
    /// The digest is kept only by a response that confirms it. While there is none, rediscovery may learn other addresses.
    fn take_digest(&mut self) -> Option<u64> {
        self.heartbeats_left = self.heartbeats_left.saturating_sub(1);
        self.digest.take().filter(|_| self.heartbeats_left > 0)
    }
}

/// The node's processor time at the last measurement.
#[derive(Default)]
struct UsageMeter(Option<(Mono, Duration)>);

impl UsageMeter {
    /// `None` unless processor time is measured, and the last measurement is half a heartbeat ago.
    fn measure(&mut self, env: &Env) -> Option<NodeUsage> {
        let (now, is_saturated) = (env.now(), env.is_saturated());
        if self.0.is_some_and(|(at, _)| now.since(at) < env.knobs().node_heartbeat / 2) {
            return None;
        }
        let used = env.processor_time()?;
        let (at, before) = self.0.replace((now, used))?;
        let processor = (1e6 * used.saturating_sub(before).div_duration_f64(now.since(at))) as u64;
        Some(NodeUsage { processor, is_saturated })
    }
}

/// The heartbeats until this node's address is reported again.
#[derive(Default)]
struct LocalityReport {
    heartbeats_left: u32,
    failures: u32,
}

/// The heartbeats between two reports of a healthy disk, whose response has the disk status of the other nodes.
const DISK_REPORT_HEARTBEATS: u32 = 4;

/// The last reported disk status, and the heartbeats until the next report.
#[derive(Default)]
struct ReportedDisk {
    is_low: bool,
    heartbeats_left: u32,
    failures: u32,
}

/// The state that is kept between heartbeats.
#[derive(Default)]
struct Reported {
    locality: LocalityReport,
    disk: ReportedDisk,
    replicas: ReportedReplicas,
    members: KnownMembers,
    usage: UsageMeter,
    waits: bool,
    has_logged_void_hold: bool,
    sessions_over: BTreeMap<NodeId, Timestamp>,
}

#[cfg(test)]
mod tests {
    use keyspace::{Epoch, Key, SPLIT_KEY_BYTES_MAX, Span};
    use rpc::range::RangeDescriptor;

    use super::*;

    fn status_with_long_bounds(id: RangeId) -> ReplicaStatus {
        let bound = |byte: u8| Key::from(vec![byte; SPLIT_KEY_BYTES_MAX]);
        let spans = Span::new(bound(1), bound(2)).into();
        ReplicaStatus {
            descriptor: RangeDescriptor { id, epoch: Epoch::default(), spans, replicas: Vec::new() },
            replica: ReplicaId(1),
            is_leader: true,
            term: 1,
            applied: 0,
            size_bytes: 0,
            keys: 0,
            caught_up: Vec::new(),
        }
    }

    #[test]
    fn a_large_report_is_paged_and_starves_no_range() {
        let all: Vec<RangeId> = (1..=1000).map(RangeId).collect();
        let (mut replicas, mut reported) = (ReportedReplicas::default(), BTreeSet::new());
        for _heartbeat in 0..4 {
            let (page, backlog) = replicas.next_page(all.clone(), |range| Some(status_with_long_bounds(range)));
            assert_eq!((page.len(), backlog.len()), (255, 745));
            reported.extend(page.iter().map(|status| status.descriptor.id));
            replicas.backlog = backlog;
        }
        assert_eq!(reported.len(), all.len());
    }
}
