//! Assembles a node from its parts, and starts its background tasks.

use std::sync::Arc;

use env::sync::Mutex;
use env::{Budget, Env, PinnedMemory};
use gateway::{Server, ServerConfig};
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, SYSTEM_RANGE, Span, system_span};
use maintenance::clearing::Clearing;
use maintenance::collect_now::StepRunner;
use maintenance::consistency::Consistency;
use maintenance::garbage::GarbageCollection;
use maintenance::history::History;
use maintenance::idle_merges::IdleMerges;
use maintenance::layout::Layouts;
use maintenance::loads::Loads;
use maintenance::merges::Merges;
use maintenance::moves::Mover;
use maintenance::regrouping::Regrouping;
use maintenance::sizes::Sizes;
use maintenance::slices::SliceAllocator;
use maintenance::splits::Splitter;
use maintenance::table_rules::TableRules;
use membership::{
    Contact, Exchange, Generations, Greeters, Heartbeat, Rediscovery, converted_version, keep_peers, keep_version,
    load_peers, load_version,
};
use monitor::proto::{EventKind, Vitals};
use placement::{Peers, Placement, version};
use ranges::{Store, StoreConfig};
use rpc::cluster::NodeInfo;
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{Network, Transport};
use storage::Engine;
use timeline::{Collector, Meters, Recorder, Traffic};
use tokio::sync::watch;
use txn::{PlacementGuard, TxnClient};

use super::health::Arrival;
use super::setup::Founding;
use super::{Inner, Lifecycle, Node};
use crate::checks::Checks;
use crate::directory::{ClusterDirectory, StoreClusterAccess};
use crate::form::{self, Place};
use crate::job_runner::JobRunner;
use crate::oracle::ClusterOracle;
use crate::quorum::Quorums;
use crate::relay::RelayingTransport;
use crate::residency::Residency;
use crate::service::{Membership, NodeService};
use crate::sessions::GatewaySessions;
use crate::status::view::ClusterSight;
use crate::system_range::LocalSystemRange;
use crate::{Home, NodeConfig, NodeError, upgrade};

/// The write buffers of all transactions spill when they hold this fraction of the SQL memory.
const WRITE_BUFFERS_DIVISOR: usize = 3;

/// The state that the steps of a start share.
struct Parts {
    config: NodeConfig,
    env: Env,
    engine: Arc<dyn Engine>,
    home: Arc<dyn Home>,
    transport: Arc<dyn Transport>,
    /// The cluster version that the store has recorded; 0 if none.
    version: u32,
    memory: Budget,
    pinned_memory: PinnedMemory,
    generations: Arc<Generations>,
}

type Failure = watch::Receiver<Option<storage::Error>>;

impl Node {
    /// Finds or creates its cluster, and opens its replicas. Returns before the node is ready for clients
    /// ([`Node::until_ready`]), because that takes a quorum.
    pub async fn start(
        config: NodeConfig,
        env: Env,
        engine: Arc<dyn Engine>,
        home: Arc<dyn Home>,
        transport: Arc<dyn Transport>,
    ) -> Result<Node, NodeError> {
        #[cfg(feature = "gis")]
        gis::link();
        let version = load_version(&*engine)?;
        if version > 0 {
            version::check(config.versions, converted_version(version)).map_err(NodeError::Config)?;
        }
        upgrade::refuse_older_nodes(&config, &env, &*engine, &*home, &*transport).await?;
        let relay = RelayingTransport::new(env.clone(), transport.clone());
        let memory = Budget::new(config.sql_memory_bytes);
        let pinned_memory = PinnedMemory::new(memory.clone(), config.pinned_memory_bytes);
        let generations = Arc::new(Generations::load(env.clone(), engine.clone())?);
        let service = Arc::new(NodeService::new(generations.clone()));
        let parts =
            Parts { config, env, engine, home, transport: relay.clone(), version, memory, pinned_memory, generations };
        if let Some(member) = parts.home.identity().and_then(|identity| identity.member) {
            service.identify(member.cluster, NodeId(member.node));
        }
        parts.transport.serve(service.clone());

        let place = form::find_place(&parts.config, &parts.env, &*parts.home, &parts.transport).await?;
        service.identify(place.cluster, place.node);
        parts.transport.identify(place.cluster, place.node);
        let info = parts.config.addresses.info(place.node);
        let peers = parts.load_peers(&place, &info).await?;
        let (store, failure) = parts.open_store(&place).await?;
        let node = Node(Arc::new(parts.assemble(place, info, peers, store, failure)));
        node.register(&parts.config, &service, transport);
        node.0.placement.start();
        node.spawn_rediscovery(&parts.config, service.greeters.clone());
        node.spawn_jobs(&parts);
        node.spawn_tasks(parts, relay);
        Ok(node)
    }

