//! The CopyBoth phase of START_REPLICATION: changes and keepalives go out, while status updates come in.

use std::pin::pin;
use std::time::Duration;

use bytes::{Buf, BufMut};
use env::Env;
use futures::StreamExt;
use pgwire::messages::copy::CopyBothResponse;
use sql::session::replication::{Decoder, Lsn, SlotHold, Streaming};
use sql::session::{Output, Session};
use sql::{SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;

use crate::backend;
use crate::backend::fatal;
use crate::frontend::{self, Message};
use crate::output::{SocketOutput, client_gone};
use crate::wire::{Wire, WireError};

/// The longest time between two requests for a status update.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);

/// A status update has its kind, three positions, a time, and whether it asks for a reply.
const STATUS_BYTES: usize = 34;

struct Sender<'a> {
    env: &'a Env,
    session: &'a Session,
    hold: &'a SlotHold,
    timeout: Option<Duration>,
    reply_wanted: Notify,
}

/// Streams until the client ends the phase. `text` is the command.
pub(crate) async fn stream<S: AsyncRead + AsyncWrite + Unpin + Send>(
    env: &Env,
    wire: &Wire<S>,
    session: &mut Session,
    out: &mut SocketOutput<S>,
    Streaming { decoder, timeout }: Streaming,
    text: &str,
) -> SqlResult<()> {
    backend::put(out.buffer(), &CopyBothResponse::new(0, 0, Vec::new()));
    let hold = decoder.hold().clone();
    let sender = Sender { env, session, hold: &hold, timeout, reply_wanted: Notify::new() };
    let outcome = tokio::select! {
        biased;
        error = sender.session.interrupted() => Err(error),
        outcome = sender.receive(wire) => outcome,
        outcome = sender.send(decoder, out) => outcome,
    };
    session.end_streaming(&hold, outcome, text).await?;
    out.copy_out_done()?;
    out.complete("COPY 0")?;
    out.complete("START_REPLICATION")
}

impl Sender<'_> {
    async fn send<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        decoder: Decoder,
        out: &mut SocketOutput<S>,
    ) -> SqlResult<()> {
        let mut sent = decoder.position();
        // The batches are a stream so that one that is being read is not dropped when a keepalive is due.
        let mut batches = pin!(futures::stream::unfold(decoder, |mut decoder| async move {
            let batch = decoder.next_batch().await;
            Some((batch.map(|batch| (batch, decoder.position())), decoder))
        }));
        let interval = self.timeout.map_or(STATUS_INTERVAL, |timeout| STATUS_INTERVAL.min(timeout / 3));
        let mut status_due = self.env.now() + interval;
        loop {
            let asks = self.env.now() >= status_due;
            if asks {
                status_due = self.env.now() + interval;
            }
            self.hold.note_sent(sent)?;
            self.put(out.buffer(), b'k', &[sent], &[asks.into()]);
            out.write().await.map_err(lost)?;
            tokio::select! {
                biased;
                Some(batch) = batches.next() => {
                    let (messages, position) = batch?;
                    messages.iter().for_each(|message| self.put(out.buffer(), b'w', &[message.lsn; 2], &message.data));
                    sent = position;
                }
                () = self.reply_wanted.notified() => {}
                () = self.env.sleep(interval) => {}
            }
        }
    }

    /// Both kinds of message have positions, the time, and a body.
    fn put(&self, out: &mut Vec<u8>, kind: u8, positions: &[Lsn], body: &[u8]) {
        let mut data = Vec::with_capacity(1 + size_of::<u64>() * (positions.len() + 1) + body.len());
        data.put_u8(kind);
        positions.iter().for_each(|position| data.put_u64(position.0));
        data.put_i64(self.session.now_micros());
        data.put_slice(body);
        backend::copy_data(out, &data);
    }

    async fn receive<S: AsyncRead + AsyncWrite + Unpin>(&self, wire: &Wire<S>) -> SqlResult<()> {
        loop {
            let frame = match self.timeout {
                Some(timeout) => self.env.timeout(timeout, wire.frame()).await.ok_or_else(timed_out)?,
                None => wire.frame().await,
            };
            let frame = frame.map_err(lost)?;
            match frontend::decode(frame.kind, &frame.body).map_err(|violation| fatal(violation.into()))? {
                Message::CopyData => self.take_status(&frame.body)?,
                Message::CopyDone => return Ok(()),
                Message::Terminate => return Err(lost(WireError::Gone)),
                _ => return Err(unexpected()),
            }
        }
    }

    fn take_status(&self, data: &[u8]) -> SqlResult<()> {
        match *data {
            [b'r', .., asks] if data.len() == STATUS_BYTES => {
                let flushed = (&data[1 + size_of::<u64>()..]).get_u64();
                self.hold.acknowledge(Lsn(flushed));
                if asks != 0 {
                    self.reply_wanted.notify_one();
                }
                Ok(())
            }
            // Hot standby feedback means nothing to a logical slot.
            [b'h', ..] => Ok(()),
            _ => Err(unexpected()),
        }
    }
}

fn lost(error: WireError) -> SqlError {
    fatal(client_gone(error))
}

fn timed_out() -> SqlError {
    fatal(SqlError::new(sqlstate::CONNECTION_FAILURE, "terminating walsender process due to replication timeout"))
}

fn unexpected() -> SqlError {
    fatal(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "invalid standby message"))
}
