//! Shows the ranges and what their leaders hold, without a request.

use std::collections::BTreeMap;

use keyspace::{Key, NodeId, Span, Timestamp, TxnId};
use mvcc::{History, Intent, Intents, Record};
use rpc::range::RangeDescriptor;
use storage::{Engine, Snapshot};

use crate::Cluster;

impl Cluster {
    /// The latest descriptor of the range that holds `key`, and the node that serves it.
    pub fn range_of(&self, key: &Key) -> (RangeDescriptor, Option<NodeId>) {
        let known = self.stores().into_iter().filter_map(|(node, store)| {
            let (range, _) = store.lookup(key)?;
            let serves = !self.faults.is_down(node) && store.leader_view(range.id)?.serves;
            Some((range, serves.then_some(node)))
        });
        let latest = known.max_by_key(|(range, leader)| (range.epoch.span, leader.is_some()));
        let (range, leader) = latest.expect("the ranges cover every key");
        ((*range).clone(), leader)
    }

    /// Versions, intents, records and locks, one per line.
    pub async fn describe(&self) -> Vec<String> {
        let (mut stored, mut start) = (Stored::default(), Key::MIN);
        while start < Key::MAX {
            let engine = self.node(self.leader(&start).await).engine;
            let spans = self.range_of(&start).0.spans;
            let span = spans.iter().find(|span| span.contains(&start)).expect("the range holds the key");
            stored.add(&*engine.snapshot(), span).expect("the engine is readable");
            start = span.end.clone();
        }
        [stored.lines(), self.locks()].concat()
    }

    /// For each locked key, its holders and then its waiters.
    pub fn locks(&self) -> Vec<String> {
        let mut keys: BTreeMap<Key, [Vec<String>; 2]> = BTreeMap::new();
        for (_, store) in self.stores() {
            for (key, txn, mode) in store.held_locks() {
                keys.entry(key).or_default()[0].push(format!("{txn}:{mode:?}"));
            }
            let waits =
                store.wait_edges().into_iter().filter_map(|edge| Some((edge.wait, (edge.waiter, edge.wanted?))));
            for (txn, (key, mode)) in BTreeMap::from_iter(waits).into_values() {
                keys.entry(key).or_default()[1].push(format!("{txn}:{mode:?}"));
            }
        }
        let line = |(key, [holders, waiters]): (Key, [Vec<String>; 2])| {
            let then = if waiters.is_empty() { "" } else { ", then " };
            format!("lock {}: {}{then}{}", key.escape_ascii(), holders.join(" "), waiters.join(" "))
        };
        keys.into_iter().map(line).collect()
    }
}

#[derive(Default)]
struct Stored {
    versions: BTreeMap<Key, Vec<String>>,
    intents: Vec<(Key, Intent)>,
    records: BTreeMap<TxnId, Record>,
}

impl Stored {
    fn add(&mut self, snapshot: &dyn Snapshot, span: &Span) -> mvcc::Result<()> {
        let all = History { after: Some(Timestamp::ZERO), at: Timestamp::MAX, first_key_at: Timestamp::MAX };
        for (key, at, value) in mvcc::read_history(snapshot, span, all, usize::MAX)?.versions {
            self.versions.entry(key).or_default().push(version(value.as_deref(), at));
        }
        let mut intents = Intents::new(snapshot, span)?;
        while let Some(intent) = intents.next()? {
            self.intents.push(intent);
        }
        self.records.extend(mvcc::records(snapshot, span)?.into_iter().map(|(_, txn, record)| (txn, record)));
        Ok(())
    }

    fn lines(&self) -> Vec<String> {
        let versions = self.versions.iter().map(|(key, all)| format!("{} = {}", key.escape_ascii(), all.join(", ")));
        let intents = self.intents.iter().map(|(key, Intent { txn, at, anchor, value, .. })| {
            let (key, anchor) = (key.escape_ascii(), anchor.escape_ascii());
            format!("{key} = intent {} of {txn}, anchor {anchor}", version(value.as_deref(), *at))
        });
        let records = self.records.iter().map(|(txn, record)| match record {
            Record::Committed { at, .. } => format!("{txn} is Committed {{ at: {at:?} }}"),
            other => format!("{txn} is {other:?}"),
        });
        versions.chain(intents).chain(records).collect()
    }
}

fn version(value: Option<&[u8]>, at: Timestamp) -> String {
    match value {
        None => format!("deleted{at}"),
        // As the catalog's version key holds it.
        Some(value) if value == at.0.to_be_bytes() => format!("its timestamp{at}"),
        Some(value) => format!("{}{at}", value.escape_ascii()),
    }
}
