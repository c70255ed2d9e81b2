//! The client side of TLS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, TlsStream};

use crate::certificate::{chain_of, read_key, root_store};
use crate::revocation::{RevocationList, unrevoked};
use crate::verifier::ServerVerifier;
use crate::{Error, NODE_NAME, Peekable, Result, Stream, read_certificates};

/// How a client checks the server. The paths name files of trusted CAs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verification {
    /// libpq's `require`: encryption without authentication.
    None,
    /// libpq's `verify-ca`.
    Authority(PathBuf),
    /// libpq's `verify-full`.
    AuthorityAndHost(PathBuf),
}

/// The file of the CAs that the system trusts, on Debian's and on Red Hat's families.
pub fn system_authorities() -> Option<PathBuf> {
    let bundles = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];
    bundles.into_iter().map(PathBuf::from).find(|path| path.exists())
}

/// A client's TLS configuration. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// `identity` has the paths of a client certificate and of its key.
    pub fn new(verification: &Verification, identity: Option<&(PathBuf, PathBuf)>, alpn: &[u8]) -> Result<ClientTls> {
        ClientTls::with_revocations(verification, None, identity, alpn)
    }

    /// Like [`ClientTls::new`], and refuses the servers that a file of revocation lists names.
    pub fn with_revocations(
        verification: &Verification,
        revocations: Option<&Path>,
        identity: Option<&(PathBuf, PathBuf)>,
        alpn: &[u8],
    ) -> Result<ClientTls> {
        let lists = revocations.map(RevocationList::read_file).transpose()?.unwrap_or_default();
        let roots = |path: &PathBuf| read_certificates(path).map(|all| root_store(&unrevoked(&lists, all)));
        let mut verifier = match verification {
            Verification::None => ServerVerifier::Any,
            Verification::Authority(path) => ServerVerifier::IssuedBy(roots(path)?),
            Verification::AuthorityAndHost(path) => ServerVerifier::IssuedForHostBy(roots(path)?),
        };
        if !lists.is_empty() {
            verifier = ServerVerifier::Unrevoked(Box::new(verifier), lists);
        }
        let builder = verifier.into_builder();
        let config = match identity {
            Some((certificate, key)) => builder
                .with_client_auth_cert(chain_of(&read_certificates(certificate)?), read_key(key)?)
                .map_err(|error| Error::in_file(key, format!("the key does not fit its certificate: {error}")))?,
            None => builder.with_no_client_auth(),
        };
        Ok(ClientTls::with_alpn(config, alpn))
    }

    pub(crate) fn with_alpn(mut config: ClientConfig, alpn: &[u8]) -> ClientTls {
        config.alpn_protocols = vec![alpn.to_vec()];
        ClientTls(Arc::new(config))
    }

    pub fn config(&self) -> &ClientConfig {
        &self.0
    }

    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(&self, host: &str, socket: S) -> io::Result<Stream<S>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let stream = TlsConnector::from(self.0.clone()).connect(name, Peekable::new(socket)).await?;
        Ok(Stream::Tls(Box::new(TlsStream::Client(stream))))
    }

    /// Connects to an RPC port. Any node is accepted at any address, because all nodes are trusted alike.
    pub(crate) async fn connect_to_node<S: AsyncRead + AsyncWrite + Unpin>(&self, socket: S) -> io::Result<Stream<S>> {
        let stream = self.connect(NODE_NAME, socket).await?;
        stream.require_node()?;
        Ok(stream)
    }
}

/// Describes a handshake that failed because of a certificate. `None` if the cause is another, for example a peer that
/// does not speak TLS.
pub fn certificate_error(error: &io::Error) -> Option<String> {
    let cause = error.get_ref()?;
    if let Some(error) = cause.downcast_ref::<Error>() {
        return Some(error.to_string());
    }
    Some(match cause.downcast_ref::<rustls::Error>()? {
        rustls::Error::NoCertificatesPresented => "the peer sent no certificate".to_owned(),
        rustls::Error::InvalidCertificate(problem) => format!("the peer's certificate {}", describe(problem)),
        rustls::Error::AlertReceived(alert) => format!("the peer rejected the TLS handshake ({alert:?})"),
        _ => return None,
    })
}

/// Completes a sentence that begins with "the certificate".
pub(crate) fn describe(problem: &CertificateError) -> String {
    use CertificateError::*;
    match problem {
        UnknownIssuer | BadSignature => "was not issued by a trusted CA".to_owned(),
        Expired | ExpiredContext { .. } => "has expired".to_owned(),
        Revoked => "has been revoked".to_owned(),
        NotValidYet | NotValidYetContext { .. } => "is not valid yet".to_owned(),
        NotValidForNameContext { expected, .. } => format!("is not valid for the host {}", expected.to_str()),
        InvalidPurpose | InvalidPurposeContext { .. } => "lacks the extended key usage for this purpose".to_owned(),
        // rustls has no variant for this error of webpki.
        Other(error) if error.to_string() == "UnsupportedCertVersion" => {
            "is not of X.509 version 3; issue it with an extension, such as extendedKeyUsage".to_owned()
        }
        other => format!("is invalid: {other}"),
    }
}
