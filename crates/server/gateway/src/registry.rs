//! The open sessions of a node, as `pg_stat_activity` and its relatives show them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::Mutex;
use env::{FastPaths, Mono};
use keyspace::{NodeId, Span, Timestamp, TxnId, table_span};
use monitor::Totals;
use monitor::proto::{Database, Session};
use peers::{
    AdvisoryLockRow, Announcement, OpenTransactions, OwnerRow, SessionCounts, SharedSnapshot, Signal, SnapshotId,
    TransactionRow, Writers,
};
use session_locks::LockHolders;
use settings::{Kind, SettingId, Value};
use txn::{Isolation, LockHandle, LockMode};
use types::Oid;

use crate::activity::{Activity, Phase};
use crate::providers::{CursorRow, PreparedRow, SessionView, SettingRow};
use crate::proxies::Proxies;
use crate::session_state::{OpenTransaction, SessionState};

pub struct Registry {
    node: NodeId,
    next: AtomicU32,
    sessions: Mutex<BTreeMap<u32, Weak<SessionState>>>,
    pub proxies: Proxies,
    cancel_keys: Mutex<BTreeMap<u32, u32>>,
    /// The totals of the closed sessions of each database. It is locked before `sessions`.
    closed: Mutex<BTreeMap<Oid, Totals>>,
    /// The counts of a database at its last `pg_stat_reset`.
    baselines: Mutex<BTreeMap<Oid, Database>>,
    /// Timestamps of exported snapshots, each with the time until which this node protects it from garbage collection.
    kept: Mutex<Vec<(Timestamp, Mono)>>,
}

/// The bits of a session id that count the sessions of one node.
const COUNTER_BITS: u32 = 22;

fn node_part(node: NodeId) -> u32 {
    (node.0 as u32 & 0x1ff) << COUNTER_BITS
}

/// True if `node` can have issued this session id.
pub fn may_be_of(node: NodeId, session: u32) -> bool {
    session >> COUNTER_BITS == node_part(node) >> COUNTER_BITS
}

impl Registry {
    pub fn new(node: NodeId) -> Registry {
        Registry {
            node,
            next: AtomicU32::new(1),
            sessions: Mutex::default(),
            proxies: Proxies::default(),
            cancel_keys: Mutex::default(),
            closed: Mutex::default(),
            baselines: Mutex::default(),
            kept: Mutex::default(),
        }
    }

    /// A session id that is unique in the cluster: the node id followed by a counter. Clients expect a non-negative
    /// int4, so nodes from 512 on share ids with others.
    pub fn number(&self) -> u32 {
        let node = node_part(self.node);
        loop {
            let count = self.next.fetch_add(1, Ordering::Relaxed) & ((1 << COUNTER_BITS) - 1);
            if count != 0 && !self.sessions.lock().contains_key(&(node | count)) {
                return node | count;
            }
        }
    }

    pub fn add(&self, state: &Arc<SessionState>, cancel_key: u32) {
        self.cancel_keys.lock().insert(state.id, cancel_key);
        self.sessions.lock().insert(state.id, Arc::downgrade(state));
    }

    pub fn remove(&self, session: &SessionState) {
        self.cancel_keys.lock().remove(&session.id);
        let mut closed = self.closed.lock();
        session.totals(|totals| closed.entry(session.database.oid).or_default().add(totals));
        self.sessions.lock().remove(&session.id);
    }

    /// The totals of each database, of open and closed sessions.
    pub fn totals(&self) -> BTreeMap<Oid, Totals> {
        let closed = self.closed.lock();
        let mut sums = closed.clone();
        for session in self.all() {
            session.totals(|totals| sums.entry(session.database.oid).or_default().add(totals));
        }
        sums
    }

    /// The phase of each session, and the start of its transaction.
    pub fn phases(&self) -> Vec<(Phase, Option<i64>)> {
        let read = |activity: &Activity| (activity.phase, activity.transaction_start());
        self.all().iter().map(|session| session.activity(read)).collect()
    }