    /// Connects the SQL layer to the cluster, and begins to serve other nodes. `direct` does not relay requests.
    fn register(&self, config: &NodeConfig, service: &NodeService, direct: Arc<dyn Network>) {
        let Inner { env, place, transport, store, placement, peers, txn, sql, contact, mover, traffic, .. } = &*self.0;
        contact.set_localities(vec![(place.node, config.locality.clone())]);
        sql.register_cluster(Arc::new(ClusterSight {
            env: env.clone(),
            node: place.node,
            locality: config.locality.clone(),
            store: store.clone(),
            placement: placement.clone(),
            peers: peers.clone(),
            network: transport.clone(),
            txn: txn.clone(),
            contact: contact.clone(),
            merges: mover.merges.clone(),
            quorums: self.0.quorums.clone(),
            timeline: Arc::downgrade(&self.0.timeline),
        }));
        service.begin(Membership {
            cluster: place.cluster,
            node: place.node,
            store: store.clone(),
            placement: placement.clone(),
            peers: peers.clone(),
            txn: txn.clone(),
            sql: sql.clone(),
            proxies: sql::session::ProxySessions::new(sql.clone()),
            traffic: traffic.clone(),
            timeline: self.0.timeline.clone(),
            collection_steps: self.0.collection_steps.clone(),
            network: direct,
            refusal: env.knobs().node_expiry,
            holds_joins: self.0.founding.holds_joins.clone(),
        });
    }

    fn spawn_rediscovery(&self, config: &NodeConfig, greeters: Greeters) {
        let Inner { env, place, info, transport, engine, store, placement, peers, contact, stopping, .. } = &*self.0;
        let rediscovery = Rediscovery {
            env: env.clone(),
            cluster: place.cluster,
            own: info.clone(),
            seeds: config.formation.seeds().to_vec(),
            greeters,
            lost_nodes: store.lost_nodes().clone(),
            peers: peers.clone(),
            placement: placement.clone(),
            transport: transport.clone(),
            engine: engine.clone(),
            contact: contact.clone(),
        };
        env.spawn("rediscovery", rediscovery.run(stopping.subscribe()));
    }

    fn spawn_garbage_collection(&self) {
        let Inner { env, engine, history, collection_steps, stopping, .. } = &*self.0;
        env.spawn("history", history.clone().run(stopping.subscribe()));
        env.spawn("garbage", GarbageCollection::new(history.clone()).run(stopping.subscribe()));
        env.spawn("clearing", Clearing::new(history.clone()).run(stopping.subscribe()));
        let steps = StepRunner { history: history.clone(), engine: engine.clone(), steps: collection_steps.clone() };
        env.spawn("collection on demand", steps.run(stopping.subscribe()));
    }

    fn spawn_jobs(&self, Parts { config, home, .. }: &Parts) {
        let Inner { place, placement, sql, stopping, .. } = &*self.0;
        let runner = JobRunner {
            sql: sql.clone(),
            placement: placement.clone(),
            cluster: place.cluster,
            external_dir: config.external_dir.clone(),
            is_encrypted: home.is_encrypted(),
        };
        runner.start(stopping.subscribe());
        if let Some(jobs) = sql.jobs().filter(|_| !config.runs_jobs) {
            tracing::warn!("this node runs no jobs");
            jobs.stop_adopting();
        }
    }

    /// Starts the tasks that decide which keys share a range.
    fn spawn_range_maintenance(&self) {
        let Inner { env, store, placement, txn, sql, mover, traffic, stopping, .. } = &*self.0;
        let layouts = Layouts::new(sql.clone());
        let splitter = Splitter {
            env: env.clone(),
            store: store.clone(),
            txn: txn.clone(),
            placement: placement.clone(),
            layouts: layouts.clone(),
        };
        env.spawn("sizes", Sizes::new(splitter.clone()).run(stopping.subscribe()));
        let loads = Loads {
            env: env.clone(),
            store: store.clone(),
            placement: placement.clone(),
            traffic: traffic.clone(),
            splitter,
        };
        env.spawn("loads", loads.run(stopping.subscribe()));
        env.spawn("merges", mover.merges.clone().run(stopping.subscribe()));
        let idle =
            IdleMerges { env: env.clone(), store: store.clone(), mover: mover.clone(), layouts: layouts.clone() };
        env.spawn("idle merges", idle.run(stopping.subscribe()));
        env.spawn("regrouping", Regrouping::new(mover.clone(), layouts.clone()).run(stopping.subscribe()));
        env.spawn("slices", SliceAllocator::new(mover.clone(), layouts).run(stopping.subscribe()));
    }

