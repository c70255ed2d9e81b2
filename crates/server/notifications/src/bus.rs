//! What the listening and the sending sessions of one node share.

use std::sync::Arc;

use keyspace::Timestamp;
use peers::{LocalNode, Running};
use txn::{Transaction, TxnResult};

use crate::channels::Channels;
use crate::publisher::Publisher;

pub struct NotificationBus {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) running: Arc<Running>,
    pub(crate) channels: Channels,
    pub(crate) publisher: Publisher,
}

impl NotificationBus {
    pub fn new(node: Arc<LocalNode>, running: Arc<Running>) -> Arc<NotificationBus> {
        Arc::new(NotificationBus { node, running, channels: Channels::default(), publisher: Publisher::default() })
    }

    /// How full the fullest mailbox is, from 0 to 1: `pg_notification_queue_usage()`.
    pub fn usage(&self) -> f64 {
        self.channels.usage()
    }

    /// The lowest timestamp at which the log may still be read.
    pub fn oldest_read(&self) -> Option<Timestamp> {
        self.channels.oldest_read()
    }

    /// Call it when another node has committed notifications at `timestamp`.
    pub fn note_commit(&self, timestamp: Timestamp) {
        self.channels.note_commit(timestamp);
    }

    /// Commits a transaction that sends nothing.
    pub(crate) async fn commit(&self, txn: Option<Transaction>) -> TxnResult<()> {
        match txn {
            Some(txn) => self.running.commit(txn).await.map(drop),
            None => Ok(()),
        }
    }
}
