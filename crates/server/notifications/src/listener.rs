//! One session's side of LISTEN and NOTIFY.

use std::sync::Arc;

use env::sync::Mutex;
use sqlstate::{SqlError, SqlResult};
use txn::{Transaction, TxnResult};
use types::Oid;

use crate::channels::Subscription;
use crate::mailbox::Mailbox;
use crate::pending::ChargedChannels;
use crate::{Notification, NotificationBus, Pending, reader, send};

pub struct Listener {
    bus: Arc<NotificationBus>,
    session: u32,
    database: Oid,
    subscribed: Mutex<Subscribed>,
}

#[derive(Default)]
struct Subscribed {
    channels: ChargedChannels,
    mailbox: Arc<Mailbox>,
}

impl Listener {
    pub fn new(bus: Arc<NotificationBus>, session: u32, database: Oid) -> Listener {
        Listener { bus, session, database, subscribed: Mutex::default() }
    }

    /// The channels of the committed LISTEN commands, by name.
    pub fn channels(&self) -> Vec<Arc<str>> {
        names(&self.subscribed.lock().channels)
    }

    pub fn is_listening(&self) -> bool {
        !self.subscribed.lock().channels.is_empty()
    }

    /// `None` while the session listens on no channel.
    fn mailbox(&self) -> Option<Arc<Mailbox>> {
        let subscribed = self.subscribed.lock();
        (!subscribed.channels.is_empty()).then(|| subscribed.mailbox.clone())
    }

    pub fn notified(&self) -> impl Future<Output = ()> + Send + use<> {
        let mailbox = self.mailbox();
        async move {
            match mailbox {
                Some(mailbox) => mailbox.filled().await,
                None => std::future::pending().await,
            }
        }
    }

    pub async fn wait_for_delivery(&self) {
        if self.mailbox().is_some() {
            let env = &self.bus.node.env;
            Box::pin(env.timeout(env.knobs().rpc_timeout, self.bus.channels.caught_up())).await;
        }
    }

    pub fn take(&self) -> SqlResult<Vec<Notification>> {
        let Some(mailbox) = self.mailbox() else { return Ok(Vec::new()) };
        let mut notifications = mailbox.take()?;
        let subscribed = self.subscribed.lock();
        notifications.retain(|notification| subscribed.channels.contains_key(&notification.channel));
        Ok(notifications)
    }

    /// Validates a notification that this session is about to send.
    pub fn notification(&self, channel: &str, payload: &str) -> SqlResult<Notification> {
        let problem = match (channel.len(), payload.len()) {
            (0, _) => "channel name cannot be empty",
            (64.., _) => "channel name too long",
            (_, 8000..) => "payload string too long",
            _ => return Ok(Notification { sender: self.session, channel: channel.into(), payload: payload.into() }),
        };
        Err(SqlError::invalid_parameter(problem))
    }

    /// Commits a block's transaction, if it has begun one, together with its LISTEN, UNLISTEN and NOTIFY commands.
    pub async fn commit(&self, txn: Option<Transaction>, pending: &Pending) -> TxnResult<()> {
        if pending.is_empty() {
            return self.bus.commit(txn).await;
        }
        // Boxed, so that the future of every other commit stays small.
        Box::pin(async move {
            let (added, removed) = pending.channel_changes(&self.subscribed.lock().channels);
            // A transaction receives its own notifications, so it subscribes before it commits.
            self.subscribe(&added).await?;
            let committed = send::commit(&self.bus, txn, self.database, pending.sent()).await;
            self.unsubscribe(if committed.is_ok() { &removed } else { &added });
            committed
        })
        .await
    }

    /// UNLISTEN *, effective at once.
    pub fn stop(&self) {
        let channels = self.subscribed.lock().channels.clone();
        self.unsubscribe(&channels);
    }

    async fn subscribe(&self, channels: &ChargedChannels) -> TxnResult<()> {
        if channels.is_empty() {
            return Ok(());
        }
        let since = self.bus.node.txn.timestamp().await?.at;
        let mut subscribed = self.subscribed.lock();
        let subscription = Subscription { database: self.database, since, mailbox: subscribed.mailbox.clone() };
        if self.bus.channels.subscribe(self.session, &names(channels), &subscription) {
            self.bus.node.env.spawn("notification reader", reader::run(self.bus.clone(), since));
        }
        subscribed.channels.extend(channels.clone());
        Ok(())
    }

    fn unsubscribe(&self, channels: &ChargedChannels) {
        if channels.is_empty() {
            return;
        }
        self.bus.channels.unsubscribe(self.session, &names(channels));
        let mut subscribed = self.subscribed.lock();
        for channel in channels.keys() {
            subscribed.channels.remove(channel);
        }
        if subscribed.channels.is_empty() {
            subscribed.mailbox = Arc::default();
        }
    }
}

fn names(channels: &ChargedChannels) -> Vec<Arc<str>> {
    channels.keys().cloned().collect()
}
