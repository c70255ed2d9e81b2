//! The listening sessions of a node, and how far the log has been delivered to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use keyspace::Timestamp;
use sqlstate::SqlError;
use tokio::sync::watch;
use types::Oid;

use crate::Notification;
use crate::mailbox::Mailbox;

#[derive(Default)]
pub(crate) struct Channels {
    state: Mutex<State>,
    /// The newest commit timestamp of notifications that this node has heard of.
    committed: watch::Sender<Timestamp>,
    /// Everything committed at or below this timestamp is in the mailboxes.
    delivered: watch::Sender<Timestamp>,
}

#[derive(Default)]
struct State {
    /// By channel and session.
    subscriptions: BTreeMap<Arc<str>, BTreeMap<u32, Subscription>>,
    has_reader: bool,
}

#[derive(Clone)]
pub(crate) struct Subscription {
    /// Each database has its own channels.
    pub database: Oid,
    /// Only later commits are delivered.
    pub since: Timestamp,
    pub mailbox: Arc<Mailbox>,
}

impl Channels {
    /// How full the fullest mailbox is, from 0 to 1: `pg_notification_queue_usage()`.
    pub fn usage(&self) -> f64 {
        self.state.lock().mailboxes().map(Mailbox::usage).fold(0.0, f64::max)
    }

    /// The lowest timestamp at which the reader may still read.
    pub fn oldest_read(&self) -> Option<Timestamp> {
        self.state.lock().has_reader.then(|| *self.delivered.borrow())
    }

    /// Wakes the reader: notifications were committed at `timestamp`.
    pub fn note_commit(&self, timestamp: Timestamp) {
        self.committed.send_if_modified(|newest| {
            let is_newer = timestamp > *newest;
            *newest = timestamp.max(*newest);
            is_newer
        });
    }

    /// Returns true if the caller has to start the reader, at `subscription.since`.
    pub fn subscribe(&self, session: u32, channels: &[Arc<str>], subscription: &Subscription) -> bool {
        let mut state = self.state.lock();
        for channel in channels {
            state.subscriptions.entry(channel.clone()).or_default().insert(session, subscription.clone());
        }
        let is_first = !std::mem::replace(&mut state.has_reader, true);
        if is_first {
            self.delivered.send_replace(subscription.since);
        }
        is_first
    }

    pub(crate) fn unsubscribe(&self, session: u32, channels: &[Arc<str>]) {
        let subscriptions = &mut self.state.lock().subscriptions;
        for channel in channels {
            let Some(sessions) = subscriptions.get_mut(channel) else { continue };
            sessions.remove(&session);
            if sessions.is_empty() {
                subscriptions.remove(channel);
            }
        }
    }

    /// Puts notifications that were committed at `timestamp` into the mailboxes of their listeners.
    pub(crate) fn deliver(&self, database: Oid, timestamp: Timestamp, notifications: &[Notification]) {
        let state = self.state.lock();
        for notification in notifications {
            let subscriptions = state.subscriptions.get(&notification.channel).into_iter().flat_map(BTreeMap::values);
            for subscription in subscriptions.filter(|it| it.database == database && it.since < timestamp) {
                subscription.mailbox.push(notification);
            }
        }
    }

    /// Completes when every commit that the node has heard of by now is delivered.
    pub(crate) async fn caught_up(&self) {
        let committed = *self.committed.borrow();
        at_least(&self.delivered, committed).await;
    }

    // ---- for the reader ----

    /// Waits until the node hears of a commit above `timestamp`, and returns the newest.
    pub(crate) async fn commit_after(&self, timestamp: Timestamp) -> Timestamp {
        at_least(&self.committed, Timestamp(timestamp.0 + 1)).await
    }

    pub(crate) fn set_delivered(&self, timestamp: Timestamp) {
        self.delivered.send_replace(timestamp);
    }

    /// If this returns false the reader must end; the next subscription starts another.
    pub(crate) fn needs_reader(&self) -> bool {
        let mut state = self.state.lock();
        state.has_reader = !state.subscriptions.is_empty();
        state.has_reader
    }

    /// Ends all subscriptions with an error. The reader must end.
    pub(crate) fn fail_all(&self, error: &SqlError) {
        let state = std::mem::take(&mut *self.state.lock());
        state.mailboxes().for_each(|mailbox| mailbox.fail(error.clone()));
    }
}

impl State {
    fn mailboxes(&self) -> impl Iterator<Item = &Mailbox> {
        self.subscriptions.values().flat_map(BTreeMap::values).map(|subscription| &*subscription.mailbox)
    }
}

async fn at_least(timestamp: &watch::Sender<Timestamp>, least: Timestamp) -> Timestamp {
    let mut receiver = timestamp.subscribe();
    let reached = receiver.wait_for(|now| *now >= least).await.map(|now| *now);
    reached.unwrap_or_else(|_| unreachable!("the sender is borrowed"))
}
