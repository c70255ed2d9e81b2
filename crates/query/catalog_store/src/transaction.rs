//! The catalog that a session's statements see, and the version from which each part of it comes.
//!
//! # The rule
//!
//! A transaction reads rows at its snapshot, which may be older than the latest schema change. Its catalog is the committed
//! version at that snapshot, with these exceptions. Where two apply to one object, the earlier line wins.
//!
//! | part | comes from | taken | by |
//! | --- | --- | --- | --- |
//! | temporary objects, the transaction's DDL | the session | by the DDL statement | [`apply_changes`] |
//! | roles, owners, grants, policies, and the bodies of views and routines | the latest version | by each top-level statement | [`take_privileges`] |
//! | enum labels, the names of sequences | the latest version | once a change was announced | [`take_names`] |
//! | objects that were created or altered since | the latest version | once a statement needs one | [`take_definitions`] |
//!
//! A read AS OF SYSTEM TIME takes only the privileges, and needs each right both then and now. DDL under REPEATABLE READ acts
//! on the latest version, and the transaction's queries then [return to the snapshot](TransactionCatalog::return_to_snapshot).
//! When the snapshot moves to another version, the first line is carried over and the others are taken again.
//!
//! For example, a transaction has its snapshot at version 10. Version 11 revokes its right to read `a`, and creates `b`. Its
//! next statement takes the privileges of 11, so it cannot read `a`. If it names `b`, it takes that definition too, and finds
//! the table empty, because the rows are still those of the snapshot.
//!
//! # Invariants
//!
//! * Between transactions the catalog has no uncommitted change, and no part of a later version.
//! * A rollback, a savepoint and a restart return to a catalog that the session has held before.
//! * No part of a later version hides the transaction's own changes ([`Catalog::check_invariants`]).
//!
//! [`apply_changes`]: TransactionCatalog::apply_changes
//! [`take_privileges`]: TransactionCatalog::take_privileges
//! [`take_names`]: TransactionCatalog::take_names
//! [`take_definitions`]: TransactionCatalog::take_definitions

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, DescriptorKind, RelationKind, Table};
use env::BoxFuture;
use env::sync::Mutex;
use keyspace::{Timestamp, table_span};
use sqlstate::{SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use txn::{CatalogTimestamp, ScanSpec, StaleSnapshot, Transaction, TxnOptions, TxnResult};
use types::Oid;

use crate::{CatalogCache, SchemaAnnouncements, UsedTables};

/// A read of bounded staleness accepts privileges that are as stale as its rows, up to this limit.
const PRIVILEGE_STALENESS_MAX: Duration = Duration::from_secs(60);

/// The one owner of a session's catalog. Only the session's own task uses it; the lock exists because statements nest.
pub struct TransactionCatalog {
    cache: Arc<CatalogCache>,
    versions: Mutex<Versions>,
}

/// The catalog at a savepoint, or at the point to which a statement restarts.
#[derive(Clone)]
pub struct CatalogMark(Arc<Catalog>);

struct Versions {
    current: Arc<Catalog>,
    /// The catalog before the transaction began; `None` between transactions.
    before: Option<Arc<Catalog>>,
    /// The latest committed version, if the transaction has had a reason to fetch it.
    latest: Option<Arc<Catalog>>,
    /// [`SchemaAnnouncements::ended`] before `latest` or the snapshot was fetched, if that is known.
    known_through: Option<u64>,
    /// The last timestamp of this transaction whose version had to be read, with that version.
    settled: Option<CatalogTimestamp>,
}

impl TransactionCatalog {
    pub fn new(cache: Arc<CatalogCache>, catalog: Arc<Catalog>) -> TransactionCatalog {
        let versions = Versions { current: catalog, before: None, latest: None, known_through: None, settled: None };
        versions.check_invariants();
        TransactionCatalog { cache, versions: Mutex::new(versions) }
    }

    /// The catalog as the last statement saw or left it.
    pub fn current(&self) -> Arc<Catalog> {
        self.versions.lock().current.clone()
    }

    /// The catalog to which a rollback returns.
    pub fn before_transaction(&self) -> Arc<Catalog> {
        let versions = self.versions.lock();
        versions.before.as_ref().unwrap_or(&versions.current).clone()
    }

    // ---- the course of a transaction ----

    pub fn begin(&self) {
        self.update(|versions| (versions.before, versions.settled) = (Some(versions.current.clone()), None));
    }

    /// Records that the transaction has a new snapshot, which follows the first `ended` announcements. That count is unknown for
    /// an imported snapshot.
    pub fn note_snapshot(&self, ended: Option<u64>) {
        self.update(|versions| (versions.latest, versions.known_through) = (None, ended));
    }

    /// Ends the transaction. Its temporary objects stay with the session, which finds the rest in the next version. If the session
    /// `has_held_cursors`, its changes stay too, because a FETCH prints values without taking a snapshot.
    pub fn commit(&self, has_held_cursors: bool) {
        self.update(|versions| {
            let current = &versions.current;
            if !is_settled(current) {
                let is_needed = has_held_cursors || current.has_temporary_objects();
                versions.current = match self.cache.newest().filter(|_| !is_needed) {
                    Some(newest) => newest,
                    None => Arc::new(current.after_commit()),
                };
            }
            (versions.before, versions.latest) = (None, None);
        });
    }

    pub fn rollback(&self) {
        self.restart();
        self.update(|versions| (versions.before, versions.latest) = (None, None));
    }

    /// Returns to the beginning of the transaction, for another attempt.
    pub fn restart(&self) {
        self.restore(CatalogMark(self.before_transaction()));
    }

    pub fn mark(&self) -> CatalogMark {
        CatalogMark(self.current())
    }

    /// Returns to a mark, unless the transaction has ended meanwhile.
    pub fn restore(&self, mark: CatalogMark) {
        self.update(|versions| {
            if versions.before.is_some() {
                versions.current = mark.0;
            }
        });
    }

    // ---- the snapshot, and the transaction's own changes ----

    /// Moves to the version that holds at `timestamp`.
    pub async fn move_to(&self, timestamp: CatalogTimestamp) -> TxnResult<Arc<Catalog>> {
        let (held, timestamp) = {
            let versions = self.versions.lock();
            let settled = versions.settled.filter(|settled| settled.at == timestamp.at && versions.before.is_some());
            (versions.current.clone(), settled.unwrap_or(timestamp))
        };
        let catalog = self.cache.at(timestamp, Some(&held)).await?;
        if timestamp.unsettled {
            let settled = CatalogTimestamp { at: timestamp.at, catalog: catalog.base(), unsettled: false };
            self.update(|versions| versions.settled = Some(settled));
        }
        Ok(if Arc::ptr_eq(&held, &catalog) { catalog } else { self.replace(catalog) })
    }

    /// Like [`TransactionCatalog::move_to`], but it discards the parts of later versions even if the version stays. DDL starts
    /// from this catalog.
    pub fn reset_to(&self, timestamp: CatalogTimestamp) -> BoxFuture<'_, TxnResult<Arc<Catalog>>> {
        Box::pin(async move { Ok(self.replace(self.cache.to_change(timestamp, Some(&self.current())).await?)) })
    }

    /// Installs the catalog that a DDL statement has made from the current one.
    pub fn apply_changes(&self, changed: Arc<Catalog>) {
        self.replace(changed);
    }

    /// Like [`TransactionCatalog::apply_changes`], for a statement that has turned the latest version `before` into `changed`,
    /// in a transaction whose queries continue at `snapshot`. Fails with 40001 if its changes cannot be shown there.
    ///
    /// The rest of the enclosing statement runs under the result, so it says whether it `had_later_privileges`.
    pub fn return_to_snapshot<'a>(
        &'a self,
        snapshot: CatalogTimestamp,
        before: &'a Catalog,
        changed: &'a Catalog,
        had_later_privileges: bool,
    ) -> BoxFuture<'a, SqlResult<()>> {
        let conflict = |detail| {
            SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_detail(detail).with_hint(TRY_AGAIN)
        };
        Box::pin(async move {
            let then = self.cache.at(snapshot, None).await?;
            if let Some(table) = changed.rewritten_since(&then, before) {
                return Err(conflict(format!("Table \"{}\" was rewritten by a concurrent transaction.", table.name)));
            }
            let mut shown = changed.shown_at(&then);
            if !changed.own_changes_fit(&shown, &then) {
                let detail = "A related table or composite type was changed by a concurrent transaction.";
                return Err(conflict(detail.to_owned()));
            }
            let latest = self.cache.latest(None).await?;
            shown.withhold_newer_rights(&then, &latest);
            if had_later_privileges {
                shown = shown.with_privileges_of(&latest, false).unwrap_or(shown);
            }
            self.replace_by_mixed(shown);
            Ok(())
        })
    }

    // ---- the parts of later versions ----

    /// True if `announcements` show that the latest version may have changed since it was fetched.
    #[inline]
    pub fn needs_refresh(&self, announcements: &SchemaAnnouncements) -> bool {
        announcements.is_pending || self.versions.lock().known_through != Some(announcements.ended)
    }

    /// Fetches the latest version if that is [needed](TransactionCatalog::needs_refresh). Otherwise no message is sent.
    pub async fn refresh_latest(&self, announcements: SchemaAnnouncements) -> TxnResult<()> {
        if self.needs_refresh(&announcements) {
            let latest = Box::pin(self.cache.latest(None)).await?;
            self.update(|versions| {
                (versions.latest, versions.known_through) = (Some(latest), Some(announcements.ended))
            });
        }
        Ok(())
    }

    /// The version that [`TransactionCatalog::refresh_latest`] has fetched, without the session's changes.
    pub fn known_latest(&self) -> Option<Arc<Catalog>> {
        self.versions.lock().latest.clone()
    }

    /// Takes the enum labels and the names of sequences from the [known latest](TransactionCatalog::known_latest) version.
    /// Unless `follows_renames` it takes only new labels: a dump must print the names that it has seen in the schema.
    pub fn take_names(&self, follows_renames: bool) {
        let Some(latest) = self.known_latest() else { return };
        let current = self.current();
        let renamed = if follows_renames { current.with_sequence_names_of(&latest) } else { None };
        let labelled = renamed.as_ref().unwrap_or(&*current).with_labels_of(&latest, follows_renames);
        if let Some(catalog) = labelled.or(renamed) {
            self.replace_by_mixed(catalog);
        }
    }

    /// Takes the privileges of the latest version, for a statement of `role`. `stale` is the bound of a read of bounded staleness.
    ///
    /// That costs a request to the oracle only if `announcements` show a change. No privilege can be revoked from a superuser.
    pub async fn take_privileges(
        &self,
        txn: &Transaction,
        role: Oid,
        stale: Option<StaleSnapshot>,
        announcements: impl FnOnce() -> SchemaAnnouncements + Send,
    ) -> TxnResult<()> {
        let current = self.current();
        if current.is_superuser(role) && self.cache.newest().is_some_and(|newest| newest.is_superuser(role)) {
            return Ok(());
        }
        let latest = match stale.filter(|stale| txn.is_historic() && stale.timestamp.at == txn.timestamp().at) {
            Some(stale) => self.recent_version(stale.bound).await?,
            None => self.cache.current(None, announcements()).await?,
        };
        let Some(mut catalog) = current.with_privileges_of(&latest, txn.is_historic()) else { return Ok(()) };
        // A read of the past needs the rights of its own time and of the present, but not those of a version in between.
        if txn.is_historic() && current.has_later_privileges() {
            let stored = self.reset_to(txn.timestamp()).await?;
            let Some(rebuilt) = stored.with_privileges_of(&latest, true) else { return Ok(()) };
            catalog = rebuilt;
        }
        self.replace_by_mixed(catalog);
        Ok(())
    }

    fn recent_version(&self, staleness: Duration) -> BoxFuture<'_, TxnResult<Arc<Catalog>>> {
        Box::pin(async move {
            let recent = self.cache.client().stale_snapshot(staleness.min(PRIVILEGE_STALENESS_MAX)).await?;
            self.cache.at(recent.timestamp, None).await
        })
    }

    /// Takes the objects that were created or altered in `latest`, which has the session's own changes. A
    /// relation keeps its definition if the transaction has `used` it, or if the new one does not fit the rows of the snapshot.
    pub fn take_definitions<'a>(
        &'a self,
        latest: &'a Catalog,
        txn: &'a Transaction,
        used: &'a UsedTables,
    ) -> BoxFuture<'a, TxnResult<Arc<Catalog>>> {
        assert!(!txn.is_historic(), "a read of the past has the definitions of its time");
        Box::pin(async move {
            let used: Vec<Oid> = used.uses().iter().map(|(table, _)| table.oid).collect();
            let (mut extended, added) = self.current().extended_by(latest, &used);
            for table in added {
                // A bulk load writes a new table's rows ahead of its commit, so the snapshot could show a part of them.
                if self.has_rows_at(&table, txn.timestamp().at).await? {
                    extended.remove(DescriptorKind::Relation, table.oid);
                }
            }
            Ok(self.replace_by_mixed(extended))
        })
    }

    async fn has_rows_at(&self, table: &Table, timestamp: Timestamp) -> TxnResult<bool> {
        let RelationKind::Table { storage } = &table.kind else { return Ok(false) };
        let txn = self.cache.client().begin(TxnOptions { as_of: Some(timestamp), ..TxnOptions::default() }).await?;
        let spec = ScanSpec { rows_max: 1, ..ScanSpec::new(txn.snapshot(), table_span(*storage)) };
        let rows = txn.reads().scan(spec).next_page().await?;
        txn.commit().await?;
        Ok(!rows.is_empty())
    }

    fn replace_by_mixed(&self, catalog: Catalog) -> Arc<Catalog> {
        if cfg!(debug_assertions) {
            catalog.check_invariants();
        }
        self.replace(Arc::new(catalog))
    }

    fn replace(&self, catalog: Arc<Catalog>) -> Arc<Catalog> {
        self.update(|versions| versions.current = catalog.clone());
        catalog
    }

    /// Every change of the state passes through here.
    fn update(&self, change: impl FnOnce(&mut Versions)) {
        let versions = &mut *self.versions.lock();
        change(versions);
        if cfg!(debug_assertions) {
            versions.check_invariants();
        }
    }
}

impl Versions {
    fn check_invariants(&self) {
        let outside = self.before.as_ref().unwrap_or(&self.current);
        assert!(is_settled(outside), "no uncommitted change or later part outlives its transaction");
        if let Some(latest) = &self.latest {
            assert!(self.before.is_some(), "only a transaction falls behind the latest version");
            assert!(is_settled(latest) && !latest.has_temporary_objects(), "the latest version is a committed one");
        }
    }
}

/// True if the catalog is one committed version, apart from temporary objects.
fn is_settled(catalog: &Catalog) -> bool {
    !catalog.has_own_changes() && !catalog.mixes_versions()
}
