//! Reads a replication slot with a consumer that acknowledges and stops at random messages, while clients swap and move keys.
//!
//! The consumer applies whole transactions to a copy with the table's unique keys. Each change must begin with the row that the
//! last one left and have a higher LSN. In the end the copy must equal the table, and every acknowledged event must have arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::future::BoxFuture;
use gateway::Server;
use serde_json::Value;
use sql::SqlResult;
use sql::session::replication::{Decoder, Lsn, Message};

use super::Shift;
use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::sql_client::{SqlClient, reserve_raw_table_ids};
use super::tokens::Tokens;
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

/// The slot may still be held for a consumer whose node has crashed.
const ERRORS: PermittedErrors = PermittedErrors::new("slot", &[sqlstate::DEADLOCK_DETECTED, sqlstate::OBJECT_IN_USE]);

const CREATE: &str = "CREATE TABLE IF NOT EXISTS seats (id int PRIMARY KEY, place int UNIQUE, n int);
    CREATE TABLE IF NOT EXISTS slot_tokens (token bigint);
    ALTER TABLE seats REPLICA IDENTITY FULL; DROP PUBLICATION IF EXISTS seats; CREATE PUBLICATION seats FOR TABLE seats";

/// How often the final reader tries to get the slot, whose last holder may have crashed.
const AUDIT_ATTEMPTS: usize = 30;

#[derive(Clone)]
pub(super) struct Slot {
    world: World,
    tokens: Tokens,
    progress: Arc<Mutex<Progress>>,
}

#[derive(Default)]
struct Progress {
    gateways: Option<Gateways>,
    has_table: bool,
    slot: Option<String>,
    /// Numbers the events, and the attempts to create a slot.
    counter: u64,
    committed_events: BTreeSet<String>,
    writes: u64,
    consumer: Consumer,
}

/// What the consumer keeps when it stops.
#[derive(Default)]
struct Consumer {
    /// The id, the place and the counter of each row.
    rows: BTreeSet<Vec<i64>>,
    last_changes: BTreeMap<i64, Lsn>,
    events: BTreeSet<String>,
    last_commit: Lsn,
    acknowledged: Lsn,
}

impl Consumer {
    /// `open` holds the messages of the current transaction.
    fn receive(&mut self, open: &mut Vec<(Lsn, Value)>, message: &Message) -> Result<(), String> {
        let change: Value = serde_json::from_slice(&message.data).map_err(|error| error.to_string())?;
        if open.last().map_or(change["action"] != "B", |(last, _)| *last >= message.lsn) {
            return Err(format!("{change} at {} is out of order", message.lsn));
        }
        if change["action"] != "C" {
            open.push((message.lsn, change));
        } else if message.lsn <= self.last_commit {
            open.clear();
        } else {
            self.last_commit = message.lsn;
            for (lsn, change) in open.drain(..) {
                self.apply(lsn, &change).map_err(|problem| format!("{problem}: {change} at {lsn}"))?;
            }
        }
        Ok(())
    }

    fn apply(&mut self, lsn: Lsn, change: &Value) -> Result<(), &'static str> {
        let row =
            |name: &str| change[name].as_array()?.iter().map(|it| it["value"].as_i64()).collect::<Option<Vec<i64>>>();
        let (old, new) = (row("identity"), row("columns"));
        if change["action"] == "T" {
            self.rows.clear();
        }
        if change["content"].as_str().is_some_and(|event| !self.events.insert(event.to_owned())) {
            return Err("the event is in two transactions");
        }
        if old.iter().chain(&new).any(|row| self.last_changes.insert(row[0], lsn).is_some_and(|last| last > lsn)) {
            return Err("an earlier change of its key has a higher LSN");
        }
        if old.is_some_and(|old| !self.rows.remove(&old)) {
            return Err("a change before it is missing");
        }
        if new.as_ref().is_some_and(|new| self.rows.iter().any(|row| row[0] == new[0] || row[1] == new[1])) {
            return Err("it takes a key that is not free");
        }
        self.rows.extend(new);
        Ok(())
    }
}

