//! The fast path for a scan of a branch: it runs at the oldest base, which is sent the writes of the layers above it.
//!
//! That base has most of the rows, so few rows travel, and its column cache serves the scan. `merge.rs` is the general path.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use keyspace::branch::storage_of;
use keyspace::{Key, PackedWrite, Timestamp};
use rpc::branch::{Layer, LayerRow};
use rpc::leader::Backoff;
use rpc::range::{RangeBody, ReadOp, ReadReply, ReadRequest, ReadResult, ScanOp};
use rpc::{KvError, KvResult};
use smallvec::SmallVec;

use super::inherit::read_reply;
use super::links::{LinkSet, end_at, reached, rest_after};
use super::{Route, Router};

/// The most rows of one upper layer in a page. Those beyond the end of the base's page are fetched again.
const UPPER_ROWS_MAX: u64 = 256;

impl Router {
    #[inline]
    pub fn may_scan_at_base(&self, scan: &ScanOp) -> bool {
        self.may_inherit(&scan.span.start) && !self.begins_in_overwritten_span(scan)
    }

    /// True if the scan begins in a span without inherited rows. A short scan also counts if it begins at the end of
    /// one: it probably reads a queue, and will extend the span.
    fn begins_in_overwritten_span(&self, scan: &ScanOp) -> bool {
        match (1..=UPPER_ROWS_MAX).contains(&scan.rows_max) {
            true => self.overwritten.touch(scan),
            false => self.overwritten.end_of_first_part(scan, Timestamp::MAX).is_some(),
        }
    }

    /// `read` has one scan and no lock. `None` leaves it to the general path.
    pub fn scan_at_base<'a>(
        &'a self,
        route: &'a Arc<Route>,
        read: ReadRequest,
    ) -> BoxFuture<'a, KvResult<Option<ReadReply>>> {
        Box::pin(async move {
            match self.try_scan_at_base(route, &read).await {
                Err(KvError::BelowGcThreshold { .. }) => Ok(None),
                outcome => outcome,
            }
        })
    }

    async fn try_scan_at_base(&self, route: &Arc<Route>, read: &ReadRequest) -> KvResult<Option<ReadReply>> {
        let ([ReadOp::Scan(wanted)], None) = (&read.reads[..], read.lock) else { return Ok(None) };
        let Some(storage) = storage_of(&wanted.span.start) else { return Ok(None) };
        let Some(known) = self.link(storage).await? else { return Ok(None) };
        let has_low_limit = wanted.program.is_none() && (1..UPPER_ROWS_MAX).contains(&wanted.rows_max);
        let rows_max = if has_low_limit { wanted.rows_max } else { UPPER_ROWS_MAX };
        let mut writes = ScanOp { span: wanted.span.clone(), reverse: wanted.reverse, rows_max, program: None };
        known.limit(&mut writes);
        let bases = known.link.bases_of(&writes.span.start).len();
        if bases == 0 || !known.span.contains_span(&writes.span) {
            return Ok(None);
        }
        let (oldest, links) = (bases - 1, LinkSet(SmallVec::from_elem(known, 1)));

        let layer = Some(Box::new(Layer { wants_deletions: true, ..*links.layer(None) }));
        let request = RangeBody::Read(ReadRequest { reads: vec![ReadOp::Scan(writes.clone())], layer, ..*read });
        let reply = self.deliver(route, &mut Backoff::new(), request).await?;
        let Some(mut reply) = read_reply(reply)? else { return Ok(None) };
        let own = reply.results.swap_remove(0);
        let boundary = reached(&writes, &own).clone();
        end_at(&mut writes, boundary);
        let own_span = writes.span.clone();
        let own_rows = own.rows.iter().filter(|row| PackedWrite::decode(&row.value).value.is_some()).count() as u64;
        let mut above: BTreeMap<Key, Bytes> = own.rows.into_iter().map(|row| (row.key, row.value)).collect();
        for depth in 0..oldest {
            let Some(result) = self.scan_base(&links, depth, &mut writes, None).await? else { return Ok(None) };
            for row in result.rows {
                above.entry(row.key).or_insert(row.value);
            }
        }

        let mut scan = ScanOp { span: writes.span, ..wanted.clone() };
        let Some(mut result) = self.scan_base(&links, oldest, &mut scan, Some(&above)).await? else { return Ok(None) };
        // The general path caches the spans that inherit nothing, and then skips their bases.
        let visited = result.rows.len() as u64 + result.filtered;
        if own.resume.is_some() && visited == 0 {
            return Ok(None);
        }
        if own_rows >= UPPER_ROWS_MAX && visited == own_rows && scan.span == own_span {
            let again = RangeBody::Read(ReadRequest { reads: vec![ReadOp::Scan(scan.clone())], layer: None, ..*read });
            let merged = self.send_merged(route, &mut Backoff::new(), again).await?;
            let Some(mut merged) = read_reply(merged)? else { return Ok(None) };
            result = merged.results.swap_remove(0);
        }
        reply.results.push(ReadResult { resume: rest_after(wanted, reached(&scan, &result).clone()), ..result });
        Ok(Some(reply))
    }

    /// Reads one page of a base, and ends `scan` where that page ends. Without `above` it returns the base's writes.
    async fn scan_base(
        &self,
        links: &LinkSet,
        depth: usize,
        scan: &mut ScanOp,
        above: Option<&BTreeMap<Key, Bytes>>,
    ) -> KvResult<Option<ReadResult>> {
        let (base, down, mut backoff) = (&links.0[0].link.bases[depth], links.0[0].rebase(depth), Backoff::new());
        let (route, span) = self.route_scan(&down.span(&scan.span), scan.reverse, &mut backoff).await?;
        let sent = ScanOp { span, ..scan.clone() };
        let mut layer = links.layer(Some(base));
        layer.wants_deletions = above.is_none();
        for (key, write) in above.into_iter().flatten() {
            let key = down.key(key);
            if sent.span.contains(&key) {
                layer.above.push(LayerRow { key: key.into(), write: write.clone() });
            }
        }
        let (reads, bytes_max) = (vec![ReadOp::Scan(sent.clone())], self.env.knobs().scan_page_bytes);
        let read = ReadRequest { at: Timestamp(base.at), txn: None, reads, lock: None, bytes_max, layer: Some(layer) };
        let reply = self.deliver(&route, &mut backoff, RangeBody::Read(read)).await?;
        let Some(mut reply) = read_reply(reply)? else { return Ok(None) };
        let mut result = reply.results.swap_remove(0);
        end_at(scan, down.back().key(reached(&sent, &result)));
        result.rows.iter_mut().for_each(|row| row.key = down.back().key(&row.key));
        Ok(Some(ReadResult { resume: None, ..result }))
    }
}
