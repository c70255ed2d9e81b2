//! Fetches a page from a node's HTTP port, with TLS and a login where the node requires them.

use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use reqwest::header::HOST;
use reqwest::redirect::Policy;
use security::{ALPN_HTTP, ClientTls, certificate_error};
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
        response = fetch(config, tls, address, path, Some(&password)).await?;
    }
    match response.code {
        200 => Ok(response.body),
        code => Err(Failure::new(format!("the node at {address} refused: {} (HTTP {code})", response.body.trim()))),
    }
}

/// Tries TLS first, as far as the `sslmode` allows a choice. The password is left out where it would not be private.
async fn fetch(
    config: &Config,
    tls: &ClientTls,
    address: &str,
    path: &str,
    password: Option<&str>,
) -> Result<Response, Failure> {
    // The name is resolved once, so that the password goes to an address that has been checked.
    let resolved = tokio::time::timeout(TIMEOUT, tokio::net::lookup_host(address)).await;
    let sockets: Vec<SocketAddr> = resolved
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(|error| Failure::new(format!("no node answers at {address}: {error}")))?
        .collect();
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls.config().clone())
        .resolve_to_addrs(conninfo::split_host(address).0, &sockets)
        .no_proxy()
        .redirect(Policy::none())
        .timeout(TIMEOUT)
        .build()
        .map_err(|error| explain(address, &error))?;
    let mode = config.tls.mode;
    let login = password.map(|password| (config.user(), password));
    if mode != SslMode::Disable {
        let is_private = sockets.iter().all(|socket| may_learn_password(config, socket.ip()));
        match send(client.get(format!("https://{address}{path}")), login, is_private).await {
            Err(error) if mode != SslMode::Require && error.is_connect() && certificate_problem(&error).is_none() => {}
            outcome => return outcome.map_err(|error| explain(address, &error)),
        }
    }
    // Without TLS a node refuses a Host that it does not know, and the user may have named it by an alias.
    let request = client.get(format!("http://{address}{path}")).header(HOST, "localhost");
    // Without TLS a password must not leave this machine.
    let is_local = sockets.iter().all(|socket| socket.ip().is_loopback());
    send(request, login, is_local).await.map_err(|error| explain(address, &error))
}

async fn send(
    mut request: reqwest::RequestBuilder,
    login: Option<(&str, &str)>,
    is_private: bool,
) -> reqwest::Result<Response> {
    if let Some((user, password)) = login.filter(|_| is_private) {
        request = request.basic_auth(user, Some(password));
    }
    let response = request.send().await?;
    Ok(Response { code: response.status().as_u16(), body: response.text().await?, is_private })
}

fn explain(address: &str, error: &reqwest::Error) -> Failure {
    Failure::new(match (certificate_problem(error), io_errors(error).last()) {
        _ if error.is_timeout() => format!("the node at {address} did not respond within {} s", TIMEOUT.as_secs()),
        (Some(why), _) => format!("cannot connect securely to {address}: {why}"),
        (None, Some(cause)) if cause.kind() == io::ErrorKind::InvalidData => format!("{address} does not serve HTTPS"),
        (None, Some(cause)) => format!("no node answers at {address}: {cause}"),
        (None, None) => format!("{address} is not the HTTP port of a node"),
    })
}

fn certificate_problem(error: &reqwest::Error) -> Option<String> {
    io_errors(error).find_map(certificate_error)
}

/// The I/O errors among the causes, the outermost first. The `source` of such an error would skip the one that it wraps.
fn io_errors(error: &reqwest::Error) -> impl Iterator<Item = &io::Error> {
    let causes = std::iter::successors(error.source(), |&cause| match cause.downcast_ref::<io::Error>() {
        Some(wrapper) => wrapper.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => cause.source(),
    });
    causes.filter_map(|cause| cause.downcast_ref())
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
