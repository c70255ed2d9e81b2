//! Fetches a page from a node's HTTP port, with TLS and a login where the node requires them.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use security::{ALPN_HTTP, ClientTls, Stream, certificate_error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::config::SslMode;

use super::parameters::DEFAULT_PORT;
use super::{CONNECTION_HEADING, Config, Endpoint, Target, connect};
use crate::verb::Failure;

/// The time in which a node must list the HTTP addresses. One without a quorum admits no session.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's default HTTP port is its SQL port plus this.
const HTTP_PORT_OFFSET: u16 = 2;

/// The default SQL port and HTTP port of a node with `--like-postgres`.
const LIKE_POSTGRES_PORTS: (u16, u16) = (5432, 15434);

/// Longer than the delay that a node imposes after failed logins.
const TIMEOUT: Duration = Duration::from_secs(10);

struct Response {
    code: u16,
    body: String,
    /// True if a password may be sent this way.
    is_private: bool,
}

// The arguments of a verb that uses the HTTP port. Its URL may also be `http://HOST:PORT,…`.
#[derive(Clone, clap::Args)]
#[group(skip)]
pub struct HttpTarget {
    /// HTTP addresses of nodes, which are tried in their order. Without it they are looked up at the hosts of the URL,
    /// which may also be http://HOST:PORT [env: CAIRN_HTTP_ADDR] [default: 127.0.0.1:15434]
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', help_heading = CONNECTION_HEADING)]
    http_addr: Vec<String>,
    #[command(flatten)]
    pub sql: Target,
}

impl HttpTarget {
    /// The body of a page, from the first node that responds.
    pub async fn get(&self, path: &str) -> Result<String, Failure> {
        let config = self.config()?;
        let (tls, mut failures) = (config.tls.client(ALPN_HTTP)?, Vec::new());
        for address in self.addresses().await? {
            match fetch(&config, &tls, &address, path, None).await {
                Ok(response) => return log_in_if_asked(&config, &tls, &address, path, response).await,
                Err(Failure(why)) => failures.push(why),
            }
        }
        Err(Failure::new(failures.join("; ")))
    }

    /// How to log in. A node's certificate is preferred, because a node that has never reached a quorum also accepts it.
    pub fn config(&self) -> Result<Config, Failure> {
        let url = match self.http_url() {
            Some(("https", _)) if std::env::var_os("PGSSLMODE").is_none() => Some("sslmode=verify-full".to_owned()),
            Some(_) => None,
            None => self.sql.url.clone(),
        };
        let mut config = Target { url, options: self.sql.options.clone() }.config()?;
        if let Some(dir) = self.sql.certs().filter(|dir| dir.node_key().exists()) {
            config.tls.identity = Some((dir.node_certificate(), dir.node_key()));
        }
        Ok(config)
    }

    /// The scheme and the addresses, if the URL is that of the console.
    fn http_url(&self) -> Option<(&str, &str)> {
        let (scheme, rest) = self.sql.url.as_deref()?.split_once("://")?;
        matches!(scheme, "http" | "https").then(|| (scheme, rest.split(['/', '?', '#']).next().unwrap_or(rest)))
    }

    async fn addresses(&self) -> Result<Vec<String>, Failure> {
        let variable = std::env::var("CAIRN_HTTP_ADDR").ok().filter(|_| !self.sql.names_server());
        let addresses = match self.http_url().map(|(_, list)| list).or(variable.as_deref()) {
            _ if !self.http_addr.is_empty() => self.http_addr.clone(),
            Some(list) => list.split(',').map(str::to_owned).collect(),
            None => look_up_addresses(self.sql.config()?).await,
        };
        // A node's own CAIRN_HTTP_ADDR may be the wildcard address, which no certificate names.
        let dialled = |address: String| {
            address.strip_prefix("0.0.0.0:").map(|port| format!("127.0.0.1:{port}")).unwrap_or(address)
        };
        Ok(addresses.into_iter().map(dialled).collect())
    }
}

