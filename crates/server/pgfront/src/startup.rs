//! The startup phase, from the connection to the first ReadyForQuery, within one deadline.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use env::BoxFuture;
use pgwire::messages::startup::Authentication;
use security::{Stream, TlsSession};
use sql::session::replication::{Command, Replication};
use sql::session::{Session, Startup};
use sql::{SqlError, SqlResult};
use tokio::io::{AsyncRead, AsyncWrite};
use types::NAME_BYTES_MAX;

use crate::authentication::{Client, authenticate};
use crate::front::{Counted, Front};
use crate::negotiation::{Negotiated, negotiate, refuse};
use crate::wire::Wire;
use crate::{backend, connection};

/// Closing a TLS connection writes to it, which must not wait indefinitely for a client that does not read.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

struct Admitted<'f> {
    session: Session,
    replication: Option<Replication>,
    slot: Counted<'f>,
}

/// Where a client connects from.
struct Origin {
    address: Option<SocketAddr>,
    server_address: Option<SocketAddr>,
    system_user: Option<String>,
}

/// A client's byte stream.
trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

impl Front {
    /// Serves one connection to its end. Errors are sent to the client where possible, and are not returned.
    pub fn serve<S>(
        self: &Arc<Self>,
        stream: S,
        client_address: Option<SocketAddr>,
        server_address: Option<SocketAddr>,
    ) -> BoxFuture<'_, ()>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        serve_boxed(self, Box::new(stream), Origin { address: client_address, server_address, system_user: None })
    }

    /// Like [`Front::serve`], for a Unix socket whose other end belongs to this user of the operating system.
    pub fn serve_local<S>(self: &Arc<Self>, stream: S, system_user: String) -> BoxFuture<'_, ()>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        serve_boxed(
            self,
            Box::new(stream),
            Origin { address: None, server_address: None, system_user: Some(system_user) },
        )
    }
}

/// Neither generic nor `async`, so the code of a connection is generated in this crate and not in each caller's.
fn serve_boxed(front: &Arc<Front>, socket: Box<dyn Socket>, origin: Origin) -> BoxFuture<'_, ()> {
    Box::pin(serve(front, socket, origin))
}

async fn serve(front: &Arc<Front>, socket: Box<dyn Socket>, origin: Origin) {
    let _counted = Counted::among(&front.connections);
    // Boxed, so that an open session does not keep the memory of the handshake.
    let starting = Box::pin(front.env.timeout(front.limits.authentication, start(front, socket, origin)));
    let started = tokio::select! {
        biased;
        started = starting => started.flatten(),
        () = front.newcomers.take() => None,
    };
    let Some((wire, Admitted { session, replication, slot }, mut greeting)) = started else { return };
    wire.set_message_bytes_max(front.limits.message_bytes);
    backend::backend_key_data(&mut greeting, session.id(), session.cancel_key());
    connection::run(front, &wire, session, replication, greeting).await;
    drop(slot);
    front.env.timeout(CLOSE_TIMEOUT, wire.shutdown()).await;
}

