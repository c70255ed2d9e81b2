//! Which open transactions can go on after the leader that held their locks, or their own node, is cut off (protocol.md, rules
//! 19 and 59).

use std::time::Duration;

use env::Knobs;
use futures::future::join_all;
use node::Cluster;
use rpc::cluster::ClusterRequest;
use rpc::{Fate, Request};
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{connect, run, start_cluster};

const SCHEMA: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n int, code int UNIQUE);
    CREATE TABLE child (id int REFERENCES t);
    INSERT INTO t SELECT i, 0, i FROM generate_series(-9, 9) i";

const UPDATE: &str = "UPDATE t SET n = n + 1 WHERE id = @";

/// What a transaction does before the loss, what another one commits after it, and how the first one ends.
const CASES: [(&str, &str, &str); 8] = [
    (UPDATE, "", "0 rows"),
    (UPDATE, "SELECT FROM t WHERE id = @ FOR UPDATE", "0 rows"),
    (UPDATE, UPDATE, "40001"),
    // The row serves as a mutex for another row.
    (
        "UPDATE t SET n = 1 WHERE id = @; SELECT n FROM t WHERE id = -@",
        "SELECT FROM t WHERE id = @ FOR UPDATE; UPDATE t SET n = 1 WHERE id = -@",
        "40001",
    ),
    ("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; UPDATE t SET n = 1 WHERE id = @", "", "40001"),
    ("SELECT FROM t WHERE id = @ FOR NO KEY UPDATE", "", "40001"),
    ("SELECT FROM t WHERE id = @ FOR UPDATE; UPDATE t SET n = 1 WHERE id = @", "", "40001"),
    ("UPDATE t SET code = 100 WHERE id = @", "", "40001"),
];

/// The first node leads all ranges, and the client is connected to the second.
async fn led_by_first_node() -> (Cluster, Client) {
    let cluster = start_cluster(3, Knobs::default()).await;
    cluster.until_replicated().await;
    let other = connect(cluster.node(1)).await;
    other.batch_execute(SCHEMA).await.unwrap();
    for range in run(&other, "SELECT range_id FROM cairn.ranges").await.split(' ') {
        other.batch_execute(&format!("CALL cairn.move_leader({range}, 1)")).await.unwrap();
    }
    (cluster, other)
}