    pub fn client_count(&self) -> usize {
        self.all().into_iter().filter(|session| !session.is_job).count()
    }

    /// The lowest timestamp at which a transaction of this node, or an importer of one of its snapshots, may still
    /// read.
    pub fn oldest_read(&self, now: Mono) -> Option<Timestamp> {
        let open = self.all().iter().filter_map(|session| session.open()?.handle.oldest_read()).min();
        let kept = self.kept.lock().iter().filter(|(_, until)| now < *until).map(|(at, _)| *at).min();
        open.into_iter().chain(kept).min()
    }

    /// The lowest timestamp of these transactions on this node, or [`Timestamp::MAX`].
    pub fn oldest_writer(&self, writers: &Writers) -> Timestamp {
        let spans: Vec<Span> = writers.tables.iter().map(|table| table_span(*table)).collect();
        let clients = self.all().into_iter().filter(|it| !it.is_job && it.database.oid == writers.database);
        let open = clients.filter_map(|session| session.open()?.handle.fragile_timestamp(writers.since, &spans));
        open.min().unwrap_or(Timestamp::MAX)
    }

    /// The lowest timestamp of a transaction on this node that a push could abort, or [`Timestamp::MAX`]. Those at or below
    /// `closed` are pushed already.
    pub fn oldest_fragile_timestamp_above(&self, closed: Timestamp) -> Timestamp {
        let open = self.all().into_iter().filter_map(|session| session.open());
        let fragile = open.filter_map(|open| open.handle.fragile_timestamp(Timestamp::ZERO, &[]));
        fragile.filter(|at| *at > closed).min().unwrap_or(Timestamp::MAX)
    }

    /// Protects `at` from garbage collection for `time`.
    pub fn keep(&self, at: Timestamp, now: Mono, time: Duration) {
        let mut kept = self.kept.lock();
        kept.retain(|(_, until)| now < *until);
        kept.push((at, now + time));
    }

    /// An exported snapshot, while its transaction is open.
    pub fn snapshot(&self, id: SnapshotId) -> Option<SharedSnapshot> {
        let open = self.find(id.session)?.open()?;
        let is_open = open.handle.id() == Some(id.txn) && open.handle.oldest_read().is_some();
        let index = usize::try_from(id.number).ok()?.checked_sub(1)?;
        open.snapshots.get(index).copied().filter(|_| is_open)
    }

    /// The client sessions of a role and of a database on this node.
    pub fn count(&self, role: Oid, database: Oid) -> SessionCounts {
        let mut counts = SessionCounts::default();
        for session in self.all().into_iter().filter(|session| !session.is_job) {
            counts.of_role += u64::from(session.user.oid == role);
            counts.of_database += u64::from(session.database.oid == database);
        }
        counts
    }

    /// The session's user, if it is open on this node.
    pub fn user_of(&self, session: u32) -> Option<Oid> {
        self.find(session).map(|session| session.user.oid)
    }

    pub fn signal(&self, session: u32, signal: Signal) {
        let Some(session) = self.find(session) else { return };
        match signal {
            Signal::Cancel => session.cancel.cancel(),
            Signal::Terminate => session.cancel.terminate(),
        }
    }

    /// Cancels the session's statement. False if this node has no session with that id and key.
    pub fn cancel(&self, session: u32, key: u32) -> bool {
        let matches = self.cancel_keys.lock().get(&session) == Some(&key);
        if matches {
            self.signal(session, Signal::Cancel);
        }
        matches
    }

    pub fn terminate_all(&self) {
        self.all().iter().for_each(|session| session.cancel.terminate());
    }

    fn all(&self) -> Vec<Arc<SessionState>> {
        self.sessions.lock().values().filter_map(Weak::upgrade).collect()
    }

    /// All sessions that may have a transaction.
    fn with_proxies(&self) -> Vec<Arc<SessionState>> {
        [self.all(), self.proxies.busy()].concat()
    }

