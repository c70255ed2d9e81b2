//! Finding a server the way libpq does: a URL, else PGHOST, PGPORT, PGUSER, PGPASSWORD, PGDATABASE …, else the
//! defaults of a node on this machine. Several hosts are tried in their order.

use std::env::var;
use std::future::poll_fn;
use std::str::FromStr;
use std::time::Duration;

use tokio_postgres::config::{ChannelBinding, Host, SslMode};
use tokio_postgres::error::DbError;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls};

use crate::Failure;

const DEFAULT_PORT: u16 = 15432;

// Where to connect to; everything left out comes from the environment. (clap would take a doc comment for that of the command.)
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Target {
    /// postgresql://USER@HOST:PORT/DATABASE or "host=… port=…", with several HOST:PORT,… for the nodes of a cluster; default from
    /// PGHOST, PGPORT, PGUSER, PGDATABASE, else root@127.0.0.1:15432/cairn
    #[arg(value_name = "URL")]
    pub url: Option<String>,
}

impl Target {
    pub fn config(&self) -> Result<Config, Failure> {
        let url = self.url.as_deref().unwrap_or_default();
        let given = parse(url)?;
        refuse_tls(url, &given, |name| var(name).ok())?;
        complete(given)
    }
}

fn parse(url: &str) -> Result<Config, Failure> {
    // The client library does not know the verifying modes. They ask for TLS, as `require` does.
    let as_require = || Config::from_str(&url.replace("verify-ca", "require").replace("verify-full", "require"));
    let parsed = Config::from_str(url).or_else(|_| as_require());
    parsed.map_err(|error| Failure::new(format!("{url:?} is not a connection URL: {error}")))
}

/// Fails if the user asked for a protected connection, rather than connecting in plain text. As in libpq, a parameter in
/// the URL overrides its environment variable.
fn refuse_tls(url: &str, given: &Config, variable: impl Fn(&str) -> Option<String>) -> Result<(), Failure> {
    let unless_in_url = |parameter: &str, name: &str| variable(name).filter(|_| !url.contains(parameter));
    let asked_by = match unless_in_url("sslmode", "PGSSLMODE").as_deref() {
        Some("require" | "verify-ca" | "verify-full") => "PGSSLMODE",
        Some(mode) if !["", "disable", "allow", "prefer"].contains(&mode) => {
            return Err(Failure::new(format!("PGSSLMODE has {mode:?}, which is not an SSL mode")));
        }
        _ if given.get_ssl_mode() == SslMode::Require => "sslmode",
        _ if given.get_channel_binding() == ChannelBinding::Require => "channel_binding",
        _ if unless_in_url("channel_binding", "PGCHANNELBINDING").as_deref() == Some("require") => "PGCHANNELBINDING",
        _ => return Ok(()),
    };
    Err(Failure::new(format!(
        "{asked_by} asks for TLS, which this version does not support; set it to prefer or disable to connect in plain text"
    )))
}

fn complete(given: Config) -> Result<Config, Failure> {
    let mut config = given.clone();
    if given.get_hosts().is_empty() {
        for host in var("PGHOST").unwrap_or_default().split(',') {
            config.host(if host.is_empty() { "127.0.0.1" } else { host });
        }
    }
    if given.get_ports().is_empty() {
        for port in ports(&var("PGPORT").unwrap_or_default())? {
            config.port(port);
        }
    }
    let (hosts, ports) = (config.get_hosts().len(), config.get_ports().len());
    if ports != 1 && ports != hosts {
        return Err(Failure::new(format!("could not match {ports} port numbers to {hosts} hosts")));
    }
    if given.get_user().is_none() {
        config.user(var("PGUSER").unwrap_or_else(|_| "root".to_owned()));
    }
    if given.get_password().is_none()
        && let Ok(password) = var("PGPASSWORD")
    {
        config.password(password);
    }
    if given.get_dbname().is_none() {
        config.dbname(var("PGDATABASE").unwrap_or_else(|_| "cairn".to_owned()));
    }
    if given.get_application_name().is_none() {
        config.application_name(var("PGAPPNAME").unwrap_or_else(|_| "cairn".to_owned()));
    }
    if given.get_options().is_none()
        && let Ok(options) = var("PGOPTIONS")
    {
        config.options(options);
    }
    if given.get_connect_timeout().is_none() {
        let seconds = var("PGCONNECT_TIMEOUT").ok().and_then(|text| text.parse().ok()).unwrap_or(10);
        config.connect_timeout(Duration::from_secs(seconds));
    }
    config.ssl_mode(SslMode::Disable);
    Ok(config)
}

/// What PGPORT says: one port for all hosts, or one for each.
fn ports(text: &str) -> Result<Vec<u16>, Failure> {
    let port = |text: &str| match text {
        "" => Ok(DEFAULT_PORT),
        text => text.parse().map_err(|_| Failure::new(format!("PGPORT has {text:?}, which is not a port number"))),
    };
    text.split(',').map(port).collect()
}

