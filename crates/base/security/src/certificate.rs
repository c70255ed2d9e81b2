//! Reads certificates and private keys.

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Name;
use x509_parser::{objects, oid_registry as oid};

use crate::{Error, Result};

/// The common name that makes a certificate a node's. Any other name is a role's.
pub const NODE_NAME: &str = "cairn-node";

/// An X.509 certificate, with the fields that Cairn uses.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    /// `None` unless the subject has exactly one.
    pub common_name: Option<String>,
    /// The DNS names and IP addresses for which it is valid.
    pub hosts: Vec<String>,
    /// Unix time in seconds.
    pub expires: i64,
    pub(crate) public_key: Vec<u8>,
    pub(crate) subject: Vec<u8>,
    pub(crate) issuer: Vec<u8>,
    /// Big-endian, without leading zeros.
    pub(crate) serial: Vec<u8>,
    signature_hash: Option<&'static digest::Algorithm>,
}

/// The identity of a certificate, as `pg_stat_ssl` shows it.
#[derive(Clone, Debug)]
pub struct CertificateNames {
    pub subject: String,
    pub issuer: String,
    /// In decimal.
    pub serial: String,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Certificate> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der)
            .map_err(|error| Error::new(format!("the certificate is malformed: {error}")))?;
        let common_name = match parsed.subject().iter_common_name().collect::<Vec<_>>()[..] {
            [name] => name.as_str().ok().map(str::to_owned),
            _ => None,
        };
        let names = parsed.subject_alternative_name().ok().flatten();
        Ok(Certificate {
            der: CertificateDer::from(der.to_vec()),
            common_name,
            hosts: names.iter().flat_map(|names| &names.value.general_names).filter_map(host_of).collect(),
            expires: parsed.validity().not_after.timestamp(),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            serial: parsed.serial.to_bytes_be(),
            signature_hash: signature_hash(&parsed.signature_algorithm.algorithm),
        })
    }

    pub fn is_node(&self) -> bool {
        self.common_name.as_deref() == Some(NODE_NAME)
    }

    pub(crate) fn names(&self) -> Option<CertificateNames> {
        let (_, parsed) = x509_parser::parse_x509_certificate(&self.der).ok()?;
        let (subject, issuer) = (distinguished_name(parsed.subject()), distinguished_name(parsed.issuer()));
        Some(CertificateNames { subject, issuer, serial: parsed.serial.to_string() })
    }

    /// Compares names only. It does not verify the signature.
    pub(crate) fn names_as_issuer(&self, authority: &Certificate) -> bool {
        self.issuer == authority.subject
    }

    /// The `tls-server-end-point` channel binding of RFC 5929, if the signature algorithm has one.
    pub fn channel_binding(&self) -> Option<Vec<u8>> {
        Some(digest::digest(self.signature_hash?, &self.der).as_ref().to_vec())
    }

    pub fn pem(&self) -> String {
        pem("CERTIFICATE", &self.der)
    }
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    const LINE_BYTES: usize = 48;
    let lines: String = der.chunks(LINE_BYTES).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// In the form `/O=Shop/CN=ann`.
fn distinguished_name(name: &X509Name<'_>) -> String {
    let mut text = String::new();
    for attribute in name.iter_attributes() {
        let kind = objects::oid2abbrev(attribute.attr_type(), objects::oid_registry()).unwrap_or("?");
        text.extend(["/", kind, "=", attribute.as_str().unwrap_or("?")]);
    }
    text
}

fn host_of(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            Some(v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    }
}

fn signature_hash(algorithm: &oid::Oid<'_>) -> Option<&'static digest::Algorithm> {
    let hashes = [
        ([oid::OID_SIG_ECDSA_WITH_SHA256, oid::OID_PKCS1_SHA256WITHRSA], &digest::SHA256),
        ([oid::OID_SIG_ECDSA_WITH_SHA384, oid::OID_PKCS1_SHA384WITHRSA], &digest::SHA384),
        ([oid::OID_SIG_ECDSA_WITH_SHA512, oid::OID_PKCS1_SHA512WITHRSA], &digest::SHA512),
    ];
    let is_it = |known: &oid::Oid<'_>| known.as_bytes() == algorithm.as_bytes();
    hashes.iter().find(|(algorithms, _)| algorithms.iter().any(is_it)).map(|(_, hash)| *hash)
}

/// The certificates of a PEM file, in their order. There is at least one.
pub fn read_certificates(path: &Path) -> Result<Vec<Certificate>> {
    let text = std::fs::read(path).map_err(|error| Error::in_file(path, error))?;
    parse_certificates(&text).map_err(|error| Error::in_file(path, error))
}

pub(crate) fn parse_certificates(pem: &[u8]) -> Result<Vec<Certificate>> {
    let parse = |der: std::result::Result<CertificateDer<'_>, _>| match der {
        Ok(der) => Certificate::parse(&der),
        Err(error) => Err(Error::new(format!("invalid PEM: {error}"))),
    };
    let certificates: Vec<Certificate> = CertificateDer::pem_slice_iter(pem).map(parse).collect::<Result<_>>()?;
    if certificates.is_empty() { Err(Error::new("no certificate in PEM format was found")) } else { Ok(certificates) }
}

/// Reads an unencrypted PEM key. The file may be readable by its group, as those of Kubernetes secrets are.
pub(crate) fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>> {
    let metadata = std::fs::metadata(path).map_err(|error| Error::in_file(path, error))?;
    if metadata.permissions().mode() & 0o007 != 0 {
        return Err(Error::in_file(path, "a private key must not be accessible to all users; run chmod 600 on it"));
    }
    let text = std::fs::read(path).map_err(|error| Error::in_file(path, error))?;
    PrivateKeyDer::from_pem_slice(&text)
        .map_err(|_| Error::in_file(path, "no unencrypted private key in PEM format was found"))
}

pub(crate) fn chain_of(certificates: &[Certificate]) -> Vec<CertificateDer<'static>> {
    certificates.iter().map(|certificate| certificate.der.clone()).collect()
}

pub(crate) fn root_store(authorities: &[Certificate]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(chain_of(authorities));
    roots
}

/// Unix time in seconds, from the clock against which certificates are checked.
pub fn unix_now() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    digest::digest(&digest::SHA256, bytes).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

pub(crate) fn random_bytes<const N: usize>() -> [u8; N] {
    let random = ring::rand::generate(&ring::rand::SystemRandom::new()).map(ring::rand::Random::<[u8; 32]>::expose);
    *random.expect("the system has a random source").first_chunk().expect("no secret is longer than 32 bytes")
}
