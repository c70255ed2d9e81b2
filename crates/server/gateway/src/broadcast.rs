//! Events that one node's SQL layer sends to all others, as the messages of `proto/sessions.proto`.

use env::BoxFuture;
use keyspace::Timestamp;
use peers::proto::broadcast::Event;
use peers::proto::{Broadcast, CancelQuery, NotificationsCommitted};
use prost::Message;

use crate::Server;

impl Server {
    /// Carries out a CancelRequest, on whichever node has the session. The client is not told whether the key was right.
    pub fn cancel_query(&self, session: u32, key: u32) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if !self.sessions.cancel(session, key) {
                self.node.broadcast(Event::CancelQuery(CancelQuery { session, key })).await;
            }
        })
    }

    /// `message` is what follows [`peers::BROADCAST_FORMAT`].
    pub(crate) async fn receive_broadcast(&self, message: &[u8]) {
        match Broadcast::decode(message).ok().and_then(|broadcast| broadcast.event) {
            Some(Event::CancelQuery(CancelQuery { session, key })) => {
                self.sessions.cancel(session, key);
            }
            Some(Event::NotificationsCommitted(NotificationsCommitted { timestamp })) => {
                self.notifications.note_commit(Timestamp(timestamp));
            }
            Some(Event::SettingsChanged(_)) => {
                if let Err(error) = self.settings.load().await {
                    tracing::info!(%error, "could not read the changed cluster settings yet");
                }
            }
            None => tracing::warn!("ignored an unknown broadcast from another node"),
        }
    }
}
