//! The ranges and nodes that a commit touches, for EXPLAIN ANALYZE and the statement statistics.

use std::ops::ControlFlow;

use std::sync::Arc;

use env::BoxFuture;
use keyspace::{Key, Span};
use rpc::leader::Backoff;

use crate::route::touched_ranges::{Footprint, TouchedRanges};
use crate::state::Core;
use crate::{CommandId, Transaction, TxnResult};

/// Outlives [`Transaction::commit`], to tell what the commit has touched. It keeps the transaction's memory.
pub struct CommitReport(Arc<Core>);

impl CommitReport {
    /// `None` unless the transaction has committed a write.
    pub fn footprint(self) -> Option<Footprint> {
        self.0.state.lock().counters.footprint
    }
}

impl Transaction {
    pub fn commit_report(&self) -> CommitReport {
        CommitReport(self.core().clone())
    }

    /// What a commit would touch now, according to this node's range cache. `None` if the transaction has no writes.
    pub fn expected_footprint(&self) -> BoxFuture<'_, TxnResult<Option<Footprint>>> {
        Box::pin(async move {
            let (core, mut touched, mut from) = (self.core(), TouchedRanges::default(), Key::MIN);
            if core.first_write(&from)?.is_none() {
                return Ok(None);
            }
            while let Some(key) = core.first_write(&from)?.into_iter().chain(core.first_lock(&from)).min() {
                let route = core.client.router.route(&key, &mut Backoff::new()).await?;
                touched.add(&core.client.router, &route);
                from = route.descriptor.spans.span_at(&key).expect("a route holds its key").end.clone();
            }
            Ok(touched.footprint())
        })
    }
}

impl Core {
    fn first_write(&self, from: &Key) -> TxnResult<Option<Key>> {
        let (buffer, mut first) = (&mut self.state.lock().buffer, None);
        buffer.sort_backlog()?;
        buffer.visit(&Span::new(from.clone(), Key::MAX), false, CommandId::MAX, |written| {
            first = Some(written.to_key());
            ControlFlow::Break(())
        })?;
        Ok(first)
    }

    fn first_lock(&self, from: &Key) -> Option<Key> {
        self.state.lock().locks.counting(from).next().map(|lock| lock.key)
    }
}
