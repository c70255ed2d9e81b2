//! The leader's half of follower reads: it closes a timestamp, at or below which nothing commits in the range any more
//! ([`closed`](crate::replica::closed)). For a current read it does the same for one span.

use env::Mono;
use keyspace::{Span, Timestamp, TxnId};
use rpc::range::{CloseRequest, RangeReply};
use rpc::{KvError, KvResult};

use super::fence::{Covered, Fenced, unless};
use super::lock::BRIEF_WAIT;
use super::{Evaluation, Obstacle, engine_error};
use crate::format::state;
use crate::input::{Input, RaftInput};
use crate::replica::leadership::Ticket;
use crate::replica::timestamp_cache::Read;

/// It uses the handshake of a reader of the whole range (rule 12), without reading.
///
/// # Errors
/// `Unavailable` if a transaction at or below the timestamp is still undecided.
pub async fn close(request: &Evaluation<'_>, close: CloseRequest) -> KvResult<RangeReply> {
    let CloseRequest { at, further } = close;
    let (replica, env) = (&request.replica, &request.shared.env);
    let until = env.now() + BRIEF_WAIT;
    loop {
        let ticket = request.admit().await?;
        // A replica knows only the writers of its own keys.
        let span = replica.descriptor().spans.hull();
        let conflicting = |at: Timestamp| request.obstacle(&span, at, None);
        let up_to = if conflicting(further).is_none() { at.max(further) } else { at };
        let fenced = request.fence(Read { at: up_to, reader: None }, [Covered::Range], || unless(conflicting(up_to)));
        let fenced = match fenced {
            Ok((fenced, ())) => fenced,
            Err(obstacle) => {
                wait_out(request, *obstacle, until).await?;
                continue;
            }
        };
        if let Some(index) = confirmed_index(&fenced, &ticket).await? {
            return Ok(RangeReply::Closed { at: up_to, index });
        }
    }
}

/// Closes `at` without waking the range, so the caller must confirm the leadership. Returns the term and the applied index.
pub async fn close_unconfirmed(request: &Evaluation<'_>, at: Timestamp) -> Option<(u64, u64)> {
    let (replica, until) = (&request.replica, request.shared.env.now() + BRIEF_WAIT);
    loop {
        let ticket = replica.leadership.ticket().filter(|ticket| ticket.epoch == request.epoch)?;
        let span = replica.descriptor().spans.hull();
        let look = || unless(request.obstacle(&span, at, None));
        match request.fence(Read { at, reader: None }, [Covered::Range], look) {
            Ok((fenced, ())) => {
                let applied = state::applied(&*fenced.snapshot(), replica.range).ok()?;
                return (replica.leadership.ticket() == Some(ticket)).then_some((ticket.term, applied.index));
            }
            Err(obstacle) => wait_out(request, *obstacle, until).await.ok()?,
        }
    }
}

/// Takes the steps of a read of `span` except the reading, which any replica can do once it has applied the log index of the
/// reply (rule 67). That replica sees only versions, so the intents at or below `at` are resolved first.
pub async fn fence_span(
    request: &Evaluation<'_>,
    span: &Span,
    at: Timestamp,
    txn: Option<TxnId>,
) -> KvResult<RangeReply> {
    let replica = &request.replica;
    loop {
        let ticket = request.admit().await?;
        if !replica.descriptor().spans.contains_span(span) {
            return Err(request.stale_epoch());
        }
        if txn.is_some_and(|txn| !replica.intents.of_txn(span, txn, 1).is_empty()) {
            return Err(KvError::NotSupported { what: "a read of own intents at another replica".to_owned() });
        }
        let look = || unless(request.obstacle(span, at, txn));
        match request.fence(Read { at, reader: txn }, [Covered::Span(span)], look) {
            Err(obstacle) => request.wait_out(*obstacle, txn).await?,
            Ok((fenced, ())) => {
                if let Some(index) = confirmed_index(&fenced, &ticket).await? {
                    return Ok(RangeReply::Closed { at, index });
                }
            }
        }
    }
}

/// The applied index, which the followers are told to reach. `None` if the request must be evaluated again.
async fn confirmed_index(fenced: &Fenced<'_>, ticket: &Ticket) -> KvResult<Option<u64>> {
    let request = fenced.request();
    let applied = state::applied(&*fenced.snapshot(), request.replica.range).map_err(engine_error)?;
    if !request.confirm(ticket).await {
        return Ok(None);
    }
    request.shared.send(Input::Raft(RaftInput::BroadcastCommit(request.replica.range)))?;
    Ok(Some(applied.index))
}

/// Waits only briefly, because the follower can forward its read to the leader instead.
async fn wait_out(request: &Evaluation<'_>, obstacle: Obstacle, until: Mono) -> KvResult<()> {
    let env = &request.shared.env;
    let gone = env.timeout(until.since(env.now()), request.wait_out(obstacle, None)).await;
    gone.unwrap_or_else(|| Err(not_now(request)))
}

fn not_now(request: &Evaluation<'_>) -> KvError {
    let why = "a transaction is still committing at an old timestamp".to_owned();
    KvError::Unavailable { range: request.replica.range, why }
}
