//! One secure node: the clients that each port admits and refuses.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use security::{ALPN_HTTP, Authority, ClientTls, Stream, Subject, Validity, Verification};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::certs::{Certs, assert_fails, client, eventually, outcome};
use crate::process::Node;
use crate::terminal::Terminal;
use crate::wire::{Wire, message, startup};

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

struct Site {
    node: Node,
    certs: Certs,
    folder: TempDir,
}

impl Site {
    /// The role `app` has the password `sesame`, and `nopass` has none.
    fn start(host_rules: Option<&str>, arguments: &[&str]) -> Site {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let certs = Certs::init(&folder.path().join("certs"));
        let [audit, rules] = ["audit.log", "hba.conf"].map(|name| folder.path().join(name).display().to_string());
        let mut arguments = [&["--audit-log", &audit], arguments].concat();
        if let Some(text) = host_rules {
            std::fs::write(&rules, text).unwrap();
            arguments.extend(["--hba-file", &rules]);
        }
        let node = certs.start(&folder.path().join("node"), &arguments);
        certs.sql(&node, "CREATE USER app PASSWORD 'sesame'; CREATE USER nopass");
        Site { node, certs, folder }
    }

    fn audit_lines(&self, part: &str) -> usize {
        let log = std::fs::read_to_string(self.folder.path().join("audit.log")).unwrap();
        log.lines().filter(|line| line.contains(part)).count()
    }

    /// Logs in with the shell and with the client library, which must agree.
    fn log_in(&self, credentials: &str, parameters: &str) -> Result<String, String> {
        let url = self.certs.url(&self.node, credentials) + parameters;
        let shell = outcome(client().args(["sql", &url, "-c", "SELECT current_user"]));
        let library = outcome(client().args(["range", "split", "0", &url]));
        let library = library.expect_err("the range does not exist");
        match &shell {
            Ok(_) => assert!(library.contains("(SQLSTATE 42") && !library.contains("connect"), "{library}"),
            Err(why) => assert_eq!(*why, library),
        }
        shell
    }
}

async fn connect_tls(address: &str, identity: Option<(PathBuf, PathBuf)>, alpn: &[u8]) -> Stream<TcpStream> {
    let tls = ClientTls::new(&Verification::None, identity.as_ref(), alpn).unwrap();
    tls.connect("localhost", TcpStream::connect(address).await.unwrap()).await.unwrap()
}

/// Everything that the server sends until it closes the connection.
async fn exchange(mut stream: Stream<TcpStream>, request: &[u8]) -> String {
    let _may_be_closed = stream.write_all(request).await;
    let mut response = Vec::new();
    let _may_be_reset = stream.read_to_end(&mut response).await;
    String::from_utf8_lossy(&response).into_owned()
}

#[test]
fn users_need_tls_and_a_password_or_a_certificate() {
    let site = Site::start(None, &[]);
    assert!(site.log_in("app:sesame", "&channel_binding=require").unwrap().contains("app"));
    site.log_in("app:sesame", "&channel_binding=disable&sslnegotiation=direct").unwrap();
    assert_fails(site.log_in("app:sesame", "&sslmode=disable"), "this node requires TLS");
    assert_fails(site.log_in("app", ""), "asks for the password");
    for user in ["app", "nopass", "unknown"] {
        let expected = format!("password authentication failed for user \"{user}\" (SQLSTATE 28P01)");
        assert_fails(site.log_in(&format!("{user}:wrong"), ""), &expected);
    }
    assert_eq!((site.audit_lines("28P01"), site.audit_lines("sesame")), (6, 0));

    site.certs.run(&["cert", "client", "nopass"]).unwrap();
    let certificate = format!("&sslcert={0}/client.nopass.crt&sslkey={0}/client.nopass.key", site.certs.path);
    site.log_in("nopass", &certificate).unwrap();
    assert_fails(site.log_in("root", &certificate), "asks for the password");
    assert_fails(site.log_in("nopass", &format!("{certificate}&channel_binding=require")), "channel binding");
}

