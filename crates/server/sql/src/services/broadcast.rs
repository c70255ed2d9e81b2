//! Events that one node's SQL layer sends to all others, as the messages of `proto/sessions.proto`.

use bytes::Bytes;
use env::BoxFuture;
use keyspace::Timestamp;
use prost::Message;

use super::Server;
use super::proto::broadcast::Event;
use super::proto::{Broadcast, CancelQuery, NotificationsCommitted};

/// The first byte of a broadcast. The requests of [`peers`](super::peers) use the same RPC and begin with 1.
pub(crate) const FORMAT: u8 = 2;

impl Server {
    /// Carries out a CancelRequest, on whichever node has the session. The client is not told whether the key was right.
    pub fn cancel_query(&self, session: u32, key: u32) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if !self.sessions.cancel(session, key) {
                self.broadcast(Event::CancelQuery(CancelQuery { session, key })).await;
            }
        })
    }

    /// Best effort: a node that does not respond promptly misses the event.
    pub(crate) async fn broadcast(&self, event: Event) {
        if let Some(cluster) = &self.views().cluster {
            let message = [vec![FORMAT], Broadcast { event: Some(event) }.encode_to_vec()].concat();
            cluster.ask_all_sessions(Bytes::from(message)).await;
        }
    }

    /// `message` is what follows [`FORMAT`].
    pub(crate) async fn receive_broadcast(&self, message: &[u8]) {
        match Broadcast::decode(message).ok().and_then(|broadcast| broadcast.event) {
            Some(Event::CancelQuery(CancelQuery { session, key })) => {
                self.sessions.cancel(session, key);
            }
            Some(Event::NotificationsCommitted(NotificationsCommitted { timestamp })) => {
                self.channels.note_commit(Timestamp(timestamp));
            }
            Some(Event::SettingsChanged(_)) => {
                if let Err(error) = self.load_settings().await {
                    tracing::info!(%error, "could not read the changed cluster settings yet");
                }
            }
            None => tracing::warn!("ignored an unknown broadcast from another node"),
        }
    }
}
