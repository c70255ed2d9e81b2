//! Gives a new role access to a table, reads the table under it in open blocks on all nodes, and revokes the access.
//!
//! No statement that begins after the revocation was acknowledged succeeds, and none is denied before it was sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use futures::future::{BoxFuture, join, join_all};
use gateway::Server;

use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::sql_client::{SqlClient, reserve_raw_table_ids, run_once};
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

const NAME: &str = "revocations";

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS secrets (n int);
    DO $$ BEGIN CREATE ROLE insiders; EXCEPTION WHEN duplicate_object THEN END $$;
    GRANT SELECT ON secrets TO insiders";

/// The ways in which a role is given access.
const ACCESSES: [&str; 3] = ["SELECT ON secrets", "SELECT (n) ON secrets", "insiders"];

/// A read of the past needs no lease, so it is the only one that a node continues while it may count as dead.
const BLOCKS: [&str; 3] = ["BEGIN ISOLATION LEVEL SERIALIZABLE", "BEGIN ISOLATION LEVEL REPEATABLE READ", HISTORIC];
const HISTORIC: &str = "BEGIN AS OF SYSTEM TIME '-100ms'";

/// It sends no request, so it also runs on a node that is cut off.
const READ: &str = "SELECT n FROM secrets WHERE false";

const DENIED: &str = sqlstate::INSUFFICIENT_PRIVILEGE;

/// A role whose revocation was cut short by the end of the run cannot be dropped.
const ERRORS: PermittedErrors =
    PermittedErrors::new(NAME, &[sqlstate::DEADLOCK_DETECTED, sqlstate::DEPENDENT_OBJECTS_STILL_EXIST]);
/// A read of the past may precede the table, or be below the GC threshold.
const READER_ERRORS: PermittedErrors =
    PermittedErrors::new(NAME, &[DENIED, sqlstate::UNDEFINED_TABLE, sqlstate::SNAPSHOT_TOO_OLD]);

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Revocations {
    world: World,
    has_schema: Arc<AtomicBool>,
    roles: Arc<AtomicU64>,
    acknowledged: Arc<AtomicU64>,
}

/// One role's access, from its grant until the last read.
struct Round {
    role: String,
    phase: Mutex<Phase>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Granted,
    Revoking,
    Revoked,
    Over,
}

impl Round {
    fn phase(&self) -> Phase {
        *self.phase.lock()
    }

    fn enter(&self, phase: Phase) {
        *self.phase.lock() = phase;
    }
}

impl Revocations {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        let (has_schema, roles, acknowledged) = Default::default();
        Box::new(Revocations { world: world.clone(), has_schema, roles, acknowledged })
    }

    /// Runs `text` as a superuser on any node. Returns true if it was acknowledged.
    async fn administer(&self, gateways: &Gateways, random: &mut Random, text: String) -> bool {
        let node = random.below(gateways.len() as u64) as usize;
        run_once(&self.world, ERRORS, gateways, node, "cairn", &text).await == Some(Ok(()))
    }

    /// Reads in one block until a statement fails or the round is over.
    async fn read_in_block(self, server: Arc<Server>, round: Arc<Round>, begin: &'static str, pause: Duration) {
        let Ok(mut client) = SqlClient::connect(&self.world, READER_ERRORS, &server).await else { return };
        let mut result = client.run(&format!("SET ROLE {}", round.role)).await;
        if result.is_ok() {
            result = client.run(begin).await;
        }
        while result.is_ok() && round.phase() != Phase::Over {
            let was_revoked = round.phase() == Phase::Revoked;
            result = client.run(READ).await;
            let role = &round.role;
            match &result {
                Ok(()) if was_revoked => {
                    self.world.violation(NAME, format!("{role} read after REVOKE, in {begin}"));
                    break;
                }
                // A read of the past may precede the grant.
                Err(error) if error.state() == DENIED && round.phase() == Phase::Granted && begin != HISTORIC => {
                    self.world.violation(NAME, format!("{role} was denied before REVOKE, in {begin}"));
                }
                Ok(()) => {
                    self.acknowledged.fetch_add(1, Ordering::SeqCst);
                    self.world.sleep(pause).await;
                }
                Err(_) => {}
            }
        }
        client.session.close().await;
    }

    async fn keep_reading(&self, gateways: &Gateways, node: usize, round: &Arc<Round>, mut random: Random) {
        while matches!(round.phase(), Phase::Granted | Phase::Revoking) {
            let begin = *random.pick(&BLOCKS).expect("there are blocks");
            // A slow reader misses the whole announcement, and a fast one meets it.
            let pause = Duration::from_millis(if random.chance(0.5) { 50 } else { 500 });
            if let Some((gateway, server)) = gateways.get_sql(node) {
                gateway.run(self.clone().read_in_block(server, round.clone(), begin, pause)).await;
            }
            self.world.sleep(RETRY).await;
        }
    }

    async fn run_round(&self, gateways: &Gateways, shift: &Shift, random: &mut Random) {
        let role = format!("reader_{}", self.roles.fetch_add(1, Ordering::SeqCst));
        let access = *random.pick(&ACCESSES).expect("there are accesses");
        if !self.administer(gateways, random, format!("CREATE ROLE {role}; GRANT {access} TO {role}")).await {
            return;
        }
        let round = Arc::new(Round { role: role.clone(), phase: Mutex::new(Phase::Granted) });
        let readers: Vec<_> =
            (0..gateways.len()).map(|node| self.keep_reading(gateways, node, &round, random.split())).collect();
        let revoke = async {
            self.world.sleep(Duration::from_millis(random.between(100, 1_500))).await;
            round.enter(Phase::Revoking);
            while !shift.is_over() {
                if self.administer(gateways, random, format!("REVOKE {access} FROM {role}")).await {
                    round.enter(Phase::Revoked);
                    self.acknowledged.fetch_add(1, Ordering::SeqCst);
                    self.world.sleep(Duration::from_secs(1)).await;
                    break;
                }
                self.world.sleep(RETRY).await;
            }
            round.enter(Phase::Over);
        };
        join(revoke, join_all(readers)).await;
        self.administer(gateways, random, format!("DROP ROLE {role}")).await;
    }

    async fn work(self, gateways: Gateways, shift: Shift, mut random: Random) {
        while !shift.is_over() {
            let node = random.below(gateways.len() as u64) as usize;
            if self.has_schema.load(Ordering::SeqCst) {
                self.run_round(&gateways, &shift, &mut random).await;
            } else if reserve_raw_table_ids(&gateways, node).await.is_some()
                && self.administer(&gateways, &mut random, SCHEMA.to_owned()).await
            {
                self.has_schema.store(true, Ordering::SeqCst);
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.between(100, 3_000))).await;
        }
    }
}

impl Recorded for Revocations {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        shift.clock_in().spawn(self.clone().work(gateways.clone(), shift.clone(), self.world.split_random()));
    }

    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::SeqCst)
    }
}
