//! Follows a table with a change feed while clients write to it, truncate it, rewrite it, and alter the feed. They also drop a
//! second table of the feed or retype a column of its query, and take its privileges away, which pauses it until they resume it.
//!
//! In the end the feed's files are replayed. Apart from duplicates, the changes must be in commit order, each must begin
//! with the row that the last one left, and the result must equal the table. No change may follow a resolved timestamp that
//! covers it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use external::Store;
use futures::future::BoxFuture;
use serde_json::Value;

use super::Shift;
use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::sql_client::{SqlClient, reserve_raw_table_ids};
use super::tokens::Tokens;
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

/// Clients guess the job of the feed, and may alter it at the same time.
const ERRORS: PermittedErrors = PermittedErrors::new(
    "feed",
    &[sqlstate::DEADLOCK_DETECTED, sqlstate::UNDEFINED_OBJECT, sqlstate::WRONG_OBJECT_TYPE, sqlstate::OBJECT_IN_USE],
);

/// The two roles that own the feed in turn may read its tables through `feeders`.
const SETUP: &str = "DO $$ BEGIN
    IF to_regclass('counters') IS NULL THEN
        CREATE TABLE counters (id int PRIMARY KEY, n int);
        CREATE TABLE counters_old (id int PRIMARY KEY);
        CREATE TABLE feed_tokens (token bigint);
        CREATE ROLE feeders IN ROLE pg_write_server_files;
        CREATE ROLE feeder0 IN ROLE feeders;
        CREATE ROLE feeder1 IN ROLE feeders;
        GRANT SELECT ON counters, counters_old TO feeders;
    END IF;
END $$";

const GRANT: &str = "GRANT SELECT ON counters TO feeders";

/// How long the feed may take to catch up after the faults, in seconds.
const CATCH_UP_SECONDS: u32 = 60;

#[derive(Clone)]
pub(super) struct Feed {
    world: World,
    tokens: Tokens,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    gateways: Option<Gateways>,
    has_table: bool,
    /// Each attempt to create the feed has a folder of its own, because one that has failed may have created it too.
    attempts: u64,
    folder: Option<String>,
    /// The attempts that have not returned yet. They need the tables and the privileges.
    creating: u32,
    acknowledged: u64,
}

/// The table according to the messages so far.
#[derive(Default)]
struct Replay {
    rows: BTreeMap<i64, i64>,
    seen: BTreeSet<(u64, Option<i64>)>,
    latest: u64,
    resolved: u64,
}

impl Replay {
    fn apply(&mut self, line: &str) -> Result<(), &'static str> {
        let message: Value = serde_json::from_str(line).map_err(|_| "it is not JSON")?;
        let (id, value) = (message["key"]["id"].as_i64(), &message["value"]);
        if let Some(resolved) = value["resolved"].as_str() {
            self.resolved = self.resolved.max(resolved.parse().map_err(|_| "its timestamp is not a number")?);
            return Ok(());
        }
        let at = value["source"]["lsn"].as_u64().ok_or("it has no LSN")?;
        if at <= self.resolved {
            return Err("it is behind a resolved timestamp");
        }
        if !self.seen.insert((at, id)) {
            return Ok(());
        }
        if at < std::mem::replace(&mut self.latest, at) {
            return Err("it is out of order");
        }
        let before = match (id, value["after"]["n"].as_i64()) {
            (Some(id), Some(n)) => self.rows.insert(id, n),
            (Some(id), None) => self.rows.remove(&id),
            (None, _) => {
                self.rows.clear();
                None
            }
        };
        if before == value["before"]["n"].as_i64() { Ok(()) } else { Err("a change before it is missing") }
    }
}

