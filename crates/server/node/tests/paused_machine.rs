//! A node whose machine was paused with its monotonic clock serves nothing that is outdated (protocol.md, rule 30). Either its
//! wall clock shows the pause, or leases are off. A short pause aborts nothing (rule 47).

use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Host, Knobs, Mono};
use node::{Cluster, ClusterOptions};
use rpc::Fate;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::cluster::options;
use crate::host::TestHost;
use crate::sql_client::{connect, execute, run};

/// A machine that a hypervisor can pause.
struct Machine {
    host: Arc<TestHost>,
    hides_pauses_from_wall_clock: bool,
    pauses: Arc<Mutex<Pauses>>,
}

#[derive(Default)]
struct Pauses {
    since: Option<Mono>,
    total: Duration,
    parked: Vec<Waker>,
}

impl Machine {
    fn pause(&self) {
        self.pauses.lock().since = Some(self.host.mono());
    }

    fn resume(&self) {
        let pauses = &mut *self.pauses.lock();
        pauses.total += self.host.mono().since(pauses.since.take().unwrap());
        pauses.parked.drain(..).for_each(Waker::wake);
    }
}

impl Host for Machine {
    fn mono(&self) -> Mono {
        Mono(self.host.mono().0 - self.pauses.lock().total.as_nanos() as u64)
    }

    fn wall_ms(&self) -> u64 {
        let hidden = if self.hides_pauses_from_wall_clock { self.pauses.lock().total } else { Duration::ZERO };
        self.host.wall_ms() - hidden.as_millis() as u64
    }

    fn spawn(&self, name: &'static str, mut task: BoxFuture<'static, ()>) {
        let pauses = self.pauses.clone();
        let pausable = std::future::poll_fn(move |cx| {
            if pauses.lock().since.is_none() {
                return task.as_mut().poll(cx);
            }
            pauses.lock().parked.push(cx.waker().clone());
            Poll::Pending
        });
        self.host.spawn(name, Box::pin(pausable));
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawn(name, task);
    }

    fn random_u64(&self) -> u64 {
        self.host.random_u64()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.host.sleep(duration)
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.host.blocking(work)
    }
}

const SCHEMA: &str = "
    CREATE ROLE app;
    CREATE TABLE plain (id int PRIMARY KEY, v text); INSERT INTO plain VALUES (1, 'old');
    CREATE TABLE everywhere (id int PRIMARY KEY, v text) WITH (locality = 'global'); INSERT INTO everywhere VALUES (1, 'old');
    CREATE TABLE revoked (id int PRIMARY KEY, v text); INSERT INTO revoked VALUES (1, 'old');
    CREATE TABLE locked (id int PRIMARY KEY);
    GRANT ALL ON plain, everywhere, revoked, locked TO app";

/// The third node runs on the machine, and leads all ranges. The client is connected to the first.
async fn start(leader_lease: bool) -> (Cluster, Arc<Machine>, Client) {
    let (host, knobs) = (Arc::new(TestHost::new(1)), Knobs { leader_lease, ..Knobs::default() });
    let mut cluster = Cluster::start_on(host.clone(), ClusterOptions { knobs, ..options(2) }).await.unwrap();
    let machine = Arc::new(Machine { host, hides_pauses_from_wall_clock: !leader_lease, pauses: Arc::default() });
    cluster.set_host(machine.clone());
    cluster.grow().await.unwrap();
    cluster.until_replicated().await;
    let root = connect(cluster.node(0)).await;
    root.batch_execute(SCHEMA).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    for range in run(&root, "SELECT range_id FROM cairn.ranges").await.split(' ') {
        root.batch_execute(&format!("CALL cairn.move_leader({range}, 3)")).await.unwrap();
    }
    sleep(Duration::from_secs(3)).await;
    (cluster, machine, root)
}

