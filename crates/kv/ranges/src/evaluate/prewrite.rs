//! One range's part of a multi-range commit: its intents, and at the anchor also the Staging record.

use env::{hesitate, probe};
use keyspace::{Key, Timestamp, TxnId};
use mvcc::{Intent, Record};
use rpc::range::{Mutation, PrewriteRequest, StageRecord, Writes};
use rpc::{KvError, KvResult};
use storage::Batch;

use super::{Evaluation, WaitPolicy, record, recovery};
use crate::proposal::Held;
use crate::replica::intents::IntentHead;
use crate::replica::leadership::Ticket;
use crate::replica::locks::OwnLocks;

/// Splits the prewrite into pieces that each fit a log entry. The last piece validates the locks and stages the record.
pub async fn prewrite(request: &Evaluation<'_>, prewrite: PrewriteRequest) -> KvResult<()> {
    let PrewriteRequest { writes, anchor, stage, ignores_pushes } = prewrite;
    let Writes { txn, at, snapshot, mutations, locked, attempt } = writes;
    let mut pieces = pieces(mutations, request.shared.env.knobs().entry_bytes_max);
    let last = pieces.pop().unwrap_or_default();
    for mutations in pieces {
        let writes = Writes { txn, at, snapshot, mutations, locked: Vec::new(), attempt };
        Piece { request, writes, anchor: &anchor, stage: None, ignores_pushes }.prewrite().await?;
    }
    let writes = Writes { txn, at, snapshot, mutations: last, locked, attempt };
    Piece { request, writes, anchor: &anchor, stage, ignores_pushes }.prewrite().await
}

fn pieces(mutations: Vec<Mutation>, bytes_max: usize) -> Vec<Vec<Mutation>> {
    let mut pieces: Vec<Vec<Mutation>> = Vec::new();
    let mut bytes = usize::MAX;
    for mutation in mutations {
        let size = mutation.key.len() + mutation.value.as_ref().map_or(0, |value| value.len()) + INTENT_OVERHEAD;
        if bytes.saturating_add(size) > bytes_max || pieces.last().is_some_and(|piece| piece.len() == PIECE_KEYS_MAX) {
            pieces.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        pieces.last_mut().expect("a piece was just begun").push(mutation);
    }
    pieces
}

/// A piece is evaluated without yielding, so this bounds how long it occupies a worker thread.
const PIECE_KEYS_MAX: usize = 1000;

/// The size of an intent besides its key and value: ids, timestamp and anchor.
const INTENT_OVERHEAD: usize = 96;

struct Piece<'p> {
    request: &'p Evaluation<'p>,
    writes: Writes,
    anchor: &'p Key,
    stage: Option<StageRecord>,
    ignores_pushes: bool,
}

/// What an earlier copy or another attempt of the prewrite has left at a key.
enum Before {
    Nothing,
    /// Its own intent at this timestamp (rule 4).
    Done,
    /// Its own intent of a later attempt, so this request is stale.
    Overtaken(Timestamp),
}

