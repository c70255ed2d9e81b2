//! Concurrent reads that share their requests.
//!
//! [`Reads::together`] polls many futures on the caller's task. A get or a page of a scan that one of them needs is
//! queued. Once none can go on, the queue is sent as a [`round`] of one request for each range.
//!
//! ```text
//!                  round 1          round 2
//!   customer 1     scan index ──►   get 3 rows ──► done
//!   customer 2     scan index ──►   done
//!   customer 3     scan index ──►   get 5 rows ──► done
//!                  one request      one request
//! ```
//!
//! Only the transport is shared. Each read keeps its own limit, merges own writes, enters the read set and follows a split
//! as it would alone. Calls nest: the outermost one sends the reads of all.
//!
//! A round lasts as long as its slowest range. In a request of 16 or more reads, a scan of one key prefix raises the
//! timestamp cache over the whole prefix. Futures need more processor time than operators that take a batch of
//! parameters, but no operator needs a second form.

mod round;

use std::pin::Pin;
use std::task::{Context, Poll};

use env::{BoxFuture, FastPath};
use keyspace::Span;
use rpc::range::KeyValue;

use crate::read::group::{QueuedRead, ReadGroup};
use crate::state::Core;
use crate::{Reads, ScanSpec, TxnResult};

/// The scans that [`Reads::scan_many`] has open at a time.
const SCANS_MAX: usize = 1024;

impl<'t> Reads<'t> {
    /// Runs the futures concurrently, with shared requests for their reads, and returns their results in order. They must not
    /// write or start statements. All unfinished ones are polled after each round. Without fast paths they run in turn.
    pub async fn together<F: Future>(self, futures: Vec<F>) -> Vec<F::Output> {
        let mut members = Members::new(futures);
        if members.running.len() < 2 || !self.txn.fast_paths().is_enabled(FastPath::SharedRequest) {
            std::future::poll_fn(|task| members.poll_in_turn(task)).await;
        } else if let Some(enclosing) = ReadGroup::of(self.core()) {
            std::future::poll_fn(|task| members.poll(&enclosing, task)).await;
        } else {
            let group = ReadGroup::new(self.core().clone());
            let mut rounds = Rounds { core: self.core(), in_flight: None, postponed: Vec::new() };
            std::future::poll_fn(|task| rounds.poll(&group, task, &mut |task| members.poll(&group, task))).await;
        }
        members.results.into_iter().map(|result| result.expect("every future has finished")).collect()
    }

    /// True if the caller runs beside other futures within [`Reads::together`].
    pub fn shares_requests(self) -> bool {
        ReadGroup::of(self.core()).is_some()
    }

    /// True if no range is known to have a replica on another node, so that every request is a function call.
    pub fn is_on_single_node(self) -> bool {
        !self.core().client.router.has_peers()
    }

    /// All rows of each scan, up to its own limit, with shared requests.
    pub fn scan_many(self, specs: Vec<ScanSpec>) -> BoxFuture<'t, TxnResult<Vec<Vec<KeyValue>>>> {
        Box::pin(async move {
            let mut results = Vec::with_capacity(specs.len());
            for specs in specs.chunks(SCANS_MAX) {
                let mut scans = Vec::with_capacity(specs.len());
                for spec in specs {
                    scans.push(self.scan_to_end(spec.clone()));
                }
                for rows in self.together(scans).await {
                    results.push(rows?);
                }
            }
            Ok(results)
        })
    }

    /// All rows of a span at the current snapshot.
    pub async fn scan_span(self, span: Span) -> TxnResult<Vec<KeyValue>> {
        self.scan_to_end(ScanSpec::new(self.txn.snapshot(), span)).await
    }

    /// All rows of a scan, up to its limit.
    pub async fn scan_to_end(self, spec: ScanSpec) -> TxnResult<Vec<KeyValue>> {
        let mut scan = self.scan(spec);
        let mut rows = scan.next_page().await?;
        while !scan.has_ended() {
            rows.extend(scan.next_page().await?);
        }
        Ok(rows)
    }
}

/// The futures of one call. Each is either running or has a result.
struct Members<F, T> {
    running: Vec<Option<Pin<Box<F>>>>,
    results: Vec<Option<T>>,
    /// The future at which the last poll was interrupted.
    resume_at: usize,
}

impl<T, F: Future<Output = T>> Members<F, T> {
    fn new(futures: Vec<F>) -> Members<F, T> {
        let results = futures.iter().map(|_| None).collect();
        Members { running: futures.into_iter().map(|future| Some(Box::pin(future))).collect(), results, resume_at: 0 }
    }

    fn poll_one(&mut self, position: usize, task: &mut Context<'_>) -> Poll<()> {
        if let Some(future) = &mut self.running[position] {
            self.results[position] = Some(std::task::ready!(future.as_mut().poll(task)));
            self.running[position] = None;
        }
        Poll::Ready(())
    }

    fn poll_in_turn(&mut self, task: &mut Context<'_>) -> Poll<()> {
        while self.resume_at < self.running.len() {
            std::task::ready!(self.poll_one(self.resume_at, task));
            self.resume_at += 1;
        }
        Poll::Ready(())
    }

    /// Polls each future once, unless one of them yields the task.
    fn poll(&mut self, group: &ReadGroup, task: &mut Context<'_>) -> Poll<()> {
        let (first, mut outcome) = (std::mem::take(&mut self.resume_at), Poll::Ready(()));
        for position in (first..self.running.len()).chain(0..first) {
            if self.poll_one(position, task).is_ready() {
                continue;
            }
            outcome = Poll::Pending;
            if !tokio::task::coop::has_budget_remaining() {
                group.begin_yield();
                task.waker().wake_by_ref();
            }
            if group.is_yielding() {
                self.resume_at = position;
                break;
            }
        }
        outcome
    }
}

/// Sends the rounds of a group, one at a time.
struct Rounds<'t> {
    core: &'t Core,
    in_flight: Option<BoxFuture<'t, Vec<QueuedRead>>>,
    /// The reads that did not fit into the last round.
    postponed: Vec<QueuedRead>,
}

impl Rounds<'_> {
    fn poll(
        &mut self,
        group: &ReadGroup,
        task: &mut Context<'_>,
        members: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>,
    ) -> Poll<()> {
        let is_idle = self.poll_round(task).is_ready();
        while group.enter(|| members(task)).is_pending() {
            if !is_idle || group.is_yielding() {
                return Poll::Pending;
            }
            // Futures that already hold some of their rows go first, which bounds the total memory.
            let mut queue = group.take_queue();
            queue.reads.append(&mut self.postponed);
            if queue.reads.is_empty() && queue.checks.is_empty() {
                return Poll::Pending;
            }
            self.in_flight = Some(Box::pin(round::send(self.core, queue)));
            std::task::ready!(self.poll_round(task));
        }
        Poll::Ready(())
    }

    fn poll_round(&mut self, task: &mut Context<'_>) -> Poll<()> {
        if let Some(round) = &mut self.in_flight {
            self.postponed = std::task::ready!(round.as_mut().poll(task));
            self.in_flight = None;
        }
        Poll::Ready(())
    }
}
