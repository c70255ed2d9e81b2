//! The queries and cursors of running FOR loops, which outlive a procedure's COMMIT or ROLLBACK.
//!
//! The transaction may end several calls below a loop, so the session keeps track of them. They are read to their end only
//! when it does end, as in PostgreSQL's `HoldPinnedPortals`. Until then a loop computes and locks only the rows that it fetches.

use std::sync::{Arc, Weak};

use env::sync::Mutex;
use sqlstate::{SqlError, SqlResult, TRY_AGAIN};

use super::execution::without_restart;
use super::portal::Progress;
use super::{Execution, SessionContext, StatementContext};

/// It is empty while the query is read to its end, and stays empty if that fails.
type Slot = Mutex<Option<Execution>>;

/// The suspended queries of a session, outermost first.
#[derive(Default)]
struct SuspendedQueries(Mutex<Vec<Weak<Slot>>>);

/// The query of a loop whose body is running.
pub struct SuspendedQuery(Arc<Slot>);

impl SuspendedQuery {
    pub fn new(cx: &StatementContext, execution: Execution) -> SuspendedQuery {
        let slot = Arc::new(Mutex::new(Some(execution)));
        let queries = cx.session_cache::<SuspendedQueries>();
        let mut slots = queries.0.lock();
        slots.retain(|slot| slot.strong_count() > 0);
        slots.push(Arc::downgrade(&slot));
        SuspendedQuery(slot)
    }

    pub fn resume(self) -> SqlResult<Execution> {
        take(&self.0)
    }
}

/// No handler can catch a failure of [`hold`], so only a CALL that restarts after a conflict finds the slot empty.
fn take(slot: &Slot) -> SqlResult<Execution> {
    slot.lock().take().ok_or_else(|| {
        SqlError::new(sqlstate::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
            .with_detail("The query of an enclosing FOR loop cannot be restarted.")
            .with_hint(TRY_AGAIN)
    })
}

/// The cursor of a running loop. Dropping this closes it, because no rollback would once it is held.
#[must_use]
pub struct PinnedCursor {
    session: Arc<SessionContext>,
    name: String,
}

impl PinnedCursor {
    pub fn new(cx: &StatementContext, name: &str) -> PinnedCursor {
        cx.session.portals.with(name, |portal| portal.is_pinned = true);
        PinnedCursor { session: cx.session.clone(), name: name.to_owned() }
    }
}

impl Drop for PinnedCursor {
    fn drop(&mut self) {
        self.session.portals.close(&self.name);
    }
}

/// Reads the queries and cursors of all running loops to their end, so that the transaction can end.
pub(super) async fn hold(cx: &StatementContext) -> SqlResult<()> {
    let queries = cx.session_cache::<SuspendedQueries>();
    let slots: Vec<Arc<Slot>> = queries.0.lock().iter().filter_map(Weak::upgrade).collect();
    for slot in slots {
        let mut execution = take(&slot)?;
        Box::pin(cx.guard(execution.materialize())).await?;
        *slot.lock() = Some(execution);
    }
    for name in &cx.session.portals.pinned_names() {
        let Some(mut portal) = cx.session.portals.borrow(name) else { continue };
        if let Progress::Running(execution) = &mut portal.progress {
            Box::pin(cx.guard(execution.materialize())).await.map_err(without_restart)?;
        }
        portal.hold();
    }
    Ok(())
}
