//! Reads that fetch no timestamp: of one row by its key (protocol.md, rule 63), and of a global table (rule 73).
//!
//! Such a read leaves no timestamp behind, so only real time shows whether it was ordered rightly. Random operations seldom build the
//! cycle that would prove it wrong, so each client builds it on purpose, with sessions on any three nodes:
//!
//! ```text
//!   writer   reads the flag ── updates the mark ────────────────────────────── commits
//!   rival                                        updates the flag
//!   reader                                                        reads the old mark
//! ```
//!
//! The writer precedes the rival, the rival the reader, and the reader the writer, so the commit must fail. In a round without a rival
//! it may succeed, and every node must then read the new mark at once. Between rounds the clients write [events](super::events).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use futures::future::{BoxFuture, join, join_all};
use sql::SqlResult;
use tokio::sync::oneshot;
use types::Datum;

use super::Shift;
use super::errors::PermittedErrors;
use super::events::Events;
use super::recorder::Recorded;
use super::sql_client::{Parameter, SqlClient, in_session, run_once};
use super::tokens::Tokens;
use crate::gateway::Gateways;
use crate::{Random, World};

const NAME: &str = "undated";
const ERRORS: PermittedErrors = PermittedErrors::new(NAME, &[]);

/// Each client has its own row in each table, and no client has row 0.
const SCHEMA: &str = "
    CREATE TABLE flags (id int PRIMARY KEY, round bigint);
    CREATE TABLE marks (id int PRIMARY KEY, round bigint);
    CREATE TABLE global_marks (id int PRIMARY KEY, round bigint) WITH (locality = 'global');
    INSERT INTO flags SELECT generate_series(0, 8), 0;
    INSERT INTO marks TABLE flags;
    INSERT INTO global_marks TABLE flags";

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Undated {
    world: World,
    events: Events,
    gateways: Arc<Mutex<Gateways>>,
    clients: Arc<AtomicI64>,
    /// The reads whose results were checked.
    reads: Arc<AtomicU64>,
}

/// The mark that a client writes, and the value that it gives it.
#[derive(Clone, Copy, Debug)]
struct Round {
    table: &'static str,
    row: i64,
    number: i64,
}

impl Undated {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        let (gateways, clients, reads) = Default::default();
        Box::new(Undated { world: world.clone(), events: Events::new(world, NAME, ERRORS), gateways, clients, reads })
    }

    /// `None` unless the work has succeeded.
    async fn on<T: Send + 'static>(
        &self,
        node: usize,
        work: impl for<'c> FnOnce(&'c mut SqlClient) -> BoxFuture<'c, SqlResult<T>> + Send + 'static,
    ) -> Option<T> {
        let gateways = self.gateways.lock().clone();
        in_session(&self.world, ERRORS, &gateways, node, "cairn", work).await?.ok()
    }

    /// Runs the writer, and `interlude` just before its commit. Returns the result of that if the commit was acknowledged.
    async fn write_around<T>(&self, node: usize, round: Round, interlude: impl Future<Output = T>) -> Option<T> {
        let Round { table, row, number } = round;
        let ((pause, paused), (resume, resumed)) = (oneshot::channel(), oneshot::channel());
        let writer = self.on(node, move |client| {
            Box::pin(async move {
                client
                    .run(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT round FROM flags WHERE id = {row}"))
                    .await?;
                // The commit of an earlier round with an unknown outcome may still arrive.
                client.run(&format!("UPDATE {table} SET round = greatest(round, {number}) WHERE id = {row}")).await?;
                let _run_may_be_over = (pause.send(()), resumed.await);
                client.run("COMMIT").await
            })
        });
        let others = async move {
            paused.await.ok()?;
            let result = interlude.await;
            resume.send(()).ok().map(|()| result)
        };
        let (committed, result) = join(writer, others).await;
        committed.and(result)
    }

    /// Whether a read at this node sees the mark of the round.
    async fn sees(&self, node: usize, round: Round) -> Option<bool> {
        let query = format!("SELECT round FROM {} WHERE id = $1", round.table);
        let response = self.on(node, move |client| {
            Box::pin(async move {
                // The fast paths need a plan, and a leader that has just fetched a timestamp. These reads of another row see to both.
                for _ in 0..2 {
                    client.execute_prepared(&query, &[Parameter::Integer(0)]).await?;
                }
                client.execute_prepared(&query, &[Parameter::Integer(round.row)]).await
            })
        });
        let [Datum::Int8(mark)] = response.await?.rows[0][..] else { panic!("a mark is a bigint") };
        self.reads.fetch_add(1, Ordering::SeqCst);
        Some(mark >= round.number)
    }

    async fn build_a_cycle(&self, [writer, rival, reader]: [usize; 3], round: Round) {
        let update = format!("UPDATE flags SET round = {} WHERE id = {}", round.number, round.row);
        let interlude = async {
            self.on(rival, |client| Box::pin(async move { client.run(&update).await })).await?;
            self.sees(reader, round).await
        };
        if self.write_around(writer, round, interlude).await.flatten().is_some() {
            let what = format!("a writer has committed below a read at node {} that missed it: {round:?}", reader + 1);
            self.world.violation(NAME, what);
        }
    }

    async fn write_and_read_everywhere(&self, writer: usize, nodes: usize, round: Round) -> Option<()> {
        self.write_around(writer, round, std::future::ready(())).await?;
        let seen = join_all((0..nodes).map(|node| self.sees(node, round))).await;
        let node = seen.iter().position(|seen| *seen == Some(false))?;
        self.world.violation(NAME, format!("a read at node {} misses an acknowledged write: {round:?}", node + 1));
        Some(())
    }

    async fn work(self, row: i64, nodes: usize, shift: Shift, mut random: Random) {
        for number in (1..).take_while(|_| !shift.is_over()) {
            let round = Round { table: if random.chance(0.5) { "marks" } else { "global_marks" }, row, number };
            let chosen = [(); 3].map(|()| random.below(nodes as u64) as usize);
            match random.below(4) {
                0 => {
                    let (events, mut random) = (self.events.clone(), random.split());
                    self.on(chosen[0], |client| Box::pin(async move { events.write(client, &mut random).await })).await;
                }
                1 => {
                    self.write_and_read_everywhere(chosen[0], nodes, round).await;
                }
                _ => self.build_a_cycle(chosen, round).await,
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.between(50, 400))).await;
        }
    }
}

impl Recorded for Undated {
    fn name(&self) -> &'static str {
        NAME
    }

    fn set_up<'a>(&'a self, gateways: &'a Gateways) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            *self.gateways.lock() = gateways.clone();
            self.events.create(gateways).await
                && run_once(&self.world, ERRORS, gateways, 0, "cairn", SCHEMA).await == Some(Ok(()))
        })
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let row = self.clients.fetch_add(1, Ordering::SeqCst) + 1;
        shift.clock_in().spawn(self.clone().work(row, gateways.len(), shift.clone(), self.world.split_random()));
    }

    fn tokens(&self) -> Option<&Tokens> {
        Some(&self.events.tokens)
    }

    fn acknowledged(&self) -> u64 {
        self.reads.load(Ordering::SeqCst) + self.events.tokens.committed()
    }
}
