//! Merges a branch with its bases. Every request passes here, so no caller of the router knows of branches.
//!
//! ```text
//!   keys      a   b   c   d
//!   branch        B   ✗   D       its own versions, with a deletion
//!   base      a   b   c           another storage at one timestamp
//!   result    a   B       D
//! ```
//!
//! A read first fetches the inherited rows of its keys (`inherit.rs`), and sends them along to the branch's range. That range
//! shows each one whose key has no version. Bases never change, so locks, refreshes and conflicts concern only the branch.
//! [`depends_on`] lists the other requests whose response depends on inherited rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::{BoxFuture, Caching, buggify, probe};
use futures::future::join_all;
use keyspace::branch::storage_of;
use keyspace::{Key, Span, TableId, Timestamp};
use rpc::branch::{Layer, LayerRow, Link};
use rpc::leader::{Backoff, call_leader};
use rpc::range::{
    Candidates, ExportReply, ExportRequest, ExportedVersion, GetMode, GetRequest, KeyChange, KeyValue, LockSpec,
    LockWait, RangeBody, RangeReply, ReadOp, ReadRequest, ScanOp, SkipLockedRequest,
};
use rpc::{KvError, KvResult};
use smallvec::SmallVec;

use super::inherit::{Inherited, read_reply};
use super::links::{KnownLink, LinkSet, end_at, first_key, reached, rest_after};
use super::search::RangeSearch;
use super::{Route, Router};

/// `None` if the request must be routed again.
type Outcome = KvResult<Option<RangeReply>>;

/// How often a request is sent if garbage collection keeps passing the time at which its links were read.
const TRIES_MAX: u32 = 4;

/// The transactions of a page of changes whose old rows are read at the same time.
const CONCURRENT_READS: usize = 32;

/// Fewer overwritten rows are cheaper to fetch again than to remember.
const OVERWRITTEN_ROWS_MIN: usize = 64;

/// True if `test` holds for a key, or the start of a span, whose inherited rows would change the response.
#[inline]
fn depends_on(body: &RangeBody, mut test: impl FnMut(&[u8]) -> bool) -> bool {
    match body {
        RangeBody::Read(read) => read.layer.is_none() && read.reads.iter().any(|op| test(first_key(op))),
        RangeBody::Get(get) => get.layer.is_none() && test(&get.key),
        RangeBody::SkipLocked(wanted) => match &wanted.candidates {
            Candidates::Scan(scan) => test(&scan.span.start),
            Candidates::Keys { keys, .. } => keys.iter().any(|key| test(key)),
        },
        RangeBody::Export(export) => export.after.is_none() && !export.span.is_empty() && test(&export.span.start),
        RangeBody::Changes(changes) => changes.spans.iter().any(|span| test(&span.start)),
        // An insert has read its key before, if that may be inherited.
        RangeBody::CommitOneRange(_) | RangeBody::Prewrite(_) | RangeBody::PrewriteRun(_) => false,
        // It is sent only for keys without a base.
        RangeBody::ClaimWithParents { .. } => false,
        // These concern only locks and later writes. A sequence has no base.
        RangeBody::Refresh(_)
        | RangeBody::ReleaseLocks(_)
        | RangeBody::KeepLocks(_)
        | RangeBody::StoreLocks(_)
        | RangeBody::IntendInserts { .. }
        | RangeBody::IntendDeletes { .. }
        | RangeBody::Record(_)
        | RangeBody::Resolve(_)
        | RangeBody::ResolveLater(_)
        | RangeBody::CheckKeys(_)
        | RangeBody::Ingest(_)
        | RangeBody::Sequence(_)
        | RangeBody::Close(_)
        | RangeBody::Fence { .. }
        | RangeBody::Admin(_) => false,
    }
}

/// The reads, and the layer that has their inherited rows.
fn with_layer(links: &LinkSet, reads: Vec<Inherited>) -> (Vec<ReadOp>, Box<Layer>) {
    let (mut ops, mut layer) = (Vec::with_capacity(reads.len()), links.layer(None));
    for Inherited { op, rows } in reads {
        layer.below.extend(rows.into_iter().map(|row| LayerRow::new(row.key, &row.value)));
        ops.push(op);
    }
    (ops, layer)
}

/// Makes the resume spans of the `sent` scans reach to the ends of the `wanted` ones.
fn extend_resume_spans(reply: &mut Option<RangeReply>, wanted: &[ReadOp], sent: &[ReadOp]) {
    let Some(RangeReply::Read(reply)) = reply else { return };
    for (result, ops) in reply.results.iter_mut().zip(wanted.iter().zip(sent)) {
        if let (ReadOp::Scan(wanted), ReadOp::Scan(sent)) = ops {
            result.resume = rest_after(wanted, reached(sent, result).clone());
        }
    }
}

