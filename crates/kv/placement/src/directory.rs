//! The range directory, built from the reports of nodes.
//!
//! A range is the authority on its own descriptor. The directory keeps the descriptor with the highest epoch and the
//! leader with the highest term. It may be stale, in which case the range corrects the client. Descriptors are
//! persisted when they change, so that a new leader can answer before the first heartbeats arrive.
//!
//! Descriptors of different ages may overlap. Each key then belongs to the one with the highest `epoch.span`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::Mono;
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, SpanSet};
use rpc::cluster::{RangeSummary, ReplicaStatus};
use rpc::codec::{self, DecodeError};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};

/// The prefix of the metadata keys that hold descriptors.
pub const RANGES: &str = "range/";

/// How long the first report of a range's leader is awaited. A node reports all its replicas about every ten seconds.
const LEADER_WAIT: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Default)]
pub struct Directory {
    ranges: BTreeMap<RangeId, Entry>,
    /// Disjoint spans by their start, each with its end and its range.
    by_start: BTreeMap<Key, (Key, RangeId)>,
    /// The ranges that were subsumed since the last call of [`Directory::take_gone`].
    gone: Vec<RangeId>,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub descriptor: RangeDescriptor,
    /// The leader and its term.
    pub leader: Option<(u64, NodeId)>,
    /// The replicas that have caught up, according to the leader.
    pub caught_up: Vec<ReplicaId>,
    pub size_bytes: u64,
    pub keys: u64,
    /// The replicas that their nodes report as quarantined.
    pub damaged: Vec<ReplicaId>,
    /// When a leader last reported.
    pub heard: Option<Mono>,
    /// When [`Directory::note_leaderless`] first found it without a leader.
    awaited_since: Option<Mono>,
}

impl Directory {
    pub fn metadata(range: RangeId) -> String {
        format!("{RANGES}{}", range.0)
    }

    /// Loads a persisted descriptor. The value of a subsumed range is empty.
    pub fn load(&mut self, persisted: Bytes) -> Result<(), DecodeError> {
        if persisted.is_empty() {
            return Ok(());
        }
        self.observe_descriptor(&codec::decode_record(persisted)?);
        Ok(())
    }

    /// Records a node's report of one replica. Returns true if the descriptor is new.
    pub fn observe(&mut self, node: NodeId, status: &ReplicaStatus, now: Mono) -> bool {
        let has_changed = self.observe_descriptor(&status.descriptor);
        // A node that has missed a merge may still report the subsumed range.
        if status.is_leader
            && let Some(entry) = self.ranges.get_mut(&status.descriptor.id)
            && entry.leader.is_none_or(|(term, _)| term <= status.term)
        {
            entry.leader = Some((status.term, node));
            entry.caught_up.clone_from(&status.caught_up);
            entry.size_bytes = status.size_bytes;
            entry.keys = status.keys;
            entry.heard = Some(now);
        }
        has_changed
    }

    /// Returns true if the descriptor is new.
    pub fn observe_descriptor(&mut self, descriptor: &RangeDescriptor) -> bool {
        let id = descriptor.id;
        if !self.ranges.contains_key(&id) && self.is_outlived(descriptor) {
            return false;
        }
        let old_spans = match self.ranges.get_mut(&id) {
            Some(entry) if !is_newer(descriptor.epoch, entry.descriptor.epoch) => return false,
            Some(entry) => {
                entry.damaged.retain(|damaged| descriptor.replicas.iter().any(|replica| replica.replica == *damaged));
                std::mem::replace(&mut entry.descriptor, descriptor.clone()).spans
            }
            None => {
                let descriptor = descriptor.clone();
                let entry = Entry {
                    descriptor,
                    leader: None,
                    caught_up: Vec::new(),
                    size_bytes: 0,
                    keys: 0,
                    damaged: Vec::new(),
                    heard: None,
                    awaited_since: None,
                };
                self.ranges.insert(id, entry);
                SpanSet::default()
            }
        };
        self.unassign(id, &old_spans);
        for span in &descriptor.spans {
            self.assign(span, descriptor);
        }
        true
    }

