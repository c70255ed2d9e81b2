//! Nodes as a process runs them: sockets on loopback between them, and RocksDB below.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use env::{Env, Knobs, Os};
use keyspace::{Key, TableId, table_span};
use node::{Formation, Listeners, ListenersConfig, NodeConfig, NodeError, Process};
use storage::{Batch, Durability, Engine, Family, RocksEngine, RocksOptions, StoreDirectory};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use txn::{Isolation, TxnOptions};

fn env() -> Env {
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let _already = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
    let knobs =
        Knobs { raft_tick: Duration::from_millis(50), node_heartbeat: Duration::from_millis(100), ..Knobs::default() };
    Env::new(std::sync::Arc::new(Os::new()), knobs)
}

async fn listeners() -> Listeners {
    let any = || "127.0.0.1:0".to_owned();
    Listeners::bind(&ListenersConfig { rpc: any(), sql: any(), http: any(), ..ListenersConfig::default() })
        .await
        .unwrap()
}

async fn start(listeners: Listeners, data: &Path, formation: Formation) -> Result<Process, NodeError> {
    listeners
        .start(data, NodeConfig { formation, join_timeout: Duration::from_secs(20), ..NodeConfig::default() }, env())
        .await
}

async fn limited<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), future).await.unwrap_or_else(|_| panic!("{what} takes too long"))
}

