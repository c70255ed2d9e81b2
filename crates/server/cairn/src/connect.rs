//! Connects to a server the way libpq does. Every client verb goes through here.
//!
//! A parameter comes from its flag, else from the URL, else from `--certs-dir`, else from its `PG*` variable, else it is the default of a
//! node on this machine. Several hosts are tried in their order.

pub mod http;
mod parameters;
mod password;
mod target;
mod tls;

use std::future::poll_fn;
use std::net::IpAddr;

use rand::seq::SliceRandom;
use security::{ALPN_POSTGRESQL, ClientTls};
use sqlstate::ErrorKind;
use tokio_postgres::config::{LoadBalanceHosts, SslMode};
use tokio_postgres::error::DbError;
use tokio_postgres::{AsyncMessage, Client};
use tokio_postgres_rustls::MakeRustlsConnect;

pub use self::http::HttpTarget;
pub use self::password::Passwords;
#[cfg(feature = "workloads")]
pub use self::target::ConnectionOptions;
pub use self::target::{CONNECTION_HEADING, Target};
pub use self::tls::TlsSettings;
use crate::verb::Failure;

/// Everything that is needed to connect.
#[derive(Clone)]
pub struct Config {
    pub endpoints: Vec<Endpoint>,
    /// The parameters other than hosts, ports, the password and the files for TLS.
    pub options: tokio_postgres::Config,
    pub tls: TlsSettings,
    pub passwords: Passwords,
}

/// One of the servers to try.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// A name, an address, or the directory of a Unix socket.
    pub host: String,
    /// libpq's `hostaddr`: it is dialled instead of `host`, which is still checked against the certificate.
    pub address: Option<IpAddr>,
    pub port: u16,
}

/// Why one server gave no session.
pub enum Refusal {
    /// The server asked for a password, and none is known.
    NoPassword,
    Server {
        code: String,
        message: String,
    },
    /// TLS could not be set up as the parameters demand.
    Tls(String),
    /// The session is not of the kind that `target_session_attrs` asks for.
    AccessMode {
        is_read_only: bool,
    },
    Unreachable(String),
}

impl Config {
    /// Ignores the environment, whose variables may be meant for other servers.
    pub fn of_url(url: &str) -> Result<Config, Failure> {
        Target { url: Some(url.to_owned()), ..Target::default() }.config_in(&|_| None)
    }

    pub fn user(&self) -> &str {
        self.options.get_user().unwrap_or_default()
    }

    pub fn database(&self) -> &str {
        self.options.get_dbname().unwrap_or_default()
    }

    /// True under `channel_binding=require`: the password must reach no server that does not know it already.
    pub fn requires_channel_binding(&self) -> bool {
        self.options.get_channel_binding() == tokio_postgres::config::ChannelBinding::Require
    }

    /// True if the user has chosen to encrypt connections without any check of the server.
    fn trusts_any_server(&self) -> bool {
        self.tls.mode == SslMode::Require && !self.requires_channel_binding()
    }

    /// The same servers with another database or user. A password and a certificate apply only to their own user.
    pub fn switch_to(&self, database: Option<&str>, user: Option<&str>) -> Config {
        let mut config = self.clone();
        if let Some(database) = database {
            config.options.dbname(database);
        }
        if let Some(user) = user.filter(|user| *user != self.user()) {
            config.options.user(user);
            config.passwords = self.passwords.for_another_user();
            config.tls.switch_to(user);
        }
        config
    }

    /// As in libpq, a Unix socket never has TLS.
    pub fn ssl_mode_at(&self, endpoint: &Endpoint) -> SslMode {
        if endpoint.is_unix() { SslMode::Disable } else { self.tls.mode }
    }

