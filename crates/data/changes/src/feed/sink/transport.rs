//! The TLS settings and the HTTP client with which a feed reaches its destination.

use std::path::{Path, PathBuf};

use reqwest::redirect::Policy;
use rustls::ClientConfig;
use security::{ClientTls, Verification};
use sqlstate::SqlResult;
use url::Url;

use super::message::invalid;
use crate::feed::definition::Destination;
use crate::service::Service;

/// Verifies the server's certificate and name, and presents the feed's certificate if it has one.
pub(super) fn tls(service: &Service, to: &Destination) -> SqlResult<ClientConfig> {
    let file = |option: &str, name: &str| match &service.external_dir {
        Some(external_dir) => external_dir.file(name),
        None => Err(invalid(format!("{option} needs nodes with --external-dir"))),
    };
    let authorities = match &to.ca_file {
        Some(name) => file("ca_file", name)?,
        None => {
            let found = security::system_authorities();
            found.ok_or_else(|| invalid("the system has no trusted CAs, so it needs ca_file"))?
        }
    };
    let identity = match (&to.cert_file, &to.key_file) {
        (Some(certificate), Some(key)) => Some((file("cert_file", certificate)?, file("key_file", key)?)),
        (None, None) => None,
        _ => return Err(invalid("a client certificate needs cert_file and key_file")),
    };
    let revocations = to.crl_file.as_deref().map(|name| file("crl_file", name)).transpose()?;
    config(&Verification::AuthorityAndHost(authorities), revocations.as_deref(), identity.as_ref())
}

/// A client for `url` alone. It follows no redirect, which would take secrets elsewhere.
pub(super) fn http_client(service: &Service, to: &Destination, url: &Url) -> SqlResult<reqwest::Client> {
    let tls = if url.scheme() == "http" { config(&Verification::None, None, None)? } else { tls(service, to)? };
    reqwest::Client::builder().tls_backend_preconfigured(tls).redirect(Policy::none()).build().map_err(invalid)
}

/// The innermost cause of a failed request, without the URL.
pub(super) fn cause(error: reqwest::Error) -> String {
    let error: &dyn std::error::Error = &error.without_url();
    std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string()
}

fn config(
    verification: &Verification,
    revocations: Option<&Path>,
    identity: Option<&(PathBuf, PathBuf)>,
) -> SqlResult<ClientConfig> {
    let mut config =
        ClientTls::with_revocations(verification, revocations, identity, &[]).map_err(invalid)?.config().clone();
    config.alpn_protocols.clear();
    Ok(config)
}
