//! Interprets `sslmode`, `sslrootcert`, `sslcrl`, `sslcert` and `sslkey` as libpq does.

use std::path::{Path, PathBuf};

use security::{CertsDir, ClientTls, Verification};
use tokio_postgres::config::SslMode;

use super::parameters::Parameters;
use crate::verb::Failure;

#[derive(Clone)]
pub struct TlsSettings {
    pub mode: SslMode,
    pub verification: Verification,
    /// A file of revocation lists.
    pub revocations: Option<PathBuf>,
    /// The paths of a client certificate and of its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    certs: Option<CertsDir>,
}

impl TlsSettings {
    pub(super) fn take(
        parameters: &mut Parameters,
        certs: Option<CertsDir>,
        home: Option<&Path>,
    ) -> Result<TlsSettings, Failure> {
        let in_home = |name: &str| Some(home?.join(".postgresql").join(name));
        let [mode, root, revocations, certificate, key] =
            ["sslmode", "sslrootcert", "sslcrl", "sslcert", "sslkey"].map(|name| parameters.take(name));
        let is_system = root.as_deref() == Some("system");
        let root = match root {
            Some(_) if is_system => security::system_authorities(),
            Some(path) => Some(PathBuf::from(path)),
            None => in_home("root.crt").filter(|path| path.exists()),
        };
        let required = |root: Option<PathBuf>| {
            root.ok_or_else(|| Failure::new("to verify the server, name its CA with sslrootcert or --certs-dir"))
        };
        let (mode, verification) = match mode.as_deref().unwrap_or(if is_system { "verify-full" } else { "prefer" }) {
            "verify-full" => (SslMode::Require, Verification::AuthorityAndHost(required(root)?)),
            _ if is_system => return Err(Failure::new("sslrootcert=system needs sslmode=verify-full")),
            "verify-ca" => (SslMode::Require, Verification::Authority(required(root)?)),
            "require" => (SslMode::Require, root.map_or(Verification::None, Verification::Authority)),
            "prefer" | "allow" => (SslMode::Prefer, root.map_or(Verification::None, Verification::Authority)),
            "disable" => {
                return Ok(TlsSettings {
                    mode: SslMode::Disable,
                    verification: Verification::None,
                    revocations: None,
                    identity: None,
                    certs: None,
                });
            }
            other => return Err(Failure::new(format!("{other:?} is not a value of sslmode"))),
        };

        let revocations = match revocations {
            Some(_) if verification == Verification::None => {
                return Err(Failure::new("sslcrl needs the server's CA; name it with sslrootcert or --certs-dir"));
            }
            Some(path) => Some(PathBuf::from(path)),
            None => {
                let candidates = [certs.as_ref().map(CertsDir::revocation_lists), in_home("root.crl")];
                candidates.into_iter().flatten().find(|path| verification != Verification::None && path.exists())
            }
        };
        let user = parameters.get("user").unwrap_or_default();
        let key = key.map(PathBuf::from).or_else(|| in_home("postgresql.key")).unwrap_or_default();
        let identity = match certificate {
            Some(certificate) => Some((PathBuf::from(certificate), key)),
            None => {
                let in_certs = certs.as_ref().map(|dir| identity_in(dir, user));
                let candidates = [in_certs, in_home("postgresql.crt").map(|certificate| (certificate, key))];
                candidates.into_iter().flatten().find(|(certificate, _)| certificate.exists())
            }
        };
        Ok(TlsSettings { mode, verification, revocations, identity, certs })
    }

    pub(super) fn switch_to(&mut self, user: &str) {
        self.identity = self.certs.as_ref().map(|dir| identity_in(dir, user)).filter(|(path, _)| path.exists());
    }

    /// Reads the files.
    pub fn client(&self, alpn: &[u8]) -> Result<ClientTls, Failure> {
        Ok(ClientTls::with_revocations(&self.verification, self.revocations.as_deref(), self.identity.as_ref(), alpn)?)
    }
}

fn identity_in(dir: &CertsDir, user: &str) -> (PathBuf, PathBuf) {
    (dir.client_certificate(user), dir.client_key(user))
}
