//! Runs a workload of SQL statements that check their own invariants with ASSERT and `CHECK TABLE`.
//!
//! Each transaction that writes stores a [token](super::tokens) of its own, once, which its text calls `$token`.

use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::future::BoxFuture;
use gateway::Server;

use super::Shift;
use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::sql_client::{SqlClient, reserve_raw_table_ids};
use super::tokens::Tokens;
use crate::gateway::{Gateway, Gateways};
use crate::invariant::check_catalog_cache;
use crate::{Random, World};

const TOKEN_AUDIT_CHANCE: f64 = 0.03;

/// In its texts, each `\c DATABASE` begins a new session.
pub(super) struct Script {
    pub name: &'static str,
    /// The SQLSTATEs that its statements may fail with, beside those of any faulty cluster.
    pub errors: &'static [&'static str],
    /// It may run more than once.
    pub schema: &'static str,
    pub next_statement: fn(&mut Random) -> String,
    /// Runs at the end.
    pub audit: &'static str,
    /// The query for the stored tokens.
    pub tokens: &'static str,
    /// Whether the node's catalog cache is checked after each statement.
    pub checks_catalog: bool,
}

impl Script {
    fn errors(&self) -> PermittedErrors {
        PermittedErrors::new(self.name, self.errors)
    }
}

/// The database and the statements of each session in `text`.
fn sessions(text: &str) -> Vec<(&str, &str)> {
    let mut parts = text.split(r"\c ");
    let first = parts.next().filter(|statements| !statements.trim().is_empty()).map(|statements| ("cairn", statements));
    first
        .into_iter()
        .chain(parts.map(|part| part.split_once(char::is_whitespace).expect("a statement follows")))
        .collect()
}

#[derive(Clone)]
pub(super) struct Scripted {
    world: World,
    script: &'static Script,
    tokens: Tokens,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    gateways: Option<Gateways>,
    has_schema: bool,
    acknowledged: u64,
}

impl Scripted {
    pub fn boxed(world: &World, script: &'static Script) -> Box<dyn Recorded> {
        let [(database, query)] = sessions(script.tokens)[..] else { panic!("one query returns the tokens") };
        let tokens = Tokens::new(world, script.errors(), database, query);
        Box::new(Scripted { world: world.clone(), script, tokens, state: Arc::default() })
    }

    /// Returns true if the last session succeeded.
    async fn run(self, server: Arc<Server>, text: String) -> bool {
        let mut has_succeeded = false;
        for (database, statements) in sessions(&text) {
            has_succeeded = self.run_in(&server, database, statements).await;
        }
        has_succeeded
    }

    /// Returns true if the statement succeeded.
    async fn run_in(&self, server: &Arc<Server>, database: &str, text: &str) -> bool {
        let Ok(mut client) = SqlClient::connect_to(&self.world, self.script.errors(), server, database).await else {
            return false;
        };
        let result = self.tokens.run(&mut client, text).await;
        client.session.close().await;
        self.state.lock().acknowledged += u64::from(result.is_ok());
        if self.script.checks_catalog {
            check_catalog_cache(&self.world, server.catalogs()).await;
        }
        result.is_ok()
    }

    async fn run_on(&self, gateways: &Gateways, node: usize, text: String) -> bool {
        let Some((gateway, server)) = gateways.get_sql(node) else { return false };
        gateway.run(self.clone().run(server, text)).await == Some(true)
    }

    async fn create_schema(&self, gateways: &Gateways, node: usize) -> bool {
        reserve_raw_table_ids(gateways, node).await.is_some()
            && self.run_on(gateways, node, self.script.schema.to_owned()).await
    }

    async fn keep_running(self, gateways: Gateways, shift: Shift, mut random: Random) {
        while !shift.is_over() {
            let has_schema = self.state.lock().has_schema;
            let node = random.below(gateways.len() as u64) as usize;
            if has_schema {
                self.run_on(&gateways, node, (self.script.next_statement)(&mut random)).await;
                if random.chance(TOKEN_AUDIT_CHANCE) {
                    self.tokens.audit(&gateways, node).await;
                }
            } else if self.create_schema(&gateways, node).await {
                self.state.lock().has_schema = true;
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.between(50, 400))).await;
        }
    }
}

impl Recorded for Scripted {
    fn name(&self) -> &'static str {
        self.script.name
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        self.state.lock().gateways = Some(gateways.clone());
        let running = self.clone().keep_running(gateways.clone(), shift.clone(), self.world.split_random());
        shift.clock_in().spawn(running);
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let gateways =
                Some(self.state.lock()).filter(|state| state.has_schema).and_then(|state| state.gateways.clone());
            let Some(gateways) = gateways else { return true };
            for node in 0..gateways.len() {
                if self.run_on(&gateways, node, self.script.audit.to_owned()).await {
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