#[test]
fn clients_verify_the_server_and_find_their_password() {
    let site = Site::start(None, &[]);
    let foreign = Certs::init(&site.folder.path().join("foreign"));
    assert_fails(
        site.log_in("app:sesame", &format!("&sslrootcert={}/ca.crt", foreign.path)),
        "not issued by a trusted CA",
    );
    assert_fails(site.log_in("app:sesame", "&host=elsewhere&hostaddr=127.0.0.1"), "not valid for the host elsewhere");
    site.log_in("app:sesame", "&host=elsewhere&hostaddr=127.0.0.1&sslmode=verify-ca").unwrap();

    let (url, passfile) = (site.certs.url(&site.node, "app"), site.folder.path().join(".pgpass"));
    let shell = || {
        let mut command = client();
        command.args(["sql", &url, "-c", "SELECT 6 * 7 + 1000"]).env("HOME", site.folder.path());
        command
    };
    outcome(shell().env("PGPASSWORD", "sesame")).unwrap();
    let mut terminal = Terminal::run(&mut shell());
    terminal.wait_for("Password for user app:");
    terminal.type_in("sesame\n");
    terminal.wait_for("1042");
    std::fs::write(&passfile, "localhost:*:cairn:app:sesame\n").unwrap();
    std::fs::set_permissions(&passfile, PermissionsExt::from_mode(0o644)).unwrap();
    assert_fails(outcome(&mut shell()), "others can access it");
    std::fs::set_permissions(&passfile, PermissionsExt::from_mode(0o600)).unwrap();
    outcome(&mut shell()).unwrap();
}

#[test]
fn pg_stat_ssl_describes_the_connection() {
    let site = Site::start(None, &[]);
    let query =
        "SELECT concat_ws('_', ssl, version, cipher ~ '^TLS_(AES|CHACHA)', bits >= 128, client_dn, client_serial > 0)
                 FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let shown = site.certs.sql(&site.node, query);
    assert!(shown.contains("t_TLSv1.3_t_t_/CN=root_t"), "{shown}");
}

#[test]
fn a_revoked_certificate_no_longer_logs_in() {
    let site = Site::start(None, &[]);
    let url = format!("postgresql://nopass@{}/cairn", site.node.sql);
    let logs_in = || site.certs.run(&["sql", &url, "-c", "SELECT 1"]).is_ok();
    site.certs.run(&["cert", "client", "nopass"]).unwrap();
    assert!(logs_in());
    site.certs.run(&["cert", "revoke", site.certs.dir.client_certificate("nopass").to_str().unwrap()]).unwrap();
    site.node.reload();
    eventually("the list is loaded", || !logs_in());
    eventually("the refusal is recorded", || !logs_in() && site.audit_lines("has been revoked") > 0);
    site.certs.run(&["cert", "client", "nopass"]).unwrap();
    assert!(logs_in());
}

#[test]
fn feeds_and_subscriptions_refuse_a_revoked_server() {
    let external = tempfile::tempdir().unwrap();
    let site = Site::start(None, &["--external-dir", external.path().to_str().unwrap()]);
    let (dir, url) = (&site.certs.dir, format!("postgresql://root@{}/cairn", site.node.sql));
    site.certs.sql(&site.node, "CREATE TABLE t (n int)");
    site.certs.run(&["cert", "revoke", dir.node_certificate().to_str().unwrap()]).unwrap();
    for (file, name) in [(dir.ca_certificates(), "ca.crt"), (dir.revocation_lists(), "ca.crl")] {
        std::fs::copy(file, external.path().join(name)).unwrap();
    }
    // The node is its own destination, and only the statements know the list.
    std::fs::remove_file(dir.revocation_lists()).unwrap();
    let (http, files) = (&site.node.http, "sslmode=verify-ca&sslrootcert=ca.crt&sslcrl=ca.crl");
    for statement in [
        format!("CREATE CHANGEFEED FOR TABLE t INTO 'https://{http}' WITH (ca_file = 'ca.crt', crl_file = 'ca.crl')"),
        format!("CREATE SUBSCRIPTION s CONNECTION '{url}?{files}' PUBLICATION p"),
    ] {
        let error = site.certs.run(&["sql", &url, "-c", &statement]).unwrap_err();
        assert!(error.to_lowercase().contains("revoked"), "{error}");
    }
}

