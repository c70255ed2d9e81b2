//! libpq's connection parameters, from a URL or a `name=value` string and from the environment.

use std::collections::BTreeMap;

use conninfo::split_host;

use super::Endpoint;
use crate::verb::Failure;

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
    ("sslcrl", "PGSSLCRL"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    // These are not supported. They are read so that they cause an error, because the user relies on them for safety.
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
        let url = conninfo::without_scheme(text).or_else(|| text.split(',').all(is_host_and_port).then_some(text));
        let Some(pairs) = url.map_or_else(|| conninfo::parse(text), conninfo::parse_url) else {
            let may_have_password = text.contains('@') || text.contains("password");
            let subject = if may_have_password { "the argument".to_owned() } else { format!("{text:?}") };
            let example = "postgresql://root@127.0.0.1:15432/cairn";
            return Err(Failure::new(format!("{subject} is not a connection URL, as in {example}")));
        };
        let names_host =
            |url: &str| conninfo::parse_url(url.split('?').next()?)?.into_iter().find(|(name, _)| name == "host");
        let mut parameters = Parameters { url_names_host: url.and_then(names_host).is_some(), ..Parameters::default() };
        pairs.into_iter().for_each(|(name, value)| parameters.set(&name, value));
        Ok(parameters)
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
        self.default_to("port", self.default_port());
    }

    fn default_port(&self) -> &'static str {
        if self.url_names_host { URL_PORT } else { DEFAULT_PORT }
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
            let port = element(&ports, if ports.len() == 1 { 0 } else { index }).unwrap_or(self.default_port());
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
        let mut options = text.parse::<tokio_postgres::Config>()?;
        // libpq counts milliseconds, and the library seconds.
        if let Some(timeout) = options.get_tcp_user_timeout().copied() {
            options.tcp_user_timeout(timeout / 1000);
        }
        Ok(options)
    }
}

fn element(list: &[String], index: usize) -> Option<&str> {
    list.get(index).map(String::as_str).filter(|text| !text.is_empty())
}

fn is_host_and_port(text: &str) -> bool {
    !text.contains(['=', ' ']) && split_host(text).1.parse::<u16>().is_ok()
}
