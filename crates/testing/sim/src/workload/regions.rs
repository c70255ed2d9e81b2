//! Forwarded writes, speculation and reads of bounded staleness, while the primary region changes and tables become global.
//!
//! Each write appends a token to a row. No read sees a token twice, or one whose statement has failed. It sees all that were
//! acknowledged before it began, or for a stale read before its bound. The same sessions write [events](super::events).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::future::BoxFuture;
use gateway::Server;
use sql::SqlResult;

use super::errors::PermittedErrors;
use super::events::Events;
use super::recorder::Recorded;
use super::sql_client::SqlClient;
use super::tokens::Tokens;
use super::{RETRY, Shift};
use crate::gateway::Gateways;
use crate::{Random, World};

/// A region whose nodes are all dead is no valid primary region, and does not count among the three that survival takes.
const ERRORS: PermittedErrors =
    PermittedErrors::new("regions", &[sqlstate::DEADLOCK_DETECTED, sqlstate::INVALID_PARAMETER_VALUE]);

/// Its own tables, and those of two history workloads.
const TABLES: [&str; 4] = ["tokens", "regions_events", "history_append", "history_causal"];
const ROWS: u64 = 6;
const STATEMENTS_PER_SESSION: usize = 8;
/// The index is in the range of the upper rows, so that a write of a lower one may commit over two ranges.
const SCHEMA: [&str; 3] = [
    "CREATE TABLE IF NOT EXISTS tokens (id int PRIMARY KEY, list text, last int UNIQUE)",
    "INSERT INTO tokens SELECT generate_series(0, 5), '' ON CONFLICT DO NOTHING",
    "ALTER TABLE tokens SPLIT AT VALUES (3)",
];

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Regions {
    world: World,
    events: Events,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// When the table was complete.
    created: Option<Duration>,
    /// The row and the outcome of each token.
    writes: Vec<(u64, Outcome)>,
    reads: Vec<Read>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Unknown,
    Failed,
    Acknowledged(Duration),
}

struct Read {
    row: u64,
    /// It must see the writes that were acknowledged before this time.
    horizon: Duration,
    list: String,
}

