//! Copies the new tables of a subscription, and then follows its slot.

use std::convert::Infallible;
use std::time::Duration;

use catalog::{Catalog, SubscriptionDescriptor};
use env::sync::Mutex;
use env::{Env, Mono};
use external::ExternalDir;
use futures::{FutureExt, TryStreamExt};
use sqlstate::{SqlError, SqlResult};
use txn::TxnClient;
use types::Oid;
use types::datetime::from_unix_micros;

use super::apply::Applier;
use super::connection::{Connection, lost};
use super::message::{Content, Frame, feedback};
use super::progress::Progress;
use super::publisher::{PublishedTable, Publisher};
use super::session::{LocalSession, local_columns};
use super::status::Status;
use crate::Lsn;

/// A local transaction takes in further transactions of the publisher for this long, if they have arrived.
const BATCH_TIME: Duration = Duration::from_millis(100);

const FEEDBACK_INTERVAL: Duration = Duration::from_secs(5);

/// PostgreSQL's `wal_receiver_timeout`.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub struct Worker<'a> {
    pub env: &'a Env,
    pub txn: &'a TxnClient,
    pub external_dir: Option<&'a ExternalDir>,
    pub catalog: &'a Catalog,
    pub subscription: &'a SubscriptionDescriptor,
    pub status: &'a Mutex<Status>,
}

/// What the worker knows of its exchange with the publisher.
struct Exchange {
    heard_at: Mono,
    reported: Lsn,
    reported_at: Mono,
    /// When the open local transaction began.
    opened_at: Mono,
    /// The transactions up to this commit LSN are applied one at a time.
    singly_until: Lsn,
}

