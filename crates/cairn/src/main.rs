//! The `cairn` binary: one process is a node; the rest of the verbs talk to nodes.
//!
//! Exit codes: 0 well, 1 failed (one sentence on stderr), 2 wrong usage.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the binary is where the outside world is")]

mod connect;
mod demo;
mod operate;
mod recover;
mod shell;
mod sim;
mod start;
mod status;
mod table;
mod workload;

use std::io::Write;

use clap::{Parser, Subcommand};

// One allocator for Rust and for RocksDB's C++.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// What a large statement has freed goes back to the system within a second. By itself jemalloc keeps it for ten, and the
/// next one, on another thread, takes as much again. (jemalloc looks for this symbol; MALLOC_CONF in the environment goes
/// before it.)
// SAFETY: jemalloc declares it as `const char *malloc_conf`: a thin pointer to a text that ends with a zero.
#[unsafe(export_name = "malloc_conf")]
pub static MALLOC_CONF: &[u8; 21] = b"dirty_decay_ms:1000\0\0";

/// A distributed SQL database that PostgreSQL clients talk to.
///
/// Start a node with `cairn start --data DIR`, then connect with `cairn sql` or
/// `psql -h 127.0.0.1 -p 15432 -U root cairn`. Grow by starting more of the same with `--join HOST:PORT`.
/// `cairn demo` shows three nodes on this machine.
#[derive(Parser)]
#[command(name = "cairn", version, about, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    Start(Box<start::Arguments>),
    Sql(shell::Arguments),
    Demo(demo::Arguments),
    Status(status::Arguments),
    Node(operate::NodeArguments),
    Range(operate::RangeArguments),
    Recover(recover::Arguments),
    Workload(workload::Arguments),
    Sim(sim::Arguments),
}

/// The longest time an argument may ask for, a year: what is added to a clock may not be too much for it.
const SECONDS_MAX: u64 = 365 * 24 * 3600;

/// What a verb failed with: one sentence, and what to do next where there is something.
#[derive(Debug)]
pub struct Failure(String);

impl Failure {
    pub fn new(sentence: impl Into<String>) -> Failure {
        Failure(sentence.into())
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Failure {
        let mut sentence = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            let cause_text = cause.to_string();
            if !sentence.contains(&cause_text) {
                sentence.push_str(": ");
                sentence.push_str(&cause_text);
            }
            source = cause.source();
        }
        Failure(sentence)
    }
}

/// Ends the process without the exit handlers of C++, which would take away what RocksDB's threads and ours still use. What has
/// to be durable is that already.
pub fn end(code: i32) -> ! {
    let _nobody_reads = std::io::stdout().flush();
    // SAFETY: it does not return, and nothing else is asked of it.
    unsafe { libc::_exit(code) }
}

/// `cairn status | head` ends quietly, as other commands do, instead of with a panic. Processes that serve go on.
fn end_when_nobody_reads() {
    // SAFETY: the default action of a signal is no code of ours, and no other thread runs yet.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
}

fn main() {
    let verb = Arguments::parse().verb;
    if !matches!(verb, Verb::Start(_) | Verb::Demo(_)) {
        end_when_nobody_reads();
    }
    // A simulation has no RocksDB, and its profile is written by an exit handler (scripts/fast-sim).
    let end = if matches!(verb, Verb::Sim(_)) { std::process::exit } else { end };
    let result = match verb {
        Verb::Start(arguments) => start::run(*arguments),
        Verb::Sql(arguments) => shell::run(arguments),
        Verb::Demo(arguments) => demo::run(arguments),
        Verb::Status(arguments) => status::run(arguments),
        Verb::Node(arguments) => operate::run_node(arguments),
        Verb::Range(arguments) => operate::run_range(arguments),
        Verb::Recover(arguments) => recover::run(arguments),
        Verb::Workload(arguments) => workload::run(arguments),
        Verb::Sim(arguments) => sim::run(arguments),
    };
    end(match result {
        Ok(()) => 0,
        Err(Failure(sentence)) => {
            // The terminal may be gone.
            let _nobody_listens = writeln!(std::io::stderr(), "cairn: {sentence}");
            1
        }
    })
}
