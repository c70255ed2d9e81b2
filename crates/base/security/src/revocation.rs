//! Certificate revocation lists, and the open connections that a new list ends.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;

use env::sync::Mutex;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;

use crate::{Certificate, CertsDir, Error, Result};

/// The list of one CA.
#[derive(Debug)]
pub(crate) struct RevocationList {
    pub der: CertificateRevocationListDer<'static>,
    pub issuer: Vec<u8>,
    /// Serial numbers, each with the time of its revocation. Times are Unix seconds.
    pub revoked: BTreeMap<Vec<u8>, i64>,
    pub next_update: Option<i64>,
}

impl RevocationList {
    /// The lists in `ca.crl`. A file without any is an error, because it may be a copy in progress.
    pub fn read_all(dir: &CertsDir) -> Result<Vec<RevocationList>> {
        let Some(text) = dir.read_revocation_lists()? else { return Ok(Vec::new()) };
        RevocationList::parse_all(&text, &dir.revocation_lists())
    }

    pub fn read_file(path: &Path) -> Result<Vec<RevocationList>> {
        RevocationList::parse_all(&std::fs::read_to_string(path).map_err(|error| Error::in_file(path, error))?, path)
    }

    fn parse_all(text: &str, path: &Path) -> Result<Vec<RevocationList>> {
        let lists: Option<Vec<RevocationList>> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes())
            .map(|der| RevocationList::parse(&der.ok()?))
            .collect();
        let invalid = || Error::in_file(path, "it does not consist of revocation lists in PEM format");
        lists.filter(|lists| !lists.is_empty()).ok_or_else(invalid)
    }

    fn parse(der: &CertificateRevocationListDer<'_>) -> Option<RevocationList> {
        let (_, list) = x509_parser::parse_x509_crl(der).ok()?;
        let revoked: BTreeMap<Vec<u8>, i64> = (list.iter_revoked_certificates())
            .map(|entry| (entry.serial().to_bytes_be(), entry.revocation_date.timestamp()))
            .collect();
        let (issuer, next_update) = (list.issuer().as_raw().to_vec(), list.next_update().map(|time| time.timestamp()));
        Some(RevocationList { der: der.to_vec().into(), issuer, revoked, next_update })
    }
}

pub(crate) fn is_revoked(lists: &[RevocationList], chain: &[Certificate]) -> bool {
    chain
        .iter()
        .any(|link| lists.iter().any(|list| list.issuer == link.issuer && list.revoked.contains_key(&link.serial)))
}

/// The CAs that are not revoked, themselves or through an issuer among them. Each trusted CA ends a chain, so a peer need not
/// present a revoked intermediate that the file of CAs has too.
pub(crate) fn unrevoked(lists: &[RevocationList], authorities: Vec<Certificate>) -> Vec<Certificate> {
    let is_root = |authority: &Certificate| authority.names_as_issuer(authority);
    let (mut revoked, mut trusted): (Vec<_>, Vec<_>) =
        authorities.into_iter().partition(|it| !is_root(it) && is_revoked(lists, std::slice::from_ref(it)));
    while let Some(issuer) = revoked.pop() {
        // A CA may have been issued again under its name.
        if trusted.iter().all(|other| other.subject != issuer.subject) {
            revoked.extend(trusted.extract_if(.., |other| other.names_as_issuer(&issuer)));
        }
    }
    trusted
}

/// Tells a connection that its peer's certificate has been revoked.
#[derive(Default)]
pub(crate) struct RevokedFlag {
    is_set: AtomicBool,
    reader: Mutex<Option<Waker>>,
}

impl RevokedFlag {
    pub fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// The caller must check the flag afterwards. The lock orders that check with [`RevokedFlag::set`].
    pub fn wake_when_set(&self, waker: &Waker) {
        self.reader.lock().get_or_insert_with(|| waker.clone()).clone_from(waker);
    }

    fn set(&self) {
        self.is_set.store(true, Ordering::Relaxed);
        let reader = self.reader.lock().take();
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

/// The certificate chains that the peers of open connections have presented.
#[derive(Default)]
pub(crate) struct OpenChains(Vec<(Vec<Certificate>, Weak<RevokedFlag>)>);

impl OpenChains {
    /// Returns the flag that [`OpenChains::revoke`] sets. The connection owns it.
    pub fn add(&mut self, chain: Vec<Certificate>) -> Arc<RevokedFlag> {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|(_, flag)| flag.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        let flag = Arc::new(RevokedFlag::default());
        self.0.push((chain, Arc::downgrade(&flag)));
        flag
    }

    pub fn revoke(&self, lists: &[RevocationList]) {
        let revoked = self.0.iter().filter(|(chain, _)| is_revoked(lists, chain));
        revoked.filter_map(|(_, flag)| flag.upgrade()).for_each(|flag| flag.set());
    }
}
