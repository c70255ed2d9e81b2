//! Releasing a transaction's locks, and its reservations as a rejected writer.

use rpc::KvResult;
use rpc::range::{KeepLocksRequest, ReleaseLocksRequest};

use super::Evaluation;

/// Ignores the epoch. A lock that a split has moved is released when the router reaches the other range too.
pub async fn release(request: &Evaluation<'_>, release: ReleaseLocksRequest) -> KvResult<()> {
    request.admit().await?;
    match release.keys {
        Some(keys) => request.replica.locks.release(release.txn, &keys),
        None => {
            request.replica.locks.end(release.txn);
            request.replica.in_flight.withdraw_refused(release.txn, request.shared.env.now());
        }
    }
    request.replica.locks.weaken(release.txn, &release.weaken);
    Ok(())
}

pub async fn keep(request: &Evaluation<'_>, keep: KeepLocksRequest) -> KvResult<()> {
    request.admit().await?;
    request.replica.locks.keep_only(keep.txn, keep.round, &keep.within, &keep.locks);
    Ok(())
}
