//! Pages that a leader on this node shows to the caller, instead of copying them into a response.

use std::any::Any;

use keyspace::{Span, Timestamp};
use rpc::local::{LocalPage, LocalScan, RowVisitor};
use rpc::range::{ReadResult, ScanOp};

use super::Scan;
use crate::route::LocalLeader;
use crate::{ReadCounts, TxnResult};

impl Scan {
    /// Calls `visit` with the key and the value of each row of the next page, which may have none.
    ///
    /// Returns false if the page must come from [`Scan::next_page`]: it needs a request, a program, a lock or the write buffer, or
    /// `visit` has returned false. The scan has then not advanced, and the caller must discard the rows that it has seen.
    pub fn visit_page(&mut self, visit: RowVisitor<'_>) -> TxnResult<bool> {
        let Some((left, at)) = self.plain_read() else { return Ok(false) };
        self.read_locally(left.clone(), at, |leader, scan| leader.scan(scan, visit))
    }

    /// Like [`Scan::visit_page`], but adds the rows to `page`, which is a `columnar::BlockPage`. The scan's program is not applied.
    pub fn take_blocks(&mut self, page: &mut dyn Any) -> TxnResult<bool> {
        assert!(self.spec.lock.is_none() && self.spec.rows_max == 0 && !self.spec.untracked, "blocks serve bulk reads");
        let Some((left, at)) = self.due_read() else { return Ok(false) };
        self.read_locally(left.clone(), at, |leader, scan| leader.scan_blocks(scan, page))
    }

    fn read_locally(
        &mut self,
        left: Span,
        at: Timestamp,
        read: impl FnOnce(LocalLeader<'_>, LocalScan<'_>) -> Option<LocalPage>,
    ) -> TxnResult<bool> {
        let (core, reverse) = (&*self.core, self.spec.reverse);
        if !core.may_read_in_place() {
            return Ok(false);
        }
        let router = &core.client.router;
        let route = if reverse { router.cached_before(&left.end) } else { router.cached(&left.start) };
        let Some(span) = route.map(|route| route.first_part(&left, reverse)) else { return Ok(false) };
        let Some(leader) = router.local_leader(&span.start) else { return Ok(false) };
        if core.state.lock().buffer.may_show(&span, self.snapshot.get().command) {
            return Ok(false);
        }
        let scan = ScanOp { span, reverse, rows_max: self.rows_left.min(self.page_rows), program: None };
        let local = LocalScan { scan: &scan, at, txn: core.reader() };
        let Some(LocalPage { rows, bytes, resume }) = read(leader, local) else { return Ok(false) };
        core.count_calls(&mut core.state.lock(), ReadCounts { requests: 1, bytes, entries: rows });
        self.take(ReadResult { resume, ..ReadResult::default() }, left, scan.span)?;
        (self.covered, self.rows_left) = (None, self.rows_left - rows);
        Ok(true)
    }
}
