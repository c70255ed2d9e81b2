//! What further nodes add to the throughput, with the default settings.
//!
//! Each node gets the same small share of a core, so that one more node is like one more machine. The clusters run at the same
//! time, because the speed of a machine varies by more than they differ. Only their ratios mean something: a node runs for a
//! millisecond at a time, with cold caches, and its idle work weighs more than on a whole core.

use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::value_parser;

use super::FOLDER;
use super::server::{Server, create_database};
use crate::cluster::{Cluster, Node, PORT_STEP, Shape};
use crate::error::{Context, Result, ensure};
use crate::load::{Pgbench, Progress, Running};
use crate::report::{Role, number};
use crate::scenarios::bed::Bed;
use crate::system::quota::{Quota, Spinners};
use crate::system::wait;

/// The rates of the warm-up are printed at this interval.
const PERIOD_SECONDS: u32 = 10;

/// On a machine that is busier than this, the nodes do not get their shares.
const BUSY_MAX: f64 = 0.95;

/// Measure the throughput of clusters of several sizes side by side, with each node held to the same share of a core
///
/// It needs root, for the control groups. Each node has the same number of clients, which work on all of the data. No range
/// is split or moved by hand. `--nodes 3,3,3` shows the noise.
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// The files NAME.pgbench of --folder. Each gets new clusters
    #[arg(value_name = "NAME", default_values = ["read", "sale"])]
    workloads: Vec<String>,
    /// It also has a schema.sql, and a check.sql that must return true afterwards
    #[arg(long, default_value_os_t = Path::new(FOLDER).join("throughput"), value_name = "DIR")]
    folder: PathBuf,
    /// The sizes of the clusters
    #[arg(long, value_delimiter = ',', default_value = "1,3,9", value_parser = value_parser!(Node).range(1..100))]
    nodes: Vec<Node>,
    /// Also run each size with this binary
    #[arg(long, value_name = "BINARY")]
    against: Option<PathBuf>,
    /// Begin with at most so many nodes. The others join under load after the warm-up, which is then repeated
    #[arg(long, value_name = "NODES", value_parser = value_parser!(Node).range(1..))]
    grow_from: Option<Node>,
    /// Thousandths of a core for each node [default: 100, or less for more than 13 nodes in all]
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    share: Option<u32>,
    /// For each node
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u32).range(1..))]
    clients: u32,
    /// Seconds in which the clusters adapt to the load
    #[arg(long, default_value_t = 90)]
    warm: u32,
    /// Seconds in which transactions are counted
    #[arg(long, default_value_t = 40, value_parser = value_parser!(u32).range(2..))]
    seconds: u32,
    /// A flag for each node, as in --flag=--range-bytes-max=2MiB
    #[arg(long, allow_hyphen_values = true)]
    flag: Vec<String>,
}

/// A cluster under load. The fields are dropped in this order, because only an empty control group can be removed.
struct Contender {
    clients: Vec<Running>,
    cluster: Cluster,
    quotas: Vec<Quota>,
    /// The number of nodes that it has in the end.
    size: Node,
    column: String,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    bed.record_role(Role::Ordinary);
    arguments.workloads.iter().try_for_each(|name| measure(bed, arguments, name).context(name))
}

fn measure(bed: &Bed, arguments: &Arguments, name: &str) -> Result<()> {
    let read = |file: &str| std::fs::read_to_string(arguments.folder.join(file)).context(file);
    let (schema, script, check) = (read("schema.sql")?, read(&format!("{name}.pgbench"))?, read("check.sql")?);
    let mut contenders = create(bed, arguments)?;
    let node_count: u32 = contenders.iter().map(|it| u32::from(it.size)).sum();
    let share = arguments.share.unwrap_or((1300 / node_count).min(100));
    for contender in &mut contenders {
        contender.grow(arguments.grow_from.unwrap_or(Node::MAX), share, None)?;
        contender.cluster.until_replicated()?;
        create_database(&contender.cluster.shape.url(1))?;
        Server::of_cairn(&contender.cluster).psql(&schema, &[])?;
    }

    let spinners = Spinners::start()?;
    for _ in 0..=u8::from(arguments.grow_from.is_some()) {
        for contender in &mut contenders {
            if !contender.clients.is_empty() {
                contender.grow(Node::MAX, share, Some(share))?;
            }
            contender.start_clients(&script, arguments.clients, share)?;
        }
        for start in (0..arguments.warm).step_by(PERIOD_SECONDS as usize) {
            let rates = rates(&contenders, PERIOD_SECONDS.min(arguments.warm - start))?;
            bed.say(format_args!("{name}, warming up: {rates:.0?}/s"));
        }
    }
    let cpu_seconds = || contenders.iter().map(|it| it.cluster.cpu_seconds()).collect::<Result<Vec<_>>>();
    let (began, idle_before, cpu_before) = (Instant::now(), spinners.idle_seconds(), cpu_seconds()?);
    let rates = rates(&contenders, arguments.seconds)?;
    let (elapsed, cpu_after) = (began.elapsed().as_secs_f64(), cpu_seconds()?);
    let busy = 1.0 - (spinners.idle_seconds() - idle_before) / elapsed;
    drop(spinners);

    for (at, Contender { column, .. }) in contenders.iter().enumerate() {
        let percent = |(after, before): (&f64, &f64)| 1e5 * (after - before) / elapsed / f64::from(share);
        let used: Vec<f64> = cpu_after[at].iter().zip(&cpu_before[at]).map(percent).collect();
        let (rate, ratio) = (number(rates[at]), rates[at] / rates[at.saturating_sub(1)]);
        bed.say(format_args!("{name}, {column}: {rate}/s, {ratio:.2} times the line above; shares used: {used:.0?}%"));
        bed.record(name, column, rates[at], "/s");
        bed.record(format_args!("{name}, speed-up"), column, rates[at] / rates[0], "");
    }
    let warning = if busy > BUSY_MAX { ", so the ratios are too low: use a smaller --share" } else { "" };
    bed.say(format_args!("the machine was {:.0}% busy{warning}", 100.0 * busy));
    bed.figure(format_args!("{name}, use of the machine"), 100.0 * busy, "%");
    contenders.into_iter().try_for_each(|contender| contender.finish(bed, name, &check))
}

