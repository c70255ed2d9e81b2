//! Transactions that a far node runs on its own replicas, and has validated once.

use std::time::Duration;

use futures::join;
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::regions::{self, lag_behind, move_apart, round_trips};
use crate::sql_client::{check, connect, execute, run};

const SCHEMA: &str = "
    CREATE TABLE customer (id serial PRIMARY KEY, email text UNIQUE, balance int NOT NULL DEFAULT 0);
    CREATE TABLE stock (item int PRIMARY KEY, count int CHECK (count >= 0));
    CREATE TABLE orders (id serial PRIMARY KEY, customer int NOT NULL REFERENCES customer, item int REFERENCES stock);
    CREATE INDEX ON orders (customer);
    CREATE TABLE note (id int GENERATED ALWAYS AS IDENTITY (CACHE 100) PRIMARY KEY, customer int REFERENCES customer);
    INSERT INTO customer (email) SELECT 'c' || n FROM generate_series(1, 9) n;
    INSERT INTO stock SELECT generate_series(1, 9), 1000;
    GRANT ALL ON ALL TABLES IN SCHEMA public TO app; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO app";

const PURCHASE: [&str; 4] = [
    "SELECT balance FROM customer WHERE email = 'c1'",
    "INSERT INTO orders (customer, item) VALUES (1, 2)",
    "UPDATE stock SET count = count - 1 WHERE item = 2",
    "UPDATE customer SET balance = balance + 5 WHERE id = 1",
];

/// Longer than any of the statements below takes.
const LAG: Duration = Duration::from_secs(3);

/// The far client has an ordinary role.
async fn start() -> (Cluster, Client, Client) {
    let (cluster, near, far) = regions::start().await;
    let splits = ["ALTER TABLE stock SPLIT AT VALUES (0)", "ALTER TABLE orders SPLIT AT VALUES (0)"];
    execute(&near, &[SCHEMA, splits[0], splits[1]]).await;
    far.batch_execute("SET ROLE app").await.unwrap();
    move_apart(&cluster);
    sleep(Duration::from_secs(6)).await;
    (cluster, near, far)
}

/// Sends each message in turn, five times over. Returns the round trips of each time but the first.
async fn cost(client: &Client, messages: &[&str]) -> Vec<u32> {
    let mut costs = Vec::new();
    for _ in 0..5 {
        costs.push(round_trips(execute(client, messages)).await.1);
    }
    costs.split_off(1)
}

