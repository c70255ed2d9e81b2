//! The clients that run while a region is lost (`region_loss.rs`).
//!
//! Each transaction writes its token into two tables, and some tables are pinned to the surviving region. After the recovery a token
//! is in both of its tables or in neither, and the surviving transactions are a prefix of the history.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use gateway::Server;
use sql::SqlResult;

use super::errors::PermittedErrors;
use super::sql_client::{SqlClient, reserve_raw_table_ids, run_once};
use super::{RETRY, Shift};
use crate::gateway::Gateways;
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("ledger", &[]);

/// Pinned tables alternate with others, so that a transaction's record may be in either kind.
const TABLES: u64 = 4;
const TRANSACTIONS_PER_SESSION: usize = 8;
const PREPARED_CHANCE: f64 = 0.3;

/// Cheap to clone.
#[derive(Clone)]
pub struct Ledger {
    world: World,
    gateways: Gateways,
    /// The transactions, by token.
    entries: Arc<Mutex<Vec<Entry>>>,
}

struct Entry {
    tables: [u64; 2],
    began: Duration,
    acknowledged: Option<Duration>,
}

impl Ledger {
    pub fn new(world: &World, gateways: &Gateways) -> Ledger {
        Ledger { world: world.clone(), gateways: gateways.clone(), entries: Arc::default() }
    }

    /// Makes `a` the primary region, and creates the tables. Returns `None` if it must be retried.
    pub async fn set_up(&self, pinned_replicas: usize) -> Option<()> {
        reserve_raw_table_ids(&self.gateways, 0).await?;
        // A seed's own retention may be shorter than the age of the recovery point.
        for setting in ["history_retention = '10min'", "survive = 'zone'", "primary_region = 'a'"] {
            self.run(0, &format!("ALTER SYSTEM SET cairn.{setting}")).await?;
        }
        let pinned = format!("WITH (replicas = {pinned_replicas}, constraints = 'region=b')");
        let create = |table: u64| {
            let rules = if table.is_multiple_of(2) { &pinned[..] } else { "" };
            format!("CREATE TABLE IF NOT EXISTS ledger_{table} (token int PRIMARY KEY) {rules};")
        };
        self.run(0, &(0..TABLES).map(create).collect::<String>()).await
    }

    async fn run(&self, node: usize, text: &str) -> Option<()> {
        run_once(&self.world, ERRORS, &self.gateways, node, "cairn", text).await?.ok()
    }

    /// Returns `None` unless `count` nodes have a recent recovery point.
    pub async fn are_current(&self, count: usize) -> Option<()> {
        let ((gateway, server), world) = (self.gateways.get_sql(0)?, self.world.clone());
        let query = async move {
            let mut client = SqlClient::connect(&world, ERRORS, &server).await.ok()?;
            client.text("SELECT count(*)::text FROM cairn.nodes WHERE lag_ms < 5000").await.ok()?
        };
        (gateway.run(query).await?? == count.to_string()).then_some(())
    }

    /// Opens a transaction, which stays idle until its process ends.
    pub fn start_idle_client(&self, node: usize, has_written: bool) {
        let Some((gateway, server)) = self.gateways.get_sql(node) else { return };
        let world = self.world.clone();
        let idle = async move {
            let Ok(mut client) = SqlClient::connect(&world, ERRORS, &server).await else { return };
            let statement = if has_written { "INSERT INTO ledger_1 VALUES (-1)" } else { "TABLE ledger_1" };
            let _reported_by_the_client = client.run(&format!("BEGIN; {statement}")).await;
            std::future::pending::<()>().await;
        };
        gateway.host.spawn("idle client", Box::pin(idle));
    }

    pub fn start_client(&self, shift: &Shift) {
        let (ledger, clients, mut random) = (self.clone(), shift.clone(), self.world.split_random());
        shift.clock_in().spawn(async move {
            while !clients.is_over() {
                let node = random.below(ledger.gateways.len() as u64) as usize;
                if let Some((gateway, server)) = ledger.gateways.get_sql(node) {
                    let _faults_end_sessions = gateway.run(ledger.clone().session(server, random.split())).await;
                }
                ledger.world.sleep(RETRY).await;
            }
        });
    }

