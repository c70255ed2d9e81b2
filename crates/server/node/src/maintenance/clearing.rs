//! Frees the space of dropped tables and indexes (protocol.md, rule 35). The leader of the system range does it for the
//! whole cluster.
//!
//! ```text
//!   DROP, TRUNCATE, a rewrite         "dropped" row ──► once the GC threshold is above it:
//!   rows written ahead of a commit     "ahead" row  ──► what that commit did not claim is dropped
//!                                                        │
//!   each range of the span removes its versions, some at a time (`ranges/src/evaluate/clear.rs`)
//!                                                        │
//!   a later look at the span finds nothing: the row goes
//! ```
//!
//! The catalog rows are the only state. A new leader starts a span over and finds what remains. Two that clear it at
//! once do no harm.
//!
//! The second pass is for coordinators that were declared dead while they wrote rows ahead of a commit. The commit can
//! no longer succeed, but those rows are separate transactions.

use std::sync::Arc;
use std::time::Duration;

use catalog::Catalog;
use catalog_store::{CatalogCache, rows};
use env::{Env, probe};
use keyspace::{IndexId, Key, SYSTEM_RANGE, Span, TableId, Timestamp, index_span, table_span};
use ranges::Store;
use rpc::KvError;
use rpc::range::{AdminReply, AdminRequest, KeyValue, RangeBody, RangeReply};
use tokio::sync::watch;
use txn::{ScanSpec, TxnClient, TxnError, TxnOptions, TxnResult};

use crate::heartbeat::Contact;
use crate::maintenance::garbage::round_interval;
use crate::oracle::unavailable;

pub struct Clearing {
    pub env: Env,
    pub store: Store,
    pub txn: TxnClient,
    pub contact: Arc<Contact>,
}

/// Each command is followed by a pause of this many times its duration, so that clients come first.
const REST: u32 = 3;
const REST_MAX: Duration = Duration::from_secs(1);

/// A row that names a table's storage, or one index in it.
struct Note {
    key: Key,
    storage: TableId,
    index: Option<IndexId>,
}

impl Note {
    fn span(&self) -> Span {
        self.index.map_or_else(|| table_span(self.storage), |index| index_span(self.storage, index))
    }

    /// Nothing that a table still has may be cleared, whatever the row says.
    fn is_in_use(&self, catalog: &Catalog) -> bool {
        let tables = catalog.databases().into_iter().flat_map(|database| catalog.relations(database.oid));
        let mut holders = tables.filter(|table| table.storage() == Some(self.storage));
        holders.any(|table| self.index.is_none_or(|id| table.indexes.iter().any(|index| index.id == id)))
    }
}

impl Clearing {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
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

    fn is_active(&self) -> bool {
        self.store.system_term().borrow().is_some()
    }

    async fn look(&self) -> TxnResult<()> {
        self.env.sleep(round_interval(&self.env)).await;
        let threshold = self.contact.gc_threshold();
        if threshold == Timestamp::ZERO || !self.is_active() {
            return Ok(());
        }
        self.decide_ahead(threshold).await?;
        let notes = self.notes(rows::dropped_span(), threshold, rows::parse_dropped_key).await?;
        if notes.is_empty() {
            return Ok(());
        }
        let catalog = CatalogCache::new(self.txn.clone()).at(self.txn.oracle().fresh().await?, None).await?;
        for note in notes {
            if note.is_in_use(&catalog) {
                tracing::error!(storage = %note.storage, "a table that is listed as dropped is in use, and is not cleared");
                continue;
            }
            match self.clear(&note.span(), threshold).await {
                Ok(0) => match self.let_merge(&note.span()).await {
                    Ok(()) => self.forget(note.key).await?,
                    // Other tables need not wait for that.
                    Err(error) => {
                        tracing::debug!(storage = %note.storage, %error, "the splits of a dropped table stay sticky for now")
                    }
                },
                Ok(versions) => tracing::info!(storage = %note.storage, versions, "a dropped table was cleared"),
                Err(error) => tracing::debug!(storage = %note.storage, %error, "a dropped table cannot be cleared yet"),
            }
        }
        Ok(())
    }