impl Piece<'_> {
    async fn prewrite(self) -> KvResult<()> {
        let (request, writes) = (self.request, &self.writes);
        let is_anchored_here = request.replica.contains(self.anchor);
        let mut own = request.replica.locks.own(writes.txn);
        loop {
            let ticket = request.admit().await?;
            request.check_mutations_inside(writes)?;
            if is_anchored_here {
                request.replica.records.record_heartbeat(writes.txn, request.shared.env.now());
            }
            if self.is_done(&ticket).await? {
                return Ok(());
            }
            let wait_policy =
                if env::sabotage("wait_for_older_commits") { WaitPolicy::Wait } else { WaitPolicy::WaitDie };
            let cleared = match request.acquire_write_locks(writes, wait_policy, &mut own).await {
                Err(KvError::TxnAborted) => return Err(self.why_it_ended()?),
                // The lock table was replaced during the wait, so the lock is lost.
                Err(KvError::LockLost { .. }) if !request.replica.leadership.holds(&ticket) => continue,
                outcome => outcome?,
            };
            hesitate!(&request.shared.env, "hesitated_before_registering", 0.01);
            let latch = match is_anchored_here {
                true => Some(request.replica.records.latch(writes.txn).await),
                false => None,
            };
            let in_flight_write = match request.register_write(writes, cleared).await {
                Ok(Some(in_flight_write)) => in_flight_write,
                Ok(None) => continue,
                Err(KvError::TxnAborted) => return Err(self.why_it_ended()?),
                Err(error) => return Err(error),
            };
            if !request.replica.leadership.holds(&ticket) {
                continue;
            }
            let batch = match self.evaluate(is_anchored_here, &mut own) {
                Ok(batch) => batch,
                Err(error) => return Err(request.refuse(in_flight_write, writes.attempt, error)),
            };
            if batch.is_empty() {
                if request.confirm(&ticket).await {
                    return Ok(());
                }
                continue;
            }
            request.check_disk_space(&writes.mutations)?;
            let held = Held { in_flight_write: Some(in_flight_write), latch, ..Held::default() };
            request.propose(&ticket, batch, held).await?;
            // The locks stay until the intents are resolved.
            own.keep();
            let keys = writes.mutations.iter().map(|mutation| &mutation.key);
            // The commit of the record looks for waiters in its own range.
            if !is_anchored_here && request.replica.locks.are_awaited(keys.clone()) {
                recovery::settle_for_waiters(request, writes.txn, self.anchor.clone(), keys.cloned().collect());
            }
            return Ok(());
        }
    }

    /// True if this is a retry of a completed prewrite. That is checked first (rule 4), because an accepted timestamp
    /// must not be rejected for a read that came later.
    async fn is_done(&self, ticket: &Ticket) -> KvResult<bool> {
        let keys_done = self.writes.mutations.iter().all(|mutation| matches!(self.before(&mutation.key), Before::Done));
        let locks_validated = self.writes.locked.is_empty();
        let done = keys_done && locks_validated && !self.writes.mutations.is_empty() && self.is_staged()?;
        if done {
            probe!("repeated_prewrite");
        }
        Ok(done && self.request.confirm(ticket).await)
    }

    fn is_staged(&self) -> KvResult<bool> {
        if self.stage.is_none() {
            return Ok(true);
        }
        let record = record::read(self.request, self.writes.txn, self.anchor)?;
        Ok(
            matches!(record, Some(Record::Staging { at, attempt, .. }) if (at, attempt) == (self.writes.at, self.writes.attempt)),
        )
    }

    fn before(&self, key: &Key) -> Before {
        match self.own_intent(key) {
            // A run was checked when it was accepted, and its coordinator commits above all reads (rule 49).
            Some(own) if own.at == self.writes.at || own.run_last.is_some() => Before::Done,
            Some(own) if own.attempt > self.writes.attempt && !env::sabotage("stage_an_older_attempt") => {
                Before::Overtaken(own.at)
            }
            _ => Before::Nothing,
        }
    }

    fn own_intent(&self, key: &Key) -> Option<IntentHead> {
        self.request.replica.intents.get(key).filter(|intent| intent.txn == self.writes.txn)
    }

    /// Requires that the keys are registered as in flight, and that the record is latched if it is in this range.
    fn evaluate(&self, is_anchored_here: bool, own: &mut OwnLocks<'_>) -> KvResult<Batch> {
        let Writes { txn, at, ref mutations, attempt, .. } = self.writes;
        let mut batch = Batch::new();
        if is_anchored_here {
            self.check_record(&mut batch)?;
        }
        for mutation in mutations {
            if let Before::Overtaken(above) = self.before(&mutation.key) {
                probe!("late_prewrite_superseded");
                return Err(KvError::Pushed { key: mutation.key.clone(), above });
            }
        }
        match self.request.check_writes(&self.writes, |key| matches!(self.before(key), Before::Done), own) {
            // A push is reported only if all other checks have passed.
            Err(KvError::Pushed { .. }) if self.ignores_pushes => {}
            outcome => outcome?,
        }
        for mutation in mutations {
            if matches!(self.before(&mutation.key), Before::Done) {
                continue;
            }
            let intent = Intent {
                txn,
                at,
                anchor: self.anchor.clone(),
                attempt,
                sequence: 0,
                value: mutation.value.clone(),
                changes_key: mutation.changes_key || mutation.value.is_none(),
                run_last: None,
                lock: None,
            };
            mvcc::put_intent(&mut batch, &mutation.key, &intent);
        }
        Ok(batch)
    }

    /// Rejects the intents of a decided transaction. Stages the record if requested, unless a later attempt has.
    fn check_record(&self, batch: &mut Batch) -> KvResult<()> {
        let Writes { txn, at, attempt, .. } = self.writes;
        match record::read(self.request, txn, self.anchor)? {
            Some(Record::Aborted) => return Err(KvError::TxnAborted),
            Some(Record::Committed { at, .. }) => return Err(KvError::TxnCommitted { at }),
            Some(Record::Staging { at: staged_at, attempt: staged, .. }) => {
                if staged > attempt && !env::sabotage("stage_an_older_attempt") {
                    probe!("late_prewrite_superseded");
                    return Err(KvError::Pushed { key: self.anchor.clone(), above: staged_at });
                }
                if (staged_at, staged) == (at, attempt) {
                    return Ok(());
                }
                probe!("record_restaged");
            }
            Some(Record::Pending | Record::Prepared) | None => {}
        }
        if let Some(StageRecord { keys }) = &self.stage {
            let keys = keys.clone();
            mvcc::put_record(batch, self.anchor, txn, &Record::Staging { at, attempt, keys });
        }
        Ok(())
    }

    /// The transaction's locks have ended here. Finds out whether it committed or aborted.
    fn why_it_ended(&self) -> KvResult<KvError> {
        let txn: TxnId = self.writes.txn;
        let snapshot = self.request.shared.engine.snapshot();
        let committed = self.request.committed_before(&*snapshot, &self.writes)?;
        drop(snapshot);
        if let Some(at) = committed {
            return Ok(KvError::TxnCommitted { at });
        }
        if self.request.replica.contains(self.anchor)
            && let Some(Record::Committed { at, .. }) = record::read(self.request, txn, self.anchor)?
        {
            return Ok(KvError::TxnCommitted { at });
        }
        // The evidence of a commit may have been garbage-collected (rule 7).
        self.request.replica.check_gc_threshold(txn.start())?;
        Ok(KvError::TxnAborted)
    }
}
