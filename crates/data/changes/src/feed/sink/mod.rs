//! The destinations of change feeds.

mod files;
#[cfg(feature = "kafka")]
mod kafka;
mod message;
mod webhook;

use std::path::PathBuf;
use std::time::Duration;

pub(super) use self::message::{Message, Sink};
use self::message::{failed, invalid};
use rustls::ClientConfig;
use security::{ClientTls, Verification};
use sqlstate::SqlResult;

use super::definition::{Destination, Feed};
use crate::service::Service;

const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// The files of trusted CAs on Debian's and on Red Hat's families.
const SYSTEM_CAS: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// `run` names this run of the feed, and sorts after the names of earlier ones.
pub(super) fn open(service: &Service, feed: &Feed, run: &str) -> SqlResult<Box<dyn Sink>> {
    let to = &feed.destination;
    let scheme = to.url.split_once(':').map_or("", |(scheme, _)| scheme);
    let has_sasl = to.sasl_mechanism.is_some() || to.sasl_user.is_some() || to.sasl_password.is_some();
    for (option, is_given, schemes) in [
        ("authorization", to.authorization.is_some(), ["http", "https"]),
        ("ca_file", to.ca_file.is_some(), ["https", "kafkas"]),
        ("SASL", has_sasl, ["kafka", "kafkas"]),
    ] {
        if is_given && !schemes.contains(&scheme) {
            return Err(invalid(format!("{option} applies only to {}:// and {}://", schemes[0], schemes[1])));
        }
    }
    let tls = || matches!(scheme, "https" | "kafkas").then(|| verification(service, to)).transpose();
    Ok(match scheme {
        #[cfg(not(feature = "kafka"))]
        "kafka" | "kafkas" => return Err(sqlstate::SqlError::missing_feature("kafka")),
        #[cfg(feature = "kafka")]
        "kafka" | "kafkas" => Box::new(kafka::Kafka::new(service, feed, tls()?.as_ref().map(tls_config).transpose()?)?),
        "http" | "https" => Box::new(webhook::Webhook::new(to, tls_config(&tls()?.unwrap_or(Verification::None))?)?),
        "file" | "s3" | "gs" | "az" => Box::new(files::Files::new(service, &to.url, run)?),
        _ => {
            return Err(invalid(
                "it must begin with kafka://, kafkas://, http://, https://, s3://, gs://, az:// or file:",
            ));
        }
    })
}

pub(super) async fn send(service: &Service, sink: &mut dyn Sink, batch: &[Message]) -> SqlResult<()> {
    let outcome = service.env.timeout(SEND_TIMEOUT, sink.send(batch)).await;
    outcome.unwrap_or_else(|| Err(failed(sink.name(), "it did not answer in time")))
}

fn verification(service: &Service, to: &Destination) -> SqlResult<Verification> {
    let path = match (&to.ca_file, &service.external_dir) {
        (Some(file), Some(external_dir)) => external_dir.file(file)?,
        (Some(_), None) => return Err(invalid("ca_file needs nodes with --external-dir")),
        (None, _) => {
            let found = SYSTEM_CAS.iter().map(PathBuf::from).find(|path| path.exists());
            found.ok_or_else(|| invalid("the system has no trusted CAs, so it needs ca_file"))?
        }
    };
    Ok(Verification::AuthorityAndHost(path))
}

fn tls_config(verification: &Verification) -> SqlResult<ClientConfig> {
    let mut config = ClientTls::new(verification, None, &[]).map_err(invalid)?.config().clone();
    config.alpn_protocols.clear();
    Ok(config)
}
