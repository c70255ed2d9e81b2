//! The allocations that a session's transactions hand on to each other.

use std::sync::Arc;

use catalog_store::UsedTables;
use gateway::{Server, SessionState};
use keyspace::TxnId;
use session_locks::tables::Announcer;
use txn::Isolation;

/// The table locks of a transaction that is ending. Dropping this withdraws them, which must happen after the commit.
pub(super) struct HeldTables {
    pub used: Arc<UsedTables>,
    pub announcer: Arc<Announcer>,
}

/// Each is empty, and nothing else refers to it.
#[derive(Default)]
pub(super) struct Spares {
    used: Option<Arc<UsedTables>>,
    announcer: Option<Arc<Announcer>>,
}

impl Spares {
    /// Keeps those of the parts that nothing else refers to, and drops the others.
    pub fn of(state: &SessionState, HeldTables { mut used, mut announcer }: HeldTables) -> Spares {
        if Arc::strong_count(&used) == 1 {
            state.hide_tables(&used);
        }
        let is_cleared = Arc::get_mut(&mut used).map(UsedTables::clear).is_some();
        let is_unused = Arc::get_mut(&mut announcer).is_some_and(Announcer::is_unused);
        Spares { used: is_cleared.then_some(used), announcer: is_unused.then_some(announcer) }
    }

    pub fn used_tables(&mut self, server: &Server, isolation: Isolation) -> Arc<UsedTables> {
        let spare = self.used.take().inspect(|used| used.set_isolation(isolation));
        spare.unwrap_or_else(|| UsedTables::new(server.catalogs.clone(), isolation))
    }

    pub fn announcer(&mut self, server: &Server, owner: TxnId) -> Arc<Announcer> {
        let Some(mut spare) = self.announcer.take() else { return Announcer::new(server.locks.clone(), owner) };
        Arc::get_mut(&mut spare).expect("a spare is not shared").pass_to(owner);
        spare
    }
}
