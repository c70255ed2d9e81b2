//! Portals: statements with their parameters, and how far they have run. SQL's cursors are portals too.
//!
//! A portal that is fetched piece by piece keeps its operators in the middle of their work, as a future that owns the plan
//! and hands over batches ([`RunningQuery`]). Between them it stands still: rows that nobody asks for are not locked.
//! Statements that change rows run to their end at the first Execute.
//!
//! A query that locks cannot run again once a row of it has left. Under READ COMMITTED, which is not to fail for a newer version,
//! it rechecks such rows one by one; if it joins tables, it locks all its rows before the first one leaves ([`Session::start_query`]).
//!
//! Later statements of the transaction must not change what a portal still reads. Its scans keep their view of the
//! transaction's own writes, but operators that have not started have none yet: before a statement writes, or reads at
//! another number, open portals are read to their end into memory ([`RunningQuery::settle`]).

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use env::Budget;
use expr::{Datum, Row};
use tokio::sync::{Notify, mpsc};
use txn::Isolation;

use super::Session;
use super::block::Block;
use super::prepared::{Planned, Prepared};
use super::run::{Limit, Started, TRIES_MAX};
use super::stored_result::StoredResult;
use catalog::Retry;
use catalog::SqlError;
use catalog::SqlResult;
use executor::{Context, Demand, HeldRows, OnNewer};
use planner::plan::Field;

pub(crate) struct Portal {
    pub prepared: Arc<Prepared>,
    /// What the client was told at Parse.
    pub promised: Option<Arc<Planned>>,
    pub params: Vec<Datum>,
    pub progress: Progress,
    /// `DECLARE`: with its name and options for `pg_cursors`.
    pub cursor: Option<Cursor>,
    /// Savepoints that were open when it was made, without those released since. `None`: a cursor that has outlived its
    /// transaction.
    depth: Option<usize>,
}

pub(crate) enum Progress {
    NotStarted,
    Running {
        query: RunningQuery,
        planned: Arc<Planned>,
    },
    /// It has run to its end, and its rows are fetched with a row limit.
    Stored(Box<StoredResult>),
    /// All its rows have been given out.
    Done,
}

pub(crate) struct Cursor {
    pub hold: bool,
    /// Rows behind the position are kept, to go back to.
    pub scroll: bool,
    pub binary: bool,
    pub declared_at: i64,
    /// All rows read so far, if it can go back; else none.
    pub seen: Option<HeldRows>,
    /// Rows before the position: 0 is before the first row, n is on the nth.
    pub position: u64,
    pub fields: Vec<Field>,
}

impl Cursor {
    /// Does it stand after the last row already, `ahead` rows further than its position says?
    pub fn at_end(&self, ahead: u64) -> bool {
        self.seen.as_ref().is_some_and(|seen| self.position + ahead > seen.len() as u64)
    }
}

impl Portal {
    pub fn new(prepared: Arc<Prepared>, promised: Option<Arc<Planned>>, params: Vec<Datum>, depth: usize) -> Portal {
        Portal { prepared, promised, params, progress: Progress::NotStarted, cursor: None, depth: Some(depth) }
    }

    /// Was it made after the last of so many savepoints?
    pub fn is_after(&self, savepoints: usize) -> bool {
        self.depth.is_some_and(|depth| depth >= savepoints)
    }

    /// Savepoints were released, and so many are left.
    pub fn release(&mut self, savepoints: usize) {
        self.depth = self.depth.map(|depth| depth.min(savepoints));
    }

    fn is_held(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.hold)
    }
}

/// A query that gives its rows when they are asked for.
pub(crate) struct RunningQuery {
    /// `None`: it has come to its end.
    work: Option<Pin<Box<dyn Future<Output = SqlResult<()>> + Send>>>,
    /// A call ended with an error, or was given up: rows that it had taken are lost.
    is_broken: bool,
    /// How many rows the next batch is to have at most, where that matters; and the word to make it.
    demand: Demand,
    go_on: Arc<Notify>,
    batches: mpsc::Receiver<Vec<Row>>,
    ready: VecDeque<Row>,
    /// Rows that were read ahead.
    settled: Option<HeldRows>,
    memory: Budget,
}

impl RunningQuery {
    fn start(planned: Arc<Planned>, ctx: Context, on_newer: OnNewer) -> RunningQuery {
        let (send, batches) = mpsc::channel(1);
        let memory = ctx.shared.memory.clone();
        let (demand, go_on) = (Demand::stated(), Arc::new(Notify::new()));
        let (wanted, asked) = (demand.clone(), go_on.clone());
        let work = Box::pin(async move {
            let mut root =
                executor::open_for(&planned.plan, &executor::Scope::default().with_on_newer(on_newer), &wanted)?;
            asked.notified().await;
            while let Some(rows) = root.next(&ctx).await? {
                // Nobody listens any more when the portal is closed; the future is dropped then.
                let _closed = send.send(rows).await;
                asked.notified().await;
            }
            Ok(())
        });
        RunningQuery {
            work: Some(work),
            is_broken: false,
            demand,
            go_on,
            batches,
            ready: VecDeque::new(),
            settled: None,
            memory,
        }
    }

    /// Room for rows that is charged to this query.
    pub fn held_rows(&self) -> HeldRows {
        HeldRows::charged_to(self.memory.reservation())
    }

    /// At most `count` rows; fewer only at the end.
    pub async fn fetch(&mut self, count: usize) -> SqlResult<Vec<Row>> {
        self.begin_call()?;
        self.make_ready(count).await?;
        self.is_broken = false;
        let count = count.min(self.ready.len());
        Ok(self.ready.drain(..count).collect())
    }

