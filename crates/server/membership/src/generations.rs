//! Detects a node that runs on an older copy of its directory. It has forgotten votes and acknowledged entries, so it could help
//! to elect a leader that lacks committed writes.
//!
//! A directory has a *generation*, which rises every two seconds. The leader of the system range collects the generations, and
//! every node stores those of all others. In the handshake each side tells the other what it has seen of it. A node that hears of
//! a generation above its own exchanges no message, and stops permanently.
//!
//! ```text
//!   n3 ──7──8──9──10──11──┤          n2 has stored that n3 was at 11
//!           └─ copy ──────────► 8    n2: "I have seen you at 11"; n3 stops
//! ```
//!
//! * A generation is durable before another node hears of it, so a crash never makes a node look like a copy.
//! * It rises only after the leader has found no fault with it, so a copy cannot catch up by itself.
//! * A copy stays undetected among peers that have not seen a later generation: if it is only seconds old, or if they have been
//!   down since it was made.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::Env;
use env::sync::Mutex;
use keyspace::NodeId;
use keyspace::cluster_version::V10;
use placement::Placement;
use rpc::cluster::{ClusterReply, ClusterRequest};
use rpc::{Network, Request, Response, codec};
use storage::{Batch, Engine, Family};
use tokio::sync::watch;

use crate::contact::Contact;
use crate::stored::write_durably;

/// The keys of this directory's generation, of those that it has seen, and of the node that has shown it to be a copy.
const OWN: &[u8] = b"n/generation";
const SEEN: &[u8] = b"n/generations";
const OUTDATED_BY: &[u8] = b"n/outdated-by";

const HEARTBEATS_PER_GENERATION: u32 = 4;
/// More generations than a directory goes through in a century.
const LOST_GENERATIONS_MAX: u64 = 1 << 32;

pub struct Generations {
    env: Env,
    engine: Arc<dyn Engine>,
    own: AtomicU64,
    /// This node's own entry is a generation that is known to be durable.
    seen: Mutex<BTreeMap<NodeId, u64>>,
    outdated_by: watch::Sender<Option<NodeId>>,
}

/// The task that raises this node's generation, and exchanges it for the others'.
pub struct Exchange {
    pub generations: Arc<Generations>,
    pub node: NodeId,
    pub placement: Placement,
    pub network: Arc<dyn Network>,
    pub contact: Arc<Contact>,
}

impl Generations {
    /// Fails for a directory that was found to be an older copy.
    pub fn load(env: Env, engine: Arc<dyn Engine>) -> storage::Result<Generations> {
        if let Some(peer) = load(&*engine, OUTDATED_BY)? {
            return Err(older_copy(peer));
        }
        let own = AtomicU64::new(load(&*engine, OWN)?.unwrap_or(0));
        let seen: Vec<(NodeId, u64)> = load(&*engine, SEEN)?.unwrap_or_default();
        let seen = Mutex::new(seen.into_iter().collect());
        Ok(Generations { env, engine, own, seen, outdated_by: watch::Sender::new(None) })
    }

    /// Forgets what this directory has seen of others, and others of it. An offline recovery accepts every directory as it is.
    pub fn forget(batch: &mut Batch) {
        batch.delete(Family::Local, SEEN);
        batch.delete(Family::Local, OUTDATED_BY);
    }

    /// Skips the generations that were lost with a part of the log. The caller must quarantine the replicas that have peers.
    pub fn skip_lost(engine: &dyn Engine, batch: &mut Batch) -> storage::Result<()> {
        let own: u64 = load(engine, OWN)?.unwrap_or(0);
        batch.put(Family::Local, OWN, codec::encode_record(&(own + LOST_GENERATIONS_MAX), V10));
        Ok(())
    }

    pub fn of(&self, node: NodeId) -> u64 {
        self.seen.lock().get(&node).copied().unwrap_or(0)
    }

