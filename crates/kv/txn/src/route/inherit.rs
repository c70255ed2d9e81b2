//! Reads the rows that a branch inherits. The oldest base is read first, and each read carries the rows of the one before.

use std::sync::Arc;

use env::BoxFuture;
use futures::future::join_all;
use keyspace::{Key, Timestamp};
use rpc::branch::LayerRow;
use rpc::leader::Backoff;
use rpc::range::{KeyValue, RangeBody, RangeReply, ReadOp, ReadReply, ReadRequest, ScanOp};
use rpc::{KvError, KvResult};

use super::links::{KnownLink, LinkSet, end_at, first_key, reached};
use super::{Route, Router};

/// The branch may have deleted the first rows of a scan, and its program may drop them. So the scans of a request together read
/// at least this many, and each reads at least [`SCAN_ROWS_MIN`].
const REQUEST_ROWS_MIN: u64 = 256;
const SCAN_ROWS_MIN: u64 = 8;

/// A read of a branch, with all rows that its keys inherit.
pub(super) struct Inherited {
    pub op: ReadOp,
    pub rows: Vec<KeyValue>,
}

/// The request to one range of a base.
struct BaseShare {
    route: Arc<Route>,
    /// The positions of its reads among those of the branch's request.
    positions: Vec<usize>,
    request: ReadRequest,
    backoff: Backoff,
}

/// Unwraps the response to a read. `None` if the read must be routed again.
pub(super) fn read_reply(reply: Option<RangeReply>) -> KvResult<Option<ReadReply>> {
    match reply {
        None => Ok(None),
        Some(RangeReply::Read(reply)) if !reply.results.is_empty() => Ok(Some(reply)),
        Some(other) => Err(KvError::Corrupt { what: format!("unexpected response: {other:?}") }),
    }
}

