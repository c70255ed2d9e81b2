//! The server side of a connection.

use std::sync::Arc;
use std::time::Duration;

use keyspace::NodeId;

use super::calls::Connection;
use super::greeting::{Handshake, Rejection};
use super::inbox::{End, Inbox};
use super::proto::{Greeting, Purpose};
use super::{Claim, Shared, requests};
use crate::Service;
use crate::batch::{self, Message};

/// The time within which a connecting peer must send its greeting.
pub const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);

/// A peer whose greeting was accepted.
pub struct Admitted {
    /// The response to its greeting.
    pub greeting: Greeting,
    pub peer: Handshake,
    pub service: Arc<dyn Service>,
}

pub(super) fn admit(shared: &Shared, greeting: &Greeting, purpose: Purpose) -> Result<Admitted, Rejection> {
    if let Some(claim) = Claim::of(greeting, purpose, shared.identity().cluster) {
        shared.last_claim.send_replace(Some(claim));
    }
    // A node decides whom it refuses before it serves.
    let service = shared.service().ok_or(Rejection::Unavailable)?;
    let identity = shared.identity();
    let peer = identity.accept_peer(greeting, &*service).map_err(|why| {
        // The peer retries every second, and logs the reason itself.
        tracing::debug!(peer = greeting.node, why, "refused a peer");
        Rejection::Refused(why)
    })?;
    shared.greeted_by(peer.peer);
    Ok(Admitted { greeting: identity.greet_peer(peer.peer, &*service), peer, service })
}

/// Starts the task that reads a plain stream. This node sends its own messages of the same purpose on a return path.
pub(super) fn serve(
    shared: &Arc<Shared>,
    admitted: Admitted,
    purpose: Purpose,
    is_return_path: bool,
    mut inbox: Inbox,
) {
    let (node, Admitted { peer, service, .. }) = (shared.clone(), admitted);
    let read = async move {
        let connection = Connection::new(peer.peer, inbox.outbox().clone(), peer.version, &node.reminders);
        let mut messages = Vec::new();
        // An attempt that the peer has abandoned may be accepted after its successor, but it delivers no message.
        inbox.receive(&mut messages).await?;
        let _offer = is_return_path.then(|| Offer::new(&node, purpose, connection.clone()));
        match purpose {
            Purpose::Requests => requests::serve(&node.env, &service, peer, connection, inbox, messages).await,
            Purpose::Raft | Purpose::Appends => deliver_raft(&*service, peer.peer, inbox, messages).await,
        }
    };
    shared.env.spawn("rpc reader", async move {
        if let Err(End::Malformed(error)) = read.await {
            tracing::warn!(peer = %peer.peer, %error, "received a malformed batch");
        }
    });
}

/// Delivers `messages` and all later ones. While this waits for the service, the connection is not read, which slows the sender
/// down.
async fn deliver_raft(
    service: &dyn Service,
    peer: NodeId,
    mut inbox: Inbox,
    mut messages: Vec<Message>,
) -> Result<(), End> {
    loop {
        let envelopes = batch::take_envelopes(&mut messages)?;
        if let Some(capacity) = service.raft_capacity(&envelopes) {
            tokio::select! {
                biased;
                () = capacity => {}
                () = inbox.outbox().clone().closed() => return Err(End::Closed),
            }
        }
        service.raft(peer, envelopes);
        inbox.receive(&mut messages).await?;
    }
}

/// Offers a return path until it is dropped, or a later connection of the peer replaces it.
struct Offer<'a> {
    shared: &'a Shared,
    purpose: Purpose,
    connection: Arc<Connection>,
}

impl Offer<'_> {
    fn new(shared: &Shared, purpose: Purpose, connection: Arc<Connection>) -> Offer<'_> {
        shared.return_paths.write().insert((connection.peer, purpose), connection.clone());
        Offer { shared, purpose, connection }
    }
}

impl Drop for Offer<'_> {
    fn drop(&mut self) {
        let (mut paths, key) = (self.shared.return_paths.write(), (self.connection.peer, self.purpose));
        if paths.get(&key).is_some_and(|path| Arc::ptr_eq(path, &self.connection)) {
            paths.remove(&key);
        }
    }
}