fn whole(span: Span) -> ScanOp {
    ScanOp { span, reverse: false, rows_max: 0, program: None }
}

impl Router {
    /// False if `key` is known to have no base, which is permanent.
    #[inline]
    pub fn may_inherit(&self, key: &[u8]) -> bool {
        self.links.may_inherit_at(key, Timestamp::MAX)
    }

    pub(super) fn needs_merge(&self, body: &RangeBody) -> bool {
        depends_on(body, |key| self.may_inherit(key))
    }

    pub(super) fn send_merged<'a>(
        &'a self,
        route: &'a Arc<Route>,
        backoff: &'a mut Backoff,
        body: RangeBody,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            for _ in 0..TRIES_MAX {
                let links = self.links_of(&body).await?;
                if links.0.is_empty() {
                    return self.deliver(route, backoff, body).await;
                }
                match (Merge { router: self, route, links: &links }).send(backoff, &body).await {
                    Err(KvError::BelowGcThreshold { at, .. }) if at == links.linked_at() => {
                        probe!("link_read_again");
                        self.links.forget(&links);
                    }
                    outcome => return outcome,
                }
            }
            let why = "garbage collection keeps passing the link of a branch".to_owned();
            Err(KvError::Unavailable { range: route.descriptor.id, why })
        })
    }

    /// True if a read at a follower, which cannot carry inherited rows, has been found to need none.
    pub(super) async fn inherits_nothing(&self, read: &ReadRequest) -> bool {
        // A follower may have closed a timestamp before the inherited rows were copied in.
        let may_inherit = || read.reads.iter().any(|op| self.links.may_inherit_at(first_key(op), read.at));
        !may_inherit() || Box::pin(self.links_of(&RangeBody::Read(read.clone()))).await.is_ok() && !may_inherit()
    }

    /// A page of the rows that `span` inherits, and the rest of the span. `linked_at` is when the link was read.
    pub async fn inherited_page(
        &self,
        link: Link,
        linked_at: Timestamp,
        span: Span,
    ) -> KvResult<(Vec<KeyValue>, Span)> {
        let links = LinkSet(SmallVec::from_elem(Arc::new(KnownLink::new(link, linked_at, self.env.now())), 1));
        match self.inherit(&links, vec![ReadOp::Scan(whole(span.clone()))]).await?.pop() {
            Some(Inherited { op: ReadOp::Scan(scan), rows }) => Ok((rows, Span::new(scan.span.end, span.end))),
            _ => unreachable!("the first read is always made"),
        }
    }

    /// Sends a request as it is. Each copy has the remaining part of the lock timeout.
    pub(super) fn deliver<'a>(
        &'a self,
        route: &'a Arc<Route>,
        backoff: &'a mut Backoff,
        body: RangeBody,
    ) -> BoxFuture<'a, Outcome> {
        let began = self.env.now();
        let make = move || {
            let mut copy = body.clone();
            if let RangeBody::Read(ReadRequest { lock, .. })
            | RangeBody::Get(GetRequest { mode: GetMode::At { lock, .. }, .. }) = &mut copy
                && let Some(LockSpec { wait: LockWait::Block { timeout: Some(left) }, .. }) = lock
            {
                *left = left.saturating_sub(self.env.now().since(began));
            }
            copy
        };
        Box::pin(async move {
            let mut search = RangeSearch::new(self, route, make);
            call_leader(&self.env, &*self.network, &mut search, backoff).await
        })
    }

    async fn links_of(&self, body: &RangeBody) -> KvResult<LinkSet> {
        let (mut storages, mut links) = (SmallVec::<[TableId; 2]>::new(), LinkSet::default());
        depends_on(body, |key| {
            let new = storage_of(key).filter(|storage| !storages.contains(storage));
            storages.extend(new);
            false
        });
        for storage in storages {
            let known = self.link(storage).await?;
            links.0.extend(known);
        }
        Ok(links)
    }

    pub(super) async fn link(&self, storage: TableId) -> KvResult<Option<Arc<KnownLink>>> {
        if let Some(cached) = self.links.get(storage, self.env.now()) {
            return Ok(cached);
        }
        let (key, mut backoff, _protection) = (Link::key(storage), Backoff::new(), self.readers.protect_future());
        let corrupt = || KvError::Corrupt { what: format!("the link of {storage}") };
        loop {
            let route = self.route(&key, &mut backoff).await?;
            let get = GetRequest::new(key.clone(), GetMode::Fresh { lock: None });
            let (at, row) = match self.deliver(&route, &mut backoff, RangeBody::Get(get)).await? {
                Some(RangeReply::FreshValue { timestamp, value }) => (timestamp.first, value),
                Some(_) => return Err(corrupt()),
                None => continue,
            };
            let link = row.map(|row| Link::from_row(&row).ok_or_else(corrupt)).transpose()?;
            let known = link.filter(|it| !it.is_detached).map(|it| Arc::new(KnownLink::new(it, at, self.env.now())));
            self.links.insert(storage, at, known.clone());
            return Ok(known);
        }
    }
}

