//! A URL that is sent each batch as a JSON array, one request at a time.

use env::BoxFuture;
use reqwest::StatusCode;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use sqlstate::SqlResult;
use url::Url;

use super::message::{Message, SendError, Sink, failed, invalid};
use super::transport;
use crate::feed::definition::Destination;
use crate::service::Service;

/// The responses that blame the body of the request.
const REFUSALS: [StatusCode; 3] =
    [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY];

pub(super) struct Webhook {
    client: reqwest::Client,
    url: Url,
    headers: HeaderMap,
    /// The scheme, host and port. The path of a webhook is often a secret.
    name: String,
}

impl Webhook {
    pub fn new(service: &Service, to: &Destination) -> SqlResult<Webhook> {
        let url = Url::parse(&to.url).map_err(invalid)?;
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        if let Some(authorization) = &to.authorization {
            headers.insert(AUTHORIZATION, HeaderValue::from_str(authorization).map_err(invalid)?);
        }
        let client = transport::http_client(service, to, &url)?;
        Ok(Webhook { client, name: url.origin().ascii_serialization(), url, headers })
    }
}

impl Sink for Webhook {
    fn name(&self) -> &str {
        &self.name
    }

    fn probe(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move { self.send(0, &[]).await.map_err(SendError::into_cause) })
    }

    fn send<'a>(&'a mut self, _first: u64, batch: &'a [Message]) -> BoxFuture<'a, Result<(), SendError>> {
        Box::pin(async move {
            let body = format!("[{}]", batch.iter().map(Message::to_json).collect::<Vec<_>>().join(","));
            let response = self.client.post(self.url.clone()).headers(self.headers.clone()).body(body).send().await;
            let status = response.map_err(|error| failed(&self.name, transport::cause(error)))?.status();
            if status.is_success() {
                return Ok(());
            }
            let error = failed(&self.name, format!("it answered {status}"));
            Err(if REFUSALS.contains(&status) { SendError::Refused(error) } else { SendError::Unavailable(error) })
        })
    }
}
