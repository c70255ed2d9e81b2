//! Frees the space of dropped tables and indexes (protocol.md, rule 35). The leader of the system range does it for the
//! whole cluster.
//!
//! ```text
//!   DROP, TRUNCATE, a rewrite         "dropped" row ──► once the GC threshold is above it:
//!   rows written ahead of a commit     "ahead" row  ──► spans that the commit did not claim are dropped
//!                                                        │
//!   each range of the span removes its versions, some at a time (`ranges/src/evaluate/clear.rs`)
//!                                                        │
//!   a second pass finds the span empty, and deletes the row
//! ```
//!
//! Tables with consecutive storage ids are cleared as one span, because a session can create temporary tables, or truncate,
//! faster than a range can clear them one by one.
//!
//! A span that is the base of a branch waits until that branch is detached or cleared.
//!
//! The catalog rows are the only state. A new leader clears a span from its start, and finds what remains. Two leaders
//! may safely clear it at once.
//!
//! The second pass is for coordinators that were declared dead while they wrote rows ahead of a commit. The commit can
//! no longer succeed, but those rows are separate transactions.
//!
//! Rows that such a coordinator writes after the second pass are never visible, and never removed.

use std::collections::BTreeMap;
use std::time::Duration;

use catalog::{Catalog, Table};
use catalog_store::rows;
use catalog_store::unlisted_rules::{self, Reason};
use env::probe;
use keyspace::{IndexId, Key, SYSTEM_RANGE, Span, TableId, Timestamp, index_span, storage_span, table_span};
use rpc::range::{AdminReply, AdminRequest, KeyValue, RangeBody, RangeReply};
use rpc::retention::Retention;
use tokio::sync::watch;
use txn::{CatalogTimestamp, LockMode, LockSpec, LockWait, ScanSpec, TxnError, TxnOptions, TxnResult};

use crate::bases::Bases;
use crate::garbage::SPLIT_BYTES_MIN;
use crate::history::History;

pub struct Clearing {
    history: History,
    /// For the notes above the common threshold, the table that had the storage. `None` if the span waits for that threshold.
    former_tables: BTreeMap<Key, Option<Table>>,
}

/// Each command is followed by a pause of this many times its duration, so that clients come first.
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The most tables that are cleared as one span. Their rows in the catalog stay until all of them are found empty.
const GROUP_MAX: usize = 256;

/// A row that names a table's storage, or one index in it.
struct Note {
    key: Key,
    at: Timestamp,
    storage: TableId,
    index: Option<IndexId>,
}

impl Note {
    fn span(&self) -> Span {
        self.index.map_or_else(|| table_span(self.storage), |index| index_span(self.storage, index))
    }

    /// Where the placement rules of the storage may be, if the note is for all of it.
    fn rules_key(&self, reason: Reason) -> Option<Key> {
        self.index.is_none().then(|| unlisted_rules::key(self.storage, reason))
    }

    /// True if no other storage can be between this one and `group`, whose storage ids descend.
    fn extends(&self, group: &[Note]) -> bool {
        let is_next = |last: &Note| last.index.is_none() && last.storage.0 == self.storage.0 + 1;
        self.index.is_none() && group.len() < GROUP_MAX && group.last().is_some_and(is_next)
    }

    /// True if a table still uses this storage or index. It must then not be cleared, whatever the row says.
    fn is_in_use(&self, catalog: &Catalog) -> bool {
        self.holder(catalog).is_some_and(|table| self.index.is_none_or(|id| table.index(id).is_some()))
    }

    /// The relation whose rows are in this storage.
    fn holder<'c>(&self, catalog: &'c Catalog) -> Option<&'c Table> {
        catalog.relation_with_storage(self.storage).filter(|table| table.storage() == Some(self.storage))
    }
}

impl Clearing {
    pub fn new(history: History) -> Clearing {
        Clearing { history, former_tables: BTreeMap::new() }
    }

