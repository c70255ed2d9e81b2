//! A connection that may be encrypted.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::CommonState;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

use crate::revocation::RevokedFlag;
use crate::{Certificate, Error, NODE_NAME};

/// The first byte of a TLS handshake. No PostgreSQL startup packet, HTTP request or HTTP/2 preface begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// A socket whose first byte can be examined without consuming it.
pub struct Peekable<S> {
    socket: S,
    peeked: Option<u8>,
    /// Set when the peer's certificate is revoked. A waiting read fails, and so does every later read and write.
    is_revoked: Option<Arc<RevokedFlag>>,
}

pub enum Stream<S> {
    Plain(Peekable<S>),
    Tls(Box<TlsStream<Peekable<S>>>),
}

impl<S: AsyncRead + Unpin> Peekable<S> {
    pub fn new(socket: S) -> Peekable<S> {
        Peekable { socket, peeked: None, is_revoked: None }
    }

    /// Waits for the next byte, and returns true if it begins a TLS handshake.
    pub async fn starts_tls(&mut self) -> io::Result<bool> {
        self.starts_with(TLS_HANDSHAKE).await
    }

    pub(crate) async fn starts_with(&mut self, byte: u8) -> io::Result<bool> {
        if self.peeked.is_none() {
            self.peeked = Some(self.socket.read_u8().await?);
        }
        Ok(self.peeked == Some(byte))
    }
}

impl<S: AsyncRead + Unpin> Stream<S> {
    pub fn plain(socket: S) -> Stream<S> {
        Stream::Plain(Peekable::new(socket))
    }

    /// The socket itself, unless it is encrypted or a peeked byte is still unread.
    pub fn into_unencrypted(self) -> Result<S, Stream<S>> {
        match self {
            Stream::Plain(Peekable { socket, peeked: None, .. }) => Ok(socket),
            other => Err(other),
        }
    }

    pub(crate) fn tls(&self) -> Option<&CommonState> {
        match self {
            Stream::Plain(_) => None,
            Stream::Tls(stream) => Some(stream.get_ref().1),
        }
    }

    /// The certificate that the other side has presented in the handshake.
    pub fn peer_certificate(&self) -> Option<Certificate> {
        Certificate::parse(self.tls()?.peer_certificates()?.first()?).ok()
    }

    /// All certificates that the other side has presented.
    pub(crate) fn peer_chain(&self) -> Vec<Certificate> {
        let chain = self.tls().and_then(CommonState::peer_certificates).unwrap_or_default();
        chain.iter().filter_map(|der| Certificate::parse(der).ok()).collect()
    }

    pub(crate) fn end_when(&mut self, is_revoked: Arc<RevokedFlag>) {
        if let Stream::Tls(stream) = self {
            stream.get_mut().0.is_revoked = Some(is_revoked);
        }
    }

    pub(crate) fn require_node(&self) -> io::Result<()> {
        if self.peer_certificate().is_some_and(|certificate| certificate.is_node()) {
            return Ok(());
        }
        let sentence = format!("the peer's certificate is not a node's: its common name is not {NODE_NAME}");
        Err(io::Error::other(Error::new(sentence)))
    }
}

pub(crate) fn revoked() -> io::Error {
    io::Error::other(Error::new("the peer's certificate has been revoked"))
}

impl<S> Peekable<S> {
    fn check_revocation(&self) -> io::Result<()> {
        if self.is_revoked.as_ref().is_some_and(|flag| flag.is_set()) { Err(revoked()) } else { Ok(()) }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Peekable<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(flag) = &self.is_revoked {
            flag.wake_when_set(cx.waker());
        }
        self.check_revocation()?;
        match self.peeked.take_if(|_| buffer.remaining() > 0) {
            Some(byte) => {
                buffer.put_slice(&[byte]);
                Poll::Ready(Ok(()))
            }
            None => Pin::new(&mut self.socket).poll_read(cx, buffer),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Stream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(socket) => Pin::new(socket).poll_read(cx, buffer),
            Stream::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl<S: AsyncWrite + Unpin> Peekable<S> {
    fn writer(&mut self) -> io::Result<Pin<&mut S>> {
        self.check_revocation()?;
        Ok(Pin::new(&mut self.socket))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream<S> {
    fn writer(&mut self) -> io::Result<Pin<&mut (dyn AsyncWrite + Unpin + '_)>> {
        let writer: &mut (dyn AsyncWrite + Unpin + '_) = match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => stream,
        };
        Ok(Pin::new(writer))
    }
}

/// Implements `AsyncWrite` by way of the type's `writer` method.
macro_rules! delegate_writes {
    ($stream:ident) => {
        impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for $stream<S> {
            fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
                self.get_mut().writer()?.poll_write(cx, data)
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                data: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                self.get_mut().writer()?.poll_write_vectored(cx, data)
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                self.get_mut().writer()?.poll_flush(cx)
            }

            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                self.get_mut().writer()?.poll_shutdown(cx)
            }
        }
    };
}

delegate_writes!(Peekable);
delegate_writes!(Stream);
