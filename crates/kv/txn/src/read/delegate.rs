//! Reads that another task or node makes for a transaction (protocol.md, rule 51).

use keyspace::{Key, NodeId, Span, Timestamp, TxnId};

use crate::{Isolation, Reads, Snapshot, TxnClient, TxnOptions};

/// The state that a delegate needs in order to read as the transaction would.
#[derive(Clone, Copy, Debug)]
pub struct DelegatedRead {
    pub at: Timestamp,
    pub reader: Option<TxnId>,
}

impl DelegatedRead {
    /// The options of the delegate's own transaction.
    pub fn options(self) -> TxnOptions {
        TxnOptions { as_of: Some(self.at), reads_for: self.reader, ..TxnOptions::default() }
    }
}

impl TxnClient {
    /// Fences `span` at `at` on this node's replicas (rule 67). Returns false if one is missing or has not caught up.
    pub async fn fence_here(&self, mut span: Span, at: Timestamp) -> bool {
        while !span.is_empty() {
            let Some(fenced) = self.shared.router.fence(&span, at, None).await else { return false };
            span.start = fenced.span.end;
        }
        true
    }
}

impl Reads<'_> {
    /// The nodes that probably have a replica of `key`, which [`Scan::fence`](crate::Scan::fence) can use. There are none for a
    /// transaction so far in the past that a follower serves it without the leader.
    pub fn replicas_of(self, key: &Key) -> Vec<NodeId> {
        let core = self.core();
        if core.settled.is_some() { Vec::new() } else { core.client.router.replicas_of(key) }
    }

    /// Adds `spans` to the read set, for a delegate that reads them. The snapshot must see no own write in them. The
    /// transaction must do nothing else until the delegate has finished, unless that reads only fenced spans.
    pub fn delegate<'s>(self, snapshot: Snapshot, spans: impl Iterator<Item = &'s Span>) -> DelegatedRead {
        let core = self.core();
        let state = &mut *core.state.lock();
        if core.modes.isolation() == Isolation::Serializable && !core.modes.is_read_only() {
            for span in spans {
                state.dependencies.copies.note_read(&span.start);
                // The rows that the transaction writes ahead into a span that it owns would fail its refresh.
                if !state.owned.contains_span(span) {
                    state.reads.add_span(span.clone());
                }
            }
        }
        DelegatedRead { at: core.read_timestamp(state, snapshot), reader: core.reader() }
    }
}
