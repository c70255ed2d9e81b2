//! The command-line arguments that name a server. Every client verb takes them.

use std::path::PathBuf;

use security::CertsDir;

use super::parameters::Parameters;
use super::{Config, Passwords, TlsSettings};
use crate::Failure;

/// The heading of the connection options in the help.
pub const CONNECTION_HEADING: &str = "Connection options";

// Neither struct has a doc comment, which clap would take for that of the command.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Target {
    /// postgresql://USER@HOST:PORT/DATABASE, HOST:PORT or "host=… port=…". Several HOST:PORT,… are tried in their order.
    /// Missing parts come from libpq's PG* variables and ~/.pgpass [default: root@127.0.0.1:15432/cairn]
    #[arg(value_name = "URL", help_heading = CONNECTION_HEADING)]
    pub url: Option<String>,
    /// Verify the server with DIR/ca.crt, and log in with DIR/client.USER.crt if it exists
    #[arg(long, env = "CAIRN_CERTS_DIR", value_name = "DIR", help_heading = CONNECTION_HEADING)]
    pub certs_dir: Option<PathBuf>,
}

impl Target {
    /// A URL that is not the command's own [`Target`]. `CAIRN_CERTS_DIR` applies to it too.
    pub fn of(url: impl Into<String>) -> Target {
        let certs_dir = std::env::var_os("CAIRN_CERTS_DIR").map(PathBuf::from);
        Target { url: Some(url.into()), certs_dir }
    }

    /// True if the command line, and not only the environment, says where the server is.
    pub(super) fn names_server(&self) -> bool {
        self.url.is_some()
    }

    pub(super) fn certs(&self) -> Option<CertsDir> {
        self.certs_dir.as_ref().map(CertsDir::new)
    }

    pub fn config(&self) -> Result<Config, Failure> {
        self.config_in(&|name| std::env::var(name).ok())
    }

    /// `variable` reads the environment.
    pub fn config_in(&self, variable: &dyn Fn(&str) -> Option<String>) -> Result<Config, Failure> {
        let mut parameters = Parameters::parse(self.url.as_deref().unwrap_or_default())?;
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