    fn find(&self, session: u32) -> Option<Arc<SessionState>> {
        self.sessions.lock().get(&session)?.upgrade()
    }
}

impl LockHolders for Registry {
    fn users_of(&self, announcement: Announcement) -> Vec<(LockHandle, LockMode)> {
        let open = self.with_proxies().into_iter().filter_map(|session| session.open());
        let conflicting = |open: OpenTransaction| {
            let mode = open.used.upgrade()?.weak_mode_on(announcement.table)?;
            let is_other = open.handle.id().is_some_and(|id| id != announcement.owner);
            (is_other && !mode.is_compatible_with(announcement.mode)).then_some((open.handle, mode))
        };
        open.filter_map(conflicting).collect()
    }

    fn terminate_advisory_holders(&self, before: Timestamp) {
        for session in self.all() {
            if session.advisory.holds_any() && session.advisory.owner().start() < before {
                tracing::warn!(session = session.id, "terminating a session that has lost its advisory locks");
                session.cancel.terminate();
            }
        }
    }
}

impl OpenTransactions for Registry {
    fn open_transactions(&self) -> Vec<TxnId> {
        self.transactions(&Span::default()).iter().map(|row| row.id).collect()
    }
}

impl SessionView for Registry {
    fn activity(&self) -> Vec<Session> {
        let row = |session: &Arc<SessionState>| {
            let (activity, owner) = (session.activity(Activity::clone), owner_of(session));
            Session {
                node: self.node.0,
                id: session.id,
                database: session.database.oid.0,
                user: session.user.oid.0,
                application_name: session.settings(|settings| settings.show("application_name")).unwrap_or_default(),
                client_address: session.client_address.map(|address| address.ip().to_canonical().to_string()),
                client_port: session.client_address.map(|address| i32::from(address.port())),
                session_start: session.started_at,
                transaction_start: activity.transaction_start(),
                query_start: activity.query_start,
                state_change: activity.state_change,
                state: activity.phase.name().to_owned(),
                query: activity.shown_query(),
                query_id: activity.query_id(),
                transaction: owner.txn.0,
                advisory_owner: owner.advisory.0,
                progress: activity.progress,
                resource_group: session.active().resource_group.as_deref().map(str::to_owned),
                tls: session.tls.get().cloned(),
                is_queued: session.is_queued.load(Ordering::Relaxed),
            }
        };
        self.all().iter().map(row).collect()
    }

    fn databases(&self) -> Vec<Database> {
        let (baselines, open) = (self.baselines.lock(), self.all());
        let mut open_sessions: BTreeMap<Oid, u64> = BTreeMap::new();
        open.iter().for_each(|session| *open_sessions.entry(session.database.oid).or_default() += 1);
        let row = |(oid, totals): (Oid, Totals)| Database {
            open_sessions: open_sessions.get(&oid).copied().unwrap_or(0),
            ..counted_since(oid, &totals, baselines.get(&oid).copied().unwrap_or_default())
        };
        self.totals().into_iter().map(row).collect()
    }

    fn reset_database(&self, database: Oid, now: i64) {
        let mut baselines = self.baselines.lock();
        let counts = counted_since(database, &self.totals().remove(&database).unwrap_or_default(), Database::default());
        baselines.insert(database, Database { reset_at: Some(now), ..counts });
    }

    fn transactions(&self, listed: &Span) -> Vec<TransactionRow> {
        let row = |session: &Arc<SessionState>| {
            let open = session.open()?;
            let (sight, used) = (open.handle.look(listed)?, open.used.upgrade()?);
            let activity = session.activity(Activity::clone);
            Some(TransactionRow {
                node: self.node,
                session: session.id,
                database: session.database.oid,
                id: sight.id,
                advisory: session.advisory.owner(),
                isolation: match sight.isolation {
                    Isolation::ReadCommitted => "read committed",
                    Isolation::RepeatableRead => "repeatable read",
                    Isolation::Serializable => "serializable",
                }
                .to_owned(),
                state: activity.phase.name().to_owned(),
                started: activity.transaction_start(),
                query: activity.shown_query(),
                buffered_bytes: sight.buffered_bytes as u64,
                unlisted_locks: (sight.lock_count - sight.locks.len()) as u64,
                locks: sight.locks,
                uses: used.weak_modes().into_iter().collect(),
            })
        };
        self.with_proxies().iter().filter_map(row).collect()
    }

