//! The bank workload: transfers between accounts, which must preserve the total.
//!
//! Each transfer debits one account, credits another and writes a ledger row with a client-generated id, in one
//! transaction. Every attempt is logged as `ok` (COMMIT was acknowledged), `fail` (the server reported a failure, or
//! COMMIT was never sent) or `info` (the outcome is unknown). These invariants are checked during the run and at its end:
//!
//! * the sum of all balances is what it was at the start, in every read;
//! * every `ok` transfer is in the ledger, no `fail` transfer is;
//! * each account's balance is its initial balance plus its credits minus its debits in the ledger.

mod audit;
mod log;

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use checker::Outcome;
use futures::future::try_join_all;
use rand::{Rng, SeedableRng, rngs::StdRng};

use self::audit::FIRST_BALANCE;
use self::log::{Log, unix_ms};
use crate::report::Recorder;
use crate::session::{Ended, Session, Stop, is_missing_table, numbers};
use crate::{Control, Error, Report, Servers, percentile};

const ACCOUNTS_PER_INSERT: u32 = 500;
const SUM_INTERVAL: Duration = Duration::from_millis(100);

/// A paced client catches up after a slow transfer, but not after a long outage.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, clap::Args)]
#[group(skip)]
pub struct Options {
    /// Concurrent connections
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    pub clients: u32,
    /// Transfers begun per second at most, by all clients together
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
    /// Append each finished attempt to this file: time, ok|fail|info, transfer id
    #[arg(long, value_name = "FILE")]
    pub log: Option<PathBuf>,
    /// Seed of accounts and amounts
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Returns a sentence that says what was created.
pub async fn init(servers: &Servers, accounts: u32) -> Result<String, Error> {
    let client = servers.connect().await?;
    client
        .batch_execute(
            "DROP TABLE IF EXISTS bank_ledger, bank_accounts;
             CREATE TABLE bank_accounts (id int PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0));
             CREATE TABLE bank_ledger (id bigint PRIMARY KEY, source int NOT NULL, target int NOT NULL, amount bigint NOT NULL)",
        )
        .await?;
    for first in (0..accounts).step_by(ACCOUNTS_PER_INSERT as usize) {
        let ids = first..accounts.min(first.saturating_add(ACCOUNTS_PER_INSERT));
        let values: Vec<String> = ids.map(|id| format!("({id}, {FIRST_BALANCE})")).collect();
        client.batch_execute(&format!("INSERT INTO bank_accounts VALUES {}", values.join(", "))).await?;
    }
    Ok(format!("bank: {accounts} accounts with {FIRST_BALANCE} each"))
}

pub async fn run(servers: &Servers, options: &Options, control: &Control) -> Result<Report, Error> {
    let accounts = count_accounts(servers).await?;
    let run = Run {
        servers,
        options,
        control,
        accounts,
        began_ms: unix_ms(),
        log: RefCell::new(Log::appending_to(options.log.as_deref())?),
        recorder: RefCell::new(Recorder::start(control)),
        latencies: RefCell::default(),
    };
    let clients = async {
        try_join_all((0..options.clients).map(|number| run.client(number))).await?;
        Ok(run.recorder.borrow_mut().finish())
    };
    let (tally, sums) = futures::try_join!(clients, run.watch_sum())?;
    let mut latencies = run.latencies.into_inner();
    latencies.sort_unstable();
    let [p50, p99, max] = [50, 99, 100].map(|percent| percentile(&latencies, percent).as_secs_f64() * 1000.0);
    let details = vec![format!("bank: latency ms: p50 {p50:.2}, p99 {p99:.2}, max {max:.2}; {sums} sums read")];
    let log = run.log.into_inner();
    Ok(Report { workload: "bank".to_owned(), tally, details, verdict: audit::check(servers, log.outcomes()).await })
}

/// Checks the balances, the ledger, and every transfer in the `log` of earlier runs. Returns what was checked.
pub async fn check(servers: &Servers, log: Option<&Path>) -> Result<String, Error> {
    let outcomes = log.map(log::read).transpose()?.unwrap_or_default();
    count_accounts(servers).await?;
    audit::check(servers, &outcomes).await
}