    async fn session(self, server: Arc<Server>, mut random: Random) -> SqlResult<()> {
        let mut client = SqlClient::connect(&self.world, ERRORS, &server).await?;
        for _ in 0..TRANSACTIONS_PER_SESSION {
            let first = random.below(TABLES);
            let tables = [first, (first + 1 + random.below(TABLES - 1)) % TABLES];
            let token = {
                let mut entries = self.entries.lock();
                entries.push(Entry { tables, began: self.world.elapsed(), acknowledged: None });
                entries.len() - 1
            };
            let inserts = tables.map(|table| format!("INSERT INTO ledger_{table} VALUES ({token});")).concat();
            let pause = Duration::from_millis(random.between(0, 300));
            if random.chance(PREPARED_CHANCE) {
                client.run(&format!("BEGIN; {inserts} PREPARE TRANSACTION 'ledger {token}'")).await?;
                self.world.sleep(pause).await;
                client.run(&format!("COMMIT PREPARED 'ledger {token}'")).await?;
            } else {
                client.run(&inserts).await?;
            }
            self.entries.lock()[token].acknowledged = Some(self.world.elapsed());
            self.world.sleep(pause).await;
        }
        Ok(())
    }

    /// Checks the tables after a recovery, which must keep the commits that were acknowledged before `horizon`. Returns `None`
    /// if it must be retried.
    pub async fn audit(&self, node: usize, horizon: Duration) -> Option<()> {
        let ((gateway, server), world) = (self.gateways.get_sql(node)?, self.world.clone());
        let read = async move {
            let mut client = SqlClient::connect(&world, ERRORS, &server).await.ok()?;
            if let Some(name) = client.text("SELECT gid FROM pg_prepared_xacts").await.ok()? {
                world.violation("recovery_keeps_whole_transactions", format!("{name} is still prepared"));
            }
            let mut tables = Vec::new();
            for table in 0..TABLES {
                let query = format!("SELECT string_agg(token::text, ' ') FROM ledger_{table}");
                let list = client.text(&query).await.ok()?.unwrap_or_default();
                tables.push(list.split_whitespace().map(|it| it.parse().expect("tokens are numbers")).collect());
            }
            Some(tables)
        };
        let tables: Vec<BTreeSet<usize>> = gateway.run(read).await??;
        match check(&self.entries.lock(), &tables, horizon) {
            Ok((kept, all)) => self.world.milestone(format!("the recovery has kept {kept} of {all} transactions")),
            Err((invariant, what)) => self.world.violation(invariant, what),
        }
        Some(())
    }

    /// Writes every missing token, which would wait forever for an intent that the recovery has left undecided.
    pub async fn fill(&self, node: usize) -> Option<()> {
        let count = self.entries.lock().len();
        let insert =
            |table| format!("INSERT INTO ledger_{table} SELECT generate_series(0, {count}) ON CONFLICT DO NOTHING;");
        self.run(node, &(0..TABLES).map(insert).collect::<String>()).await
    }

    /// Lets the tables be replicated like all others.
    pub async fn unpin(&self, node: usize) -> Option<()> {
        let reset = |table| format!("ALTER TABLE ledger_{table} RESET (replicas, constraints);");
        self.run(node, &(0..TABLES).step_by(2).map(reset).collect::<String>()).await
    }
}

/// Returns the counts of the surviving and of all transactions, or an invariant and its violation.
fn check(
    entries: &[Entry],
    tables: &[BTreeSet<usize>],
    horizon: Duration,
) -> Result<(usize, usize), (&'static str, String)> {
    let (mut lost, mut last_kept) = (Vec::new(), None);
    for (token, entry) in entries.iter().enumerate() {
        match entry.tables.map(|table| tables[table as usize].contains(&token)) {
            [true, true] => last_kept = Some((token, entry.began)),
            [false, false] => lost.push((token, entry.acknowledged)),
            found => {
                let what = format!("token {token} is in the tables {:?}: {found:?}", entry.tables);
                return Err(("recovery_keeps_whole_transactions", what));
            }
        }
    }
    for (token, acknowledged) in lost.iter().filter_map(|(token, acknowledged)| Some((token, (*acknowledged)?))) {
        if let Some((later, _)) = last_kept.filter(|(_, began)| acknowledged < *began) {
            let what = format!("token {token} is lost, and {later}, which began after its commit, is not");
            return Err(("recovery_keeps_whole_transactions", what));
        }
        if acknowledged < horizon {
            let what = format!("token {token} is lost, and was acknowledged at {acknowledged:?}, before {horizon:?}");
            return Err(("recovery_point_is_recent", what));
        }
    }
    Ok((entries.len() - lost.len(), entries.len()))
}
