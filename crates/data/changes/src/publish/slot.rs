//! The stored record of a replication slot. Field numbers are the format: add new ones, and never change one.

use std::collections::BTreeSet;
use std::time::Duration;

use catalog::Catalog;
use keyspace::encoding::put_bytes;
use keyspace::{IndexId, Key, Span, TableId, Timestamp, index_span};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, LockSpec, LockWait, Transaction, TxnOptions};
use types::Oid;

use super::plugin::PluginOptions;
use crate::Lsn;
use crate::service::{Service, age};

const SLOTS: TableId = TableId(31);

/// A temporary slot outlives its lease by this time, so that it survives a short outage.
const TEMPORARY_GRACE_MS: u64 = 60_000;

/// A slot that is this far behind, or half the retention, is reported.
const WARNING_AGE: Duration = Duration::from_secs(3600);

/// A slot that has been read with more sets of options than this may need any change.
const READERS_MAX: usize = 16;

/// The options of output plugins, besides those named `include-…`, that select no changes.
const FORMAT_OPTIONS: &[&str] = &[
    "binary",
    "format-version",
    "numeric-data-types-as-string",
    "origin",
    "pretty-print",
    "proto_version",
    "skip-empty-xacts",
    "streaming",
    "two_phase",
    "write-in-chunks",
];

pub(super) const PROTECTION_PREFIX: &str = "slot ";

#[derive(Clone, PartialEq, prost::Message)]
pub struct Slot {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub database: u32,
    #[prost(string, tag = "3")]
    pub plugin: String,
    #[prost(bool, tag = "4")]
    pub is_temporary: bool,
    /// The id of the transaction that created it, which tells it from earlier slots with its name.
    #[prost(fixed64, tag = "5")]
    pub(super) id: u64,
    /// The consumer needs nothing before this LSN.
    #[prost(fixed64, tag = "6")]
    pub(super) position: u64,
    /// Its history has been released.
    #[prost(bool, tag = "7")]
    pub is_lost: bool,
    #[prost(message, optional, tag = "8")]
    pub(super) holder: Option<Holder>,
    /// What the consumer has confirmed, if the slot has moved beyond that by itself.
    #[prost(fixed64, optional, tag = "9")]
    pub(super) confirmed: Option<u64>,
    /// A position at which a transaction is known to wait for the consumer.
    #[prost(fixed64, optional, tag = "10")]
    pub(super) backlog_at: Option<u64>,
    #[prost(message, repeated, tag = "11")]
    pub(super) readers: Vec<Reader>,
    /// The option FAILOVER. It is only shown, because every slot survives a failover. Cluster version 10 adds it.
    #[prost(bool, tag = "12")]
    pub has_failover: bool,
}

/// A set of plugin options with which the slot has been read.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Reader {
    #[prost(message, repeated, tag = "1")]
    options: Vec<ReaderOption>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReaderOption {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, optional, tag = "2")]
    value: Option<String>,
}

/// The session that uses a slot, under a lease.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Holder {
    #[prost(uint32, tag = "1")]
    pub session: u32,
    #[prost(uint32, tag = "2")]
    pub user: u32,
    #[prost(string, tag = "3")]
    pub application: String,
    /// The id of the transaction that took the lease.
    #[prost(fixed64, tag = "4")]
    pub(super) lease: u64,
    /// Unix milliseconds of the oracle's clock.
    #[prost(uint64, tag = "5")]
    pub(super) expires_ms: u64,
    /// The LSN up to which changes have been sent, while the session is streaming.
    #[prost(fixed64, optional, tag = "6")]
    pub sent: Option<u64>,
}

impl Slot {
    /// The last position that the consumer has confirmed. Consumers compare it with their own, so nothing else moves it.
    pub fn confirmed_lsn(&self) -> Lsn {
        Lsn(self.confirmed.unwrap_or(self.position))
    }

    /// The transactions above this timestamp may still have to be sent.
    pub(super) fn read_from(&self) -> Timestamp {
        Lsn(self.position).last_included()
    }

    pub(super) fn confirm(&mut self, lsn: Lsn) {
        self.confirmed = Some(self.confirmed_lsn().max(lsn).0).filter(|confirmed| *confirmed < self.position);
        self.position = self.position.max(lsn.0);
    }

    /// Passes over history that has nothing for the consumer.
    pub(super) fn skip_to(&mut self, lsn: Lsn, has_backlog: bool) {
        self.confirmed = Some(self.confirmed_lsn().0);
        (self.position, self.backlog_at) = (self.position.max(lsn.0), has_backlog.then_some(lsn.0));
    }

    pub(super) fn add_reader(&mut self, options: &PluginOptions) {
        let reader =
            Reader { options: options.iter().cloned().map(|(name, value)| ReaderOption { name, value }).collect() };
        if self.readers.len() <= READERS_MAX && !self.readers.contains(&reader) {
            self.readers.push(reader);
            self.backlog_at = None;
        }
    }

    /// All options with which it has been read. It is empty if they are not known.
    pub(super) fn known_options(&self) -> Vec<PluginOptions> {
        let options = |reader: &Reader| reader.options.iter().cloned().map(|it| (it.name, it.value)).collect();
        self.readers.iter().filter(|_| self.readers.len() <= READERS_MAX).map(options).collect()
    }