fn next_write(random: &mut Random) -> String {
    let (id, other) = (random.below(12), random.below(12));
    let token = "INSERT INTO feed_tokens VALUES ($token)";
    let upsert =
        format!("INSERT INTO counters VALUES ({id}, 0) ON CONFLICT (id) DO UPDATE SET n = counters.n + 1; {token}");
    match random.below(34) {
        0 => format!("TRUNCATE counters; {upsert}"),
        1 => "ALTER TABLE counters ALTER n TYPE int USING n + id % 2".to_owned(),
        2 => "ALTER TABLE counters ADD IF NOT EXISTS note text DEFAULT 'new'".to_owned(),
        3 => "ALTER TABLE counters DROP IF EXISTS note".to_owned(),
        4..8 => format!("DELETE FROM counters WHERE id = {id}; {token}"),
        8..14 => format!("UPDATE counters SET n = n + 1 WHERE id >= {other}; {upsert}"),
        14 => "ALTER TABLE counters ALTER n TYPE bigint".to_owned(),
        15 => format!("REASSIGN OWNED BY feeder{} TO feeder{}", id % 2, 1 - id % 2),
        _ => upsert,
    }
}

impl Feed {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        let tokens = Tokens::new(world, ERRORS, "cairn", "SELECT token FROM feed_tokens");
        Box::new(Feed { world: world.clone(), tokens, state: Arc::default() })
    }

    /// Returns `None` unless the statements have succeeded.
    async fn execute(&self, gateways: &Gateways, node: usize, text: &str) -> Option<()> {
        self.tokens.run_once(gateways, node, text).await?.ok()
    }

    /// Like [`Feed::execute`], with a query for each statement in one session.
    async fn execute_in_turn(&self, gateways: &Gateways, node: usize, statements: Vec<String>) -> Option<()> {
        let ((gateway, server), world) = (gateways.get_sql(node)?, self.world.clone());
        let work = async move {
            let (mut client, mut outcome) = (SqlClient::connect(&world, ERRORS, &server).await.ok()?, Ok(()));
            for statement in statements {
                if outcome.is_ok() {
                    outcome = client.run(&statement).await;
                }
            }
            client.session.close().await;
            outcome.ok()
        };
        gateway.run(work).await?
    }

    fn has_feed(&self) -> bool {
        let state = self.state.lock();
        state.folder.is_some() && state.creating == 0
    }

    /// Grants the privilege again, and resumes the feeds that its loss has paused.
    async fn resume(&self, gateways: &Gateways, node: usize) -> Option<()> {
        self.execute(gateways, node, GRANT).await?;
        let (gateway, server) = gateways.get_sql(node)?;
        let jobs = server.jobs()?.clone();
        let (active, _) = gateway.run(async move { jobs.active().await }).await?.ok()?;
        for job in active {
            let is_denied = job.error.is_some_and(|error| error.sqlstate == sqlstate::INSUFFICIENT_PRIVILEGE);
            if is_denied && job.kind == "changefeed" {
                self.execute(gateways, node, &format!("RESUME JOB {}", job.id)).await?;
            }
        }
        Some(())
    }

    async fn step(&self, gateways: &Gateways, random: &mut Random) -> Option<()> {
        let node = random.below(gateways.len() as u64) as usize;
        if !self.state.lock().has_table {
            reserve_raw_table_ids(gateways, node).await?;
            self.execute(gateways, node, SETUP).await?;
            self.state.lock().has_table = true;
        } else if self.state.lock().folder.is_none() && random.chance(0.3) {
            let folder = {
                let mut state = self.state.lock();
                (state.attempts, state.creating) = (state.attempts + 1, state.creating + 1);
                format!("feed{}", state.attempts)
            };
            let into = format!("INTO 'file:{folder}' WITH (resolved = '1s')");
            let create = match random.chance(0.5) {
                true => format!("CREATE CHANGEFEED FOR TABLE counters, counters_old {into}"),
                false => format!("CREATE CHANGEFEED {into} AS SELECT id, n + 0 AS n FROM counters WHERE n >= 0"),
            };
            let created = self.execute_in_turn(gateways, node, vec!["SET ROLE feeder0".to_owned(), create]).await;
            let mut state = self.state.lock();
            state.creating -= 1;
            created?;
            state.folder.get_or_insert(folder);
        } else if self.has_feed() && random.chance(0.02) {
            self.execute(gateways, node, "DROP TABLE IF EXISTS counters_old").await?;
        } else if self.has_feed() && random.chance(0.02) {
            self.execute(gateways, node, "REVOKE SELECT ON counters FROM feeders").await?;
        } else if self.has_feed() && random.chance(0.1) {
            self.resume(gateways, node).await?;
        } else if self.state.lock().folder.is_some() && random.chance(0.02) {
            // The feed is among the first jobs. The statement fails for the others.
            let (job, seconds) = (1 + random.below(3), 1 + random.below(2));
            self.execute(gateways, node, &format!("ALTER CHANGEFEED {job} SET (resolved = '{seconds}s')")).await?;
        } else {
            self.execute(gateways, node, &next_write(random)).await?;
            self.state.lock().acknowledged += 1;
        }
        Some(())
    }

    async fn replay(&self, store: &Store, folder: &str) -> Option<Replay> {
        let mut replay = Replay::default();
        for file in store.files(folder).await.ok()?.keys() {
            let bytes = store.get(&format!("{folder}/{file}")).await.ok()??;
            for line in String::from_utf8_lossy(&bytes).lines() {
                if let Err(problem) = replay.apply(line) {
                    self.world.violation("feed", format!("{problem}: {line} in {file}"));
                    return None;
                }
            }
        }
        Some(replay)
    }

    /// `None` if it has to be tried again.
    async fn audit(&self, gateways: &Gateways, node: usize, folder: &str) -> Option<()> {
        let (gateway, server) = gateways.get_sql(node)?;
        let client = gateway.txn.clone();
        let end = gateway.run(async move { client.timestamp().await }).await?.ok()?.at;
        let store = Store::of_url("file:", server.external_dir(), false).ok()?;
        let mut rows: Vec<String> = Vec::new();
        for _ in 0..CATCH_UP_SECONDS {
            self.resume(gateways, node).await?;
            let Some(replay) = self.replay(&store, folder).await else { return Some(()) };
            rows = replay.rows.iter().map(|(id, n)| format!("{id}={n}")).collect();
            if replay.resolved >= end.0 {
                break;
            }
            self.world.sleep(Duration::from_secs(1)).await;
        }
        let check = format!(
            "DO $$ DECLARE
                stored text = (SELECT coalesce(string_agg(id || '=' || n, ' ' ORDER BY id), '') FROM counters);
                failure text = (SELECT min(error) FROM cairn.jobs WHERE kind = 'changefeed' AND state <> 'running');
            BEGIN
                ASSERT failure IS NULL, failure;
                ASSERT stored = '{0}', 'the feed gives {0}, but the table has ' || stored;
            END $$",
            rows.join(" ")
        );
        self.execute(gateways, node, &check).await
    }
}

impl Recorded for Feed {
    fn name(&self) -> &'static str {
        "feed"
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        self.state.lock().gateways = Some(gateways.clone());
        let (feed, gateways, mut random) = (self.clone(), gateways.clone(), self.world.split_random());
        let shift = shift.clone();
        shift.clock_in().spawn(async move {
            while !shift.is_over() {
                feed.step(&gateways, &mut random).await;
                shift.turn().await;
                feed.world.sleep(Duration::from_millis(random.between(20, 400))).await;
            }
        });
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let started = {
                let state = self.state.lock();
                state.gateways.clone().zip(state.folder.clone())
            };
            let Some((gateways, folder)) = started else { return true };
            for node in 0..gateways.len() {
                if self.audit(&gateways, node, &folder).await.is_some() {
                    return true;
                }
            }
            false
        })
    }

    fn tokens(&self) -> Option<&Tokens> {
        Some(&self.tokens)
    }

    fn acknowledged(&self) -> u64 {
        self.state.lock().acknowledged
    }
}
