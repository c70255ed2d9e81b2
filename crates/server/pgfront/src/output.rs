//! Encodes results into the connection's buffer as they are produced.

use std::sync::OnceLock;

use bytes::Bytes;
use env::BoxFuture;
use planner::plan::Field;
use sql::session::{CopyFormat, Formats, Mark, Notice, Output, ResultRows};
use sql::{SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};
use types::EvalContext;

use crate::backend::{self, Signal};
use crate::frontend::Message;
use crate::rows::RowEncoder;
use crate::transcode::Transcoder;
use crate::wire::{Wire, WireError};

/// The buffer size at which output is written while a statement is still producing rows.
const WRITE_BYTES: usize = 32 << 10;

pub(crate) struct SocketOutput<S> {
    wire: Wire<S>,
    buffer: Vec<u8>,
    /// The number of writes and changes of the encoding so far. Neither can be rewound.
    writes: u64,
    /// The result formats of the running portal. A simple query uses text, or binary for a BINARY cursor.
    formats: Formats,
    /// The one value of the result is sent as a FunctionCallResponse, without a command tag.
    pub is_function_call: bool,
    /// The running Execute has been told that Sync is the next message.
    pub expects_sync: bool,
    is_withheld: bool,
    pub transcoder: Transcoder,
}

impl<S: AsyncRead + AsyncWrite + Unpin> SocketOutput<S> {
    pub fn new(wire: Wire<S>) -> SocketOutput<S> {
        SocketOutput {
            wire,
            buffer: Vec::with_capacity(1024),
            writes: 0,
            formats: Formats::default(),
            is_function_call: false,
            expects_sync: false,
            is_withheld: false,
            transcoder: Transcoder::default(),
        }
    }

    /// Begins with the greeting, in the encoding that the session's `parameters` name.
    pub fn greet(&mut self, parameters: &[(String, String)], greeting: &[u8]) {
        for (name, value) in parameters {
            self.transcoder.observe(name, value, &mut self.buffer);
        }
        self.buffer.extend_from_slice(greeting);
    }

    pub fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Writes everything that is buffered.
    pub async fn write(&mut self) -> Result<(), WireError> {
        let bytes = self.transcoder.outgoing(&mut self.buffer);
        if !bytes.is_empty() {
            self.writes += 1; // Counted first, because a cancelled write may have sent a part.
            self.wire.write(bytes).await?;
        }
        Ok(())
    }

    pub fn is_empty(&mut self) -> bool {
        self.transcoder.outgoing(&mut self.buffer).is_empty()
    }

    pub fn is_large(&self) -> bool {
        self.buffer.len() >= WRITE_BYTES && !self.is_withheld
    }

    async fn write_if_large(&mut self) -> SqlResult<()> {
        if self.is_large() { self.write().await.map_err(client_gone) } else { Ok(()) }
    }
}