    /// Fails if a consumer that begins at `start` asks for other changes than those by which the slot has passed over history.
    pub(super) fn check_nothing_skipped(&self, start: Lsn, options: &PluginOptions) -> SqlResult<()> {
        let (known, position) = (self.known_options(), Lsn(self.position));
        let is_known = known.iter().any(|earlier| selecting_options(earlier) == selecting_options(options));
        if is_known || known.is_empty() || self.read_from() <= start.last_included() {
            return Ok(());
        }
        let message = format!("cannot read replication slot \"{}\" from {start} with other options", self.name);
        Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(format!(
                "The slot has released the history up to {position}, which had no changes for its earlier options."
            ))
            .with_hint(format!(
                "To continue without that history, run SELECT pg_replication_slot_advance('{}', '{position}').",
                self.name
            )))
    }

    /// `pg_replication_slots.safe_wal_size`: how far the cluster's LSN may advance before the slot is lost.
    pub fn safe_distance(&self, now: Timestamp, retention: Duration) -> Option<i64> {
        let distance = retention.saturating_sub(self.lag(now)).as_millis() << Timestamp::COUNTER_BITS;
        i64::try_from(distance).ok().filter(|_| !self.is_lost)
    }

    pub fn holder_at(&self, now: Timestamp) -> Option<&Holder> {
        self.holder.as_ref().filter(|holder| holder.expires_ms > now.unix_ms())
    }

    pub fn lag(&self, now: Timestamp) -> Duration {
        age(self.read_from(), now)
    }

    pub fn is_far_behind(&self, now: Timestamp, retention: Duration) -> bool {
        self.lag(now) >= warning_age(retention)
    }

    /// `pg_replication_slots.wal_status`.
    pub fn status(&self, now: Timestamp, retention: Duration) -> &'static str {
        match self.lag(now) {
            _ if self.is_lost => "lost",
            lag if lag >= retention => "unreserved",
            _ if self.is_far_behind(now, retention) => "extended",
            _ => "reserved",
        }
    }

    /// True if its database or its session is gone. It then counts as dropped.
    pub(super) fn is_defunct(&self, now: Timestamp, catalog: &Catalog) -> bool {
        let is_kept = |holder: &Holder| holder.expires_ms + TEMPORARY_GRACE_MS > now.unix_ms();
        catalog.database_by_oid(Oid(self.database)).is_none()
            || self.is_temporary && !self.holder.as_ref().is_some_and(is_kept)
    }

    /// The owner of its protected timestamp.
    pub fn protection(&self) -> String {
        format!("{PROTECTION_PREFIX}{}", self.id)
    }

    pub(super) async fn protect(&self, service: &Service) -> SqlResult<()> {
        // A consumer names its publications only when it connects, so any table of the database may be read.
        let description = format!("replication slot \"{}\"", self.name);
        let scope = jobs::ProtectionScope { database: Oid(self.database), tables: Vec::new(), description };
        service.protect(&self.protection(), self.read_from(), &scope).await
    }

    pub(super) fn lost_error(&self) -> SqlError {
        let message = format!("cannot read from logical replication slot \"{}\"", self.name);
        SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(
                "This slot has been invalidated because it fell behind by more than cairn.change_stream_retention.",
            )
            .with_hint("Drop the slot, and copy the tables again.")
    }
}

/// Leaves out the options that decide only how changes are written.
fn selecting_options(options: &PluginOptions) -> BTreeSet<&(String, Option<String>)> {
    options
        .iter()
        .filter(|(name, _)| !name.starts_with("include-") && !FORMAT_OPTIONS.contains(&name.as_str()))
        .collect()
}

pub(super) fn warning_age(retention: Duration) -> Duration {
    WARNING_AGE.min(retention / 2)
}

fn span() -> Span {
    index_span(SLOTS, IndexId::PRIMARY)
}

fn key(name: &str) -> Key {
    let mut key = span().start.to_vec();
    put_bytes(&mut key, name.as_bytes());
    key.into()
}

fn decode(row: bytes::Bytes) -> SqlResult<Slot> {
    Slot::decode(row).map_err(|_| SqlError::new(sqlstate::DATA_CORRUPTED, "a replication slot cannot be decoded"))
}

/// All rows, including those of defunct slots.
pub(super) async fn read_all(txn: &Transaction) -> SqlResult<Vec<Slot>> {
    txn.reads().scan_span(span()).await?.into_iter().map(|row| decode(row.value)).collect()
}

/// Creates, changes or deletes a slot in a transaction. `change` gets the slot, unless it is defunct, and the transaction's
/// timestamp. The history of a slot that it deletes is released.
pub(super) async fn update<T>(
    service: &Service,
    name: &str,
    change: impl Fn(&mut Option<Slot>, Timestamp) -> SqlResult<T> + Sync,
) -> SqlResult<T> {
    let change = &change;
    let attempt = || async move {
        let txn = service.txn.begin(TxnOptions::default()).await?;
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        let stored =
            txn.reads().get(txn.snapshot(), &[key(name)], Some(lock)).await?.pop().flatten().map(decode).transpose()?;
        let (now, catalog) = (txn.timestamp().at, service.catalogs.at(txn.timestamp(), None).await?);
        let mut slot = stored.clone().filter(|slot| !slot.is_defunct(now, &catalog));
        let result = change(&mut slot, now)?;
        if slot != stored {
            txn.writes().put(key(name), slot.as_ref().map(|slot| slot.encode_to_vec().into()), slot.is_none())?;
        }
        txn.commit().await?;
        Ok((result, stored.filter(|stored| slot.is_none_or(|slot| slot.id != stored.id))))
    };
    let (result, deleted) = service.jobs.retry(attempt).await?;
    if let Some(deleted) = deleted
        && let Err(error) = service.protections.release(&deleted.protection()).await
    {
        tracing::debug!(%error, slot = name, "the history of a dropped slot will be released later");
    }
    Ok(result)
}
