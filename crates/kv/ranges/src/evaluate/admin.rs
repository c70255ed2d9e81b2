//! Administrative requests: membership changes, leader transfers, checksums and clearing spans.

use keyspace::ReplicaId;
use rpc::range::{AdminReply, AdminRequest, RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{KvError, KvResult};

use super::{Evaluation, clear, consistency, engine_error, merge, sequence, size, split};
use crate::consensus::MemberStep;
use crate::format::command::Body;
use crate::format::state;
use crate::input::Input;
use crate::proposal::Held;
use crate::replica::checksums::Checksum;

pub async fn admin(request: &Evaluation<'_>, admin: AdminRequest) -> KvResult<AdminReply> {
    match admin {
        AdminRequest::Describe => describe(request).await,
        AdminRequest::Split { at, right, right_replicas } => split::split_at(request, at, right, right_replicas).await,
        AdminRequest::SplitOff { spans, right, right_replicas } => {
            split::split_off(request, &spans, right, right_replicas).await
        }
        AdminRequest::ChangeReplicas { add, remove } => change_replicas(request, add, remove).await,
        AdminRequest::TransferLeader { to } => {
            request.admit().await?;
            let descriptor = request.replica.descriptor();
            // A slow leader may not have applied the target's promotion.
            let is_slow = request.shared.disk_speed.is_slow(request.shared.node);
            let voter =
                descriptor.replicas.iter().find(|it| it.node == to && (it.role == ReplicaRole::Voter || is_slow));
            let Some(voter) = voter else { return Err(refused(request, "no voter of it is on that node")) };
            sequence::write_back_all(request.shared, &request.replica).await;
            request.shared.send(Input::Transfer { range: request.replica.range, to: voter.replica })?;
            Ok(AdminReply::Done)
        }
        AdminRequest::Measure => {
            let measured = size::measure(request, env::Priority::Normal).await?;
            Ok(AdminReply::Measured { bytes: measured.bytes, versions: measured.versions, middle: measured.middle() })
        }
        AdminRequest::Estimate { spans } => {
            size::estimate(request, spans).await.map(|bytes| AdminReply::Estimated { bytes })
        }
        AdminRequest::Checksum => checksum(request),
        AdminRequest::Clear { span, threshold } => clear::clear(request, &span, threshold).await,
        AdminRequest::RaiseGcThreshold { within, threshold } => {
            super::garbage::raise_within(request, &within, threshold).await.map(|()| AdminReply::Done)
        }
        AdminRequest::Comparison { id } => match request.replica.checksum.of(id) {
            Some(Checksum::Is(hash)) => Ok(AdminReply::Comparison { hash: Some(hash) }),
            Some(Checksum::Running) if request.replica.defect().is_none() => Ok(AdminReply::Comparison { hash: None }),
            _ => Err(refused(request, "it takes no part in the comparison")),
        },
        AdminRequest::MarkDamaged { replica, why } => {
            request.shared.mark_damaged(request.replica.range, replica, why);
            Ok(AdminReply::Done)
        }
        AdminRequest::Compare { id } => consistency::compare(request, id).await,
        AdminRequest::Merge(step) => merge::carry_out(request, step).await,
        AdminRequest::KeepApart => merge::keep_apart(request, true).await,
        AdminRequest::LetMerge => merge::keep_apart(request, false).await,
    }
}

/// Returns the descriptor, whatever the request's epoch. It lists every replica that still receives the log (rule 76).
async fn describe(request: &Evaluation<'_>) -> KvResult<AdminReply> {
    loop {
        let ticket = match request.admit().await {
            Err(KvError::StaleEpoch { .. }) => match request.replica.leadership.ticket() {
                Some(ticket) => ticket,
                None => continue,
            },
            admitted => admitted?,
        };
        let descriptor = (*request.replica.descriptor()).clone();
        // A removed voter has left the descriptor, but takes part until the joint configuration ends.
        let identity = state::identity(&*request.shared.engine.snapshot(), descriptor.id).map_err(engine_error)?;
        if identity.is_some_and(|identity| !identity.members.outgoing.is_empty()) {
            request.shared.env.sleep(env::POLL_INTERVAL).await;
        } else if request.confirm(&ticket).await {
            return Ok(AdminReply::Descriptors(vec![descriptor]));
        }
    }
}

/// One step of a membership change. A replica is added as a learner, and promoted once it has caught up. It is
/// idempotent.
async fn change_replicas(
    request: &Evaluation<'_>,
    add: Vec<ReplicaDescriptor>,
    remove: Vec<ReplicaId>,
) -> KvResult<AdminReply> {
    let ticket = request.admit().await?;
    let descriptor = request.replica.descriptor();
    let mut steps = Vec::new();
    let mut next = (*descriptor).clone();
    for replica in add {
        if let Some(step) = addition(request, &mut next, replica)? {
            steps.push(step);
        }
    }
    for replica in remove {
        if replica == request.replica.id {
            return Err(refused(request, "a leader does not remove itself: move the leader first"));
        }
        if next.replicas.iter().any(|known| known.replica == replica) {
            next.replicas.retain(|known| known.replica != replica);
            steps.push(MemberStep::Remove(replica));
        }
    }
    if steps.is_empty() {
        return Ok(AdminReply::Done);
    }
    if !next.replicas.iter().any(|replica| replica.role == ReplicaRole::Voter) {
        return Err(refused(request, "a range keeps at least one voter"));
    }
    next.epoch.config += 1;
    let encoded = Body::Members { descriptor: next }.encode(ticket.term, ticket.epoch);
    let propose = move |proposal| Input::ProposeMembers { proposal, steps };
    request.send_proposal(&ticket, encoded, Held::default(), propose).await?;
    Ok(AdminReply::Done)
}

fn addition(
    request: &Evaluation<'_>,
    next: &mut RangeDescriptor,
    replica: ReplicaDescriptor,
) -> KvResult<Option<MemberStep>> {
    let known = next.replicas.iter().position(|known| known.replica == replica.replica);
    if let Some(place) = known {
        let known = &mut next.replicas[place];
        if known.node != replica.node {
            return Err(refused(request, "that replica is on another node"));
        }
        if known.role == replica.role {
            return Ok(None);
        }
        if replica.replica == request.replica.id {
            return Err(refused(request, "a leader does not demote itself: move the leader first"));
        }
        known.role = replica.role;
    } else {
        if next.replicas.iter().any(|known| known.node == replica.node) {
            return Err(refused(request, "that node has a replica of it already"));
        }
        next.replicas.push(replica);
    }
    match replica.role {
        ReplicaRole::Learner => Ok(Some(MemberStep::AddLearner(replica.replica))),
        ReplicaRole::Voter if request.replica.status().caught_up.contains(&replica.replica) => {
            Ok(Some(MemberStep::AddVoter(replica.replica)))
        }
        ReplicaRole::Voter => Err(refused(request, "only a learner that has caught up becomes a voter")),
    }
}

/// Any replica can serve this. The snapshot contains its own applied index.
fn checksum(request: &Evaluation<'_>) -> KvResult<AdminReply> {
    let snapshot = request.shared.engine.snapshot();
    let applied = state::applied(&*snapshot, request.replica.range).map_err(engine_error)?;
    let spans = request.replica.descriptor().spans.clone();
    let threshold = request.replica.gc_threshold();
    let hash = mvcc::checksum(&*snapshot, &spans, threshold).map_err(engine_error)?;
    Ok(AdminReply::Checksum { applied: applied.index, hash })
}

fn refused(request: &Evaluation<'_>, why: &str) -> KvError {
    KvError::Unavailable { range: request.replica.range, why: why.to_owned() }
}
