//! The byte stream of one connection with its input buffer, shared by the loop and by the statement that
//! runs in it.
//!
//! Both live in one task, so the lock around it is never contended; it is taken for one poll at a time
//! and never held across an await.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use env::sync::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::frontend::{self, Frame, ProtocolViolation, Received};

/// The size of one read from the socket.
const READ_BYTES: usize = 8 << 10;
/// Input that is buffered while a statement runs. Beyond it TCP holds the client back.
const READ_AHEAD_BYTES: usize = 256 << 10;
/// The most data of a COPY that is joined. Larger messages are not copied.
const JOINED_BYTES_MAX: usize = 64 << 10;
/// The capacity that an output buffer keeps between responses.
const KEEP_BYTES: usize = 64 << 10;

pub(crate) struct Wire<S>(Arc<Mutex<Shared<S>>>);

impl<S> Clone for Wire<S> {
    fn clone(&self) -> Wire<S> {
        Wire(Arc::clone(&self.0))
    }
}

struct Shared<S> {
    stream: S,
    input: BytesMut,
    message_bytes_max: usize,
}

/// Why there is no next message.
#[derive(Debug)]
pub(crate) enum WireError {
    /// The client closed the connection, or it broke.
    Gone,
    Violation(ProtocolViolation),
}

impl From<io::Error> for WireError {
    fn from(_: io::Error) -> WireError {
        WireError::Gone
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    pub fn new(stream: S, message_bytes_max: usize) -> Wire<S> {
        Wire(Arc::new(Mutex::new(Shared { stream, input: BytesMut::new(), message_bytes_max })))
    }

    /// Continues over a wrapper of the stream, with the input that is buffered.
    pub fn map<T>(self, wrap: impl FnOnce(S) -> T) -> Wire<T> {
        let Shared { stream, input, message_bytes_max } = self.into_shared();
        Wire(Arc::new(Mutex::new(Shared { stream: wrap(stream), input, message_bytes_max })))
    }

    /// Discards the input that is buffered.
    pub fn into_stream(self) -> S {
        self.into_shared().stream
    }

    fn into_shared(self) -> Shared<S> {
        Arc::into_inner(self.0).expect("the wire is not shared before the session begins").into_inner()
    }

    pub fn set_message_bytes_max(&self, bytes: usize) {
        self.0.lock().message_bytes_max = bytes;
    }

    /// The next message with a type byte.
    pub async fn frame(&self) -> Result<Frame, WireError> {
        poll_fn(|cx| self.0.lock().poll_frame(cx)).await
    }

    /// Replaces `received` by the next message. Returns false if that has not arrived whole.
    pub fn take_buffered(&self, received: &mut Received) -> Result<bool, WireError> {
        self.0.lock().take_buffered(received)
    }

    /// [`Wire::take_buffered`], which reads until the message has arrived.
    pub fn poll_receive(&self, cx: &mut Context<'_>, received: &mut Received) -> Poll<Result<(), WireError>> {
        let mut shared = self.0.lock();
        while !shared.take_buffered(received)? {
            ready!(shared.poll_fill(cx))?;
        }
        Poll::Ready(Ok(()))
    }

    /// The body of the next message of the startup phase, which has no type byte.
    pub async fn startup_frame(&self) -> Result<BytesMut, WireError> {
        poll_fn(|cx| {
            let mut shared = self.0.lock();
            loop {
                if let Some(body) = frontend::take_startup_frame(&mut shared.input).map_err(WireError::Violation)? {
                    return Poll::Ready(Ok(body));
                }
                ready!(shared.poll_fill(cx))?;
            }
        })
        .await
    }

    /// True if unread input is buffered.
    pub fn has_input(&self) -> bool {
        !self.0.lock().input.is_empty()
    }

    /// Removes the next message if it has arrived and is exactly this one.
    pub fn take_if_next<const N: usize>(&self, message: &[u8; N]) -> bool {
        let input = &mut self.0.lock().input;
        let is_next = input.first_chunk() == Some(message);
        if is_next {
            input.advance(N);
        }
        is_next
    }

    /// True if the next message is a Sync that has already arrived.
    pub fn sync_is_next(&self) -> bool {
        self.0.lock().input.starts_with(frontend::SYNC)
    }

    /// True if the Execute that follows the current message is already buffered.
    pub fn execute_is_next(&self) -> bool {
        frontend::execute_is_next(&self.0.lock().input)
    }

    /// Completes at the end of the client's input. It is not noticed behind more than [`READ_AHEAD_BYTES`].
    pub async fn gone(&self) {
        poll_fn(|cx| {
            let mut shared = self.0.lock();
            loop {
                if shared.input.len() >= READ_AHEAD_BYTES {
                    return Poll::Pending;
                }
                match shared.poll_fill(cx) {
                    // The statement may be waiting for this input, as COPY does, and it was polled before this future.
                    Poll::Ready(Ok(())) => cx.waker().wake_by_ref(),
                    Poll::Ready(Err(_)) => return Poll::Ready(()),
                    Poll::Pending => return Poll::Pending,
                }
            }
        })
        .await;
    }

    /// Writes all of `output` and empties it. If the future is dropped, as on cancellation, `output` keeps the unsent
    /// bytes, so the error message follows them and the stream stays well-formed.
    pub async fn write(&self, output: &mut Vec<u8>) -> io::Result<()> {
        let mut sending = Sending { output, sent: 0 };
        poll_fn(|cx| sending.poll(&mut self.0.lock().stream, cx)).await
    }

    /// Extends the body of a CopyData by those that follow it and have arrived. Most clients send a message for each row.
    pub fn join_copy_data(&self, first: Bytes) -> Bytes {
        let (input, mut joined) = (&mut self.0.lock().input, Vec::new());
        while let [b'd', a, b, c, d, rest @ ..] = &input[..]
            && let Some(len) = (u32::from_be_bytes([*a, *b, *c, *d]) as usize).checked_sub(size_of::<u32>())
            && let Some(body) = rest.get(..len).filter(|_| joined.len().max(first.len()) + len <= JOINED_BYTES_MAX)
        {
            if joined.is_empty() {
                joined.reserve(JOINED_BYTES_MAX.min(first.len() + rest.len()));
                joined.extend_from_slice(&first);
            }
            joined.extend_from_slice(body);
            input.advance(1 + size_of::<u32>() + len);
        }
        if joined.is_empty() { first } else { joined.into() }
    }

    pub async fn shutdown(&self) {
        let _client_may_be_gone = poll_fn(|cx| Pin::new(&mut self.0.lock().stream).poll_shutdown(cx)).await;
    }
}

/// Removes the bytes that have been sent from the buffer when it is dropped.
struct Sending<'o> {
    output: &'o mut Vec<u8>,
    sent: usize,
}

