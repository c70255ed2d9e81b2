//! libpq's connection parameters, from a URL or a `name=value` string and from the environment.

use std::collections::BTreeMap;

use super::Endpoint;
use crate::Failure;

const DEFAULT_HOST: &str = "127.0.0.1";
pub const DEFAULT_PORT: &str = "15432";
/// The port of a URL that names a host without one, as with every other PostgreSQL client.
const URL_PORT: &str = "5432";

const VARIABLES: [(&str, &str); 22] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("dbname", "PGDATABASE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    // These are not supported. They are read so that they cause an error, because the user relies on them for safety.
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("require_auth", "PGREQUIREAUTH"),
    ("service", "PGSERVICE"),
];

/// The timeout covers the login too, and is longer than a node takes to report that it has no quorum.
const DEFAULTS: [(&str, &str); 4] =
    [("user", "root"), ("dbname", "cairn"), ("application_name", "cairn"), ("connect_timeout", "20")];

#[derive(Default)]
pub struct Parameters {
    values: BTreeMap<String, String>,
    url_names_host: bool,
}

impl Parameters {
    pub fn parse(text: &str) -> Result<Parameters, Failure> {
        let mut parameters = Parameters::default();
        let parsed = match text.strip_prefix("postgresql://").or_else(|| text.strip_prefix("postgres://")) {
            Some(url) => parameters.read_url(url),
            None if text.split(',').all(is_host_and_port) => parameters.read_url(text),
            None => parameters.read_assignments(text),
        };
        let may_have_password = text.contains('@') || text.contains("password");
        let subject = if may_have_password { "the argument".to_owned() } else { format!("{text:?}") };
        parsed.map(|()| parameters).ok_or_else(|| {
            Failure::new(format!("{subject} is not a connection URL, as in postgresql://root@127.0.0.1:15432/cairn"))
        })
    }

    fn read_url(&mut self, url: &str) -> Option<()> {
        let (credentials, rest) = match url.find(['@', '/']) {
            Some(at) if url[at..].starts_with('@') => (&url[..at], &url[at + 1..]),
            _ => ("", url),
        };
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (endpoints, database) = rest.split_once('/').unwrap_or((rest, ""));
        self.url_names_host = !endpoints.is_empty();
        self.set_endpoints(&percent_decode(endpoints)?, URL_PORT);
        for (name, value) in [("user", user), ("password", password), ("dbname", database)] {
            self.set(name, percent_decode(value)?);
        }
        for assignment in query.split('&').filter(|assignment| !assignment.is_empty()) {
            let (name, value) = assignment.split_once('=')?;
            self.set(&percent_decode(name)?, percent_decode(value)?);
        }
        Some(())
    }

