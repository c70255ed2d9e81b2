//! Writes through SQL to a table with a trigger, a generated column, and partial, expression and inverted indexes, while
//! other clients create and drop further indexes. The totals that the trigger maintains must equal those of the rows, and
//! `CHECK TABLE` must pass.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keyspace::Key;
use parking_lot::Mutex;
use sql::session::Server;
use txn::IdKind;

use super::Shift;
use super::recorder::Recorded;
use super::sql_client::SqlClient;
use crate::gateway::{Gateway, Gateways};
use crate::world::spawn;
use crate::{Random, World};

/// The key-value workloads use the first storage ids without allocating them.
const RAW_TABLE_IDS: u32 = 100;

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS items (id int PRIMARY KEY, amount int, tags int[], class int GENERATED ALWAYS AS (amount % 3) STORED);
    CREATE TABLE IF NOT EXISTS totals (class int PRIMARY KEY, total bigint);
    CREATE INDEX IF NOT EXISTS items_large ON items ((amount / 10)) WHERE amount > 50;
    CREATE INDEX IF NOT EXISTS items_tags ON items USING gin (tags);
    CREATE OR REPLACE FUNCTION keep_totals() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        UPDATE totals SET total = total - OLD.amount WHERE class = OLD.class;
        IF TG_OP <> 'DELETE' THEN
            INSERT INTO totals VALUES (NEW.class, NEW.amount) ON CONFLICT (class) DO UPDATE SET total = totals.total + NEW.amount;
        END IF;
        RETURN NULL;
    END $$;
    CREATE OR REPLACE TRIGGER keep_totals AFTER INSERT OR UPDATE OR DELETE ON items FOR EACH ROW EXECUTE FUNCTION keep_totals()";

const AUDIT: &str = "
    DO $$ BEGIN
        ASSERT (SELECT coalesce(sum(amount), 0) FROM items) = (SELECT coalesce(sum(total), 0) FROM totals), 'the totals are wrong';
    END $$;
    CHECK TABLE items, totals";

#[derive(Clone)]
pub(super) struct Triggers {
    world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    gateways: Option<Gateways>,
    has_schema: bool,
    acknowledged: u64,
}

fn next_statement(random: &mut Random) -> String {
    let (id, amount, tag) = (random.below(12), random.below(100), random.below(4));
    let isolation = if random.chance(0.5) { "READ COMMITTED" } else { "SERIALIZABLE" };
    let write = match random.below(20) {
        0 => {
            return "CREATE INDEX CONCURRENTLY IF NOT EXISTS items_extra ON items (class) WHERE tags <> '{}'"
                .to_owned();
        }
        1 => return "CREATE INDEX IF NOT EXISTS items_extra ON items USING gin ((tags || amount))".to_owned(),
        2 | 3 => return "DROP INDEX IF EXISTS items_extra".to_owned(),
        4 | 5 => return AUDIT.to_owned(),
        6 | 7 => format!("DELETE FROM items WHERE id = {id}"),
        8..11 => format!("UPDATE items SET amount = {amount} WHERE tags @> ARRAY[{tag}]"),
        _ => format!(
            "INSERT INTO items VALUES ({id}, {amount}, ARRAY[{tag}, {id}])
             ON CONFLICT (id) DO UPDATE SET amount = excluded.amount, tags = excluded.tags"
        ),
    };
    format!("BEGIN ISOLATION LEVEL {isolation}; {write}; COMMIT")
}

impl Triggers {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Triggers { world: world.clone(), state: Arc::default() })
    }

    /// Returns true if the statement succeeded. Conflicts and unavailability are expected; internal errors are not.
    async fn run(self, server: Arc<Server>, text: String) -> bool {
        let Ok(mut client) = SqlClient::connect(&server).await else { return false };
        let result = client.run(&text).await;
        client.session.close().await;
        match &result {
            Ok(()) => self.state.lock().acknowledged += 1,
            Err(error) if error.state().starts_with("XX") || error.state().starts_with("P0") => {
                self.world.violation("triggers", format!("{error} in: {text}"));
            }
            Err(_) => {}
        }
        result.is_ok()
    }

    async fn run_on(&self, gateways: &Gateways, node: usize, text: String) -> bool {
        let Some((gateway, server)) = gateways.get_sql(node) else { return false };
        gateway.run(self.clone().run(server, text)).await == Some(true)
    }

    async fn create_schema(&self, gateways: &Gateways, node: usize) -> bool {
        let Some((gateway, _)) = gateways.get_sql(node) else { return false };
        let client = gateway.txn.clone();
        let reserved = gateway.run(async move { client.oracle().allocate_ids(IdKind::Storage, RAW_TABLE_IDS).await });
        matches!(reserved.await, Some(Ok(_))) && self.run_on(gateways, node, SCHEMA.to_owned()).await
    }

    async fn keep_writing(self, gateways: Gateways, shift: Shift, mut random: Random) {
        while !shift.is_over() {
            let has_schema = self.state.lock().has_schema;
            let node = random.below(gateways.len() as u64) as usize;
            if has_schema {
                self.run_on(&gateways, node, next_statement(&mut random)).await;
            } else if self.create_schema(&gateways, node).await {
                self.state.lock().has_schema = true;
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.between(50, 400))).await;
        }
    }
}

impl Recorded for Triggers {
    fn name(&self) -> &'static str {
        "triggers"
    }

    fn split_keys(&self) -> Vec<Key> {
        Vec::new()
    }

    fn more_split_keys(&self) -> Vec<Key> {
        Vec::new()
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        self.state.lock().gateways = Some(gateways.clone());
        let writing = self.clone().keep_writing(gateways.clone(), shift.clone(), self.world.split_random());
        let working = shift.clock_in();
        spawn(async move {
            writing.await;
            drop(working);
        });
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let gateways =
                Some(self.state.lock()).filter(|state| state.has_schema).and_then(|state| state.gateways.clone());
            let Some(gateways) = gateways else { return true };
            for node in 0..gateways.len() {
                if self.run_on(&gateways, node, AUDIT.to_owned()).await {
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