async fn count_accounts(servers: &Servers) -> Result<i32, Error> {
    let unusable = |why: &str| Error::Failed(format!("{why}: run `cairn workload init bank` first"));
    match servers.connect().await?.query_one("SELECT count(*)::int FROM bank_accounts", &[]).await {
        Ok(row) => {
            row.try_get(0).ok().filter(|count| *count >= 2).ok_or(unusable("a bank needs at least two accounts"))
        }
        Err(error) if is_missing_table(&error) => Err(unusable("the bank tables do not exist")),
        Err(error) => Err(error.into()),
    }
}

/// The state of a run. One task polls all clients, since they only wait for the server.
struct Run<'a> {
    servers: &'a Servers,
    options: &'a Options,
    control: &'a Control,
    accounts: i32,
    began_ms: u64,
    log: RefCell<Log>,
    recorder: RefCell<Recorder<'a>>,
    /// The latencies of the acknowledged transfers.
    latencies: RefCell<Vec<Duration>>,
}

impl Run<'_> {
    async fn client(&self, number: u32) -> Result<(), Error> {
        let Options { clients, rate, seed, .. } = *self.options;
        let mut rng = StdRng::seed_from_u64(seed << 16 | u64::from(number));
        let (mut link, mut next_start) = (self.servers.link(number), Instant::now());
        for id in transfer_ids(self.began_ms, number, clients).take_while(|_| !self.control.is_over()) {
            if let Some(rate) = rate {
                tokio::time::sleep_until(next_start.into()).await;
                next_start = (Instant::now() - CATCH_UP_MAX).max(next_start + Duration::from_secs(1) * clients / rate);
            }
            let Some(session) = link.session().await else { continue };
            let source = rng.random_range(0..self.accounts);
            let target = (source + rng.random_range(1..self.accounts)) % self.accounts;
            let began = Instant::now();
            let result = transfer(session, id, source, target, rng.random_range(1..=10)).await;
            let outcome = self.recorder.borrow_mut().record(&result);
            if outcome == Outcome::Ok {
                self.latencies.borrow_mut().push(began.elapsed());
            }
            self.log.borrow_mut().add(id, outcome)?;
        }
        Ok(())
    }

    /// Checks the sum repeatedly until the end of the run. Returns the number of successful reads.
    async fn watch_sum(&self) -> Result<u64, Error> {
        let expected = i64::from(self.accounts) * FIRST_BALANCE;
        let (mut link, mut reads) = (self.servers.link(0), 0);
        while !self.control.is_over() {
            let Some(session) = link.session().await else { continue };
            if let Ok(response) = session.single("SELECT sum(balance) FROM bank_accounts").await {
                if !numbers::<i64>(&response).is_ok_and(|sums| sums == [expected]) {
                    return Err(Error::Violation(format!(
                        "a read saw the sum {:?} instead of {expected}",
                        response.rows
                    )));
                }
                reads += 1;
            }
            tokio::time::sleep(SUM_INTERVAL).await;
        }
        Ok(reads)
    }
}

async fn transfer(session: &Session, id: i64, source: i32, target: i32, amount: i64) -> Result<(), Ended> {
    const DEBIT: &str = "UPDATE bank_accounts SET balance = balance - $2 WHERE id = $1 AND balance >= $2";
    const CREDIT: &str = "UPDATE bank_accounts SET balance = balance + $2 WHERE id = $1";
    const RECORD: &str = "INSERT INTO bank_ledger VALUES ($1, $2, $3, $4)";
    let body = async {
        let client = session.client();
        if client.execute(DEBIT, &[&source, &amount]).await? == 0 {
            return Err(Stop::RolledBack);
        }
        client.execute(CREDIT, &[&target, &amount]).await?;
        client.execute(RECORD, &[&id, &source, &target, &amount]).await?;
        Ok(())
    };
    // This is stricter than the other workloads: an error must either say that the outcome is unknown, or be final.
    let proves_failure = |code: &str| !matches!(code, "40003" | "57P01" | "57P02") && !code.starts_with("08");
    session.in_block_with("BEGIN", proves_failure, body).await
}

/// Unique transfer ids: the upper bits hold the run's start time, and each client takes every `clients`-th number.
fn transfer_ids(began_ms: u64, client: u32, clients: u32) -> impl Iterator<Item = i64> {
    let first = (began_ms << 20).cast_signed() + i64::from(client);
    (first..).step_by(clients as usize)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_clients_use_the_same_id() {
        let ids = (0..3).flat_map(|client| transfer_ids(1_700_000_000_000, client, 3).take(10_000));
        assert_eq!(ids.collect::<BTreeSet<_>>().len(), 30_000);
    }
}
