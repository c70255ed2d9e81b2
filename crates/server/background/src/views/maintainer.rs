//! Runs the rounds of one view, each a transaction in a session of the view's owner.
//!
//! Running the whole query is always right, so it is the response to everything that a round cannot do: a large source
//! with new storage, a changed definition, lost history, a change too large for memory, or any other error.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Table, VIEW_SETTINGS};
use env::BoxFuture;
use executor::Context;
use executor::incremental::{self, Progress, RowChanges, ViewPlan};
use gateway::Server;
use gateway::idle_views::IdleView;
use keyspace::Timestamp;
use sql::session::{JobSession, view_settings};
use sqlstate::{SqlError, SqlResult};
use txn::CatalogTimestamp;
use types::Oid;

use super::inheritance::continue_from_parent;
use crate::owner::owner_and_database;
use crate::stored_error::stored_error;

const SETTINGS: &str = "SET default_transaction_read_only = off; SET ROLE NONE";

pub(super) const REFRESH_HINT: &str = "REFRESH MATERIALIZED VIEW shows them.";

/// How long a round waits for a lock, unless a REFRESH has a timeout of its own.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// An interval whose changes exceed the memory is divided down to this length.
const INTERVAL_MS_MIN: u64 = 250;

/// From this lag on, the search for changes may take long, and the job may not have protected their history yet.
const LONG_LAG_MS: u64 = 5000;

/// How long a view waits for a transaction that has not written to its sources, but still may.
const WRITER_GRACE_MS: u64 = 10_000;

pub(super) struct Maintainer {
    /// Rounds stay below the timestamps of open writers, which their reads would otherwise push.
    pub spares_writers: bool,
    server: Arc<Server>,
    view: Oid,
    lock_timeout: Duration,
    /// The session, with the OIDs of its role and its database, and the view's settings. It has no open transaction.
    session: Option<(JobSession, ([Oid; 2], Option<String>))>,
    plan: Option<Arc<ViewPlan>>,
    /// The longest interval of history that the next round processes.
    interval_ms: u64,
}

pub(super) enum Round {
    /// The view may still be before the wanted timestamp.
    Done {
        progress: Progress,
        had_changes: bool,
    },
    Recomputed,
    /// The view was dropped or emptied, or is no longer incremental.
    Obsolete,
}

impl Maintainer {
    pub fn new(server: &Arc<Server>, view: Oid, lock_timeout: Option<Duration>) -> Maintainer {
        let lock_timeout = lock_timeout.unwrap_or(LOCK_TIMEOUT);
        let (server, interval_ms) = (server.clone(), u64::MAX);
        Maintainer { spares_writers: false, server, view, lock_timeout, session: None, plan: None, interval_ms }
    }

    /// The relations that the last round has read.
    pub fn sources(&self) -> &[Table] {
        self.plan.as_ref().map_or(&[][..], |plan| &plan.circuit.sources[..])
    }

