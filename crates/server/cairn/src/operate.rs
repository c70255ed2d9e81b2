//! `cairn node` and `cairn range`. They run SQL (`cairn.nodes`, `cairn.ranges`, `CALL cairn.…`), and wait for the
//! operations that the procedures only start.

use std::time::{Duration, Instant};

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::cert;
use crate::connect::{self, Target, with_client};
use crate::listing::{self, Format};
use crate::verb::{Failure, SECONDS_MAX};

/// Add, inspect, drain or decommission nodes
#[derive(clap::Args)]
pub struct NodeArguments {
    #[command(subcommand)]
    verb: NodeVerb,
}

#[derive(clap::Subcommand)]
enum NodeVerb {
    /// Print a single-use token with which a new node joins and obtains its certificate
    ///
    /// Run it on the machine of the node whose --certs-dir holds ca.key. Start the new node with --join-token, and with
    /// that node's RPC address in --join.
    Token(cert::TokenArguments),
    /// List the nodes with their addresses, replicas and states
    Ls(ListArguments),
    /// Move leadership off a node and refuse new sessions there, until its process restarts
    Drain {
        /// Node id, as in `cairn node ls`
        #[arg(value_parser = node_id)]
        node: u64,
        /// Drain the node even if a range would have no quorum without it
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        target: Target,
    },
    /// Cancel a drain
    Undrain {
        /// Node id, as in `cairn node ls`
        #[arg(value_parser = node_id)]
        node: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Permanently move all replicas off a node
    ///
    /// Returns when the node has no replicas and no range lacks a voter. It can then be stopped and its data removed.
    /// If that is not possible the command says why, and replicas keep moving until `cairn node recommission`.
    Decommission {
        /// Node id, as in `cairn node ls`
        #[arg(value_parser = node_id)]
        node: u64,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        target: Target,
    },
    /// Cancel a decommission
    Recommission {
        /// Node id, as in `cairn node ls`
        #[arg(value_parser = node_id)]
        node: u64,
        #[command(flatten)]
        target: Target,
    },
}

/// Inspect, split, merge and move ranges
#[derive(clap::Args)]
pub struct RangeArguments {
    #[command(subcommand)]
    verb: RangeVerb,
}

#[derive(clap::Subcommand)]
enum RangeVerb {
    /// List the ranges: their keys, sizes, leaders and replicas
    Ls(ListArguments),
    /// Split a range into halves of similar size (`ALTER TABLE … SPLIT AT` splits at a given key)
    Split {
        /// Range id, as in `cairn range ls`
        #[arg(value_parser = range_id)]
        range: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Merge a range with the following one, whose replicas must be on the same nodes
    ///
    /// Small, idle adjacent ranges are also merged automatically.
    Merge {
        /// Range id, as in `cairn range ls`
        #[arg(value_parser = range_id)]
        range: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Compare all replicas of a range, and replace any that differs
    ///
    /// Nodes also do this automatically once a day.
    Check {
        /// Range id, as in `cairn range ls` [default: all ranges]
        #[arg(long, value_name = "RANGE", value_parser = range_id)]
        range: Option<u64>,
        #[command(flatten)]
        target: Target,
    },
    /// Free the space of deleted rows and dropped tables in all ranges now
    ///
    /// AS OF SYSTEM TIME can no longer read the time before. Open transactions, backups and change streams keep what they
    /// need, and the command names them.
    CollectGarbage {
        #[command(flatten)]
        target: Target,
    },
    /// Transfer the leadership of a range to another node that has a replica of it
    MoveLeader {
        /// Range id, as in `cairn range ls`
        #[arg(value_parser = range_id)]
        range: u64,
        /// Id of the node that becomes the leader
        #[arg(value_parser = node_id)]
        node: u64,
        #[command(flatten)]
        target: Target,
    },
    /// Move a replica of a range from one node to another
    Move {
        /// Range id, as in `cairn range ls`
        #[arg(value_parser = range_id)]
        range: u64,
        /// Id of the node that loses its replica
        #[arg(value_parser = node_id)]
        from: u64,
        /// Id of the node that receives it
        #[arg(value_parser = node_id)]
        to: u64,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(clap::Args)]
struct ListArguments {
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    target: Target,
}

#[derive(clap::Args)]
struct Wait {
    /// Time to wait for completion; 0 only starts the operation
    #[arg(long, default_value_t = 600, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=SECONDS_MAX))]
    timeout: u64,
}

fn node_id(text: &str) -> Result<u64, &'static str> {
    text.strip_prefix('n').unwrap_or(text).parse().map_err(|_| "expected an id of `cairn node ls`, as in 2 or n2")
}

fn range_id(text: &str) -> Result<u64, &'static str> {
    text.strip_prefix('r').unwrap_or(text).parse().map_err(|_| "expected an id of `cairn range ls`, as in 7 or r7")
}

pub fn run_node(arguments: NodeArguments) -> Result<(), Failure> {
    match arguments.verb {
        NodeVerb::Token(arguments) => cert::print_tokens(&arguments),
        NodeVerb::Ls(arguments) => list(&arguments, "SELECT * FROM cairn.nodes ORDER BY node_id"),
        NodeVerb::Undrain { node, target } => call(&target, &format!("undrain_node({node})")),
        NodeVerb::Recommission { node, target } => call(&target, &format!("recommission_node({node})")),
        NodeVerb::Drain { node, force, wait, target } => with_client(&target, async |client| {
            let procedure = if force { "force_drain_node" } else { "drain_node" };
            call_on(client, &format!("{procedure}({node})")).await?;
            await_node(client, node, &wait, is_drained).await
        }),
        NodeVerb::Decommission { node, wait, target } => with_client(&target, async |client| {
            call_on(client, &format!("decommission_node({node})")).await?;
            await_node(client, node, &wait, is_decommissioned).await
        }),
    }
}

pub fn run_range(arguments: RangeArguments) -> Result<(), Failure> {
    match arguments.verb {
        RangeVerb::Ls(arguments) => list(&arguments, "SELECT * FROM cairn.ranges"),
        RangeVerb::Split { range, target } => call(&target, &format!("split_range({range})")),
        RangeVerb::Merge { range, target } => call(&target, &format!("merge_range({range})")),
        RangeVerb::CollectGarbage { target } => call(&target, "collect_garbage()"),
        RangeVerb::Check { range: Some(range), target } => call(&target, &format!("check_range({range})")),
        RangeVerb::Check { range: None, target } => with_client(&target, async |client| {
            for range in rows(client, "SELECT range_id FROM cairn.ranges ORDER BY range_id").await? {
                match client.simple_query(&format!("CALL cairn.check_range({})", range[0])).await {
                    // It has been merged meanwhile.
                    Err(error) if error.code() == Some(&SqlState::UNDEFINED_OBJECT) => {}
                    checked => drop(checked.map_err(|error| connect::describe(&error))?),
                }
            }
            Ok(())
        }),
        RangeVerb::MoveLeader { range, node, target } => call(&target, &format!("move_leader({range}, {node})")),
        RangeVerb::Move { range, from, to, wait, target } => with_client(&target, async |client| {
            call_on(client, &format!("move_replica({range}, {from}, {to})")).await?;
            await_move(client, (range, from, to), &wait).await
        }),
    }
}

fn list(arguments: &ListArguments, query: &str) -> Result<(), Failure> {
    with_client(&arguments.target, async |client| listing::print(client, arguments.format, query).await)
}

fn call(target: &Target, procedure: &str) -> Result<(), Failure> {
    with_client(target, async |client| call_on(client, procedure).await)
}

async fn call_on(client: &Client, procedure: &str) -> Result<(), Failure> {
    client.simple_query(&format!("CALL cairn.{procedure}")).await.map_err(|error| connect::describe(&error))?;
    Ok(())
}

/// NULL becomes an empty string.
async fn rows(client: &Client, query: &str) -> Result<Vec<Vec<String>>, Failure> {
    let (_, rows) = listing::fetch(client, query).await?;
    Ok(rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()).collect())
}

/// The state of a node that is being drained or decommissioned.
#[derive(Debug, PartialEq)]
struct Progress {
    state: String,
    replicas: u64,
    leaders: u64,
    remaining: String,
}

/// Open sessions, which may include this command's own, are reported but not waited for.
fn is_drained(progress: &Progress) -> bool {
    let refuses_sessions =
        matches!(progress.state.as_str(), "drained" | "decommissioned") || progress.remaining.ends_with(" sessions");
    progress.leaders == 0 && refuses_sessions
}

fn is_decommissioned(progress: &Progress) -> bool {
    progress.state == "decommissioned" && progress.remaining.is_empty()
}

/// A damaged replica leaves its range before another one takes its place, so an empty node does not prove that the next one may go.
async fn ranges_short_of_a_voter(client: &Client) -> Result<String, Failure> {
    let found = rows(client, "SELECT count(*) FROM cairn.ranges WHERE lacking_voters IS DISTINCT FROM 0").await?;
    Ok(match found.first().map(|row| row[0].as_str()) {
        None | Some("0") => String::new(),
        Some(short) => format!("{short} ranges are still short of a voter; if no node is free for it, start one more"),
    })
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);

async fn await_node(
    client: &Client,
    node: u64,
    wait: &Wait,
    is_done: impl Fn(&Progress) -> bool,
) -> Result<(), Failure> {
    let deadline = Instant::now() + Duration::from_secs(wait.timeout);
    let mut last = None;
    loop {
        let query = format!("SELECT state, replicas, leaders, remaining FROM cairn.nodes WHERE node_id = {node}");
        let found = rows(client, &query).await?;
        // A node that holds nothing and is stopped is no longer shown.
        let mut progress = found.first().map_or_else(|| gone("decommissioned"), |row| progress_of(row));
        if progress.state == "decommissioned" {
            progress.remaining = ranges_short_of_a_voter(client).await?;
        }
        let line = describe(node, &progress);
        if last.as_ref() != Some(&line) {
            println!("{line}");
        }
        if is_done(&progress) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let undo = if progress.state == "draining" { "undrain" } else { "recommission" };
            let message = format!("not done in time: {line}. It continues until `cairn node {undo} {node}`.");
            return if wait.timeout == 0 { Ok(()) } else { Err(Failure::new(message)) };
        }
        last = Some(line);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn gone(state: &str) -> Progress {
    Progress { state: state.to_owned(), replicas: 0, leaders: 0, remaining: String::new() }
}

fn progress_of(row: &[String]) -> Progress {
    let number = |at: usize| row[at].parse().unwrap_or(0);
    Progress { state: row[0].clone(), replicas: number(1), leaders: number(2), remaining: row[3].clone() }
}

fn describe(node: u64, progress: &Progress) -> String {
    let Progress { state, replicas, leaders, remaining } = progress;
    match remaining.as_str() {
        "" => format!("node {node} is {state}: {replicas} replicas, {leaders} leaders"),
        remaining => format!("node {node} is {state}: {remaining}"),
    }
}

async fn await_move(client: &Client, (range, from, to): (u64, u64, u64), wait: &Wait) -> Result<(), Failure> {
    let deadline = Instant::now() + Duration::from_secs(wait.timeout);
    let query = format!(
        "SELECT {to} = ANY (voters) AND NOT {from} = ANY (replicas) FROM cairn.ranges WHERE range_id = {range}"
    );
    loop {
        let found = rows(client, &query).await?;
        if found.first().map(|row| row[0].as_str()) == Some("t") {
            println!("range {range} is on node {to} and no longer on node {from}");
            return Ok(());
        }
        if Instant::now() >= deadline {
            return match wait.timeout {
                0 => Ok(()),
                seconds => Err(Failure::new(format!(
                    "range {range} has not moved within {seconds} s; cairn.placement_log shows what was tried"
                ))),
            };
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
