//! The routes that the console's scripts call. All are POST with JSON, so that [`origin`] guards each in the same way.

use axum::Router;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Path, Request, State};
use axum::http::{HeaderMap, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::access::{authorization, login_required, needs_no_login, require_tls};
use crate::{Call, Client, Console, Credentials, Denial, origin};

/// The limit on the body of a login, which any client may send.
pub(crate) const LOGIN_BYTES_MAX: usize = 64 << 10;

pub(crate) fn routes(console: &Console) -> Router<Console> {
    Router::new()
        .route("/api/hello", post(hello))
        .route("/api/login", post(log_in).layer(DefaultBodyLimit::max(LOGIN_BYTES_MAX)))
        .route("/api/logout", post(log_out))
        .route("/api/{name}", post(call))
        .route_layer(middleware::from_fn_with_state(console.clone(), guard))
}

async fn guard(
    State(console): State<Console>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Result<Response, Denial> {
    require_tls(&console, &client)?;
    origin::check(request.headers(), client.tls.is_some(), console.source.address())?;
    Ok(next.run(request).await)
}

/// Tells the login page which role to try without a password.
async fn hello(State(console): State<Console>, ConnectInfo(client): ConnectInfo<Client>) -> Response {
    let certificate = client.certificate_name().filter(|name| *name != security::NODE_NAME);
    let user = certificate.or((!console.security.requires_credentials()).then_some("root"));
    respond(&json!({ "user": user, "is_open": needs_no_login(&console, &client) }))
}

async fn log_in(
    State(console): State<Console>,
    ConnectInfo(client): ConnectInfo<Client>,
    body: Bytes,
) -> Result<Response, Denial> {
    #[derive(Deserialize)]
    struct Form {
        user: String,
        password: Option<String>,
    }
    let Form { user, password } = serde_json::from_slice(&body).map_err(invalid)?;
    let user = console.source.log_in(Credentials::new(client, user, password, false)).await?;
    Ok(respond(&json!({ "token": console.logins.open(user) })))
}

async fn log_out(State(console): State<Console>, headers: HeaderMap) -> Response {
    console.logins.close(authorization(&headers, "bearer").unwrap_or_default());
    respond(&json!({}))
}

async fn call(
    State(console): State<Console>,
    ConnectInfo(client): ConnectInfo<Client>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Denial> {
    let user = match authorization(&headers, "bearer") {
        Some(token) => Some(console.logins.find(token).ok_or_else(login_required)?),
        None if needs_no_login(&console, &client) => None,
        None => return Err(login_required()),
    };
    let fields: Value = serde_json::from_slice(&body).map_err(invalid)?;
    let call: Call = serde_json::from_value(json!({ name: fields })).map_err(invalid)?;
    Ok(respond(&console.source.call(client, user, call).await?))
}

fn invalid(error: serde_json::Error) -> Denial {
    Denial::Invalid(format!("invalid request: {error}"))
}

fn respond(body: &Value) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, body.to_string()).into_response()
}
