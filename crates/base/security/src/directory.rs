//! The files of a certificate directory.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::certificate::random_bytes;
use crate::{Error, KeyAndCertificate, Result, Subject};

pub(crate) const PUBLIC: u32 = 0o644;
pub(crate) const PRIVATE: u32 = 0o600;

/// The directory of `--certs-dir`.
#[derive(Clone, Debug)]
pub struct CertsDir(PathBuf);

impl CertsDir {
    pub fn new(path: impl Into<PathBuf>) -> CertsDir {
        CertsDir(path.into())
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The trusted CAs. There are two while the CA is being replaced.
    pub fn ca_certificates(&self) -> PathBuf {
        self.0.join("ca.crt")
    }

    /// The revocation lists of the CAs. It may be missing.
    pub fn revocation_lists(&self) -> PathBuf {
        self.0.join("ca.crl")
    }

    /// Present only where certificates and join tokens are issued.
    pub fn ca_key(&self) -> PathBuf {
        self.0.join("ca.key")
    }

    /// A node's certificate, followed by any intermediate CAs.
    pub fn node_certificate(&self) -> PathBuf {
        self.0.join("node.crt")
    }

    pub fn node_key(&self) -> PathBuf {
        self.0.join("node.key")
    }

    pub fn client_certificate(&self, role: &str) -> PathBuf {
        self.0.join(format!("client.{role}.crt"))
    }

    pub fn client_key(&self, role: &str) -> PathBuf {
        self.0.join(format!("client.{role}.key"))
    }

    /// The bearer token of `/metrics`.
    pub fn metrics_token(&self) -> PathBuf {
        self.0.join("metrics.token")
    }

    /// One file for each join token that has not expired.
    pub(crate) fn join_tokens(&self) -> PathBuf {
        self.0.join("join-tokens")
    }

    /// Writes the key and the certificate of `subject`, replacing older ones. Returns the path of the certificate.
    pub fn store(&self, subject: &Subject, issued: &KeyAndCertificate) -> Result<PathBuf> {
        let (key, certificate) = match subject {
            Subject::Node { .. } => (self.node_key(), self.node_certificate()),
            Subject::Client { role } => (self.client_key(role), self.client_certificate(role)),
        };
        write(&key, &issued.key, PRIVATE)?;
        write(&certificate, &issued.certificate, PUBLIC)?;
        Ok(certificate)
    }

    /// Writes the trusted CAs, in PEM format.
    pub fn store_ca_certificates(&self, pem: &str) -> Result<()> {
        write(&self.ca_certificates(), pem, PUBLIC)
    }

    /// `None` if the file is missing.
    pub fn read_revocation_lists(&self) -> Result<Option<String>> {
        match std::fs::read(self.revocation_lists()) {
            Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::in_file(&self.revocation_lists(), error)),
        }
    }

    pub fn store_revocation_lists(&self, pem: &str) -> Result<()> {
        write(&self.revocation_lists(), pem, PUBLIC)
    }

    pub fn create_metrics_token(&self) -> Result<()> {
        self.store_metrics_token(&hex::encode(random_bytes::<24>()))
    }

    pub(crate) fn store_metrics_token(&self, token: &str) -> Result<()> {
        write(&self.metrics_token(), &format!("{token}\n"), PRIVATE)
    }

    /// `None` if the file is missing or empty.
    pub(crate) fn read_metrics_token(&self) -> Result<Option<String>> {
        match std::fs::read_to_string(self.metrics_token()) {
            Ok(text) => Ok(text.split_whitespace().next().map(str::to_owned)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::in_file(&self.metrics_token(), error)),
        }
    }
}

/// Replaces a file atomically and durably, and creates its directory if necessary.
pub(crate) fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let temporary = directory.join(format!(".{}.tmp", hex::encode(random_bytes::<8>())));
    let replace = || {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&temporary, path)?;
        File::open(directory)?.sync_all()
    };
    replace().map_err(|error: io::Error| {
        let _may_not_exist = std::fs::remove_file(&temporary);
        Error::in_file(path, error)
    })
}
