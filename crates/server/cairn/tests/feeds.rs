//! Change feeds whose destinations refuse them, and ALTER CHANGEFEED.

use std::cell::OnceCell;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

use env::sync::Mutex;
use serde_json::Value;

use crate::kafka_broker::Broker;
use crate::process::operator::Operator;
use crate::process::psql;
use crate::subscription::wait_for;

/// Starts an HTTP server, and returns its URL. `respond` maps the head and the body of a request to a status and a body.
fn http_server(respond: impl Fn(&str, &str) -> (u16, &'static str) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let serve = move || -> Option<()> {
        let (mut stream, mut head) = (BufReader::new(listener.accept().unwrap().0), String::new());
        while stream.read_line(&mut head).ok()? > "\r\n".len() {}
        let mut body = vec![0; head.lines().find_map(|line| line.strip_prefix("content-length: "))?.parse().ok()?];
        stream.read_exact(&mut body).ok()?;
        let (status, body) = respond(&head, &String::from_utf8(body).unwrap());
        let head = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
        stream.get_mut().write_all((head + body).as_bytes()).ok()
    };
    std::thread::spawn(move || std::iter::repeat_with(serve).for_each(drop));
    url
}

#[track_caller]
fn wait_until(is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_done() {
        assert!(Instant::now() < deadline, "the feed does not deliver");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until a column of a job has this text.
#[track_caller]
fn wait_for_job(url: &str, job: &str, column: &str, text: &str) {
    let shown = format!("CASE WHEN strpos({column}, '{text}') > 0 THEN 'shown' ELSE {column} END");
    wait_for(url, &format!("SELECT {shown} FROM cairn.jobs WHERE job_id = {job}"), "shown\n");
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn a_compacted_topic_with_a_low_limit_and_a_quota_gets_each_message_once() {
    let (operator, broker) = (Operator::new(), Broker::start(3, 3000));
    let (url, address) = (&operator.node.url, broker.lock().address);
    let count = |op: &str| broker.lock().partitions.concat().iter().filter(|value| value["op"] == op).count();
    psql(url, "CREATE TABLE t (id int PRIMARY KEY, body text); INSERT INTO t SELECT generate_series(1, 200)");
    broker.lock().hides_topic = true;
    broker.lock().throttle_ms = 5;
    let options = "resolved = '1s', check_destination = false";
    let job = psql(url, &format!("CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{address}' WITH ({options})"));
    wait_for_job(url, &job, "error", "lists no partitions");
    broker.lock().hides_topic = false;
    wait_until(|| count("r") >= 200);

    broker.lock().partitions.push(Vec::new());
    wait_until(|| broker.lock().partitions[3].iter().any(|value| value["resolved"].is_string()));
    psql(url, "TRUNCATE t; INSERT INTO t VALUES (7, repeat('x', 5000))");
    wait_for_job(url, &job, "error", r#"the row {"id":7} of cairn.public.t"#);
    assert_eq!(["r", "t", "c"].map(count), [200, 4, 0]);
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn dead_brokers_hide_neither_a_live_one_nor_its_error() {
    let (operator, broker) = (Operator::new(), Broker::start(1, 3000));
    let (live, dead) = (broker.lock().address, ["127.0.0.1:0"; 8].join(","));
    let create = format!("CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{dead},{live}'");
    psql(&operator.node.url, "CREATE TABLE t AS SELECT 1 AS id");
    broker.lock().hides_topic = true;
    operator.fails_with(&format!("psql -Xc \"{create}\""), "lists no partitions");
    broker.lock().hides_topic = false;
    psql(&operator.node.url, &create);
    wait_until(|| !broker.lock().partitions[0].is_empty());
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn silent_brokers_do_not_use_up_the_timeout_of_a_batch() {
    let (operator, broker) = (Operator::new(), Broker::start(1, 3000));
    let silent = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = silent.each_ref().map(|listener| listener.local_addr().unwrap().to_string()).join(",");
    let (url, live) = (&operator.node.url, broker.lock().address);
    psql(url, "CREATE TABLE t AS SELECT 1 AS id");
    psql(url, &format!("CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{addresses},{live}'"));
    wait_until(|| !broker.lock().partitions[0].is_empty());
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn the_login_at_one_broker_does_not_wait_for_another() {
    let (operator, broker) = (Operator::new(), Broker::start(2, 3000));
    let (url, address) = (&operator.node.url, broker.lock().address);
    let silent = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    broker.lock().leaders = silent.iter().map(|leader| leader.local_addr().unwrap().port()).collect();
    psql(url, "CREATE TABLE t (id int PRIMARY KEY)");
    let options = "resolved = '1s', check_destination = false";
    psql(url, &format!("CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{address}' WITH ({options})"));
    // An attempt that fails looks for another broker too, so the first connection must still be open when the second arrives.
    let mut connections = silent.each_ref().map(|leader| {
        leader.set_nonblocking(true).unwrap();
        let accepted = OnceCell::new();
        wait_until(|| leader.accept().is_ok_and(|(connection, _)| accepted.set(connection).is_ok()));
        accepted.into_inner().unwrap()
    });
    for connection in &mut connections {
        connection.read_exact(&mut [0; 4]).unwrap();
        connection.set_nonblocking(true).unwrap();
        assert_eq!(connection.read_to_end(&mut Vec::new()).unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn kafka_accepts_a_scram_login_with_the_right_password() {
    let operator = Operator::new();
    psql(&operator.node.url, "CREATE TABLE t AS SELECT 1 AS id");
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let broker = Broker::start(1, 3000);
        broker.lock().scram_account = Some(("feed", "right"));
        let address = broker.lock().address;
        let create = |password: &str| {
            let options = format!("sasl_mechanism = '{mechanism}', sasl_user = 'feed', sasl_password = '{password}'");
            format!("CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{address}' WITH ({options})")
        };
        operator.fails_with(&format!("psql -Xc \"{}\"", create("wrong")), "to the login");
        psql(&operator.node.url, &create("right"));
        wait_until(|| !broker.lock().partitions[0].is_empty());
    }
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn a_truncated_scram_message_is_shown_as_an_error() {
    let (operator, broker) = (Operator::new(), Broker::start(1, 3000));
    let (url, address) = (&operator.node.url, broker.lock().address);
    psql(url, "CREATE TABLE t AS SELECT 1 AS id");
    let options = "sasl_mechanism = 'SCRAM-SHA-512', sasl_user = 'a,b', sasl_password = 'c', check_destination = false";
    let job = psql(url, &format!("CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{address}' WITH ({options})"));
    wait_for_job(url, &job, "error", "malformed SCRAM message");
    assert!(broker.lock().login.contains("n,,n=a=2Cb,r="));
}

#[test]
#[cfg_attr(not(feature = "kafka"), ignore = "needs the feature kafka")]
fn kafka_gets_a_token_and_compressed_batches() {
    let (operator, broker) = (Operator::new(), Broker::start(1, 3000));
    let tokens = http_server(|head, body| {
        let is_known = head.contains("Basic YTpi") && body == "grant_type=client_credentials&scope=x+y";
        if is_known { (200, r#"{"access_token": "ticket"}"#) } else { (401, "") }
    });
    let create = |password: &str| {
        format!(
            "CREATE CHANGEFEED FOR TABLE t INTO 'kafka://{}' WITH (compression = gzip, sasl_mechanism = oauthbearer,
                 sasl_token_url = '{tokens}', sasl_scope = 'x y', sasl_user = a, sasl_password = '{password}',
                 sasl_extensions = 'logicalCluster=lkc-1, pool=p')",
            broker.lock().address
        )
    };
    psql(&operator.node.url, "CREATE TABLE t AS SELECT repeat('x', 5000) AS body");
    operator.fails_with(&format!("psql -Xc \"{}\"", create("wrong")), "gave no token: it answered 401");
    psql(&operator.node.url, &create("b"));
    wait_until(|| !broker.lock().partitions[0].is_empty());
    assert!(broker.lock().login.contains("auth=Bearer ticket\x01logicalCluster=lkc-1\x01pool=p\x01\x01"));
    for bad in ["auth=x", "a_b=c", "pool"] {
        let create = create("b").replace("pool=p", bad);
        operator.fails_with(&format!("psql -Xc \"{create}\""), "sasl_extensions must be");
    }
}

#[test]
fn a_feed_waits_at_a_bad_row_until_it_is_told_to_skip() {
    let (operator, received) = (Operator::new(), Arc::new(Mutex::new(Vec::<Value>::new())));
    let (url, log) = (&operator.node.url, received.clone());
    let hook = http_server(move |head, body| {
        if body.len() > 2000 {
            return (413, "");
        }
        if head.starts_with("POST /new ") && !head.contains("secret") {
            log.lock().extend(serde_json::from_str::<Vec<Value>>(body).unwrap());
        }
        (200, "")
    });
    psql(url, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 100), (3, 0), (4, 100)");
    let query = "SELECT repeat('x', 5000 / n) AS body FROM t";
    let job = psql(url, &format!("CREATE CHANGEFEED INTO '{hook}/old' WITH (authorization = 'secret') AS {query}"));
    wait_for_job(url, &job, "error", r#"is the row {"id":1} of cairn.public.t"#);

    psql(url, &format!("ALTER CHANGEFEED {job} INTO '{hook}/new' SET (on_error = skip)"));
    wait_for_job(
        url,
        &job,
        "result",
        r#"rows: 2; the last: division by zero. The feed cannot compute the row {"id":3}"#,
    );
    assert_eq!(received.lock().iter().map(|it| it["key"]["id"].as_i64().unwrap()).collect::<Vec<_>>(), [2, 4]);
    assert_eq!(psql(url, &format!("SELECT state, error FROM cairn.jobs WHERE job_id = {job}")), "running|\n");
}

#[test]
fn the_statements_try_the_destination_and_check_their_options() {
    let (operator, hook) = (Operator::new(), http_server(|_, _| (404, "")));
    let url = &operator.node.url;
    let fails = |sql: &str, error| operator.fails_with(&format!("psql -Xc \"{sql}\""), error);
    psql(url, "CREATE TABLE t (id int PRIMARY KEY); CREATE ROLE ann LOGIN IN ROLE pg_write_server_files");
    fails(&format!("CREATE CHANGEFEED FOR TABLE t INTO '{hook}'"), "it answered 404");
    operator.shell("mkdir -p external/blocked/.cairn-probe").unwrap();
    fails("CREATE CHANGEFEED FOR TABLE t INTO 'file:blocked'", "could not write");
    let job = psql(url, &format!("CREATE CHANGEFEED FOR TABLE t INTO '{hook}' WITH (check_destination = false)"));
    for (change, error) in [
        ("RESET (resolved)", "it answered 404"),
        ("SET (compression = gzip, check_destination = false)", "applies only to kafka://"),
        ("SET (on_error = ignore)", "retry or skip"),
        ("SET (resolved) RESET (resolved)", "conflicting"),
        ("SET (topic_prefix = other)", "not supported"),
    ] {
        fails(&format!("ALTER CHANGEFEED {job} {change}"), error);
    }
    let redirect = format!("ALTER CHANGEFEED {job} INTO 'file:out'");
    operator.fails_with(&format!("psql -XU ann -c \"{redirect}\""), "the owner of change feed");
    psql(url, &format!("CANCEL JOB {job}"));
    fails(&redirect, "is in state");
}

#[test]
fn a_feed_leaves_out_the_children_of_its_table_only_if_it_is_told_to() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(url, "CREATE TABLE city (name text); CREATE TABLE capital () INHERITS (city)");
    for feed in ["FOR TABLE city INTO 'file:parent'", "INTO 'file:query' AS SELECT name FROM city"] {
        operator.fails_with(&format!("psql -Xc \"CREATE CHANGEFEED {feed}\""), "without its child");
    }
    psql(url, "CREATE CHANGEFEED FOR TABLE city, capital INTO 'file:both'");
    psql(url, "CREATE CHANGEFEED FOR TABLE city INTO 'file:parent' WITH (omit_children)");
}

#[test]
fn a_key_with_another_spelling_is_deleted_and_created() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(url, "CREATE TABLE t (id numeric PRIMARY KEY, n int); INSERT INTO t VALUES (1.0, 1)");
    psql(url, "CREATE CHANGEFEED INTO 'file:out' AS SELECT n FROM t");
    psql(url, "UPDATE t SET id = 1.00");
    let lines = || operator.shell("cat external/out/*.ndjson").unwrap_or_default();
    wait_until(|| lines().lines().count() >= 3);
    let summary = |line: &str| {
        let message: Value = serde_json::from_str(line).unwrap();
        format!("{} {}", message["value"]["op"].as_str().unwrap(), message["key"]["id"])
    };
    assert_eq!(lines().lines().map(summary).collect::<Vec<_>>(), ["r 1.0", "d 1.0", "c 1.00"]);
}

#[test]
fn a_feed_follows_the_fields_of_a_composite_type() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(url, "CREATE TYPE triple AS (a int, b int, c int); CREATE TABLE t (p triple)");
    let feeds = ["(p).b AS b FROM t", "(p).a AS a FROM t", "p FROM t WHERE p <> '(1,2,3)'::triple"];
    let jobs = feeds.map(|query| psql(url, &format!("CREATE CHANGEFEED INTO 'file:out' AS SELECT {query}")));
    psql(url, "ALTER TYPE triple DROP ATTRIBUTE a");
    psql(url, "INSERT INTO t VALUES ('(2,3)')");
    for job in &jobs[1..] {
        wait_for_job(url, job, "error", "a composite type that the change feed");
    }
    let line = || operator.shell("cat external/out/*.ndjson").unwrap_or_default();
    wait_until(|| !line().is_empty());
    assert_eq!(serde_json::from_str::<Value>(&line()).unwrap()["value"]["after"].to_string(), r#"{"b":2}"#);
}

#[test]
fn a_whole_row_and_an_empty_array_survive_a_new_attribute_of_a_column() {
    let operator = Operator::new();
    let url = &operator.node.url;
    psql(url, "CREATE TYPE part AS (a int); CREATE TABLE t (p part, ps part[])");
    psql(url, "CREATE CHANGEFEED INTO 'file:out' AS SELECT t AS whole, coalesce(ps, '{}') AS ps FROM t");
    psql(url, "ALTER TYPE part ADD ATTRIBUTE b int");
    psql(url, "INSERT INTO t VALUES ('(1,2)')");
    let line = || operator.shell("cat external/out/*.ndjson").unwrap_or_default();
    wait_until(|| !line().is_empty());
    assert_eq!(serde_json::from_str::<Value>(&line()).unwrap()["value"]["after"]["whole"]["p"]["b"], 2);
}
