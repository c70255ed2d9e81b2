//! The requests for the steps of a merge (`format/merging.rs`).

use std::time::Duration;

use bytes::Bytes;
use env::probe;
use keyspace::{Epoch, Key, RangeId, SYSTEM_RANGE, Timestamp};
use rpc::range::{AdminReply, MergeStep, RangeDescriptor};
use rpc::{KvError, KvResult};

use super::{Evaluation, engine_error, sequence, split};
use crate::format::command::{Body, MetadataChange};
use crate::format::merging::{KEPT_APART, Step, are_colocated};
use crate::format::state;
use crate::input::Input;
use crate::proposal::{Held, Proposal};
use crate::replica::leadership::Ticket;

pub async fn carry_out(request: &Evaluation<'_>, step: MergeStep) -> KvResult<AdminReply> {
    match step {
        MergeStep::Consider { quiet } => {
            request.admit().await?;
            must_be_quiet(request, quiet)?;
            let status = request.replica.status();
            Ok(AdminReply::Quiet { range: status.descriptor, bytes: status.size_bytes })
        }
        MergeStep::Begin { right, right_epoch, attempt } => begin(request, right, right_epoch, attempt).await,
        MergeStep::Freeze { left, left_start, epoch, quiet, attempt } => {
            freeze(request, left, left_start, attempt, epoch, quiet).await
        }
        MergeStep::Settle { epoch } => settle(request, epoch).await,
        MergeStep::Subsume { right, low_water, attempt } => subsume(request, right, low_water, attempt).await,
        MergeStep::Cancel { attempt } => cancel(request, attempt).await,
        MergeStep::Thaw { epoch, attempt } => thaw(request, epoch, attempt).await,
        MergeStep::Forget { attempt } => {
            let ticket = request.admit().await?;
            match propose(request, &ticket, Step::Forget { attempt }, Input::ProposeSplit).await {
                // The attempt has already been cleaned up.
                Err(KvError::Refused { .. }) | Ok(()) => Ok(AdminReply::Done),
                Err(error) => Err(error),
            }
        }
    }
}

/// Sets or clears the sticky bit of a manual split.
pub async fn keep_apart(request: &Evaluation<'_>, is_wanted: bool) -> KvResult<AdminReply> {
    let ticket = request.admit().await?;
    if is_kept_apart(request)? == is_wanted {
        return Ok(AdminReply::Done);
    }
    let (name, value) = (Bytes::from_static(KEPT_APART), Bytes::copy_from_slice(&[u8::from(is_wanted)]));
    let encoded = Body::Metadata { name, change: MetadataChange::Put(value) }.encode(ticket.term, ticket.epoch);
    request.send_proposal(&ticket, encoded, Held::default(), Input::propose).await?;
    Ok(AdminReply::Done)
}

async fn begin(request: &Evaluation<'_>, right: Key, right_epoch: Epoch, attempt: u64) -> KvResult<AdminReply> {
    if request.replica.range == SYSTEM_RANGE {
        return Err(KvError::NotSupported { what: "a merge of the system range".to_owned() });
    }
    let ticket = request.admit().await?;
    if !request.replica.merging().is_some_and(|merging| merging.is_open(attempt)) {
        propose(request, &ticket, Step::Begin { right, right_epoch, attempt }, Input::propose).await?;
    }
    Ok(AdminReply::Descriptors(vec![(*request.replica.descriptor()).clone()]))
}

fn is_kept_apart(request: &Evaluation<'_>) -> KvResult<bool> {
    let mark = state::metadata(&*request.shared.engine, request.replica.range, KEPT_APART).map_err(engine_error)?;
    Ok(mark.is_some_and(|mark| mark[..] == [1]))
}

fn must_be_quiet(request: &Evaluation<'_>, quiet: Duration) -> KvResult<()> {
    if is_kept_apart(request)? || request.replica.load.quiet_for(request.shared.env.now()) < quiet {
        return Err(refused("the right range is in use, or was cut off on purpose"));
    }
    Ok(())
}

async fn freeze(
    request: &Evaluation<'_>,
    left: RangeId,
    left_start: Key,
    attempt: u64,
    epoch: Epoch,
    quiet: Option<Duration>,
) -> KvResult<AdminReply> {
    let replica = &request.replica;
    let is_frozen = || replica.merging().is_some_and(|merging| merging.is_frozen_by(attempt));
    if !is_frozen() {
        let ticket = request.admit().await?;
        if ticket.epoch != epoch {
            return Err(refused("the right range has changed meanwhile"));
        }
        quiet.map_or(Ok(()), |quiet| must_be_quiet(request, quiet))?;
        sequence::write_back_all(request.shared, replica).await;
        let (step, locks_to) = (Step::Freeze { left, left_start, attempt }, quiet.is_none().then_some(left));
        propose(request, &ticket, step, move |proposal| Input::ProposeFreeze { proposal, locks_to }).await?;
    }
    Ok(AdminReply::Descriptors(vec![(*replica.descriptor()).clone()]))
}

