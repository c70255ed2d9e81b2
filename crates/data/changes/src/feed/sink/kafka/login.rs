//! The SASL login at a Kafka broker.

use reqwest::header::CONTENT_TYPE;
use ring::hmac;
use serde_json::Value;
use sqlstate::SqlResult;
use url::Url;
use url::form_urlencoded::byte_serialize;

use super::scram::Credentials;
use crate::feed::definition::Destination;
use crate::feed::sink::message::invalid;
use crate::feed::sink::transport;
use crate::service::Service;

const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(super) enum Login {
    Password(Sasl),
    Token(Box<TokenEndpoint>),
}

/// The login of one connection. Each variant begins with the name of its mechanism.
#[derive(Clone)]
pub(super) enum Sasl {
    /// The client sends only this message: PLAIN (RFC 4616) and OAUTHBEARER (RFC 7628).
    Message(&'static str, String),
    Scram(&'static str, hmac::Algorithm, Credentials),
}

/// Issues tokens by OAuth's client credentials grant (RFC 6749, section 4.4).
pub(super) struct TokenEndpoint {
    client: reqwest::Client,
    url: Url,
    credentials: Credentials,
    scope: Option<String>,
    /// What follows the token in the login message.
    extensions: String,
}

impl Login {
    /// `None` if the destination has no SASL option.
    pub fn new(service: &Service, to: &Destination) -> SqlResult<Option<Login>> {
        let mechanism = to.sasl_mechanism.as_deref().unwrap_or("PLAIN").to_ascii_uppercase();
        let of_tokens = [&to.sasl_token_url, &to.sasl_scope, &to.sasl_extensions];
        if mechanism != "OAUTHBEARER" && of_tokens.into_iter().any(Option::is_some) {
            return Err(invalid(
                "sasl_token_url, sasl_scope and sasl_extensions apply only to the mechanism OAUTHBEARER",
            ));
        }
        let user = match (&to.sasl_user, &to.sasl_password) {
            (Some(user), Some(password)) => Credentials { username: user.clone(), password: password.clone() },
            (None, None) if to.sasl_mechanism.is_none() => return Ok(None),
            _ => return Err(invalid("SASL needs sasl_user and sasl_password")),
        };
        Ok(Some(match mechanism.as_str() {
            "PLAIN" => Login::Password(Sasl::Message("PLAIN", format!("\0{}\0{}", user.username, user.password))),
            "SCRAM-SHA-256" => Login::Password(Sasl::Scram("SCRAM-SHA-256", hmac::HMAC_SHA256, user)),
            "SCRAM-SHA-512" => Login::Password(Sasl::Scram("SCRAM-SHA-512", hmac::HMAC_SHA512, user)),
            "OAUTHBEARER" => {
                let url = to.sasl_token_url.as_deref().ok_or_else(|| invalid("OAUTHBEARER needs sasl_token_url"))?;
                let url = Url::parse(url).map_err(invalid)?;
                let client = transport::http_client(service, to, &url)?;
                let pairs = to.sasl_extensions.iter().flat_map(|list| list.split(','));
                let (scope, extensions) = (to.sasl_scope.clone(), pairs.map(extension).collect::<SqlResult<String>>()?);
                Login::Token(Box::new(TokenEndpoint { client, url, credentials: user, scope, extensions }))
            }
            _ => return Err(invalid("sasl_mechanism must be PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER")),
        }))
    }

    /// The login of a new connection. Once its token has expired, a request fails, and the sink connects again.
    pub async fn begin(&self) -> Result<Sasl, String> {
        match self {
            Login::Password(sasl) => Ok(sasl.clone()),
            Login::Token(endpoint) => {
                let token = endpoint.fetch().await.map_err(|why| format!("sasl_token_url gave no token: {why}"))?;
                Ok(Sasl::Message("OAUTHBEARER", format!("n,,\x01auth=Bearer {token}\x01{}\x01", endpoint.extensions)))
            }
        }
    }
}

/// One `key=value` of `sasl_extensions` as the login message has it (RFC 7628, section 3.1).
fn extension(pair: &str) -> SqlResult<String> {
    let (key, value) = pair.trim().split_once('=').unwrap_or_default();
    let is_key = !key.is_empty() && key != "auth" && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    if !is_key || value.is_empty() || !value.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
        return Err(invalid(
            "sasl_extensions must be key=value pairs between commas, with keys of letters other than auth",
        ));
    }
    Ok(format!("{key}={value}\x01"))
}

impl TokenEndpoint {
    async fn fetch(&self) -> Result<String, String> {
        let mut form = "grant_type=client_credentials".to_owned();
        if let Some(scope) = &self.scope {
            form.push_str("&scope=");
            form.extend(byte_serialize(scope.as_bytes()));
        }
        let Credentials { username, password } = &self.credentials;
        let request = self.client.post(self.url.clone()).basic_auth(username, Some(password));
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form);
        let mut response = request.send().await.map_err(transport::cause)?;
        if !response.status().is_success() {
            return Err(format!("it answered {}", response.status()));
        }
        let mut body = Vec::new();
        while body.len() < RESPONSE_BYTES_MAX
            && let Some(chunk) = response.chunk().await.map_err(transport::cause)?
        {
            body.extend_from_slice(&chunk);
        }
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        body["access_token"].as_str().map(str::to_owned).ok_or_else(|| "its response has no access_token".to_owned())
    }
}
