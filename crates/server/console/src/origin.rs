//! Keeps other web sites from calling the API or reading the pages through a visitor's browser.
//!
//! A node on loopback admits `root` without a password, and a browser presents its client certificate to any page that
//! asks. So a login alone proves nothing about the page that sent the request.
//!
//! * **Cross-site requests.** A call must be JSON, which a browser sends to another origin only after a preflight that
//!   is never granted. Its `Origin`, if it has one, must be the node's own.
//! * **DNS rebinding.** A site can point its own name at the node, and so become the same origin. Without TLS the `Host`
//!   must therefore be one that no stranger controls. With TLS the browser has checked the name against the certificate.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};

use crate::Denial;
use crate::access::header_text;

/// `own_address` is the node's advertised `host:port`.
pub(crate) fn check(headers: &HeaderMap, is_tls: bool, own_address: &str) -> Result<(), Denial> {
    let host = header_text(headers, header::HOST);
    if !is_tls {
        require_own_host(host, own_address)?;
    }
    let own_origin = |origin: &str| origin.split_once("://").is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(host));
    if headers.contains_key(header::ORIGIN) && !own_origin(header_text(headers, header::ORIGIN)) {
        return Err(Denial::Forbidden("the request comes from another site".into()));
    }
    let media_type = header_text(headers, header::CONTENT_TYPE).split(';').next().unwrap_or_default();
    if !media_type.trim().eq_ignore_ascii_case("application/json") {
        return Err(Denial::Forbidden("the request must have the content type application/json".into()));
    }
    Ok(())
}

/// Checks the `Host` of a request for a page, on a node without TLS. Clients that cannot be browsers are exempt, because
/// a browser always sends `Host`, and never offers gzip as its only encoding. A script can change neither header.
/// Prometheus offers exactly gzip, so it may scrape a node under any name.
pub(crate) fn check_page(headers: &HeaderMap, is_metrics: bool, own_address: &str) -> Result<(), Denial> {
    let is_scraper = is_metrics && header_text(headers, header::ACCEPT_ENCODING) == "gzip";
    if is_scraper || !headers.contains_key(header::HOST) {
        return Ok(());
    }
    require_own_host(header_text(headers, header::HOST), own_address)
}

fn require_own_host(host: &str, own_address: &str) -> Result<(), Denial> {
    if is_own_host(host, own_address) {
        return Ok(());
    }
    Err(Denial::Forbidden(format!(
        "without TLS the console responds only at an IP address, at localhost and at its advertised address, {own_address}"
    )))
}

/// The port is not compared, so that a tunnel or a container may map it.
fn is_own_host(host: &str, own_address: &str) -> bool {
    let name_of = |address: &str| address.parse::<Authority>().ok().map(|it| it.host().to_ascii_lowercase());
    name_of(host).is_some_and(|name| {
        name == "localhost"
            || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || Some(name) == name_of(own_address)
    })
}
