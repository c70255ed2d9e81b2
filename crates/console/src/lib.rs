//! # The HTTP port of a node
//!
//! | path | response | on a secure node it needs |
//! | --- | --- | --- |
//! | `/health/live` | 200 while the process responds at all | nothing |
//! | `/health/ready` | 200 when the node accepts SQL connections, reaches a quorum and has caught up; else 503 and the reason | nothing |
//! | `/metrics` | Prometheus' text format | TLS, and the metrics token or a login |
//! | `/status.json` | a summary, the nodes and the ranges, as this node knows them | TLS and a login |
//!
//! Every page is served from the node's memory, because these pages matter most when the cluster is down. Readiness and
//! the status check which nodes respond, with a short timeout. At most [`CONNECTIONS`] are open, and a new one closes
//! the oldest, so that idle connections cannot lock out clients.

mod access;
mod connections;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::Listener;
use axum::{Router, middleware};
use env::{BoxFuture, Env};
use security::Security;

pub use access::{Credentials, Denial};
use connections::{Client, Connections};

pub const CONNECTIONS: usize = 100;

/// The node behind the pages. No method may wait long for the cluster.
pub trait Source: Send + Sync + 'static {
    /// The error says why clients should not be sent to this node.
    fn ready(&self) -> BoxFuture<'_, Result<(), String>>;

    /// `{"summary": "…", "has_quorum": true, "nodes": [{…}], "ranges": [{…}]}`; the objects of one list have the same fields.
    fn status(&self) -> BoxFuture<'_, serde_json::Value>;

    /// Prometheus' text format.
    fn metrics(&self) -> String;

    /// Authenticates a user, and checks that the user may monitor the node.
    fn log_in(&self, credentials: Credentials) -> BoxFuture<'_, Result<(), Denial>>;
}

#[derive(Clone)]
struct Console {
    source: Arc<dyn Source>,
    security: Arc<Security>,
}

/// Serves the connections that `listener` accepts until `shutdown` completes.
pub async fn serve(
    env: Env,
    listener: impl Listener<Addr = SocketAddr>,
    security: Arc<Security>,
    source: Arc<dyn Source>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let connections = Connections::new(env, listener, security.clone());
    let service = router(Console { source, security }).into_make_service_with_connect_info::<Client>();
    axum::serve(connections, service).with_graceful_shutdown(shutdown).await
}

/// A route is protected unless it is added after the layer.
fn router(console: Console) -> Router {
    Router::new()
        .route(access::METRICS_PATH, get(metrics))
        .route("/status.json", get(status))
        .route_layer(middleware::from_fn_with_state(console.clone(), access::require_login))
        .route("/health/live", get(|| async { "live\n" }))
        .route("/health/ready", get(ready))
        .with_state(console)
}

async fn ready(State(console): State<Console>) -> Response {
    match console.source.ready().await {
        Ok(()) => "ready\n".into_response(),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

async fn metrics(State(console): State<Console>) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], console.source.metrics()).into_response()
}

async fn status(State(console): State<Console>) -> Response {
    let mut body = console.source.status().await.to_string();
    body.push('\n');
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

#[cfg(test)]
#[expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "a test is its own host")]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    #[derive(Default)]
    struct Node {
        is_ready: AtomicBool,
    }

    impl Source for Node {
        fn ready(&self) -> BoxFuture<'_, Result<(), String>> {
            Box::pin(async { if self.is_ready.load(Ordering::Relaxed) { Ok(()) } else { Err("no quorum".into()) } })
        }

        fn status(&self) -> BoxFuture<'_, serde_json::Value> {
            Box::pin(async { serde_json::json!({ "summary": "Healthy.", "nodes": [], "ranges": [] }) })
        }

        fn metrics(&self) -> String {
            "cairn_x 1\n".into()
        }

        fn log_in(&self, _: Credentials) -> BoxFuture<'_, Result<(), Denial>> {
            unreachable!("a node without certificates asks for no login")
        }
    }

    async fn fetch(address: std::net::SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        format!("{} {}", head.split(' ').nth(1).unwrap(), body.trim())
    }

    #[tokio::test]
    async fn pages() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let node = Arc::new(Node::default());
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let env = Env::os();
        let security = Security::start(&env, Default::default()).unwrap();
        let server = tokio::spawn(serve(env, listener, security, node.clone(), async {
            let _stop = stopped.await;
        }));
        assert_eq!(fetch(address, "/health/live").await, "200 live");
        assert_eq!(fetch(address, "/health/ready").await, "503 no quorum");
        node.is_ready.store(true, Ordering::Relaxed);
        assert_eq!(fetch(address, "/health/ready").await, "200 ready");
        assert_eq!(fetch(address, "/metrics").await, "200 cairn_x 1");
        assert_eq!(fetch(address, "/status.json").await, r#"200 {"summary":"Healthy.","nodes":[],"ranges":[]}"#);
        assert!(fetch(address, "/nothing").await.starts_with("404"));
        drop(stop);
        server.await.unwrap().unwrap();
    }
}