    /// Gives the keys of `span` to its range, except for those that a later descriptor has.
    fn assign(&mut self, span: &Span, descriptor: &RangeDescriptor) {
        let (mut start, mut subsumed) = (span.start.clone(), Vec::new());
        for (part, range) in self.assigned_in(span) {
            let other = &self.ranges[&range].descriptor;
            if other.epoch.span > descriptor.epoch.span {
                self.insert(Span::new(std::mem::replace(&mut start, part.end), part.start), descriptor.id);
                continue;
            }
            // A range keeps its lowest key until it is subsumed, or an offline recovery puts an empty range in its place.
            if span.contains(other.spans.start()) {
                subsumed.push(range);
            }
            self.by_start.remove(&part.start);
            self.insert(Span::new(part.start, span.start.clone()), range);
            self.insert(Span::new(span.end.clone(), part.end), range);
        }
        self.insert(Span::new(start, span.end.clone()), descriptor.id);
        for range in subsumed {
            if let Some(entry) = self.ranges.remove(&range) {
                self.unassign(range, &entry.descriptor.spans);
                self.gone.push(range);
            }
        }
    }

    fn unassign(&mut self, range: RangeId, spans: &SpanSet) {
        for span in spans {
            for (part, _) in self.assigned_in(span).into_iter().filter(|(_, owner)| *owner == range) {
                self.by_start.remove(&part.start);
            }
        }
    }

    fn insert(&mut self, span: Span, range: RangeId) {
        if !span.is_empty() {
            self.by_start.insert(span.start, (span.end, range));
        }
    }

    /// The assigned spans that overlap `span`, in key order.
    fn assigned_in(&self, span: &Span) -> Vec<(Span, RangeId)> {
        let before = self.by_start.range::<Key, _>(..&span.start).next_back().filter(|(_, (end, _))| *end > span.start);
        let all = before.into_iter().chain(self.by_start.range::<Key, _>(&span.start..&span.end));
        all.map(|(start, (end, range))| (Span::new(start.clone(), end.clone()), *range)).collect()
    }

    /// True if the range has been subsumed, which shows as another range containing its start key under a later epoch.
    fn is_outlived(&self, descriptor: &RangeDescriptor) -> bool {
        let covers = self.locate(descriptor.spans.start()).map(|entry| &entry.descriptor);
        covers.is_some_and(|other| other.id != descriptor.id && other.epoch.span > descriptor.epoch.span)
    }

    /// A later descriptor of the replica's range that does not list it. That of a subsumed range lists no replica at all.
    pub fn removal_of(&self, status: &ReplicaStatus) -> Option<RangeDescriptor> {
        let reported = &status.descriptor;
        if let Some(Entry { descriptor, .. }) = self.ranges.get(&reported.id) {
            let is_listed = descriptor.replicas.iter().any(|member| member.replica == status.replica);
            return (!is_listed && descriptor.epoch.config > reported.epoch.config).then(|| descriptor.clone());
        }
        let epoch = Epoch { span: self.locate(reported.spans.start())?.descriptor.epoch.span, ..reported.epoch };
        self.is_outlived(reported).then(|| RangeDescriptor { epoch, replicas: Vec::new(), ..reported.clone() })
    }

    pub fn take_gone(&mut self) -> Vec<RangeId> {
        std::mem::take(&mut self.gone)
    }

    /// Records a quarantined replica. Returns true if that is new.
    pub fn note_damaged(&mut self, range: RangeId, replica: ReplicaId) -> bool {
        let Some(entry) = self.ranges.get_mut(&range) else { return false };
        let is_member = entry.descriptor.replicas.iter().any(|member| member.replica == replica);
        let has_changed = is_member && !entry.damaged.contains(&replica);
        if has_changed {
            entry.damaged.push(replica);
        }
        has_changed
    }

    /// The voters that are damaged, or that no leader has reported as caught up. A sole voter is never behind.
    pub fn lagging_voters(&self) -> Vec<(RangeId, NodeId)> {
        let mut lagging = Vec::new();
        for Entry { descriptor, leader, caught_up, damaged, .. } in self.entries() {
            let voters = || descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
            for voter in voters() {
                let leads = voters().count() == 1 || leader.is_some_and(|(_, node)| node == voter.node);
                if damaged.contains(&voter.replica) || !(leads || caught_up.contains(&voter.replica)) {
                    lagging.push((descriptor.id, voter.node));
                }
            }
        }
        lagging
    }

    /// Starts the wait for the ranges whose leaders have not reported yet.
    pub fn note_leaderless(&mut self, now: Mono) {
        for entry in self.ranges.values_mut().filter(|entry| entry.leader.is_none()) {
            entry.awaited_since.get_or_insert(now);
        }
    }

