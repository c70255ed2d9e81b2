//! Plain streams, on which messages follow each other directly.
//!
//! ```text
//! stream = MAGIC · u32 length · Preamble · message …        in both directions; the client begins
//! ```
//!
//! The first byte tells the listener that the connection is not HTTP/2.
//!
//! An idle side sends pings, and a side that waits for data in vain ends the connection. A ping needs no response, so a node
//! that has stopped reading, to slow its peer down, is not taken for dead.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use prost::Message as _;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::Shared;
use super::acceptor;
use super::greeting::{GREETING_TIMEOUT, Rejection};
use super::inbox::{Inbox, Silence};
use super::outbox::Outbox;
use super::proto::preamble::Content;
use super::proto::{Greeting, Preamble, Purpose};
use super::resolver::Target;
use super::socket::{self, CONNECT_TIMEOUT, Socket, Writer};

/// Its first byte begins neither HTTP/2's preface nor a TLS handshake.
pub const MAGIC: &[u8; 8] = b"cairn/1\n";

const PREAMBLE_BYTES_MAX: usize = 4 << 10;

/// The interval of the checks of a connection. A live peer sends something in any two of them.
pub const TICK: Duration = Duration::from_secs(1);

/// The connection ends when the reader has waited for more ticks. They are counted, not timed, so that a process that was
/// suspended does not take its peers for dead.
const SILENT_TICKS_MAX: u8 = 5;

/// Opens a plain stream, and returns the peer's greeting.
pub(super) async fn open(
    shared: &Shared,
    target: &Target,
    greeting: Greeting,
    purpose: Purpose,
    serves_requests: bool,
) -> Result<(Greeting, Inbox), Rejection> {
    let connected = shared.env.timeout(CONNECT_TIMEOUT, socket::connect(&shared.security, target)).await;
    let mut socket = connected.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())).map_err(|error| {
        tracing::debug!(address = target.address, %error, "cannot connect");
        Rejection::Unavailable
    })?;
    let exchange = async {
        let content = Some(Content::Greeting(greeting));
        write_preamble(&mut socket, Preamble { content, purpose: purpose.into(), serves_requests }).await?;
        read_preamble(&mut socket, MAGIC).await
    };
    let response = shared.env.timeout(GREETING_TIMEOUT, exchange).await.ok_or(Rejection::Timeout)?;
    match response {
        Ok(Some(preamble)) => match preamble.content {
            Some(Content::Greeting(greeting)) => Ok((greeting, start(shared, socket))),
            Some(Content::Refusal(why)) => Err(Rejection::Refused(why)),
            None => Err(Rejection::Unavailable),
        },
        Ok(None) => Err(Rejection::OtherProtocol),
        Err(_) => Err(Rejection::Unavailable),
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
        Err(Rejection::Unavailable | Rejection::Timeout | Rejection::OtherProtocol) => None,
    };
    write_preamble(&mut socket, Preamble { content, ..Preamble::default() }).await?;
    if let Ok(admitted) = admitted {
        let is_return_path = purpose == Purpose::Appends || preamble.serves_requests;
        acceptor::serve(shared, admitted, purpose, is_return_path, start(shared, socket));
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

/// Starts the task that keeps the connection's timers, so that its reader polls none.
fn start(shared: &Shared, socket: Socket) -> Inbox {
    let ((read, write), silence) = (socket::split(socket), Arc::new(Silence::default()));
    let outbox = Outbox::new(shared.env.clone(), shared.counters.clone(), Writer::new(write));
    let inbox = Inbox::new(read, silence.clone(), outbox.clone());
    let (env, network_closed) = (shared.env.clone(), shared.closed());
    shared.env.spawn("rpc connection", async move {
        tokio::select! {
            biased;
            () = network_closed => {}
            () = outbox.clone().closed() => {}
            () = outbox.flush_deferred() => {}
            _failed = outbox.write() => {}
            () = keep_alive(&env, &outbox, &silence) => {}
        }
        outbox.close();
    });
    inbox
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
