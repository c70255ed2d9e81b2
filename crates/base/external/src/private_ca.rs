//! The certificate authorities that a bucket's URL names in `ca_file`. They are trusted besides those of the system.

use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{Certificate, ClientOptions};
use sqlstate::SqlResult;

use crate::directory::ExternalDir;
use crate::store::invalid_url;

/// An HTTP connector that trusts these CAs. New client options would instead replace those from the node's environment.
#[derive(Debug, Default)]
pub(crate) struct PrivateCas(Vec<Certificate>);

impl PrivateCas {
    pub fn read(file: &str, external_dir: Option<&ExternalDir>) -> SqlResult<PrivateCas> {
        let path = external_dir.ok_or_else(|| invalid_url("ca_file needs nodes with --external-dir"))?.file(file)?;
        let pem = std::fs::read(path).map_err(|error| invalid_url(format_args!("could not read ca_file: {error}")))?;
        let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty());
        certificates.map(PrivateCas).ok_or_else(|| invalid_url("ca_file has no certificate in PEM format"))
    }
}

impl HttpConnector for PrivateCas {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options = self.0.iter().cloned().fold(options.clone(), ClientOptions::with_root_certificate);
        ReqwestConnector::default().connect(&options)
    }
}