impl Router {
    /// Fetches the inherited rows for a non-empty prefix of `ops`. Each scan is shortened to the part whose inherited
    /// rows were fetched.
    pub(super) fn inherit<'a>(
        &'a self,
        links: &'a LinkSet,
        ops: Vec<ReadOp>,
    ) -> BoxFuture<'a, KvResult<Vec<Inherited>>> {
        Box::pin(async move {
            let mut reads = Vec::with_capacity(ops.len());
            for mut op in ops {
                if let ReadOp::Scan(scan) = &mut op
                    && let Some(known) = links.of(&scan.span.start)
                {
                    known.limit(scan);
                }
                reads.push(Inherited { op, rows: Vec::new() });
            }
            for known in &links.0 {
                for depth in (0..known.link.bases.len()).rev() {
                    self.read_base(links, known, depth, &mut reads).await?;
                    reads.truncate(count_within(&reads, self.env.knobs().scan_page_bytes));
                }
            }
            Ok(reads)
        })
    }

    /// Those of `keys` that have a row in their bases.
    pub(super) async fn inherited_among(&self, links: &LinkSet, keys: Vec<Key>) -> KvResult<Vec<Key>> {
        let (count, ops) = (keys.len(), keys.into_iter().map(|key| ReadOp::Writer { key }).collect());
        let reads = self.inherit(links, ops).await?;
        assert_eq!(reads.len(), count, "reads without values have no size limit");
        Ok(reads.into_iter().flat_map(|read| read.rows).map(|row| row.key).collect())
    }

    async fn read_base(
        &self,
        links: &LinkSet,
        known: &KnownLink,
        depth: usize,
        reads: &mut Vec<Inherited>,
    ) -> KvResult<()> {
        let mut pending: Vec<usize> = (0..reads.len()).filter(|at| has_base(known, depth, &reads[*at].op)).collect();
        let (up, mut backoff) = (known.rebase(depth).back(), Backoff::new());
        while !pending.is_empty() {
            let mut shares = self.divide_reads(links, known, depth, reads, &pending, &mut backoff).await?;
            let mut sent = Vec::with_capacity(shares.len());
            for share in &mut shares {
                sent.push(self.deliver(&share.route, &mut share.backoff, RangeBody::Read(share.request.clone())));
            }
            let (responses, mut count) = (join_all(sent).await, reads.len());
            pending.clear();
            for (share, response) in shares.into_iter().zip(responses) {
                let Some(reply) = read_reply(response?)? else {
                    pending.extend(share.positions);
                    backoff = share.backoff;
                    continue;
                };
                count = share.positions.get(reply.results.len()).map_or(count, |unread| count.min(*unread));
                for ((position, op), result) in share.positions.iter().zip(&share.request.reads).zip(reply.results) {
                    let read = &mut reads[*position];
                    if let (ReadOp::Scan(scan), ReadOp::Scan(of_base)) = (&mut read.op, op) {
                        end_at(scan, up.key(reached(of_base, &result)));
                    }
                    read.rows = result.rows;
                    read.rows.iter_mut().for_each(|row| row.key = up.key(&row.key));
                }
            }
            reads.truncate(count);
            pending.retain(|position| *position < count);
            pending.sort_unstable();
        }
        Ok(())
    }

    async fn divide_reads(
        &self,
        links: &LinkSet,
        known: &KnownLink,
        depth: usize,
        reads: &[Inherited],
        positions: &[usize],
        backoff: &mut Backoff,
    ) -> KvResult<Vec<BaseShare>> {
        let (base, down) = (&known.link.bases[depth], known.rebase(depth));
        let rows_min = (REQUEST_ROWS_MIN / positions.len() as u64).max(SCAN_ROWS_MIN);
        let mut shares: Vec<BaseShare> = Vec::new();
        for position in positions {
            let mut op = match &reads[*position].op {
                ReadOp::Get { key, .. } => ReadOp::Get { key: down.key(key), program: None },
                ReadOp::Writer { key } => ReadOp::Writer { key: down.key(key) },
                ReadOp::Scan(scan) => {
                    let rows_max = if scan.rows_max == 0 { 0 } else { scan.rows_max.max(rows_min) };
                    ReadOp::Scan(ScanOp { span: down.span(&scan.span), reverse: scan.reverse, rows_max, program: None })
                }
            };
            let route = match &mut op {
                ReadOp::Scan(scan) => {
                    let (route, part) = self.route_scan(&scan.span, scan.reverse, backoff).await?;
                    scan.span = part;
                    route
                }
                op => self.route(first_key(op), backoff).await?,
            };
            let found = shares.iter().position(|share| Arc::ptr_eq(&share.route, &route)).unwrap_or(shares.len());
            if found == shares.len() {
                let (at, layer) = (Timestamp(base.at), Some(links.layer(Some(base))));
                let request = ReadRequest { at, txn: None, reads: Vec::new(), lock: None, bytes_max: 0, layer };
                shares.push(BaseShare { route, positions: Vec::new(), request, backoff: backoff.clone() });
            }
            let share = &mut shares[found];
            if has_values(&op) {
                share.request.bytes_max = self.env.knobs().scan_page_bytes;
            }
            let below = reads[*position].rows.iter().map(|row| LayerRow::new(down.key(&row.key), &row.value));
            share.request.layer.get_or_insert_default().below.extend(below);
            share.request.reads.push(op);
            share.positions.push(*position);
        }
        Ok(shares)
    }
}

fn has_base(known: &KnownLink, depth: usize, op: &ReadOp) -> bool {
    let is_empty = matches!(op, ReadOp::Scan(scan) if scan.span.is_empty());
    !is_empty && known.span.contains(first_key(op)) && depth < known.link.bases_of(first_key(op)).len()
}

fn has_values(op: &ReadOp) -> bool {
    !matches!(op, ReadOp::Writer { .. })
}

/// The number of leading reads whose rows fill one request.
fn count_within(reads: &[Inherited], bytes_max: usize) -> usize {
    let mut bytes = 0;
    for (position, read) in reads.iter().enumerate().filter(|(_, read)| has_values(&read.op)) {
        bytes += read.rows.iter().map(|row| row.key.len() + row.value.len()).sum::<usize>();
        if bytes >= bytes_max {
            return position + 1;
        }
    }
    reads.len()
}
