//! Fetches the next page of many scans at once.
//!
//! [`Reads::together`](crate::Reads::together) sends the same requests, but keeps a future for each scan. For the
//! short scans of a lookup join that costs as much as reading them.

use std::sync::Arc;

use env::{BoxFuture, FastPath};
use futures::future::join_all;
use keyspace::{Span, Timestamp};
use rpc::leader::Backoff;
use rpc::range::{KeyValue, RangeReply, ReadOp, ScanOp};

use super::Scan;
use crate::TxnResult;
use crate::error::unexpected;
use crate::read::group::ReadGroup;
use crate::route::{Route, Sent};

/// The scans beyond these limits are left for a later call. Each response has a limit on its bytes.
const REQUESTS_MAX: usize = 16;
const KEY_BYTES_MAX: usize = 512 << 10;

/// Scans whose unread spans are within one range.
struct PagesRequest<'s> {
    route: Arc<Route>,
    at: Timestamp,
    scans: Vec<&'s mut Scan>,
}

impl Scan {
    /// Fetches a page for any number of these scans of one transaction. [`Scan::fetched_page`] then returns it.
    pub fn fetch_pages(scans: Vec<&mut Scan>) -> BoxFuture<'_, TxnResult<()>> {
        let (mut requests, mut key_bytes) = (Vec::<PagesRequest<'_>>::new(), 0);
        for scan in scans {
            let Some((span, at)) = scan.plain_read() else { continue };
            key_bytes += span.start.len() + span.end.len();
            if key_bytes > KEY_BYTES_MAX {
                break;
            }
            if let Some(known) = requests.iter().position(|request| request.at == at && holds(&request.route, span)) {
                requests[known].scans.push(scan);
            } else if requests.len() < REQUESTS_MAX
                && let Some(route) = scan.core.client.router.cached(&span.start).filter(|route| holds(route, span))
            {
                requests.push(PagesRequest { route, at, scans: vec![scan] });
            }
        }
        let responses = join_all(requests.into_iter().map(PagesRequest::send).collect::<Vec<_>>());
        Box::pin(async move { responses.await.into_iter().collect() })
    }

    /// True if [`Scan::fetch_pages`] can serve each of these scans, and all at one range.
    pub fn share_a_range(scans: &[&mut Scan]) -> bool {
        let route = scans.first().and_then(|scan| scan.core.client.router.cached(&scan.left.as_ref()?.start));
        let Some(route) = route else { return false };
        scans.iter().all(|scan| scan.plain_read().is_some_and(|(span, _)| holds(&route, span)))
    }

    /// The next rows, perhaps none, if they have been fetched.
    pub fn fetched_page(&mut self) -> TxnResult<Vec<KeyValue>> {
        if self.covered.is_none() || self.rows_left == 0 {
            return Ok(Vec::new());
        }
        let page = self.merge()?;
        self.rows_left -= page.len() as u64;
        Ok(page)
    }

    /// The span and the timestamp of the next request, if that does nothing but read committed rows.
    pub(super) fn plain_read(&self) -> Option<(&Span, Timestamp)> {
        if self.spec.returns_every_row() && self.spec.lock.is_none() { self.due_read() } else { None }
    }

    /// The span and the timestamp of the next page, if nothing but a read of the ranges is needed for it.
    pub(super) fn due_read(&self) -> Option<(&Span, Timestamp)> {
        let is_due = self.covered.is_none() && self.rows_left > 0 && self.ahead.last().is_none();
        let span = self.left.as_ref().filter(|_| is_due && !self.may_be_emptied && !self.core.is_speculative())?;
        let state = self.core.state.lock();
        (!state.owned.contains_span(span)).then(|| (span, self.core.read_timestamp(&state, self.snapshot.get())))
    }

    fn unread_span(&self) -> Span {
        self.left.clone().expect("the scan has not ended")
    }
}

fn holds(route: &Route, span: &Span) -> bool {
    route.spans().span_at(&span.start).is_some_and(|own| span.end <= own.end)
}

impl PagesRequest<'_> {
    async fn send(self) -> TxnResult<()> {
        let core = self.scans[0].core.clone();
        core.fast_paths.count(FastPath::SharedRequest);
        let mut reads = Vec::with_capacity(self.scans.len());
        for scan in &self.scans {
            let (span, rows_max) = (scan.unread_span(), scan.rows_wanted().min(scan.page_rows));
            reads.push(ReadOp::Scan(ScanOp { span, reverse: scan.spec.reverse, rows_max, program: None }));
        }
        let request = || core.read_request(self.at, None, reads.clone());
        let reply = match core.send_read(ReadGroup::of(&core), &self.route, None, &mut Backoff::new(), request).await? {
            Sent::Reply(RangeReply::Read(reply)) => reply,
            Sent::Reply(other) => return Err(unexpected(&other)),
            Sent::Rerouted => return Ok(()),
        };
        core.note_waits(reply.waits);
        for (scan, result) in self.scans.into_iter().zip(reply.results) {
            scan.take(result, scan.unread_span(), scan.unread_span())?;
        }
        Ok(())
    }
}
