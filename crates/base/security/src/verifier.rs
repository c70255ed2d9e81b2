//! Checks the certificate of a server.

use std::sync::{Arc, LazyLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme};

use crate::certificate::{Certificate, sha256};
use crate::revocation::{RevocationList, is_revoked};

pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));

/// What a server's certificate must satisfy. The server always proves that it holds the certificate's key.
#[derive(Debug)]
pub(crate) enum ServerVerifier {
    Any,
    IssuedBy(RootCertStore),
    IssuedForHostBy(RootCertStore),
    /// Issued by the CA with this SHA-256 fingerprint, which the server must send along.
    IssuedByPinned([u8; 32]),
    /// It satisfies the other verifier, and the lists have no certificate of its chain.
    Unrevoked(Box<ServerVerifier>, Vec<RevocationList>),
}

impl ServerVerifier {
    pub fn into_builder(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }
}

pub(crate) fn verify_chain(
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let (parsed, algorithms) = (ParsedCertificate::try_from(certificate)?, PROVIDER.signature_verification_algorithms);
    verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms.all)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self {
            ServerVerifier::Any => {}
            ServerVerifier::IssuedBy(roots) => verify_chain(certificate, intermediates, roots, now)?,
            ServerVerifier::IssuedForHostBy(roots) => {
                verify_chain(certificate, intermediates, roots, now)?;
                verify_server_name(&ParsedCertificate::try_from(certificate)?, host)?;
            }
            ServerVerifier::IssuedByPinned(fingerprint) => {
                let pinned = intermediates.iter().find(|ca| sha256(ca) == *fingerprint);
                let mut roots = RootCertStore::empty();
                roots.add(pinned.ok_or(CertificateError::UnknownIssuer)?.clone())?;
                verify_chain(certificate, intermediates, &roots, now)?;
            }
            ServerVerifier::Unrevoked(other, lists) => {
                other.verify_server_cert(certificate, intermediates, host, &[], now)?;
                for der in std::iter::once(&certificate[..]).chain(intermediates.iter().map(|der| &der[..])) {
                    let link = Certificate::parse(der).map_err(|_| CertificateError::BadEncoding)?;
                    if is_revoked(lists, &[link]) {
                        return Err(CertificateError::Revoked.into());
                    }
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &PROVIDER.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &PROVIDER.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}