#[tokio::test(start_paused = true)]
async fn a_statement_or_a_message_takes_one_round_trip() {
    let (_cluster, near, far) = start().await;
    let purchase = PURCHASE.join("; ");
    for text in [
        "SELECT count(*) FROM orders o JOIN customer c ON c.id = o.customer WHERE c.email = 'c1'",
        "INSERT INTO stock VALUES (3, 1) ON CONFLICT (item) DO UPDATE SET count = stock.count + 1",
        "INSERT INTO customer (email) VALUES ('c2') ON CONFLICT (email) DO UPDATE SET balance = customer.balance + 1",
        "INSERT INTO orders (customer, item) VALUES (2, 3) RETURNING id",
        "INSERT INTO note (customer) SELECT id FROM customer WHERE email = 'c3'",
        "DELETE FROM orders WHERE customer = 4",
        &purchase,
        &format!("BEGIN ISOLATION LEVEL READ COMMITTED; {purchase}; COMMIT"),
    ] {
        assert_eq!(cost(&far, &[text]).await, [1; 4], "{text}");
    }
    let join =
        far.prepare("SELECT count(*) FROM orders o JOIN stock USING (item) WHERE o.customer = $1").await.unwrap();
    // The first plan loads the statistics of the tables.
    far.query_one(&join, &[&1]).await.unwrap();
    let (row, trips) = round_trips(far.query_one(&join, &[&1])).await;
    assert_eq!((row.unwrap().get::<_, i64>(0), trips), (10, 1));
    assert_eq!(round_trips(far.query("SELECT * FROM orders JOIN stock USING (item)", &[])).await.1, 1);
    check(
        &near,
        &[
            ("SELECT balance FROM customer WHERE id <= 2 ORDER BY id", "50 5"),
            ("SELECT count FROM stock WHERE item IN (2, 3) ORDER BY item", "990 1005"),
            ("SELECT count(*), max(id) FROM orders", "15 15"),
        ],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn each_insert_into_a_table_without_a_key_keeps_its_row() {
    let (_cluster, near, far) = start().await;
    let create = "CREATE TABLE event (n int); CREATE INDEX ON event (n); GRANT ALL ON event TO app;
        CREATE FUNCTION log(int) RETURNS void LANGUAGE sql AS 'INSERT INTO event VALUES ($1)'";
    near.batch_execute(create).await.unwrap();
    // An insert is forwarded only if that saves the request for a timestamp.
    for range in run(&near, "SELECT range_id FROM cairn.ranges").await.split(' ') {
        near.batch_execute(&format!("CALL cairn.move_leader({range}, 2)")).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    let speculative = ["BEGIN; INSERT INTO event VALUES (@); COMMIT", "INSERT INTO event SELECT @", "SELECT log(@)"];
    let inserts = speculative.into_iter().flat_map(|insert| ["INSERT INTO event VALUES (@)", insert]);
    for (n, insert) in (1..=30).zip(inserts.cycle()) {
        far.batch_execute(&insert.replace('@', &n.to_string())).await.unwrap();
    }
    for path in ["forwarded statement", "validated commit"] {
        let uses = run(&far, &format!("SELECT uses FROM cairn.fast_paths WHERE name = '{path}'")).await;
        assert!(uses.parse::<u32>().unwrap() >= 10, "{path}: {uses}");
    }
    assert_eq!(run(&near, "SELECT count(DISTINCT n) FROM event").await, "30");
    near.batch_execute("CHECK TABLE event").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn transaction_ids_ascend_wherever_they_are_read() {
    let (_cluster, near, far) = start().await;
    let create = "CREATE TABLE outbox (n int PRIMARY KEY, xid xid8 DEFAULT pg_current_xact_id());
        CREATE TABLE audited (n int PRIMARY KEY);
        CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS
            $$ DECLARE id xid8 := pg_current_xact_id(); BEGIN INSERT INTO outbox VALUES (NEW.n, id); RETURN NEW; END $$;
        CREATE TRIGGER audit BEFORE INSERT ON audited FOR EACH ROW EXECUTE FUNCTION audit();
        GRANT ALL ON outbox, audited TO app";
    near.batch_execute(create).await.unwrap();
    let mut numbers = 1..;
    let mut with_number = |text: &str| text.replace('@', &numbers.next().unwrap().to_string());
    let insert = "INSERT INTO outbox (n) VALUES (@)";
    for text in [
        insert,
        "INSERT INTO audited VALUES (@)",
        "INSERT INTO outbox SELECT @, txid_current()::text::xid8 FROM stock WHERE item = 1",
        "BEGIN; UPDATE stock SET count = 1 WHERE item = 1; INSERT INTO outbox (n) VALUES (@); COMMIT",
        "SELECT repeat('x', 2000000) FROM stock WHERE item = 1; INSERT INTO outbox (n) VALUES (@)",
    ] {
        for _ in 0..3 {
            near.batch_execute(&with_number(insert)).await.unwrap();
            far.batch_execute(&with_number(text)).await.unwrap();
        }
    }

    // An optimistic block cannot change its id once it has begun. Its retry is an ordinary transaction.
    execute(&far, &["SET cairn.execution = 'optimistic'"]).await;
    for outcome in ["40001", "1 rows", "1 rows"] {
        near.batch_execute(&with_number(insert)).await.unwrap();
        execute(&far, &["BEGIN", PURCHASE[2]]).await;
        assert_eq!(run(&far, &with_number(insert)).await, outcome);
        execute(&far, &["COMMIT"]).await;
    }
    let in_order = "SELECT count(*), array_agg(n ORDER BY xid) = array_agg(n ORDER BY n) FROM outbox";
    assert_eq!(run(&near, in_order).await, "35 t");
}

#[tokio::test(start_paused = true)]
async fn a_lock_waits_no_longer_than_its_statement_allows() {
    let (_cluster, near, far) = start().await;
    let create = "CREATE FUNCTION take() RETURNS text LANGUAGE plpgsql SET lock_timeout = '300ms' AS $$ BEGIN
        UPDATE stock SET count = 0 WHERE item = 1; RETURN 'taken'; EXCEPTION WHEN lock_not_available THEN RETURN 'busy'; END $$";
    execute(&near, &[create, "BEGIN", "SELECT FROM stock WHERE item = 1 FOR UPDATE"]).await;
    execute(&far, &["SET statement_timeout = '30s'"]).await;
    let nowait = "WITH job AS (SELECT item FROM stock WHERE item = 1 FOR UPDATE NOWAIT) INSERT INTO orders (customer, item) SELECT 1, item FROM job";
    let lock = "SELECT count FROM stock WHERE item = 1 FOR UPDATE NOWAIT";
    for then in ["SELECT ''", "SELECT pg_notify('jobs', '')", "SELECT pg_advisory_xact_lock(1)"] {
        assert_eq!(run(&far, &format!("{lock}; {then}")).await, "55P03", "{then}");
        assert_eq!(run(&far, &format!("SELECT take(); {then}")).await.trim(), "busy", "{then}");
    }
    execute(&far, &["SET cairn.execution = 'optimistic'", "BEGIN", PURCHASE[2]]).await;
    check(&far, &[(nowait, "55P03"), ("ROLLBACK", "0 rows")]).await;
    let update = "UPDATE stock SET count = 0 WHERE item = 1";
    execute(&far, &["BEGIN", "SET LOCAL lock_timeout = '1s'", update, "SET LOCAL lock_timeout = 0"]).await;
    assert_eq!(run(&far, "SELECT pg_advisory_xact_lock(1)").await, "55P03");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_sees_the_sequence_values_that_it_has_taken() {
    let (_cluster, _near, far) = start().await;
    let insert = "INSERT INTO orders (customer, item) SELECT 1, 1 RETURNING id";
    for read in ["last_value FROM orders_id_seq", "last_value FROM pg_sequences WHERE sequencename = 'orders_id_seq'"] {
        execute(&far, &[insert; 3]).await;
        let values = run(&far, &format!("{insert}; SELECT {read}")).await;
        assert!(values.split_once(' ').is_some_and(|(id, last_value)| id == last_value), "{read}: {values}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_stays_ready() {
    let (_cluster, _near, far) = start().await;
    let query = ["SELECT count(*) FROM stock"];
    execute(&far, &query).await;
    for pause in 1..12 {
        sleep(Duration::from_millis(pause * 1300)).await;
        assert_eq!(round_trips(execute(&far, &query)).await.1, 1, "after pause {pause}");
    }
}

#[tokio::test(start_paused = true)]
async fn serial_keys_ascend_without_gaps_whoever_takes_them() {
    let (_cluster, near, far) = start().await;
    let insert = |item: &str| format!("INSERT INTO orders (customer, item) SELECT 1, {item} RETURNING id");
    let mut costs = Vec::new();
    for (id, client) in (1..).zip([&far, &far, &near, &far, &far, &far]) {
        let (value, trips) = round_trips(run(client, &insert("1"))).await;
        assert_eq!(value, id.to_string());
        costs.push(trips);
        sleep(Duration::from_millis(100)).await;
    }
    // The first one also finds out that the range has been split.
    assert_eq!(costs, [3, 1, 0, 2, 2, 1]);
    // As in PostgreSQL, a failed statement takes one value, and a rollback does not return the result of a query.
    check(&far, &[(&insert("99"), "23503"), (&insert("1"), "8"), ("SET cairn.execution = 'optimistic'", "0 rows")])
        .await;
    check(&far, &[("BEGIN", "0 rows"), ("SELECT nextval('orders_id_seq')", "9"), ("ROLLBACK", "0 rows")]).await;
    assert_eq!(run(&near, &insert("1")).await, "10");
}

#[tokio::test(start_paused = true)]
async fn an_optimistic_transaction_takes_one_round_trip_and_fails_instead_of_waiting() {
    let (_cluster, near, far) = start().await;
    let block = [&["BEGIN"], &PURCHASE[..], &["COMMIT"]].concat();
    assert!(cost(&far, &block).await.iter().all(|trips| *trips > 5));
    far.batch_execute("SET cairn.execution = 'optimistic'").await.unwrap();
    assert_eq!(cost(&far, &block).await, [1; 4]);

    execute(&far, &block[..5]).await;
    assert_eq!(run(&near, "UPDATE stock SET count = 7 WHERE item = 2").await, "1 rows");
    assert_eq!(run(&far, "COMMIT").await, "40001");
    check(&near, &[("SELECT count FROM stock WHERE item = 2", "7"), ("SELECT count(*) FROM orders", "10")]).await;

    // Only the existence of a foreign key's parent matters.
    execute(&far, &["BEGIN", "INSERT INTO orders (customer) VALUES (5)"]).await;
    execute(&near, &["UPDATE customer SET balance = 1 WHERE id = 5"]).await;
    execute(&far, &["COMMIT", "BEGIN", "INSERT INTO orders (customer) VALUES (6)"]).await;
    execute(&near, &["DELETE FROM customer WHERE id = 6"]).await;
    assert_eq!(run(&far, "COMMIT").await, "40001");
}

/// A write of a row with large values reads it twice, and must not combine two versions.
#[tokio::test(start_paused = true)]
async fn a_speculative_transaction_never_sees_a_locked_row_change() {
    let (_cluster, near, far) = start().await;
    let lock = "INSERT INTO stock VALUES (4, 0) ON CONFLICT (item) DO UPDATE SET count = 0 WHERE stock.count < 0";
    execute(&far, &["SET cairn.execution = 'optimistic'", "BEGIN", lock, lock]).await;
    execute(&near, &["UPDATE stock SET count = 7 WHERE item = 4"]).await;
    sleep(LAG).await;
    assert_eq!(run(&far, lock).await, "40001");
}

#[tokio::test(start_paused = true)]
async fn an_optimistic_transaction_goes_on_as_an_ordinary_one() {
    let (_cluster, near, far) = start().await;
    far.batch_execute("SET cairn.execution = 'optimistic'").await.unwrap();
    for (statement, outcome) in [
        ("SELECT count FROM stock WHERE item = 4 FOR UPDATE", "1000"),
        ("SELECT pg_try_advisory_xact_lock(1)", "t"),
        ("DECLARE c CURSOR FOR SELECT 1", "0 rows"),
        ("SELECT 1 / (count - 1000) FROM stock WHERE item = 4", "22012"),
    ] {
        execute(&far, &["BEGIN", "INSERT INTO note (customer) VALUES (7)", "SAVEPOINT s"]).await;
        check(&far, &[(statement, outcome), ("ROLLBACK TO s", "0 rows")]).await;
        // The lock of the first statement has been taken, and has outlasted the rollback.
        assert_eq!(run(&near, "SELECT 1 FROM customer WHERE id = 7 FOR UPDATE NOWAIT").await, "55P03", "{statement}");
        execute(&far, &["COMMIT"]).await;
    }
    assert_eq!(run(&near, "SELECT count(*) FROM note").await, "4");

    // A transaction that has failed to go on cannot commit what it has written.
    execute(&far, &["BEGIN", "UPDATE stock SET count = count + 1 WHERE item = 5", "SAVEPOINT s"]).await;
    execute(&near, &["UPDATE stock SET count = 0 WHERE item = 5"]).await;
    check(&far, &[("SELECT pg_try_advisory_xact_lock(1)", "40001"), ("ROLLBACK TO s", "0 rows"), ("COMMIT", "40001")])
        .await;

    // The earlier reads still count when the statement at which it has gone on restarts.
    execute(&near, &["BEGIN", "UPDATE stock SET count = 1 WHERE item IN (6, 7)"]).await;
    execute(&far, &["BEGIN", "SELECT count FROM stock WHERE item = 6"]).await;
    let committer = async {
        sleep(Duration::from_secs(2)).await;
        execute(&near, &["COMMIT"]).await;
    };
    assert_eq!(join!(run(&far, "SELECT count FROM stock WHERE item = 7 FOR UPDATE"), committer).0, "40001");
    execute(&far, &["ROLLBACK"]).await;

    // A change of the catalog that does not concern it only costs time.
    execute(&far, &["BEGIN", PURCHASE[2]]).await;
    execute(&near, &["CREATE TABLE other ()"]).await;
    execute(&far, &["COMMIT"]).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_outdated_reaches_the_client() {
    let (cluster, near, far) = start().await;
    let noisy = "CREATE FUNCTION noisy() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
        IF (SELECT count FROM stock WHERE item = 6) > 0 THEN PERFORM setval('orders_id_seq', 500); END IF; RETURN 0; END $$";
    near.batch_execute(noisy).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    lag_behind(&cluster, LAG);
    for (change, statement, expected) in [
        ("UPDATE stock SET count = 1 WHERE item = 1", "SELECT sum(count) FROM stock WHERE item < 3", "1001"),
        ("DELETE FROM stock WHERE item = 9", "INSERT INTO stock SELECT 9, 9", "1 rows"),
        ("UPDATE stock SET count = 2 WHERE item = 3", "SELECT 8 / (1000 - sum(count)) FROM stock WHERE item = 3", "0"),
        ("DELETE FROM customer WHERE id = 8", "INSERT INTO note (customer) SELECT 8", "23503"),
        ("UPDATE stock SET count = 4 WHERE item = 4", "SELECT count FROM stock WHERE item = 4; SELECT 1 / 0", "22012"),
        ("UPDATE stock SET count = 5 WHERE item = 5", "SELECT count FROM stock WHERE item = 5; SELECT 6", "5 6"),
        ("UPDATE stock SET count = 0 WHERE item = 6", "SELECT noisy(), nextval('orders_id_seq')", "0 1"),
    ] {
        near.batch_execute(change).await.unwrap();
        assert_eq!(run(&far, statement).await, expected, "{statement}");
    }

    // The rows exceed the connection's buffer.
    near.batch_execute("UPDATE stock SET count = 70000 WHERE item = 7").await.unwrap();
    let messages =
        far.simple_query("SELECT repeat('x', count * 40) FROM stock WHERE item = 7; SELECT ''").await.unwrap();
    let length = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::len),
        _ => None,
    };
    assert_eq!(Vec::from_iter(messages.iter().filter_map(length)), [2_800_000, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_withheld_result_arrives_whole() {
    let (_cluster, _near, far) = start().await;
    // Both exceed the connection's buffer.
    for rows in [1000, 100_000] {
        let text = format!("SELECT repeat('x', 100) FROM stock, generate_series(1, {rows}) WHERE item = 7; SELECT ''");
        let messages = far.simple_query(&text).await.unwrap();
        assert_eq!(messages.iter().filter(|it| matches!(it, SimpleQueryMessage::Row(_))).count(), rows + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_validation_respects_the_locks_of_the_primary_region() {
    let (cluster, near, far) = start().await;
    let upsert =
        "INSERT INTO stock VALUES (1, 0) ON CONFLICT (item) DO UPDATE SET count = stock.count + 1 RETURNING count";
    for (lock, result) in
        [("SELECT 1 FROM stock WHERE item = 1 FOR UPDATE", "11"), ("LOCK stock IN EXCLUSIVE MODE", "11")]
    {
        execute(&near, &["BEGIN", lock]).await;
        let holder = async {
            sleep(Duration::from_secs(3)).await;
            execute(&near, &["UPDATE stock SET count = 10 WHERE item = 1", "COMMIT"]).await;
        };
        assert_eq!(join!(run(&far, upsert), holder).0, result, "{lock}");
    }
    // The table lock waits for an optimistic transaction, which then commits from its own node.
    execute(&far, &["SET cairn.execution = 'optimistic'", "BEGIN", upsert]).await;
    let locker = connect(cluster.node(2)).await;
    let committer = async {
        sleep(Duration::from_secs(2)).await;
        run(&far, "COMMIT").await
    };
    let locked = run(&locker, "BEGIN; LOCK stock; SELECT count FROM stock WHERE item = 1; COMMIT");
    assert_eq!(join!(committer, locked), ("0 rows".to_owned(), "12".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_lost_response_is_settled_at_the_write_scope() {
    let (cluster, near, far) = start().await;
    far.batch_execute("SET cairn.execution = 'optimistic'").await.unwrap();
    for (loses_response, outcome, count) in [(true, "0 rows", "999"), (false, "40001", "999")] {
        execute(&far, &["BEGIN", PURCHASE[2]]).await;
        cluster.network().set_message_filter(move |passage| {
            let is_forward = passage.request.is_some_and(|request| crate::sql_client::name(request) == "forward");
            if is_forward && passage.is_answer == loses_response { rpc::Fate::Drop } else { rpc::Fate::Deliver }
        });
        assert_eq!(run(&far, "COMMIT").await, outcome);
        assert_eq!(run(&near, "SELECT count FROM stock WHERE item = 2").await, count);
    }
}
