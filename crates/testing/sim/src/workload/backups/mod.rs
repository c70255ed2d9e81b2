//! Backs up and restores while other clients write.
//!
//! Each write moves an amount between two rows of a ledger and records the new digest of the ledger in a table of its
//! own. A restore to any time must give a database in which the two agree, and which passes `CHECK TABLE`. A job may be
//! delayed by any fault, but must not fail. The ledger has [`BRANCHES`], which are written, restored, reset and dropped too.
//!
//! Two [`schedules`] write to another destination, which has outages. No chain there may ever be broken, and each backup that
//! is listed at the end is restored.

mod schedules;

use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::future::BoxFuture;
use keyspace::Timestamp;
use sql::SqlResult;

use super::Shift;
use super::errors::{PermittedErrors, is_injected_damage};
use super::recorder::Recorded;
use super::sql_client::{reserve_raw_table_ids, run_once};
use super::tokens::Tokens;
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

const SCHEMA: &str = "
    CREATE TYPE side AS ENUM ('debit', 'credit');
    CREATE TABLE ledger (id int PRIMARY KEY, amount int, side side, sides side[] DEFAULT '{debit}');
    CREATE INDEX ON ledger (amount);
    CREATE TABLE tokens (token bigint);
    CREATE VIEW digest AS SELECT coalesce(string_agg(ledger::text, '' ORDER BY id), '') AS rows FROM ledger;
    CREATE TABLE expected AS SELECT * FROM digest";

const AUDIT: &str = "
    DO $$ BEGIN ASSERT (TABLE digest) = (TABLE expected), 'the restored ledger differs'; END $$;
    CHECK TABLE ledger, expected";

/// The hold is short, because the run ends by waiting for dropped tables to be cleared.
const BACKUP: &str = "BACKUP TO 'file:sim' WITH (hold = '20s', full_every = '30s')";

/// The database of the ledger, and the names of its branches, each of which may be made from any other.
const BOOKS: &str = "books";
const BRANCHES: [&str; 2] = ["draft1", "draft2"];

/// Several clients create the schema, and a restore may ask for a time that no backup covers.
const ERRORS: PermittedErrors = PermittedErrors::new(
    "backups",
    &[
        sqlstate::DEADLOCK_DETECTED,
        sqlstate::DUPLICATE_DATABASE,
        sqlstate::DUPLICATE_OBJECT,
        sqlstate::INVALID_CATALOG_NAME,
        sqlstate::INVALID_PARAMETER_VALUE,
    ],
);

/// A branch may exist already, or be missing, in use, detached or without its parent.
const BRANCHING_ERRORS: PermittedErrors = PermittedErrors::new(
    "backups",
    &[
        sqlstate::DEADLOCK_DETECTED,
        sqlstate::DUPLICATE_DATABASE,
        sqlstate::INVALID_CATALOG_NAME,
        sqlstate::OBJECT_IN_USE,
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        sqlstate::WRONG_OBJECT_TYPE,
    ],
);

/// A branch may be dropped or reset under a writer, which then finds no table until its session is ended.
const BRANCH_WRITE_ERRORS: PermittedErrors = PermittedErrors::new(
    "backups",
    &[sqlstate::DEADLOCK_DETECTED, sqlstate::INVALID_CATALOG_NAME, sqlstate::UNDEFINED_TABLE, sqlstate::ADMIN_SHUTDOWN],
);

#[derive(Clone)]
pub(super) struct Backups {
    world: World,
    tokens: Tokens,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    gateways: Option<Gateways>,
    has_schema: bool,
    /// The options of the schedules that no client has created or is creating.
    unscheduled: Vec<&'static str>,
    schedules_created: usize,
    /// Timestamps after acknowledged writes, which later increments may cover.
    moments: Vec<Timestamp>,
    restores_begun: u64,
    /// The databases that were restored and not yet audited.
    unaudited: Vec<String>,
    acknowledged: u64,
}