/// Hosts and their ports, in the order in which they are tried.
pub fn places(config: &Config) -> Vec<(String, u16)> {
    let host = |host: &Host| match host {
        Host::Tcp(host) => host.clone(),
        Host::Unix(path) => path.display().to_string(),
    };
    let ports = config.get_ports();
    let port = |at: usize| ports.get(at).or(ports.first()).copied().unwrap_or(DEFAULT_PORT);
    config.get_hosts().iter().enumerate().map(|(at, named)| (host(named), port(at))).collect()
}

/// `host:port` of each host, for messages.
pub fn addresses(config: &Config) -> String {
    let places = places(config);
    places.iter().map(|(host, port)| format!("{host}:{port}")).collect::<Vec<_>>().join(", ")
}

/// A connected client; its connection runs in the background until the client is dropped.
pub async fn connect(config: &Config) -> Result<Client, Failure> {
    connect_and_hear(config, |_| {}).await
}

/// The same; `hear` is told what the server has to say besides its answers, before it has answered.
pub async fn connect_and_hear(config: &Config, hear: impl Fn(&str) + Send + 'static) -> Result<Client, Failure> {
    let (client, mut connection) = config.connect(NoTls).await.map_err(|error| unreachable(config, &error))?;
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

fn unreachable(config: &Config, error: &tokio_postgres::Error) -> Failure {
    let at = addresses(config);
    match error.as_db_error() {
        Some(db) => {
            let Failure(sentence) = refused(&at, db.message(), db.code().code());
            Failure(sentence + &what_to_do(db))
        }
        None => {
            let Failure(cause) = describe(error);
            no_answer(&at, &cause)
        }
    }
}

pub fn refused(at: &str, why: &str, code: &str) -> Failure {
    Failure::new(format!("{at} refused the connection: {why} (SQLSTATE {code})"))
}

pub fn no_answer(at: &str, cause: &str) -> Failure {
    Failure::new(format!(
        "cannot connect to {at}: {cause}. Is a node running there? `cairn start --data DIR` starts one."
    ))
}

/// An error of the client library in one sentence.
pub fn describe(error: &tokio_postgres::Error) -> Failure {
    if let Some(db) = error.as_db_error() {
        return Failure::new(format!("{} (SQLSTATE {}){}", db.message(), db.code().code(), what_to_do(db)));
    }
    let mut source: &dyn std::error::Error = error;
    while let Some(cause) = source.source() {
        source = cause;
    }
    Failure::new(source.to_string())
}

/// Where something does not answer, the hint says where to look.
fn what_to_do(error: &DbError) -> String {
    let hint = error.hint().filter(|_| error.code().code() == "57P03");
    hint.map_or_else(String::new, |hint| format!(". {hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(url: &str) -> Result<String, Failure> {
        Target { url: Some(url.to_owned()) }.config().map(|config| addresses(&config))
    }

    #[test]
    fn several_hosts_have_one_port_or_one_each() {
        let each = target("postgresql://root@a:1,b:2,c:3/cairn").expect("it is a URL");
        assert_eq!(each, "a:1, b:2, c:3");
        assert_eq!(target("host=a,b port=7").expect("it is well formed"), "a:7, b:7");
        let Failure(why) = target("host=a,b,c port=1,2").expect_err("a port is missing");
        assert_eq!(why, "could not match 2 port numbers to 3 hosts");
    }

    #[test]
    fn ports_come_as_a_list() {
        assert_eq!(ports("").expect("the default"), [DEFAULT_PORT]);
        assert_eq!(ports("1,,3").expect("one is left out"), [1, DEFAULT_PORT, 3]);
        assert!(ports("1,x").is_err());
    }

    #[test]
    fn a_request_for_tls_is_refused() {
        let refusal = |url: &str, mode: &str| {
            let variable = |name: &str| (name == "PGSSLMODE").then(|| mode.to_owned());
            refuse_tls(url, &parse(url).expect("it is well formed"), variable).err().map(|Failure(why)| why)
        };
        for mode in ["require", "verify-ca", "verify-full"] {
            for url in [format!("postgresql://a/cairn?sslmode={mode}"), format!("host=a sslmode = '{mode}'")] {
                assert!(refusal(&url, "disable").is_some_and(|why| why.starts_with("sslmode asks for TLS")), "{url}");
            }
            assert!(refusal("", mode).is_some_and(|why| why.starts_with("PGSSLMODE asks for TLS")));
            assert_eq!(refusal("host=a sslmode=prefer", mode), None);
        }
        assert!(refusal("host=a channel_binding=require", "").is_some());
        assert!(refusal("host=a", "requir").is_some());
        assert_eq!(refusal("host=a", "prefer"), None);
    }
}
