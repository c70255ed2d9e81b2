//! Hands a feed's messages to its sink, and shows in the job why it cannot.

use std::time::Duration;

use catalog::Catalog;
use env::Backoff;
use jobs::{JobError, Lease};
use sqlstate::{SqlError, SqlResult};

use super::definition::Feed;
use super::outbox::{Next, Outbox};
use super::sink::{self, Message, Sink};
use crate::service::Service;

/// The pause after a failure doubles between these.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

pub(super) struct Delivery<'s> {
    service: &'s Service,
    lease: Lease,
    sink: Box<dyn Sink>,
    outbox: Outbox,
    feed: &'s Feed,
    pub skipped: Option<Skipped>,
    /// It has paused while the job shows an error.
    backoff: Backoff,
    /// True once a table of the feed has had constraints.
    is_constrained: bool,
}

/// The rows that a feed has left out. It is part of the checkpoint.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Skipped {
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// The error of the last one.
    #[prost(string, tag = "2")]
    pub last: String,
}

impl<'s> Delivery<'s> {
    pub fn new(
        service: &'s Service,
        lease: Lease,
        sink: Box<dyn Sink>,
        feed: &'s Feed,
        skipped: Option<Skipped>,
    ) -> Self {
        let backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        Delivery { service, lease, sink, outbox: Outbox::new(), feed, skipped, backoff, is_constrained: false }
    }

    /// Call it for each version of the catalog whose rows are sent.
    pub fn note_constraints(&mut self, catalog: &Catalog) {
        let mut tables = self.feed.tables_in(catalog).into_iter().flat_map(|named| catalog.partition_tree(named));
        self.is_constrained |= tables.any(|table| table.is_constrained());
    }

    /// The form in which an error may be stored in the system range, and logged.
    pub fn stored_error(&mut self, error: SqlError) -> SqlError {
        if let Some(catalog) = self.service.catalogs.newest() {
            self.note_constraints(&catalog);
        }
        if self.is_constrained { txn::without_values(error) } else { error }
    }

    /// Queues the messages of one change. If they cannot be computed, the row is treated like one that the sink refuses.
    pub async fn add(&mut self, compute: impl Fn() -> SqlResult<Vec<Message>> + Send) -> SqlResult<()> {
        let messages = loop {
            let outcome = compute();
            match outcome {
                Ok(messages) => break messages,
                // The node is short of memory, which is no fault of the row.
                Err(error) if error.state() == sqlstate::OUT_OF_MEMORY => {
                    self.flush().await?;
                    self.wait(error).await?;
                }
                Err(error) => {
                    self.flush().await?;
                    if self.skip_or_wait(error).await? {
                        return Ok(());
                    }
                }
            }
        };
        messages.into_iter().for_each(|message| self.outbox.push(message));
        while self.outbox.is_full() {
            self.attempt().await?;
        }
        Ok(())
    }

    /// Tries until the sink has taken all messages.
    pub async fn flush(&mut self) -> SqlResult<()> {
        while !self.outbox.is_empty() {
            self.attempt().await?;
        }
        Ok(())
    }

    async fn attempt(&mut self) -> SqlResult<()> {
        self.feed.check_privileges(&*self.service.catalogs.latest(None).await?)?;
        let (first, batch) = self.outbox.batch();
        let outcome = sink::send(&self.service.env, &mut *self.sink, first, batch).await;
        if outcome.is_ok() && self.backoff.has_paused() {
            self.backoff.reset();
            self.service.jobs.update(self.lease, |update| update.job.error = None).await?;
        }
        match self.outbox.settle(outcome) {
            Next::Continue => {}
            Next::Wait(error) => {
                let error = self.stored_error(error);
                self.wait(error).await?;
            }
            Next::BadRow(error) => {
                if self.skip_or_wait(error).await? {
                    self.outbox.skip();
                }
            }
        }
        Ok(())
    }

    /// Returns true if the row that `error` names is left out.
    async fn skip_or_wait(&mut self, error: SqlError) -> SqlResult<bool> {
        let (job, error) = (self.lease.job, self.stored_error(error));
        if !self.feed.skips_bad_rows {
            let hint = format!("To leave out such rows, run ALTER CHANGEFEED {job} SET (on_error = 'skip').");
            return self.wait(error.with_hint(hint)).await.map(|()| false);
        }
        let skipped = self.skipped.get_or_insert_default();
        (skipped.count, skipped.last) = (skipped.count + 1, JobError::from(&error).to_text());
        tracing::warn!(job, error = skipped.last.as_str(), "a change feed has skipped a row");
        Ok(true)
    }

    async fn wait(&mut self, error: SqlError) -> SqlResult<()> {
        let error = JobError::from(&error);
        tracing::warn!(job = self.lease.job, error = error.to_text(), "a change feed cannot deliver");
        self.service.jobs.update(self.lease, |update| update.job.error = Some(error.clone())).await?;
        self.service.env.sleep(self.backoff.next_pause()).await;
        Ok(())
    }
}