    /// Calls `open` for each endpoint until one succeeds. On a terminal it asks for a password that is missing.
    pub async fn try_each<T, F>(&self, open: impl Fn(Endpoint, ClientTls, Option<String>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let tls = self.tls.client(ALPN_POSTGRESQL)?;
        let mut endpoints: Vec<&Endpoint> = self.endpoints.iter().collect();
        if self.options.get_load_balance_hosts() == LoadBalanceHosts::Random {
            endpoints.shuffle(&mut rand::rng());
        }
        let mut failure = Failure::new("no host is given");
        for endpoint in endpoints {
            let known = self.passwords.known(&endpoint.host, Some((endpoint.port, self.database())), self.user());
            let mut outcome = self.in_time(open(endpoint.clone(), tls.clone(), known)).await;
            if matches!(outcome, Err(Refusal::NoPassword)) {
                let password = self.passwords.prompt(self.user())?;
                outcome = self.in_time(open(endpoint.clone(), tls.clone(), Some(password))).await;
            }
            match outcome {
                Ok(opened) => return Ok(opened),
                // A rejected user name or password would be rejected by every node, so the others are not tried.
                Err(refusal) if refusal.is_about_login() => return Err(self.explain(endpoint, refusal)),
                Err(refusal) => failure = self.explain(endpoint, refusal),
            }
        }
        Err(failure)
    }

    async fn in_time<T>(&self, attempt: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
        let Some(limit) = self.options.get_connect_timeout() else { return attempt.await };
        let timed_out = |_| Err(Refusal::Unreachable(format!("no response within {} s", limit.as_secs())));
        tokio::time::timeout(*limit, attempt).await.unwrap_or_else(timed_out)
    }

    fn explain(&self, endpoint: &Endpoint, refusal: Refusal) -> Failure {
        Failure::new(match refusal {
            Refusal::NoPassword => format!("{endpoint} asks for a password"),
            Refusal::Server { code, message } => {
                format!("{endpoint} refused the connection: {message} (SQLSTATE {code})")
            }
            Refusal::AccessMode { is_read_only: true } => format!("at {endpoint} the session is read-only"),
            Refusal::AccessMode { is_read_only: false } => format!("at {endpoint} the session is not read-only"),
            Refusal::Tls(why) => format!("cannot connect securely to {endpoint}: {why}"),
            Refusal::Unreachable(why) => {
                let all = self.endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(", ");
                format!("cannot connect to {all}: {why}. Is a node running there? `cairn start --data DIR` starts one.")
            }
        })
    }
}

impl Endpoint {
    pub fn is_unix(&self) -> bool {
        self.host.starts_with('/')
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

impl Refusal {
    fn is_about_login(&self) -> bool {
        matches!(self, Refusal::Server { code, .. } if ErrorKind::of(code) == ErrorKind::Authorization)
    }
}

impl From<std::io::Error> for Refusal {
    fn from(error: std::io::Error) -> Refusal {
        security::certificate_error(&error).map_or_else(|| Refusal::Unreachable(error.to_string()), Refusal::Tls)
    }
}

impl From<tokio_postgres::Error> for Refusal {
    fn from(error: tokio_postgres::Error) -> Refusal {
        if let Some(db) = error.as_db_error() {
            return Refusal::Server {
                code: db.code().code().to_owned(),
                message: db.message().to_owned() + &advice(db),
            };
        }
        let io = std::error::Error::source(&error).and_then(|cause| cause.downcast_ref::<std::io::Error>());
        let Failure(cause) = describe(&error);
        // The library tells these cases apart only by their text.
        match io.and_then(security::certificate_error) {
            Some(why) => Refusal::Tls(why),
            None if cause == "password missing" => Refusal::NoPassword,
            None if cause.contains("TLS") || cause.contains("channel binding") => Refusal::Tls(cause),
            None => Refusal::Unreachable(cause),
        }
    }
}

/// A connected client. Its connection runs in the background until the client is dropped.
pub async fn connect(config: &Config) -> Result<Client, Failure> {
    connect_and_hear(config, |_| {}).await
}

/// Like [`connect`], and passes the server's notices to `hear`.
pub async fn connect_and_hear(config: &Config, hear: impl Fn(&str) + Send + 'static) -> Result<Client, Failure> {
    let open = |endpoint: Endpoint, tls: ClientTls, password: Option<String>| {
        let mut options = config.options.clone();
        options.host(&endpoint.host).port(endpoint.port).ssl_mode(config.ssl_mode_at(&endpoint));
        if let Some(address) = endpoint.address {
            options.hostaddr(address);
        }
        if let Some(password) = password {
            options.password(password);
        }
        async move { options.connect(MakeRustlsConnect::new(tls.config().clone())).await.map_err(Refusal::from) }
    };
    let (client, mut connection) = config.try_each(open).await?;
    tokio::spawn(async move {
        // The client reports a connection error to its caller.
        while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
            if let AsyncMessage::Notice(notice) = message {
                hear(notice.message());
            }
        }
    });
    Ok(client)
}

/// Empties the session's search path. A verb does that before its own queries, which could otherwise call a function or an
/// operator that another role has created.
pub async fn clear_search_path(client: &Client) -> Result<(), tokio_postgres::Error> {
    client.batch_execute("SET search_path = ''").await
}

/// Runs the whole work of a verb on one connection with an empty search path, and prints the server's notices.
pub fn with_client(target: &Target, work: impl AsyncFnOnce(&Client) -> Result<(), Failure>) -> Result<(), Failure> {
    with_user_path(target, async |client| {
        clear_search_path(client).await.map_err(|error| describe(&error))?;
        work(client).await
    })
}

/// Like [`with_client`], for a verb that sends the user's names or queries. It keeps the user's search path.
pub fn with_user_path(target: &Target, work: impl AsyncFnOnce(&Client) -> Result<(), Failure>) -> Result<(), Failure> {
    let config = target.config()?;
    crate::verb::block_on(async { work(&connect_and_hear(&config, |notice| println!("{notice}")).await?).await })
}

/// An error of the client library in one sentence.
pub fn describe(error: &tokio_postgres::Error) -> Failure {
    if let Some(db) = error.as_db_error() {
        return Failure::new(format!("{} (SQLSTATE {}){}", db.message(), db.code().code(), advice(db)));
    }
    let mut source: &dyn std::error::Error = error;
    while let Some(cause) = source.source() {
        source = cause;
    }
    Failure::new(source.to_string())
}

/// When the cluster is unavailable, the hint says where to look.
fn advice(error: &DbError) -> String {
    let hint = error.hint().filter(|_| *error.code() == tokio_postgres::error::SqlState::CANNOT_CONNECT_NOW);
    hint.map_or_else(String::new, |hint| format!(". {hint}"))
}

#[cfg(test)]
mod tests {
    use security::Verification;

