//! Self-checking workloads for any PostgreSQL URL.

mod bank;
mod nodes;
mod recorded;
mod session;
mod shop;
mod tpcc;

use clap::Subcommand;
use recorded::Name;

use crate::Failure;

/// Run a self-checking workload against Cairn or any other PostgreSQL server
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Create and fill the workload's tables (drops them first if they exist)
    Init {
        #[command(subcommand)]
        workload: Init,
    },
    /// Run the workload, then check its invariants
    Run {
        #[command(subcommand)]
        workload: Run,
    },
    /// Check a workload's invariants without running it
    Check {
        #[command(subcommand)]
        workload: Check,
    },
    /// Check a history file written by `run` or by `cairn sim --histories`
    #[command(alias = "judge")]
    CheckHistory(recorded::CheckArguments),
}

#[derive(Subcommand)]
enum Init {
    /// Accounts and a ledger
    Bank(bank::InitArguments),
    /// Items, customers, orders and payments
    Shop(shop::InitArguments),
    /// The nine tables of the TPC-C order-entry benchmark
    Tpcc(tpcc::InitArguments),
    /// Lists, for transactions of reads and appends
    Append(recorded::InitArguments),
    /// Lists as for append, in tables whose definitions will change
    DdlAppend(recorded::InitArguments),
    /// Single values
    Register(recorded::InitArguments),
    /// Sets of numbers
    Set(recorded::InitArguments),
    /// Groups of keys, each written once
    Longfork(recorded::InitArguments),
    /// Comments, in several tables
    Causal(recorded::InitArguments),
    /// Two tables for predicate reads
    G2(recorded::InitArguments),
    /// Increasing numbers
    Monotonic(recorded::InitArguments),
    /// Keys that are written part by part
    Sequential(recorded::InitArguments),
    /// Rows under a unique key
    Upsert(recorded::InitArguments),
}

#[derive(Subcommand)]
enum Run {
    /// Transfers: no money is made or lost, every acknowledged transfer is in the ledger
    Bank(bank::RunArguments),
    /// A flash sale: nothing is oversold, nothing is paid twice, sums are exact
    Shop(shop::RunArguments),
    /// Order entry derived from TPC-C, without think times: throughput, latencies and the consistency conditions
    Tpcc(tpcc::RunArguments),
    /// List reads and appends, checked for strict serializability; detects the most anomalies
    #[command(after_help = recorded::HELP)]
    Append(recorded::AppendArguments),
    /// Like append, while indexes and columns are added and dropped; also compares each index with its table
    #[command(after_help = recorded::HELP)]
    DdlAppend(recorded::RunArguments),
    /// Reads, writes and compare-and-set of single keys: linearizability
    #[command(after_help = recorded::HELP)]
    Register(recorded::RunArguments),
    /// Inserts and full reads: an element that was acknowledged or read once is never missing
    #[command(after_help = recorded::HELP)]
    Set(recorded::RunArguments),
    /// Single writes, reads of groups: all readers see the writes in one order
    #[command(after_help = recorded::HELP)]
    Longfork(recorded::RunArguments),
    /// Blind inserts into several tables: a read that sees one sees all that were acknowledged before it began
    #[command(after_help = recorded::HELP)]
    Causal(recorded::RunArguments),
    /// Two transactions look for rows of a key and insert one if there is none: at most one commits
    #[command(after_help = recorded::HELP)]
    G2(recorded::RunArguments),
    /// Inserts of the highest number plus one: no gaps, no duplicates, and monotonic reads
    #[command(after_help = recorded::HELP)]
    Monotonic(recorded::RunArguments),
    /// Parts written one after the other, read in the opposite order: a later part is never seen without the earlier ones
    #[command(after_help = recorded::HELP)]
    Sequential(recorded::RunArguments),
    /// INSERT … ON CONFLICT and read-then-INSERT on one unique key: there is one row, which counts every client
    #[command(after_help = recorded::HELP)]
    Upsert(recorded::RunArguments),
}

#[derive(Subcommand)]
enum Check {
    Bank(bank::CheckArguments),
    /// Check the consistency conditions of TPC-C
    Tpcc(tpcc::CheckArguments),
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        match arguments.action {
            Action::Init { workload } => init(workload).await,
            Action::Run { workload } => run_one(workload).await,
            Action::Check { workload: Check::Bank(arguments) } => bank::check(arguments).await,
            Action::Check { workload: Check::Tpcc(arguments) } => tpcc::check(arguments).await,
            Action::CheckHistory(arguments) => recorded::check_history(&arguments),
        }
    })
}

async fn init(workload: Init) -> Result<(), Failure> {
    let (name, arguments) = match workload {
        Init::Bank(arguments) => return bank::init(arguments).await,
        Init::Shop(arguments) => return shop::init(arguments).await,
        Init::Tpcc(arguments) => return tpcc::init(arguments).await,
        Init::Append(arguments) => (Name::Append, arguments),
        Init::DdlAppend(arguments) => (Name::DdlAppend, arguments),
        Init::Register(arguments) => (Name::Register, arguments),
        Init::Set(arguments) => (Name::Set, arguments),
        Init::Longfork(arguments) => (Name::LongFork, arguments),
        Init::Causal(arguments) => (Name::Causal, arguments),
        Init::G2(arguments) => (Name::G2, arguments),
        Init::Monotonic(arguments) => (Name::Monotonic, arguments),
        Init::Sequential(arguments) => (Name::Sequential, arguments),
        Init::Upsert(arguments) => (Name::Upsert, arguments),
    };
    recorded::init(name, arguments).await
}

async fn run_one(workload: Run) -> Result<(), Failure> {
    let (name, arguments) = match workload {
        Run::Bank(arguments) => return bank::run(arguments).await,
        Run::Shop(arguments) => return shop::run(arguments).await,
        Run::Tpcc(arguments) => return tpcc::run(arguments).await,
        Run::Append(arguments) => return recorded::run_append(arguments).await,
        Run::DdlAppend(arguments) => (Name::DdlAppend, arguments),
        Run::Register(arguments) => (Name::Register, arguments),
        Run::Set(arguments) => (Name::Set, arguments),
        Run::Longfork(arguments) => (Name::LongFork, arguments),
        Run::Causal(arguments) => (Name::Causal, arguments),
        Run::G2(arguments) => (Name::G2, arguments),
        Run::Monotonic(arguments) => (Name::Monotonic, arguments),
        Run::Sequential(arguments) => (Name::Sequential, arguments),
        Run::Upsert(arguments) => (Name::Upsert, arguments),
    };
    recorded::run(name, arguments).await
}
