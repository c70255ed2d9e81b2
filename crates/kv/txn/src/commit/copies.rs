//! Refreshes the reads of those copies on which the rest of the transaction may depend (rule 53).

use keyspace::{Key, Span, TableId, Timestamp, encoding, index_prefix, system_span, table_span};
use rpc::range::{RangeBody, RefreshRequest};

use super::Commit;
use crate::TxnResult;

impl Commit<'_> {
    /// Fails unless all reads that the commit relies on are still valid at `to`.
    pub(super) async fn refresh(&self, to: Timestamp) -> TxnResult<()> {
        self.core.refresh(to).await?;
        let has_copies = !self.core.state.lock().dependencies.copies.list().is_empty();
        if has_copies { Box::pin(self.refresh_copies(to)).await } else { Ok(()) }
    }

    async fn refresh_copies(&self, to: Timestamp) -> TxnResult<()> {
        let (core, written) = (self.core, self.written_tables()?);
        let copies = core.state.lock().dependencies.copies.list().to_vec();
        for copy in copies {
            let (relied_on, rest) = copy.divide_sources(&written);
            if !relied_on.is_empty() {
                core.refresh_spans(relied_on, copy.read_at, to).await?;
            }
            // This only raises the timestamp cache. An open writer of the sources, whose rows the copy lacks, then commits
            // after it, and fails if it has read the materialized view that the copy replaces.
            let raise = |spans: &[Span]| {
                RangeBody::Refresh(RefreshRequest { txn: core.id, spans: spans.to_vec(), from: to.before(), to })
            };
            let _changed_or_not = core.client.router.scatter(rest, raise).await;
        }
        Ok(())
    }

    /// The user tables that were replaced, or have writes outside the owned spans.
    fn written_tables(&self) -> TxnResult<Vec<Span>> {
        let state = self.core.state.lock();
        let (mut tables, mut from) = (state.dependencies.replaced_tables.clone(), system_span().end);
        while let Some(key) = self.first_write_from(&state.buffer, from)? {
            let Some((table, index)) = encoding::take_uint(&mut &key[..]).zip(index_prefix(&key)) else {
                return Ok(vec![Span::all()]);
            };
            if !state.owned.contains(&key) {
                tables.push(table_span(TableId(table)));
            }
            from = Key::from(index).prefix_end();
        }
        Ok(tables)
    }
}