pub(crate) fn client_gone(_: WireError) -> SqlError {
    SqlError::new(sqlstate::CONNECTION_FAILURE, "connection to client lost")
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Output for SocketOutput<S> {
    fn set_formats(&mut self, formats: Formats) {
        self.formats = formats;
    }

    fn fields(&mut self, fields: &[Field]) -> SqlResult<()> {
        backend::row_description(&mut self.buffer, fields, &self.formats);
        Ok(())
    }

    fn plan_fields(&mut self, fields: &[Field], encoded: &OnceLock<Box<[u8]>>) -> SqlResult<()> {
        backend::kept_row_description(&mut self.buffer, fields, &self.formats, encoded);
        Ok(())
    }

    /// The rows before one that fails are sent too.
    fn rows(&mut self, fields: &[Field], rows: &mut ResultRows<'_>, ctx: &EvalContext<'_>) -> SqlResult<()> {
        let encoder = RowEncoder::new(fields, &self.formats, ctx);
        while !self.is_large()
            && let Some(row) = rows.next()
        {
            match self.is_function_call {
                true => encoder.function_call_response(row, &mut self.buffer)?,
                false => encoder.data_row(row, &mut self.buffer)?,
            }
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.is_large()
    }

    fn withhold(&mut self, is_withheld: bool) {
        self.is_withheld = is_withheld;
    }

    fn complete(&mut self, tag: &str) -> SqlResult<()> {
        if !self.is_function_call {
            backend::command_complete(&mut self.buffer, tag);
        }
        Ok(())
    }

    fn empty_query(&mut self) -> SqlResult<()> {
        backend::signal(&mut self.buffer, Signal::EmptyQueryResponse);
        Ok(())
    }

    fn suspended(&mut self) -> SqlResult<()> {
        backend::signal(&mut self.buffer, Signal::PortalSuspended);
        Ok(())
    }

    fn notice(&mut self, notice: &Notice) -> SqlResult<()> {
        backend::notice(&mut self.buffer, notice.severity, &notice.error);
        Ok(())
    }

    fn parameter(&mut self, name: &str, value: &str) -> SqlResult<()> {
        if self.transcoder.observe(name, value, &mut self.buffer) {
            self.writes += 1;
        }
        backend::parameter_status(&mut self.buffer, name, value);
        Ok(())
    }

    fn copy_in(&mut self, format: CopyFormat, columns: usize) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            backend::copy_in_response(&mut self.buffer, format, columns);
            self.write().await.map_err(client_gone)
        })
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        Box::pin(async move {
            loop {
                let frame = match self.wire.frame().await {
                    Ok(frame) => frame,
                    Err(WireError::Gone) => return Err(client_gone(WireError::Gone)),
                    Err(WireError::Violation(violation)) => return Err(violation.into()),
                };
                match self.transcoder.decode(frame.kind, &frame.body, &mut Vec::new())? {
                    Message::CopyData => return Ok(Some(self.wire.join_copy_data(frame.body.clone()))),
                    Message::CopyDone => return Ok(None),
                    Message::CopyFail { message } => {
                        return Err(SqlError::new(
                            sqlstate::QUERY_CANCELED,
                            format!("COPY from stdin failed: {message}"),
                        ));
                    }
                    Message::Flush | Message::Sync => {}
                    _ => {
                        return Err(SqlError::new(
                            sqlstate::PROTOCOL_VIOLATION,
                            "unexpected message type during COPY from stdin",
                        ));
                    }
                }
            }
        })
    }

    fn awaits_sync(&self) -> bool {
        self.expects_sync && !self.wire.sync_is_next()
    }

    fn copy_out(&mut self, format: CopyFormat, columns: usize) -> SqlResult<()> {
        backend::copy_out_response(&mut self.buffer, format, columns);
        Ok(())
    }

    fn copy_out_data<'a>(&'a mut self, data: &'a [u8]) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { self.copy_out_all(data, &[data.len()]).await })
    }

    fn copy_out_all<'a>(&'a mut self, data: &'a [u8], ends: &'a [usize]) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let mut start = 0;
            for end in ends {
                backend::copy_data(&mut self.buffer, &data[start..*end]);
                start = *end;
            }
            self.write_if_large().await
        })
    }

    fn copy_out_done(&mut self) -> SqlResult<()> {
        backend::signal(&mut self.buffer, Signal::CopyDone);
        Ok(())
    }

    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move { self.write().await.map_err(client_gone) })
    }

    fn mark(&self) -> Mark {
        Mark { sent: self.writes, waiting: self.buffer.len() }
    }

    fn rewind(&mut self, mark: Mark) -> bool {
        let is_whole = mark.sent == self.writes;
        if is_whole {
            self.buffer.truncate(mark.waiting);
        }
        is_whole
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_change_of_the_encoding_cannot_be_rewound() {
        let (_client, server) = tokio::io::duplex(1000);
        let mut out = SocketOutput::new(Wire::new(server, 1000));
        for (name, value, is_rewound) in [("TimeZone", "UTC", true), ("client_encoding", "LATIN1", false)] {
            let mark = out.mark();
            out.complete("SELECT 1").unwrap();
            out.parameter(name, value).unwrap();
            assert_eq!(out.rewind(mark), is_rewound, "{name}");
        }
    }

    /// Clients treat each CopyData as one row.
    #[tokio::test]
    async fn each_row_of_a_copy_is_a_message() {
        let (_client, server) = tokio::io::duplex(1000);
        let mut out = SocketOutput::new(Wire::new(server, 1000));
        out.copy_out_all(b"1\n23\n", &[2, 5]).await.expect("nothing is written yet");
        assert_eq!(&out.buffer[..], b"d\0\0\0\x061\nd\0\0\0\x0723\n");
    }
}