async fn fetch(address: &str, path: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

fn key() -> Key {
    Key::from([&table_span(TableId(1000)).start[..], &[1, 1, b'k']].concat())
}

const OPTIONS: TxnOptions = TxnOptions {
    isolation: Isolation::Serializable,
    read_only: false,
    as_of: None,
    reads_for: None,
    lock_timeout: None,
    fast_paths: env::FastPaths::ALWAYS_ON,
};

async fn write(process: &Process, value: &'static str) {
    let txn = process.node().txn().begin(OPTIONS).await.unwrap();
    txn.writes().put(key(), Some(Bytes::from_static(value.as_bytes())), false).unwrap();
    txn.commit().await.unwrap();
}

async fn read(process: &Process) -> Option<Bytes> {
    let txn = process.node().txn().begin(OPTIONS).await.unwrap();
    let found = txn.reads().get(txn.snapshot(), &[key()], None).await.unwrap();
    found.into_iter().next().flatten()
}

pub async fn until_three_voters(process: &[Process]) {
    let has_three = async |process: &Process| {
        let ranges = process.node().status().await["ranges"].clone();
        let ranges = ranges.as_array().cloned().unwrap_or_default();
        ranges.len() >= 2
            && ranges.iter().all(|range| range["voters"].as_str().is_some_and(|voters| voters.split(',').count() == 3))
    };
    loop {
        for process in process {
            if has_three(process).await {
                return;
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A node without the oracle plans a point read before it knows the catalog's version.
async fn point_reads_follow_schema_changes(addresses: &[String]) {
    let mut clients = Vec::new();
    for address in addresses {
        let url = format!("postgresql://root@{address}/cairn");
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        clients.push(client);
    }
    clients[0].batch_execute("CREATE TABLE t (k int PRIMARY KEY, v int)").await.unwrap();
    let mut reads = Vec::new();
    for client in &clients {
        reads.push(client.prepare("SELECT v FROM t WHERE k = $1").await.unwrap());
    }
    for (round, writer) in (0_i32..).zip(&clients) {
        writer.batch_execute(&format!("TRUNCATE t; INSERT INTO t VALUES (1, {round})")).await.unwrap();
        for (client, read) in clients.iter().zip(&reads).cycle().take(2 * clients.len()) {
            assert_eq!(client.query_one(read, &[&1_i32]).await.unwrap().get::<_, i32>(0), round);
        }
    }
}

#[test]
fn three_started_at_once_form_one_cluster_and_come_back() {
    crate::on_disk::run(async |folder| {
        let data: Vec<_> = (1..=3).map(|node| folder.join(format!("n{node}"))).collect();
        let sockets = [listeners().await, listeners().await, listeners().await];
        let together: Vec<String> = sockets.iter().map(|sockets| sockets.addresses().rpc.clone()).collect();
        let sql: Vec<String> = sockets.iter().map(|sockets| sockets.addresses().sql.clone()).collect();
        let http = sockets[0].addresses().http.clone();
        let formation = Formation::from_flags(together.clone(), Some(3)).unwrap();
        let starting = sockets.into_iter().zip(&data).map(|(sockets, data)| start(sockets, data, formation.clone()));
        let processes: Vec<Process> = limited("forming", futures::future::join_all(starting))
            .await
            .into_iter()
            .map(|process| process.unwrap())
            .collect();
        assert!(processes.iter().all(|process| process.node().cluster() == processes[0].node().cluster()));
        let mut ids: Vec<u64> = processes.iter().map(|process| process.node().id().0).collect();
        ids.sort_unstable();
        assert_eq!(ids, [1, 2, 3]);
        for process in &processes {
            assert!(limited("becoming ready", process.node().until_ready()).await);
        }
        limited("replicating", until_three_voters(&processes)).await;
        write(&processes[0], "one").await;
        for process in &processes {
            assert_eq!(read(process).await.as_deref(), Some(&b"one"[..]));
        }
        limited("reading points", point_reads_follow_schema_changes(&sql)).await;
        assert!(fetch(&http, "/health/ready").await.starts_with("HTTP/1.0 200"));
        assert!(fetch(&http, "/status.json").await.contains("Healthy. Can lose 1 more node"));

        // All stop and start again on the same addresses: the directory knows the cluster, the flags do not matter.
        limited("stopping", futures::future::join_all(processes.iter().map(Process::stop))).await;
        drop(processes);
        let mut again = Vec::new();
        for (data, address) in data.iter().zip(&together) {
            let config = ListenersConfig {
                rpc: address.clone(),
                sql: "127.0.0.1:0".into(),
                http: "127.0.0.1:0".into(),
                ..ListenersConfig::default()
            };
            let sockets = loop {
                match Listeners::bind(&config).await {
                    Ok(sockets) => break sockets,
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            };
            // The old node's last tasks may still hold its directory.
            limited("letting go", async {
                while let Err(storage::Error::Unusable(_)) = StoreDirectory::open(data) {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            })
            .await;
            again.push(start(sockets, data, Formation::Alone).await.unwrap());
        }
        for process in &again {
            assert!(limited("becoming ready again", process.node().until_ready()).await);
        }
        assert_eq!(read(&again[2]).await.as_deref(), Some(&b"one"[..]));
        write(&again[1], "two").await;
        assert_eq!(read(&again[0]).await.as_deref(), Some(&b"two"[..]));
        limited("stopping", futures::future::join_all(again.iter().map(Process::stop))).await;
    });
}

#[test]
fn a_store_of_an_old_cluster_version_works_at_the_floor_and_then_records_it() {
    const VERSION: &[u8] = b"n/version";
    let open = async |data: &Path| loop {
        // The node's last tasks may still hold its directory.
        match StoreDirectory::open(data) {
            Ok(directory) => break RocksEngine::open(directory, &RocksOptions::default()).unwrap(),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    };
    crate::on_disk::run(async |folder| {
        for _start in 0..2 {
            let mut config = NodeConfig { formation: Formation::Alone, ..NodeConfig::default() };
            // The version would otherwise rise further.
            config.versions.max = 9;
            let process = listeners().await.start(folder, config, env()).await.unwrap();
            assert_eq!((process.node().cluster_version(), process.node().txn().cluster_version()), (9, 9));
            assert!(limited("becoming ready", process.node().until_ready()).await);
            write(&process, "one").await;
            tokio::time::sleep(Duration::from_millis(500)).await;
            limited("stopping", process.stop()).await;
            drop(process);
            let (engine, mut batch) = (limited("letting go", open(folder)).await, Batch::new());
            assert_eq!(engine.get(Family::Local, VERSION).unwrap().unwrap()[..], 9_u32.to_be_bytes());
            batch.put(Family::Local, VERSION, 8_u32.to_be_bytes().to_vec());
            engine.write(&batch, Durability::Logged).and_then(|()| engine.sync()).unwrap();
        }
    });
}

#[test]
fn a_failed_start_names_its_cause() {
    crate::on_disk::run(async |folder| {
        let sockets = listeners().await;
        let taken = sockets.addresses().sql.clone();
        let config = ListenersConfig {
            rpc: "127.0.0.1:0".into(),
            sql: taken.clone(),
            http: "127.0.0.1:0".into(),
            ..ListenersConfig::default()
        };
        let Err(error) = Listeners::bind(&config).await else { panic!("the port is in use") };
        assert!(error.to_string().starts_with(&format!("cannot listen on {taken}: Address already in use")), "{error}");

        let join = Formation::Join(vec!["127.0.0.1:1".into()]);
        let config = NodeConfig { formation: join, join_timeout: Duration::from_millis(100), ..NodeConfig::default() };
        let Err(error) = sockets.start(folder, config, env()).await else { panic!("no node listens") };
        assert_eq!(
            error.to_string(),
            "could not join a cluster within 0 s: no response from 127.0.0.1:1: Connection refused (os error 111); is a node running at each address of --join, and do all nodes have --certs-dir or none?"
        );
    });
}