fn next_write(random: &mut Random) -> String {
    let (id, other) = (random.below(8), random.below(8));
    let swap = |column: &str| {
        format!(
            "UPDATE seats SET {column} = -1 - {column} WHERE {column} IN ({id}, {other});
             UPDATE seats SET {column} = {id} + {other} + 1 + {column} WHERE {column} < 0"
        )
    };
    match random.below(40) {
        0 => "TRUNCATE seats".to_owned(),
        1 => "ALTER TABLE seats ALTER n TYPE int USING n + id % 2".to_owned(),
        2..8 => format!("DELETE FROM seats WHERE id = {id}"),
        8..14 => swap("id"),
        14..20 => swap("place"),
        20..26 => format!("UPDATE seats SET n = n + 1 WHERE id >= {id}"),
        _ => format!("INSERT INTO seats VALUES ({id}, {other}, 0) ON CONFLICT DO NOTHING"),
    }
}

impl Slot {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        let tokens = Tokens::new(world, ERRORS, "cairn", "SELECT token FROM slot_tokens");
        Box::new(Slot { world: world.clone(), tokens, progress: Arc::default() })
    }

    /// Returns `None` unless the statements have succeeded.
    async fn execute(&self, gateways: &Gateways, node: usize, text: &str) -> Option<()> {
        self.tokens.run_once(gateways, node, text).await?.ok()
    }

    async fn write(&self, gateways: &Gateways, random: &mut Random) -> Option<()> {
        let node = random.below(gateways.len() as u64) as usize;
        let (has_table, has_slot, number) = {
            let progress = &mut *self.progress.lock();
            progress.counter += 1;
            (progress.has_table, progress.slot.is_some(), progress.counter)
        };
        if !has_table {
            reserve_raw_table_ids(gateways, node).await?;
            self.execute(gateways, node, CREATE).await?;
            self.progress.lock().has_table = true;
        } else if !has_slot {
            let create = format!("SELECT pg_create_logical_replication_slot('slot{number}', 'wal2json')");
            self.execute(gateways, node, &create).await?;
            self.progress.lock().slot.get_or_insert(format!("slot{number}"));
        } else {
            let mut statements: Vec<String> = (0..random.between(1, 4)).map(|_| next_write(random)).collect();
            let event = random.chance(0.3).then(|| number.to_string());
            statements
                .extend(event.iter().map(|event| format!("SELECT pg_logical_emit_message(true, 'seats', '{event}')")));
            statements.push("INSERT INTO slot_tokens VALUES ($token)".to_owned());
            self.execute(gateways, node, &statements.join("; ")).await?;
            let progress = &mut *self.progress.lock();
            progress.committed_events.extend(event);
            progress.writes += 1;
        }
        Some(())
    }

    /// Reads the slot up to the present, unless it stops before. `stop` is the chance of that at each message.
    async fn consume(&self, gateways: &Gateways, node: usize, stop: f64) -> Option<()> {
        let (name, (gateway, server)) = (self.progress.lock().slot.clone()?, gateways.get_sql(node)?);
        let (slot, client) = (self.clone(), gateway.txn.clone());
        let end = Lsn::after(gateway.run(async move { client.timestamp().await }).await?.ok()?.at);
        gateway.run(async move { slot.stream(&server, &name, end, stop).await }).await?.ok()
    }

    async fn stream(&self, server: &Arc<Server>, name: &str, end: Lsn, stop: f64) -> SqlResult<()> {
        let mut random = self.world.split_random();
        let start = if random.chance(0.5) { self.progress.lock().consumer.acknowledged } else { Lsn(0) };
        let command = format!(
            r#"START_REPLICATION SLOT {name} LOGICAL {start} ("format-version" '2', "add-tables" 'public.seats')"#
        );
        let mut client = SqlClient::connect(&self.world, ERRORS, server).await?;
        let outcome = match client.start_replication(&command).await {
            Ok(mut decoder) => {
                let outcome = self.read(&mut decoder, &mut random, end, stop).await;
                client.session.end_streaming(decoder.hold(), outcome, &command).await
            }
            Err(error) => Err(error),
        };
        client.session.close().await;
        outcome.inspect_err(|error| ERRORS.check_sql(&self.world, error, &command))
    }

    async fn read(&self, decoder: &mut Decoder, random: &mut Random, end: Lsn, stop: f64) -> SqlResult<()> {
        let mut open = Vec::new();
        while decoder.position() < end {
            let batch = decoder.next_batch().await?;
            decoder.hold().note_sent(decoder.position())?;
            let consumer = &mut self.progress.lock().consumer;
            for message in batch {
                if let Err(problem) = consumer.receive(&mut open, &message) {
                    self.world.violation("slot", problem);
                    return Ok(());
                }
                if let Some(step) = [0, 1, message.data.len() as u64].get(random.below(4) as usize) {
                    consumer.acknowledged = Lsn(message.lsn.0 + step);
                    decoder.hold().acknowledge(consumer.acknowledged);
                }
                if random.chance(stop) {
                    return Ok(());
                }
            }
            // The response to a keepalive.
            decoder.hold().acknowledge(Lsn(decoder.position().0 + 1));
        }
        Ok(())
    }

    /// Audits the slot, and then drops all slots, because they keep dropped tables from being cleared. Concurrent clients and
    /// unknown outcomes leave some unread.
    async fn finish(&self, gateways: &Gateways, node: usize) -> Option<()> {
        let has_slot = self.progress.lock().slot.is_some();
        if has_slot {
            self.audit(gateways, node).await?;
            self.progress.lock().slot = None;
        }
        let drop_all = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots";
        self.execute(gateways, node, drop_all).await
    }

    /// `None` if it has to be tried again.
    async fn audit(&self, gateways: &Gateways, node: usize) -> Option<()> {
        self.consume(gateways, node, 0.0).await?;
        let rows: Vec<String> = {
            let progress = self.progress.lock();
            if let Some(event) = progress.committed_events.difference(&progress.consumer.events).next() {
                self.world.violation("slot", format!("event {event} was committed and never sent"));
            }
            progress.consumer.rows.iter().map(|row| format!("({},{},{})", row[0], row[1], row[2])).collect()
        };
        let check = format!(
            "DO $$ DECLARE stored text = (SELECT coalesce(string_agg(seats::text, ' ' ORDER BY id), '') FROM seats);
             BEGIN ASSERT stored = '{0}', 'the slot gives {0}, but the table has ' || stored; END $$",
            rows.join(" ")
        );
        self.execute(gateways, node, &check).await
    }
}

impl Recorded for Slot {
    fn name(&self) -> &'static str {
        "slot"
    }

    /// The first client comes with the consumer.
    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let is_first = self.progress.lock().gateways.replace(gateways.clone()).is_none();
        for is_consumer in std::iter::once(false).chain(is_first.then_some(true)) {
            let (slot, gateways, mut random) = (self.clone(), gateways.clone(), self.world.split_random());
            let shift = shift.clone();
            shift.clock_in().spawn(async move {
                while !shift.is_over() {
                    match is_consumer {
                        true => slot.consume(&gateways, random.below(gateways.len() as u64) as usize, 0.05).await,
                        false => slot.write(&gateways, &mut random).await,
                    };
                    shift.turn().await;
                    slot.world.sleep(Duration::from_millis(random.between(20, 400))).await;
                }
            });
        }
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let started = self.progress.lock().gateways.clone();
            let Some(gateways) = started else { return true };
            for attempt in 0..AUDIT_ATTEMPTS {
                if self.finish(&gateways, attempt % gateways.len()).await.is_some() {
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
        self.progress.lock().writes
    }
}
