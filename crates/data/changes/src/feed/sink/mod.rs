//! The destinations of change feeds.

mod files;
#[cfg(feature = "kafka")]
mod kafka;
mod message;
mod transport;
mod webhook;

use std::time::Duration;

pub(super) use self::message::{Message, MessageKind, SendError, Sink, describe_row};
use self::message::{failed, invalid};
use env::Env;
use sqlstate::SqlResult;

use super::definition::Feed;
use crate::service::Service;

const SEND_TIMEOUT: Duration = Duration::from_secs(30);

const TIMED_OUT: &str = "it did not answer in time";

/// `run` names this run of the feed, and sorts after the names of earlier ones.
pub(super) fn open(service: &Service, feed: &Feed, run: &str) -> SqlResult<Box<dyn Sink>> {
    let to = &feed.destination;
    let scheme = to.url.split_once(':').map_or("", |(scheme, _)| scheme);
    let sasl =
        [&to.sasl_mechanism, &to.sasl_user, &to.sasl_password, &to.sasl_token_url, &to.sasl_scope, &to.sasl_extensions];
    for (option, is_given, schemes) in [
        ("authorization", to.authorization.is_some(), ["http", "https"]),
        ("ca_file", to.ca_file.is_some(), ["https", "kafkas"]),
        ("crl_file", to.crl_file.is_some(), ["https", "kafkas"]),
        ("a client certificate", to.cert_file.is_some() || to.key_file.is_some(), ["https", "kafkas"]),
        ("compression", to.compression.is_some(), ["kafka", "kafkas"]),
        ("SASL", sasl.into_iter().any(Option::is_some), ["kafka", "kafkas"]),
    ] {
        if is_given && !schemes.contains(&scheme) {
            return Err(invalid(format!("{option} applies only to {}:// and {}://", schemes[0], schemes[1])));
        }
    }
    Ok(match scheme {
        #[cfg(not(feature = "kafka"))]
        "kafka" | "kafkas" => return Err(sqlstate::SqlError::missing_feature("kafka")),
        #[cfg(feature = "kafka")]
        "kafka" | "kafkas" => Box::new(kafka::Kafka::new(service, feed)?),
        "http" | "https" => Box::new(webhook::Webhook::new(service, to)?),
        "file" | "s3" | "gs" | "az" => Box::new(files::Files::new(service, &to.url, run)?),
        _ => {
            return Err(invalid(
                "it must begin with kafka://, kafkas://, http://, https://, s3://, gs://, az:// or file:",
            ));
        }
    })
}

pub(super) async fn probe(env: &Env, sink: &mut dyn Sink) -> SqlResult<()> {
    let outcome = env.timeout(SEND_TIMEOUT, sink.probe()).await;
    outcome.unwrap_or_else(|| Err(failed(sink.name(), TIMED_OUT)))
}

pub(super) async fn send(env: &Env, sink: &mut dyn Sink, first: u64, batch: &[Message]) -> Result<(), SendError> {
    // The pause that the destination has requested may be longer than the timeout, so it is not covered by it.
    if let Some(pause) = sink.throttle() {
        env.sleep(pause).await;
    }
    let outcome = env.timeout(SEND_TIMEOUT, sink.send(first, batch)).await;
    outcome.unwrap_or_else(|| Err(failed(sink.name(), TIMED_OUT).into()))
}
