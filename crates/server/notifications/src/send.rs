//! The sending side of a node: appends to the notification log, wakes the readers, and trims the log afterwards.

use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Env;
use keyspace::Timestamp;
use peers::proto;
use peers::proto::broadcast::Event;
use peers::proto::{NotificationBatch, NotificationsCommitted};
use txn::{Transaction, TxnResult};
use types::Oid;

use crate::log::Position;
use crate::{Notification, NotificationBus, log};

/// Notifications in one row of the log, which is then at most 256 KiB long.
const BATCH_NOTIFICATIONS: usize = 32;

/// Commits within this time share one wake-up of the other nodes.
const WAKE_INTERVAL: Duration = Duration::from_millis(2);

/// Times that the log is trimmed after the node's last notification, which by then has expired.
const TRIM_ROUNDS: u32 = 3;

/// Commits `txn` and `notifications` atomically.
pub(crate) async fn commit(
    bus: &Arc<NotificationBus>,
    txn: Option<Transaction>,
    database: Oid,
    notifications: &[Notification],
) -> TxnResult<()> {
    if notifications.is_empty() {
        return bus.commit(txn).await;
    }
    let txn = match txn {
        Some(txn) if txn.is_writer() => txn,
        // A transaction that has only read may be read-only, and must not fail because its reads are out of date.
        reader => {
            bus.commit(reader).await?;
            log::begin_write(&bus.node.txn).await?
        }
    };
    let committed_at = append_and_commit(bus, txn, database, notifications).await;
    keep_trimming(bus);
    announce(bus, committed_at?);
    Ok(())
}

async fn append_and_commit(
    bus: &NotificationBus,
    txn: Transaction,
    database: Oid,
    notifications: &[Notification],
) -> TxnResult<Timestamp> {
    let batches = notifications.chunks(BATCH_NOTIFICATIONS);
    let reservation = bus.publisher.reserve(batches.len() as u64, txn.id().start());
    for (sequence, batch) in (reservation.first.sequence..).zip(batches) {
        let stored = |it: &Notification| proto::Notification {
            channel: it.channel.to_string(),
            payload: it.payload.to_string(),
        };
        let batch = NotificationBatch {
            database: database.0,
            sender: batch[0].sender,
            oldest_in_flight: reservation.oldest_in_flight,
            notifications: batch.iter().map(stored).collect(),
        };
        log::append(&txn, bus.node.id, Position { sequence, ..reservation.first }, &batch)?;
    }
    // The order of delivery, and the meaning of `oldest_in_flight`, rest on a timestamp fetched after the reservation.
    txn.require_later_commit();
    bus.running.commit(txn).await
}

/// Wakes the readers of all nodes, without waiting for them.
fn announce(bus: &Arc<NotificationBus>, committed_at: Timestamp) {
    bus.channels.note_commit(committed_at);
    if bus.publisher.add_unannounced(committed_at) {
        bus.node.env.spawn("notification wake-ups", run_announcer(bus.clone()));
    }
}

async fn run_announcer(bus: Arc<NotificationBus>) {
    let env = &bus.node.env;
    while let Some(Timestamp(timestamp)) = bus.publisher.take_unannounced() {
        let (bus, event) = (bus.clone(), Event::NotificationsCommitted(NotificationsCommitted { timestamp }));
        // In its own task, so that an unreachable node does not delay the next wake-up of the others.
        env.spawn("notification wake-up", async move { bus.node.broadcast(event).await });
        env.sleep(WAKE_INTERVAL).await;
    }
}

fn keep_trimming(bus: &Arc<NotificationBus>) {
    if bus.publisher.set_trim_rounds(TRIM_ROUNDS) {
        let env = &bus.node.env;
        env.spawn("notification trimming", run_trimmer(env.clone(), Arc::downgrade(bus)));
    }
}

async fn run_trimmer(env: Env, bus: Weak<NotificationBus>) {
    loop {
        env.sleep(log::RETENTION).await;
        let Some(bus) = bus.upgrade() else { return };
        if let Err(error) = log::trim(&bus.node.txn).await {
            tracing::debug!(%error, "the notification log will be trimmed later");
        }
        if !bus.publisher.finish_trim_round() {
            return;
        }
    }
}
