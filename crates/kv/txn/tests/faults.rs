//! Transfers while messages are lost, repeated and delayed, leaders move and ranges split.
//!
//! Each transfer also writes a receipt under a key of its own. Each transfer that succeeded must have a receipt, none
//! that failed may have one, and the sum of all accounts must not change.
#![expect(clippy::disallowed_methods, reason = "a test has a clock and tasks of its own")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{Env, Knobs};
use keyspace::{Key, NodeId, Span};
use kv_cluster::{Cluster, Fault, Step};
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

const ACCOUNTS: u64 = 12;
const CLIENTS: u64 = 6;
const TRANSFERS: u64 = 40;
const NODES: u64 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReportedOutcome {
    Committed,
    Failed,
    Unknown,
}

type Ledger = Arc<Mutex<BTreeMap<Key, ReportedOutcome>>>;

#[test]
fn reported_outcomes_match_the_store_under_faults() {
    for seed in 1..=100 {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(run(seed));
    }
}

async fn run(seed: u64) {
    let knobs = Knobs {
        txn_expiry: Duration::from_millis(400),
        txn_heartbeat: Duration::from_millis(100),
        rpc_timeout: Duration::from_millis(50),
        ..Knobs::default()
    };
    let env = kv_cluster::env_with(knobs);
    (0..seed).for_each(|_| {
        env.random_u64();
    });
    let cluster = Cluster::start(env.clone(), NODES, [account(4), account(8), Key::from("y")]).await;
    let client = cluster.gateway();
    let fill = client.begin(TxnOptions::default()).await.unwrap();
    (0..ACCOUNTS).for_each(|n| fill.writes().put(account(n), Some(Bytes::from("100")), false).unwrap());
    fill.commit().await.unwrap();

    cluster.set_latency(Duration::from_millis(3));
    let ledger = Ledger::default();
    let trouble = spawn(trouble(env.clone(), cluster.clone()));
    let clients: Vec<_> =
        (0..CLIENTS).map(|number| spawn(transfers(env.clone(), cluster.gateway(), number, ledger.clone()))).collect();
    for client in clients {
        client.await.unwrap();
    }
    trouble.abort();
    pause(60_000).await;
    check(&cluster, &client, &ledger, seed).await;
}

fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> tokio::task::JoinHandle<T> {
    tokio::spawn(task)
}

