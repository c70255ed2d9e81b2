//! Starts the two sides of a comparison: Cairn, and PostgreSQL, another binary, or Cairn with something turned off.

use super::options::Options;
use super::server::{Server, create_database};
use crate::cluster::{Cluster, Node, Postgres, Shape};
use crate::error::{Result, ensure};
use crate::scenarios::bed::Bed;

/// The distance between the SQL, RPC and HTTP ports of a node.
const PORT_STEP: u16 = 10;

/// How the servers of a benchmark differ from the default.
#[derive(Clone, Default)]
pub struct Setup {
    pub nodes: Option<Node>,
    pub flags: Vec<String>,
    /// Between the nodes.
    pub delay_ms: Option<u32>,
    /// The only node that has clients.
    pub gateway: Option<Node>,
    pub is_superuser: bool,
    pub off: Option<Off>,
}

/// What makes Cairn its own baseline.
#[derive(Clone)]
pub enum Off {
    /// `name=value`, for other sessions of the same cluster.
    Setting(String),
    /// For a second cluster.
    Flags(Vec<String>),
}

pub struct Sides {
    pub baseline: Server,
    pub cairn: Server,
    /// The cluster under test, and that of the baseline if it has one of its own.
    pub clusters: Vec<Cluster>,
    postgres: Option<Postgres>,
}

impl Sides {
    pub fn start(bed: &Bed, options: &Options, setup: &Setup) -> Result<Sides> {
        let count = setup.nodes.unwrap_or(options.nodes);
        ensure(u16::from(count) < PORT_STEP, "a benchmark has at most nine nodes")?;
        ensure(setup.gateway.is_none_or(|node| (1..=count).contains(&node)), "the gateway is not one of the nodes")?;
        let mut shape = if setup.delay_ms.is_some() { bed.networked_shape(count) } else { bed.shape(count) };
        (shape.base_port, shape.port_step) = (options.port.unwrap_or(shape.base_port), PORT_STEP);
        shape.flags.clone_from(&setup.flags);
        if !shape.flags.iter().any(|flag| flag.split('=').next() == Some("--cache")) {
            shape.flags.push(format!("--cache={}", options.cache));
        }

        let mut clusters = Vec::new();
        let mut start = |shape: Shape| -> Result<Server> {
            let cluster = bed.start(shape)?;
            create_database(&cluster.shape.url(1))?;
            setup.delay_ms.map(|delay| cluster.delay(delay)).transpose()?;
            let server = Server::of_cairn(&cluster).through(setup.gateway);
            clusters.push(cluster);
            Ok(server)
        };
        let (cairn, mut postgres) = (start(shape.clone())?, None);
        let second = Shape { base_port: shape.base_port + 60, subnet: shape.subnet.map(|it| it + 1), ..shape.clone() };
        let baseline = match (&options.against, &setup.off) {
            (Some(binary), _) => start(Shape { binary: std::path::absolute(binary)?, ..second })?.named("other binary"),
            (None, Some(Off::Flags(flags))) => {
                start(Shape { flags: [&shape.flags[..], flags].concat(), ..second })?.named("off")
            }
            (None, Some(Off::Setting(setting))) => cairn.with_setting(setting).named("off"),
            (None, None) => {
                ensure(setup.delay_ms.is_none(), "PostgreSQL's servers cannot have a delay")?;
                let servers = postgres.insert(bed.start_postgres(&options.postgres, shape.base_port, count)?);
                create_database(&servers.url())?;
                Server::of_postgres(servers)
            }
        };
        let [baseline, cairn] = [baseline, cairn].map(|it| if setup.is_superuser { it.with_superuser() } else { it });
        Ok(Sides { baseline, cairn, clusters, postgres })
    }

    pub fn both(&self) -> [&Server; 2] {
        [&self.baseline, &self.cairn]
    }

    /// One server for each copy of the data.
    pub fn distinct(&self) -> Vec<&Server> {
        if self.clusters.len() == 1 && self.postgres.is_none() { vec![&self.cairn] } else { self.both().into() }
    }

    /// Restarts the nodes of Cairn, which empties their caches.
    pub fn restart(&mut self) -> Result<()> {
        self.clusters.iter().try_for_each(|cluster| cluster.restart(&cluster.nodes()))?;
        self.cairn.pids = self.clusters[0].pids();
        if self.postgres.is_none() {
            self.baseline.pids = self.clusters[self.clusters.len() - 1].pids();
        }
        Ok(())
    }

    /// Ends the servers, and deletes the data of the nodes. Their logs stay.
    pub fn discard(self) -> Result<()> {
        self.clusters.iter().try_for_each(|cluster| cluster.shape.nodes().try_for_each(|node| cluster.wipe(node)))
    }
}
