//! A certificate authority, which issues the certificates of nodes and clients.

use std::collections::BTreeMap;
use std::net::IpAddr;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertificateSigningRequestParams,
    DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};
use rustls::pki_types::DnsName;
use time::OffsetDateTime;

use crate::certificate::{pem, random_bytes, read_key};
use crate::directory::{self, PRIVATE};
use crate::revocation::RevocationList;
use crate::{Certificate, CertsDir, Error, NODE_NAME, Result, read_certificates, unix_now};

/// How long a node's certificate is valid by default, in days.
pub const NODE_VALIDITY: u32 = 5 * 365;

/// Certificates are backdated by this many seconds, so that a host with a slow clock accepts them at once.
const BACKDATING: i64 = 3600;

/// The holder of a certificate.
#[derive(Clone, Debug)]
pub enum Subject {
    /// `hosts` are the names and addresses at which clients reach the node.
    Node {
        hosts: Vec<String>,
    },
    Client {
        role: String,
    },
}

/// A period in Unix seconds.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    pub from: i64,
    pub until: i64,
}

/// Both in PEM format.
pub struct KeyAndCertificate {
    pub key: String,
    pub certificate: String,
}

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
}

impl Validity {
    pub fn days(days: u32) -> Validity {
        let now = unix_now();
        Validity { from: now - BACKDATING, until: now + i64::from(days) * 24 * 3600 }
    }
}

impl Authority {
    /// Creates a CA in `dir`. An existing CA loses its key but stays trusted, so that its certificates keep working.
    pub fn create(dir: &CertsDir, validity: Validity) -> Result<Authority> {
        let lists: String = RevocationList::read_all(dir)?.iter().map(|list| pem("X509 CRL", &list.der)).collect();
        // Verifiers find an issuer by its name, so the name is unique.
        let mut params = parameters(&format!("Cairn CA {}", hex::encode(random_bytes::<4>())), validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        let mut trusted = params.self_signed(&key)?.pem();
        if dir.ca_certificates().exists() {
            trusted.extend(read_certificates(&dir.ca_certificates())?.iter().map(Certificate::pem));
        }
        dir.store_ca_certificates(&trusted)?;
        directory::write(&dir.ca_key(), &key.serialize_pem(), PRIVATE)?;
        let authority = Authority::open(dir)?;
        // With `sslcrl`, libpq refuses every certificate whose CA has no list.
        if !lists.is_empty() {
            dir.store_revocation_lists(&[authority.sign_revocation_list(BTreeMap::new())?, lists].concat())?;
        }
        Ok(authority)
    }

    /// The CA whose key is in `dir`.
    pub fn open(dir: &CertsDir) -> Result<Authority> {
        let path = dir.ca_key();
        if path.try_exists().is_ok_and(|exists| !exists) {
            return Err(Error::in_file(
                &path,
                "the CA's key is not here; use the directory in which the CA was created",
            ));
        }
        let key = KeyPair::try_from(&read_key(&path)?)
            .map_err(|_| Error::in_file(&path, "the key is not a supported key in PKCS #8 format"))?;
        let trusted = read_certificates(&dir.ca_certificates())?;
        let certificate = trusted.into_iter().find(|ca| ca.public_key == key.public_key_raw());
        let certificate =
            certificate.ok_or_else(|| Error::in_file(&path, "the key belongs to no certificate in ca.crt"))?;
        Ok(Authority { issuer: Issuer::from_ca_cert_der(&certificate.der, key)?, certificate })
    }

    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Creates a key and a certificate for it.
    pub fn issue(&self, subject: &Subject, validity: Validity) -> Result<KeyAndCertificate> {
        let params = match subject {
            Subject::Node { hosts } => {
                let mut params = node_parameters(validity)?;
                params.subject_alt_names = host_parameters(hosts)?.subject_alt_names;
                params
            }
            Subject::Client { role } => client_parameters(role, validity)?,
        };
        let key = KeyPair::generate()?;
        Ok(KeyAndCertificate { certificate: params.signed_by(&key, &self.issuer)?.pem(), key: key.serialize_pem() })
    }

    /// Adds a certificate of this CA to its revocation list in `dir`. The lists of other CAs are kept.
    pub fn revoke(&self, dir: &CertsDir, certificate: &Certificate) -> Result<()> {
        if !certificate.names_as_issuer(&self.certificate) || certificate.der == self.certificate.der {
            return Err(Error::new(
                "only a certificate that the current CA has issued can be revoked; to distrust a CA, remove it from ca.crt",
            ));
        }
        // Concurrent revocations would lose each other's entries.
        let locked = std::fs::File::open(dir.ca_key()).and_then(|file| file.lock().map(|()| file));
        let _lock = locked.map_err(|error| Error::in_file(&dir.ca_key(), error))?;
        let (mut revoked, mut others) = (BTreeMap::from([(certificate.serial.clone(), unix_now())]), String::new());
        for list in RevocationList::read_all(dir)? {
            match list.issuer == self.certificate.subject {
                true => revoked.extend(list.revoked),
                false => others.push_str(&pem("X509 CRL", &list.der)),
            }
        }
        dir.store_revocation_lists(&[self.sign_revocation_list(revoked)?, others].concat())
    }

    /// Returns the list in PEM format. `revoked` has serial numbers, each with the Unix time of its revocation.
    fn sign_revocation_list(&self, revoked: BTreeMap<Vec<u8>, i64>) -> Result<String> {
        let mut revoked_certs = Vec::new();
        for (serial, time) in revoked {
            let (serial_number, revocation_time) = (SerialNumber::from(serial), date(time)?);
            revoked_certs.push(RevokedCertParams {
                serial_number,
                revocation_time,
                reason_code: None,
                invalidity_date: None,
            });
        }
        let list = CertificateRevocationListParams {
            this_update: date(unix_now() - BACKDATING)?,
            next_update: date(self.certificate.expires)?,
            crl_number: SerialNumber::from(revoked_certs.len() as u64),
            issuing_distribution_point: None,
            revoked_certs,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer)?.pem()?)
    }

