//! What the connection string of a subscription says.
//!
//! Nothing comes from the node's environment or home directory, and files must be below `--external-dir`.

use std::collections::BTreeMap;
use std::time::Duration;

use external::ExternalDir;
use security::{ALPN_POSTGRESQL, ClientTls, Verification};
use sqlstate::{SqlError, SqlResult};

const SUPPORTED: [&str; 14] = [
    "host",
    "hostaddr",
    "port",
    "user",
    "password",
    "dbname",
    "options",
    "application_name",
    "connect_timeout",
    "sslmode",
    "sslrootcert",
    "sslcrl",
    "sslcert",
    "sslkey",
];

/// libpq's other parameters begin with one of these.
const UNSUPPORTED: [&str; 12] = [
    "ssl",
    "gss",
    "krb",
    "keepalives",
    "tcp_",
    "require",
    "channel_binding",
    "client_encoding",
    "fallback_",
    "passfile",
    "service",
    "target_",
];

const DEFAULT_PORT: u16 = 5432;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Conninfo(BTreeMap<String, String>);

/// One of the servers to try.
pub struct Endpoint {
    pub host: String,
    /// It is dialled, while `host` is checked against the certificate.
    pub address: String,
    pub port: u16,
}

pub struct Tls {
    pub client: ClientTls,
    pub is_required: bool,
}

/// Checks the syntax and the names of the parameters, as CREATE and ALTER SUBSCRIPTION do.
pub fn check_conninfo(text: &str) -> SqlResult<()> {
    Conninfo::parse(text).map(drop)
}

impl Conninfo {
    /// The errors repeat no value, because that may be a password.
    pub fn parse(text: &str) -> SqlResult<Conninfo> {
        let syntax =
            |why: &str| SqlError::new(sqlstate::SYNTAX_ERROR, format!("invalid connection string syntax: {why}"));
        let parameters = conninfo::parse(text).ok_or_else(|| syntax("expected a URL or name=value pairs"))?;
        match parameters.iter().map(|(name, _)| name.as_str()).find(|name| !SUPPORTED.contains(name)) {
            Some(name) if UNSUPPORTED.iter().any(|prefix| name.starts_with(prefix)) => {
                Err(SqlError::not_supported(format!("connection option \"{name}\"")))
            }
            Some(name) => Err(syntax(&format!("invalid connection option \"{name}\""))),
            None => Ok(Conninfo(parameters.into_iter().collect())),
        }
    }

    /// An empty value counts as missing.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn timeout(&self) -> Result<Duration, String> {
        let seconds =
            self.get("connect_timeout").unwrap_or("0").parse::<u32>().map_err(|_| invalid("connect_timeout"))?;
        Ok(if seconds == 0 { DEFAULT_TIMEOUT } else { Duration::from_secs(seconds.into()) })
    }

    pub fn endpoints(&self) -> Result<Vec<Endpoint>, String> {
        let list = |name| self.get(name).map(|list| list.split(',').collect::<Vec<_>>());
        let hosts = list("host").or(list("hostaddr")).ok_or("the connection string names no host")?;
        let (addresses, ports) = (list("hostaddr").unwrap_or(hosts.clone()), list("port").unwrap_or(vec![""]));
        if addresses.len() != hosts.len() || ![1, hosts.len()].contains(&ports.len()) {
            return Err("host, hostaddr and port have different numbers of entries".to_owned());
        }
        let endpoint = |((host, address), port): ((&str, &str), &&str)| {
            if address.is_empty() || address.starts_with(['/', '@']) {
                return Err("a subscription connects only through TCP, not through a Unix socket".to_owned());
            }
            let port = if port.is_empty() { DEFAULT_PORT } else { port.parse().map_err(|_| invalid("port"))? };
            Ok(Endpoint { host: host.to_owned(), address: address.to_owned(), port })
        };
        hosts.into_iter().zip(addresses).zip(ports.iter().cycle()).map(endpoint).collect()
    }

    /// `None` for `sslmode=disable`. It reads the files.
    pub fn tls(&self, external_dir: Option<&ExternalDir>) -> Result<Option<Tls>, String> {
        let file = |name: &str| {
            let missing = || format!("{name} needs a node that was started with --external-dir");
            let find = |path| external_dir.ok_or_else(missing)?.file(path).map_err(|error| error.0.message);
            self.get(name).map(find).transpose()
        };
        let is_system = self.get("sslrootcert") == Some("system");
        let root = match is_system {
            true => security::system_authorities(),
            false => file("sslrootcert")?,
        };
        let mode = self.get("sslmode").unwrap_or(if is_system { "verify-full" } else { "prefer" });
        let verification = match (mode, root) {
            ("disable", _) => return Ok(None),
            ("verify-full", Some(root)) => Verification::AuthorityAndHost(root),
            ("verify-full" | "verify-ca", None) => return Err(format!("sslmode={mode} needs sslrootcert")),
            _ if is_system => return Err("sslrootcert=system needs sslmode=verify-full".to_owned()),
            ("verify-ca" | "require" | "prefer" | "allow", root) => {
                root.map_or(Verification::None, Verification::Authority)
            }
            _ => return Err(invalid("sslmode")),
        };
        let identity = match (file("sslcert")?, file("sslkey")?) {
            (Some(_), None) | (None, Some(_)) => return Err("sslcert and sslkey must be given together".to_owned()),
            (certificate, key) => certificate.zip(key),
        };
        if self.get("sslcrl").is_some() && verification == Verification::None {
            return Err("sslcrl needs sslrootcert".to_owned());
        }
        let revocations = file("sslcrl")?;
        let client =
            ClientTls::with_revocations(&verification, revocations.as_deref(), identity.as_ref(), ALPN_POSTGRESQL);
        let client = client.map_err(|error| error.to_string())?;
        Ok(Some(Tls { client, is_required: !matches!(mode, "prefer" | "allow") }))
    }
}

fn invalid(name: &str) -> String {
    format!("invalid value for connection option \"{name}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(text: &str) -> String {
        let list = |all: Vec<Endpoint>| all.iter().map(|it| format!("{}:{} ", it.address, it.port)).collect();
        Conninfo::parse(text)
            .map_err(|error| error.0.message)
            .and_then(|it| it.endpoints())
            .map_or_else(|why| why, list)
    }

    #[test]
    fn both_forms_name_several_hosts() {
        assert_eq!(endpoints("postgresql://u:p%40@a:1,[::1],c:3/db"), "a:1 ::1:5432 c:3 ");
        assert_eq!(endpoints("host=a,b port = '7' password='x y'"), "a:7 b:7 ");
        assert!(endpoints("host=/run/postgresql").contains("Unix socket"));
        assert!(!endpoints("password=open sesame").contains("sesame"));
    }

    #[test]
    fn verification_is_never_skipped_silently() {
        for text in [
            "sslmode=verify-full",
            "sslmode=requir",
            "sslcrl=x",
            "sslrootcert=/etc/passwd",
            "sslrootcert=system sslmode=require",
        ] {
            assert!(Conninfo::parse(text).unwrap().tls(None).is_err(), "{text}");
        }
        assert_eq!(check_conninfo("sslcrldir=x").unwrap_err().state(), sqlstate::FEATURE_NOT_SUPPORTED);
    }
}