    use super::*;

    fn config(url: &str, variables: &[(&str, &str)]) -> Result<Config, String> {
        let variable = |name: &str| variables.iter().find(|(it, _)| *it == name).map(|(_, value)| (*value).to_owned());
        Target { url: Some(url.to_owned()), ..Target::default() }.config_in(&variable).map_err(|Failure(why)| why)
    }

    fn endpoints(url: &str, variables: &[(&str, &str)]) -> String {
        let list = |config: Config| config.endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(" ");
        config(url, variables).map_or_else(|why| why, list)
    }

    #[test]
    fn several_hosts_have_one_port_or_one_each() {
        assert_eq!(endpoints("", &[]), "127.0.0.1:15432");
        assert_eq!(endpoints("postgresql://root@a:1,[::1]:2,c/cairn", &[]), "a:1 [::1]:2 c:5432");
        assert_eq!(endpoints("a:1,[::1]:2", &[]), "a:1 [::1]:2");
        assert_eq!(endpoints("postgres://a", &[("PGPORT", "9")]), "a:9");
        assert_eq!(endpoints("host=a,b port = '7'", &[("PGHOST", "x")]), "a:7 b:7");
        assert_eq!(endpoints("", &[("PGHOST", "a,b,c"), ("PGPORT", "1,,3")]), "a:1 b:15432 c:3");
        assert_eq!(endpoints("host=a,b,c port=1,2", &[]), "could not match 2 port numbers to 3 hosts");
    }

    #[test]
    fn a_url_is_decoded_and_overrides_the_environment() {
        let config =
            config("postgresql://a%40b:p%2F'w@h/my%20db?sslmode=require", &[("PGSSLMODE", "disable")]).unwrap();
        assert_eq!((config.user(), config.database(), config.tls.mode), ("a@b", "my db", SslMode::Require));
        assert_eq!(config.passwords.known("h", None, "a@b").as_deref(), Some("p/'w"));
    }

    #[test]
    fn verification_follows_sslmode() {
        let verification = |url| config(url, &[("PGSSLROOTCERT", "/dev/null")]).map(|config| config.tls.verification);
        assert_eq!(verification("sslmode=require"), Ok(Verification::Authority("/dev/null".into())));
        assert_eq!(verification("sslmode=verify-full"), Ok(Verification::AuthorityAndHost("/dev/null".into())));
        assert!(config("sslmode=verify-ca", &[]).err().unwrap().contains("sslrootcert"));
        assert!(config("", &[("PGSSLMODE", "requir")]).is_err());
        assert!(config("", &[("PGSSLCRL", "x")]).is_err(), "a revocation list is not ignored");
        assert_eq!(config("sslrootcert=ca.crt sslcrl=x", &[]).unwrap().tls.revocations, Some("x".into()));
    }

    #[test]
    fn channel_binding_withdraws_the_trust_in_any_server() {
        let trusts = |url| config(url, &[]).unwrap().trusts_any_server();
        assert_eq!(
            ["sslmode=require", "sslmode=require channel_binding=require", ""].map(trusts),
            [true, false, false]
        );
    }

    #[test]
    fn tcp_user_timeout_counts_milliseconds() {
        let options = config("tcp_user_timeout=2500", &[]).unwrap().options;
        assert_eq!(options.get_tcp_user_timeout().map(|timeout| timeout.as_millis()), Some(2500));
    }

    #[test]
    fn errors_do_not_repeat_a_password() {
        for url in ["postgresql://u:sesame@h/db?nonsense=1", "password=sesame oops", "postgresql://u:sesame%zz@h"] {
            assert!(!config(url, &[]).err().unwrap().contains("sesame"), "{url}");
        }
    }
}
