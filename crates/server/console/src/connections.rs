//! Accepts a bounded number of connections, with or without TLS on the same port.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use env::{Env, Place, Places};
use security::{Peekable, Security, Stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;

use crate::{CONNECTIONS, Client};

type Established<IO> = (Stream<Evictable<IO>>, Client);

/// Handshakes run in tasks of their own, so that a slow one delays no other.
pub(crate) struct Connections<L: Listener> {
    env: Env,
    listener: L,
    security: Arc<Security>,
    slots: Places,
    sender: mpsc::UnboundedSender<Established<L::Io>>,
    established: mpsc::UnboundedReceiver<Established<L::Io>>,
}

impl<L: Listener<Addr = SocketAddr>> Connections<L> {
    pub fn new(env: Env, listener: L, security: Arc<Security>) -> Connections<L> {
        let (sender, established) = mpsc::unbounded_channel();
        Connections { env, listener, security, slots: Places::new(CONNECTIONS), sender, established }
    }

    fn begin(&self, io: L::Io, address: SocketAddr) {
        let socket = Peekable::new(Evictable { io, slot: self.slots.take() });
        let (security, sender) = (self.security.clone(), self.sender.clone());
        self.env.spawn("http handshake", async move {
            if let Some(established) = establish(&security, socket, address).await {
                let _server_has_stopped = sender.send(established);
            }
        });
    }
}

async fn establish<IO: AsyncRead + AsyncWrite + Unpin>(
    security: &Security,
    mut socket: Peekable<Evictable<IO>>,
    address: SocketAddr,
) -> Option<Established<IO>> {
    if !security.has_tls() || !socket.starts_tls().await.ok()? {
        return Some((Stream::Plain(socket), Client { address, tls: None }));
    }
    let (stream, tls) = security.accept_http(socket, Some(address.ip())).await?;
    Some((stream, Client { address, tls: Some(Arc::new(tls)) }))
}

impl<L: Listener<Addr = SocketAddr>> Listener for Connections<L> {
    type Io = Stream<Evictable<L::Io>>;
    type Addr = Client;

    async fn accept(&mut self) -> (Self::Io, Client) {
        loop {
            tokio::select! {
                biased;
                Some(established) = self.established.recv() => return established,
                (io, address) = self.listener.accept() => self.begin(io, address),
            }
        }
    }

    fn local_addr(&self) -> io::Result<Client> {
        Ok(Client { address: self.listener.local_addr()?, tls: None })
    }
}

impl<L: Listener<Addr = SocketAddr>> Connected<IncomingStream<'_, Connections<L>>> for Client {
    fn connect_info(stream: IncomingStream<'_, Connections<L>>) -> Client {
        stream.remote_addr().clone()
    }
}

/// A connection that fails when its slot goes to a newer one.
pub(crate) struct Evictable<IO> {
    io: IO,
    slot: Place,
}

impl<IO: Unpin> Evictable<IO> {
    fn io(&mut self, cx: &mut Context<'_>) -> io::Result<Pin<&mut IO>> {
        match Pin::new(&mut self.slot).poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionAborted.into()),
            Poll::Pending => Ok(Pin::new(&mut self.io)),
        }
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for Evictable<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.io(cx)?.poll_read(cx, buffer)
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Evictable<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.io(cx)?.poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io(cx)?.poll_shutdown(cx)
    }
}
