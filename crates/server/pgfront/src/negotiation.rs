//! What precedes the startup packet: requests for encryption, the TLS handshake, and cancel requests.
//!
//! A client begins TLS with an SSLRequest, or directly with a handshake that names the protocol by ALPN. Each kind of
//! request is answered at most once. Input that arrives together with a request ends the connection, because it would
//! otherwise be mistaken for encrypted input (CVE-2021-23214).

use std::net::SocketAddr;

use bytes::{Buf, BytesMut};
use security::{Peekable, Stream, TlsSession};
use sql::SqlError;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::backend;
use crate::backend::fatal;
use crate::front::Front;
use crate::frontend::ProtocolViolation;
use crate::wire::{Wire, WireError};

const CANCEL: u32 = 1234 << 16 | 5678;
const SSL: u32 = 1234 << 16 | 5679;
const GSSENC: u32 = 1234 << 16 | 5680;

/// The largest message that a client may send before it has logged in.
const UNAUTHENTICATED_BYTES_MAX: usize = 65_535;

pub(crate) struct Negotiated<S> {
    pub wire: Wire<Stream<S>>,
    pub tls: Option<TlsSession>,
    /// The body of the startup packet.
    pub packet: BytesMut,
}

enum Request {
    Startup(BytesMut),
    /// The client has been told to begin the handshake.
    Tls,
}

/// `None` if the connection has ended without a startup packet.
pub(crate) async fn negotiate<S>(front: &Front, socket: S, address: Option<SocketAddr>) -> Option<Negotiated<S>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let mut socket = Peekable::new(socket);
    let is_direct = front.security.has_tls() && socket.starts_tls().await.ok()?;
    if !is_direct {
        let wire = Wire::new(socket, UNAUTHENTICATED_BYTES_MAX);
        match next_request(front, &wire, vec![SSL, GSSENC]).await? {
            Request::Startup(packet) => return Some(Negotiated { wire: wire.map(Stream::Plain), tls: None, packet }),
            Request::Tls => socket = wire.into_stream(),
        }
    }
    let (stream, tls) = front.security.accept_sql(socket, address.map(|address| address.ip())).await?;
    if is_direct && !tls.has_alpn {
        return None;
    }
    let wire = Wire::new(stream, UNAUTHENTICATED_BYTES_MAX);
    match next_request(front, &wire, Vec::new()).await? {
        Request::Startup(packet) => Some(Negotiated { wire, tls: Some(tls), packet }),
        Request::Tls => None,
    }
}

/// `allowed` are the codes of the encryption requests that the client may still make.
async fn next_request<S>(front: &Front, wire: &Wire<S>, allowed: Vec<u32>) -> Option<Request>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    match read_request(front, wire, allowed).await {
        Ok(request) => request,
        Err(WireError::Gone) => None,
        Err(WireError::Violation(violation)) => {
            refuse(wire, violation.into()).await;
            None
        }
    }
}

async fn read_request<S>(front: &Front, wire: &Wire<S>, mut allowed: Vec<u32>) -> Result<Option<Request>, WireError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let violation = |message| Err(WireError::Violation(ProtocolViolation::new(message)));
    loop {
        let packet = wire.startup_frame().await?;
        // `startup_frame` returns at least the four bytes of the code.
        let code = u32::from_be_bytes([packet[0], packet[1], packet[2], packet[3]]);
        if code == CANCEL {
            cancel(front, &packet[4..]).await;
            wire.shutdown().await;
            return Ok(None);
        }
        if code != SSL && code != GSSENC {
            return Ok(Some(Request::Startup(packet)));
        }
        if !allowed.contains(&code) {
            return violation("encryption was requested twice");
        }
        allowed.retain(|other| *other != code);
        if wire.has_input() {
            return violation("received unencrypted data after SSL request");
        }
        let is_accepted = code == SSL && front.security.has_tls();
        wire.write(&mut vec![if is_accepted { b'S' } else { b'N' }]).await?;
        if is_accepted {
            return Ok(Some(Request::Tls));
        }
    }
}

/// Needs no TLS even on a secure node, because most drivers send cancel requests without it.
async fn cancel(front: &Front, mut keys: &[u8]) {
    if keys.len() == 8
        && let Some(gateway) = (front.gateway)()
    {
        gateway.server.cancel_query(keys.get_u32(), keys.get_u32()).await;
    }
}

/// Sends a fatal error and closes the connection.
pub(crate) async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(wire: &Wire<S>, error: SqlError) {
    let mut out = Vec::new();
    backend::error(&mut out, &fatal(error));
    if wire.write(&mut out).await.is_ok() {
        wire.shutdown().await;
    }
}
