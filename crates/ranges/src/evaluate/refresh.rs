//! Refreshing: is what was read at one number still what one would read at a later one?

use std::time::Duration;

use env::{hesitate, probe};
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::range::RefreshRequest;
use rpc::{KvError, KvResult};

use super::{Evaluation, Obstacle, Patience, engine_error, recovery};
use crate::replica::leadership::Ticket;
use crate::replica::timestamp_cache::Read;

/// How long a refresh waits for a younger commit in what it has read, which will most likely fail it anyway. That one may be waiting in
/// turn, for longer: READ COMMITTED does not give way at once.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Rule 14: the cache is raised first, so that nobody commits into the spans behind our back; then whoever is
/// about to, or has left an intent, is waited for; then versions are looked at. As a reader does, it waits for
/// what it sees coming before it raises anything (rule 11).
pub async fn refresh(request: &Evaluation<'_>, refresh: RefreshRequest) -> KvResult<()> {
    let RefreshRequest { txn, spans, from, to } = refresh;
    loop {
        let ticket = request.admit().await?;
        check_inside(request, &spans)?;
        let look = || spans.iter().find_map(|span| request.obstacle_to_refresh(span, to, txn));
        let mut obstacle = look().filter(|_| !env::sabotage("raise_before_waiting"));
        if obstacle.is_none() {
            for span in spans.iter().filter(|_| !env::sabotage("refresh_without_raising")) {
                request.replica.cache.raise(span, Read { at: to, reader: Some(txn) });
            }
            hesitate!(&request.shared.env, "hesitated_in_refresh", 0.01);
            obstacle = look();
        }
        if let Some(obstacle) = obstacle {
            probe!("a_refresh_met_an_obstacle");
            wait_or_die(request, obstacle, txn).await?;
            continue;
        }
        let changed =
            if env::sabotage("refresh_nothing") { None } else { find_change(request, &ticket, &spans, from, to)? };
        request.replica.check_floor(from)?;
        if !request.confirm(&ticket).await {
            continue;
        }
        return match changed {
            None => Ok(()),
            Some((key, head)) => {
                probe!("a_refresh_found_a_change");
                Err(KvError::ReadChanged { key, at: head.at, by: head.writer })
            }
        };
    }
}

/// A span that has been empty since `from` has not changed.
fn find_change(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    spans: &[Span],
    from: Timestamp,
    to: Timestamp,
) -> KvResult<Option<(Key, mvcc::VersionHead)>> {
    let empty = request.replica.empty_spans.view(ticket);
    let snapshot = request.shared.engine.snapshot();
    let mut parts = spans.iter().flat_map(|span| empty.occupied_parts(span, from));
    parts.find_map(|part| mvcc::changed_in(&*snapshot, &part, from, to).transpose()).transpose().map_err(engine_error)
}

/// The refresher may hold intents that others wait for: it waits only for younger transactions (rule 10), and not for long. What
/// the other one is about to write counts as changed otherwise.
async fn wait_or_die(request: &Evaluation<'_>, obstacle: Obstacle, txn: TxnId) -> KvResult<()> {
    let (key, intent, until) = match obstacle {
        Obstacle::Announced(waiting) => {
            request.await_writer(waiting).await;
            return Ok(());
        }
        Obstacle::Intent { key, intent, until } => (key, intent, until),
    };
    let (at, by) = (intent.at, intent.txn);
    let settled = recovery::settle(request, &key, &until, intent, Some(txn), Patience::WaitDie);
    match request.shared.env.timeout(WAIT_MAX, settled).await {
        None | Some(Err(KvError::GaveWay { .. } | KvError::Deadlock { .. })) => {
            Err(KvError::ReadChanged { key, at, by })
        }
        Some(outcome) => outcome,
    }
}

fn check_inside(request: &Evaluation<'_>, spans: &[Span]) -> KvResult<()> {
    let descriptor = request.replica.descriptor();
    if spans.iter().all(|span| descriptor.span.contains_span(span)) { Ok(()) } else { Err(request.stale_epoch()) }
}