/// Starts no node yet.
fn create(bed: &Bed, arguments: &Arguments) -> Result<Vec<Contender>> {
    let (mut contenders, mut node_count) = (Vec::new(), 0);
    for &size in &arguments.nodes {
        for against in arguments.against.iter().map(Some).chain([None]) {
            let mut shape = Shape { flags: arguments.flag.clone(), ..bed.shape(0) };
            let mut column = format!("cluster of {size}");
            if let Some(binary) = against {
                shape.binary = std::path::absolute(binary)?;
                column.push_str(", other binary");
            }
            shape.base_port += node_count;
            node_count += u16::from(size);
            ensure(node_count < PORT_STEP, "the clusters have too many nodes")?;
            let cluster = bed.create(shape)?;
            contenders.push(Contender { clients: Vec::new(), cluster, quotas: Vec::new(), size, column });
        }
    }
    Ok(contenders)
}

/// Waits, and returns the transactions per second of each cluster in that time.
fn rates(contenders: &[Contender], seconds: u32) -> Result<Vec<f64>> {
    let progress = |it: &Contender| it.clients.iter().map(Running::progress).collect::<Result<Vec<Progress>>>();
    let before: Vec<Vec<Progress>> = contenders.iter().map(progress).collect::<Result<_>>()?;
    wait::seconds(seconds.into())?;
    let rate = |(contender, before): (&Contender, Vec<Progress>)| {
        Ok(progress(contender)?.iter().zip(&before).map(|(now, before)| now.rate_since(before)).sum::<f64>())
    };
    contenders.iter().zip(before).map(rate).collect()
}

impl Contender {
    /// Starts nodes up to `count` or the cluster's size. Each starts within its `share`, which decides how many
    /// threads it runs, and then has `share_afterwards`.
    fn grow(&mut self, count: Node, share: u32, share_afterwards: Option<u32>) -> Result<()> {
        for node in self.cluster.shape.count + 1..=count.min(self.size) {
            let quota = Quota::create(&format!("{}-{node}", self.cluster.shape.base_port))?;
            quota.limit(Some(share))?;
            let members = quota.members()?;
            self.quotas.push(quota);
            self.cluster.shape.count = node;
            self.cluster.launch(node, |command| Quota::enter(members, command))?;
            self.cluster.until_started(node)?;
            self.quotas[usize::from(node) - 1].limit(share_afterwards)?;
        }
        Ok(())
    }

    /// Limits all nodes, and gives clients to those that have none.
    fn start_clients(&mut self, script: &str, count: u32, share: u32) -> Result<()> {
        self.quotas.iter().try_for_each(|quota| quota.limit(Some(share)))?;
        let (server, flags) = (Server::of_cairn(&self.cluster), format!("-M prepared --max-tries=20 -c {count}"));
        let pgbench = |node| Pgbench::new(&server.clone().through(Some(node)).url(), &flags).script(script);
        self.clients.extend(Pgbench::start_all(self.cluster.shape.nodes().skip(self.clients.len()).map(pgbench))?);
        Ok(())
    }

    /// Stops the clients, checks their work, and deletes the data.
    fn finish(mut self, bed: &Bed, name: &str, check: &str) -> Result<()> {
        self.quotas.iter().try_for_each(|quota| quota.limit(None))?;
        let mut conflicts = 0;
        for summary in self.clients.drain(..).map(Running::stop) {
            let summary = summary?;
            // pgbench does not retry the conflict of a client's last transaction. Any other error aborts the client.
            conflicts += summary.failed;
            if let Some(error) = summary.errors.iter().find(|line| line.contains("aborted")) {
                bed.fail(error);
            }
        }
        let (row, results) = (format!("{name}, {}", self.column), Server::of_cairn(&self.cluster).psql(check, &[])?.1);
        bed.claim(results == ["t"], &format!("{row}: {conflicts} conflicts were not retried; the check holds"));
        self.cluster.shape.nodes().try_for_each(|node| self.cluster.wipe(node))
    }
}
