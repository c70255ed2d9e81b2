//! The LISTEN, UNLISTEN and NOTIFY commands of a transaction block, which take effect when it commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Reservation;

use crate::Notification;

/// Channels, each with its charge to the session's memory.
pub(crate) type ChargedChannels = BTreeMap<Arc<str>, Arc<Reservation>>;

#[derive(Default)]
pub struct Pending {
    /// In the order of sending, without duplicates.
    sent: Vec<Notification>,
    /// The same, each with its charge to the session's memory.
    distinct: BTreeMap<Notification, Reservation>,
    listens: Vec<Listen>,
}

struct Listen {
    /// `None` is UNLISTEN *.
    channel: Option<Arc<str>>,
    /// False for UNLISTEN.
    on: bool,
    charge: Arc<Reservation>,
}

/// The state of a [`Pending`] at a savepoint.
#[derive(Clone, Copy)]
pub struct PendingMark {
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

    pub fn is_empty(&self) -> bool {
        self.sent.is_empty() && self.listens.is_empty()
    }

    pub fn sent(&self) -> &[Notification] {
        &self.sent
    }

    pub fn notify(&mut self, notification: Notification, charge: Reservation) {
        if self.distinct.insert(notification.clone(), charge).is_none() {
            self.sent.push(notification);
        }
    }

    pub fn listen(&mut self, channel: Option<&str>, on: bool, charge: Reservation) {
        self.listens.push(Listen { channel: channel.map(Arc::from), on, charge: Arc::new(charge) });
    }

    /// The channels that the commit adds to `current`, and those that it removes.
    pub(crate) fn channel_changes(&self, current: &ChargedChannels) -> (ChargedChannels, ChargedChannels) {
        let (mut added, mut removed) = (ChargedChannels::new(), ChargedChannels::new());
        let last_reset = self.listens.iter().rposition(|listen| listen.channel.is_none());
        if last_reset.is_some() {
            removed.clone_from(current);
        }
        for Listen { channel, on, charge } in &self.listens[last_reset.unwrap_or(0)..] {
            let Some(channel) = channel else { continue };
            match (*on, current.contains_key(channel)) {
                (true, false) => added.insert(channel.clone(), charge.clone()),
                (true, true) => removed.remove(channel),
                (false, false) => added.remove(channel),
                (false, true) => removed.insert(channel.clone(), charge.clone()),
            };
        }
        (added, removed)
    }
}