/// One attempt at a request to a range of a branch.
#[derive(Clone, Copy)]
struct Merge<'m> {
    router: &'m Router,
    route: &'m Arc<Route>,
    links: &'m LinkSet,
}

impl<'m> Merge<'m> {
    async fn send(self, backoff: &mut Backoff, body: &RangeBody) -> Outcome {
        match body {
            RangeBody::Read(read) => self.read(backoff, read).await,
            RangeBody::Get(get) if !matches!(get.mode, GetMode::Fresh { lock: Some(_) }) => {
                self.get(backoff, get).await
            }
            RangeBody::SkipLocked(wanted) => self.skip_locked(backoff, wanted).await,
            RangeBody::Export(export) => self.export(backoff, export).await,
            _ => match self.router.deliver(self.route, backoff, body.clone()).await? {
                Some(reply) => self.complete(reply).await,
                None => Ok(None),
            },
        }
    }

    /// Corrects a response in which the range has treated inherited rows as absent.
    async fn complete(self, mut reply: RangeReply) -> Outcome {
        match &mut reply {
            RangeReply::FreshLock { read, .. } => {
                *read = read.take().filter(|read| read.results.iter().any(|result| !result.rows.is_empty()));
            }
            RangeReply::Changed(page) => {
                let Some(mut old) = self.old_rows(&page.changes).await? else { return Ok(None) };
                for change in page.changes.iter_mut().filter(|change| change.old.is_none()) {
                    change.old = old.remove(&(change.at, change.key.clone()));
                }
            }
            _ => {}
        }
        Ok(Some(reply))
    }

    async fn read(self, backoff: &mut Backoff, read: &ReadRequest) -> Outcome {
        let (sent, layer) = self.inherit(&read.reads, read.at).await?;
        let inherited_rows = layer.below.len();
        let request = RangeBody::Read(ReadRequest { reads: sent.clone(), layer: Some(layer), ..*read });
        let mut reply = self.router.deliver(self.route, backoff, request).await?;
        self.note_overwritten(reply.as_ref(), &sent, inherited_rows, read.at);
        extend_resume_spans(&mut reply, &read.reads, &sent);
        Ok(reply)
    }

    /// The reads to send in place of `ops`, and their inherited rows.
    async fn inherit(self, ops: &[ReadOp], at: Timestamp) -> KvResult<(Vec<ReadOp>, Box<Layer>)> {
        if let [ReadOp::Scan(scan)] = ops
            && let Some(boundary) = self.router.overwritten.end_of_first_part(scan, at)
        {
            let mut part = scan.clone();
            end_at(&mut part, boundary);
            return Ok((vec![ReadOp::Scan(part)], self.links.layer(None)));
        }
        Ok(with_layer(self.links, self.router.inherit(self.links, ops.to_vec()).await?))
    }

    fn note_overwritten(self, reply: Option<&RangeReply>, sent: &[ReadOp], inherited_rows: usize, at: Timestamp) {
        let (Some(RangeReply::Read(reply)), [ReadOp::Scan(scan)]) = (reply, sent) else { return };
        let (env, start) = (&self.router.env, &scan.span.start);
        let (since, rows) = match reply.results.first() {
            // No row is inherited here, so all these rows are the branch's own.
            Some(own) if inherited_rows == 0 => {
                let has_base = self.links.of(start).is_some_and(|known| !known.link.bases_of(start).is_empty());
                let is_news = has_base && self.router.overwritten.end_of_first_part(scan, at).is_none();
                (is_news.then_some(at), own.rows.len() + own.filtered as usize)
            }
            _ => (reply.overwritten_at, inherited_rows),
        };
        if let Some(since) = since
            && env.knobs().caches.has(Caching::EmptySpans)
            && (rows >= OVERWRITTEN_ROWS_MIN || buggify!(env, "few_keys_are_many", 0.5))
        {
            // The keys may be slices of a large response.
            let span = Span::new(Key::from(&scan.span.start[..]), Key::from(&scan.span.end[..]));
            self.router.overwritten.add(span, since);
        }
    }

