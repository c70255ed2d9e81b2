//! `cairn demo`: three real processes on this machine, a shop with live traffic, and a shell that can break the cluster.
//! Everything is removed when it ends, for whatever reason.

mod cluster;
mod command;
mod network;
mod process;
mod regions;
mod shop;
mod terminal;

use std::io::Write;
use std::path::PathBuf;

use indicatif::{ProgressBar, ProgressStyle};
use tokio::sync::{mpsc, oneshot};

use self::cluster::{Cluster, NODES_MAX};
use self::command::Command;
use self::terminal::{Signals, Terminal};
use crate::connect::{self, Config};
use crate::shell;
use crate::verb::Failure;

/// Run three nodes on this machine with a shop under live traffic and a SQL shell, and remove them afterwards
///
/// In the shell, \demo kills, restarts, adds and partitions nodes, and the web console shows what happens.
#[derive(clap::Args)]
pub struct Arguments {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=i64::from(NODES_MAX)))]
    nodes: u32,
    /// Run five nodes in three regions, with real delays between them
    #[arg(long, conflicts_with = "nodes")]
    regions: bool,
    /// Run this instead of the shell, then stop; may be given several times
    #[arg(short = 'c', long = "command", value_name = "SQL", allow_hyphen_values = true)]
    commands: Vec<String>,
    /// Keep running without a shell until Ctrl-C
    #[arg(long)]
    no_shell: bool,
    /// Load the shop, but send it no traffic
    #[arg(long)]
    no_traffic: bool,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let terminal = Terminal::remember();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let result = runtime.block_on(async {
        let mut signals = Signals::new()?;
        let folder = Folder::new()?;
        let mut cluster = Cluster::new(&folder.0, arguments.regions);
        let result = show(&mut cluster, arguments, &mut signals).await;
        if result.is_ok() {
            say("Stopping the nodes and removing their data.");
            // Only signals from now on count: the shell may have received some.
            let mut signals = Signals::new()?;
            tokio::select! {
                () = cluster.stop() => {}
                _in_a_hurry = signals.any() => {}
            }
        }
        cluster.kill().await;
        result
    });
    terminal.restore();
    result
}

/// Returns `Ok` when the user ends the demo.
async fn show(cluster: &mut Cluster, arguments: Arguments, signals: &mut Signals) -> Result<(), Failure> {
    let nodes = if arguments.regions { regions::NODES } else { arguments.nodes };
    let config = tokio::select! {
        started = start(cluster, nodes) => started?,
        name = signals.any() => return Err(ended_by(name)),
    };
    // Between regions a row takes only a few commits a second.
    let _traffic = (!arguments.no_traffic).then(|| shop::start_traffic(cluster.sql_addresses(), !arguments.regions));
    if !arguments.commands.is_empty() {
        return tokio::select! {
            result = serve_shell(cluster, config, arguments.commands) => result,
            name = signals.any() => Err(ended_by(name)),
        };
    }
    say(&banner(cluster, nodes));
    if arguments.no_shell {
        signals.any().await;
        return Ok(());
    }
    say(if arguments.regions { regions::SUGGESTIONS } else { SUGGESTIONS });
    tokio::select! {
        result = serve_shell(cluster, config, Vec::new()) => result,
        name = signals.end() => Err(ended_by(name)),
    }
}

/// The result names all nodes, because any of them may be killed.
async fn start(cluster: &mut Cluster, nodes: u32) -> Result<Config, Failure> {
    let progress = ProgressBar::new(u64::from(nodes) + 1)
        .with_style(ProgressStyle::with_template("{bar:20} {msg}").expect("the template is well formed"));
    // Every statement is slow once the voters are in several regions.
    let loaded_at = if cluster.has_regions() { 1 } else { nodes };
    for number in 1..=nodes {
        progress.set_message(format!("starting node {number} of {nodes}"));
        cluster.add().await?;
        progress.inc(1);
        if number == loaded_at {
            progress.set_message("loading the shop");
            shop::load(&client_of(cluster).await?, number).await.map_err(|error| connect::describe(&error))?;
        }
    }
    if cluster.has_regions() {
        progress.set_message("placing the replicas");
        regions::configure(&client_of(cluster).await?).await.map_err(|error| connect::describe(&error))?;
    }
    progress.finish_and_clear();
    shop::config(&cluster.sql_addresses().borrow())
}

async fn client_of(cluster: &Cluster) -> Result<tokio_postgres::Client, Failure> {
    let config = shop::config(&cluster.sql_addresses().borrow())?;
    connect::connect(&config).await
}

/// The shell waits for keys, which nothing can interrupt, so it has a thread of its own that ends with the process.
/// Its `\demo` commands run here, because a node is killed when the thread that started it ends.
async fn serve_shell(cluster: &mut Cluster, config: Config, commands: Vec<String>) -> Result<(), Failure> {
    let (requests, mut requested) = mpsc::unbounded_channel();
    let run = move |argument: &str| {
        let (done, outcome) = oneshot::channel();
        let _demo_is_ending = requests.send((Command::parse(argument)?, done));
        outcome.blocking_recv().map_err(|_| "the demo is ending")?
    };
    let extension = shell::Extension { name: "demo", help: command::HELP, run: Box::new(run) };
    let (ended, mut result) = oneshot::channel();
    std::thread::spawn(move || ended.send(shell::embedded(config, extension, &commands)));
    loop {
        tokio::select! {
            result = &mut result => return result.unwrap_or_else(|_| Err(Failure::new("the shell has failed"))),
            Some((command, done)) = requested.recv() => {
                let _shell_has_ended = done.send(cluster.run(command).await.map_err(|Failure(why)| why));
            }
        }
    }
}

fn ended_by(signal: &str) -> Failure {
    Failure::new(format!("ended by {signal}; the nodes are stopped and their data is removed"))
}

/// Ignores errors, so that the demo also cleans up after its terminal has closed.
fn say(text: &str) {
    let _may_be_closed = writeln!(std::io::stdout(), "{text}");
}

fn banner(cluster: &mut Cluster, nodes: u32) -> String {
    let (list, console) = (cluster.list(), cluster.console_url());
    let nodes = if nodes == 1 { "1 node".to_owned() } else { format!("{nodes} nodes") };
    format!(
        "Cairn: {nodes} on this machine. The data is removed at the end.\n\n{list}\n\nOpen the console: {console}\n"
    )
}

const SUGGESTIONS: &str = r"Things to try:
  SELECT c.city, count(*), sum(o.total) FROM customers c JOIN orders o ON o.customer = c.id GROUP BY 1 ORDER BY 3 DESC;
  \demo kill 2         the other nodes take over, and the shop keeps selling
  \demo restart 2      the node catches up
  \demo add            replicas move to a new node
  \demo partition 3    cuts a node off from the others, until \demo heal
";

/// A folder that is removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Result<Folder, Failure> {
        Ok(Folder(tempfile::Builder::new().prefix("cairn-demo-").tempdir()?.keep()))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            let _may_be_closed = writeln!(std::io::stderr(), "cairn: could not remove {}: {error}", self.0.display());
        }
    }
}