    /// True if the first report of some range's leader may still be on its way. The wait is bounded, because a range that
    /// has lost its quorum never reports one.
    pub fn awaits_leaders(&self, now: Mono) -> bool {
        let mut leaderless = self.entries().filter(|entry| entry.leader.is_none());
        leaderless.any(|entry| entry.awaited_since.is_none_or(|since| now.since(since) < LEADER_WAIT))
    }

    /// A copy that lacks some replicas.
    pub(crate) fn without(&self, is_left_out: impl Fn(RangeId, &ReplicaDescriptor) -> bool) -> Directory {
        let mut copy = self.clone();
        for (range, entry) in &mut copy.ranges {
            entry.descriptor.replicas.retain(|replica| !is_left_out(*range, replica));
        }
        copy
    }

    pub fn get(&self, range: RangeId) -> Option<&Entry> {
        self.ranges.get(&range)
    }

    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.ranges.values()
    }

    /// The range that holds `key`, unless it was just split off and has not reported yet.
    pub fn locate(&self, key: &Key) -> Option<&Entry> {
        let (_, (end, range)) = self.by_start.range::<Key, _>(..=key).next_back()?;
        self.ranges.get(range).filter(|_| key < end)
    }

    /// The ranges by their lowest keys.
    pub fn cluster_state(&self) -> Vec<RangeSummary> {
        let cluster_state = |entry: &Entry| RangeSummary {
            descriptor: entry.descriptor.clone(),
            leader: entry.leader.map(|(_, node)| node),
            size_bytes: entry.size_bytes,
            keys: entry.keys,
        };
        let mut by_key: Vec<&Entry> = self.entries().collect();
        by_key.sort_by(|a, b| a.descriptor.spans.start().cmp(b.descriptor.spans.start()));
        by_key.into_iter().map(cluster_state).collect()
    }
}

fn is_newer(new: Epoch, old: Epoch) -> bool {
    new != old && new.config >= old.config && new.span >= old.span
}

#[cfg(test)]
mod tests {
    use super::*;

    fn descriptor(id: u64, config: u64, span_version: u64, span: (&str, &str)) -> RangeDescriptor {
        RangeDescriptor {
            id: RangeId(id),
            epoch: Epoch { config, span: span_version },
            spans: Span::new(span.0.into(), span.1.into()).into(),
            replicas: Vec::new(),
        }
    }

    fn status(descriptor: RangeDescriptor, term: u64, is_leader: bool) -> ReplicaStatus {
        ReplicaStatus {
            descriptor,
            replica: ReplicaId(1),
            is_leader,
            term,
            applied: 0,
            size_bytes: 0,
            keys: 0,
            caught_up: Vec::new(),
        }
    }

    fn at(directory: &Directory, key: &str) -> Option<u64> {
        directory.locate(&key.into()).map(|entry| entry.descriptor.id.0)
    }

    #[test]
    fn a_split_appears_as_each_half_reports() {
        let mut directory = Directory::default();
        assert!(directory.observe(NodeId(1), &status(descriptor(2, 1, 1, ("a", "z")), 5, true), Mono(0)));
        assert_eq!(at(&directory, "m"), Some(2));
        // The left half comes first.
        assert!(directory.observe(NodeId(1), &status(descriptor(2, 1, 2, ("a", "m")), 5, true), Mono(0)));
        assert_eq!((at(&directory, "l"), at(&directory, "m")), (Some(2), None));
        // A replica that has not applied the split yet changes nothing.
        assert!(!directory.observe(NodeId(2), &status(descriptor(2, 1, 1, ("a", "z")), 5, false), Mono(0)));
        assert!(directory.observe(NodeId(1), &status(descriptor(3, 1, 2, ("m", "z")), 5, true), Mono(0)));
        assert_eq!((at(&directory, "l"), at(&directory, "m"), at(&directory, "z")), (Some(2), Some(3), None));
        let persisted: Vec<Bytes> =
            directory.entries().map(|entry| codec::encode_record(&entry.descriptor, 0)).collect();
        let mut loaded = Directory::default();
        for record in persisted {
            loaded.load(record).unwrap();
        }
        assert_eq!((at(&loaded, "l"), at(&loaded, "m")), (Some(2), Some(3)));
    }

