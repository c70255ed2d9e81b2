//! Processes that start on an emptied directory, or on an older copy of theirs, beside their old peers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Os};
use node::{Formation, Listeners, ListenersConfig, NodeConfig, NodeError, Process};
use storage::StoreDirectory;
use tokio::time::sleep;

use crate::cluster::{limited, quick, until};

/// A machine with a fixed RPC address.
struct Seat {
    data: PathBuf,
    address: String,
}

async fn bind(rpc: &str) -> Listeners {
    let any = || "127.0.0.1:0".to_owned();
    let config = ListenersConfig { rpc: rpc.to_owned(), sql: any(), http: any(), ..ListenersConfig::default() };
    loop {
        // The tasks of the previous process may still have the port.
        match Listeners::bind(&config).await {
            Ok(listeners) => return listeners,
            Err(_) => sleep(Duration::from_millis(20)).await,
        }
    }
}

impl Seat {
    /// Each seat has a loopback address of its own, so that no other test takes its port between two processes.
    async fn start_first(folder: &Path, host: &str, formation: Formation) -> (Seat, Process) {
        let listeners = bind(&format!("{host}:0")).await;
        let seat = Seat { data: folder.join(host), address: listeners.addresses().rpc.clone() };
        let process = seat.start_on(listeners, formation).await.unwrap();
        assert!(limited("becoming ready", process.node().until_ready()).await);
        (seat, process)
    }

    async fn start(&self, formation: Formation) -> Result<Process, NodeError> {
        self.until_closed().await;
        self.start_on(limited("binding", bind(&self.address)).await, formation).await
    }

    async fn start_on(&self, listeners: Listeners, formation: Formation) -> Result<Process, NodeError> {
        let env = Env::new(Arc::new(Os::new()), quick());
        listeners.start(&self.data, NodeConfig { formation, ..NodeConfig::default() }, env).await
    }

    async fn until_closed(&self) {
        limited("closing the store", async {
            while StoreDirectory::open(&self.data).is_err() {
                sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }

    async fn empty(&self) {
        self.until_closed().await;
        std::fs::remove_dir_all(&self.data).unwrap();
    }

    fn to_join(&self) -> Formation {
        Formation::Join(vec![self.address.clone()])
    }
}

async fn stop(process: Process) {
    limited("stopping", process.stop()).await;
}

fn says(outcome: Result<Process, NodeError>, expected: &str) {
    let Err(error) = outcome else { panic!("the node has started") };
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn an_emptied_first_node_serves_no_second_cluster() {
    crate::on_disk::run(async |folder| {
        let (one, first) = Seat::start_first(folder, "127.0.1.1", Formation::Alone).await;
        let (two, second) = Seat::start_first(folder, "127.0.1.2", one.to_join()).await;
        let (_, third) = Seat::start_first(folder, "127.0.1.3", one.to_join()).await;
        limited("replicating", crate::processes::until_three_voters(std::slice::from_ref(&first))).await;
        stop(first).await;
        one.empty().await;
        says(one.start(Formation::Alone).await, "is the address of a node of an existing cluster");

        tokio::join!(stop(second), stop(third));
        says(one.start(Formation::Alone).await, "is the address of a node of an existing cluster");

        // No peer runs that could object.
        one.empty().await;
        let first = one.start(Formation::Alone).await.unwrap();
        let second = two.start(one.to_join()).await.unwrap();
        let error = limited("noticing the old cluster", first.until_claimed()).await;
        assert!(error.to_string().contains("where n2 of cluster"), "{error}");
        stop(first).await;
        says(one.start(Formation::Alone).await, "is a cluster of its own");
        stop(second).await;
        stop(one.start(Formation::Alone).await.unwrap()).await;
    });
}

fn copy_folder(from: &Path, to: &Path) {
    assert!(std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

#[test]
fn a_node_on_an_older_copy_of_its_directory_stops_before_it_votes() {
    crate::on_disk::run(async |folder| {
        let (one, first) = Seat::start_first(folder, "127.0.2.1", Formation::Alone).await;
        let (two, second) = Seat::start_first(folder, "127.0.2.2", one.to_join()).await;
        let (three, third) = Seat::start_first(folder, "127.0.2.3", one.to_join()).await;
        limited("replicating", crate::processes::until_three_voters(std::slice::from_ref(&first))).await;
        let (id, copy) = (third.node().id(), folder.join("copy"));
        third.stop().await;
        // One more generation may have been written while it stopped.
        let copied = third.node().generation_of(id) + 1;
        drop(third);
        three.until_closed().await;
        copy_folder(&three.data, &copy);

        let third = three.start(one.to_join()).await.unwrap();
        until("hearing of a later generation", || second.node().generation_of(id) > copied).await;
        let own = || second.node().generation_of(second.node().id());
        let stored = own() + 2;
        until("storing it", || own() >= stored).await;
        tokio::join!(stop(first), stop(second), stop(third));
        three.empty().await;
        copy_folder(&copy, &three.data);

        let (second, third) = (two.start(one.to_join()).await.unwrap(), three.start(one.to_join()).await.unwrap());
        let error = limited("noticing the copy", third.node().failed()).await;
        assert!(error.to_string().contains("is an older copy: n2 has seen a later state"), "{error}");
        assert!([&second, &third].iter().all(|process| process.node().store().leading().is_empty()));
        tokio::join!(stop(second), stop(third));
        says(three.start(one.to_join()).await, "is an older copy");
    });
}
