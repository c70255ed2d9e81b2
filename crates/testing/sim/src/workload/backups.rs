//! Backs up and restores while other clients write.
//!
//! Each write moves an amount between two rows of a ledger and records the new digest of the ledger in a table of its
//! own. A restore to any time must give a database in which the two agree, and which passes `CHECK TABLE`. A job may be
//! delayed by any fault, but must not fail.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keyspace::{Key, Timestamp};
use parking_lot::Mutex;
use sql::SqlResult;
use sql::session::Server;
use txn::IdKind;

use super::Shift;
use super::recorder::Recorded;
use super::rows::is_injected_damage;
use super::sql_client::SqlClient;
use crate::gateway::{Gateway, Gateways};
use crate::world::spawn;
use crate::{Random, World};

/// The key-value workloads use the first storage ids without allocating them.
const RAW_TABLE_IDS: u32 = 100;

const SCHEMA: &str = "
    CREATE TYPE side AS ENUM ('debit', 'credit');
    CREATE TABLE ledger (id int PRIMARY KEY, amount int, side side);
    CREATE INDEX ON ledger (amount);
    CREATE VIEW digest AS SELECT coalesce(string_agg(ledger::text, '' ORDER BY id), '') AS rows FROM ledger;
    CREATE TABLE expected AS SELECT * FROM digest";

const AUDIT: &str = "
    DO $$ BEGIN ASSERT (TABLE digest) = (TABLE expected), 'the restored ledger differs'; END $$;
    CHECK TABLE ledger, expected";

/// The hold is short, because the run ends by waiting for dropped tables to be cleared.
const BACKUP: &str = "BACKUP TO 'file:sim' WITH (hold = '20s', full_every = '30s')";

/// The SQLSTATEs of internal errors, failed assertions, damaged or missing files, and lost history.
const VIOLATIONS: [&str; 5] = ["XX", "P0", "58", "72", "55"];

#[derive(Clone)]
pub(super) struct Backups {
    world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    gateways: Option<Gateways>,
    has_schema: bool,
    /// Timestamps after acknowledged writes, which later increments may cover.
    moments: Vec<Timestamp>,
    restores_begun: u64,
    /// The databases that were restored and not yet audited.
    unaudited: Vec<String>,
    acknowledged: u64,
}

fn next_write(random: &mut Random) -> String {
    let (id, amount) = (random.below(12), random.below(100));
    let write = match random.below(12) {
        0 => "TRUNCATE ledger".to_owned(),
        1 => "ALTER TABLE ledger ALTER amount TYPE int USING amount + 1".to_owned(),
        2..5 => format!("DELETE FROM ledger WHERE id = {id}"),
        _ => format!(
            "INSERT INTO ledger VALUES ({id}, {amount}, 'credit') ON CONFLICT (id) DO UPDATE SET amount = {amount}"
        ),
    };
    format!("{write}; UPDATE expected SET rows = (TABLE digest)")
}

async fn execute(server: Arc<Server>, database: String, text: String) -> SqlResult<()> {
    let mut client = SqlClient::connect_to(&server, &database).await?;
    let result = client.run(&text).await;
    client.session.close().await;
    result
}