    /// After ROLLBACK TO a portal may be asked again that has failed. It must not look as if it had come to its end.
    fn begin_call(&mut self) -> SqlResult<()> {
        match std::mem::replace(&mut self.is_broken, true) {
            true => Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "portal cannot be run")
                .with_detail("It has failed before.")),
            false => Ok(()),
        }
    }

    async fn make_ready(&mut self, count: usize) -> SqlResult<()> {
        while self.ready.len() < count {
            match self.next_batch(count - self.ready.len()).await? {
                Some(rows) => self.ready.extend(rows),
                None => break,
            }
        }
        Ok(())
    }

    /// Reads everything that is left into memory.
    pub async fn settle(&mut self) -> SqlResult<()> {
        if self.work.is_none() || self.is_broken {
            return Ok(());
        }
        self.begin_call()?;
        let mut held = self.held_rows();
        while let Some(rows) = self.next_batch(usize::MAX).await? {
            held.extend(rows)?;
        }
        self.ready.extend(held.rows().iter().cloned());
        (self.settled, self.is_broken) = (Some(held), false);
        Ok(())
    }

    async fn next_batch(&mut self, wanted: usize) -> SqlResult<Option<Vec<Row>>> {
        let Some(work) = &mut self.work else { return Ok(None) };
        self.demand.state(wanted);
        self.go_on.notify_one();
        tokio::select! {
            biased;
            rows = self.batches.recv() => Ok(rows),
            result = work => {
                self.work = None;
                result?;
                // The last batch may have been handed over just before the end.
                Ok(self.batches.try_recv().ok())
            }
        }
    }
}

impl Session {
    /// Starts the query of a portal, or of COPY, of which `first` rows are about to be fetched. If it locks they are made here, where it can
    /// still run again.
    pub(crate) async fn start_query(
        &mut self,
        started: &mut Started<'_>,
        params: &[Datum],
        first: usize,
        limit: &Limit,
    ) -> SqlResult<RunningQuery> {
        let mut tries = 0;
        loop {
            let Started { open, catalog, planned, .. } = &*started;
            let isolation = open.txn.isolation();
            let must_not_fail = planned.locks && isolation == Isolation::ReadCommitted;
            let wants_all = first == usize::MAX;
            let rechecks = must_not_fail && !wants_all && executor::rechecks_all(&planned.plan);
            let on_newer = if rechecks { OnNewer::Recheck } else { OnNewer::after(tries, isolation) };
            let ctx = self.context_of(planned, open, catalog.clone(), params);
            let mut query = RunningQuery::start(planned.clone(), ctx, on_newer);
            let made = if (must_not_fail && !rechecks) || (planned.locks && wants_all) {
                limit.run(query.settle()).await
            } else {
                limit.run(query.make_ready(if planned.locks { first } else { 0 })).await
            };
            match made {
                Err(error) if error.0.retry == Retry::Statement && tries < TRIES_MAX => {
                    tries += 1;
                    drop(query);
                    self.restart_planned(started, limit).await?;
                }
                made => return made.map(|()| query),
            }
        }
    }

    pub(crate) fn depth(&self) -> usize {
        self.block.as_ref().map_or(0, |block| block.depth())
    }

    /// The transaction has come to nothing: only cursors of earlier ones stay.
    pub(crate) fn close_portals_of_block(&mut self) {
        self.portals.retain(|_, portal| portal.depth.is_none());
    }

    /// The transaction is about to commit: only cursors that were declared WITH HOLD, and that have been read to their end,
    /// stay.
    pub(crate) fn close_portals_but_held(&mut self) {
        self.portals.retain(|_, portal| match &portal.progress {
            Progress::Running { query, .. } => portal.is_held() && query.work.is_none(),
            Progress::NotStarted | Progress::Stored(_) | Progress::Done => portal.is_held(),
        });
    }

    /// The transaction has committed, and what is left belongs to the session.
    pub(crate) fn keep_portals(&mut self) {
        self.portals.values_mut().for_each(|portal| portal.depth = None);
    }

    /// Before COMMIT: cursors WITH HOLD read what they have not read yet.
    pub(crate) async fn keep_held_cursors(&mut self) -> SqlResult<()> {
        self.settle(Portal::is_held, &self.limit()).await
    }

    /// Before the transaction changes under them: open portals read what they have not read yet.
    pub(crate) async fn settle_portals(&mut self, limit: &Limit) -> SqlResult<()> {
        self.settle(|_| true, limit).await
    }

    async fn settle(&mut self, is_meant: fn(&Portal) -> bool, limit: &Limit) -> SqlResult<()> {
        let mut has_run = false;
        for portal in self.portals.values_mut().filter(|portal| is_meant(portal)) {
            if let Progress::Running { query, .. } = &mut portal.progress {
                has_run |= query.work.is_some();
                limit.run(query.settle()).await?;
            }
        }
        if has_run {
            // Their calls are not those of the statement that made them run, and stand if that runs again.
            self.queue_notifies()?;
            self.state.advisory.end_statement(&self.server, false).await?;
            self.resume_statement();
        }
        Ok(())
    }

    /// A statement that began earlier goes on, and may wait: whoever waits for the session's advisory locks waits for it, too.
    pub(crate) fn resume_statement(&self) {
        if let Some(open) = self.block.as_ref().and_then(Block::open) {
            self.state.advisory.begin_statement(&self.server, open.txn.id());
        }
    }
}

pub(crate) fn no_such_cursor(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}