    /// See [`rpc::Service::check_generation`].
    pub fn check(&self, peer: NodeId, seen: Option<u64>) -> Result<(), String> {
        if seen.is_none() && self.of(peer) > 0 {
            return Err(format!(
                "{peer} runs an older release than it has before, perhaps on an older copy of its directory"
            ));
        }
        if seen > Some(self.own.load(Ordering::SeqCst)) && !env::sabotage("run_on_an_older_copy") {
            self.outdated_by.send_replace(Some(peer));
        }
        match *self.outdated_by.borrow() {
            Some(_) => Err("a node runs on an older copy of its directory".to_owned()),
            None => Ok(()),
        }
    }

    /// Handles [`ClusterRequest::Generation`].
    pub fn respond(&self, from: NodeId, generation: u64) -> ClusterReply {
        self.note(from, generation);
        ClusterReply::Generations { nodes: self.list() }
    }

    /// Completes when this directory is known to be an older copy, and that is stored.
    pub async fn until_outdated(&self) -> storage::Error {
        let found = self.outdated_by.subscribe().wait_for(Option::is_some).await.map(|peer| *peer);
        let (peer, mut batch) = (found.ok().flatten().expect("the sender outlives this call"), Batch::new());
        batch.put(Family::Local, OUTDATED_BY, codec::encode_record(&peer, V10));
        write_durably(&self.env, self.engine.clone(), batch).await.err().unwrap_or_else(|| older_copy(peer))
    }

    fn note(&self, node: NodeId, generation: u64) {
        let mut seen = self.seen.lock();
        let known = seen.entry(node).or_default();
        *known = generation.max(*known);
    }

    fn list(&self) -> Vec<(NodeId, u64)> {
        self.seen.lock().iter().map(|(node, generation)| (*node, *generation)).collect()
    }

    /// Stores the next generation of `node`, which is this one, and those of the others.
    async fn advance(&self, node: NodeId) -> storage::Result<()> {
        let (next, mut batch) = (self.own.load(Ordering::SeqCst) + 1, Batch::new());
        batch.put(Family::Local, OWN, codec::encode_record(&next, V10));
        batch.put(Family::Local, SEEN, codec::encode_record(&self.list(), V10));
        write_durably(&self.env, self.engine.clone(), batch).await?;
        self.own.store(next, Ordering::SeqCst);
        self.note(node, next);
        Ok(())
    }
}

impl Exchange {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let env = &self.generations.env;
        let rounds = async {
            loop {
                let heartbeats = if self.round().await.is_some() { HEARTBEATS_PER_GENERATION } else { 1 };
                env.sleep(env.knobs().node_heartbeat * heartbeats).await;
            }
        };
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            _never = rounds => {}
        }
    }

    /// `None` if the generation has not been raised and reported. After a disk error the log loop stops the node.
    async fn round(&self) -> Option<()> {
        let has_peers = self.placement.peers().list().len() > 1;
        if !has_peers || self.contact.version() < V10 || self.contact.is_overdue(&self.generations.env) {
            return None;
        }
        self.exchange().await?;
        self.generations.advance(self.node).await.ok()?;
        self.exchange().await
    }

    async fn exchange(&self) -> Option<()> {
        let (generations, env, leader) = (&self.generations, &self.generations.env, self.placement.leader().leader()?);
        let request = Request::Cluster(ClusterRequest::Generation { own: generations.of(self.node) });
        let response = env.timeout(env.knobs().rpc_timeout, self.network.call(leader, request)).await?;
        let Ok(Response::Cluster(Ok(ClusterReply::Generations { nodes }))) = response else { return None };
        let seen = nodes.iter().find(|(node, _)| *node == self.node).map_or(0, |(_, generation)| *generation);
        generations.check(leader, Some(seen)).ok()?;
        nodes.into_iter().for_each(|(node, generation)| generations.note(node, generation));
        Some(())
    }
}

fn load<T: codec::Wire>(engine: &dyn Engine, key: &[u8]) -> storage::Result<Option<T>> {
    let decoded = engine.get(Family::Local, key)?.map(codec::decode_record).transpose();
    decoded.map_err(|error| storage::Error::Corrupt(format!("the generations of the nodes: {error}")))
}

fn older_copy(peer: NodeId) -> storage::Error {
    storage::Error::Unusable(format!(
        "the data directory is an older copy: {peer} has seen a later state of it; start the node with the newest directory, or \
         with an empty one and --join, or use `cairn recover` if most nodes are lost"
    ))
}
