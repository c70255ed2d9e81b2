//! The requests that split a range. The side with its lowest key stays, and the other side becomes a new range.

use keyspace::{Key, RANGE_SPANS_MAX, RangeId, ReplicaId, SPLIT_KEY_BYTES_MAX, SYSTEM_RANGE, Span, SpanSet};
use rpc::range::AdminReply;
use rpc::{KvError, KvResult};

use super::{Evaluation, run_intent, sequence};
use crate::format::command::Body;
use crate::input::Input;
use crate::replica::leadership::Ticket;

pub async fn split_at(
    request: &Evaluation<'_>,
    at: Key,
    right: RangeId,
    right_replicas: Vec<ReplicaId>,
) -> KvResult<AdminReply> {
    let ticket = admit(request).await?;
    if !request.replica.descriptor().spans.hull().contains(&at) {
        return Err(request.stale_epoch());
    }
    separate(request, &ticket, &Span::new(at, Key::MAX).into(), right, right_replicas).await
}

pub async fn split_off(
    request: &Evaluation<'_>,
    spans: &SpanSet,
    right: RangeId,
    right_replicas: Vec<ReplicaId>,
) -> KvResult<AdminReply> {
    let ticket = admit(request).await?;
    separate(request, &ticket, spans, right, right_replicas).await
}

/// Fails unless a split or a merge may leave a range with these spans.
pub fn check_spans(spans: &SpanSet) -> KvResult<()> {
    if spans.len() > RANGE_SPANS_MAX {
        return Err(KvError::Refused { why: format!("a range may have at most {RANGE_SPANS_MAX} spans") });
    }
    Ok(())
}

async fn admit(request: &Evaluation<'_>) -> KvResult<Ticket> {
    let ticket = request.admit().await?;
    if request.replica.range == SYSTEM_RANGE {
        return Err(KvError::NotSupported { what: "a split of the system range".to_owned() });
    }
    Ok(ticket)
}

async fn separate(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    spans: &SpanSet,
    right: RangeId,
    right_replicas: Vec<ReplicaId>,
) -> KvResult<AdminReply> {
    let descriptor = request.replica.descriptor();
    let (inside, outside) = (descriptor.spans.intersection(spans), descriptor.spans.difference(spans));
    if inside.is_empty() || outside.is_empty() {
        return Ok(AdminReply::Descriptors(vec![(*descriptor).clone()]));
    }
    let (kept, given) = if inside.start() < outside.start() { (inside, outside) } else { (outside, inside) };
    check_spans(&kept)?;
    check_spans(&given)?;
    let split_keys = split_keys(&kept, &given);
    if split_keys.iter().any(|key| key.len() > SPLIT_KEY_BYTES_MAX) {
        return Err(KvError::Refused { why: format!("a split key may have at most {SPLIT_KEY_BYTES_MAX} bytes") });
    }
    if right_replicas.len() != descriptor.replicas.len() {
        let why = "a split names one new replica for each of the range's".to_owned();
        return Err(KvError::Unavailable { range: descriptor.id, why });
    }
    sequence::write_back_all(request.shared, &request.replica).await;
    let held = run_intent::keep_clear(request, &split_keys).await?;
    let starts = [kept.start().clone(), given.start().clone()];
    // Every release can apply a split at a key, and that is the only kind between two ranges of one span.
    let spans = if kept.end() <= given.start() { Span::new(given.start().clone(), Key::MAX).into() } else { given };
    let encoded = Body::Split { spans, right, right_replicas }.encode(ticket.term, ticket.epoch);
    request.send_proposal(ticket, encoded, held, Input::ProposeSplit).await?;
    Ok(AdminReply::Descriptors(request.shared.descriptors_at(starts.iter(), starts.len())))
}

/// The keys at which a span of one side ends and a span of the other begins.
fn split_keys(kept: &SpanSet, given: &SpanSet) -> Vec<Key> {
    let starts = given.iter().map(|span| &span.start).filter(|start| kept.span_before(start).is_some());
    let ends = given.iter().map(|span| &span.end).filter(|end| kept.contains(end));
    starts.chain(ends).cloned().collect()
}