async fn pause(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

fn account(number: u64) -> Key {
    Key::from(format!("account/{number:02}.").into_bytes())
}

// ---- faults ----

async fn trouble(env: Env, cluster: Arc<Cluster>) {
    let steps = [
        Step::Read,
        Step::Refresh,
        Step::ReleaseLocks,
        Step::CommitOneRange,
        Step::Prewrite,
        Step::Prewrite,
        Step::CommitRecord,
        Step::AbortRecord,
        Step::Heartbeat,
        Step::CheckKeys,
        Step::Resolve,
        Step::Forget,
    ];
    loop {
        pause(env.random_below(20)).await;
        let step = steps[env.random_below(steps.len() as u64) as usize];
        let long = Duration::from_millis(env.random_below(1500));
        let fault = match env.random_below(5) {
            0 => Fault::LoseRequest,
            1 => Fault::LoseAnswer,
            2 => Fault::RepeatAfter(Duration::ZERO),
            3 => Fault::RepeatAfter(long),
            _ if env.random_below(4) == 0 => Fault::Delay(long),
            _ => Fault::Delay(long / 20),
        };
        cluster.inject(step, None, fault);
        let (key, node) = (account(env.random_below(ACCOUNTS)), NodeId(env.random_below(NODES) + 1));
        match env.random_below(40) {
            0 => cluster.move_leader(&key, node).await,
            1 => cluster.crash_leader(&key, node).await,
            2 => cluster.split(key).await,
            _ => {}
        }
    }
}

// ---- clients ----

async fn transfers(env: Env, client: TxnClient, number: u64, ledger: Ledger) {
    for round in 0..TRANSFERS {
        for attempt in 0..200 {
            // Beside an account, so that some transfers stay in one range, or elsewhere.
            let beside = if env.random_below(2) == 0 {
                format!("account/{:02}", env.random_below(ACCOUNTS))
            } else {
                "z".into()
            };
            let receipt = Key::from(format!("{beside}/receipt/{number}/{round:03}/{attempt:03}").into_bytes());
            // Some clients cancel at random moments. Their transfers are decided in the background.
            let limit = if env.random_below(8) == 0 { env.random_below(20) } else { 3_600_000 };
            let transfer = transfer(&env, &client, receipt.clone());
            let reported = match env.timeout(Duration::from_millis(limit), transfer).await.unwrap_or(Ok(false)) {
                Ok(true) => ReportedOutcome::Committed,
                Ok(false) => ReportedOutcome::Unknown,
                Err(
                    TxnError::Serialization { .. }
                    | TxnError::Deadlock { .. }
                    | TxnError::Unavailable { .. }
                    | TxnError::StatementRestart { .. },
                ) => ReportedOutcome::Failed,
                Err(other) => panic!("{other}"),
            };
            ledger.lock().insert(receipt, reported);
            if reported != ReportedOutcome::Failed {
                break;
            }
            pause(1 + env.random_below(20)).await;
        }
    }
}

/// Returns true if the transfer has committed.
async fn transfer(env: &Env, client: &TxnClient, receipt: Key) -> TxnResult<bool> {
    let isolation = match env.random_below(3) {
        0 => Isolation::ReadCommitted,
        1 => Isolation::RepeatableRead,
        _ => Isolation::Serializable,
    };
    // SERIALIZABLE needs no locks to be right; the others lock what they change, as UPDATE does.
    let locks = isolation != Isolation::Serializable || env.random_below(2) == 0;
    let txn = client.begin(TxnOptions { isolation, ..TxnOptions::default() }).await?;
    let (from, to) = (account(env.random_below(ACCOUNTS)), account(env.random_below(ACCOUNTS)));
    for (key, change) in [(from, -7), (to, 7)] {
        txn.begin_statement().await?;
        let balance = loop {
            match read(&txn, &key, locks).await {
                Ok(balance) => break balance,
                Err(TxnError::StatementRestart { .. }) => txn.restart_statement().await?,
                Err(error) => return Err(error),
            }
        };
        txn.writes().put(key, Some(Bytes::from((balance + change).to_string())), false)?;
    }
    if env.random_below(2) == 0 {
        txn.writes().put_new(receipt, Bytes::from("paid"))?;
    } else {
        txn.writes().put(receipt, Some(Bytes::from("paid")), false)?;
    }
    txn.commit().await.map(|_| true)
}

async fn read(txn: &Transaction, key: &Key, locks: bool) -> TxnResult<i64> {
    let lock = LockSpec { mode: LockMode::NoKeyUpdate, wait: LockWait::Block { timeout: None }, absent_too: false };
    let value = txn.reads().get(txn.snapshot(), std::slice::from_ref(key), locks.then_some(lock)).await?;
    Ok(amount(value[0].as_ref().unwrap()))
}

fn amount(value: &Bytes) -> i64 {
    std::str::from_utf8(value).unwrap().parse().unwrap()
}

// ---- invariants ----

async fn check(cluster: &Cluster, client: &TxnClient, ledger: &Ledger, seed: u64) {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    let is_receipt = |key: &Key| key.windows(8).any(|part| part == b"/receipt");
    let (receipts, accounts): (BTreeMap<Key, Bytes>, BTreeMap<Key, Bytes>) =
        scan(&txn).await.into_iter().partition(|(key, _)| is_receipt(key));
    let sum: i64 = accounts.values().map(amount).sum();
    assert_eq!(sum, 100 * ACCOUNTS as i64, "seed {seed}");
    let ledger = ledger.lock();
    for (receipt, reported) in ledger.iter() {
        let is_there = receipts.contains_key(receipt);
        assert!(
            *reported == ReportedOutcome::Unknown || is_there == (*reported == ReportedOutcome::Committed),
            "seed {seed}: {receipt} was told {reported:?}"
        );
    }
    let ends = ledger.values().filter(|reported| **reported != ReportedOutcome::Failed).count() as u64;
    assert_eq!(ends, CLIENTS * TRANSFERS, "seed {seed}");
    assert_eq!(cluster.locks(), Vec::<String>::new(), "seed {seed}");
}

async fn scan(txn: &Transaction) -> BTreeMap<Key, Bytes> {
    txn.reads().scan_span(Span::all()).await.unwrap().into_iter().map(|row| (row.key, row.value)).collect()
}
