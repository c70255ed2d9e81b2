//! LISTEN, NOTIFY and UNLISTEN across the cluster (docs/internals/decisions/0027-notifications.md).
//!
//! ```text
//! NOTIFY ─ pending ─ commit ─ publisher ─► log (rows of the system range, written by the transaction itself)
//!                                 │          │ read in commit timestamp order
//!                                 └─ wake ─► reader (one per node with listeners) ─ channels ─ mailbox ─► client
//! ```
//!
//! A notification exists exactly if its transaction has committed, and all nodes deliver in the order of commit
//! timestamps. A reader also polls, so a lost wake-up or a gateway that dies after its commit only delays delivery.

mod channels;
mod log;
mod mailbox;
mod pending;
mod publisher;
mod reader;

use std::collections::BTreeSet;
use std::sync::Arc;

use txn::{Transaction, TxnResult};

pub(crate) use self::channels::Channels;
use self::mailbox::Mailbox;
pub(crate) use self::pending::{Pending, PendingMark};
pub(crate) use self::publisher::Publisher;
use super::Session;
use catalog::SqlError;
use catalog::SqlResult;

/// What NotificationResponse carries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Notification {
    /// The session that sent it.
    pub sender: u32,
    pub channel: Arc<str>,
    pub payload: Arc<str>,
}

/// The receiving side of a session.
#[derive(Default)]
pub(crate) struct Listener {
    channels: BTreeSet<Arc<str>>,
    mailbox: Arc<Mailbox>,
}

impl Session {
    /// Completes when [`Session::take_notifications`] may have something to return.
    pub fn notified(&self) -> impl Future<Output = ()> + Send + use<> {
        let mailbox = (!self.listener.channels.is_empty()).then(|| self.listener.mailbox.clone());
        async move {
            match mailbox {
                Some(mailbox) => mailbox.filled().await,
                None => std::future::pending().await,
            }
        }
    }

    /// Waits briefly for the notifications whose commit this node knows of, such as the session's own. PostgreSQL sends
    /// those before ReadyForQuery.
    pub async fn wait_for_delivery(&mut self) {
        if !self.listener.channels.is_empty() {
            let env = &self.server.config.env;
            Box::pin(env.timeout(env.knobs().rpc_timeout, self.server.channels.caught_up())).await;
        }
    }

    /// The notifications to send, outside a transaction block.
    ///
    /// # Errors
    /// The session has lost notifications, and has to end so that its client knows.
    pub fn take_notifications(&mut self) -> SqlResult<Vec<Notification>> {
        let Listener { channels, mailbox } = &self.listener;
        if channels.is_empty() {
            return Ok(Vec::new());
        }
        let mut notifications = mailbox.take()?;
        notifications.retain(|notification| channels.contains(&notification.channel));
        Ok(notifications)
    }

    /// LISTEN if `on`, else UNLISTEN; `None` is UNLISTEN *.
    pub(crate) fn listen(&mut self, channel: Option<&str>, on: bool) {
        if let Some(block) = &mut self.block {
            block.notifications.listen(channel, on);
        }
    }

    pub(crate) fn notify(&mut self, channel: &str, payload: &str) -> SqlResult<()> {
        if channel.is_empty() {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "channel name cannot be empty"));
        }
        if channel.len() >= 64 {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "channel name too long"));
        }
        if payload.len() >= 8000 {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "payload string too long"));
        }
        if let Some(block) = &mut self.block {
            let notification = Notification { sender: self.state.id, channel: channel.into(), payload: payload.into() };
            block.notifications.notify(notification);
        }
        Ok(())
    }

    /// Moves the statement's `pg_notify` calls to the transaction.
    pub(crate) fn queue_notifies(&mut self) -> SqlResult<()> {
        self.state.take_notifies().iter().try_for_each(|(channel, payload)| self.notify(channel, payload))
    }

    /// Commits a block's transaction, if it has begun one, together with its LISTEN, UNLISTEN and NOTIFY commands.
    pub(crate) async fn commit_with(&mut self, txn: Option<Transaction>, pending: &Pending) -> TxnResult<()> {
        if pending.is_empty() {
            return commit(txn).await;
        }
        // Boxed, so that the future of every other commit stays small.
        Box::pin(async move {
            let (added, removed) = pending.channel_changes(&self.listener.channels);
            // Before the commit, because a transaction hears its own notifications.
            self.subscribe(&added).await?;
            let committed = publisher::commit(&self.server, txn, self.state.database.oid, pending.sent()).await;
            self.unsubscribe(if committed.is_ok() { &removed } else { &added });
            committed
        })
        .await
    }

    /// UNLISTEN *, at once.
    pub(crate) fn stop_listening(&mut self) {
        let channels: Vec<_> = self.listener.channels.iter().cloned().collect();
        self.unsubscribe(&channels);
    }

    async fn subscribe(&mut self, channels: &[Arc<str>]) -> TxnResult<()> {
        if channels.is_empty() {
            return Ok(());
        }
        let since = self.server.config.txn.stamp().await?.at;
        let subscription =
            channels::Subscription { database: self.state.database.oid, since, mailbox: self.listener.mailbox.clone() };
        if self.server.channels.subscribe(self.state.id, channels, &subscription) {
            self.server.config.env.spawn("notification reader", reader::run(self.server.clone(), since));
        }
        self.listener.channels.extend(channels.iter().cloned());
        Ok(())
    }

    fn unsubscribe(&mut self, channels: &[Arc<str>]) {
        if channels.is_empty() {
            return;
        }
        self.server.channels.unsubscribe(self.state.id, channels);
        for channel in channels {
            self.listener.channels.remove(channel);
        }
        if self.listener.channels.is_empty() {
            self.listener.mailbox = Arc::default();
        }
    }
}

async fn commit(txn: Option<Transaction>) -> TxnResult<()> {
    match txn {
        Some(txn) => txn.commit().await.map(drop),
        None => Ok(()),
    }
}