    /// Moves the view towards `until`. If no source has changed and it is less than `idle_lag` behind, nothing is written.
    pub fn advance(&mut self, until: CatalogTimestamp, idle_lag: Duration) -> BoxFuture<'_, SqlResult<Round>> {
        Box::pin(async move {
            let catalog = self.server.catalogs.latest(None).await?;
            let Some(view) = self.find(&catalog) else { return Ok(Round::Obsolete) };
            let identity = ([view.owner, view.database], view.option(VIEW_SETTINGS).map(str::to_owned));
            let mut session = match self.session.take() {
                Some((session, known)) if known == identity => session,
                _ => {
                    self.plan = None;
                    let mut session = open_session(&self.server, &catalog, &view).await?;
                    let settings = format!("SET lock_timeout = {}", self.lock_timeout.as_millis());
                    session.run(&settings).await?;
                    session
                }
            };
            let outcome = self.advance_in(&mut session, &view, until, idle_lag).await;
            match outcome {
                Ok(_) => self.session = Some((session, identity)),
                Err(_) => session.close().await,
            }
            outcome
        })
    }

    fn find(&self, catalog: &Catalog) -> Option<Table> {
        catalog.table(self.view).filter(|view| view.is_maintained()).cloned()
    }

    async fn advance_in(
        &mut self,
        session: &mut JobSession,
        view: &Table,
        until: CatalogTimestamp,
        idle_lag: Duration,
    ) -> SqlResult<Round> {
        let reason = loop {
            session.run("BEGIN").await?;
            let error = match Box::pin(self.apply_changes(session, until, idle_lag)).await {
                Ok(round) => return session.run("COMMIT").await.map(|_| round),
                Err(error) if is_temporary(&error) => return Err(error),
                Err(error) => error,
            };
            session.run("ROLLBACK").await?;
            if error.state() != sqlstate::OUT_OF_MEMORY || self.interval_ms <= INTERVAL_MS_MIN {
                break error;
            }
            self.interval_ms /= 4;
        };
        self.interval_ms = u64::MAX;
        session.run("BEGIN").await?;
        session.recompute_view(view).await?;
        session.run("COMMIT").await?;
        let reason = stored_error(&self.server, view.database, reason, REFRESH_HINT);
        tracing::info!(view = view.name, %reason, "computed an incremental view from its whole query");
        Ok(Round::Recomputed)
    }

    async fn apply_changes(
        &mut self,
        session: &JobSession,
        mut until: CatalogTimestamp,
        idle_lag: Duration,
    ) -> SqlResult<Round> {
        let (ctx, server) = (session.executor().await?, self.server.clone());
        let Some(view) = self.find(&ctx.shared.catalog) else { return Ok(Round::Obsolete) };
        let Some(mut progress) = Progress::read(&ctx, &view).await? else {
            let progress = Box::pin(continue_from_parent(&server, session, &ctx, &view)).await?;
            let progress = progress.ok_or_else(|| outdated("the view has no timestamp"))?;
            return Ok(Round::Done { progress, had_changes: true });
        };
        let (idle_views, client) = (&server.job_service()?.idle_views, &server.config.txn);
        // A caller that permits no lag wants the timestamp stored.
        let after = if idle_lag.is_zero() { progress.at } else { idle_views.timestamp(view.oid, progress.at) };
        if after >= until.at {
            return Ok(Round::Done { progress, had_changes: false });
        }
        let old = self.plan_at(&ctx, &view, after, until).await?;
        if self.spares_writers {
            let since = Timestamp::new(until.at.unix_ms().saturating_sub(WRITER_GRACE_MS), 0);
            let tables = old.circuit.sources.iter().filter_map(|source| source.storage()).collect();
            let oldest = gateway::requests::oldest_writer(&server, view.database, since, tables).await;
            until.at = until.at.min(Timestamp(oldest.0.saturating_sub(1)));
            if until.at <= after {
                return Ok(Round::Done { progress, had_changes: false });
            }
        }
        let lag_ms = until.at.unix_ms() - after.unix_ms();
        let at =
            if lag_ms > self.interval_ms { Timestamp::new(after.unix_ms() + self.interval_ms, 0) } else { until.at };
        let limit_ms = self.interval_ms;
        let new = self.plan_at(&ctx, &view, at, until).await?;
        ddl::check_view_constraints(&view, &new.circuit)?;
        if !progress.fits(&old.circuit)
            || old.circuit.signature != new.circuit.signature
            || !new.circuit.has_functions_of(&ctx.shared.catalog)
        {
            return Err(outdated("a definition that the query uses has changed"));
        }
        // An open reader holds back garbage collection.
        let _history = if lag_ms < LONG_LAG_MS { None } else { Some(old.reader_at(&ctx, client, after).await?) };
        // If memory runs out, the caller divides the length that was tried.
        self.interval_ms = limit_ms.min(lag_ms.max(INTERVAL_MS_MIN));
        let changes = RowChanges::read(&ctx, client, &view, (&old.circuit, &new.circuit), (after, at)).await?;
        let had_changes = !changes.is_empty() || old.circuit.member_signatures != new.circuit.member_signatures;
        if had_changes || Duration::from_millis(until.at.unix_ms() - progress.at.unix_ms()) >= idle_lag {
            session.lock_for_writing(&ctx.shared.catalog, &view).await?;
            progress.lock(&ctx, &view).await?;
            if had_changes {
                let readers = [old.reader_at(&ctx, client, after).await?, new.reader_at(&ctx, client, at).await?];
                let _ban = session.ban_table_reads();
                incremental::apply(&ctx, &view, &readers, &changes).await?;
            }
            progress.advance(&ctx, &view, &new.circuit, at)?;
        } else {
            idle_views.insert(IdleView { view: view.oid, stored: progress.at, unchanged_until: at });
        }
        self.interval_ms = limit_ms.saturating_mul(2);
        Ok(Round::Done { progress, had_changes })
    }

    /// The plan under the catalog of `at`, which is not after `until`.
    async fn plan_at(
        &mut self,
        ctx: &Context,
        view: &Table,
        at: Timestamp,
        until: CatalogTimestamp,
    ) -> SqlResult<Arc<ViewPlan>> {
        let catalog = match until.unsettled || until.catalog > at {
            true => self.server.catalog_as_of(at).await?,
            false => self.server.catalogs.at(until, None).await?,
        };
        if let Some(plan) = self.plan.as_ref().filter(|plan| plan.catalog.base() == catalog.base()) {
            return Ok(plan.clone());
        }
        let plan = Arc::new(ViewPlan::new(ctx, catalog, view)?);
        self.plan = Some(plan.clone());
        self.load_statistics().await?;
        Ok(plan)
    }

    /// Makes the statistics of the sources known to this node, which may run no other query on them.
    pub async fn load_statistics(&self) -> SqlResult<()> {
        for source in self.sources() {
            self.server.statistics.stored(source).await?;
        }
        Ok(())
    }
}

/// A session of the view's owner, whatever the defaults of that role and of the database are.
pub(super) async fn open_session(server: &Arc<Server>, catalog: &Catalog, view: &Table) -> SqlResult<JobSession> {
    let ((user, database), settings) = (owner_and_database(catalog, view)?, view_settings(catalog, view)?);
    let mut session = JobSession::open(server, user, database, &settings).await?;
    session.run(SETTINGS).await?;
    Ok(session)
}

/// True if the same round may succeed later.
pub(super) fn is_temporary(error: &SqlError) -> bool {
    jobs::is_transient(error) || matches!(error.state(), sqlstate::LOCK_NOT_AVAILABLE | sqlstate::QUERY_CANCELED)
}

fn outdated(reason: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, reason)
}
