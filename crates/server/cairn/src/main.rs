//! The `cairn` binary: `cairn start` runs a node, and most other verbs are clients of one.
//!
//! Exit codes: 0 success, 1 failure (one sentence on stderr), 2 wrong usage.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the binary is where the outside world is")]

mod backups;
mod cert;
mod connect;
mod debug;
mod demo;
mod enrol;
mod generate;
mod job;
mod listing;
mod migrate;
mod operate;
mod recover;
mod shell;
mod sim;
mod start;
mod status;
mod table;
mod transfer;
mod workload;

use std::ffi::OsString;
use std::io::Write;

use clap::{CommandFactory, Parser, Subcommand};

// One allocator for Rust and for RocksDB's C++.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Returns freed memory to the system within a second. By default jemalloc keeps it for ten, so that two large statements
/// on different threads would need twice as much. Thread caches are trimmed once per MiB allocated, not several times in
/// each transaction. Four cores share an arena, because a statement moves between threads and leaves free pages in the arena
/// of each. jemalloc reads this symbol; MALLOC_CONF in the environment overrides it.
// SAFETY: jemalloc declares it as `const char *malloc_conf`: a thin pointer to a text that ends with a zero.
#[unsafe(export_name = "malloc_conf")]
pub static MALLOC_CONF: &[u8; 68] = b"dirty_decay_ms:1000,tcache_gc_incr_bytes:1048576,narenas_ratio:0.25\0";

/// A distributed, PostgreSQL-compatible SQL database.
///
/// Start a node with `cairn start --data DIR`, then connect with `cairn sql` or
/// `psql -h 127.0.0.1 -p 15432 -U root cairn`. Add nodes by starting them with `--join HOST:PORT`.
/// `cairn demo` runs three nodes on this machine. `cairn cert` sets up TLS.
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
    Cert(cert::Arguments),
    Backup(backups::Arguments),
    Restore(backups::RestoreArguments),
    Job(job::Arguments),
    Import(transfer::ImportArguments),
    Export(transfer::ExportArguments),
    Migrate(migrate::Arguments),
    Recover(recover::Arguments),
    Debug(debug::Arguments),
    Workload(workload::Arguments),
    Sim(sim::Arguments),
    Generate(generate::Arguments),
}

/// The largest duration of any argument, a year, so that adding it to a clock cannot overflow.
const SECONDS_MAX: u64 = 365 * 24 * 3600;

/// The error of a verb: one sentence, with advice where there is any.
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

/// Runs a client verb on a runtime with one thread.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Ends the process without running C++ exit handlers, which would destroy objects that RocksDB's threads still use.
/// Everything that must be durable already is.
pub fn end(code: i32) -> ! {
    let _may_be_closed = std::io::stdout().flush();
    #[cfg(profile_generate)]
    write_profile();
    // SAFETY: it does not return, and nothing else is asked of it.
    unsafe { libc::_exit(code) }
}

/// Does the work of the exit handler of an instrumented build (scripts/pgo).
#[cfg(profile_generate)]
fn write_profile() {
    // SAFETY: LLVM's profiler runtime defines it with this signature.
    unsafe extern "C" {
        safe fn __llvm_profile_write_file() -> libc::c_int;
    }
    __llvm_profile_write_file();
}

/// Makes `cairn status | head` exit quietly, as other commands do. SIGPIPE must stay ignored, because a TLS write to a
/// closed socket would raise it too.
fn exit_quietly_when_output_closes() {
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let broken_pipe = std::io::Error::from_raw_os_error(libc::EPIPE);
        if panic.payload_as_str() == Some(format!("failed printing to stdout: {broken_pipe}").as_str()) {
            exit_for_closed_output();
        }
        default_hook(panic);
    }));
}

/// Exits with the code that a shell reports for SIGPIPE.
pub fn exit_for_closed_output() -> ! {
    // SAFETY: it takes a number and does not return.
    unsafe { libc::_exit(128 + libc::SIGPIPE) }
}

/// In client verbs `-h` names the host, as in psql. Without a value it still asks for help.
fn command_line() -> Vec<OsString> {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    if let Some(last) = words.last_mut().filter(|last| *last == "-h") {
        *last = "--help".into();
    }
    words
}

fn main() {
    let verb = Arguments::parse_from(command_line()).verb;
    if !matches!(verb, Verb::Start(_) | Verb::Demo(_)) {
        exit_quietly_when_output_closes();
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
        Verb::Cert(arguments) => cert::run(arguments),
        Verb::Backup(arguments) => backups::run(arguments),
        Verb::Restore(arguments) => backups::restore(arguments),
        Verb::Job(arguments) => job::run(arguments),
        Verb::Import(arguments) => transfer::import(arguments),
        Verb::Export(arguments) => transfer::export(arguments),
        Verb::Migrate(arguments) => migrate::run(arguments),
        Verb::Recover(arguments) => recover::run(arguments),
        Verb::Debug(arguments) => debug::run(arguments),
        Verb::Workload(arguments) => workload::run(arguments),
        Verb::Sim(arguments) => sim::run(arguments),
        Verb::Generate(arguments) => generate::run(arguments, Arguments::command()),
    };
    end(match result {
        Ok(()) => 0,
        Err(Failure(sentence)) => {
            // The terminal may be gone.
            let _may_be_closed = writeln!(std::io::stderr(), "cairn: {sentence}");
            1
        }
    })
}