impl Regions {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Regions { world: world.clone(), events: Events::new(world, "regions", ERRORS), state: Arc::default() })
    }

    async fn session(self, server: Arc<Server>, mut random: Random) -> SqlResult<()> {
        let mut client = SqlClient::connect(&self.world, ERRORS, &server).await?;
        if self.state.lock().created.is_none() {
            for statement in SCHEMA {
                client.run(statement).await?;
            }
            self.state.lock().created.get_or_insert(self.world.elapsed());
            client.run("ALTER SYSTEM SET cairn.primary_region = 'a'").await?;
        } else if random.chance(0.03) {
            let region = ["a", "b", ""][random.below(3) as usize];
            client.run(&format!("ALTER SYSTEM SET cairn.primary_region = '{region}'")).await?;
        } else if random.chance(0.06) {
            let survives = ["zone", "region", "region"][random.below(3) as usize];
            client.run(&format!("ALTER SYSTEM SET cairn.survive = '{survives}'")).await?;
        } else if random.chance(0.15) {
            let (table, locality) =
                (TABLES[random.below(4) as usize], ["global", "regional"][random.below(2) as usize]);
            client.run(&format!("ALTER TABLE IF EXISTS {table} SET (locality = '{locality}')")).await?;
        }
        for _ in 0..STATEMENTS_PER_SESSION {
            let (row, began) = (random.below(ROWS), self.world.elapsed());
            let (list, horizon) = if random.chance(0.5) {
                (self.append(&mut client, row, &mut random).await?, began)
            } else if random.chance(0.6) {
                (self.read(&mut client, row).await?, began)
            } else {
                // A staler snapshot may lack the table.
                let age = self.state.lock().created.map_or(Duration::ZERO, |created| began.saturating_sub(created));
                let bound_ms = random.between(500, 5_000).min(age.as_millis() as u64 * 9 / 10 + 1);
                let clause = format!("AS OF SYSTEM TIME with_max_staleness('{bound_ms}ms')");
                let list = client.text(&format!("SELECT list FROM tokens {clause} WHERE id = {row}")).await?;
                // The node's clock may be slow.
                (list, began.saturating_sub(Duration::from_millis(bound_ms + bound_ms / 100)))
            };
            self.state.lock().reads.push(Read { row, horizon, list: list.unwrap_or_default() });
            if random.chance(0.25) {
                self.events.write(&mut client, &mut random).await?;
            }
            self.world.sleep(Duration::from_millis(random.between(0, 200))).await;
        }
        Ok(())
    }

    /// A read that misses the last acknowledged token divides by zero, which no client may be told.
    async fn read(&self, client: &mut SqlClient, row: u64) -> SqlResult<Option<String>> {
        let is_acknowledged = |write: &(u64, Outcome)| matches!(write, (own, Outcome::Acknowledged(_)) if *own == row);
        let last = self.state.lock().writes.iter().rposition(is_acknowledged);
        let has_token = last.map_or("true".to_owned(), |token| format!("list || ' ' LIKE '% {token} %'"));
        client.text(&format!("SELECT max(list), 1 / bool_and({has_token})::int FROM tokens WHERE id = {row}")).await
    }

    /// Returns the new list.
    async fn append(&self, client: &mut SqlClient, row: u64, random: &mut Random) -> SqlResult<Option<String>> {
        let token = {
            let writes = &mut self.state.lock().writes;
            writes.push((row, Outcome::Unknown));
            writes.len() - 1
        };
        let update = format!("UPDATE tokens SET list = list || ' {token}'");
        let text = match random.below(4) {
            0 => format!("BEGIN; {update} WHERE id = {row}; SELECT list FROM tokens WHERE id = {row}; COMMIT"),
            1 => format!("{update} WHERE id = {row} RETURNING list"),
            _ => format!("{update}, last = {token} WHERE id = {row} RETURNING list"),
        };
        let result = client.text(&text).await;
        self.state.lock().writes[token].1 = match &result {
            Ok(_) => Outcome::Acknowledged(self.world.elapsed()),
            Err(error) if error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN => Outcome::Unknown,
            Err(_) => Outcome::Failed,
        };
        if let Ok(list) = &result
            && !list.as_ref().is_some_and(|list| list.ends_with(&format!(" {token}")))
        {
            self.world.violation("regions", format!("{text} returned {list:?}"));
        }
        result
    }

    async fn keep_running(self, gateways: Gateways, shift: Shift, mut random: Random) {
        while !shift.is_over() {
            if let Some((gateway, server)) = gateways.get_sql(random.below(gateways.len() as u64) as usize) {
                let session = self.clone().session(server, self.world.split_random());
                let _faults_end_sessions = gateway.run(session).await;
            }
            shift.turn().await;
            self.world.sleep(RETRY).await;
        }
    }
}

impl State {
    fn check(&self, read: &Read) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for token in read.list.split_whitespace().map(|token| token.parse::<usize>().expect("tokens are numbers")) {
            if !seen.insert(token) {
                return Err(format!("token {token} was written twice"));
            }
            if self.writes[token].1 == Outcome::Failed {
                return Err(format!("token {token} was written although its statement failed"));
            }
        }
        let is_due = |token: &usize| matches!(self.writes[*token], (row, Outcome::Acknowledged(at)) if row == read.row && at < read.horizon);
        match (0..self.writes.len()).filter(is_due).find(|token| !seen.contains(token)) {
            Some(token) => {
                Err(format!("token {token} was acknowledged before {:?}, and a read misses it", read.horizon))
            }
            None => Ok(()),
        }
    }
}

impl Recorded for Regions {
    fn name(&self) -> &'static str {
        "regions"
    }

    fn set_up<'a>(&'a self, gateways: &'a Gateways) -> BoxFuture<'a, bool> {
        Box::pin(self.events.create(gateways))
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let running = self.clone().keep_running(gateways.clone(), shift.clone(), self.world.split_random());
        shift.clock_in().spawn(running);
    }

    /// The clients go on reading the lists after the faults have ended, so only the events remain.
    fn tokens(&self) -> Option<&Tokens> {
        Some(&self.events.tokens)
    }

    fn acknowledged(&self) -> u64 {
        self.state.lock().reads.len() as u64
    }

    fn check(&self) {
        let state = self.state.lock();
        if let Err(violation) = state.reads.iter().try_for_each(|read| state.check(read)) {
            self.world.violation("regions", violation);
        }
    }
}
