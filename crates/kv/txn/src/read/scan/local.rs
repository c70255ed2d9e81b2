//! Pages that a replica on this node shows to the caller, instead of copying them into a response.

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
        let Some(fenced) = self.fenced.as_deref().filter(|it| it.at == at && it.span.contains(&left.start)) else {
            return self.read_locally(left.clone(), at, |leader, scan| leader.scan_blocks(scan, page));
        };
        let (left, scan) = (left.clone(), self.local_op(left.intersection(&fenced.span)));
        let local = LocalScan { scan: &scan, at, txn: self.core.reader() };
        let read = self.core.client.router.scan_fenced(fenced, local, page);
        read.map_or(Ok(false), |page| self.take_local(page, left, scan.span))
    }

    /// Lets [`Scan::take_blocks`] read from this node's replica of the next range, also if that is a follower. Returns false if
    /// the rows must come from the leader.
    pub async fn fence(&mut self) -> bool {
        let (core, command) = (&*self.core, self.snapshot.get().command);
        let Some((left, at)) = self.due_read().filter(|_| !self.spec.reverse) else { return false };
        if core.state.lock().buffer.may_show(left, command) {
            return false;
        }
        self.fenced = core.client.router.fence(left, at, core.reader()).await.map(Box::new);
        self.fenced.is_some()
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
        let scan = self.local_op(span);
        let page = read(leader, LocalScan { scan: &scan, at, txn: core.reader() });
        page.map_or(Ok(false), |page| self.take_local(page, left, scan.span))
    }

    fn local_op(&self, span: Span) -> ScanOp {
        ScanOp { span, reverse: self.spec.reverse, rows_max: self.rows_left.min(self.page_rows), program: None }
    }

    fn take_local(&mut self, LocalPage { rows, bytes, resume }: LocalPage, left: Span, span: Span) -> TxnResult<bool> {
        self.core.count_calls(&mut self.core.state.lock(), ReadCounts { requests: 1, bytes, entries: rows });
        self.take(ReadResult { resume, ..ReadResult::default() }, left, span)?;
        (self.covered, self.rows_left) = (None, self.rows_left - rows);
        Ok(true)
    }
}