/// Returns the session with its greeting, which is not sent yet. `None` if the connection has ended.
async fn start<S>(front: &Front, socket: S, origin: Origin) -> Option<(Wire<Stream<S>>, Admitted<'_>, Vec<u8>)>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
{
    let Negotiated { wire, tls, packet } = negotiate(front, socket, origin.address).await?;
    let mut out = Vec::new();
    match open(front, &wire, packet, origin, tls.as_ref(), &mut out).await {
        Ok(admitted) => Some((wire, admitted, out)),
        Err(error) => {
            refuse(&wire, error).await;
            None
        }
    }
}

/// Opens the session that the startup packet asks for, and writes the greeting up to BackendKeyData.
async fn open<'f, S: AsyncRead + AsyncWrite + Unpin + Send>(
    front: &'f Front,
    wire: &Wire<S>,
    packet: BytesMut,
    origin: Origin,
    tls: Option<&TlsSession>,
    out: &mut Vec<u8>,
) -> SqlResult<Admitted<'f>> {
    let request = StartupPacket::decode(packet)?;
    if request.major != 3 {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("unsupported frontend protocol {}.{}: server supports 3.0 to 3.0", request.major, request.minor),
        ));
    }
    if request.minor > 0 || !request.protocol_options.is_empty() {
        backend::negotiate_version(out, &request.protocol_options);
    }
    let gateway = (front.gateway)().ok_or_else(|| {
        SqlError::new(sqlstate::CANNOT_CONNECT_NOW, "the database system is starting up")
            .with_hint("A node accepts sessions once it has reached a quorum of its cluster.")
    })?;
    let user = request.user.ok_or_else(|| {
        SqlError::new(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        )
    })?;
    let database = request.database.unwrap_or_else(|| user.clone());
    let (address, system_user) = (origin.address, origin.system_user.as_deref());
    let client = Client { user: &user, database: &database, address, tls, system_user };
    let admit = async {
        let method = authenticate(front, &gateway, wire, out, &client).await?;
        let (slot, others) = Counted::with_others(&front.sessions);
        gateway.server.gate.check_session_limit(&user, others, front.limits.sessions)?;
        let startup = Startup {
            user: user.clone(),
            database: database.clone(),
            settings: request.settings,
            client_address: address,
            server_address: origin.server_address,
            max_connections: Some(front.limits.sessions),
            has_tls: front.security.has_tls(),
            is_job: false,
        };
        let session = Session::connect(&gateway.server, startup).await?;
        let replication = if request.is_replication { Some(session.begin_replication().await?) } else { None };
        session.note_authentication(method, &user);
        if let Some(tls) = tls {
            session.note_tls(described(tls));
        }
        client.audit_login(method, session.id());
        Ok::<_, SqlError>(Admitted { session, replication, slot })
    };
    let admitted = tokio::select! {
        biased;
        admitted = admit => admitted,
        error = gateway.server.gate.until_quorum_is_lost() => Err(error),
    };
    let admitted = admitted.inspect_err(|error| client.audit_failure(error))?;
    backend::put(out, &Authentication::Ok);
    for (name, value) in admitted.session.parameters() {
        backend::parameter_status(out, &name, &value);
    }
    Ok(admitted)
}

fn described(tls: &TlsSession) -> gateway::Tls {
    let client = tls.client_certificate.as_ref();
    gateway::Tls {
        version: tls.version.to_owned(),
        cipher: tls.cipher.clone(),
        // The other ciphers are AES-256 and ChaCha20.
        bits: if tls.cipher.contains("AES_128") { 128 } else { 256 },
        client_dn: client.map(|names| names.subject.clone()),
        client_serial: client.map(|names| names.serial.clone()),
        issuer_dn: client.map(|names| names.issuer.clone()),
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StartupPacket {
    major: u16,
    minor: u16,
    user: Option<String>,
    database: Option<String>,
    settings: Vec<(String, String)>,
    is_replication: bool,
    /// `_pq_.…`, none of which is known here.
    protocol_options: Vec<String>,
}

impl StartupPacket {
    pub fn decode(packet: BytesMut) -> SqlResult<StartupPacket> {
        let invalid = || {
            SqlError::new(
                sqlstate::PROTOCOL_VIOLATION,
                "invalid startup packet layout: expected terminator as last byte",
            )
        };
        let (code, mut rest) = packet.split_first_chunk::<4>().ok_or_else(invalid)?;
        let code = u32::from_be_bytes(*code);
        let mut out = StartupPacket { major: (code >> 16) as u16, minor: code as u16, ..StartupPacket::default() };
        if out.major != 3 {
            return Ok(out);
        }
        loop {
            let name = text(&mut rest)?.ok_or_else(invalid)?;
            if name.is_empty() {
                break;
            }
            let value = if name == "application_name" { ascii(&mut rest) } else { text(&mut rest)? };
            let value = value.ok_or_else(invalid)?;
            match name.as_str() {
                "user" => out.user = object_name(value),
                "database" => out.database = object_name(value),
                "replication" => out.is_replication = is_logical_replication(&value)?,
                _ if name.starts_with("_pq_.") => out.protocol_options.push(name),
                _ => out.settings.push((name, value)),
            }
        }
        if rest.is_empty() { Ok(out) } else { Err(invalid()) }
    }
}

/// Interprets the parameter `replication`, for which true means physical replication.
fn is_logical_replication(value: &str) -> SqlResult<bool> {
    match types::io::parse_bool(value) {
        None if value == "database" => Ok(true),
        Some(false) => Ok(false),
        Some(true) => Err(Command::physical()),
        None => {
            let message = format!("invalid value for parameter \"replication\": \"{value}\"");
            Err(SqlError::invalid_parameter(message))
        }
    }
}

fn object_name(mut name: String) -> Option<String> {
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    Some(name).filter(|name| !name.is_empty())
}

/// The bytes up to the next NUL; `None` if there is no NUL.
fn field<'p>(rest: &mut &'p [u8]) -> Option<&'p [u8]> {
    let packet = *rest;
    let end = packet.iter().position(|byte| *byte == 0)?;
    *rest = &packet[end + 1..];
    Some(&packet[..end])
}