    fn spawn_tasks(&self, Parts { config, engine, .. }: Parts, relay: Arc<RelayingTransport>) {
        let Inner { env, place, info, transport, store, placement, peers, txn, sql, contact, stopping, .. } = &*self.0;
        let heartbeat = Heartbeat {
            env: env.clone(),
            node: place.node,
            info: info.clone(),
            locality: config.locality,
            versions: config.versions,
            store: store.clone(),
            placement: placement.clone(),
            peers: peers.clone(),
            transport: transport.clone(),
            engine,
            contact: contact.clone(),
            txn: txn.clone(),
            sessions: Box::new(GatewaySessions(sql.clone())),
        };
        env.spawn("heartbeat", heartbeat.run(stopping.subscribe()));
        let exchange = Exchange {
            generations: self.0.generations.clone(),
            node: place.node,
            placement: placement.clone(),
            network: transport.clone(),
            contact: contact.clone(),
        };
        env.spawn("generations", exchange.run(stopping.subscribe()));
        env.spawn("relay", relay.run(stopping.subscribe()));
        self.spawn_garbage_collection();
        env.spawn("timeline", self.0.timeline.own.clone().run(stopping.subscribe()));
        self.spawn_range_maintenance();
        let rules = TableRules {
            env: env.clone(),
            store: store.clone(),
            txn: txn.clone(),
            placement: placement.clone(),
            sql: sql.clone(),
            contact: self.0.contact.clone(),
            timeline: self.0.timeline.clone(),
        };
        env.spawn("table rules", rules.run(stopping.subscribe()));
        let consistency = Consistency { env: env.clone(), store: store.clone(), placement: placement.clone() };
        env.spawn("consistency", consistency.run(stopping.subscribe()));
        env.spawn("cluster settings", self.clone().follow_settings());
        env.spawn("table locks", self.clone().follow_table_locks());
        env.spawn("regions", self.clone().follow_regions());
        env.spawn("recovery point", self.clone().keep_recovery_point());
        env.spawn("health", self.clone().watch_health());
        env.spawn("greeting", self.clone().greet_peers());
        env.spawn("node start", self.clone().become_ready());
    }
}

impl Parts {
    /// The peers that the store remembers, and those learned by joining.
    async fn load_peers(&self, place: &Place, own: &NodeInfo) -> Result<Peers, NodeError> {
        let peers = Peers::default();
        peers.learn(&load_peers(&*self.engine)?);
        peers.learn(&place.nodes);
        peers.learn(std::slice::from_ref(own));
        self.transport.learn(&peers.list());
        if !place.nodes.is_empty() {
            keep_peers(&self.env, self.engine.clone(), &peers).await?;
            // The membership is persisted only after the peers. A member does not join again, so after a crash it would
            // know no peer.
            self.settle(place).await?;
        }
        Ok(peers)
    }

    /// Persists a new membership. A member's store that has no cluster version would count as that of an older release.
    async fn settle(&self, place: &Place) -> Result<(), NodeError> {
        keep_version(&self.env, self.engine.clone(), self.version.max(self.config.versions.min)).await?;
        form::settle(&*self.home, place)
    }

    async fn open_store(&self, place: &Place) -> Result<(Store, Failure), NodeError> {
        let (failed, failure) = watch::channel(None);
        let store = Store::open(StoreConfig {
            env: self.env.clone(),
            node: place.node,
            engine: self.engine.clone(),
            network: self.transport.clone(),
            cache_bytes: self.config.cache_bytes,
            pinned_memory: self.pinned_memory.clone(),
            on_fatal: Box::new(move |error| {
                failed.send_replace(Some(error));
            }),
        })?;
        store.learn_cluster_version(self.version.max(self.config.versions.min));
        if place.founder {
            create_first_ranges(&store, place.node).await?;
            self.settle(place).await?;
        }
        Ok((store, failure))
    }

    fn open_timeline(&self, node: NodeId, peers: &Peers, history: &History, traffic: Arc<Traffic>) -> Arc<Collector> {
        let (History { env, store, txn, sql, .. }, config) = (history.clone(), &self.config);
        let meters =
            Meters { env, engine: self.engine.clone(), store, txn, sql, measures_process: config.measures_process };
        let mut vitals = Vitals { build: config.build.clone(), ..Vitals::default() };
        // The budgets depend on the machine, so a simulation omits them.
        if config.measures_process {
            vitals.sql_memory_bytes = config.sql_memory_bytes as u64;
            vitals.lock_memory_bytes = config.pinned_memory_bytes as u64;
            vitals.cache_bytes = config.cache_bytes as u64;
        }
        let recorder = Arc::new(Recorder::open(meters, traffic, vitals));
        let started = format!("Node {node} has started with build {}.", config.build);
        history.sql.monitor.events.record(EventKind::Node, false, &started);
        Arc::new(Collector::new(self.env.clone(), node, peers.clone(), self.transport.clone(), recorder))
    }

