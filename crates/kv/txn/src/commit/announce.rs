//! Lets the SQL layer announce a catalog change to all nodes before it commits (protocol.md, rule 62).
//!
//! Every commit that changes the catalog passes through here, whichever statement or job has made the change.

use std::sync::Weak;

use env::BoxFuture;
use keyspace::{Span, catalog_changes_key};
use rpc::prepared::decisions_span;

use crate::announcer::ChangeAnnouncer;
use crate::buffer::Batch;
use crate::{Transaction, TxnClient, TxnError, TxnResult};

impl TxnClient {
    /// The reference is weak, because the announcer uses this client.
    pub fn set_change_announcer(&self, announcer: Weak<dyn ChangeAnnouncer>) {
        *self.shared.change_announcer.lock() = Some(announcer);
    }
}

impl Transaction {
    /// True if the transaction has catalog changes that [`Transaction::announce_changes`] has not covered.
    pub fn may_need_announcement(&self) -> bool {
        let schema = &self.core().state.lock().schema;
        schema.has_unexamined_changes && schema.announced.is_none()
    }

    /// The first step of the commit of a catalog change. It may wait for a node to be declared dead, so a caller that must be
    /// able to cancel it runs it ahead of the commit. After an error or a cancellation the transaction must be rolled back.
    pub fn announce_changes(&self) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let core = self.core();
            let announcer = core.client.change_announcer.lock().clone();
            let Some(announcer) = announcer.filter(|_| self.may_need_announcement()) else { return Ok(()) };
            let stopping = || TxnError::Unavailable { why: "the node is stopping".to_owned(), range: None };
            let announcer = announcer.upgrade().ok_or_else(stopping)?;
            // The bootstrap lists no changes, and no session precedes it. COMMIT PREPARED writes only a decision.
            let is_visible =
                self.has_written(&Span::point(catalog_changes_key()))? || self.has_written(&decisions_span())?;
            let announced = match is_visible && !env::sabotage("revoke_without_announcement") {
                true => Some(announcer.announce(core.id).await?),
                false => None,
            };
            let mut state = core.state.lock();
            if announced.is_some() {
                // Other nodes discard the announcement when this one is declared dead.
                state.locker.leased_since.get_or_insert(core.id.start());
            }
            (state.schema.announced, state.schema.has_unexamined_changes) = (announced, false);
            Ok(())
        })
    }

    fn has_written(&self, span: &Span) -> TxnResult<bool> {
        let (mut state, mut batch) = (self.core().state.lock(), Batch::new(usize::MAX));
        state.buffer.sort_backlog()?;
        state.buffer.fill_batch(span, &mut batch, |_key, _write| ())?;
        Ok(!batch.writes.is_empty())
    }
}
