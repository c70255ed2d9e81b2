//! Fetches a page from a node's HTTP port, with TLS and a login where the node requires them.

use std::io;
use std::time::Duration;

use security::{ALPN_HTTP, ClientTls, Stream, certificate_error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::config::SslMode;

use crate::Failure;
use crate::connect::{Config, split_host};

/// Longer than the delay that a node imposes after failed logins.
const TIMEOUT: Duration = Duration::from_secs(10);

struct Response {
    code: u16,
    body: String,
    /// True if a password may be sent this way.
    is_private: bool,
}

/// The body of a successful response. `config` supplies the TLS settings, the user and the password.
pub async fn get(config: &Config, address: &str, path: &str) -> Result<String, Failure> {
    let tls = config.tls.client(ALPN_HTTP)?;
    let mut response = fetch(config, &tls, address, path, None).await?;
    if response.code == 401 {
        if !response.is_private {
            let advice = "pass --certs-dir, or set PGSSLROOTCERT, so that the password goes to no impostor";
            return Err(Failure::new(format!("the node at {address} requires a login; {advice}")));
        }
        let (passwords, user) = (&config.passwords, config.user());
        let password = passwords.known(split_host(address).0, None, user).map_or_else(|| passwords.prompt(user), Ok)?;
        response = fetch(config, &tls, address, path, Some(&format!("{user}:{password}"))).await?;
    }
    match response.code {
        200 => Ok(response.body),
        0 => Err(Failure::new(format!("{address} is not the HTTP port of a node"))),
        code => Err(Failure::new(format!("the node at {address} refused: {} (HTTP {code})", response.body.trim()))),
    }
}

async fn fetch(
    config: &Config,
    tls: &ClientTls,
    address: &str,
    path: &str,
    login: Option<&str>,
) -> Result<Response, Failure> {
    let exchange = async {
        let (mut stream, is_private) = open(config, tls, address).await?;
        let authorization = login.filter(|_| is_private).map(security::basic_authorization);
        let authorization = authorization.map(|value| format!("Authorization: {value}\r\n")).unwrap_or_default();
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n{authorization}\r\n").as_bytes()).await?;
        stream.flush().await?;
        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
        let code = head.split_whitespace().nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
        Ok::<_, io::Error>(Response { code, body: body.to_owned(), is_private })
    };
    let timed_out = |_| Failure::new(format!("the node at {address} did not respond within {} s", TIMEOUT.as_secs()));
    tokio::time::timeout(TIMEOUT, exchange).await.map_err(timed_out)?.map_err(|error| {
        Failure::new(match certificate_error(&error) {
            Some(why) => format!("cannot connect securely to {address}: {why}"),
            None if error.kind() == io::ErrorKind::InvalidData => format!("{address} does not serve HTTPS"),
            None => format!("no node answers at {address}: {error}"),
        })
    })
}

/// Also returns whether a password may be sent. Unlike SCRAM, HTTP reveals it to the server. So the server must be
/// verified or on this machine, unless the user has chosen `sslmode=require`.
async fn open(config: &Config, tls: &ClientTls, address: &str) -> io::Result<(Stream<TcpStream>, bool)> {
    let (socket, mode) = (TcpStream::connect(address).await?, config.tls.mode);
    if mode == SslMode::Disable {
        return Ok((Stream::plain(socket), false));
    }
    let is_trusted = config.tls.verification != security::Verification::None || socket.peer_addr()?.ip().is_loopback();
    match tls.connect(split_host(address).0, socket).await {
        Ok(stream) => Ok((stream, is_trusted || mode == SslMode::Require)),
        Err(error) if mode == SslMode::Require || certificate_error(&error).is_some() => Err(error),
        Err(_) => Ok((Stream::plain(TcpStream::connect(address).await?), false)),
    }
}
