//! Plain streams, on which messages follow each other directly.
//!
//! ```text
//! stream = MAGIC · u32 length · Preamble · message …        in both directions; the client begins
//! ```
//!
//! The first byte tells the listener that the connection is not HTTP/2. A node without plain streams takes the preamble for
//! malformed HTTP/2 and closes the connection, and the client then uses gRPC. Nothing is remembered, because the peer may run
//! another release at the next connection.
//!
//! An idle side sends pings, and a side that waits for data in vain ends the connection. A ping needs no response, so a node
//! that has stopped reading, to slow its peer down, is not taken for dead.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use prost::Message as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::Shared;
use super::acceptor;
use super::greeting::{GREETING_TIMEOUT, Rejection};
use super::inbox::{End, Inbox, Source};
use super::outbox::Outbox;
use super::proto::preamble::Content;
use super::proto::{Greeting, Preamble, Purpose};
use super::resolver::Target;
use super::socket::{self, CONNECT_TIMEOUT, ReadHalf, Socket, Writer};
use crate::batch::{self, Kind, Message};
use crate::codec::DecodeError;

/// Its first byte begins neither HTTP/2's preface nor a TLS handshake.
pub const MAGIC: &[u8; 8] = b"cairn/1\n";

const PREAMBLE_BYTES_MAX: usize = 4 << 10;

/// The most bytes of small messages that are read with one call.
const BUFFER_BYTES: usize = 64 << 10;

/// The interval of the checks of a connection. A live peer sends something in any two of them.
pub const TICK: Duration = Duration::from_secs(1);

/// The connection ends when the reader has waited for more ticks. They are counted, not timed, so that a process that was
/// suspended does not take its peers for dead.
const SILENT_TICKS_MAX: u8 = 5;

/// Opens a plain stream, and returns the peer's greeting. `None` if the peer does not speak the protocol.
pub(super) async fn open(
    shared: &Shared,
    target: &Target,
    greeting: Greeting,
    purpose: Purpose,
) -> Result<Option<(Greeting, Inbox)>, Rejection> {
    let connected = shared.env.timeout(CONNECT_TIMEOUT, socket::connect(&shared.security, target)).await;
    let mut socket = connected.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())).map_err(|error| {
        tracing::debug!(address = target.address, %error, "cannot connect");
        Rejection::Unavailable
    })?;
    let exchange = async {
        write_preamble(&mut socket, Preamble { content: Some(Content::Greeting(greeting)), purpose: purpose.into() })
            .await?;
        read_preamble(&mut socket, MAGIC).await
    };
    let response = shared.env.timeout(GREETING_TIMEOUT, exchange).await.ok_or(Rejection::Timeout)?;
    match response {
        Ok(Some(preamble)) => match preamble.content {
            Some(Content::Greeting(greeting)) => Ok(Some((greeting, start(shared, socket)))),
            Some(Content::Refusal(why)) => Err(Rejection::Refused(why)),
            None => Err(Rejection::Unavailable),
        },
        // TLS 1.3 reports at the first read that the peer has rejected our certificate.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(Rejection::Unavailable),
        Ok(None) | Err(_) => Ok(None),
    }
}

/// Answers the preamble of a connection whose first byte has been read, and has it served.
pub(super) async fn accept(shared: &Arc<Shared>, mut socket: Socket) -> io::Result<()> {
    let Some(preamble) = read_preamble(&mut socket, &MAGIC[1..]).await? else { return Ok(()) };
    let (Some(Content::Greeting(greeting)), Ok(purpose)) = (preamble.content, Purpose::try_from(preamble.purpose))
    else {
        return Ok(());
    };
    let admitted = acceptor::admit(shared, &greeting, purpose);
    let content = match &admitted {
        Ok(admitted) => Some(Content::Greeting(admitted.greeting)),
        Err(Rejection::Refused(why)) => Some(Content::Refusal(why.clone())),
        Err(Rejection::Unavailable | Rejection::Timeout) => None,
    };
    write_preamble(&mut socket, Preamble { content, ..Preamble::default() }).await?;
    if let Ok(admitted) = admitted {
        acceptor::serve(shared, admitted, purpose, start(shared, socket));
    }
    Ok(())
}

pub(super) async fn write_preamble(socket: &mut Socket, preamble: Preamble) -> io::Result<()> {
    let preamble = preamble.encode_to_vec();
    let len = u32::try_from(preamble.len()).expect("a preamble is small").to_le_bytes();
    let bytes = [&MAGIC[..], &len[..], &preamble[..]].concat();
    socket.write_all(&bytes).await?;
    socket.flush().await
}

/// `magic` is the part of [`MAGIC`] that has not been read yet. `None` if the peer sends something else than a preamble.
async fn read_preamble(socket: &mut Socket, magic: &[u8]) -> io::Result<Option<Preamble>> {
    let mut bytes = vec![0; magic.len()];
    socket.read_exact(&mut bytes).await?;
    if bytes != magic {
        return Ok(None);
    }
    let len = socket.read_u32_le().await? as usize;
    if len > PREAMBLE_BYTES_MAX {
        return Ok(None);
    }
    bytes.resize(len, 0);
    socket.read_exact(&mut bytes).await?;
    Ok(Preamble::decode(&bytes[..]).ok())
}

fn start(shared: &Shared, socket: Socket) -> Inbox {
    let (read, write) = socket::split(socket);
    let (reader, outbox) = (Reader::new(read), shared.outbox(Some(Writer::new(write))));
    let (env, silence, sending) = (shared.env.clone(), reader.silence.clone(), outbox.clone());
    shared.start_connection(reader, outbox, async move {
        tokio::select! {
            biased;
            _failed = sending.write() => {}
            () = keep_alive(&env, &sending, &silence) => {}
        }
    })
}

/// Sends pings, and ends when the peer is silent.
async fn keep_alive(env: &Env, outbox: &Arc<Outbox>, silence: &Silence) {
    loop {
        env.sleep(TICK).await;
        if silence.tick() > SILENT_TICKS_MAX {
            return;
        }
        outbox.ping_if_idle();
    }
}

/// Counts the ticks for which the reader has waited.
#[derive(Default)]
struct Silence(AtomicU8);

impl Silence {
    const NOT_WAITING: u8 = 0;

    fn begin(&self) {
        self.0.fetch_max(1, Relaxed);
    }

    fn end(&self) {
        self.0.store(Silence::NOT_WAITING, Relaxed);
    }

    fn tick(&self) -> u8 {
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
    fn new(socket: ReadHalf) -> Reader {
        Reader { socket, buffer: Vec::with_capacity(BUFFER_BYTES), silence: Arc::default() }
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
}

impl Source for Reader {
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
        let mut reader = Reader::new(Box::new(Cursor::new(stream).chain(Cursor::new(second))));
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