impl Backups {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Backups { world: world.clone(), state: Arc::default() })
    }

    /// `None` if the node is down, or crashes.
    async fn run(&self, gateways: &Gateways, node: usize, database: &str, text: &str) -> Option<SqlResult<()>> {
        let (gateway, server) = gateways.get_sql(node)?;
        let result = gateway.run(execute(server, database.to_owned(), text.to_owned())).await?;
        match &result {
            Ok(()) => self.state.lock().acknowledged += 1,
            Err(error) if is_injected_damage(&self.world, &error.to_string()) => {}
            // Only the history of a job is protected. A fault can delay any other statement beyond the GC TTL.
            Err(error) if error.state() == "72000" && text != BACKUP && !text.starts_with("RESTORE") => {}
            Err(error) if VIOLATIONS.iter().any(|class| error.state().starts_with(class)) => {
                self.world.violation("backups", format!("{error} in: {text}"));
            }
            Err(_) => {}
        }
        Some(result)
    }

    async fn succeeds(&self, gateways: &Gateways, node: usize, database: &str, text: &str) -> bool {
        matches!(self.run(gateways, node, database, text).await, Some(Ok(())))
    }

    async fn create_schema(&self, gateways: &Gateways, node: usize) -> Option<()> {
        let (gateway, _) = gateways.get_sql(node)?;
        let client = gateway.txn.clone();
        gateway.run(async move { client.oracle().allocate_ids(IdKind::Storage, RAW_TABLE_IDS).await }).await?.ok()?;
        self.run(gateways, node, "cairn", "CREATE DATABASE books").await;
        let created = self.run(gateways, node, "books", SCHEMA).await?;
        // An earlier attempt with an unknown outcome may have created it.
        self.state.lock().has_schema |= created.err().is_none_or(|error| error.state() == "42710");
        Some(())
    }

    async fn write(&self, gateways: &Gateways, node: usize, text: &str) -> Option<()> {
        self.run(gateways, node, "books", text).await?.ok()?;
        let (gateway, _) = gateways.get_sql(node)?;
        let client = gateway.txn.clone();
        let timestamp = gateway.run(async move { client.timestamp().await }).await?.ok()?;
        self.state.lock().moments.push(timestamp.at);
        Some(())
    }

    /// A time that no backup covers is refused, which is not a violation.
    async fn restore(&self, gateways: &Gateways, node: usize, random: &mut Random) {
        let (name, moment) = {
            let mut state = self.state.lock();
            state.restores_begun += 1;
            (format!("copy{}", state.restores_begun), random.pick(&state.moments).copied())
        };
        let as_of = moment.filter(|_| random.chance(0.7)).map(|at| format!("AS OF SYSTEM TIME '{}'", at.0));
        let text = format!("RESTORE DATABASE books AS {name} FROM 'file:sim' {}", as_of.unwrap_or_default());
        if self.succeeds(gateways, node, "cairn", &text).await {
            self.state.lock().unaudited.push(name);
        }
    }

    /// Returns false if a database remains to be audited.
    async fn audit(&self, gateways: &Gateways, node: usize) -> bool {
        loop {
            let Some(name) = self.state.lock().unaudited.pop() else { return true };
            if !self.succeeds(gateways, node, &name, AUDIT).await {
                self.state.lock().unaudited.push(name);
                return false;
            }
            tracing::debug!(name, "audited a restored database");
        }
    }

    async fn work(self, gateways: Gateways, shift: Shift, mut random: Random) {
        while !shift.is_over() {
            let has_schema = self.state.lock().has_schema;
            let node = random.below(gateways.len() as u64) as usize;
            if !has_schema {
                self.create_schema(&gateways, node).await;
            } else if random.chance(0.8) {
                self.write(&gateways, node, &next_write(&mut random)).await;
            } else if self.succeeds(&gateways, node, "cairn", BACKUP).await && random.chance(0.5) {
                self.restore(&gateways, node, &mut random).await;
                self.audit(&gateways, node).await;
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.between(100, 800))).await;
        }
    }
}

impl Recorded for Backups {
    fn name(&self) -> &'static str {
        "backups"
    }

    fn split_keys(&self) -> Vec<Key> {
        Vec::new()
    }

    fn more_split_keys(&self) -> Vec<Key> {
        Vec::new()
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        self.state.lock().gateways = Some(gateways.clone());
        let work = self.clone().work(gateways.clone(), shift.clone(), self.world.split_random());
        let working = shift.clock_in();
        spawn(async move {
            work.await;
            drop(working);
        });
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(gateways) = self.state.lock().gateways.clone() else { return true };
            for node in 0..gateways.len() {
                if self.audit(&gateways, node).await {
                    return true;
                }
            }
            false
        })
    }

    fn acknowledged(&self) -> u64 {
        self.state.lock().acknowledged
    }

    /// Violations are reported when they are seen.
    fn judge(&self) {}

    fn counts(&self) -> (u64, u64) {
        (self.acknowledged(), self.acknowledged())
    }

    fn history(&self) -> String {
        String::new()
    }
}