    pub async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                looked = self.look() => if let Err(error) = looked {
                    tracing::debug!(%error, "clearing dropped tables failed, and will be retried");
                },
            }
        }
    }

    async fn look(&mut self) -> TxnResult<()> {
        self.history.pause().await;
        if !self.history.leads_system_range() {
            return Ok(());
        }
        let retention = self.history.retention().await?;
        let swept = self.history.txn.sweep_prepared().await;
        self.round(&retention).await.and(swept)
    }

    /// Clears what has expired. The node must lead the system range.
    pub async fn round(&mut self, retention: &Retention) -> TxnResult<()> {
        if retention.common_threshold() == Timestamp::ZERO {
            return Ok(());
        }
        self.decide_ahead(retention.common_threshold()).await?;
        let notes = self.notes(rows::dropped_span(), Timestamp(retention.threshold), rows::parse_dropped_key).await?;
        self.former_tables.retain(|key, _| notes.binary_search_by(|note| note.key.cmp(key)).is_ok());
        let Some(mut bases) = Bases::read(&self.history.txn, retention.common_threshold()).await? else {
            return Ok(());
        };
        bases.delete_unused(&self.history.txn).await?;
        if notes.is_empty() {
            return Ok(());
        }
        let (catalog, mut result) = (self.history.sql.catalogs().latest(None).await?, Ok(()));
        let (common, mut group) = (retention.common_threshold(), Vec::new());
        // A branch has higher storage ids than its bases, so one round can clear both.
        for note in notes.into_iter().rev() {
            if !note.extends(&group) || bases.include(note.storage, note.index) {
                result = self.clear_group(&group, common, &mut bases).await.and(result);
                group.clear();
            }
            if bases.include(note.storage, note.index) {
                continue;
            }
            if note.is_in_use(&catalog) {
                tracing::error!(storage = %note.storage, "a table that is listed as dropped is in use, and is not cleared");
                continue;
            }
            match self.expire(&note, retention).await {
                Ok(true) => group.push(note),
                Ok(false) => {}
                Err(error) => result = Err(error),
            }
        }
        self.clear_group(&group, common, &mut bases).await.and(result)
    }

    /// Returns true if the span may be cleared. If only its own threshold allows that, its ranges are raised to it.
    async fn expire(&mut self, note: &Note, retention: &Retention) -> TxnResult<bool> {
        if note.at > retention.common_threshold() {
            let Some(table) = self.former_table(note).await? else { return Ok(false) };
            let threshold = retention.table_threshold(table.database.0, table.oid.0);
            if note.at > threshold {
                return Ok(false);
            }
            self.history.raise_apart(&storage_span(note.storage), threshold).await?;
        }
        Ok(true)
    }

    /// After a failure it tries each table by itself, so that the others need not wait for the one that fails.
    async fn clear_group(&self, group: &[Note], threshold: Timestamp, bases: &mut Bases) -> TxnResult<()> {
        let outcome = self.clear_together(group, threshold, bases).await;
        if outcome.is_ok() || group.len() == 1 {
            return outcome;
        }
        let mut result = Ok(());
        for single in group.chunks(1) {
            result = self.clear_together(single, threshold, bases).await.and(result);
        }
        result
    }

    async fn clear_together(&self, group: &[Note], threshold: Timestamp, bases: &mut Bases) -> TxnResult<()> {
        let (Some(highest), Some(lowest)) = (group.first(), group.last()) else { return Ok(()) };
        let span = Span::new(lowest.span().start, highest.span().end);
        let versions = self.clear(&span, threshold).await?;
        for note in group {
            bases.unlink(&self.history.txn, note.storage, note.index).await?;
        }
        if versions > 0 {
            tracing::info!(storage = %lowest.storage, tables = group.len(), versions, "dropped tables were cleared");
            return Ok(());
        }
        self.let_merge(&span).await?;
        self.forget(group).await
    }

    /// The table that had the storage, if that is known and the span is worth ranges of its own.
    async fn former_table(&mut self, note: &Note) -> TxnResult<Option<Table>> {
        if let Some(known) = self.former_tables.get(&note.key) {
            return Ok(known.clone());
        }
        let mut table = None;
        if self.is_large_or_apart(note).await? {
            let before = CatalogTimestamp { at: note.at.before(), catalog: Timestamp::ZERO, unsettled: true };
            let catalog = self.history.sql.catalogs().at(before, None).await?;
            table = note.holder(&catalog).cloned();
        }
        self.former_tables.insert(note.key.clone(), table.clone());
        Ok(table)
    }

    async fn is_large_or_apart(&self, note: &Note) -> TxnResult<bool> {
        let range = self.history.txn.describe(&note.span().start).await?;
        if storage_span(note.storage).contains_span(&range.spans.hull()) {
            return Ok(true);
        }
        let txn = self.history.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let (mut scan, mut bytes) = (txn.reads().scan(ScanSpec::new(txn.snapshot(), note.span())), 0);
        while bytes < SPLIT_BYTES_MIN {
            let page = scan.next_page().await?;
            if page.is_empty() {
                return Ok(false);
            }
            bytes += page.iter().map(|row| (row.key.len() + row.value.len()) as u64).sum::<u64>();
        }
        Ok(true)
    }

    /// The notes at or below the GC threshold. Every transaction that began before them has ended.
    async fn notes(
        &self,
        span: Span,
        threshold: Timestamp,
        parse: fn(&[u8]) -> Option<(TableId, Option<IndexId>)>,
    ) -> TxnResult<Vec<Note>> {
        let txn = self.history.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let rows = txn.reads().scan_span(span).await?;
        let note = |row: KeyValue| match parse(&row.key) {
            Some((storage, index)) => Ok(Note { key: row.key, at: row.at, storage, index }),
            None => Err(TxnError::Corrupt { what: format!("the key {} of a dropped table", row.key) }),
        };
        let notes = rows.into_iter().filter(|row| row.at <= threshold).map(note).collect::<TxnResult<_>>()?;
        txn.rollback().await;
        Ok(notes)
    }

    /// Determines the outcome of the commits that wrote rows ahead. They are below the system range's GC threshold, so
    /// a claim that does not exist now never will, unless a prepared transaction has an intent for it.
    async fn decide_ahead(&self, threshold: Timestamp) -> TxnResult<()> {
        let notes = self.notes(rows::ahead_span(), threshold, rows::parse_ahead_key).await?;
        if notes.is_empty() {
            return Ok(());
        }
        self.history.store.raise_gc_threshold(SYSTEM_RANGE, threshold).await.map_err(TxnError::unavailable)?;
        for note in notes {
            let ahead = rows::ahead_rows(note.storage, note.index);
            let claim_key = rows::ahead_claim(&note.key).expect("it was parsed as a note");
            let txn = self.history.txn.begin(TxnOptions::default()).await?;
            let keys = [claim_key.clone(), note.key.clone()];
            let lock = LockSpec { mode: LockMode::Update, wait: LockWait::NoWait, absent_too: true };
            let found = match txn.reads().get(txn.snapshot(), &keys, Some(lock)).await {
                Err(TxnError::LockNotAvailable { .. }) => continue,
                found => found?,
            };
            if found[1].is_none() {
                // Another leader has decided it meanwhile, and removed the claim with the note.
                txn.rollback().await;
                continue;
            }
            if found[0].is_some() {
                txn.writes().put(claim_key, None, true)?;
                unlisted_rules::remove(&txn, Vec::from_iter(note.rules_key(Reason::New))).await?;
            } else {
                probe!("rows_ahead_of_a_failed_commit");
                txn.writes().put(ahead.dropped, Some(rows::dropped_value()), false)?;
            }
            txn.writes().put(note.key, None, true)?;
            txn.commit().await?;
        }
        Ok(())
    }

    async fn forget(&self, notes: &[Note]) -> TxnResult<()> {
        let txn = self.history.txn.begin(TxnOptions::default()).await?;
        for note in notes {
            txn.writes().put(note.key.clone(), None, true)?;
        }
        let rules = notes.iter().rev().flat_map(|note| [Reason::New, Reason::Dropped].map(|it| note.rules_key(it)));
        unlisted_rules::remove(&txn, rules.flatten().collect()).await?;
        txn.commit().await.map(drop)
    }

    /// Clears the sticky bits of the splits in a dropped span and at its end. If a table with placement rules begins there,
    /// it is split off again.
    async fn let_merge(&self, span: &Span) -> TxnResult<()> {
        let mut at = span.start.clone();
        while at <= span.end {
            let range = self.history.txn.describe(&at).await.map_err(TxnError::unavailable)?.spans;
            let own = range.span_at(&at).expect("a range is described by one of its keys");
            if own.start == *range.start() && own.start >= span.start {
                let let_merge = RangeBody::Admin(AdminRequest::LetMerge);
                self.history.txn.ask(&own.start, let_merge).await.map_err(TxnError::unavailable)?;
            }
            if own.end == Key::MAX {
                break;
            }
            at = own.end.clone();
        }
        Ok(())
    }

    /// Removes all versions of a span, and returns their count.
    async fn clear(&self, span: &Span, threshold: Timestamp) -> TxnResult<u64> {
        let (mut from, mut versions) = (span.start.clone(), 0);
        while from < span.end {
            let began = self.history.env.now();
            let rest = Span::new(from.clone(), span.end.clone());
            let body = RangeBody::Admin(AdminRequest::Clear { span: rest, threshold });
            match self.history.txn.ask(&from, body).await.map_err(TxnError::unavailable)? {
                RangeReply::Admin(AdminReply::Cleared { versions: more, until }) if until > from || more > 0 => {
                    (from, versions) = (until, versions + more);
                }
                _ => return Err(TxnError::Unavailable { why: "unexpected kind of response".into(), range: None }),
            }
            self.history.env.sleep((self.history.env.now().since(began) * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
        Ok(versions)
    }
}
