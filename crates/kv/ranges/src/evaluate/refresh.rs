//! Read refreshes, which check that a read would have the same result at a later timestamp.

use std::time::Duration;

use env::{hesitate, probe};
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::range::RefreshRequest;
use rpc::{KvError, KvResult};

use super::fence::{Covered, Fenced, unless};
use super::recovery::{Purpose, settle_for};
use super::{Evaluation, Obstacle, WaitPolicy, engine_error};
use crate::replica::leadership::Ticket;
use crate::replica::timestamp_cache::Read;

/// How long a refresh waits for a younger transaction's intent, which will probably fail it anyway. That transaction
/// may in turn be waiting for us, for longer under READ COMMITTED.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Fences the spans at the new timestamp, and then looks for newer versions (rule 14).
pub async fn refresh(request: &Evaluation<'_>, refresh: RefreshRequest) -> KvResult<()> {
    let RefreshRequest { txn, spans, from, to } = refresh;
    loop {
        let ticket = request.admit().await?;
        check_inside(request, &spans)?;
        let raised = if env::sabotage("refresh_without_raising") { &[][..] } else { &spans[..] };
        let look = || unless(spans.iter().find_map(|span| request.obstacle_to_refresh(span, to, txn)));
        let fenced = request.fence(Read { at: to, reader: Some(txn) }, raised.iter().map(Covered::Span), look);
        let fenced = match fenced {
            Ok((fenced, ())) => fenced,
            Err(obstacle) => {
                probe!("refresh_met_writer");
                wait_or_die(request, *obstacle, txn).await?;
                continue;
            }
        };
        hesitate!(&request.shared.env, "hesitated_in_refresh", 0.01);
        let changed =
            if env::sabotage("refresh_nothing") { None } else { find_change(&fenced, &ticket, &spans, from, to)? };
        if !fenced.confirm(&ticket, from).await? {
            continue;
        }
        return match changed {
            None => Ok(()),
            Some((key, head)) => {
                probe!("refresh_found_change");
                Err(KvError::ReadChanged { key, at: head.at, by: head.writer })
            }
        };
    }
}

/// Asks the engine only if the recent writes do not reach back to `from`. A span that has been empty since `from` has not changed.
fn find_change(
    fenced: &Fenced<'_>,
    ticket: &Ticket,
    spans: &[Span],
    from: Timestamp,
    to: Timestamp,
) -> KvResult<Option<(Key, mvcc::VersionHead)>> {
    if let Some(changed) = fenced.request().replica.recent_writes.changed_in(spans, from, to) {
        probe!("refreshed_from_recent_writes");
        return Ok(changed);
    }
    let empty = fenced.empty_spans(ticket);
    let latest = fenced.latest();
    let mut parts = spans.iter().flat_map(|span| empty.occupied_parts(span, from, mvcc::Direction::Forward));
    parts.find_map(|part| mvcc::changed_in(&latest, &part, from, to).transpose()).transpose().map_err(engine_error)
}

/// Waits briefly, and only for younger transactions, because the refresher may have intents that others wait for (rule
/// 10). Otherwise the intent counts as a change.
async fn wait_or_die(request: &Evaluation<'_>, obstacle: Obstacle, txn: TxnId) -> KvResult<()> {
    let (key, intent, until) = match obstacle {
        Obstacle::InFlightWrite(waiting) => {
            request.await_writer(waiting).await;
            return Ok(());
        }
        Obstacle::Intent { key, intent, until } => (key, intent, until),
    };
    let (at, by) = (intent.at, intent.txn);
    let settled = settle_for(request, &key, &until, intent, Some(txn), WaitPolicy::WaitDie, Purpose::Read);
    match request.shared.env.timeout(WAIT_MAX, settled).await {
        None | Some(Err(KvError::GaveWay { .. } | KvError::Deadlock { .. })) => {
            Err(KvError::ReadChanged { key, at, by })
        }
        Some(outcome) => outcome,
    }
}

fn check_inside(request: &Evaluation<'_>, spans: &[Span]) -> KvResult<()> {
    let descriptor = request.replica.descriptor();
    if spans.iter().all(|span| descriptor.spans.contains_span(span)) { Ok(()) } else { Err(request.stale_epoch()) }
}
