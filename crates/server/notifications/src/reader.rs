//! The task that reads the notification log for the listeners of a node. It runs only while there are some.

use std::sync::Arc;
use std::time::Duration;

use keyspace::Timestamp;
use sqlstate::SqlError;
use txn::{TxnError, TxnOptions, TxnResult};
use types::Oid;

use crate::log::{self, Cursor, Entry};
use crate::{Notification, NotificationBus};

/// The longest delay of a notification whose wake-up was lost.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

struct Reader {
    bus: Arc<NotificationBus>,
    /// Everything committed at or below this timestamp has been delivered.
    delivered: Timestamp,
    /// `None` before the first read.
    cursor: Option<Cursor>,
}

/// Delivers what is committed above `since`, until the last listener has gone.
pub(crate) async fn run(bus: Arc<NotificationBus>, since: Timestamp) {
    let mut reader = Reader { bus: bus.clone(), delivered: since, cursor: None };
    while bus.channels.needs_reader() {
        match reader.deliver_next().await {
            Ok(()) => {}
            Err(
                error @ (TxnError::SnapshotTooOld { .. } | TxnError::Serialization { .. } | TxnError::Corrupt { .. }),
            ) => {
                tracing::warn!(%error, "notifications were lost: terminating the listening sessions");
                let lost =
                    SqlError::new(sqlstate::ADMIN_SHUTDOWN, "terminating connection because notifications were lost")
                        .with_detail(format!("The node could not read the notification log: {error}."))
                        .with_hint("Connect again and repeat LISTEN.");
                return bus.channels.fail_all(&lost);
            }
            Err(error) => {
                tracing::debug!(%error, "the notification log cannot be read yet");
                bus.node.env.sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

impl Reader {
    async fn deliver_next(&mut self) -> TxnResult<()> {
        let bus = self.bus.clone();
        // Reading at the timestamp of a finished commit rarely pushes one that is in flight, as a fresh timestamp would.
        let woken = bus.node.env.timeout(POLL_INTERVAL, bus.channels.commit_after(self.delivered)).await;
        let target = match woken {
            Some(committed) => committed,
            None => bus.node.txn.timestamp().await?.at,
        };
        // A node that was cut off catches up in steps: older snapshots still have the rows that were trimmed since.
        let is_behind = log::complete_until(self.delivered) < target;
        let jumps = if is_behind { bus.node.txn.oracle().jumps().await? } else { Default::default() };
        while self.delivered < target {
            self.deliver_until(target.min(log::complete_until(jumps.skip(self.delivered)))).await?;
        }
        Ok(())
    }

    async fn deliver_until(&mut self, timestamp: Timestamp) -> TxnResult<()> {
        let txn = self.bus.node.txn.begin(TxnOptions { as_of: Some(timestamp), ..TxnOptions::default() }).await?;
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            unknown => unknown.insert(Cursor::after_trimmed(&txn).await?),
        };
        let mut entries = cursor.read(&txn).await?;
        txn.commit().await?;
        cursor.advance(&entries);
        entries.retain(|entry| entry.committed_at > self.delivered);
        // The sort is stable: the rows of one transaction stay in key order.
        entries.sort_by_key(|entry| entry.committed_at);
        for Entry { committed_at, batch, .. } in entries {
            let sender = batch.sender;
            let notifications: Vec<Notification> = (batch.notifications.into_iter())
                .map(|stored| Notification { sender, channel: stored.channel.into(), payload: stored.payload.into() })
                .collect();
            self.bus.channels.deliver(Oid(batch.database), committed_at, &notifications);
        }
        self.delivered = timestamp;
        self.bus.channels.set_delivered(timestamp);
        Ok(())
    }
}
