//! Logical replication to a real PostgreSQL, and change feeds into a webhook and librdkafka's mock broker.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use scratch_postgres::Postgres;
use serde_json::{Value, json};

use crate::process::operator::{Operator, commands_of};
use crate::process::psql;
use crate::subscription::wait_for;

#[test]
fn the_commands_of_the_guide_work_and_postgresql_follows() {
    let (operator, postgres) = (Operator::new(), Postgres::start(&["wal_retrieve_retry_interval=100ms"]));
    let commands = commands_of(include_str!("../../../../docs/guide/change-streams.md"))
        + &commands_of(include_str!("../../../../docs/guide/change-feeds.md"));
    operator
        .prints(&format!("POSTGRES_URL={}\n{commands}", postgres.url), "table public.orders: UPDATE: id[integer]:1");
    wait_for(&postgres.url, "TABLE orders", "1|nail|0.20\n");
    for statement in [
        "TRUNCATE orders; INSERT INTO orders SELECT n, 'saw', n FROM generate_series(1, 4) n",
        "UPDATE orders SET id = 7 WHERE id = 1; DELETE FROM orders WHERE id = 2",
        "ALTER TABLE orders ALTER total TYPE numeric USING total * 100",
    ] {
        psql(&operator.node.url, statement);
    }
    wait_for(&postgres.url, "TABLE orders ORDER BY id", "3|saw|300\n4|saw|400\n7|saw|100\n");
    operator.prints(r#"until grep -rh '"after":{"id":3,"item":"SAW"}' external/large_orders; do sleep 0.1; [ $SECONDS -lt 120 ]; done"#, r#""op":"c""#);
    psql(&postgres.url, "DROP SUBSCRIPTION shop");
    wait_for(&operator.node.url, "SELECT count(*) FROM pg_replication_slots", "0\n");
}

#[test]
fn an_incremental_view_of_the_guide_has_a_feed_and_works_in_a_copy() {
    let operator = Operator::new();
    operator.prints(&commands_of(include_str!("../../../../docs/guide/incremental-views.md")), "Oslo,2,42.50");
    let wait_for_message = |pattern: &str, operation: &str| {
        let script = format!("until grep -rh '{pattern}' external/revenue; do sleep 0.1; [ $SECONDS -lt 120 ]; done");
        operator.prints(&script, &format!(r#""op":"{operation}""#));
    };
    let url = &operator.node.url;
    psql(url, "INSERT INTO purchase VALUES (9, 1, 1)");
    wait_for_message(r#""after":{"city":"Oslo","purchases":3"#, "u");
    // The view gets new storage, in which its rows keep their keys.
    psql(url, "TRUNCATE purchase; INSERT INTO purchase VALUES (1, 1, 5)");
    wait_for_message(r#""after":{"city":"Oslo","purchases":1"#, "u");
    psql(url, "CREATE DATABASE twin TEMPLATE cairn");
    wait_for(
        url,
        "SELECT state FROM cairn.incremental_views WHERE database = 'twin' AND name = 'revenue'",
        "running\n",
    );
}

/// Serves one request, and returns its head and its body.
fn serve(listener: &TcpListener, status: &str) -> (String, Value) {
    let (mut stream, mut head) = (BufReader::new(listener.accept().unwrap().0), String::new());
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(stream.read_line(&mut head).unwrap(), 0, "{head}");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    stream.read_exact(&mut body).unwrap();
    write!(stream.get_mut(), "HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").unwrap();
    (head, serde_json::from_slice(&body).unwrap())
}

#[test]
fn a_webhook_gets_a_refused_batch_again_and_its_secrets_are_not_listed() {
    let (operator, listener) = (Operator::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (url, address) = (&operator.node.url, listener.local_addr().unwrap());
    psql(url, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1); CREATE ROLE ann LOGIN");
    let create =
        format!("CREATE CHANGEFEED FOR TABLE t INTO 'http://{address}/secret' WITH (authorization = 'Bearer secret')");
    let create = format!("psql -XU ann -c \"{create}\"");
    operator.fails_with(&create, "pg_write_server_files");
    psql(url, "GRANT pg_write_server_files TO ann");
    operator.fails_with(&create, "permission denied for table t");
    psql(url, "GRANT SELECT ON t, cairn.jobs TO ann");
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(serve(&listener, "200 OK").1, json!([])));
        operator.prints(&create, "job_id");
    });

    let (head, refused) = serve(&listener, "503 Service Unavailable");
    assert!(head.starts_with("POST /secret ") && head.contains("authorization: Bearer secret"), "{head}");
    let listed = format!(
        "changefeed of cairn.public.t into http://{address}|could not deliver to http://{address}: it answered 503"
    );
    wait_for(url, "SELECT error IS NOT NULL FROM cairn.jobs WHERE kind = 'changefeed'", "t\n");
    operator
        .prints("psql -XAtU ann -c \"SELECT description, substring(error FROM 'could.*') FROM cairn.jobs\"", &listed);
    assert_eq!(serve(&listener, "200 OK").1, refused);
    assert_eq!((&refused[0]["key"], &refused[0]["value"]["op"]), (&json!({"id": 1}), &json!("r")));

    psql(url, "UPDATE t SET n = 2");
    let value = &serve(&listener, "200 OK").1[0]["value"];
    assert_eq!((&value["before"], &value["after"]), (&json!({"id": 1, "n": 1}), &json!({"id": 1, "n": 2})));
    psql(url, "REVOKE SELECT ON t FROM ann");
    wait_for(url, "SELECT state FROM cairn.jobs WHERE kind = 'changefeed'", "paused\n");
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn kafka_gets_the_changes_of_a_key_in_one_partition() {
    let mut kcat = Command::new("kcat");
    kcat.args(["-P", "-t", "unused", "-b", "127.0.0.1:1", "-X", "test.mock.num.brokers=1"]);
    // It ends when its input is closed.
    let mut broker = kcat.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("kcat is installed");
    let mut log = BufReader::new(broker.stderr.take().unwrap()).lines().map(Result::unwrap);
    let address = log.find_map(|line| Some(line.split_once("replaced with ")?.1.to_owned())).unwrap();

    let operator = Operator::new();
    let url = &operator.node.url;
    psql(url, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)");
    psql(url, &format!("CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{address}'"));
    psql(url, "UPDATE t SET n = 2");
    psql(url, "DELETE FROM t");
    let records =
        operator.shell(&format!(r"timeout 120 kcat -CZq -b {address} -t cairn.public.t -c 4 -f '%k %s\n'")).unwrap();
    let op = |line: &str| match line.strip_prefix(r#"{"id":1} "#).unwrap() {
        "NULL" => Value::Null,
        value => serde_json::from_str::<Value>(value).unwrap()["op"].take(),
    };
    assert_eq!(records.lines().map(op).collect::<Value>(), json!(["r", "u", "d", null]));
    broker.wait().unwrap();
}

#[test]
fn an_enum_literal_in_a_filter_follows_its_renamed_label() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(url, "CREATE TYPE mood AS ENUM ('calm', 'cross'); CREATE TABLE t (id int PRIMARY KEY, m mood)");
    psql(url, "CREATE CHANGEFEED INTO 'file:moods' AS SELECT id, m FROM t WHERE m = 'cross'");
    psql(url, "ALTER TYPE mood RENAME VALUE 'cross' TO 'angry'");
    psql(url, "INSERT INTO t VALUES (1, 'calm'), (2, 'angry')");
    let wait = "until grep -rh --include='*.ndjson' after external/moods; do sleep 0.1; [ $SECONDS -lt 120 ]; done";
    let messages = operator.shell(wait).unwrap();
    assert!(messages.contains(r#""after":{"id":2,"m":"angry"}"#) && !messages.contains("calm"), "{messages}");
}

#[test]
fn a_swap_of_unique_values_is_published_as_an_update() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(url, "CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2)");
    psql(url, "CREATE PUBLICATION updates FOR TABLE t WITH (publish = 'update')");
    psql(url, "CREATE PUBLICATION others FOR TABLE t WITH (publish = 'insert, delete')");
    psql(url, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')");
    psql(url, "UPDATE t SET n = 3 - n");
    psql(url, "UPDATE t SET n = -n; UPDATE t SET n = 3 + n");
    for (publication, expected) in [("updates", "BRDUICBUUUC"), ("others", "")] {
        let options = format!("'proto_version', '1', 'publication_names', '{publication}'");
        let kinds = format!(
            "SELECT chr(get_byte(data, 0)) FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, {options})"
        );
        assert_eq!(psql(url, &kinds).replace('\n', ""), expected);
    }
}

#[test]
fn a_feed_that_is_behind_sends_nothing_after_a_revocation() {
    pauses_while_behind("REVOKE SELECT ON t FROM ann");
}

#[test]
fn a_feed_of_a_dropped_table_still_needs_the_right_to_write_files() {
    pauses_while_behind("DROP TABLE t; REVOKE pg_write_server_files FROM ann");
}

fn pauses_while_behind(revocation: &str) {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(
        url,
        "CREATE TABLE t AS SELECT 1 AS n; CREATE ROLE ann LOGIN IN ROLE pg_write_server_files; GRANT ALL ON t TO ann",
    );
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let create = format!("CREATE CHANGEFEED FOR TABLE t INTO 'http://{address}' WITH (check_destination = false)");
    operator.prints(&format!("psql -XU ann -c \"{create}\""), "job_id");
    // The destination refuses the initial scan once the revocation has committed.
    let (connection, _) = listener.accept().unwrap();
    psql(url, revocation);
    drop(connection);
    wait_for(url, "SELECT state FROM cairn.jobs WHERE kind = 'changefeed'", "paused\n");
}

#[test]
fn a_feed_pauses_when_its_owner_may_no_longer_write_files() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(
        url,
        "CREATE TABLE t (n int); CREATE ROLE ann LOGIN; GRANT SELECT ON t TO ann; GRANT pg_write_server_files TO ann",
    );
    operator.prints("psql -XU ann -c \"CREATE CHANGEFEED FOR TABLE t INTO 'file:t'\"", "job_id");
    psql(url, "REVOKE pg_write_server_files FROM ann");
    wait_for(url, "SELECT state FROM cairn.jobs WHERE kind = 'changefeed'", "paused\n");
}