#[tokio::test(start_paused = true)]
async fn a_row_that_changes_under_a_lost_lock_is_not_reported_as_corruption() {
    let (cluster, other) = led_by_first_node().await;
    let mut holders = Vec::new();
    for (id, read) in [(1, "CHECK TABLE t"), (2, "SET enable_seqscan = off; SELECT n FROM t WHERE code >= 102")] {
        let holder = connect(cluster.node(1)).await;
        let delete = format!("BEGIN ISOLATION LEVEL READ COMMITTED; DELETE FROM t WHERE id = {id}");
        holder.batch_execute(&delete).await.unwrap();
        holders.push((holder, read));
    }
    cluster.network().isolate(&[cluster.address(0)]);
    sleep(Duration::from_secs(3)).await;
    other.batch_execute("UPDATE t SET code = 100 + id WHERE id IN (1, 2)").await.unwrap();
    for (holder, read) in holders {
        assert_eq!(run(&holder, read).await, "40001", "{read}");
    }
    other.batch_execute("CHECK TABLE t").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_error_that_a_lost_lock_may_have_caused_is_a_serialization_failure() {
    let (cluster, other) = led_by_first_node().await;
    // Each fails once another session has run it. The last one stands for an error in Parse.
    let cases = [
        "ALTER TABLE child ADD COLUMN note text",
        "CREATE TABLE added (id int)",
        "INSERT INTO t VALUES (100, 0, 100)",
        "DROP TABLE old",
        "SELECT",
    ];
    other.batch_execute("CREATE TABLE old ()").await.unwrap();
    other.batch_execute("CREATE TABLE migration (id int PRIMARY KEY)").await.unwrap();
    for range in run(&other, "SELECT range_id FROM cairn.ranges").await.split(' ') {
        other.batch_execute(&format!("CALL cairn.move_leader({range}, 1)")).await.unwrap();
    }
    let begin = |id: usize| format!("BEGIN ISOLATION LEVEL READ COMMITTED; INSERT INTO migration VALUES ({id})");
    let mut holders = Vec::new();
    for id in 0..cases.len() {
        holders.push(connect(cluster.node(1)).await);
        holders[id].batch_execute(&begin(id)).await.unwrap();
    }
    let unrivalled = connect(cluster.node(1)).await;
    unrivalled.batch_execute(&begin(cases.len())).await.unwrap();
    cluster.network().isolate(&[cluster.address(0)]);
    sleep(Duration::from_secs(30)).await;
    for (id, (holder, migration)) in holders.iter().zip(cases).enumerate() {
        other.batch_execute(&format!("{}; {migration}; COMMIT", begin(id))).await.unwrap();
        let error = match migration {
            "SELECT" => holder.prepare("SELECT missing FROM t").await.unwrap_err(),
            _ => holder.batch_execute(migration).await.unwrap_err(),
        };
        assert_eq!(error.code().unwrap().code(), "40001", "{migration}");
        holder.batch_execute("ROLLBACK").await.unwrap();
    }
    assert_eq!(run(&unrivalled, "SELECT 1 / 0").await, "22012");
}

#[tokio::test(start_paused = true)]
async fn weak_and_implicit_locks_are_checked_before_an_error_too() {
    let (cluster, other) = led_by_first_node().await;
    // What the holder does, what another transaction commits after the loss, and the holder's error.
    let cases = [
        ("INSERT INTO child VALUES (1)", "DELETE FROM t WHERE id = 1", "40001"),
        ("INSERT INTO child VALUES (2)", "UPDATE t SET n = 1 WHERE id = 2", "22012"),
        ("INSERT INTO t SELECT generate_series(2000, 3500)", "INSERT INTO t VALUES (3400)", "40001"),
        ("INSERT INTO t SELECT generate_series(4000, 7000, 2)", "INSERT INTO t VALUES (5001)", "22012"),
    ];
    let mut holders = Vec::new();
    for (before, ..) in cases {
        let holder = connect(cluster.node(1)).await;
        holder.batch_execute(&format!("BEGIN ISOLATION LEVEL READ COMMITTED; {before}")).await.unwrap();
        holders.push(holder);
    }
    cluster.network().isolate(&[cluster.address(0)]);
    sleep(Duration::from_secs(30)).await;
    for (holder, (before, between, state)) in holders.iter().zip(cases) {
        other.batch_execute(between).await.unwrap();
        assert_eq!(run(holder, "SELECT 1 / 0").await, state, "{before}, then {between}");
    }
}

/// An update reads its row twice if that has large values. The lock is lost in between.
#[tokio::test(start_paused = true)]
async fn an_update_does_not_take_the_large_values_of_a_later_version() {
    let (cluster, other) = led_by_first_node().await;
    let create = "CREATE TABLE doc (id int PRIMARY KEY, n int, body text);
        INSERT INTO doc SELECT id, 0, repeat('old', 100000) FROM generate_series(1, 6) id";
    other.batch_execute(create).await.unwrap();
    for range in run(&other, "SELECT range_id FROM cairn.ranges").await.split(' ') {
        other.batch_execute(&format!("CALL cairn.move_leader({range}, 1)")).await.unwrap();
    }
    let update = async |(id, level): (u32, &str), column: &str| {
        let holder = connect(cluster.node(1)).await;
        holder.batch_execute(&format!("BEGIN ISOLATION LEVEL {level}; SELECT FROM child")).await.unwrap();
        run(&holder, &format!("UPDATE doc SET {column} = length(pg_sleep(8)::text) WHERE id + 0 = {id}")).await
    };
    let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
    let keeping = join_all((1..).zip(levels).map(|case| update(case, "n")));
    let replacing = join_all((4..).zip(levels).map(|case| update(case, "body")));
    let overwrite = async {
        sleep(Duration::from_secs(1)).await;
        cluster.network().isolate(&[cluster.address(0)]);
        sleep(Duration::from_secs(3)).await;
        other.batch_execute("UPDATE doc SET body = repeat('new', 100000)").await.unwrap();
    };
    let (keeping, replacing, ()) = tokio::join!(keeping, replacing, overwrite);
    assert_eq!([keeping, replacing].concat(), ["40001"; 6]);
    other.batch_execute("CHECK TABLE doc").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_an_undisturbed_serializable_update_outlives_its_lock() {
    let (cluster, other) = led_by_first_node().await;
    let of_row = |text: &str, id: usize| text.replace('@', &id.to_string());
    let mut holders = Vec::new();
    for (id, (before, ..)) in (1..).zip(CASES) {
        let holder = connect(cluster.node(1)).await;
        holder.batch_execute(&format!("BEGIN; {}", of_row(before, id))).await.unwrap();
        holders.push(holder);
    }
    cluster.network().isolate(&[cluster.address(0)]);
    sleep(Duration::from_secs(3)).await;
    for (id, (holder, (before, between, outcome))) in (1..).zip(holders.iter().zip(CASES)) {
        other.batch_execute(&of_row(between, id)).await.unwrap();
        // The foreign key locks the row again, at its new leader.
        let end = of_row("INSERT INTO child VALUES (@); COMMIT", id);
        assert_eq!(run(holder, &end).await, outcome, "{before}, then {between}");
    }
    assert_eq!(run(&other, "SELECT n FROM t WHERE id > 0 ORDER BY id").await, "1 1 1 0 0 0 0 0 0");
}

#[tokio::test(start_paused = true)]
async fn a_table_lock_is_not_granted_beside_a_writer_that_the_new_leader_does_not_know() {
    let (cluster, writer) = led_by_first_node().await;
    let locker = connect(cluster.node(1)).await;
    writer.batch_execute("BEGIN; UPDATE t SET n = 1 WHERE id = 1").await.unwrap();
    locker.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED; SELECT FROM child").await.unwrap();
    let lose_leader = async {
        sleep(Duration::from_millis(300)).await;
        cluster.network().isolate(&[cluster.address(0)]);
    };
    let (outcome, ()) = tokio::join!(run(&locker, "LOCK TABLE t IN SHARE MODE"), lose_leader);
    assert_eq!(outcome, "40001");
}

#[tokio::test(start_paused = true)]
async fn a_table_lock_is_validated_although_its_statement_has_restarted() {
    let (cluster, writer) = led_by_first_node().await;
    let locker = connect(cluster.node(1)).await;
    writer.batch_execute("BEGIN; UPDATE t SET n = 1 WHERE id = 1").await.unwrap();
    locker.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED; SELECT FROM child").await.unwrap();
    let commit = async {
        sleep(Duration::from_millis(300)).await;
        writer.batch_execute("COMMIT").await
    };
    tokio::try_join!(locker.batch_execute("LOCK TABLE t IN SHARE MODE"), commit).unwrap();
    cluster.network().isolate(&[cluster.address(0)]);
    sleep(Duration::from_secs(3)).await;
    writer.batch_execute("UPDATE t SET n = 2 WHERE id = 1").await.unwrap();
    assert_eq!(run(&locker, "COMMIT").await, "40001");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_counted_as_dead_respects_the_table_locks_that_it_has_missed() {
    let (cluster, locker) = led_by_first_node().await;
    let writer = connect(cluster.node(2)).await;
    writer.batch_execute("SET lock_timeout = '1s'").await.unwrap();
    cluster.network().isolate(&[cluster.address(2)]);
    sleep(Duration::from_secs(8)).await;
    locker.batch_execute("BEGIN; LOCK TABLE t IN SHARE MODE").await.unwrap();
    cluster.network().heal();
    let outcome = run(&writer, "BEGIN; INSERT INTO t VALUES (50, 0, 50); COMMIT").await;
    // The node may still believe that there is no quorum.
    assert!(["55P03", "57P03"].contains(&outcome.as_str()), "{outcome}");
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_the_advisory_lock_that_it_has_lost() {
    let (cluster, successor) = led_by_first_node().await;
    let (holder, bystander) = (connect(cluster.node(2)).await, connect(cluster.node(2)).await);
    holder.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    cluster.network().isolate(&[cluster.address(2)]);
    successor.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    cluster.network().heal();
    holder.batch_execute("UPDATE t SET n = 1").await.unwrap_err();
    sleep(Duration::from_secs(10)).await;
    assert!(holder.is_closed());
    assert_eq!(run(&bystander, "SELECT sum(n) FROM t").await, "0");
}

/// The third node's heartbeats fail, and so do the announcements to it. All else works, so it does not learn that it is dead.
fn silence_third_node(cluster: &Cluster) {
    let address = cluster.address(2).to_owned();
    cluster.network().set_message_filter(move |passage| match passage.request.filter(|_| !passage.is_answer) {
        Some(Request::Cluster(request)) if request.is_heartbeat() && passage.from == address => Fate::Refuse,
        Some(Request::Cluster(ClusterRequest::Sessions { .. })) if passage.to == address => Fate::Refuse,
        _ => Fate::Deliver,
    });
}

#[tokio::test(start_paused = true)]
async fn the_open_transactions_of_a_node_that_was_dead_fail() {
    let (cluster, locker) = led_by_first_node().await;
    let (reader, historic) = (connect(cluster.node(2)).await, connect(cluster.node(2)).await);
    sleep(Duration::from_secs(2)).await;
    reader.batch_execute("BEGIN; TABLE t").await.unwrap();
    historic.batch_execute("BEGIN AS OF SYSTEM TIME '-1s'; TABLE t").await.unwrap();
    silence_third_node(&cluster);
    locker.batch_execute("BEGIN; LOCK TABLE t; COMMIT").await.unwrap();
    cluster.network().heal();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(run(&reader, "SELECT count(*) FROM t").await, "40001");
    assert_eq!(run(&reader, "ROLLBACK; SELECT count(*) FROM t").await, "19");
    assert_eq!(run(&historic, "SELECT count(*) FROM t").await, "19");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_be_dead_commits_nothing() {
    let (cluster, locker) = led_by_first_node().await;
    let (writer, holder) = (connect(cluster.node(2)).await, connect(cluster.node(2)).await);
    // The leader of the rows must not hear of the death either.
    locker.batch_execute("CALL cairn.move_leader(2, 3)").await.unwrap();
    writer.batch_execute("BEGIN; INSERT INTO t VALUES (50, 0, 50)").await.unwrap();
    holder.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(1); INSERT INTO child VALUES (NULL)").await.unwrap();
    silence_third_node(&cluster);
    locker.batch_execute("BEGIN; LOCK TABLE t IN SHARE MODE; SELECT pg_advisory_lock(1)").await.unwrap();
    let outcomes = tokio::join!(run(&writer, "COMMIT"), run(&holder, "COMMIT"));
    assert_eq!([outcomes.0, outcomes.1], ["57P03"; 2]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_the_whole_cluster_ends_no_transaction() {
    let (cluster, holder) = led_by_first_node().await;
    holder.batch_execute("SELECT pg_advisory_lock(1); BEGIN; TABLE t").await.unwrap();
    cluster.network().set_message_filter(|_| Fate::Drop);
    sleep(Duration::from_secs(10)).await;
    cluster.network().heal();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(run(&holder, "INSERT INTO t VALUES (50, 0, 50); COMMIT; SELECT count(*) FROM t").await, "20");
}

#[tokio::test(start_paused = true)]
async fn a_later_leader_tells_a_node_that_it_was_dead() {
    let (cluster, successor) = led_by_first_node().await;
    let holder = connect(cluster.node(2)).await;
    holder.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    silence_third_node(&cluster);
    successor.batch_execute("SELECT pg_advisory_lock(1)").await.unwrap();
    successor.batch_execute("CALL cairn.move_leader(1, 2)").await.unwrap();
    cluster.network().heal();
    sleep(Duration::from_secs(3)).await;
    assert!(holder.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_dead_once_is_not_skipped_while_it_is_live() {
    let (cluster, locker) = led_by_first_node().await;
    let writer = connect(cluster.node(2)).await;
    locker.batch_execute("BEGIN; SET lock_timeout = '2s'; TABLE child").await.unwrap();
    silence_third_node(&cluster);
    sleep(Duration::from_secs(8)).await;
    cluster.network().heal();
    sleep(Duration::from_secs(2)).await;
    writer.batch_execute("BEGIN; INSERT INTO t VALUES (50, 0, 50)").await.unwrap();
    silence_third_node(&cluster);
    assert_eq!(run(&locker, "LOCK TABLE t IN SHARE MODE").await, "55P03");
}

#[tokio::test(start_paused = true)]
async fn a_starting_node_learns_of_the_table_locks_before_its_first_heartbeat() {
    let (mut cluster, locker) = led_by_first_node().await;
    cluster.stop(2).await;
    sleep(Duration::from_secs(8)).await;
    silence_third_node(&cluster);
    cluster.launch(2).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    locker.batch_execute("BEGIN; LOCK TABLE t IN SHARE MODE").await.unwrap();
    cluster.network().heal();
    cluster.node(2).until_ready().await;
    let writer = connect(cluster.node(2)).await;
    assert_eq!(run(&writer, "SET lock_timeout = '1s'; INSERT INTO t VALUES (50, 0, 50)").await, "55P03");
}

#[tokio::test(start_paused = true)]
async fn a_deadlock_of_advisory_locks_that_have_outlived_their_queues_is_detected() {
    for other_node in [1, 2] {
        let (cluster, one) = led_by_first_node().await;
        let two = connect(cluster.node(other_node)).await;
        one.batch_execute("SET lock_timeout = '20s'; SELECT pg_advisory_lock(1)").await.unwrap();
        two.batch_execute("SET lock_timeout = '20s'; SELECT pg_advisory_lock(2)").await.unwrap();
        cluster.network().isolate(&[cluster.address(0)]);
        sleep(Duration::from_secs(3)).await;
        let lock = async |client: &Client, key: u32| {
            let outcome = run(client, &format!("SELECT 'locked' FROM pg_advisory_lock({key})")).await;
            client.batch_execute("SELECT pg_advisory_unlock_all()").await.unwrap();
            outcome
        };
        let mut outcomes = <[String; 2]>::from(tokio::join!(lock(&one, 2), lock(&two, 1)));
        outcomes.sort();
        assert_eq!(outcomes, ["40P01", "locked"]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_advisory_lock_that_has_outlived_its_queue_closes_no_cycle_after_its_release() {
    let (cluster, one) = led_by_first_node().await;
    let two = connect(cluster.node(1)).await;
    one.batch_execute("SET lock_timeout = '20s'; SELECT pg_advisory_lock(1), pg_advisory_lock(3)").await.unwrap();
    two.batch_execute("SET lock_timeout = '20s'; SELECT pg_advisory_lock(2)").await.unwrap();
    cluster.network().isolate(&[cluster.address(0)]);
    sleep(Duration::from_secs(3)).await;
    let releasing =
        one.batch_execute("SELECT pg_sleep(1.01); SELECT pg_advisory_unlock(1); SELECT pg_advisory_lock(2)");
    let waiting = two.batch_execute("SELECT pg_advisory_lock(1); SELECT pg_advisory_unlock_all()");
    tokio::try_join!(releasing, waiting).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_wait_at_another_node_is_not_granted_later() {
    const EXCLUSIVE: &str = "SELECT pg_advisory_xact_lock(1)";
    const SHARED: &str = "SELECT pg_advisory_xact_lock_shared(1)";
    let (cluster, waiter) = led_by_first_node().await;
    let holder = connect(cluster.node(0)).await;
    for (held, earlier, awaited) in [
        (EXCLUSIVE, "SELECT pg_advisory_xact_lock(2)", EXCLUSIVE),
        (SHARED, SHARED, EXCLUSIVE),
        ("TABLE t", "SELECT 1", "LOCK t"),
        ("LOCK t", "SELECT 1", "TABLE t"),
    ] {
        let begin = format!("BEGIN; SET LOCAL lock_timeout = '1s'; {held}");
        holder.batch_execute(&begin).await.unwrap();
        let savepoint = format!("BEGIN; {earlier}; SAVEPOINT s; SET LOCAL statement_timeout = '1s'");
        waiter.batch_execute(&savepoint).await.unwrap();
        assert_eq!(run(&waiter, awaited).await, "57014", "{awaited}");
        waiter.batch_execute("ROLLBACK TO s").await.unwrap();
        holder.batch_execute("ROLLBACK").await.unwrap();
        sleep(Duration::from_secs(1)).await;
        holder.batch_execute(&begin).await.expect(awaited);
        holder.batch_execute("ROLLBACK").await.unwrap();
        waiter.batch_execute("ROLLBACK").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_advisory_lock_that_ends_during_an_outage_is_released_afterwards() {
    let (cluster, successor) = led_by_first_node().await;
    let holder = connect(cluster.node(1)).await;
    holder.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(1)").await.unwrap();
    cluster.network().set_message_filter(|_| Fate::Drop);
    holder.batch_execute("ROLLBACK").await.unwrap();
    cluster.network().heal();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(run(&successor, "SET lock_timeout = '20s'; SELECT 'locked' FROM pg_advisory_lock(1)").await, "locked");
}
