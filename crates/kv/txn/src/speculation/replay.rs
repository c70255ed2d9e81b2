//! Repeats the reads of a speculative transaction in an ordinary one, and compares their results.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{BoxFuture, probe};
use futures::FutureExt;
use futures::future::try_join_all;
use keyspace::{Key, Span};
use rpc::forward::{ObservedKey, ObservedSpan, PredictedValues, Speculation};
use rpc::range::{LockMode, LockSpec, LockWait, SequenceOptions, SequenceRequest, SequenceState};

use crate::state::observations::{digest_of_row, digest_of_rows};
use crate::{Conflict, ScanSpec, Snapshot, Transaction, TxnClient, TxnError, TxnResult};

fn outdated(key: &Bytes) -> TxnError {
    probe!("speculation_outdated");
    TxnError::serialization(Conflict::Outdated, Some(Key::new(key.clone())), None)
}

/// The ordinary transaction that repeats the reads.
pub(super) struct Replay<'t>(pub &'t Transaction);

impl Replay<'_> {
    /// Takes the locks of `observed`, and fails with `Serialization` unless each read has the same result now. The reads enter
    /// the read set, so the commit keeps them valid.
    pub fn run<'a>(&'a self, observed: &'a Speculation, wait: LockWait) -> BoxFuture<'a, TxnResult<()>> {
        Box::pin(async move {
            if env::sabotage("commit_without_validation") {
                return Ok(());
            }
            let snapshot = self.0.snapshot().without_own_writes();
            let mut alike: BTreeMap<(Option<u32>, bool), Vec<&ObservedKey>> = BTreeMap::new();
            for read in &observed.keys {
                let is_only_checked = read.digest.as_ref().is_some_and(Bytes::is_empty);
                alike.entry((read.lock, is_only_checked)).or_default().push(read);
            }
            let mut replays = Vec::new();
            for ((lock, is_only_checked), reads) in alike {
                replays.push(self.replay_keys(snapshot, reads, lock, wait, is_only_checked).boxed());
            }
            for read in &observed.spans {
                replays.push(self.replay_span(snapshot, read).boxed());
            }
            match self.0.reads().together(replays).await.into_iter().collect() {
                Err(TxnError::StatementRestart { newer }) => Err(outdated(&newer.key.to_bytes())),
                Err(TxnError::LockNotAvailable { key, .. }) if wait == LockWait::NoWait => {
                    Err(outdated(&key.to_bytes()))
                }
                Err(error) => Err(error),
                // This comes last, because no rollback returns the values.
                Ok(()) => try_join_all(observed.sequences.iter().map(|it| self.allocate_predicted(it))).await.map(drop),
            }
        })
    }

    /// It reads the sequence first, so that a wrong prediction seldom leaves a gap.
    async fn allocate_predicted(&self, predicted: &PredictedValues) -> TxnResult<()> {
        let PredictedValues { ref key, first, count, start, increment, min, max, cycle } = *predicted;
        let (client, options) =
            (TxnClient::of(self.0.core().client.clone()), SequenceOptions { start, increment, min, max, cycle });
        let allocate = |count| client.allocate(SequenceRequest { key: Key::new(key.clone()), options, count });
        let SequenceState { last_value, is_called } = allocate(0).await?.state;
        if !is_called || last_value.checked_add(increment) != Some(first) {
            return Err(outdated(key));
        }
        let mut values = allocate(count).await?;
        if values.count == count && values.pop_first(increment) == Some(first) { Ok(()) } else { Err(outdated(key)) }
    }

    async fn replay_keys(
        &self,
        snapshot: Snapshot,
        reads: Vec<&ObservedKey>,
        lock: Option<u32>,
        wait: LockWait,
        is_only_checked: bool,
    ) -> TxnResult<()> {
        let unknown = || TxnError::NotSupported { what: "a lock mode of a later release".to_owned() };
        let mode = lock.map(|position| LockMode::ALL.get(position as usize).ok_or_else(unknown)).transpose()?;
        let lock = mode.map(|mode| LockSpec { mode: *mode, wait, absent_too: true });
        let keys: Vec<Key> = reads.iter().map(|read| Key::new(read.key.clone())).collect();
        // A foreign key's parent is held by its lock, and other transactions may update it meanwhile (rule 20).
        let values = self.0.core().get_many(snapshot, &keys, lock, is_only_checked).await?;
        let differs = |(read, value): &(&ObservedKey, Option<Bytes>)| {
            read.digest != digest_of_row(value.as_ref(), is_only_checked)
        };
        reads.into_iter().zip(values).find(differs).map_or(Ok(()), |(read, _)| Err(outdated(&read.key)))
    }

    async fn replay_span(&self, snapshot: Snapshot, read: &ObservedSpan) -> TxnResult<()> {
        let span = Span::new(Key::new(read.start.clone()), Key::new(read.end.clone()));
        let rows =
            self.0.reads().scan_to_end(ScanSpec { rows_max: read.rows + 1, ..ScanSpec::new(snapshot, span) }).await?;
        if digest_of_rows(rows.iter()) == read.digest { Ok(()) } else { Err(outdated(&read.start)) }
    }
}
