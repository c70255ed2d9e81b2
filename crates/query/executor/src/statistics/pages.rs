//! Reads a table in no particular order, with several tasks once it has turned out to be large.
//!
//! There may be no statistics yet. So the table is divided by the bytes of its keys, into more pieces than there are tasks.

use std::sync::Arc;

use env::Env;
use env::sync::Mutex;
use keyspace::{Key, Span};
use sqlstate::SqlResult;
use tokio::sync::mpsc;
use txn::{KeyValue, Scan, ScanSpec, Snapshot, Transaction, TxnResult};

use crate::span_sets::cut_evenly;

/// The pages that are read before the rest is divided.
const SERIAL_PAGES: usize = 4;
/// A span is cut into at most `FAN_OUT` pieces, and each of those again, `LEVELS` times in all.
const FAN_OUT: usize = 8;
const LEVELS: usize = 2;

/// The pages of one span.
pub struct Pages<'t> {
    env: &'t Env,
    txn: &'t Transaction,
    snapshot: Snapshot,
    end: Key,
    tasks: usize,
    state: State,
}

#[expect(clippy::large_enum_variant, reason = "there is one for each table")]
enum State {
    Serial {
        scan: Scan,
        pages: usize,
    },
    /// The tasks stop when the receiver is dropped.
    Parallel(mpsc::Receiver<TxnResult<Vec<KeyValue>>>),
}

impl<'t> Pages<'t> {
    /// The reads must be untracked, because they overlap the transaction's other work.
    pub fn new(env: &'t Env, txn: &'t Transaction, snapshot: Snapshot, span: Span, tasks: usize) -> Pages<'t> {
        let end = span.end.clone();
        let state = State::Serial { scan: txn.reads().scan(ScanSpec::new(snapshot, span)), pages: 0 };
        Pages { env, txn, snapshot, end, tasks, state }
    }

    /// Some rows; empty at the end.
    pub async fn next(&mut self) -> SqlResult<Vec<KeyValue>> {
        let (scan, pages) = match &mut self.state {
            State::Serial { scan, pages } => (scan, pages),
            State::Parallel(pages) => return Ok(pages.recv().await.transpose()?.unwrap_or_default()),
        };
        let page = scan.next_page().await?;
        *pages += 1;
        if let Some(last) = page.last().filter(|_| *pages == SERIAL_PAGES && self.tasks > 1) {
            let pieces = self.divide(Span::new(last.key.successor(), self.end.clone())).await?;
            self.state = self.start_tasks(pieces);
        }
        Ok(page)
    }

    async fn divide(&mut self, span: Span) -> TxnResult<Vec<Span>> {
        let mut pieces = vec![span];
        for _ in 0..LEVELS {
            for piece in std::mem::take(&mut pieces) {
                if let Some((first, last)) = self.edge(&piece, false).await?.zip(self.edge(&piece, true).await?) {
                    pieces.extend(cut_evenly(piece, &first, &last, FAN_OUT));
                }
            }
        }
        Ok(pieces)
    }

    /// The first key of `span`, or its last.
    async fn edge(&mut self, span: &Span, reverse: bool) -> TxnResult<Option<Key>> {
        let mut scan =
            self.txn.reads().scan(ScanSpec { reverse, rows_max: 1, ..ScanSpec::new(self.snapshot, span.clone()) });
        Ok(scan.next_page().await?.pop().map(|row| row.key))
    }

    fn start_tasks(&self, pieces: Vec<Span>) -> State {
        let scans: Vec<Scan> =
            pieces.into_iter().map(|span| self.txn.reads().scan(ScanSpec::new(self.snapshot, span))).collect();
        let (scans, (sender, receiver)) = (Arc::new(Mutex::new(scans)), mpsc::channel(self.tasks));
        for _ in 0..self.tasks {
            let (scans, sender) = (scans.clone(), sender.clone());
            self.env.spawn_at(env::TaskPriority::current(), "analyze", async move {
                let outcome = tokio::select! {
                    biased;
                    () = sender.closed() => return,
                    outcome = read(&scans, &sender) => outcome,
                };
                if let Err(error) = outcome {
                    let _receiver_is_gone = sender.send(Err(error)).await;
                }
            });
        }
        State::Parallel(receiver)
    }
}

/// Takes one scan after another, and sends their pages.
async fn read(scans: &Mutex<Vec<Scan>>, sender: &mpsc::Sender<TxnResult<Vec<KeyValue>>>) -> TxnResult<()> {
    let take = || scans.lock().pop();
    while let Some(mut scan) = take() {
        loop {
            let page = scan.next_page().await?;
            if page.is_empty() || sender.send(Ok(page)).await.is_err() {
                break;
            }
            // A range on this node responds without suspending the task.
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}
