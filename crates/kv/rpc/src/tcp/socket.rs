//! Sockets between nodes, which may be encrypted.
#![expect(clippy::disallowed_types, reason = "the transport between processes opens its sockets here")]

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use security::Security;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tonic::transport::server::Connected;

use super::resolver::Target;

/// The time limit of [`connect`], which its caller sets.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The most bytes for one call of the socket. With TLS, the connection is not read during that call.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// A larger buffer is freed when it has been written.
const SPARE_BYTES_MAX: usize = 64 << 10;

pub type Socket = security::Stream<TcpStream>;
pub type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// Connects to a node, with mutual TLS if this node has a certificate.
pub async fn connect(security: &Security, target: &Target) -> io::Result<Socket> {
    security.connect_to_peer(&target.address, || dial(&target.sockets)).await
}

async fn dial(sockets: &[SocketAddr]) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(sockets).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

/// Only the halves of an encrypted socket share a lock.
pub fn split(socket: Socket) -> (ReadHalf, WriteHalf) {
    match socket.into_unencrypted() {
        Ok(socket) => {
            let (read, write) = socket.into_split();
            (Box::new(read), Box::new(write))
        }
        Err(socket) => {
            let (read, write) = tokio::io::split(socket);
            (Box::new(read), Box::new(write))
        }
    }
}

/// The sending half of a socket, with the batch that it is writing. One thread may begin a batch, and another finish it.
pub struct Writer {
    socket: WriteHalf,
    batch: Vec<u8>,
    written: usize,
}

impl Writer {
    pub fn new(socket: WriteHalf) -> Writer {
        Writer { socket, batch: Vec::new(), written: 0 }
    }

    pub fn is_idle(&self) -> bool {
        self.batch.is_empty()
    }

    /// Begins the next batch, which `exchange` returns for an empty buffer.
    pub fn begin(&mut self, exchange: impl FnOnce(Vec<u8>) -> Vec<u8>) {
        assert!(self.is_idle(), "batches are written one after another");
        self.batch = exchange(std::mem::take(&mut self.batch));
    }

    /// Writes the rest of the batch.
    pub fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.batch.len() {
            let end = self.batch.len().min(self.written + WRITE_BYTES_MAX);
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.batch[self.written..end]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.written += bytes,
            }
        }
        // TLS accepts more than the socket has taken.
        ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
        self.written = 0;
        self.batch.clear();
        if self.batch.capacity() > SPARE_BYTES_MAX {
            self.batch = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}

/// An accepted connection, in the form that tonic's server takes.
pub struct Accepted {
    /// The byte that was read to recognize the protocol.
    first: Option<u8>,
    socket: Socket,
}

impl Accepted {
    pub fn new(first: u8, socket: Socket) -> Accepted {
        Accepted { first: Some(first), socket }
    }
}

impl Connected for Accepted {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Accepted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Some(first) = self.first.take_if(|_| buffer.remaining() > 0) else {
            return Pin::new(&mut self.socket).poll_read(cx, buffer);
        };
        buffer.put_slice(&[first]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
