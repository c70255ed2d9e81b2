//! The LISTEN, UNLISTEN and NOTIFY commands of a transaction block, which take effect when it commits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::Reservation;

use super::Notification;

#[derive(Default)]
pub(crate) struct Pending {
    /// In the order of sending, without duplicates.
    sent: Vec<Notification>,
    /// The same, each with its charge to the session's memory.
    distinct: BTreeMap<Notification, Reservation>,
    /// LISTEN (true) and UNLISTEN (false); `None` is UNLISTEN *.
    listens: Vec<(Option<Arc<str>>, bool)>,
}

/// The state of a [`Pending`] at a savepoint.
#[derive(Clone, Copy)]
pub(crate) struct PendingMark {
    sent: usize,
    listens: usize,
}

impl Pending {
    pub fn mark(&self) -> PendingMark {
        PendingMark { sent: self.sent.len(), listens: self.listens.len() }
    }

    pub fn rollback_to(&mut self, mark: PendingMark) {
        for notification in self.sent.drain(mark.sent..) {
            self.distinct.remove(&notification);
        }
        self.listens.truncate(mark.listens);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sent.is_empty() && self.listens.is_empty()
    }

    pub(crate) fn sent(&self) -> &[Notification] {
        &self.sent
    }

    pub(crate) fn notify(&mut self, notification: Notification, charge: Reservation) {
        if self.distinct.insert(notification.clone(), charge).is_none() {
            self.sent.push(notification);
        }
    }

    pub(crate) fn listen(&mut self, channel: Option<&str>, on: bool) {
        self.listens.push((channel.map(Arc::from), on));
    }

    /// The channels that the commit adds to `current`, and those that it removes.
    pub(crate) fn channel_changes(&self, current: &BTreeSet<Arc<str>>) -> (Vec<Arc<str>>, Vec<Arc<str>>) {
        let mut last: BTreeMap<&Arc<str>, bool> = BTreeMap::new();
        for (channel, on) in &self.listens {
            match channel {
                Some(channel) => {
                    last.insert(channel, *on);
                }
                None => last = current.iter().map(|channel| (channel, false)).collect(),
            }
        }
        last.retain(|channel, on| *on != current.contains(*channel));
        let with =
            |state| last.iter().filter(|(_, on)| **on == state).map(|(channel, _)| Arc::clone(channel)).collect();
        (with(true), with(false))
    }
}