fn text(rest: &mut &[u8]) -> SqlResult<Option<String>> {
    let Some(bytes) = field(rest) else { return Ok(None) };
    let text = std::str::from_utf8(bytes).map_err(|_| {
        SqlError::new(
            sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
            "invalid byte sequence for encoding \"UTF8\" in startup packet",
        )
    })?;
    Ok(Some(text.to_owned()))
}

/// A text in any encoding, with a question mark for each byte that is not ASCII.
fn ascii(rest: &mut &[u8]) -> Option<String> {
    Some(field(rest)?.iter().map(|&byte| if byte.is_ascii() { char::from(byte) } else { '?' }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(bytes: &[u8]) -> BytesMut {
        BytesMut::from(bytes)
    }

    #[test]
    fn names_and_settings() {
        let decoded =
            StartupPacket::decode(packet(b"\0\x03\0\x02user\0ann\0database\0shop\0TimeZone\0UTC\0_pq_.x\x001\0\0"))
                .unwrap();
        assert_eq!((decoded.major, decoded.minor), (3, 2));
        assert_eq!(decoded.user.as_deref(), Some("ann"));
        assert_eq!(decoded.database.as_deref(), Some("shop"));
        assert_eq!(decoded.settings, [("TimeZone".to_owned(), "UTC".to_owned())]);
        assert_eq!(decoded.protocol_options, ["_pq_.x"]);
    }

    #[test]
    fn an_application_name_may_have_any_encoding() {
        let decoded = StartupPacket::decode(packet(b"\0\x03\0\0application_name\0caf\xe9\0\0")).unwrap();
        assert_eq!(decoded.settings, [("application_name".to_owned(), "caf?".to_owned())]);
    }

    #[test]
    fn replication_is_a_boolean_or_database() {
        let outcome = |value| is_logical_replication(value).map_err(|error| error.state().to_owned());
        assert_eq!(["database", "OFF", "f"].map(outcome), [Ok(true), Ok(false), Ok(false)]);
        assert_eq!(["t", "On", "logical"].map(outcome), ["0A000", "0A000", "22023"].map(|state| Err(state.to_owned())));
    }

    #[test]
    fn broken_packets_are_errors() {
        for bytes in [
            &b"\0\x03\0\0user\0ann"[..],
            b"\0\x03\0\0user\0ann\0",
            b"\0\x03\0\0\0more",
            b"\0\x03\0\0us\xffer\0x\0\0",
            b"\0\x03",
        ] {
            assert!(StartupPacket::decode(packet(bytes)).is_err(), "{}", bytes.escape_ascii());
        }
    }
}
