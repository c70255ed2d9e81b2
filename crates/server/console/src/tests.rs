//! The routes and their guards, in front of a fake node.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "a test is its own host")]

use std::sync::atomic::{AtomicBool, Ordering};

use env::BoxFuture;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

#[derive(Default)]
struct Node {
    is_ready: AtomicBool,
}

impl Source for Node {
    fn ready(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { if self.is_ready.load(Ordering::Relaxed) { Ok(()) } else { Err("no quorum".into()) } })
    }

    fn stoppable(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Err("r1 needs it".into()) })
    }

    fn status(&self, _: Option<User>) -> BoxFuture<'_, Value> {
        Box::pin(async { json!({ "summary": "Healthy.", "nodes": [], "ranges": [] }) })
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        Box::pin(async { "cairn_x 1\n".into() })
    }

    fn address(&self) -> &str {
        "db1.example:15434"
    }

    fn log_in(&self, credentials: Credentials) -> BoxFuture<'_, Result<User, Denial>> {
        Box::pin(async { Ok(User { name: credentials.user, password_key: None, token: None }) })
    }

    fn call(&self, _: Client, user: Option<User>, _: Call) -> BoxFuture<'_, Result<Value, Denial>> {
        Box::pin(async { Ok(json!(user.map(|user| user.name))) })
    }
}

struct Server(SocketAddr);

impl Server {
    async fn start(node: Arc<Node>) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, env) = (listener.local_addr().unwrap(), Env::os());
        let security = Security::start(&env, Default::default()).unwrap();
        tokio::spawn(serve(env, listener, security, node, std::future::pending()));
        Server(address)
    }

    /// The status code and the body.
    async fn send(&self, request: String) -> String {
        let mut stream = TcpStream::connect(self.0).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        format!("{} {}", head.split(' ').nth(1).unwrap(), body.trim())
    }

    async fn get(&self, path: &str) -> String {
        self.send(format!("GET {path} HTTP/1.0\r\n\r\n")).await
    }

    async fn post(&self, name: &str, headers: &[&str], body: &str) -> String {
        let (headers, length) = (headers.join("\r\n"), body.len());
        self.send(format!("POST /api/{name} HTTP/1.0\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}")).await
    }
}

const JSON: &str = "Content-Type: application/json";
const HOST: &str = "Host: 127.0.0.1:15434";

#[tokio::test]
async fn pages() {
    let node = Arc::new(Node::default());
    let server = Server::start(node.clone()).await;
    assert_eq!(server.get("/health/live").await, "200 live");
    assert_eq!(server.get("/health/ready").await, "503 no quorum");
    node.is_ready.store(true, Ordering::Relaxed);
    assert_eq!(server.get("/health/ready").await, "200 ready");
    assert_eq!(server.get("/health/stoppable").await, "503 r1 needs it");
    assert_eq!(server.get("/metrics").await, "200 cairn_x 1");
    assert_eq!(server.get("/status.json").await, r#"200 {"summary":"Healthy.","nodes":[],"ranges":[]}"#);
    assert!(server.get("/").await.starts_with("200 <!doctype html>"));
    for path in ["/nothing", "/assets/../Cargo.toml"] {
        assert!(server.get(path).await.starts_with("404"), "{path}");
    }
}

#[tokio::test]
async fn other_sites_cannot_call_the_api() {
    let server = Server::start(Arc::default()).await;
    let allowed: [&[&str]; _] = [
        &[HOST, JSON, "Origin: http://127.0.0.1:15434"],
        &["Host: localhost:8080", JSON],
        &["Host: [::1]:15434", JSON],
        &["Host: DB1.example", JSON],
    ];
    let refused: [&[&str]; _] = [
        &[HOST, JSON, "Origin: http://other.example"],
        &[HOST, JSON, "Origin: http://127.0.0.1:3000"],
        &[HOST, JSON, "Origin: null"],
        &[HOST, "Content-Type: text/plain; application/json"],
        &[HOST],
        &["Host: rebound.example:15434", JSON, "Origin: http://rebound.example:15434"],
        &["Host: localhost.rebound.example", JSON],
        &[JSON],
    ];
    for (name, body) in [("login", r#"{"user":"root"}"#), ("sql", r#"{"database":"cairn","text":"SELECT 1"}"#)] {
        for (status, cases) in [("200", &allowed[..]), ("403", &refused[..])] {
            for headers in cases {
                assert!(server.post(name, headers, body).await.starts_with(status), "{name} with {headers:?}");
            }
        }
    }
    assert!(server.get("/api/cluster").await.starts_with("4"));
}

#[tokio::test]
async fn a_token_names_its_user_until_the_logout() {
    let server = Server::start(Arc::default()).await;
    let response = server.post("login", &[HOST, JSON], r#"{"user":"ann"}"#).await;
    let bearer = format!("Authorization: Bearer {}", response.split('"').nth(3).unwrap());
    let headers = [HOST, JSON, &bearer];
    assert_eq!(server.post("user", &headers, "{}").await, r#"200 "ann""#);
    assert_eq!(server.post("user", &[HOST, JSON], "{}").await, "200 null");
    for (name, body) in [("nothing", "{}"), ("user", "{"), ("heatmap", r#"{"seconds":-1}"#)] {
        assert!(server.post(name, &headers, body).await.starts_with("400 invalid request"), "{name} {body}");
    }
    server.post("logout", &headers, "{}").await;
    assert_eq!(server.post("user", &headers, "{}").await, "401 this page requires a login");
}

#[tokio::test]
async fn a_login_is_limited_in_size() {
    let server = Server::start(Arc::default()).await;
    let response = server.post("login", &[HOST, JSON], &json!({ "user": "é".repeat(1000) }).to_string()).await;
    let bearer = format!("Authorization: Bearer {}", response.split('"').nth(3).unwrap());
    assert_eq!(server.post("user", &[HOST, JSON, &bearer], "{}").await, format!("200 \"{}\"", "é".repeat(31)));
    let response = server.post("login", &[HOST, JSON], &" ".repeat(api::LOGIN_BYTES_MAX + 1)).await;
    assert!(response.starts_with("413"), "{response}");
}

#[tokio::test]
async fn other_sites_cannot_read_the_pages() {
    let server = Server::start(Arc::default()).await;
    for (path, host, encodings, status) in [
        ("/status.json", "rebound.example", "gzip, deflate", "403"),
        ("/status.json", "rebound.example", "gzip", "403"),
        ("/metrics", "rebound.example", "gzip, deflate", "403"),
        ("/metrics", "rebound.example", "identity", "403"),
        ("/", "rebound.example", "identity", "403"),
        ("/status.json", "db1.example:15434", "gzip, deflate", "200"),
        ("/metrics", "127.0.0.1:15434", "identity", "200"),
        ("/metrics", "alias.example", "gzip", "200"),
        ("/health/live", "alias.example", "identity", "200"),
    ] {
        let request = format!("GET {path} HTTP/1.0\r\nHost: {host}\r\nAccept-Encoding: {encodings}\r\n\r\n");
        assert!(server.send(request).await.starts_with(status), "{path} at {host} with {encodings}");
    }
}
