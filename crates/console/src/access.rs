//! The login that a secure node requires for its pages.

use std::net::SocketAddr;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use security::NODE_NAME;

use crate::Console;
use crate::connections::Client;

pub(crate) const METRICS_PATH: &str = "/metrics";

/// What a client has presented over TLS.
pub struct Credentials {
    /// From basic authentication, or else from the certificate.
    pub user: String,
    pub password: Option<String>,
    /// The common name of the client's verified certificate.
    pub certificate_name: Option<String>,
    pub address: SocketAddr,
}

/// Why a request is not served. The text is the body of the response.
#[derive(Debug)]
pub enum Denial {
    Unauthenticated(String),
    Forbidden(String),
    Unavailable(String),
}

pub(crate) async fn require_login(
    State(console): State<Console>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Response {
    let authorization = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let (authorization, is_metrics) = (authorization.unwrap_or_default(), request.uri().path() == METRICS_PATH);
    let outcome = authorize(&console, &client, authorization, is_metrics).await;
    match outcome {
        Ok(()) => next.run(request).await,
        Err(denial) => denial.into_response(),
    }
}

async fn authorize(console: &Console, client: &Client, authorization: &str, is_metrics: bool) -> Result<(), Denial> {
    if !console.security.is_secure() {
        return Ok(());
    }
    let Some(tls) = &client.tls else { return Err(Denial::Forbidden("this page requires HTTPS".into())) };
    let (scheme, value) = authorization.split_once(' ').unwrap_or_default();
    if scheme.eq_ignore_ascii_case("bearer") && is_metrics {
        let is_valid = console.security.is_metrics_token(value.trim());
        return if is_valid { Ok(()) } else { Err(Denial::Unauthenticated("the metrics token is wrong".into())) };
    }
    let basic = scheme.eq_ignore_ascii_case("basic").then(|| user_and_password(value)).flatten();
    let (user, password) = match (basic, &tls.client_name) {
        (Some((user, password)), _) => (user, Some(password)),
        // The holder of a node's certificate can read everything through the RPC port anyway.
        (None, Some(name)) if name == NODE_NAME => return Ok(()),
        (None, Some(name)) => (name.clone(), None),
        (None, None) => return Err(Denial::Unauthenticated("this page requires a login".into())),
    };
    let credentials =
        Credentials { user, password, certificate_name: tls.client_name.clone(), address: client.address };
    console.source.log_in(credentials).await
}

fn user_and_password(encoded: &str) -> Option<(String, String)> {
    let text = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

impl Denial {
    pub fn reason(&self) -> &str {
        let (Denial::Unauthenticated(reason) | Denial::Forbidden(reason) | Denial::Unavailable(reason)) = self;
        reason
    }
}

impl IntoResponse for Denial {
    fn into_response(self) -> Response {
        let body = format!("{}\n", self.reason());
        match self {
            Denial::Unauthenticated(_) => {
                let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"Cairn\", charset=\"UTF-8\"")];
                (StatusCode::UNAUTHORIZED, challenge, body).into_response()
            }
            Denial::Forbidden(_) => (StatusCode::FORBIDDEN, body).into_response(),
            Denial::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, body).into_response(),
        }
    }
}