/// The writes to a branch end with it, so only those to [`BOOKS`] have tokens.
fn next_write(database: &str, random: &mut Random) -> String {
    let (id, amount) = (random.below(12), random.below(100));
    let write = match random.below(12) {
        0 => "TRUNCATE ledger".to_owned(),
        1 => "ALTER TABLE ledger ALTER amount TYPE int USING amount + 1".to_owned(),
        5 if amount < 10 => return "CALL cairn.collect_garbage()".to_owned(),
        2..5 => format!("DELETE FROM ledger WHERE id = {id}"),
        _ => format!(
            "INSERT INTO ledger VALUES ({id}, {amount}, 'credit') ON CONFLICT (id) DO UPDATE SET amount = {amount}"
        ),
    };
    let token = if database == BOOKS { "INSERT INTO tokens VALUES ($token)" } else { "" };
    format!("{write}; UPDATE expected SET rows = (TABLE digest); {token}")
}

fn any_database(random: &mut Random) -> &'static str {
    BRANCHES.get(random.below(3) as usize).copied().unwrap_or(BOOKS)
}

fn next_branching(random: &mut Random) -> String {
    let branch = BRANCHES[random.below(2) as usize];
    match random.below(7) {
        0 => format!("DROP DATABASE {branch}"),
        1 => format!("CALL cairn.detach_branch('{branch}')"),
        2 => format!("ALTER DATABASE {branch} RESET FROM PARENT"),
        _ => format!("CREATE DATABASE {branch} TEMPLATE {}", any_database(random)),
    }
}

