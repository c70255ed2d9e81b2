//! Authenticates connections to the RPC port, before the transport reads anything from them.

use std::sync::Arc;
use std::time::Duration;

use env::{Env, Places};
use security::{Security, Stream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::accept;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Connections that are not authenticated yet. Beyond it the oldest is closed.
const HANDSHAKES_MAX: usize = 500;

/// The connections of other nodes. The port is closed when the stream is dropped.
pub fn authenticated(listener: TcpListener, env: Env, security: Arc<Security>) -> ReceiverStream<Stream<TcpStream>> {
    let (sender, receiver) = mpsc::channel(1);
    env.spawn("rpc accept", accept_peers(listener, env.clone(), security, sender));
    ReceiverStream::new(receiver)
}

async fn accept_peers(
    listener: TcpListener,
    env: Env,
    security: Arc<Security>,
    peers: mpsc::Sender<Stream<TcpStream>>,
) {
    let slots = Places::new(HANDSHAKES_MAX);
    loop {
        let (socket, address) = tokio::select! {
            biased;
            () = peers.closed() => return,
            accepted = accept(&listener, &env) => accepted,
        };
        let (timers, security, peers, slot) = (env.clone(), security.clone(), peers.clone(), slots.take());
        env.spawn("rpc handshake", async move {
            let accepted = tokio::select! {
                biased;
                accepted = timers.timeout(HANDSHAKE_TIMEOUT, security.accept_peer(socket, Some(address.ip()))) => accepted,
                () = slot => None,
            };
            if let Some(stream) = accepted.flatten() {
                let _server_has_stopped = peers.send(stream).await;
            }
        });
    }
}
