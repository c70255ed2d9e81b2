//! Prepares a read of whatever a replica has applied, for a transaction that validates them later (protocol.md, rule 71).
//!
//! Nothing here is needed for correctness. The waits only spare that transaction a validation that would fail.

use std::time::Duration;

use env::Mono;
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::range::{RangeDescriptor, ReadOp};

use super::Evaluation;
use super::page::{KnownIntents, VisibleIntent};
use super::read::{is_within, span_of};

/// How long a read waits for a commit of its own node to arrive. The log entry left its leader before the response did.
const OWN_COMMIT_WAIT: Duration = Duration::from_millis(500);

/// How long it waits for another node's intent to be resolved.
const INTENT_WAIT: Duration = Duration::from_millis(50);

/// Waits briefly for the commits of this node and the intents that `reads` concern. Returns the intents that count as versions.
pub async fn await_writers(request: &Evaluation<'_>, reads: &[ReadOp], own_commits: Vec<(Key, TxnId)>) -> KnownIntents {
    let spans: Vec<Span> = reads.iter().map(span_of).collect();
    let own_commits = own_commits.into_iter().filter(|(key, _)| spans.iter().any(|span| span.contains(key)));
    let intents = await_own_commits(request, own_commits.collect()).await;
    await_intents(request, &spans, &intents).await;
    intents
}

/// Keeps the leading reads that are in the range, and returns the part of a first scan that is not. `None` if none is left.
pub fn cut_at_range_end(reads: &mut Vec<ReadOp>, range: &RangeDescriptor) -> Option<Option<Span>> {
    let mut beyond = None;
    if let Some(ReadOp::Scan(scan)) = reads.first_mut() {
        let Span { start, end } = scan.span.clone();
        let own = if scan.reverse { range.spans.span_before(&end) } else { range.spans.span_at(&start) }?;
        scan.span = own.intersection(&scan.span);
        let rest = if scan.reverse { Span::new(start, own.start.clone()) } else { Span::new(own.end.clone(), end) };
        beyond = Some(rest).filter(|rest| !rest.is_empty());
    }
    reads.truncate(reads.iter().take_while(|op| is_within(op, &range.spans)).count());
    (!reads.is_empty()).then_some(beyond)
}

/// Returns those that have arrived as intents, which the read takes for versions.
async fn await_own_commits(request: &Evaluation<'_>, own_commits: Vec<(Key, TxnId)>) -> KnownIntents {
    let (mut known, until) = (KnownIntents::default(), request.shared.env.now() + OWN_COMMIT_WAIT);
    for (key, writer) in own_commits {
        // A resolved intent leaves the engine before it leaves the index, so the index is consulted first.
        let intent = || request.replica.intents.get(&key).filter(|it| it.txn == writer && it.run_last.is_none());
        let has_version =
            || !matches!(mvcc::version_by_writer(&*request.shared.engine.snapshot(), &key, writer), Ok(None));
        await_applied(request, until, || intent().is_some() || has_version()).await;
        if let Some(at) = intent().map(|intent| intent.at) {
            known.visible.insert(key, VisibleIntent { writer, at, packed: None });
        }
    }
    known
}

/// Waits only for the intents that are there now. A key that always has one is not worth waiting for.
async fn await_intents(request: &Evaluation<'_>, spans: &[Span], known: &KnownIntents) {
    let (intents, until) = (&request.replica.intents, request.shared.env.now() + INTENT_WAIT);
    let committed: Vec<TxnId> = known.visible.values().map(|intent| intent.writer).collect();
    for span in spans {
        if let Some((key, intent)) = intents.foreign_in(span, Timestamp::MAX, None, &committed) {
            await_applied(request, until, || !intents.still_has(&key, &intent)).await;
        }
    }
}

async fn await_applied(request: &Evaluation<'_>, until: Mono, is_done: impl Fn() -> bool) {
    let (replica, env) = (&request.replica, &request.shared.env);
    loop {
        let next = replica.applied() + 1;
        if is_done() || env.now() >= until {
            return;
        }
        env.timeout(until.since(env.now()), replica.until_applied(next)).await;
    }
}
