//! The server side of a connection.

use std::sync::Arc;
use std::time::Duration;

use keyspace::NodeId;

use super::greeting::{Handshake, Rejection};
use super::inbox::{End, Inbox};
use super::outbox::Outbox;
use super::proto::{Greeting, Purpose};
use super::{Claim, Shared, requests};
use crate::{Service, batch};

/// The time within which a connecting peer must send its greeting.
pub const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);

/// A peer whose greeting was accepted.
pub struct Admitted {
    /// The response to its greeting.
    pub greeting: Greeting,
    pub peer: Handshake,
    pub service: Arc<dyn Service>,
}

/// The way back on the connection on which a peer sends its appends.
pub struct ReturnPath {
    pub outbox: Arc<Outbox>,
    pub version: u8,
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

/// Starts the task that reads a plain stream.
pub(super) fn serve(shared: &Arc<Shared>, admitted: Admitted, purpose: Purpose, inbox: Inbox) {
    let (node, Admitted { peer, service, .. }) = (shared.clone(), admitted);
    shared.env.spawn("rpc reader", async move {
        let served = match purpose {
            Purpose::Requests => requests::serve(&node.env, &service, peer, inbox).await,
            Purpose::Raft | Purpose::Appends => deliver_raft(&node, &*service, peer, purpose, inbox).await,
        };
        if let Err(End::Malformed(error)) = served {
            tracing::warn!(peer = %peer.peer, %error, "received a malformed batch");
        }
    });
}

/// While this waits for the service, the connection is not read, which slows the sender down.
async fn deliver_raft(
    shared: &Shared,
    service: &dyn Service,
    peer: Handshake,
    purpose: Purpose,
    mut inbox: Inbox,
) -> Result<(), End> {
    let (outbox, mut messages) = (inbox.outbox().clone(), Vec::new());
    inbox.receive(&mut messages).await?;
    // An attempt that the peer has abandoned may be accepted after its successor, but it delivers no message.
    let path = ReturnPath { outbox: outbox.clone(), version: peer.version };
    let _offer = (purpose == Purpose::Appends).then(|| Offer::new(shared, peer.peer, path));
    loop {
        let envelopes = batch::take_envelopes(&mut messages)?;
        if let Some(capacity) = service.raft_capacity(&envelopes) {
            tokio::select! {
                biased;
                () = capacity => {}
                () = outbox.clone().closed() => return Err(End::Closed),
            }
        }
        service.raft(peer.peer, envelopes);
        inbox.receive(&mut messages).await?;
    }
}

/// Offers a return path until it is dropped, or a later connection of the peer replaces it.
struct Offer<'a> {
    shared: &'a Shared,
    peer: NodeId,
    outbox: Arc<Outbox>,
}

impl Offer<'_> {
    fn new(shared: &Shared, peer: NodeId, path: ReturnPath) -> Offer<'_> {
        let outbox = path.outbox.clone();
        shared.return_paths.write().insert(peer, path);
        Offer { shared, peer, outbox }
    }
}

impl Drop for Offer<'_> {
    fn drop(&mut self) {
        let mut paths = self.shared.return_paths.write();
        if paths.get(&self.peer).is_some_and(|path| Arc::ptr_eq(&path.outbox, &self.outbox)) {
            paths.remove(&self.peer);
        }
    }
}
