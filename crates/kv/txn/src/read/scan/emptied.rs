//! Starts a scan after the rows that the transaction has deleted, if an earlier scan has stepped over them.
//!
//! Ranges do not know buffered deletions. A loop that takes the first row of a table and deletes it would otherwise fetch
//! all of its earlier rows each time.

use env::{BoxFuture, FastPath};
use keyspace::{Span, Timestamp};
use rpc::range::{KeyValue, RangeBody, RefreshRequest};

use super::Scan;
use crate::TxnResult;
use crate::state::Core;

impl Scan {
    pub(super) fn first_page_after_deletions(&mut self) -> BoxFuture<'_, TxnResult<Vec<KeyValue>>> {
        Box::pin(async move {
            let at = self.timestamp().await?;
            let has_jumped = self.jump(at).await;
            let page = self.read_page().await?;
            if has_jumped || self.core.fast_paths.allow(FastPath::EmptiedSpan, self.deletions as usize) {
                self.remember(at, page.first());
            }
            Ok(page)
        })
    }

    /// Returns true if a leading part of the span was known to have no row.
    async fn jump(&mut self, at: Timestamp) -> bool {
        let (core, span, reverse) = (&*self.core, &self.spec.span, self.spec.reverse);
        let known = core.state.lock().buffer.emptied.leading(span, reverse, self.spec.snapshot.command, at);
        let Some((empty, read_at)) = known else { return false };
        let is_owned = core.state.lock().owned.contains_span(&empty);
        if read_at < at && !is_owned && !is_unchanged(core, empty.clone(), read_at, at).await {
            core.state.lock().buffer.emptied.forget(&empty);
            return false;
        }
        core.fast_paths.count(FastPath::EmptiedSpan);
        if self.is_tracked() && !is_owned {
            core.state.lock().reads.add_span(empty.clone());
        }
        let rest =
            if reverse { Span::new(span.start.clone(), empty.start) } else { Span::new(empty.end, span.end.clone()) };
        self.left = (!rest.is_empty()).then_some(rest);
        true
    }

    /// Records that the span has no row before `first` at `at`.
    fn remember(&self, at: Timestamp, first: Option<&KeyValue>) {
        let (mut empty, snapshot) = (self.spec.span.clone(), self.spec.snapshot);
        match first {
            Some(first) if self.spec.reverse => empty.start = first.key.successor(),
            Some(first) => empty.end = first.key.clone(),
            None => {}
        }
        let state = &mut *self.core.state.lock();
        if self.core.read_timestamp(state, snapshot) == at {
            state.buffer.emptied.add(empty, self.spec.reverse, snapshot.command, at);
        }
    }
}

/// True if no other transaction has committed into `span` in `(from, to]`, and none will. Errors are left to the scan.
async fn is_unchanged(core: &Core, span: Span, from: Timestamp, to: Timestamp) -> bool {
    let request = |spans: &[Span]| RangeBody::Refresh(RefreshRequest { txn: core.id, spans: spans.to_vec(), from, to });
    let responses = core.client.router.scatter(vec![span], request).await;
    core.state.lock().counters.reads_sent.requests += responses.len() as u64;
    responses.iter().all(|(_, response)| response.is_ok())
}