    async fn get(self, backoff: &mut Backoff, get: &GetRequest) -> Outcome {
        let read = vec![ReadOp::Get { key: get.key.clone(), program: None }];
        let (_, layer) = with_layer(self.links, self.router.inherit(self.links, read).await?);
        self.router.deliver(self.route, backoff, RangeBody::Get(GetRequest { layer: Some(layer), ..get.clone() })).await
    }

    async fn skip_locked(self, backoff: &mut Backoff, wanted: &SkipLockedRequest) -> Outcome {
        let ops: Vec<ReadOp> = match &wanted.candidates {
            Candidates::Scan(scan) => vec![ReadOp::Scan(scan.clone())],
            Candidates::Keys { keys, .. } => keys.iter().map(|key| ReadOp::Writer { key: key.clone() }).collect(),
        };
        let (sent, layer) = self.inherit(&ops, wanted.at).await?;
        let inherited_rows = layer.below.len();
        let candidates = match &sent[..] {
            [ReadOp::Scan(scan)] => Candidates::Scan(scan.clone()),
            _ => wanted.candidates.clone(),
        };
        let request = RangeBody::SkipLocked(SkipLockedRequest { candidates, layer: Some(layer), ..*wanted });
        let mut reply = self.router.deliver(self.route, backoff, request).await?;
        self.note_overwritten(reply.as_ref(), &sent, inherited_rows, wanted.at);
        extend_resume_spans(&mut reply, &ops, &sent);
        Ok(reply)
    }

    /// The export of a snapshot is a scan.
    async fn export(self, backoff: &mut Backoff, export: &ExportRequest) -> Outcome {
        let scan = whole(self.route.first_part(&export.span, false));
        let read = self.request(export.at, vec![ReadOp::Scan(scan.clone())]);
        let Some(mut reply) = read_reply(self.read(backoff, &read).await?)? else { return Ok(None) };
        let result = reply.results.swap_remove(0);
        let rest = rest_after(&whole(export.span.clone()), reached(&scan, &result).clone());
        let version = |KeyValue { key, value, at }| ExportedVersion { key, at, value: Some(value) };
        Ok(Some(RangeReply::Exported(ExportReply {
            versions: result.rows.into_iter().map(version).collect(),
            resume: rest.map(|span| ExportRequest::new(span, None, export.at)),
        })))
    }

    /// The inherited rows that these changes have replaced, by the timestamp and the key of the change.
    async fn old_rows(self, changes: &[KeyChange]) -> KvResult<Option<BTreeMap<(Timestamp, Key), bytes::Bytes>>> {
        let keys = changes.iter().filter(|change| change.old.is_none()).map(|change| change.key.clone()).collect();
        let inherited = BTreeSet::from_iter(self.router.inherited_among(self.links, keys).await?);
        let (mut wanted, mut old) = (BTreeMap::<Timestamp, Vec<ReadOp>>::new(), BTreeMap::new());
        for change in changes.iter().filter(|change| change.old.is_none() && inherited.contains(&change.key)) {
            wanted.entry(change.at).or_default().push(ReadOp::Get { key: change.key.clone(), program: None });
        }
        while !wanted.is_empty() {
            let (mut timestamps, mut reads) = (Vec::new(), Vec::new());
            while reads.len() < CONCURRENT_READS
                && let Some((at, ops)) = wanted.pop_first()
            {
                timestamps.push(at);
                reads.push(self.rows_at(at.before(), ops));
            }
            let responses = join_all(reads).await;
            for (at, rows) in timestamps.into_iter().zip(responses) {
                let Some(rows) = rows? else { return Ok(None) };
                old.extend(rows.into_iter().map(|row| ((at, row.key), row.value)));
            }
        }
        Ok(Some(old))
    }

    /// The rows that these reads of single keys find. `None` if the range has changed.
    fn rows_at(self, at: Timestamp, ops: Vec<ReadOp>) -> BoxFuture<'m, KvResult<Option<Vec<KeyValue>>>> {
        Box::pin(async move {
            let (mut read, mut backoff, mut rows) = (self.request(at, ops), Backoff::new(), Vec::new());
            while !read.reads.is_empty() {
                let reply = self.read(&mut backoff, &read).await?;
                let Some(reply) = read_reply(reply)? else { return Ok(None) };
                read.reads.drain(..reply.results.len());
                rows.extend(reply.results.into_iter().flat_map(|result| result.rows));
            }
            Ok(Some(rows))
        })
    }

    fn request(self, at: Timestamp, reads: Vec<ReadOp>) -> ReadRequest {
        ReadRequest {
            at,
            txn: None,
            reads,
            lock: None,
            bytes_max: self.router.env.knobs().scan_page_bytes,
            layer: None,
        }
    }
}