    fn assemble(&self, place: Place, info: NodeInfo, peers: Peers, store: Store, failure: Failure) -> Inner {
        let Parts { config, env, home, transport, version, memory, .. } = self;
        let network: Arc<dyn Network> = transport.clone();
        let placement = Placement::new(
            env.clone(),
            place.cluster,
            place.node,
            config.versions,
            Arc::new(LocalSystemRange(store.clone())),
            network.clone(),
            peers.clone(),
        );
        let directory = ClusterDirectory { store: store.clone(), placement: placement.clone() };
        let oracle = Arc::new(ClusterOracle(placement.clone()));
        let txn = TxnClient::new(env.clone(), place.node, network.clone(), oracle, Arc::new(directory))
            .with_local_ranges(Arc::new(store.clone()))
            .with_scratch(home.scratch())
            .with_pinned_memory(self.pinned_memory.clone())
            .with_budget(memory.child(config.sql_memory_bytes / WRITE_BUFFERS_DIVISOR));
        txn.lease().require(env);
        let outside = Arc::new(StoreClusterAccess::new(env.clone(), network.clone(), placement.clone(), txn.clone()));
        store.connect(outside.clone());
        let sql = Server::new(ServerConfig {
            env: env.clone(),
            node: place.node,
            txn: txn.clone(),
            version: config.version.clone(),
            memory: memory.clone(),
        });
        sql.register_directories(config.directories.clone());
        let residency: Arc<dyn PlacementGuard> = Arc::new(Residency {
            env: env.clone(),
            node: place.node,
            locality: config.locality.clone(),
            txn: txn.clone(),
            placement: placement.clone(),
            sql: sql.clone(),
            placed: Default::default(),
        });
        txn.set_placement_guard(Arc::downgrade(&residency));
        let contact = Arc::new(Contact::new(*version, config.versions));
        let quorums = Arc::new(Quorums {
            env: env.clone(),
            cluster: place.cluster,
            own: info.clone(),
            system_range: LocalSystemRange(store.clone()),
            leader: placement.leader().clone(),
            network: network.clone(),
            contact: contact.clone(),
        });
        let merges =
            Merges { env: env.clone(), store: store.clone(), txn: txn.clone(), placement: placement.clone(), network };
        let mover = Mover { merges, contact: contact.clone() };
        let history = History {
            gc_read_bytes: env
                .metrics()
                .counter("gc_read_bytes", "Bytes of the ranges that garbage collection has read"),
            env: env.clone(),
            node: place.node,
            store: store.clone(),
            txn: txn.clone(),
            leader: placement.leader().clone(),
            contact: contact.clone(),
            sql: sql.clone(),
        };
        let traffic = Arc::new(Traffic::new(env.clone(), place.node));
        let timeline = self.open_timeline(place.node, &peers, &history, traffic.clone());
        let is_sole_founder = place.node == form::FOUNDER && peers.list().len() == 1;
        Inner {
            env: env.clone(),
            checks: Checks::new(history.clone(), peers.clone(), timeline.clone()),
            timeline,
            history,
            collection_steps: Arc::default(),
            traffic,
            arrival: Mutex::new(Arrival::new(place.founder || !place.nodes.is_empty())),
            founding: Founding::new(config.like_postgres.clone().filter(|_| is_sole_founder), config.versions.max),
            place,
            info,
            transport: transport.clone(),
            engine: self.engine.clone(),
            store,
            outside,
            placement,
            peers,
            txn,
            sql,
            contact,
            mover,
            quorums,
            _residency: residency,
            generations: self.generations.clone(),
            lifecycle: Mutex::new(Lifecycle::Starting("the node is starting".into())),
            ready: watch::Sender::new(false),
            stopping: watch::Sender::new(false),
            failure,
        }
    }
}

/// Creates the system range and the first user range, unless an earlier attempt has done so.
async fn create_first_ranges(store: &Store, node: NodeId) -> Result<(), NodeError> {
    if !store.is_empty() {
        return Ok(());
    }
    let range = |id: RangeId, span: Span| RangeDescriptor {
        id,
        epoch: Epoch { config: 1, span: 1 },
        spans: span.into(),
        replicas: vec![ReplicaDescriptor { node, replica: ReplicaId(id.0), role: ReplicaRole::Voter }],
    };
    let system = system_span();
    let user = Span::new(system.end.clone(), Key::MAX);
    let first = vec![range(SYSTEM_RANGE, system), range(RangeId(2), user)];
    store.bootstrap(first).await.map_err(|error| NodeError::NotBootstrapped(error.to_string()))
}