impl Sending<'_> {
    fn poll(&mut self, stream: &mut (impl AsyncWrite + Unpin), cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.output.len() {
            match ready!(Pin::new(&mut *stream).poll_write(cx, &self.output[self.sent..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.sent += written,
            }
        }
        Pin::new(stream).poll_flush(cx)
    }
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        if self.sent < self.output.len() {
            self.output.drain(..self.sent);
        } else if self.output.capacity() > KEEP_BYTES {
            // A large response must not pin its buffer for the life of the connection.
            *self.output = Vec::new();
        } else {
            self.output.clear();
        }
    }
}

impl<S: AsyncRead + Unpin> Shared<S> {
    fn take_buffered(&mut self, received: &mut Received) -> Result<bool, WireError> {
        received.take_from(&mut self.input, self.message_bytes_max).map_err(WireError::Violation)
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Frame, WireError>> {
        loop {
            if let Some(frame) =
                frontend::take_frame(&mut self.input, self.message_bytes_max).map_err(WireError::Violation)?
            {
                return Poll::Ready(Ok(frame));
            }
            ready!(self.poll_fill(cx))?;
        }
    }

    /// Reads once. The buffer grows with what arrives, not with what a length field says.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), WireError>> {
        if self.input.capacity() - self.input.len() < READ_BYTES
            && interrupt::reserve_encoded(self.input.len()).is_err()
        {
            let message = "out of memory for a message of the client".to_owned();
            return Poll::Ready(Err(WireError::Violation(ProtocolViolation {
                state: sqlstate::OUT_OF_MEMORY,
                message,
            })));
        }
        self.input.reserve(READ_BYTES);
        let mut buffer = ReadBuf::uninit(self.input.spare_capacity_mut());
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        let read = buffer.filled().len();
        if read == 0 {
            return Poll::Ready(Err(WireError::Gone));
        }
        // SAFETY: `poll_read` has initialised the first `read` bytes of the spare capacity.
        unsafe { self.input.set_len(self.input.len() + read) };
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_waiting_statement_buffers_a_bounded_amount_of_input() {
        let (mut client, server) = tokio::io::duplex(READ_BYTES);
        let wire = Wire::new(server, 1 << 30);
        let mut accepted = 0;
        while let Some(written) = tokio::task::unconstrained(client.write(&[0; READ_BYTES])).now_or_never() {
            accepted += written.expect("the pipe is open");
            assert!(accepted <= 2 * READ_AHEAD_BYTES, "the client is never held back");
            assert!(tokio::task::unconstrained(wire.gone()).now_or_never().is_none());
        }
        assert!(accepted >= READ_AHEAD_BYTES);
    }

    #[tokio::test]
    async fn only_whole_and_consecutive_copy_data_is_joined() {
        let (mut client, server) = tokio::io::duplex(1000);
        let wire = Wire::new(server, 1000);
        let data = b"d\0\0\0\x05ad\0\0\0\x04d\0\0\0\x06bc";
        client.write_all(&[&data[..], b"H\0\0\0\x04", data, b"d\0\0\0\x06x"].concat()).await.unwrap();
        for (kind, body) in [(b'd', "abc"), (b'H', ""), (b'd', "abc")] {
            let frame = wire.frame().await.unwrap();
            let joined = if kind == b'd' { wire.join_copy_data(frame.body) } else { frame.body };
            assert_eq!((frame.kind, &joined[..]), (kind, body.as_bytes()));
        }
        assert!(wire.has_input());
    }

    #[tokio::test]
    async fn a_cancelled_write_keeps_the_unsent_bytes() {
        let (client, server) = tokio::io::duplex(10);
        let wire = Wire::new(server, 1000);
        let mut output: Vec<u8> = (0..25_u8).collect();
        assert!(wire.write(&mut output).now_or_never().is_none(), "the pipe takes ten bytes");
        assert_eq!(output, (10..25).collect::<Vec<u8>>());
        output.extend_from_slice(&[25]);
        let reading = async {
            let (mut client, mut read) = (client, Vec::new());
            while read.len() < 26 {
                client.read_buf(&mut read).await.expect("the pipe is open");
            }
            read
        };
        let (written, read) = tokio::join!(wire.write(&mut output), reading);
        written.expect("the pipe is open");
        assert_eq!(read, (0..26).collect::<Vec<u8>>());
        assert!(output.is_empty());
    }
}