    fn owners(&self) -> Vec<OwnerRow> {
        self.all().iter().map(|session| owner_of(session)).collect()
    }

    fn settings(&self, session: u32) -> Vec<SettingRow> {
        let Some(session) = self.find(session) else { return Vec::new() };
        let mut rows: Vec<SettingRow> =
            session.settings(|settings| settings.listed().into_iter().map(|id| setting_row(settings, id)).collect());
        for row in &mut rows {
            if let Some(value) = session.transaction_setting(&row.name) {
                value.clone_into(&mut row.setting);
            }
        }
        rows
    }

    fn advisory_locks(&self) -> Vec<AdvisoryLockRow> {
        let mut rows = Vec::new();
        for session in self.all() {
            for (name, is_shared) in session.advisory.list() {
                rows.push(AdvisoryLockRow { session: session.id, key: name.queue_key(), is_shared });
            }
        }
        rows
    }

    fn prepared_statements(&self, session: u32) -> Vec<PreparedRow> {
        self.find(session).map_or_else(Vec::new, |session| session.lists(|lists| lists.prepared.clone()))
    }

    fn cursors(&self, session: u32) -> Vec<CursorRow> {
        self.find(session).map_or_else(Vec::new, |session| session.lists(|lists| lists.cursors.clone()))
    }

    fn fast_paths(&self, session: u32) -> Option<FastPaths> {
        self.find(session).map(|session| session.fast_paths.clone())
    }
}

fn owner_of(session: &SessionState) -> OwnerRow {
    // A finished transaction blocks no other, although its intents may still be unresolved.
    let txn = session.open().and_then(|open| open.handle.oldest_read().and_then(|_| open.handle.id()));
    OwnerRow { session: session.id, txn: txn.unwrap_or(TxnId(0)), advisory: session.advisory.owner() }
}

fn counted_since(database: Oid, totals: &Totals, baseline: Database) -> Database {
    Database {
        oid: database.0,
        open_sessions: 0,
        sessions: totals.sessions - baseline.sessions,
        commits: totals.commits - baseline.commits,
        rollbacks: totals.rollbacks - baseline.rollbacks,
        deadlocks: totals.deadlocks - baseline.deadlocks,
        active_micros: totals.latency.total_micros - baseline.active_micros,
        reset_at: baseline.reset_at,
    }
}

fn setting_row(settings: &settings::Settings, id: SettingId) -> SettingRow {
    let definition = id.definition();
    let value = settings.get(id);
    let default = settings.default_of(id);
    let (min_val, max_val, unit, enumvals) = match &definition.kind {
        Kind::Bool | Kind::Text => (None, None, None, None),
        Kind::Integer { min, max, unit } => (Some(min.to_string()), Some(max.to_string()), unit.name(), None),
        Kind::Real { min, max, unit } => (Some(min.to_string()), Some(max.to_string()), unit.name(), None),
        Kind::Enum(words) => (None, None, None, Some(words.iter().map(|word| (*word).to_owned()).collect())),
    };
    let text = |value: &Value| Some(value.setting());
    SettingRow {
        name: definition.name.to_owned(),
        setting: value.setting(),
        unit: unit.map(str::to_owned),
        category: definition.category.to_owned(),
        short_desc: definition.description().to_owned(),
        context: definition.context.sql().to_owned(),
        vartype: definition.kind.sql().to_owned(),
        source: settings.source(id).to_owned(),
        min_val,
        max_val,
        enumvals,
        boot_val: Some(definition.boot.to_owned()),
        reset_val: text(default),
    }
}
