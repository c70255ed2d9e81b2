//! Checks the certificate of a server.

use std::sync::{Arc, LazyLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme};
use x509_parser::x509::SubjectPublicKeyInfo;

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

/// The key of a certificate that rustls cannot read, such as one of X.509 version 1. PostgreSQL's manual creates those.
/// Only [`ServerVerifier::Any`] accepts such a certificate, because rustls cannot verify its chain.
fn key_of_legacy_certificate<'a>(certificate: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfo<'a>> {
    if ParsedCertificate::try_from(certificate).is_ok() {
        return None;
    }
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(parsed.tbs_certificate.subject_pki)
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
        let supported = &PROVIDER.signature_verification_algorithms;
        let Some(key) = key_of_legacy_certificate(certificate) else {
            return verify_tls12_signature(message, certificate, signature, supported);
        };
        // A scheme of TLS 1.2 does not name the curve, so it may stand for several algorithms.
        let is_valid = supported
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signature.scheme)
            .flat_map(|(_, algorithms)| algorithms.iter())
            .any(|it| it.verify_signature(&key.subject_public_key.data, message, signature.signature()).is_ok());
        if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let supported = &PROVIDER.signature_verification_algorithms;
        let Some(key) = key_of_legacy_certificate(certificate) else {
            return verify_tls13_signature(message, certificate, signature, supported);
        };
        verify_tls13_signature_with_raw_key(message, &SubjectPublicKeyInfoDer::from(key.raw), signature, supported)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::pki_types::PrivateKeyDer;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use rustls::version::{TLS12, TLS13};
    use rustls::{ServerConfig, SupportedProtocolVersion};
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::{ClientTls, Verification};

    /// The change of the version invalidates the certificate's own signature, which nothing checks here.
    fn certificate_of_version_1(key: &KeyPair) -> CertificateDer<'static> {
        const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];
        let mut der = CertificateParams::default().self_signed(key).unwrap().der().to_vec();
        let start = der.windows(VERSION_3.len()).position(|bytes| bytes == VERSION_3).unwrap();
        der[start + VERSION_3.len() - 1] = 0;
        CertificateDer::from(der)
    }

    async fn connects(
        certificate: CertificateDer<'static>,
        key: &KeyPair,
        version: &'static SupportedProtocolVersion,
    ) -> bool {
        let key = PROVIDER.key_provider.load_private_key(PrivateKeyDer::Pkcs8(key.serialize_der().into())).unwrap();
        let config = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key))));
        let client = ClientTls::new(&Verification::None, None, crate::ALPN_POSTGRESQL).unwrap();
        let (server, (near, far)) = (TlsAcceptor::from(Arc::new(config)), tokio::io::duplex(64 << 10));
        let (connected, _accepted) = tokio::join!(client.connect("db", near), server.accept(far));
        connected.is_ok()
    }

    #[tokio::test]
    async fn a_server_with_a_certificate_of_version_1_must_hold_its_key() {
        let (key, other) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let certificate = certificate_of_version_1(&key);
        assert!(ParsedCertificate::try_from(&certificate).is_err());
        for version in [&TLS12, &TLS13] {
            assert!(connects(certificate.clone(), &key, version).await, "{version:?}");
            assert!(!connects(certificate.clone(), &other, version).await, "{version:?}");
        }
    }
}