/// Asks for the HTTP addresses in SQL. If that fails, or the SQL ports are the default, assumes the default layout.
async fn look_up_addresses(mut config: Config) -> Vec<String> {
    const QUERY: &str = "SELECT http_address AS cairn_internal FROM cairn.nodes WHERE state <> 'dead' \
        ORDER BY sql_address <> ALL ($1), node_id";
    if config.endpoints.iter().any(|endpoint| endpoint.port.to_string() != DEFAULT_PORT) {
        config.options.connect_timeout(LOOKUP_TIMEOUT);
        let given: Vec<String> = config.endpoints.iter().map(Endpoint::to_string).collect();
        if let Ok(client) = connect(&config).await
            && let Ok(Ok(())) = tokio::time::timeout(LOOKUP_TIMEOUT, super::clear_search_path(&client)).await
            && let Ok(Ok(rows)) = tokio::time::timeout(LOOKUP_TIMEOUT, client.query(QUERY, &[&given])).await
            && !rows.is_empty()
        {
            return rows.iter().filter_map(|row| row.try_get(0).ok()).collect();
        }
    }
    config.endpoints.iter().flat_map(default_addresses).collect()
}

fn default_addresses(sql: &Endpoint) -> Vec<String> {
    let like_postgres = (sql.port == LIKE_POSTGRES_PORTS.0).then_some(LIKE_POSTGRES_PORTS.1);
    let ports = [sql.port.saturating_add(HTTP_PORT_OFFSET)].into_iter().chain(like_postgres);
    ports.map(|port| Endpoint { port, ..sql.clone() }.to_string()).collect()
}

/// The body of a page at one node. `config` supplies the TLS settings, the user and the password.
pub async fn get(config: &Config, address: &str, path: &str) -> Result<String, Failure> {
    let tls = config.tls.client(ALPN_HTTP)?;
    let response = fetch(config, &tls, address, path, None).await?;
    log_in_if_asked(config, &tls, address, path, response).await
}

async fn log_in_if_asked(
    config: &Config,
    tls: &ClientTls,
    address: &str,
    path: &str,
    mut response: Response,
) -> Result<String, Failure> {
    if response.code == 401 {
        if !response.is_private {
            let advice = "pass --certs-dir, or set PGSSLROOTCERT, so that the password goes to no impostor";
            return Err(Failure::new(format!("the node at {address} requires a login; {advice}")));
        }
        let (passwords, user) = (&config.passwords, config.user());
        let password =
            passwords.known(conninfo::split_host(address).0, None, user).map_or_else(|| passwords.prompt(user), Ok)?;
        response = fetch(config, tls, address, path, Some(&format!("{user}:{password}"))).await?;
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
        // Without TLS a node refuses a Host that it does not know, and the user may have named it by an alias.
        let host = if stream.peer_certificate().is_some() { format!("Host: {address}\r\n") } else { String::new() };
        stream.write_all(format!("GET {path} HTTP/1.0\r\n{host}{authorization}\r\n").as_bytes()).await?;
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

/// Also returns whether a password may be sent.
async fn open(config: &Config, tls: &ClientTls, address: &str) -> io::Result<(Stream<TcpStream>, bool)> {
    let (socket, mode) = (TcpStream::connect(address).await?, config.tls.mode);
    if mode == SslMode::Disable {
        return unencrypted(socket);
    }
    let is_trusted = may_learn_password(config, socket.peer_addr()?.ip());
    match tls.connect(conninfo::split_host(address).0, socket).await {
        Ok(stream) => Ok((stream, is_trusted)),
        Err(error) if mode == SslMode::Require || certificate_error(&error).is_some() => Err(error),
        Err(_) => unencrypted(TcpStream::connect(address).await?),
    }
}

/// Without TLS a password must not leave this machine.
fn unencrypted(socket: TcpStream) -> io::Result<(Stream<TcpStream>, bool)> {
    let is_local = socket.peer_addr()?.ip().is_loopback();
    Ok((Stream::plain(socket), is_local))
}

/// Unlike SCRAM, HTTPS reveals the password to the server. So the server must be verified or on this machine, unless the user
/// has chosen `sslmode=require` without channel binding.
fn may_learn_password(config: &Config, server: IpAddr) -> bool {
    config.tls.verification != security::Verification::None || server.is_loopback() || config.trusts_any_server()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unverified_server_on_another_machine_learns_the_password_only_by_the_users_choice() {
        let learns = |url: &str, server: [u8; 4]| may_learn_password(&Config::of_url(url).unwrap(), server.into());
        let (local, remote) = ([127, 0, 0, 1], [192, 0, 2, 1]);
        assert!(learns("sslmode=prefer", local) && !learns("sslmode=prefer", remote));
        assert!(learns("sslmode=require", remote) && !learns("sslmode=require channel_binding=require", remote));
    }
}
