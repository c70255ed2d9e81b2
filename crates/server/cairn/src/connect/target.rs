//! The command-line arguments that name a server. Every client verb takes them.

use std::path::PathBuf;

use security::CertsDir;

use super::parameters::Parameters;
use super::{Config, Passwords, TlsSettings};
use crate::verb::Failure;

/// The heading of the [`ConnectionOptions`] in the help.
pub const CONNECTION_HEADING: &str = "Connection options";

// Neither struct has a doc comment, which clap would take for that of the command.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Target {
    /// postgresql://USER@HOST:PORT/DATABASE, HOST:PORT or "host=… port=…". Several HOST:PORT,… are tried in their order.
    /// Missing parts come from libpq's PG* variables and ~/.pgpass [default: root@127.0.0.1:15432/cairn]
    #[arg(value_name = "URL", help_heading = CONNECTION_HEADING)]
    pub url: Option<String>,
    #[command(flatten)]
    pub options: ConnectionOptions,
}

#[derive(Clone, Debug, Default, clap::Args)]
#[command(disable_help_flag = true)]
#[group(skip)]
pub struct ConnectionOptions {
    /// Host of a node, or HOST:PORT; several, separated by commas, are tried in their order
    #[arg(short = 'h', long = "host", value_name = "HOST", help_heading = CONNECTION_HEADING)]
    sql_hosts: Option<String>,
    /// SQL port of the hosts that name none
    #[arg(short = 'p', long = "port", value_name = "PORT", help_heading = CONNECTION_HEADING)]
    sql_port: Option<u16>,
    /// Role to log in as
    #[arg(short = 'U', long = "user", alias = "username", value_name = "ROLE", help_heading = CONNECTION_HEADING)]
    login_role: Option<String>,
    /// Database to connect to
    #[arg(short = 'd', long = "dbname", value_name = "DATABASE", help_heading = CONNECTION_HEADING)]
    dbname: Option<String>,
    /// Verify the server with DIR/ca.crt, and log in with DIR/client.USER.crt if it exists
    #[arg(long, env = "CAIRN_CERTS_DIR", value_name = "DIR", help_heading = CONNECTION_HEADING)]
    certs_dir: Option<PathBuf>,
    /// Print help
    // As in psql, -h is the host.
    #[arg(short = '?', long, global = true, action = clap::ArgAction::Help)]
    help: Option<bool>,
}

impl Target {
    /// True if the command line, and not only the environment, says where the server is.
    pub(super) fn names_server(&self) -> bool {
        self.url.is_some() || self.options.sql_hosts.is_some() || self.options.sql_port.is_some()
    }

    pub(super) fn certs(&self) -> Option<CertsDir> {
        self.options.certs_dir.as_ref().map(CertsDir::new)
    }

    pub fn config(&self) -> Result<Config, Failure> {
        self.config_in(&|name| std::env::var(name).ok())
    }

    /// `variable` reads the environment.
    pub fn config_in(&self, variable: &dyn Fn(&str) -> Option<String>) -> Result<Config, Failure> {
        let mut parameters = Parameters::parse(self.url.as_deref().unwrap_or_default())?;
        self.options.apply_to(&mut parameters);
        if let Some(dir) = self.certs() {
            parameters.default_to("sslmode", "verify-full");
            parameters.default_to("sslrootcert", &dir.ca_certificates().to_string_lossy());
        }
        parameters.complete(variable);
        let home = variable("HOME").map(PathBuf::from);
        let tls = TlsSettings::take(&mut parameters, self.certs(), home.as_deref())?;
        let passwords = Passwords::take(&mut parameters, home.as_deref());
        let endpoints = parameters.take_endpoints()?;
        let mut options = parameters.into_options()?;
        options.ssl_mode(tls.mode);
        Ok(Config { endpoints, options, tls, passwords })
    }
}

impl ConnectionOptions {
    fn apply_to(&self, parameters: &mut Parameters) {
        let port = self.sql_port.map(|port| port.to_string());
        for (name, value) in [("port", &port), ("user", &self.login_role), ("dbname", &self.dbname)] {
            parameters.set(name, value.clone().unwrap_or_default());
        }
        if let Some(hosts) = &self.sql_hosts {
            parameters.set_endpoints(hosts, port.as_deref().unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Verb {
        #[command(flatten)]
        target: Target,
    }

    fn resolve(arguments: &str) -> String {
        let target = Verb::parse_from(format!("verb {arguments}").split(' ')).target;
        let config = target.config_in(&|name| (name == "PGPORT").then(|| "9".to_owned())).unwrap();
        let endpoints: Vec<String> = config.endpoints.iter().map(ToString::to_string).collect();
        format!("{}@{}/{}", config.user(), endpoints.join(","), config.database())
    }

    #[test]
    fn flags_override_the_url_and_the_environment() {
        assert_eq!(resolve("-h a,b"), "root@a:9,b:9/cairn");
        assert_eq!(resolve("-h a:1,::1,[::2]:2 -p 3 -U ann -d shop"), "ann@a:1,[::1]:3,[::2]:2/shop");
        assert_eq!(resolve("postgresql://bob@a:1/old -d new -p 2"), "bob@a:2/new");
    }
}
