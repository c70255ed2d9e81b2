//! The leader's half of follower reads: it closes a timestamp, at or below which nothing commits in the range any more
//! ([`closed`](crate::replica::closed)).

use env::Mono;
use keyspace::Timestamp;
use rpc::range::{CloseRequest, RangeReply};
use rpc::{KvError, KvResult};

use super::fence::{Covered, unless};
use super::lock::BRIEF_WAIT;
use super::{Evaluation, Obstacle, engine_error};
use crate::format::state;
use crate::input::{Input, RaftInput};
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
        let applied = state::applied(&*fenced.snapshot(), replica.range).map_err(engine_error)?;
        if request.confirm(&ticket).await {
            request.shared.send(Input::Raft(RaftInput::BroadcastCommit(replica.range)))?;
            return Ok(RangeReply::Closed { at: up_to, index: applied.index });
        }
    }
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
