//! Runs a workload of SQL statements that check their own invariants with ASSERT and `CHECK TABLE`.
//!
//! A transaction may store a [token](super::tokens) of its own, once, which its text calls `$token`.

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

const TOKEN: &str = "$token";
const TOKEN_AUDIT_CHANCE: f64 = 0.03;

pub(super) struct Script {
    pub name: &'static str,
    /// The SQLSTATEs that its statements may fail with, beside those of any faulty cluster.
    pub errors: &'static [&'static str],
    /// It may run more than once.
    pub schema: &'static str,
    pub next_statement: fn(&mut Random) -> String,
    /// Runs at the end.
    pub audit: &'static str,
    /// The query for the stored tokens. `None` if the statements store none.
    pub tokens: Option<&'static str>,
    /// Whether the node's catalog cache is checked after each statement.
    pub checks_catalog: bool,
}

#[derive(Clone)]
pub(super) struct Scripted {
    world: World,
    script: &'static Script,
    tokens: Option<Tokens>,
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
        let tokens = script.tokens.map(|query| Tokens::new(world, script.name, query));
        Box::new(Scripted { world: world.clone(), script, tokens, state: Arc::default() })
    }

    fn errors(&self) -> PermittedErrors {
        PermittedErrors::new(self.script.name, self.script.errors)
    }

    /// Each `\c DATABASE` in the text begins a new session. Returns true if the last one succeeded.
    async fn run(self, server: Arc<Server>, text: String) -> bool {
        let (mut database, mut rest) = ("cairn", text.as_str());
        while let Some((statement, after)) = rest.split_once(r"\c ") {
            if !statement.trim().is_empty() {
                self.run_in(&server, database, statement).await;
            }
            (database, rest) = after.split_once(char::is_whitespace).expect("a statement follows");
        }
        self.run_in(&server, database, rest).await
    }

    /// Returns true if the statement succeeded.
    async fn run_in(&self, server: &Arc<Server>, database: &str, text: &str) -> bool {
        let Ok(mut client) = SqlClient::connect_to(&self.world, self.errors(), server, database).await else {
            return false;
        };
        let result = if text.contains(TOKEN) {
            let tokens = self.tokens.as_ref().expect("a script that stores tokens has a query for them");
            let token = tokens.issue();
            let result = client.run(&text.replace(TOKEN, &token.to_string())).await;
            tokens.record(token, &result);
            result
        } else {
            client.run(text).await
        };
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

    /// Returns false if there was no response.
    async fn audit_tokens(&self, gateways: &Gateways, node: usize) -> bool {
        let Some(tokens) = &self.tokens else { return true };
        tokens.audit(self.errors(), gateways, node).await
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
                    self.audit_tokens(&gateways, node).await;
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
                if self.audit_tokens(&gateways, node).await
                    && self.run_on(&gateways, node, self.script.audit.to_owned()).await
                {
                    return true;
                }
            }
            false
        })
    }

    fn acknowledged(&self) -> u64 {
        self.state.lock().acknowledged
    }
}