    #[test]
    fn a_merge_appears_when_the_merged_range_reports() {
        let mut directory = Directory::default();
        for (id, span) in [(2, ("a", "m")), (3, ("m", "t")), (4, ("t", "z"))] {
            directory.observe(NodeId(1), &status(descriptor(id, 1, 2, span), 5, true), Mono(0));
        }
        assert!(directory.observe(NodeId(1), &status(descriptor(2, 1, 4, ("a", "t")), 5, true), Mono(0)));
        assert_eq!((at(&directory, "m"), at(&directory, "t")), (Some(2), Some(4)));
        assert_eq!(directory.take_gone(), [RangeId(3)]);
        // A node that has missed the merge reports the old range.
        assert!(!directory.observe(NodeId(2), &status(descriptor(3, 1, 3, ("m", "t")), 6, true), Mono(0)));
        assert_eq!(at(&directory, "m"), Some(2));
        // A later split at the same key creates a new range.
        assert!(directory.observe(NodeId(1), &status(descriptor(9, 1, 5, ("m", "t")), 5, true), Mono(0)));
        assert_eq!(at(&directory, "m"), Some(9));
        assert!(directory.load(Bytes::new()).is_ok(), "what is persisted of a range that is gone");
    }

    #[test]
    fn a_moved_span_is_found_in_whatever_order_the_reports_arrive() {
        let of = |id, version, spans: &[(&str, &str)]| RangeDescriptor {
            spans: spans.iter().map(|(start, end)| Span::new((*start).into(), (*end).into())).collect(),
            ..descriptor(id, 1, version, ("", ""))
        };
        // Range 3 splits off range 4, which range 2 subsumes.
        let reports = [
            of(2, 1, &[("a", "m")]),
            of(3, 1, &[("m", "z")]),
            of(3, 2, &[("m", "p"), ("r", "t"), ("v", "z")]),
            of(4, 2, &[("p", "r"), ("t", "v")]),
            of(2, 4, &[("a", "m"), ("p", "r"), ("t", "v")]),
        ];
        for mut order in 0..120 {
            let (mut directory, mut left) = (Directory::default(), reports.to_vec());
            for count in (1..=reports.len()).rev() {
                directory.observe_descriptor(&left.remove(order % count));
                order /= count;
            }
            let owners = ["a", "m", "p", "r", "t", "v", "z"].map(|key| at(&directory, key).unwrap_or(0));
            assert_eq!(owners, [2, 3, 2, 3, 2, 3, 0]);
            assert_eq!((directory.cluster_state().len(), directory.by_start.len()), (2, 6));
        }
    }

    #[test]
    fn an_emptied_range_takes_the_place_of_a_lost_one() {
        let mut directory = Directory::default();
        let (lost, emptied) = (descriptor(2, 4, 7, ("a", "m")), descriptor(90, 1, 8, ("a", "m")));
        assert!(directory.observe_descriptor(&lost) && directory.observe_descriptor(&emptied));
        assert_eq!((at(&directory, "b"), directory.entries().count()), (Some(90), 1));
        assert_eq!(directory.take_gone(), [RangeId(2)]);
        assert!(!directory.observe_descriptor(&lost), "a replica exists after all");
        assert_eq!(at(&directory, "b"), Some(90));
    }

    #[test]
    fn a_range_without_a_leader_is_awaited_only_for_a_while() {
        let mut directory = Directory::default();
        directory.observe_descriptor(&descriptor(2, 1, 1, ("a", "m")));
        directory.note_leaderless(Mono(0));
        assert!(directory.awaits_leaders(Mono(1)));
        let later = Mono(0) + LEADER_WAIT;
        directory.note_leaderless(later);
        assert!(!directory.awaits_leaders(later));

        let new = descriptor(3, 1, 1, ("m", "z"));
        directory.observe_descriptor(&new);
        assert!(directory.awaits_leaders(later), "each range has its own wait");
        directory.observe(NodeId(1), &status(new, 5, true), later);
        assert!(!directory.awaits_leaders(later));
    }

    #[test]
    fn the_leader_of_the_highest_term_is_believed() {
        let mut directory = Directory::default();
        let range = descriptor(2, 1, 1, ("a", "z"));
        directory.observe(NodeId(2), &status(range.clone(), 7, true), Mono(0));
        directory.observe(NodeId(1), &status(range, 6, true), Mono(0));
        assert_eq!(directory.get(RangeId(2)).unwrap().leader, Some((7, NodeId(2))));
    }
}
