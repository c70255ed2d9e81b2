//! A client connection of PostgreSQL's protocol, with the copy modes that replication needs and `tokio-postgres` lacks.
#![expect(clippy::disallowed_types, reason = "a publisher is outside the cluster, and outside any simulation of it")]

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::backend::{DataRowBody, ErrorResponseBody, Message};
use postgres_protocol::message::frontend;
use security::Stream;
use sqlstate::{SqlError, SqlResult};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::endpoint::{Endpoint, Tls};

/// PostgreSQL's own limit on a message.
const MESSAGE_BYTES_MAX: usize = 1 << 30;

/// Before the login, a longer message means that the peer speaks another protocol.
const LOGIN_BYTES_MAX: usize = 1 << 16;

const READ_BYTES: usize = 64 << 10;

/// `postgres-protocol` does not know this message.
const COPY_BOTH_RESPONSE: u8 = b'W';

pub type TextRow = Vec<Option<String>>;

pub struct Connection {
    stream: Stream<TcpStream>,
    input: BytesMut,
    message_bytes_max: usize,
    /// The major version of the server.
    pub version: u32,
}

impl Connection {
    pub async fn open(endpoint: &Endpoint, tls: Option<&Tls>) -> io::Result<Connection> {
        let mut socket = TcpStream::connect((endpoint.address.as_str(), endpoint.port)).await?;
        socket.set_nodelay(true)?;
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        let stream = match tls {
            None => Stream::plain(socket),
            Some(tls) => {
                socket.write_all(&request).await?;
                match socket.read_u8().await? {
                    b'S' => tls.client.connect(&endpoint.host, socket).await?,
                    b'N' if !tls.is_required => Stream::plain(socket),
                    b'N' => return Err(io::Error::other("server does not support SSL, but SSL was required")),
                    _ => return Err(io::Error::other("received invalid response to SSL negotiation")),
                }
            }
        };
        Ok(Connection { stream, input: BytesMut::new(), message_bytes_max: LOGIN_BYTES_MAX, version: 0 })
    }

    /// `startup` has the parameters of the startup message, beginning with the user.
    pub async fn log_in(&mut self, startup: &[(&str, &str)], password: Option<&str>) -> SqlResult<()> {
        self.send(|out| frontend::startup_message(startup.iter().copied(), out)).await?;
        let password = || password.map(str::as_bytes).ok_or_else(|| violation("no password supplied"));
        loop {
            match self.receive().await? {
                Message::AuthenticationCleartextPassword => {
                    let password = password()?;
                    self.send(|out| frontend::password_message(password, out)).await?;
                }
                Message::AuthenticationMd5Password(body) => {
                    let hash = md5_hash(startup[0].1.as_bytes(), password()?, body.salt());
                    self.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
                }
                Message::AuthenticationSasl(_) => self.scram(password()?).await?,
                Message::ParameterStatus(status) if status.name().is_ok_and(|name| name == "server_version") => {
                    let major = status.value().map_err(lost)?.split(|c: char| !c.is_ascii_digit()).next();
                    self.version = major.and_then(|major| major.parse().ok()).unwrap_or(0);
                }
                Message::AuthenticationOk | Message::ParameterStatus(_) | Message::BackendKeyData(_) => {}
                Message::ReadyForQuery(_) => break,
                _ => return Err(violation("the server asks for an authentication method that is not supported")),
            }
        }
        self.message_bytes_max = MESSAGE_BYTES_MAX;
        Ok(())
    }

