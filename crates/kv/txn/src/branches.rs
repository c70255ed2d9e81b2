//! Creating, measuring and detaching branches. The router merges a branch with its bases (`route/merge.rs`).

use std::collections::BTreeMap;

use env::BoxFuture;
use keyspace::{BlockBuilder, PackedWrite, Span, TableId, Timestamp};
use rpc::branch::{Layer, Link};
use rpc::range::{AdminReply, AdminRequest, RangeBody, RangeReply, ReadOp, ReadRequest, ScanOp};

use crate::error::unexpected;
use crate::{ScanSpec, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

/// The links of all branches.
#[derive(Default)]
pub struct Links {
    /// The link of each storage, with the timestamp of its last change.
    pub by_storage: BTreeMap<TableId, (Link, Timestamp)>,
    /// See [`Link::watermark_key`].
    pub watermark: Timestamp,
}

impl Links {
    pub fn attached(&self) -> impl Iterator<Item = &Link> {
        self.by_storage.values().map(|(link, _)| link).filter(|link| !link.is_detached)
    }

    /// The link of a storage, unless it is detached.
    pub fn of(&self, storage: TableId) -> Option<&Link> {
        self.by_storage.get(&storage).map(|(link, _)| link).filter(|link| !link.is_detached)
    }
}

fn corrupt() -> TxnError {
    TxnError::Corrupt { what: "the link of a branch".to_owned() }
}

fn parse_watermark(row: &[u8]) -> TxnResult<Timestamp> {
    Ok(Timestamp(u64::from_be_bytes(row.try_into().map_err(|_| corrupt())?)))
}

impl Transaction {
    /// True if the key must be read before it is inserted, because a commit does not see inherited rows.
    #[inline]
    pub fn may_inherit(&self, key: &[u8]) -> bool {
        self.core().client.router.may_inherit(key)
    }

    pub async fn link(&self, storage: TableId) -> TxnResult<Option<Link>> {
        let row = self.reads().get(self.snapshot(), &[Link::key(storage)], None).await?.pop().flatten();
        row.map(|row| Link::from_row(&row).ok_or_else(corrupt)).transpose()
    }

    pub fn put_link(&self, link: &Link) -> TxnResult<()> {
        assert!(TableId(link.storage).may_have_base(), "the router looks for the link");
        assert!(!link.bases.is_empty(), "a link has a base");
        self.writes().put(Link::key(TableId(link.storage)), Some(link.to_row()), false)
    }

    /// Deletes links that were detached at or before `detached_at`.
    pub async fn delete_detached_links(&self, storages: &[TableId], detached_at: Timestamp) -> TxnResult<()> {
        let row = self.reads().get(self.snapshot(), &[Link::watermark_key()], None).await?.pop().flatten();
        let watermark = row.map(|row| parse_watermark(&row)).transpose()?.unwrap_or_default().max(detached_at);
        self.writes().put(Link::watermark_key(), Some(watermark.0.to_be_bytes().to_vec().into()), false)?;
        storages.iter().try_for_each(|storage| self.writes().put(Link::key(*storage), None, true))
    }
}

impl TxnClient {
    /// The links of all branches, at a fresh timestamp.
    pub fn links(&self) -> BoxFuture<'_, TxnResult<Links>> {
        Box::pin(async move {
            let txn = self.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
            let (mut scan, mut links) =
                (txn.reads().scan(ScanSpec::new(txn.snapshot(), Link::span())), Links::default());
            while !scan.has_ended() {
                for row in scan.next_page().await? {
                    if row.key == Link::watermark_key() {
                        links.watermark = parse_watermark(&row.value)?;
                    } else {
                        let link = Link::from_row(&row.value).ok_or_else(corrupt)?;
                        links.by_storage.insert(TableId(link.storage), (link, row.at));
                    }
                }
            }
            drop(scan);
            txn.commit().await?;
            Ok(links)
        })
    }

    /// The attached links of these storages, at a fresh timestamp.
    pub fn links_of(&self, mut storages: Vec<TableId>) -> BoxFuture<'_, TxnResult<BTreeMap<TableId, Link>>> {
        storages.retain(|storage| storage.may_have_base());
        storages.sort_unstable();
        let keys: Vec<_> = storages.into_iter().map(Link::key).collect();
        Box::pin(async move {
            let mut links = BTreeMap::new();
            if keys.is_empty() {
                return Ok(links);
            }
            let txn = self.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
            let rows = txn.reads().get(txn.snapshot(), &keys, None).await?;
            txn.commit().await?;
            for row in rows.into_iter().flatten() {
                let link = Link::from_row(&row).ok_or_else(corrupt)?;
                if !link.is_detached {
                    links.insert(TableId(link.storage), link);
                }
            }
            Ok(links)
        })
    }

    /// Makes the transactions that are still open commit into `span` above `at`, with one short read in each span of a range. Returns
    /// false if the span has no rows at `at`, apart from inherited ones.
    pub fn close_span(&self, span: Span, at: Timestamp) -> BoxFuture<'_, TxnResult<bool>> {
        Box::pin(async move {
            let request = |spans: &[Span]| {
                // A scan without a row limit raises the timestamp cache over its whole span.
                let scan = |span: &Span| ScanOp { span: span.clone(), reverse: false, rows_max: 0, program: None };
                let reads = spans.iter().map(scan).map(ReadOp::Scan).collect();
                let layer = Some(Box::new(Layer { linked_at: at.0, ..Layer::default() }));
                RangeBody::Read(ReadRequest { at, txn: None, reads, lock: None, bytes_max: 1, layer })
            };
            let (mut may_have_rows, mut open) = (false, vec![span]);
            while !open.is_empty() {
                for (share, response) in self.shared.router.scatter(std::mem::take(&mut open), request).await {
                    let results = match response? {
                        RangeReply::Read(reply) => reply.results,
                        other => return Err(unexpected(&other)),
                    };
                    may_have_rows |= results.iter().any(|it| !it.rows.is_empty() || it.resume.is_some());
                    // A range does not read the spans after the first one with a row.
                    open.extend(share.into_iter().skip(results.len().max(1)));
                }
                open.sort_unstable();
            }
            Ok(may_have_rows)
        })
    }

    /// Copies a page of the rows that `span` inherits. They are written below its own versions, so no reader or writer
    /// notices. The link must have been attached, and its storage in use, at `linked_at`. Returns the rest of the span.
    pub fn copy_inherited(&self, link: Link, linked_at: Timestamp, span: Span) -> BoxFuture<'_, TxnResult<Span>> {
        Box::pin(async move {
            let (rows, rest) = self.shared.router.inherited_page(link, linked_at, span).await?;
            let mut run = BlockBuilder::with_capacity(rows.iter().map(|row| row.key.len() + row.value.len()).sum());
            for row in rows {
                run.push(&row.key, |out| {
                    PackedWrite { value: Some(&row.value[..]), ..PackedWrite::default() }.encode(out)
                });
            }
            if let Some(run) = run.finish() {
                self.ingest_run(linked_at, run, true).await?;
            }
            Ok(rest)
        })
    }

    /// About how many bytes the versions of these disjoint spans take in one replica.
    pub fn stored_bytes(&self, mut spans: Vec<Span>) -> BoxFuture<'_, TxnResult<u64>> {
        Box::pin(async move {
            spans.sort_unstable();
            let request = |spans: &[Span]| RangeBody::Admin(AdminRequest::Estimate { spans: spans.to_vec() });
            let mut total = 0;
            for (_, response) in self.shared.router.scatter(spans, request).await {
                match response? {
                    RangeReply::Admin(AdminReply::Estimated { bytes }) => total += bytes,
                    other => return Err(unexpected(&other)),
                }
            }
            Ok(total)
        })
    }
}
