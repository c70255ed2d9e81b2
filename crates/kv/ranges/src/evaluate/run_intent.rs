//! Resolving or expanding an intent that holds a whole run (rule 49). It is expanded into an ordinary intent for each
//! key when a request needs to know which keys it has.

use env::probe;
use keyspace::{Block, Key, Span, Timestamp, TxnId};
use mvcc::Intent;
use rpc::{KvError, KvResult};
use storage::Batch;

use super::resolve::INTENT_INDEX_LAG;
use super::run::{holding, propose_run};
use super::{Evaluation, engine_error};
use crate::format::command::Run;
use crate::proposal::Held;
use crate::replica::in_flight::InFlightWrite;
use crate::replica::intents::RunIntent;
use crate::replica::leadership::Ticket;

/// A run's intent, with the exclusive right to change it.
struct LatchedIntent {
    ticket: Ticket,
    in_flight_write: InFlightWrite,
    intent: Intent,
    rows: Block,
}

/// Turns the run into versions, or removes it. The caller repeats this until the index no longer has it.
pub async fn resolve(request: &Evaluation<'_>, run: &RunIntent, commit_at: Option<Timestamp>) -> KvResult<()> {
    let Some(LatchedIntent { ticket, in_flight_write, rows, .. }) = seize(request, run).await? else { return Ok(()) };
    let held = Held { ends: Some((request.replica.clone(), run.txn)), ..holding(in_flight_write) };
    let Some(at) = commit_at else {
        let mut batch = Batch::new();
        mvcc::remove_intent(&mut batch, &run.first);
        return request.propose(&ticket, batch, held).await;
    };
    probe!("run_resolved");
    let run = Run { at, writer: run.txn, rows, resolves_intent: true };
    propose_run(request, &ticket, run, held).await
}

/// Replaces the run by an intent for each key. The caller repeats this until the index no longer has it.
pub async fn expand(request: &Evaluation<'_>, run: &RunIntent) -> KvResult<()> {
    let Some(LatchedIntent { ticket, in_flight_write, intent, rows }) = seize(request, run).await? else {
        return Ok(());
    };
    probe!("run_expanded");
    let mut batch = Batch::new();
    mvcc::expand_run(&mut batch, &intent, &rows);
    request.propose(&ticket, batch, holding(in_flight_write)).await
}

/// Makes sure that no run extends over one of these split keys, until the result is dropped.
pub async fn keep_clear(request: &Evaluation<'_>, keys: &[Key]) -> KvResult<Held> {
    let replica = &request.replica;
    loop {
        let written = keys.iter().map(|key| (key.clone(), true)).collect();
        match replica.in_flight.register_write(TxnId(0), Timestamp::MAX, written, usize::MAX) {
            Err(waiting) => request.await_writer(waiting).await,
            Ok(in_flight_write) => {
                let run = keys.iter().find_map(|key| replica.intents.run_at(key));
                let Some(run) = run else { return Ok(holding(in_flight_write)) };
                drop(in_flight_write);
                expand(request, &run).await?;
            }
        }
    }
}

/// Claims the run by registering its span as in flight. `None` if another request was first, and the caller must look
/// again. The registration has the highest timestamp, and so blocks no reader.
async fn seize(request: &Evaluation<'_>, run: &RunIntent) -> KvResult<Option<LatchedIntent>> {
    let ticket = request.admit().await?;
    request.check_span_inside(&Span::new(run.first.clone(), run.last.successor()))?;
    let in_flight_write = match request.replica.in_flight.register_span(run.txn, Timestamp::MAX, &run.first, &run.last)
    {
        Ok(in_flight_write) => in_flight_write,
        Err(waiting) => {
            request.await_writer(waiting).await;
            return Ok(None);
        }
    };
    let stored = mvcc::get_intent(&request.latest(), &run.first).map_err(engine_error)?;
    let Some(intent) = stored.filter(|it| it.txn == run.txn && it.run_last.as_ref() == Some(&run.last)) else {
        drop(in_flight_write);
        request.shared.env.sleep(INTENT_INDEX_LAG).await;
        return Ok(None);
    };
    let unreadable = || KvError::Corrupt { what: format!("the run of intents at {} cannot be read", run.first) };
    let rows = intent.value.clone().and_then(Block::decode).ok_or_else(unreadable)?;
    Ok(Some(LatchedIntent { ticket, in_flight_write, intent, rows }))
}