/// Any replica can serve this.
async fn settle(request: &Evaluation<'_>, epoch: Epoch) -> KvResult<AdminReply> {
    let replica = &request.replica;
    let is_there = || {
        let status = replica.status();
        status.descriptor.epoch == epoch && status.applied > 0 && replica.defect().is_none()
    };
    if !is_there() {
        let why = format!("its replica on {} has not got so far", request.shared.node);
        return Err(KvError::Unavailable { range: replica.range, why });
    }
    let engine = request.shared.engine.clone();
    request.shared.env.blocking(move || engine.flush()).await.map_err(engine_error)?;
    Ok(AdminReply::Done)
}

async fn subsume(
    request: &Evaluation<'_>,
    right: RangeDescriptor,
    low_water: Timestamp,
    attempt: u64,
) -> KvResult<AdminReply> {
    let ticket = request.admit().await?;
    let before = request.replica.descriptor();
    let is_done = |now: &RangeDescriptor| now.spans.contains(right.spans.start());
    if !is_done(&before) {
        if !are_colocated(&before, &right) {
            return Err(refused("the replicas of the two ranges are not on the same nodes"));
        }
        split::check_spans(&before.spans.union(&right.spans))?;
        let step = Step::Subsume { right: right.clone(), low_water, attempt };
        propose(request, &ticket, step, Input::ProposeSplit).await?;
    }
    let now = request.replica.descriptor();
    if !is_done(&now) {
        return Err(refused("the merge has ended"));
    }
    Ok(AdminReply::Descriptors(vec![(*now).clone()]))
}

async fn cancel(request: &Evaluation<'_>, attempt: u64) -> KvResult<AdminReply> {
    loop {
        let ticket = request.admit().await?;
        match request.replica.merging() {
            Some(merging) if merging.is_canceled(attempt) => {
                return Ok(AdminReply::Canceled { was_open: true });
            }
            Some(merging) if merging.is_open(attempt) => {
                match propose(request, &ticket, Step::Cancel { attempt }, Input::propose).await {
                    // The merge has just succeeded, or another node has ended it.
                    Err(KvError::Refused { .. }) => {}
                    Ok(()) => probe!("merge_canceled"),
                    Err(error) => return Err(error),
                }
            }
            _ if request.confirm(&ticket).await => return Ok(AdminReply::Canceled { was_open: false }),
            _ => {}
        }
    }
}

/// Unfreezes the range. It bypasses admission, because a frozen range issues no tickets.
async fn thaw(request: &Evaluation<'_>, epoch: Epoch, attempt: u64) -> KvResult<AdminReply> {
    let replica = &request.replica;
    loop {
        let term = replica.leadership.view().leading_term().ok_or_else(|| replica.not_leader())?;
        let (descriptor, merging) = (replica.descriptor(), replica.merging());
        // A stale descriptor may lead to the range from which the frozen one was split. The sender must not take that for a thaw.
        if descriptor.epoch != request.epoch {
            return Err(request.stale_epoch());
        }
        // The range is not frozen yet under this epoch, but a freeze may still be in flight.
        let is_due = match &merging {
            Some(merging) if merging.is_frozen() => merging.is_frozen_by(attempt),
            _ => descriptor.epoch == epoch,
        };
        if !is_due {
            return if request.ask_quorum(term).await { Ok(AdminReply::Done) } else { Err(replica.not_leader()) };
        }
        let encoded = Body::Merge(Step::Thaw { attempt }).encode(term, descriptor.epoch);
        let under = (term, descriptor.epoch);
        match request.send_evaluated(under, encoded, Held::default(), Input::ProposeSplit).await {
            Err(KvError::StaleEpoch { .. } | KvError::Refused { .. }) => {}
            outcome => return outcome.map(|()| AdminReply::Done),
        }
    }
}

async fn propose(
    request: &Evaluation<'_>,
    ticket: &Ticket,
    step: Step,
    input: impl FnOnce(Proposal) -> Input,
) -> KvResult<()> {
    let encoded = Body::Merge(step).encode(ticket.term, ticket.epoch);
    request.send_proposal(ticket, encoded, Held::default(), input).await
}

fn refused(why: &str) -> KvError {
    KvError::Refused { why: why.to_owned() }
}