async fn connect_to_machine(cluster: &Cluster) -> Client {
    let client = connect(cluster.node(2)).await;
    execute(&client, &["SET ROLE app", "SET lock_timeout = '2s'"]).await;
    client
}

/// Pauses the machine while `changes` run. Afterwards news takes a while to reach it.
async fn run_during_pause(cluster: &Cluster, machine: &Machine, root: &Client, changes: &str) {
    machine.pause();
    cluster.network().isolate(&[cluster.address(2)]);
    sleep(Duration::from_secs(10)).await;
    root.batch_execute(changes).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    cluster.network().set_message_filter(|_| Fate::Delay(Duration::from_millis(20)));
    machine.resume();
}

#[tokio::test(start_paused = true)]
async fn a_resumed_node_reads_what_was_committed_meanwhile() {
    const READS: [&str; 4] = [
        "SELECT v FROM plain WHERE id = 1",
        "SELECT v FROM everywhere WHERE id = 1",
        "SELECT v FROM revoked WHERE id = 1",
        "SELECT v FROM plain AS OF SYSTEM TIME with_max_staleness('4s') WHERE id = 1",
    ];
    for leader_lease in [true, false] {
        let (cluster, machine, root) = start(leader_lease).await;
        let mut readers = Vec::new();
        for read in READS {
            readers.push((connect_to_machine(&cluster).await, read));
        }
        let read_all = || futures::future::join_all(readers.iter().map(|(client, read)| run(client, read)));
        for _ in 0..5 {
            sleep(Duration::from_millis(50)).await;
            assert_eq!(read_all().await, ["old"; 4]);
        }
        let changes = "UPDATE plain SET v = 'new'; UPDATE everywhere SET v = 'new'; REVOKE ALL ON revoked FROM app";
        run_during_pause(&cluster, &machine, &root, changes).await;
        let seen = read_all().await;
        assert!(!seen.contains(&"old".to_owned()), "leases: {leader_lease}, {seen:?}");
        sleep(Duration::from_secs(3)).await;
        assert_eq!(read_all().await, ["new", "new", "42501", "new"], "leases: {leader_lease}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_resumed_node_respects_a_table_lock_that_was_taken_meanwhile() {
    for leader_lease in [true, false] {
        let (cluster, machine, root) = start(leader_lease).await;
        execute(&root, &["CALL cairn.move_leader(1, 1)"]).await;
        let (earlier, later) = (connect_to_machine(&cluster).await, connect_to_machine(&cluster).await);
        earlier.batch_execute("BEGIN; INSERT INTO locked VALUES (1)").await.unwrap();
        run_during_pause(&cluster, &machine, &root, "BEGIN; LOCK TABLE locked IN SHARE MODE").await;
        assert_eq!(run(&earlier, "COMMIT").await, "40001", "leases: {leader_lease}");
        sleep(Duration::from_secs(3)).await;
        assert_eq!(run(&later, "INSERT INTO locked VALUES (2)").await, "55P03", "leases: {leader_lease}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_keeps_its_row_locks() {
    let (cluster, machine, waiter) = start(true).await;
    for range in run(&waiter, "SELECT range_id FROM cairn.ranges").await.split(' ') {
        waiter.batch_execute(&format!("CALL cairn.move_leader({range}, 1)")).await.unwrap();
    }
    let holder = connect_to_machine(&cluster).await;
    holder
        .batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED; UPDATE plain SET v = 'held' WHERE id = 1")
        .await
        .unwrap();
    let stall_and_commit = async {
        machine.pause();
        cluster.network().isolate(&[cluster.address(2)]);
        sleep(Duration::from_secs(2)).await;
        cluster.network().heal();
        machine.resume();
        run(&holder, "COMMIT").await
    };
    let append = run(&waiter, "UPDATE plain SET v = v || '+' WHERE id = 1 RETURNING v");
    assert_eq!(tokio::join!(stall_and_commit, append), ("0 rows".to_owned(), "held+".to_owned()));
}
