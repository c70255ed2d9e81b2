//! Admits the transactions of a session to its resource group.
//!
//! **A session waits for a slot only while it holds no lock.** It takes the slot before the first statement of a transaction,
//! and keeps it until it has neither a transaction nor an advisory lock. No transaction therefore waits for a queued
//! session, and the queue is part of no deadlock. The locks of a prepared transaction belong to no session, so the
//! statements that end one need no slot.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use env::TaskPriority;
use futures::FutureExt;
use gateway::resource_groups::{ResourceGroup, Slot};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Utility;

use crate::statement::{Prepared, SessionContext, StatementContext};

pub(super) struct Admission {
    /// Other sessions and the runners of all nodes wait for a job's locks. It has neither a slot nor a priority.
    is_job: bool,
    /// With the group to which it belongs.
    slot: Option<(Arc<ResourceGroup>, Slot)>,
    /// The missing group of which the client has been warned.
    missing: Option<Arc<str>>,
}

impl Admission {
    pub fn new(is_job: bool) -> Admission {
        Admission { is_job, slot: None, missing: None }
    }

    /// Gives the session's task the priority of its group, which it returns.
    pub async fn follow_group(&mut self, session: &SessionContext) -> Option<Arc<ResourceGroup>> {
        if self.is_job {
            return None;
        }
        let groups = &session.server.resource_groups;
        let name = session.state.settings(|settings| settings.active().resource_group.clone());
        let group = name.as_deref().and_then(|name| groups.get(name));
        if group.is_none() && name != self.missing {
            if let Some(warning) = name.as_deref().and_then(|name| groups.warning_for(name)) {
                session.state.notice(warning);
            }
            self.missing = name;
        }
        group.as_ref().map_or(TaskPriority::Normal, |group| group.priority()).adopt().await;
        group
    }

    /// Precedes each statement and each fetch from a portal.
    pub async fn admit(&mut self, cx: &StatementContext, prepared: &Prepared) -> SqlResult<()> {
        let stays_without_group = self.slot.is_none()
            && self.missing.is_none()
            && TaskPriority::current() == TaskPriority::Normal
            && cx.state().settings(|settings| settings.active().resource_group.is_none());
        if stays_without_group || self.is_job { Ok(()) } else { Box::pin(self.admit_to_group(cx, prepared)).await }
    }

    async fn admit_to_group(&mut self, cx: &StatementContext, prepared: &Prepared) -> SqlResult<()> {
        match self.follow_group(cx.session()).await {
            Some(group) => self.enter(cx, prepared, group).await,
            None => {
                self.slot = None;
                Ok(())
            }
        }
    }

    async fn enter(&mut self, cx: &StatementContext, prepared: &Prepared, group: Arc<ResourceGroup>) -> SqlResult<()> {
        let (session, state) = (cx.session(), cx.state());
        interrupt::begin_statement(state.active().statement_memory.min(group.memory.limit_bytes()));
        self.slot.take_if(|(of_slot, _)| !Arc::ptr_eq(of_slot, &group));
        let ends_prepared =
            matches!(prepared.utility(), Some(Utility::CommitPrepared(_) | Utility::RollbackPrepared(_)));
        if self.slot.is_some() || ends_prepared {
            return Ok(());
        }
        // A session has locks without a slot only if it took them before it was in this group.
        let mut slot = group.slots.request(session.open().is_none() && !state.advisory.holds_any());
        if let Some(turn) = slot.take_turn() {
            // Nothing protects that timestamp from garbage collection during the wait.
            session.transaction().prefetched = None;
            let began = cx.env().now();
            state.is_queued.store(true, Relaxed);
            let outcome = cx.guard(turn.map(|_| Ok::<(), SqlError>(()))).await;
            state.is_queued.store(false, Relaxed);
            group.slots.note_wait(cx.env().now().since(began));
            outcome?;
        }
        self.slot = Some((group, slot));
        Ok(())
    }

    /// Releases the slot if the session has no transaction and no advisory lock. Call it whenever a transaction may have
    /// ended.
    pub fn release(&mut self, session: &SessionContext) {
        self.slot.take_if(|_| !session.has_block() && !session.state.advisory.holds_any());
    }
}
