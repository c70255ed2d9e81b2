//! Autocommit INSERTs with a serial key, a unique index and a foreign key, which most gateways forward.
//!
//! Each row has its own token. An acknowledged row exists exactly once, with the id that was returned for it. The row of a
//! failed statement does not exist.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::future::BoxFuture;
use gateway::Server;
use sql::SqlResult;
use types::{Datum, Row};

use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::sql_client::{SqlClient, reserve_raw_table_ids, run_once};
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

const NAME: &str = "serials";
const ERRORS: PermittedErrors = PermittedErrors::new(NAME, &[sqlstate::FOREIGN_KEY_VIOLATION]);
const STATEMENTS_PER_SESSION: usize = 12;

/// The token has no unique index, which would hide a repeated INSERT.
const SCHEMA: &str = "
    CREATE TABLE desks (id int PRIMARY KEY);
    INSERT INTO desks VALUES (1);
    CREATE TABLE tickets (
        id bigserial PRIMARY KEY,
        token bigint,
        desk int REFERENCES desks,
        code uuid UNIQUE DEFAULT gen_random_uuid()
    )";

/// Moves the sequence beyond the write scopes of all other sessions.
const SKIP_IDS: &str = "SELECT nextval('tickets_id_seq') FROM generate_series(1, 9000)";

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Serials {
    world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    gateways: Option<Gateways>,
    /// By token.
    outcomes: Vec<Outcome>,
    /// The id with which each token has been read.
    seen: BTreeMap<usize, i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Unknown,
    Failed,
    Acknowledged { id: i64 },
}

impl Serials {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Serials { world: world.clone(), state: Arc::default() })
    }

    async fn session(self, server: Arc<Server>, mut random: Random) -> SqlResult<()> {
        let mut client = SqlClient::connect(&self.world, ERRORS, &server).await?;
        for _ in 0..STATEMENTS_PER_SESSION {
            let last_id = self.insert(&mut client, &mut random).await?;
            match (random.below(100), last_id) {
                (0, _) => client.run(SKIP_IDS).await?,
                // The split falls into the next write scope.
                (1, Some(id)) => client.run(&format!("ALTER TABLE tickets SPLIT AT VALUES ({})", id + 3)).await?,
                (2..5, _) => self.audit(&mut client).await?,
                _ => self.world.sleep(Duration::from_millis(random.between(0, 200))).await,
            }
        }
        client.session.close().await;
        Ok(())
    }

    /// Inserts one or two rows, and returns the last id. Now and then they have no parent.
    async fn insert(&self, client: &mut SqlClient, random: &mut Random) -> SqlResult<Option<i64>> {
        let (count, desk) = (1 + usize::from(random.chance(0.2)), 1 + u8::from(random.chance(0.05)));
        let tokens = {
            let outcomes = &mut self.state.lock().outcomes;
            let first = outcomes.len();
            outcomes.resize(first + count, Outcome::Unknown);
            first..first + count
        };
        let rows: Vec<String> = tokens.clone().map(|token| format!("({token}, {desk})")).collect();
        let text = format!("INSERT INTO tickets (token, desk) VALUES {} RETURNING token, id", rows.join(", "));
        let returned: Vec<(usize, i64)> = match client.query(&text).await {
            Ok(response) => response.rows.iter().map(token_and_id).collect(),
            Err(error) => {
                if error.state() != sqlstate::STATEMENT_COMPLETION_UNKNOWN {
                    self.state.lock().outcomes[tokens].fill(Outcome::Failed);
                }
                return if error.state() == sqlstate::FOREIGN_KEY_VIOLATION { Ok(None) } else { Err(error) };
            }
        };
        let last_id = returned.last().map(|(_, id)| *id);
        let last_value = client.query("SELECT 0::bigint, lastval()").await.ok();
        let last_value = last_value.map_or(last_id, |response| Some(token_and_id(&response.rows[0]).1));
        if !returned.iter().map(|(token, _)| *token).eq(tokens) || last_value != last_id {
            self.world.violation(NAME, format!("{text} returned {returned:?}, and lastval is {last_value:?}"));
        }
        for (token, id) in returned {
            self.state.lock().outcomes[token] = Outcome::Acknowledged { id };
        }
        Ok(last_id)
    }

    /// Reads all rows, which must include those that were acknowledged before.
    async fn audit(&self, client: &mut SqlClient) -> SqlResult<()> {
        let before = self.state.lock().outcomes.clone();
        let mut rows = BTreeMap::new();
        for (token, id) in client.query("SELECT token, id FROM tickets").await?.rows.iter().map(token_and_id) {
            if let Some(other) = rows.insert(token, id) {
                self.world.violation(NAME, format!("token {token} was inserted twice, as {other} and {id}"));
            }
        }
        for (token, outcome) in before.into_iter().enumerate() {
            let found = rows.get(&token);
            if let Outcome::Acknowledged { id } = outcome
                && found != Some(&id)
            {
                self.world.violation(NAME, format!("token {token} was acknowledged as {id}, and is read as {found:?}"));
            }
        }
        self.state.lock().seen.extend(rows);
        Ok(())
    }

    async fn keep_running(self, gateways: Gateways, shift: Shift, mut random: Random) {
        while !shift.is_over() {
            if let Some((gateway, server)) = gateways.get_sql(random.below(gateways.len() as u64) as usize) {
                let _faults_end_sessions = gateway.run(self.clone().session(server, self.world.split_random())).await;
            }
            shift.turn().await;
            self.world.sleep(RETRY).await;
        }
    }
}

fn token_and_id(row: &Row) -> (usize, i64) {
    let [Datum::Int8(token), Datum::Int8(id)] = &row[..] else { panic!("both columns are bigint") };
    (*token as usize, *id)
}

impl Recorded for Serials {
    fn name(&self) -> &'static str {
        NAME
    }

    fn set_up<'a>(&'a self, gateways: &'a Gateways) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            reserve_raw_table_ids(gateways, 0).await.is_some()
                && matches!(run_once(&self.world, ERRORS, gateways, 0, "cairn", SCHEMA).await, Some(Ok(())))
        })
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        self.state.lock().gateways = Some(gateways.clone());
        let running = self.clone().keep_running(gateways.clone(), shift.clone(), self.world.split_random());
        shift.clock_in().spawn(running);
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let gateways = self.state.lock().gateways.clone();
            let Some(gateways) = gateways else { return true };
            for node in 0..gateways.len() {
                let Some((gateway, server)) = gateways.get_sql(node) else { continue };
                let serials = self.clone();
                let audit = async move {
                    let mut client = SqlClient::connect(&serials.world, ERRORS, &server).await?;
                    serials.audit(&mut client).await
                };
                if matches!(gateway.run(audit).await, Some(Ok(()))) {
                    return true;
                }
            }
            false
        })
    }

    fn acknowledged(&self) -> u64 {
        self.state.lock().outcomes.iter().filter(|it| matches!(it, Outcome::Acknowledged { .. })).count() as u64
    }

    fn check(&self) {
        let state = self.state.lock();
        if let Some((token, id)) = state.seen.iter().find(|(token, _)| state.outcomes[**token] == Outcome::Failed) {
            self.world.violation(NAME, format!("token {token} was inserted as {id} although its statement failed"));
        }
    }
}