    /// Issues a node certificate. Only the public key and the host names are taken from the request.
    pub(crate) fn sign_node_request(&self, pem: &str) -> Result<String> {
        let request = CertificateSigningRequestParams::from_pem(pem)?;
        let mut params = node_parameters(Validity::days(NODE_VALIDITY))?;
        params.subject_alt_names = request.params.subject_alt_names;
        Ok(params.signed_by(&request.public_key, &self.issuer)?.pem())
    }
}

/// Creates a key and a certificate signing request for it, both in PEM format.
pub(crate) fn node_request(hosts: &[String]) -> Result<(String, String)> {
    let key = KeyPair::generate()?;
    Ok((key.serialize_pem(), host_parameters(hosts)?.serialize_request(&key)?.pem()?))
}

/// Names `hosts` and the loopback addresses, so that a node can always be administered from its own machine.
fn host_parameters(hosts: &[String]) -> Result<CertificateParams> {
    let mut names: Vec<String> = Vec::new();
    for host in hosts.iter().map(String::as_str).chain(["localhost", "127.0.0.1", "::1"]) {
        if host.parse::<IpAddr>().is_err() && DnsName::try_from(host.strip_prefix("*.").unwrap_or(host)).is_err() {
            return Err(Error::new(format!("{host:?} is neither a host name nor an IP address")));
        }
        if !names.iter().any(|name| name == host) {
            names.push(host.to_owned());
        }
    }
    Ok(CertificateParams::new(names)?)
}

fn node_parameters(validity: Validity) -> Result<CertificateParams> {
    let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    leaf_parameters(NODE_NAME, usages, validity)
}

fn client_parameters(role: &str, validity: Validity) -> Result<CertificateParams> {
    if role == NODE_NAME {
        return Err(Error::new(format!("the name {NODE_NAME} is reserved for the certificates of nodes")));
    }
    if role.is_empty() || role.contains(['/', '\0']) {
        return Err(Error::new(format!("the role name {role:?} cannot be part of a file name")));
    }
    leaf_parameters(role, vec![ExtendedKeyUsagePurpose::ClientAuth], validity)
}

fn leaf_parameters(name: &str, usages: Vec<ExtendedKeyUsagePurpose>, validity: Validity) -> Result<CertificateParams> {
    let mut params = parameters(name, validity)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages;
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn parameters(common_name: &str, validity: Validity) -> Result<CertificateParams> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    (params.not_before, params.not_after) = (date(validity.from)?, date(validity.until)?);
    Ok(params)
}

fn date(unix_seconds: i64) -> Result<OffsetDateTime> {
    OffsetDateTime::from_unix_timestamp(unix_seconds).map_err(|_| Error::new("the validity period is out of range"))
}