    async fn scram(&mut self, password: &[u8]) -> SqlResult<()> {
        let mut scram = ScramSha256::new(password, ChannelBinding::unsupported());
        self.send(|out| frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), out)).await?;
        let Message::AuthenticationSaslContinue(challenge) = self.receive().await? else { return Err(unexpected()) };
        scram.update(challenge.data()).map_err(lost)?;
        self.send(|out| frontend::sasl_response(scram.message(), out)).await?;
        let Message::AuthenticationSaslFinal(proof) = self.receive().await? else { return Err(unexpected()) };
        scram.finish(proof.data()).map_err(lost)
    }

    /// After an error the connection cannot be used any more.
    pub async fn query(&mut self, sql: &str) -> SqlResult<Vec<TextRow>> {
        self.send(|out| frontend::query(sql, out)).await?;
        self.rest_of_response().await
    }

    /// The rows up to ReadyForQuery.
    pub async fn rest_of_response(&mut self) -> SqlResult<Vec<TextRow>> {
        let mut rows = Vec::new();
        loop {
            match self.receive().await? {
                Message::DataRow(row) => rows.push(text_row(&row).map_err(lost)?),
                Message::RowDescription(_) | Message::CommandComplete(_) | Message::ParameterStatus(_) => {}
                Message::ReadyForQuery(_) => return Ok(rows),
                _ => return Err(unexpected()),
            }
        }
    }

    /// Runs COPY TO or START_REPLICATION, up to the first data.
    pub async fn start_copy(&mut self, sql: &str) -> SqlResult<()> {
        self.send(|out| frontend::query(sql, out)).await?;
        match self.receive_or_copy_both().await? {
            None | Some(Message::CopyOutResponse(_)) => Ok(()),
            Some(_) => Err(unexpected()),
        }
    }

    /// `None` at the end of the data. Nothing is lost if the future is dropped.
    pub async fn copy_data(&mut self) -> SqlResult<Option<Bytes>> {
        loop {
            match self.receive().await? {
                Message::CopyData(data) => return Ok(Some(data.into_bytes())),
                // A server that shuts down ends its stream with CommandComplete.
                Message::CopyDone | Message::CommandComplete(_) => return Ok(None),
                Message::ParameterStatus(_) => {}
                _ => return Err(unexpected()),
            }
        }
    }

    pub async fn send_copy_data(&mut self, data: &[u8]) -> SqlResult<()> {
        self.send(|out| frontend::CopyData::new(data).map(|message| message.write(out))).await
    }

    /// Sends Terminate, so that the server does not log a lost connection.
    pub async fn close(mut self) {
        let terminate = |out: &mut BytesMut| {
            frontend::terminate(out);
            Ok(())
        };
        let _may_be_closed = self.send(terminate).await;
    }

    async fn send(&mut self, encode: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> SqlResult<()> {
        let mut message = BytesMut::new();
        encode(&mut message).map_err(lost)?;
        self.stream.write_all(&message).await.map_err(lost)?;
        self.stream.flush().await.map_err(lost)
    }

    async fn receive(&mut self) -> SqlResult<Message> {
        self.receive_or_copy_both().await?.ok_or_else(unexpected)
    }

    /// Notices are skipped, and an ErrorResponse becomes the error. `None` is CopyBothResponse.
    async fn receive_or_copy_both(&mut self) -> SqlResult<Option<Message>> {
        loop {
            let length = self.complete_message().await?;
            if self.input[0] == COPY_BOTH_RESPONSE {
                self.input.advance(length);
                return Ok(None);
            }
            match Message::parse(&mut self.input).map_err(lost)?.ok_or_else(unexpected)? {
                Message::NoticeResponse(_) => {}
                Message::ErrorResponse(body) => return Err(server_error(&body)),
                message => return Ok(Some(message)),
            }
        }
    }

    /// Reads until the input begins with a whole message, and returns its length.
    async fn complete_message(&mut self) -> SqlResult<usize> {
        loop {
            if let Some(mut header) = self.input.get(1..5) {
                let length = header.get_u32() as usize;
                if !(4..=self.message_bytes_max).contains(&length) {
                    return Err(violation("the server sent a message of an invalid length"));
                } else if self.input.len() > length {
                    return Ok(length + 1);
                }
            }
            self.input.reserve(READ_BYTES);
            if self.stream.read_buf(&mut self.input).await.map_err(lost)? == 0 {
                return Err(lost("server closed the connection unexpectedly"));
            }
        }
    }
}

fn text_row(row: &DataRowBody) -> io::Result<TextRow> {
    let text = |range: std::ops::Range<usize>| String::from_utf8_lossy(&row.buffer()[range]).into_owned();
    row.ranges().map(|range| Ok(range.map(text))).collect()
}

fn server_error(body: &ErrorResponseBody) -> SqlError {
    let (mut error, mut fields) = (lost(""), body.fields());
    while let Ok(Some(field)) = fields.next() {
        let text = String::from_utf8_lossy(field.value_bytes()).into_owned();
        match field.type_() {
            b'C' if text.len() == sqlstate::CONNECTION_FAILURE.len() => error.0.state = sqlstate::SqlState::new(&text),
            b'M' => error.0.message = text,
            b'D' => error.0.detail = Some(text),
            _ => {}
        }
    }
    error
}

pub fn lost(why: impl ToString) -> SqlError {
    SqlError::new(sqlstate::CONNECTION_FAILURE, why.to_string())
}

pub fn violation(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, message)
}

fn unexpected() -> SqlError {
    violation("the server sent an unexpected message")
}
