//! The sending side of a node: appends to the notification log, wakes the readers, and trims the log afterwards.

use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Env;
use keyspace::Timestamp;
use txn::{Transaction, TxnResult};
use types::Oid;

use super::log::Position;
use super::{Notification, log};
use crate::services::proto::broadcast::Event;
use crate::services::proto::{NotificationBatch, NotificationsCommitted};
use crate::services::{Server, proto};

/// Notifications in one row of the log, which is then at most 256 KiB long.
const BATCH_NOTIFICATIONS: usize = 32;

/// Commits within this time share one wake-up of the other nodes.
const WAKE_INTERVAL: Duration = Duration::from_millis(2);

/// Times that the log is trimmed after the node's last notification, which by then has expired.
const TRIM_ROUNDS: u32 = 3;

/// Commits `txn` and `notifications` atomically.
pub(crate) async fn commit(
    server: &Arc<Server>,
    txn: Option<Transaction>,
    database: Oid,
    notifications: &[Notification],
) -> TxnResult<()> {
    if notifications.is_empty() {
        return super::commit(server, txn).await;
    }
    let txn = match txn {
        Some(txn) if txn.is_writer() => txn,
        // A transaction that has only read may be read-only, and must not fail because its reads are out of date.
        reader => {
            super::commit(server, reader).await?;
            log::begin_write(&server.config.txn).await?
        }
    };
    let committed_at = append_and_commit(server, txn, database, notifications).await;
    keep_trimming(server);
    announce(server, committed_at?);
    Ok(())
}

async fn append_and_commit(
    server: &Server,
    txn: Transaction,
    database: Oid,
    notifications: &[Notification],
) -> TxnResult<Timestamp> {
    let batches = notifications.chunks(BATCH_NOTIFICATIONS);
    let reservation = server.publisher.reserve(batches.len() as u64, txn.id().start());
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
        log::append(&txn, server.config.node, Position { sequence, ..reservation.first }, &batch)?;
    }
    // The order of delivery, and the meaning of `oldest_in_flight`, rest on a timestamp fetched after the reservation.
    txn.require_later_commit();
    server.running.commit(txn).await
}

/// Wakes the readers of all nodes, without waiting for them.
fn announce(server: &Arc<Server>, committed_at: Timestamp) {
    server.channels.note_commit(committed_at);
    if server.publisher.add_unannounced(committed_at) {
        server.config.env.spawn("notification wake-ups", run_announcer(server.clone()));
    }
}

async fn run_announcer(server: Arc<Server>) {
    let env = &server.config.env;
    while let Some(Timestamp(timestamp)) = server.publisher.take_unannounced() {
        let (server, event) = (server.clone(), Event::NotificationsCommitted(NotificationsCommitted { timestamp }));
        // In its own task, so that an unreachable node does not delay the next wake-up of the others.
        env.spawn("notification wake-up", async move { server.broadcast(event).await });
        env.sleep(WAKE_INTERVAL).await;
    }
}

fn keep_trimming(server: &Arc<Server>) {
    if server.publisher.set_trim_rounds(TRIM_ROUNDS) {
        let env = &server.config.env;
        env.spawn("notification trimming", run_trimmer(env.clone(), Arc::downgrade(server)));
    }
}

async fn run_trimmer(env: Env, server: Weak<Server>) {
    loop {
        env.sleep(log::RETENTION).await;
        let Some(server) = server.upgrade() else { return };
        if let Err(error) = log::trim(&server.config.txn).await {
            tracing::debug!(%error, "the notification log will be trimmed later");
        }
        if !server.publisher.finish_trim_round() {
            return;
        }
    }
}