#[tokio::test]
async fn a_token_logs_in_on_both_ports_until_its_key_is_removed() {
    let keys = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(keys.path(), include_str!("../../../base/security/data/test_keys.json")).unwrap();
    let token = include_str!("../../../base/security/data/test_tokens.txt").lines().next().unwrap();
    let provider = format!("jwks={} issuer=https://id.example audience=cairn", keys.path().display());
    let site = Site::start(Some(&format!("hostssl all root all cert\nhostssl all all all jwt {provider}")), &[]);
    site.certs.sql(&site.node, "CREATE USER ann");
    assert!(site.log_in(&format!("ann:{token}"), "").unwrap().contains("ann"));
    assert_fails(site.log_in(&format!("app:{token}"), ""), "the token is for another role");

    let post = async |name: &str, bearer: &str, body: &str| {
        let (host, length) = (&site.node.http, body.len());
        let request = format!(
            "POST /api/{name} HTTP/1.0\r\nHost: {host}\r\nAuthorization: Bearer {bearer}\r\n\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        exchange(connect_tls(host, None, ALPN_HTTP).await, request.as_bytes()).await
    };
    assert!(post("login", "", r#"{"user": "ann"}"#).await.contains("a token is required"));
    let response = post("login", "", &format!(r#"{{"user": "ann", "password": "{token}"}}"#)).await;
    let bearer = response.rsplit('"').nth(1).unwrap();
    assert!(post("user", bearer, "{}").await.contains(r#""name":"ann""#));

    std::fs::write(keys.path(), r#"{"keys": []}"#).unwrap();
    site.node.reload();
    let url = site.certs.url(&site.node, &format!("ann:{token}"));
    eventually("the key is removed", || outcome(client().args(["sql", &url, "-c", "SELECT 1"])).is_err());
    assert!(post("user", bearer, "{}").await.contains("is not signed by a known key"));
    assert_eq!(site.audit_lines(token), 0);
}

#[test]
fn host_rules_decide_and_are_reloaded() {
    let root = "hostssl all root all cert\n";
    let site = Site::start(Some(&format!("{root}host cairn +staff 127.0.0.0/8 scram-sha-256")), &[]);
    assert_fails(site.log_in("app:sesame", ""), "no pg_hba.conf entry for host \"127.0.0.1\", user \"app\"");
    site.certs.sql(&site.node, "CREATE ROLE staff; CREATE ROLE team IN ROLE staff; GRANT team TO app");
    site.log_in("app:sesame", "").unwrap();
    assert_fails(site.log_in("root", ""), "requires a valid client certificate");
    std::fs::write(site.folder.path().join("hba.conf"), format!("{root}host all all all reject")).unwrap();
    let url = site.certs.url(&site.node, "app:sesame");
    eventually("the new rules apply", || {
        outcome(client().args(["sql", &url, "-c", ""])).is_err_and(|why| why.contains("pg_hba.conf rejects"))
    });
}

#[tokio::test]
async fn the_rpc_port_refuses_all_but_nodes_and_logs_each_once() {
    let site = Site::start(None, &[]);
    let (ours, foreign) = (&site.certs.dir, Certs::init(&site.folder.path().join("foreign")).dir);
    let (expired, node) = (Certs::empty(&site.folder.path().join("expired")).dir, Subject::Node { hosts: Vec::new() });
    let issued = Authority::open(ours).unwrap().issue(&node, Validity { from: 0, until: 1_000_000 }).unwrap();
    expired.store(&node, &issued).unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    for (identity, reason) in [
        (None, "sent no certificate"),
        (Some((foreign.node_certificate(), foreign.node_key())), "not issued by a trusted CA"),
        (Some((ours.client_certificate("root"), ours.client_key("root"))), "is not a node's"),
        (Some((expired.node_certificate(), expired.node_key())), "has expired"),
    ] {
        for _ in 0..2 {
            assert_eq!(exchange(connect_tls(&site.node.rpc, identity.clone(), b"h2").await, preface).await, "");
        }
        eventually(reason, || site.audit_lines(reason) > 0);
    }
    assert_eq!(exchange(Stream::plain(TcpStream::connect(&site.node.rpc).await.unwrap()), preface).await, "");
    eventually("plain text is logged", || site.audit_lines("did not use TLS") > 0);
    assert_eq!(site.audit_lines("peer_refused"), 5);

    let mut peer = connect_tls(&site.node.rpc, Some((ours.node_certificate(), ours.node_key())), b"h2").await;
    peer.write_all(preface).await.unwrap();
    peer.read_u8().await.expect("a node gets the server's HTTP/2 settings");
}

#[tokio::test]
async fn pages_need_a_login_except_for_health() {
    let site = Site::start(None, &[]);
    let get = async |is_tls: bool, path: &str, authorization: &str| {
        let stream = match is_tls {
            true => connect_tls(&site.node.http, None, ALPN_HTTP).await,
            false => Stream::plain(TcpStream::connect(&site.node.http).await.unwrap()),
        };
        exchange(stream, format!("GET {path} HTTP/1.0\r\nAuthorization: {authorization}\r\n\r\n").as_bytes()).await
    };
    let token = format!("Bearer {}", std::fs::read_to_string(site.certs.dir.metrics_token()).unwrap().trim());
    site.certs.sql(&site.node, "CREATE USER watcher PASSWORD 'eye' IN ROLE pg_monitor");
    site.certs.sql(&site.node, "CREATE ROLE locked NOLOGIN SUPERUSER PASSWORD 'eye'");
    let [watcher, wrong, app, locked] = ["watcher:eye", "watcher:ear", "app:sesame", "locked:eye"]
        .map(|login| format!("Basic {}", STANDARD.encode(login)));
    for (is_tls, path, authorization, code) in [
        (false, "/health/live", "", "200"),
        (true, "/health/live", "", "200"),
        (false, "/metrics", token.as_str(), "403"),
        (false, "/status.json", watcher.as_str(), "403"),
        (true, "/metrics", "", "401"),
        (true, "/metrics", "Bearer wrong", "401"),
        (true, "/metrics", token.as_str(), "200"),
        (true, "/status.json", token.as_str(), "401"),
        (true, "/status.json", watcher.as_str(), "200"),
        (true, "/status.json", wrong.as_str(), "401"),
        (true, "/status.json", app.as_str(), "403"),
        (true, "/status.json", locked.as_str(), "403"),
    ] {
        let response = get(is_tls, path, authorization).await;
        assert_eq!(response.split(' ').nth(1), Some(code), "{path} with {authorization:?}: {response}");
    }
    assert!(get(true, "/metrics", &token).await.contains("cairn_node_certificate_expiry_timestamp_seconds "));

    let status = ["status", "--http-addr", &site.node.http];
    assert!(!site.certs.run(&status).unwrap().contains("Warning"));
    outcome(client().args(status).env("PGUSER", "watcher").env("PGPASSWORD", "eye")).unwrap();
    site.certs.run(&["cert", "node", "--days", "9"]).unwrap();
    eventually("the new certificate is in use", || {
        site.certs.run(&status).unwrap().contains("Warning: This node's certificate expires within")
    });
}

#[tokio::test]
async fn broken_handshakes_are_closed() {
    let site = Site::start(None, &["--authentication-timeout", "5"]);
    let login = startup(b"user\0root\0database\0cairn\0\0");
    let send = |address: &str, bytes: &[u8]| {
        let mut wire = Wire::connect(address);
        wire.send(bytes);
        wire
    };
    assert_eq!(send(&site.node.sql, &[&SSL_REQUEST[..], &login].concat()).until_ready().state(), "08P01");

    let mut tls_1_1: Vec<u8> = vec![0x16, 3, 2, 0, 45, 1, 0, 0, 41, 3, 2];
    tls_1_1.extend([&[0; 32][..], &[0, 0, 2, 0xc0, 0x09, 1, 0]].concat());
    let huge_handshake: Vec<u8> = [&[0x16, 3, 3, 0x40, 0, 1, 0xff, 0xff, 0xff][..], &[0; 0x3ffc]].concat();
    for address in [&site.node.sql, &site.node.rpc, &site.node.http] {
        for bytes in [&tls_1_1, &huge_handshake] {
            assert!(send(address, bytes).is_closed_within(Duration::from_secs(60)), "{address}");
        }
    }
    let stalled = [send(&site.node.sql, &SSL_REQUEST), send(&site.node.sql, &tls_1_1[..9])];
    assert!(stalled.into_iter().all(|mut wire| wire.is_closed_within(Duration::from_secs(60))));

    let nested = exchange(connect_tls(&site.node.sql, None, b"postgresql").await, &SSL_REQUEST).await;
    assert!(nested.contains("08P01"), "{nested:?}");
    site.log_in("app:sesame", "").unwrap();
}

/// Begins SCRAM without TLS, and returns the server's challenge or its SQLSTATE.
fn challenge(node: &Node, user: &str, mechanism: &str, first: &str) -> (Wire, String) {
    let mut wire = Wire::connect(&node.sql);
    wire.send(&startup(format!("user\0{user}\0database\0cairn\0\0").as_bytes()));
    assert_eq!(wire.next(), Some((b'R', b"\0\0\0\x0aSCRAM-SHA-256\0\0".to_vec())));
    let length = u32::try_from(first.len()).unwrap().to_be_bytes();
    wire.message(b'p', &[mechanism.as_bytes(), &[0], &length, first.as_bytes()].concat());
    let (_, body) = wire.next().expect("the server responds");
    (wire, String::from_utf8_lossy(&body[4..]).into_owned())
}

#[test]
fn scram_reveals_nothing_and_survives_abuse() {
    let site = Site::start(Some("host all root all cert\nhost all all all scram-sha-256"), &["--insecure"]);
    let begin = |user: &str| challenge(&site.node, user, "SCRAM-SHA-256", "n,,n=,r=abc");
    let salt = |user: &str| begin(user).1.split_once(",s=").expect("it has a salt").1.to_owned();
    assert_eq!(salt("unknown"), salt("unknown"));
    assert_ne!(salt("unknown"), salt("other"));
    assert_eq!(salt("unknown").split_at(24).1, salt("app").split_at(24).1, "the same length and iterations");

    let proof = format!("{}=", "A".repeat(43));
    for user in ["app", "unknown"] {
        let finish = |last: &dyn Fn(&str) -> Vec<u8>| {
            let (mut wire, challenge) = begin(user);
            wire.send(&last(challenge.split(',').next().unwrap()));
            wire.until_ready().state().to_owned()
        };
        let response = |text: String| message(b'p', text.as_bytes());
        assert_eq!(finish(&|nonce| response(format!("c=biws,{nonce},p={proof}"))), "28P01");
        assert_eq!(finish(&|_| response(format!("c=biws,r=abc,p={proof}"))), "08P01", "a replayed nonce");
        assert_eq!(finish(&|nonce| response(format!("c=eSws,{nonce},p={proof}"))), "28000", "another binding");
        assert_eq!(finish(&|nonce| response(format!("c=biws,{nonce},p="))), "08P01", "an empty proof");
        assert_eq!(finish(&|_| message(b'Q', b"select 1\0")), "08P01");
        assert_eq!(finish(&|_| b"p\0\x01\0\x10".to_vec()), "08P01", "more than 65,535 bytes");
    }
    for (mechanism, first) in [
        ("SCRAM-SHA-256-PLUS", "p=tls-server-end-point,,n=,r=abc"),
        ("SCRAM-SHA-256", "p=tls-server-end-point,,n=,r=abc"),
        ("SCRAM-SHA-256", "n,a=root,n=,r=abc"),
        ("SCRAM-SHA-256", ""),
    ] {
        assert!(challenge(&site.node, "app", mechanism, first).1.contains("08P01"), "{mechanism} {first}");
    }
}
