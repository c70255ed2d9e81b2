//! The receiving side of a connection.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::AsyncReadExt;

use super::outbox::Outbox;
use super::socket::ReadHalf;
use crate::batch::{self, Kind, Message};
use crate::codec::DecodeError;

/// The most bytes of small messages that are read with one call.
const BUFFER_BYTES: usize = 64 << 10;

/// Why a connection delivers no more messages.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    Closed,
    Malformed(DecodeError),
}

impl From<DecodeError> for End {
    fn from(error: DecodeError) -> End {
        End::Malformed(error)
    }
}

/// The incoming messages of a connection. The connection ends when this is dropped, even by a panic of the service. Otherwise
/// pings would go on, and the peer would never reconnect.
pub struct Inbox {
    reader: Reader,
    outbox: Arc<Outbox>,
}

impl Inbox {
    pub fn new(socket: ReadHalf, silence: Arc<Silence>, outbox: Arc<Outbox>) -> Inbox {
        Inbox { reader: Reader::new(socket, silence), outbox }
    }

    /// The other direction of the connection.
    pub fn outbox(&self) -> &Arc<Outbox> {
        &self.outbox
    }

    /// Appends the next messages that have arrived together to the empty `messages`. It must not be called again after an error.
    pub fn poll_receive(&mut self, cx: &mut Context<'_>, messages: &mut Vec<Message>) -> Poll<Result<(), End>> {
        debug_assert!(messages.is_empty(), "the previous messages have been handled");
        if self.outbox.poll_closed(cx).is_ready() {
            return Poll::Ready(Err(End::Closed));
        }
        self.reader.poll_receive(cx, messages)
    }

    pub async fn receive(&mut self, messages: &mut Vec<Message>) -> Result<(), End> {
        poll_fn(|cx| self.poll_receive(cx, messages)).await
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.outbox.close();
    }
}

/// Counts the ticks for which the reader has waited.
#[derive(Default)]
pub struct Silence(AtomicU8);

impl Silence {
    const NOT_WAITING: u8 = 0;

    fn begin(&self) {
        self.0.fetch_max(1, Relaxed);
    }

    fn end(&self) {
        self.0.store(Silence::NOT_WAITING, Relaxed);
    }

    pub fn tick(&self) -> u8 {
        self.0.fetch_update(Relaxed, Relaxed, |ticks| (ticks != Silence::NOT_WAITING).then_some(ticks + 1)).unwrap_or(0)
    }
}

/// Splits a stream into messages. Each gets an allocation of its own size, so that a retained key keeps no other message alive.
struct Reader {
    socket: ReadHalf,
    /// The beginning of the next message, with the capacity for all of it.
    buffer: Vec<u8>,
    silence: Arc<Silence>,
}

impl Reader {
    fn new(socket: ReadHalf, silence: Arc<Silence>) -> Reader {
        Reader { socket, buffer: Vec::with_capacity(BUFFER_BYTES), silence }
    }

    /// A read that does not fill the buffer tells tokio that the socket is empty, so the next one needs no system call.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), End>> {
        let Poll::Ready(read) = pin!(self.socket.read_buf(&mut self.buffer)).poll(cx) else {
            self.silence.begin();
            return Poll::Pending;
        };
        self.silence.end();
        Poll::Ready(if read.is_ok_and(|bytes| bytes > 0) { Ok(()) } else { Err(End::Closed) })
    }

    fn take_messages(&mut self, messages: &mut Vec<Message>) -> Result<(), DecodeError> {
        let (mut start, mut missing) = (0, 0);
        while let Some(bytes) = batch::message_bytes(&self.buffer[start..])? {
            let end = start + bytes;
            if end > self.buffer.len() {
                missing = end - self.buffer.len();
                break;
            }
            let mut message = if bytes > BUFFER_BYTES && bytes == self.buffer.len() {
                Bytes::from(std::mem::replace(&mut self.buffer, Vec::with_capacity(BUFFER_BYTES)))
            } else {
                Bytes::copy_from_slice(&self.buffer[std::mem::replace(&mut start, end)..end])
            };
            messages.extend(batch::take_message(&mut message)?.filter(|message| message.kind != Kind::Ping));
        }
        self.buffer.drain(..start);
        self.buffer.reserve_exact(missing);
        Ok(())
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>, messages: &mut Vec<Message>) -> Poll<Result<(), End>> {
        while messages.is_empty() {
            ready!(self.poll_read(cx))?;
            self.take_messages(messages)?;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use proptest::prelude::*;

    use super::*;

    /// The messages of a stream that arrives in two parts, and its end.
    fn read(mut stream: Vec<u8>, cut: usize) -> (Vec<Message>, End) {
        let second = stream.split_off(cut % (stream.len() + 1));
        let mut reader = Reader::new(Box::new(Cursor::new(stream).chain(Cursor::new(second))), Arc::default());
        let mut all = Vec::new();
        loop {
            let mut messages = Vec::new();
            match reader.poll_receive(&mut Context::from_waker(std::task::Waker::noop()), &mut messages) {
                Poll::Ready(Ok(())) => all.append(&mut messages),
                Poll::Ready(Err(end)) => return (all, end),
                Poll::Pending => panic!("all bytes have arrived"),
            }
        }
    }

    proptest! {
        #[test]
        fn messages_survive_any_division_of_the_stream(
            sizes in prop::collection::vec(prop_oneof![0..40_usize, BUFFER_BYTES - 40..BUFFER_BYTES + 40], 0..6),
            cut: usize,
        ) {
            let (mut stream, mut sent) = (Vec::new(), Vec::new());
            for (id, size) in (0_u8..).zip(sizes) {
                let kind = if size % 5 == 0 { Kind::Ping } else { Kind::Request };
                let message = Message { kind, id: id.into(), body: vec![id; size].into() };
                batch::put_message(&mut stream, kind, message.id, |bytes| bytes.extend_from_slice(&message.body)).unwrap();
                sent.extend((kind != Kind::Ping).then_some(message));
            }
            prop_assert!(read(stream, cut) == (sent, End::Closed));
        }

        #[test]
        fn garbage_never_panics(stream in prop::collection::vec(prop_oneof![0..10_u8, any::<u8>()], 0..100), cut: usize) {
            read(stream, cut);
        }
    }
}