    /// The notes at or below the GC threshold. Every transaction that began before them has ended.
    async fn notes(
        &self,
        span: Span,
        threshold: Timestamp,
        parse: fn(&[u8]) -> Option<(TableId, Option<IndexId>)>,
    ) -> TxnResult<Vec<Note>> {
        let txn = self.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let mut scan = txn.scan(ScanSpec::new(txn.snapshot(), span));
        let note = |row: KeyValue| match parse(&row.key) {
            Some((storage, index)) => Ok(Note { key: row.key, storage, index }),
            None => Err(TxnError::Corrupt { what: format!("the key {} of a dropped table", row.key) }),
        };
        let mut notes = Vec::new();
        loop {
            let page = scan.next_page().await?;
            if page.is_empty() {
                break;
            }
            for row in page.into_iter().filter(|row| row.at <= threshold) {
                notes.push(note(row)?);
            }
        }
        drop(scan);
        txn.rollback().await;
        Ok(notes)
    }

    /// Determines the outcome of the commits that wrote rows ahead. They are below the system range's GC threshold, so
    /// a claim that does not exist now never will.
    async fn decide_ahead(&self, threshold: Timestamp) -> TxnResult<()> {
        let notes = self.notes(rows::ahead_span(), threshold, rows::parse_ahead_key).await?;
        if notes.is_empty() {
            return Ok(());
        }
        self.store.raise_gc_threshold(SYSTEM_RANGE, threshold).await.map_err(unavailable)?;
        for note in notes {
            let ahead = rows::ahead_rows(note.storage, note.index);
            let claim_key = rows::ahead_claim(&note.key).expect("it was parsed as a note");
            let txn = self.txn.begin(TxnOptions::default()).await?;
            let keys = [claim_key.clone(), note.key.clone()];
            let found = txn.get(txn.snapshot(), &keys, None).await?;
            if found[1].is_none() {
                // Another leader has decided it meanwhile, and removed the claim with the note.
                txn.rollback().await;
                continue;
            }
            if found[0].is_some() {
                txn.put(claim_key, None, true)?;
            } else {
                probe!("rows_ahead_of_a_failed_commit");
                txn.put(ahead.dropped, Some(rows::dropped_value()), false)?;
            }
            txn.put(note.key, None, true)?;
            txn.commit().await?;
        }
        Ok(())
    }

    async fn forget(&self, note: Key) -> TxnResult<()> {
        let txn = self.txn.begin(TxnOptions::default()).await?;
        txn.put(note, None, true)?;
        txn.commit().await.map(drop)
    }

    /// Clears the sticky bits of the splits in a dropped span and at its end. If a table with placement rules begins there,
    /// it is split off again.
    async fn let_merge(&self, span: &Span) -> TxnResult<()> {
        let mut at = span.start.clone();
        while at <= span.end {
            let range = self.txn.describe(&at).await.map_err(unavailable)?.span;
            if range.start >= span.start {
                match self.txn.ask(&range.start, RangeBody::Admin(AdminRequest::LetMerge)).await {
                    // Its leader is of an older release, which does not merge ranges.
                    Ok(_) | Err(KvError::NotSupported { .. }) => {}
                    Err(error) => return Err(unavailable(error)),
                }
            }
            if range.end == Key::MAX {
                break;
            }
            at = range.end;
        }
        Ok(())
    }

    /// Removes all versions of a span, and returns their count.
    async fn clear(&self, span: &Span, threshold: Timestamp) -> TxnResult<u64> {
        let (mut from, mut versions) = (span.start.clone(), 0);
        while from < span.end {
            let began = self.env.now();
            let rest = Span::new(from.clone(), span.end.clone());
            let body = RangeBody::Admin(AdminRequest::Clear { span: rest, threshold });
            match self.txn.ask(&from, body).await.map_err(unavailable)? {
                RangeReply::Admin(AdminReply::Cleared { versions: more, until }) if until > from || more > 0 => {
                    (from, versions) = (until, versions + more);
                }
                _ => return Err(TxnError::Unavailable { why: "unexpected kind of response".into(), range: None }),
            }
            self.env.sleep((self.env.now().since(began) * REST).min(REST_MAX)).await;
        }
        Ok(versions)
    }
}