    /// A value may be in single quotes, and a backslash escapes the next character.
    fn read_assignments(&mut self, text: &str) -> Option<()> {
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let (name, tail) = rest.split_once('=')?;
            let name = Some(name.trim_end()).filter(|name| name.chars().all(|c| c.is_ascii_lowercase() || c == '_'))?;
            let tail = tail.trim_start();
            let (is_quoted, mut characters) = (tail.starts_with('\''), tail.strip_prefix('\'').unwrap_or(tail).chars());
            let mut value = String::new();
            loop {
                match characters.next() {
                    Some('\\') => value.push(characters.next()?),
                    Some('\'') if is_quoted => break,
                    None if is_quoted => return None,
                    Some(character) if is_quoted || !character.is_whitespace() => value.push(character),
                    Some(_) | None => break,
                }
            }
            self.set(name, value);
            rest = characters.as_str().trim_start();
        }
        Some(())
    }

    /// An empty value counts as missing.
    pub fn set(&mut self, name: &str, value: String) {
        if !value.is_empty() {
            self.values.insert(name.to_owned(), value);
        }
    }

    /// Takes a list of `HOST` or `HOST:PORT`. If only some entries have a port, the others get `default_port`.
    pub fn set_endpoints(&mut self, list: &str, default_port: &str) {
        let (hosts, ports): (Vec<&str>, Vec<&str>) = list.split(',').map(split_host).unzip();
        self.set("host", hosts.join(","));
        if ports.iter().any(|port| !port.is_empty()) {
            let ports: Vec<&str> = ports.iter().map(|port| if port.is_empty() { default_port } else { port }).collect();
            self.set("port", ports.join(","));
        }
    }

    pub fn default_to(&mut self, name: &str, value: &str) {
        if !self.values.contains_key(name) {
            self.set(name, value.to_owned());
        }
    }

    /// Fills in what is missing from the environment and the defaults.
    pub fn complete(&mut self, variable: &dyn Fn(&str) -> Option<String>) {
        for (name, variable_name) in VARIABLES {
            self.default_to(name, &variable(variable_name).unwrap_or_default());
        }
        for (name, value) in DEFAULTS {
            self.default_to(name, value);
        }
        self.default_to("port", if self.url_names_host { URL_PORT } else { DEFAULT_PORT });
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub fn take(&mut self, name: &str) -> Option<String> {
        self.values.remove(name)
    }

    /// There is one port for all hosts, or one for each.
    pub fn take_endpoints(&mut self) -> Result<Vec<Endpoint>, Failure> {
        let [hosts, addresses, ports] = ["host", "hostaddr", "port"].map(|name| self.take(name));
        let list = |text: &Option<String>| text.iter().flat_map(|text| text.split(',')).map(str::to_owned).collect();
        let [hosts, addresses, ports]: [Vec<String>; 3] = [&hosts, &addresses, &ports].map(list);
        let count = hosts.len().max(addresses.len()).max(1);
        if ports.len() > 1 && ports.len() != count {
            return Err(Failure::new(format!("could not match {} port numbers to {count} hosts", ports.len())));
        }
        if !hosts.is_empty() && !addresses.is_empty() && hosts.len() != addresses.len() {
            return Err(Failure::new("host and hostaddr have different numbers of entries"));
        }
        let endpoint = |index: usize| {
            let port = element(&ports, if ports.len() == 1 { 0 } else { index }).unwrap_or(DEFAULT_PORT);
            let (host, address) = (element(&hosts, index), element(&addresses, index));
            let parse = |text: &str| text.parse().map_err(|_| Failure::new(format!("{text:?} is not an IP address")));
            Ok::<_, Failure>(Endpoint {
                host: host.or(address).unwrap_or(DEFAULT_HOST).to_owned(),
                address: address.map(parse).transpose()?,
                port: port.parse().map_err(|_| Failure::new(format!("{port:?} is not a port number")))?,
            })
        };
        (0..count).map(endpoint).collect()
    }

    /// Hands the remaining parameters to the client library, which rejects those that it does not know.
    pub fn into_options(self) -> Result<tokio_postgres::Config, Failure> {
        let quote = |value: &str| value.replace('\\', "\\\\").replace('\'', "\\'");
        let text: String = self.values.iter().map(|(name, value)| format!("{name}='{}' ", quote(value))).collect();
        Ok(text.parse::<tokio_postgres::Config>()?)
    }
}

fn element(list: &[String], index: usize) -> Option<&str> {
    list.get(index).map(String::as_str).filter(|text| !text.is_empty())
}

fn is_host_and_port(text: &str) -> bool {
    !text.contains(['=', ' ']) && split_host(text).1.parse::<u16>().is_ok()
}

/// Splits `host:port` or `[address]:port`. The port may be missing, and then also the brackets.
pub fn split_host(endpoint: &str) -> (&str, &str) {
    match endpoint.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, rest)) => (address, rest.strip_prefix(':').unwrap_or(rest)),
        None => endpoint.split_once(':').filter(|(_, port)| !port.contains(':')).unwrap_or((endpoint, "")),
    }
}

fn percent_decode(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(code, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}
