//! A session as psql has it: statements are sent as text, and the server's messages are returned in their order. The
//! client library of the other verbs does not fit, because it must know in advance whether a statement is a COPY.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256};
use postgres_protocol::message::backend::{AuthenticationSaslBody, Message};
use postgres_protocol::message::frontend;
use security::{ClientTls, Stream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::config::{ChannelBinding as BindingMode, SslMode, SslNegotiation, TargetSessionAttrs};
use tokio_postgres::fallible_iterator::FallibleIterator;

use super::report::Report;
use crate::connect::{Config, Endpoint, Refusal};
use crate::verb::Failure;

pub struct Session {
    stream: Stream<Box<dyn Socket>>,
    received: BytesMut,
    route: Route,
    /// The process id and the secret of BackendKeyData.
    cancel_key: (i32, i32),
}

trait Socket: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Socket for S {}

pub struct Canceller {
    route: Route,
    key: (i32, i32),
}

/// How the server is reached.
#[derive(Clone)]
struct Route {
    endpoint: Endpoint,
    tls: ClientTls,
    mode: SslMode,
    negotiation: SslNegotiation,
}

/// Connects to the first host that admits us.
pub async fn connect(config: &Config) -> Result<Session, Failure> {
    let open = |endpoint: Endpoint, tls, password| {
        let (mode, negotiation) = (config.ssl_mode_at(&endpoint), config.options.get_ssl_negotiation());
        Session::open(config, Route { endpoint, tls, mode, negotiation }, password)
    };
    config.try_each(open).await
}

impl Session {
    async fn open(config: &Config, route: Route, password: Option<String>) -> Result<Session, Refusal> {
        let stream = route.connect().await?;
        let mut session = Session { stream, received: BytesMut::new(), route, cancel_key: (0, 0) };
        let known = [
            ("client_encoding", Some("UTF8")),
            ("user", Some(config.user())),
            ("database", Some(config.database())),
            ("options", config.options.get_options()),
            ("application_name", config.options.get_application_name()),
        ];
        let parameters = known.iter().filter_map(|(name, value)| value.map(|value| (*name, value)));
        session.send(|buffer| frontend::startup_message(parameters, buffer)).await?;
        session.authenticate(config, password).await?;
        loop {
            match session.next_in_startup().await? {
                Message::BackendKeyData(keys) => session.cancel_key = (keys.process_id(), keys.secret_key()),
                Message::NoticeResponse(notice) => Report::read(notice.fields())?.print(""),
                Message::ReadyForQuery(_) => break,
                _ => {}
            }
        }
        session.check_access_mode(config.options.get_target_session_attrs()).await?;
        Ok(session)
    }

    /// Applies `target_session_attrs`.
    async fn check_access_mode(&mut self, wanted: TargetSessionAttrs) -> Result<(), Refusal> {
        if wanted == TargetSessionAttrs::Any {
            return Ok(());
        }
        self.send(|buffer| frontend::query("SHOW transaction_read_only", buffer)).await?;
        let mut is_read_only = false;
        loop {
            match self.next_in_startup().await? {
                Message::DataRow(row) => is_read_only = row.buffer().ends_with(b"on"),
                Message::ReadyForQuery(_) if is_read_only == (wanted == TargetSessionAttrs::ReadOnly) => return Ok(()),
                Message::ReadyForQuery(_) => return Err(Refusal::AccessMode { is_read_only }),
                _ => {}
            }
        }
    }

    async fn authenticate(&mut self, config: &Config, password: Option<String>) -> Result<(), Refusal> {
        let password = || password.as_ref().map(String::as_bytes).ok_or(Refusal::NoPassword);
        let binding = config.options.get_channel_binding();
        match self.next_in_startup().await? {
            Message::AuthenticationSasl(offer) => self.scram(&offer, password()?, binding).await?,
            _ if binding == BindingMode::Require => return Err(no_channel_binding()),
            Message::AuthenticationOk => return Ok(()),
            Message::AuthenticationCleartextPassword => {
                let password = password()?;
                self.send(|buffer| frontend::password_message(password, buffer)).await?;
            }
            Message::AuthenticationMd5Password(body) => {
                let hash = md5_hash(config.user().as_bytes(), password()?, body.salt());
                self.send(|buffer| frontend::password_message(hash.as_bytes(), buffer)).await?;
            }
            _ => return Err(io::Error::other("the server asks for an unsupported authentication method").into()),
        }
        match self.next_in_startup().await? {
            Message::AuthenticationOk => Ok(()),
            _ => Err(incomplete_authentication()),
        }
    }

    async fn scram(
        &mut self,
        offer: &AuthenticationSaslBody,
        password: &[u8],
        mode: BindingMode,
    ) -> Result<(), Refusal> {
        let is_offered = offer.mechanisms().any(|mechanism| Ok(mechanism == SCRAM_SHA_256_PLUS))?;
        let certificate = self.stream.peer_certificate().filter(|_| mode != BindingMode::Disable);
        let (mechanism, binding) = match certificate.and_then(|certificate| certificate.channel_binding()) {
            Some(hash) if is_offered => (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash)),
            _ if mode == BindingMode::Require => return Err(no_channel_binding()),
            Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
            None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        let mut scram = ScramSha256::new(password, binding);
        self.send(|buffer| frontend::sasl_initial_response(mechanism, scram.message(), buffer)).await?;
        loop {
            match self.next_in_startup().await? {
                Message::AuthenticationSaslContinue(body) => {
                    scram.update(body.data())?;
                    self.send(|buffer| frontend::sasl_response(scram.message(), buffer)).await?;
                }
                Message::AuthenticationSaslFinal(body) => return Ok(scram.finish(body.data())?),
                _ => return Err(incomplete_authentication()),
            }
        }
    }

    async fn next_in_startup(&mut self) -> Result<Message, Refusal> {
        match self.next().await? {
            Message::ErrorResponse(error) => {
                let Report { code, message, .. } = Report::read(error.fields())?;
                Err(Refusal::Server { code, message })
            }
            message => Ok(message),
        }
    }

    /// The server's next message. The future may be dropped at any time without losing input.
    pub async fn next(&mut self) -> io::Result<Message> {
        loop {
            if let Some(message) = Message::parse(&mut self.received)? {
                return Ok(message);
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> io::Result<()> {
        self.received.reserve(1 << 13);
        match self.stream.read_buf(&mut self.received).await {
            Ok(1..) => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            Ok(0) | Err(_) => Err(io::Error::other("the server closed the connection")),
        }
    }

    /// True if the connection is known to be closed.
    pub async fn is_over(&mut self) -> bool {
        matches!(tokio::time::timeout(Duration::from_millis(1), self.receive()).await, Ok(Err(_)))
    }

    pub async fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> io::Result<()> {
        let mut message = BytesMut::new();
        write(&mut message)?;
        self.stream.write_all(&message).await?;
        self.stream.flush().await
    }

    pub fn canceller(&self) -> Canceller {
        Canceller { route: self.route.clone(), key: self.cancel_key }
    }

    pub fn is_encrypted(&self) -> bool {
        matches!(self.stream, Stream::Tls(_))
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.route.endpoint
    }
}

impl Canceller {
    /// Asks the server, on another connection, to cancel the session's running statement.
    pub async fn cancel(&self) -> io::Result<()> {
        let mut stream = self.route.connect().await.map_err(|_| io::Error::other("cannot send the cancel request"))?;
        let mut message = BytesMut::new();
        frontend::cancel_request(self.key.0, self.key.1, &mut message);
        stream.write_all(&message).await?;
        stream.flush().await?;
        // The server closes the connection when it has read the request.
        let _closed = stream.read_u8().await;
        Ok(())
    }
}

impl Route {
    async fn connect(&self) -> Result<Stream<Box<dyn Socket>>, Refusal> {
        let mut socket = self.dial().await?;
        let uses_tls = match (self.mode, self.negotiation) {
            (SslMode::Disable, _) => false,
            (SslMode::Require, SslNegotiation::Direct) => true,
            (_, SslNegotiation::Direct) => {
                return Err(Refusal::Tls("sslnegotiation=direct needs sslmode=require".into()));
            }
            _ => {
                let mut request = BytesMut::new();
                frontend::ssl_request(&mut request);
                socket.write_all(&request).await?;
                socket.read_u8().await? == b'S'
            }
        };
        match uses_tls {
            true => Ok(self.tls.connect(&self.endpoint.host, socket).await?),
            false if self.mode == SslMode::Require => Err(Refusal::Tls("server does not support TLS".into())),
            false => Ok(Stream::plain(socket)),
        }
    }

    async fn dial(&self) -> io::Result<Box<dyn Socket>> {
        let Endpoint { host, address, port } = &self.endpoint;
        let socket = match address {
            Some(address) => TcpStream::connect((*address, *port)).await?,
            None if self.endpoint.is_unix() => {
                return Ok(Box::new(UnixStream::connect(format!("{host}/.s.PGSQL.{port}")).await?));
            }
            None => TcpStream::connect((host.as_str(), *port)).await?,
        };
        socket.set_nodelay(true)?;
        Ok(Box::new(socket))
    }
}

fn no_channel_binding() -> Refusal {
    Refusal::Tls("server did not use channel binding".into())
}

fn incomplete_authentication() -> Refusal {
    io::Error::other("the server did not complete the authentication").into()
}