impl Worker<'_> {
    /// Runs until an error. The session may then be within a failed transaction.
    pub async fn run(&self, session: &mut dyn LocalSession) -> SqlResult<Infallible> {
        self.copy_tables(session).await?;
        let mut singly_until = Lsn::default();
        loop {
            let progress = Progress::load(self.txn, self.subscription.oid).await?;
            let mut publisher = self.connect(session.id()).await?;
            publisher
                .start_replication(self.subscription.slot.as_deref().unwrap_or_default(), progress.applied)
                .await?;
            let mut applier = Applier::new(session, self.subscription, &progress);
            let now = self.env.now();
            let mut exchange =
                Exchange { heard_at: now, reported: Lsn(0), reported_at: now, opened_at: now, singly_until };
            let Err(error) = self.follow(&mut publisher.connection, &mut applier, &mut exchange).await;
            // The transactions before a failing one must be applied, so that it can be skipped or its cause removed.
            let failing = applier.current.unwrap_or(applier.reached);
            if jobs::is_transient(&error) || !applier.is_open() || failing <= singly_until {
                return Err(error);
            }
            singly_until = failing;
            session.run("ROLLBACK; DEALLOCATE ALL").await?;
            publisher.close().await;
            // The publisher needs a moment to release the slot.
            self.env.sleep(BATCH_TIME).await;
        }
    }

    async fn connect(&self, session: u32) -> SqlResult<Publisher> {
        let publisher = Publisher::connect(self.env, self.external_dir, self.catalog, self.subscription).await?;
        self.status.lock().session = Some(session);
        Ok(publisher)
    }

    async fn copy_tables(&self, session: &mut dyn LocalSession) -> SqlResult<()> {
        let progress = Progress::load(self.txn, self.subscription.oid).await?;
        let pending =
            self.subscription.tables.iter().filter(|it| it.copy_data && !progress.copied.contains_key(&it.table));
        let pending: Vec<_> = pending.filter_map(|subscribed| self.catalog.table(subscribed.table)).collect();
        let Some(first) = pending.first() else { return Ok(()) };
        self.status.lock().copying = Some(first.oid.0);
        let mut publisher = self.connect(session.id()).await?;
        let snapshot = publisher.begin_snapshot().await?;
        let published = publisher.tables().await?;
        for table in pending {
            self.status.lock().copying = Some(table.oid.0);
            let (schema, name) = (self.catalog.schema_name(table.schema), table.name.as_str());
            let found = published.binary_search_by_key(&(schema, name), |it| (&it.schema, &it.name));
            let message = || format!("table \"{schema}.{name}\" not found on publisher");
            let source = &published[found.map_err(|_| SqlError::new(sqlstate::UNDEFINED_OBJECT, message()))?];
            local_columns(table, schema, source.columns.iter())?;
            self.copy_table(session, &mut publisher, source, table.oid, snapshot).await?;
            self.status.lock().error = None;
        }
        publisher.close().await;
        self.status.lock().copying = None;
        Ok(())
    }

    async fn copy_table(
        &self,
        session: &mut dyn LocalSession,
        publisher: &mut Publisher,
        source: &PublishedTable,
        table: Oid,
        snapshot: Lsn,
    ) -> SqlResult<()> {
        session.unpin_names();
        session.pin_name(self.catalog, table);
        session.run("BEGIN").await?;
        let (name, mut rows) = (source.sql_name(), publisher.copy(source).await?);
        if source.columns.is_empty() {
            // COPY takes no empty list of columns. Each row is one line break.
            while let Some(lines) = rows.try_next().await? {
                let insert = format!("INSERT INTO {name} SELECT FROM pg_catalog.generate_series(1, {})", lines.len());
                session.run(&insert).await?;
            }
        } else {
            session.copy(&format!("COPY {name} ({}) FROM STDIN", source.column_list()), rows).await?;
        }
        let (txn, _) = session.transaction().await?;
        Progress::record_copy(&txn, self.subscription.oid, table, snapshot).await?;
        drop(txn);
        session.run("COMMIT").await
    }

    async fn follow(
        &self,
        from: &mut Connection,
        applier: &mut Applier<'_>,
        exchange: &mut Exchange,
    ) -> SqlResult<Infallible> {
        loop {
            if !applier.is_open() {
                exchange.opened_at = self.env.now();
            }
            let may_commit = applier.is_open() && applier.current.is_none();
            let is_due =
                self.env.now().since(exchange.opened_at) >= BATCH_TIME || applier.stored <= exchange.singly_until;
            let data = match may_commit {
                true if is_due => None,
                true => from.copy_data().now_or_never(),
                false => self.env.timeout(FEEDBACK_INTERVAL, from.copy_data()).await,
            };
            let mut wants_reply = false;
            match data {
                Some(data) => {
                    let frame = Frame::decode(data?.ok_or_else(|| lost("data stream from publisher has ended"))?)?;
                    wants_reply = self.receive(frame, applier).await?;
                    exchange.heard_at = self.env.now();
                }
                None if may_commit => {
                    applier.commit().await?;
                    (self.status.lock().error, exchange.heard_at) = (None, self.env.now());
                }
                None => {}
            }
            self.report(from, applier, exchange, wants_reply).await?;
        }
    }

    /// Returns true if the publisher asks for a reply.
    async fn receive(&self, frame: Frame, applier: &mut Applier<'_>) -> SqlResult<bool> {
        let wants_reply = match frame.content {
            Content::Message(message) => applier.apply(message).await.map(|()| false)?,
            Content::Keepalive { position, wants_reply } => applier.skip_to(position).await.map(|()| wants_reply)?,
        };
        let mut status = self.status.lock();
        status.received = Some(applier.current.unwrap_or(applier.reached).0);
        (status.sent_at, status.received_at) = (Some(frame.sent_at), Some(self.now()));
        Ok(wants_reply)
    }

    /// Tells the publisher the position below which it may discard changes.
    async fn report(
        &self,
        to: &mut Connection,
        applier: &mut Applier<'_>,
        exchange: &mut Exchange,
        is_asked: bool,
    ) -> SqlResult<()> {
        let (now, position) = (self.env.now(), if applier.is_open() { applier.stored } else { applier.reached });
        let silence = now.since(exchange.heard_at);
        if silence >= SILENCE_MAX {
            return Err(lost("terminating logical replication worker due to timeout"));
        }
        if position <= exchange.reported && !is_asked && now.since(exchange.reported_at) < FEEDBACK_INTERVAL {
            return Ok(());
        }
        let has_advanced = Lsn::default() < exchange.reported && exchange.reported < position;
        (exchange.reported, exchange.reported_at) = (position.max(exchange.reported), now);
        to.send_copy_data(&feedback(exchange.reported, self.now(), silence >= FEEDBACK_INTERVAL)).await?;
        let mut status = self.status.lock();
        (status.reported, status.reported_at) = (Some(exchange.reported.0), Some(self.now()));
        // While the publisher has no changes, no commit shows that the worker has recovered.
        if !applier.is_open() && (has_advanced || silence >= FEEDBACK_INTERVAL) {
            status.error = None;
        }
        Ok(())
    }

    fn now(&self) -> i64 {
        from_unix_micros(self.env.wall_micros())
    }
}