impl Backups {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        let state = State { unscheduled: schedules::OPTIONS.into(), ..State::default() };
        let tokens = Tokens::new(world, ERRORS, BOOKS, "SELECT token FROM tokens");
        Box::new(Backups { world: world.clone(), tokens, state: Arc::new(Mutex::new(state)) })
    }

    /// `None` if the node is down, or crashes.
    async fn run(&self, gateways: &Gateways, node: usize, database: &str, text: &str) -> Option<SqlResult<()>> {
        let errors = if BRANCHES.contains(&database) { BRANCH_WRITE_ERRORS } else { ERRORS };
        let result = match database {
            BOOKS => self.tokens.run_once(gateways, node, text).await?,
            _ => run_once(&self.world, errors, gateways, node, database, text).await?,
        };
        self.state.lock().acknowledged += u64::from(result.is_ok());
        Some(result)
    }

    async fn succeeds(&self, gateways: &Gateways, node: usize, database: &str, text: &str) -> bool {
        matches!(self.run(gateways, node, database, text).await, Some(Ok(())))
    }

    async fn change_branches(&self, gateways: &Gateways, node: usize, text: &str) -> bool {
        matches!(run_once(&self.world, BRANCHING_ERRORS, gateways, node, "cairn", text).await, Some(Ok(())))
    }

    async fn create_schema(&self, gateways: &Gateways, node: usize) -> Option<()> {
        reserve_raw_table_ids(gateways, node).await?;
        self.run(gateways, node, "cairn", &format!("CREATE DATABASE {BOOKS}")).await;
        let created = self.run(gateways, node, BOOKS, SCHEMA).await?;
        // An earlier attempt with an unknown outcome may have created it.
        self.state.lock().has_schema |= created.err().is_none_or(|error| error.state() == sqlstate::DUPLICATE_OBJECT);
        Some(())
    }

    async fn write(&self, gateways: &Gateways, node: usize, database: &str, text: &str) -> Option<()> {
        self.run(gateways, node, database, text).await?.ok()?;
        let (gateway, _) = gateways.get_sql(node)?;
        let client = gateway.txn.clone();
        let timestamp = gateway.run(async move { client.timestamp().await }).await?.ok()?;
        self.state.lock().moments.push(timestamp.at);
        Some(())
    }

    /// A time that no backup covers is refused, which is not a violation.
    async fn restore(&self, gateways: &Gateways, node: usize, random: &mut Random) {
        let moment = random.pick(&self.state.lock().moments).copied().filter(|_| random.chance(0.7));
        self.restore_from(gateways, node, any_database(random), "file:sim", moment).await;
    }

    /// `None` unless it has succeeded.
    async fn restore_from(
        &self,
        gateways: &Gateways,
        node: usize,
        database: &str,
        url: &str,
        at: Option<Timestamp>,
    ) -> Option<()> {
        let name = {
            let mut state = self.state.lock();
            state.restores_begun += 1;
            format!("copy{}", state.restores_begun)
        };
        let as_of = at.map(|at| format!("AS OF SYSTEM TIME '{}'", at.0)).unwrap_or_default();
        let text = format!("RESTORE DATABASE {database} AS {name} FROM '{url}' {as_of}");
        self.run(gateways, node, "cairn", &text).await?.ok()?;
        self.state.lock().unaudited.push(name);
        Some(())
    }

    /// Creates a schedule that is missing. Once both exist, it checks their destination, and at times takes it down.
    async fn tend_schedules(&self, gateways: &Gateways, node: usize, random: &mut Random) {
        let (missing, created) = {
            let mut state = self.state.lock();
            (state.unscheduled.pop(), state.schedules_created)
        };
        if let Some(options) = missing {
            let text = format!("BACKUP TO '{}' WITH ({options})", schedules::URL);
            match self.succeeds(gateways, node, "cairn", &text).await {
                true => self.state.lock().schedules_created += 1,
                false => self.state.lock().unscheduled.push(options),
            }
        } else if created == schedules::OPTIONS.len() {
            self.scheduled_backups(gateways, node).await;
            if random.chance(0.02) {
                schedules::outage(gateways, node, self.world.sleep(Duration::from_secs(2))).await;
            }
        }
    }

    /// The timestamps of the complete backups of the schedules. A broken chain is a violation.
    async fn scheduled_backups(&self, gateways: &Gateways, node: usize) -> Option<Vec<Timestamp>> {
        let listed = schedules::list(gateways, node).await?;
        for backup in listed.iter().filter(|backup| backup.kind != "incomplete") {
            if let Some(problem) = &backup.problem {
                self.world.violation("backups", format!("backup {} cannot be restored: {problem}", backup.name));
            }
        }
        Some(listed.iter().filter_map(|backup| backup.covers).map(|(_, at)| at).collect())
    }

    /// Ends the schedules, and restores each of their backups. `None` if it has to be tried again.
    async fn restore_scheduled(&self, gateways: &Gateways, node: usize) -> Option<()> {
        let jobs = schedules::stop(gateways, node).await?;
        if jobs.is_empty() {
            return Some(());
        }
        for job in jobs {
            if let Some(error) = job.error.filter(|error| !is_injected_damage(&self.world, &error.message)) {
                self.world.violation("backups", format!("job {} has failed: {}", job.id, error.to_text()));
            }
        }
        for at in self.scheduled_backups(gateways, node).await? {
            self.restore_from(gateways, node, BOOKS, schedules::URL, Some(at)).await?;
        }
        Some(())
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
            } else if random.chance(0.15) {
                self.change_branches(&gateways, node, &next_branching(&mut random)).await;
            } else if random.chance(0.8) {
                let database = any_database(&mut random);
                self.write(&gateways, node, database, &next_write(database, &mut random)).await;
            } else if self.succeeds(&gateways, node, "cairn", BACKUP).await && random.chance(0.5) {
                self.restore(&gateways, node, &mut random).await;
                self.audit(&gateways, node).await;
            }
            if has_schema {
                self.tend_schedules(&gateways, node, &mut random).await;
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

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        self.state.lock().gateways = Some(gateways.clone());
        let work = self.clone().work(gateways.clone(), shift.clone(), self.world.split_random());
        shift.clock_in().spawn(work);
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(gateways) = self.state.lock().gateways.clone() else { return true };
            // Branches keep the dropped spans that they read, so they go before all must be cleared.
            let drop_branches = format!("DROP DATABASE IF EXISTS {}", BRANCHES.join(", "));
            for node in 0..gateways.len() {
                if self.restore_scheduled(&gateways, node).await.is_some()
                    && self.audit(&gateways, node).await
                    && self.change_branches(&gateways, node, &drop_branches).await
                {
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
