//! A URL that is sent each batch as a JSON array, one request at a time.

use async_trait::async_trait;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use rustls::ClientConfig;
use sqlstate::SqlResult;
use url::Url;

use super::message::{Message, Sink, failed, invalid};
use crate::feed::definition::Destination;

pub(super) struct Webhook {
    client: reqwest::Client,
    url: Url,
    /// The scheme, host and port. The path of a webhook is often a secret.
    name: String,
}

impl Webhook {
    pub fn new(to: &Destination, tls: ClientConfig) -> SqlResult<Webhook> {
        let url = Url::parse(&to.url).map_err(invalid)?;
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        if let Some(authorization) = &to.authorization {
            headers.insert(AUTHORIZATION, HeaderValue::from_str(authorization).map_err(invalid)?);
        }
        let builder = reqwest::Client::builder().tls_backend_preconfigured(tls).default_headers(headers);
        let client = builder.redirect(Policy::none()).build().map_err(invalid)?;
        Ok(Webhook { client, name: url.origin().ascii_serialization(), url })
    }
}

#[async_trait]
impl Sink for Webhook {
    fn name(&self) -> &str {
        &self.name
    }

    async fn send(&mut self, batch: &[Message]) -> SqlResult<()> {
        if batch.is_empty() {
            return Ok(());
        }
        let body = format!("[{}]", batch.iter().map(Message::to_json).collect::<Vec<_>>().join(","));
        match self.client.post(self.url.clone()).body(body).send().await {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) => Err(failed(&self.name, format!("it answered {}", response.status()))),
            Err(error) => {
                let error: &dyn std::error::Error = &error.without_url();
                Err(failed(
                    &self.name,
                    std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error),
                ))
            }
        }
    }
}
