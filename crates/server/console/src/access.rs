//! The login that a node with certificates or a password requires for its status and its metrics.

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use security::NODE_NAME;

use crate::{Client, Console, Credentials, Denial, User};

pub(crate) const METRICS_PATH: &str = "/metrics";

/// Hands the user, if a role has logged in, to the route as an extension.
pub(crate) async fn require_login(
    State(console): State<Console>,
    ConnectInfo(client): ConnectInfo<Client>,
    mut request: Request,
    next: Next,
) -> Response {
    let is_metrics = request.uri().path() == METRICS_PATH;
    match authorize(&console, client, request.headers(), is_metrics).await {
        Ok(user) => {
            request.extensions_mut().insert(user);
            next.run(request).await
        }
        Err(denial @ Denial::Unauthenticated(_)) => {
            ([(header::WWW_AUTHENTICATE, "Basic realm=\"Cairn\", charset=\"UTF-8\"")], denial).into_response()
        }
        Err(denial) => denial.into_response(),
    }
}

async fn authorize(
    console: &Console,
    client: Client,
    headers: &HeaderMap,
    is_metrics: bool,
) -> Result<Option<User>, Denial> {
    if !console.security.requires_credentials() {
        return Ok(None);
    }
    require_tls(console, &client)?;
    if let Some(token) = authorization(headers, "bearer").filter(|_| is_metrics) {
        let is_valid = console.security.is_metrics_token(token);
        return if is_valid { Ok(None) } else { Err(Denial::Unauthenticated("the metrics token is wrong".into())) };
    }
    let (user, password) =
        match (authorization(headers, "basic").and_then(user_and_password), client.certificate_name()) {
            (Some((user, password)), _) => (user, Some(password)),
            (None, _) if needs_no_login(console, &client) => return Ok(None),
            (None, Some(name)) => (name.to_owned(), None),
            (None, None) => return Err(login_required()),
        };
    console.source.log_in(Credentials::new(client, user, password, true)).await.map(Some)
}

/// True if the client may see the state of the cluster without naming a role. The holder of a node's certificate can
/// read everything through the RPC port anyway.
pub(crate) fn needs_no_login(console: &Console, client: &Client) -> bool {
    !console.security.requires_credentials() || client.certificate_name() == Some(NODE_NAME)
}

pub(crate) fn require_tls(console: &Console, client: &Client) -> Result<(), Denial> {
    let is_refused = console.security.is_secure() && client.tls.is_none();
    if is_refused { Err(Denial::Forbidden("this page requires HTTPS".into())) } else { Ok(()) }
}

pub(crate) fn login_required() -> Denial {
    Denial::Unauthenticated("this page requires a login".into())
}

/// Empty if the header is missing or is not text.
pub(crate) fn header_text(headers: &HeaderMap, name: HeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// The value of the Authorization header, if it has this scheme.
pub(crate) fn authorization<'h>(headers: &'h HeaderMap, scheme: &str) -> Option<&'h str> {
    let (given, value) = header_text(headers, header::AUTHORIZATION).split_once(' ')?;
    given.eq_ignore_ascii_case(scheme).then(|| value.trim())
}

fn user_and_password(encoded: &str) -> Option<(String, String)> {
    let text = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

impl IntoResponse for Denial {
    fn into_response(self) -> Response {
        let status = match self {
            Denial::Invalid(_) => StatusCode::BAD_REQUEST,
            Denial::Unauthenticated(_) => StatusCode::UNAUTHORIZED,
            Denial::Forbidden(_) => StatusCode::FORBIDDEN,
            Denial::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, [(header::X_CONTENT_TYPE_OPTIONS, "nosniff")], format!("{}\n", self.reason())).into_response()
    }
}
