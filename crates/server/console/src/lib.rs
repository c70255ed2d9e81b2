//! # The HTTP port of a node
//!
//! | path | response | on a secure node it needs |
//! | --- | --- | --- |
//! | `/health/live` | 200 while the process responds at all | nothing |
//! | `/health/ready` | 200 when the node accepts SQL connections, reaches a quorum, gets timestamps, has caught up and is not slow; else 503 and the reason | nothing |
//! | `/health/stoppable` | 200 when every range keeps its quorum without this node; else 503 and the reason | nothing |
//! | `/metrics` | Prometheus' text format | TLS, and the metrics token or a login |
//! | `/status.json` | a summary, the nodes and the ranges, as this node knows them | TLS and a login |
//! | `/`, `/assets/…` | the web console: the files of `assets/`, which hold no data | TLS |
//! | `/api/…` | the console's data and its SQL editor ([`Call`]) | TLS and a login |
//!
//! A node with `POSTGRES_PASSWORD` requires the same logins without TLS.
//!
//! Only the SQL editor needs a quorum, because these pages matter most when the cluster is down. The others wait for
//! other nodes only briefly. At most [`CONNECTIONS`] are open, and a new one closes the oldest, so that idle connections
//! cannot lock out clients.
//!
//! The pages read the views of `cairn` through `Server::read_view`, as the role that has logged in. They take no
//! timestamp, and do not appear in the statistics that they show. `/api` is private to the console.
//!
//! The front end is plain ES modules, since a framework would be larger than the whole console. Its content security
//! policy enforces Trusted Types with no policy, so no string can become markup. The SQL editor loads CodeMirror,
//! of which a bundle is committed. Only `npm run lint` and `npm run bundle`, which rebuilds it, need Node.js.

mod access;
mod api;
mod assets;
mod connections;
mod logins;
mod origin;
mod source;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::Listener;
use axum::{Extension, Router, middleware};
use env::Env;
use security::Security;

use connections::Connections;
use logins::Logins;
pub use source::{Call, Client, Credentials, Denial, Source, User};

pub const CONNECTIONS: usize = 100;

#[derive(Clone)]
struct Console {
    source: Arc<dyn Source>,
    security: Arc<Security>,
    logins: Arc<Logins>,
}

/// Serves the connections that `listener` accepts until `shutdown` completes.
pub async fn serve(
    env: Env,
    listener: impl Listener<Addr = SocketAddr>,
    security: Arc<Security>,
    source: Arc<dyn Source>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let console = Console { source, security: security.clone(), logins: Arc::new(Logins::new(env.clone())) };
    let service = router(console).into_make_service_with_connect_info::<Client>();
    axum::serve(Connections::new(env, listener, security), service).with_graceful_shutdown(shutdown).await
}

/// Each layer protects the routes above it. The API makes its own checks.
fn router(console: Console) -> Router {
    Router::new()
        .route(access::METRICS_PATH, get(metrics))
        .route("/status.json", get(status))
        .route_layer(middleware::from_fn_with_state(console.clone(), access::require_login))
        .merge(assets::routes())
        .route_layer(middleware::from_fn_with_state(console.clone(), check_host))
        .route("/health/live", get(|| async { "live\n" }))
        .route("/health/ready", get(ready))
        .route("/health/stoppable", get(stoppable))
        .merge(api::routes(&console))
        .with_state(console)
}

/// A secure node needs no such check, because it serves no data without TLS.
async fn check_host(
    State(console): State<Console>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Result<Response, Denial> {
    if client.tls.is_none() && !console.security.is_secure() {
        let is_metrics = request.uri().path() == access::METRICS_PATH;
        origin::check_page(request.headers(), is_metrics, console.source.address())?;
    }
    Ok(next.run(request).await)
}

async fn ready(State(console): State<Console>) -> Response {
    health_response(console.source.ready().await, "ready\n")
}

async fn stoppable(State(console): State<Console>) -> Response {
    health_response(console.source.stoppable().await, "stoppable\n")
}

fn health_response(check: Result<(), String>, success: &'static str) -> Response {
    match check {
        Ok(()) => success.into_response(),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

/// The text is OpenMetrics. A client that does not ask for that can also read it as Prometheus' older format.
async fn metrics(State(console): State<Console>, headers: HeaderMap) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let format = match accepted.contains("application/openmetrics-text") {
        true => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        false => "text/plain; version=0.0.4; charset=utf-8",
    };
    let text = console.source.metrics().await;
    ([(header::CONTENT_TYPE, format)], text).into_response()
}

async fn status(State(console): State<Console>, Extension(user): Extension<Option<User>>) -> Response {
    let body = format!("{}\n", console.source.status(user).await);
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

#[cfg(test)]
mod tests;
