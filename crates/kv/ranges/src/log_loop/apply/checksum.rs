//! Computing a replica's checksum for a consistency check.

use std::sync::Arc;

use keyspace::Timestamp;

use crate::format::state::Identity;
use crate::replica::Replica;
use crate::replica::checksums::{Checksum, ChecksumRequest};
use crate::shared::Shared;

/// Takes a snapshot of the engine now, and computes the replica's checksum in the background.
pub fn take_checksum(shared: &Arc<Shared>, replica: &Arc<Replica>, identity: &Identity, request: ChecksumRequest) {
    let snapshot = shared.engine.snapshot();
    let (spans, comparison) = (identity.descriptor.spans.clone(), request.id);
    // Garbage is removed through the log, so the replicas have the same at this entry.
    let (shared, replica) = (shared.clone(), replica.clone());
    replica.checksum.set(comparison, Checksum::Running);
    shared.env.clone().spawn("checksum", async move {
        let hash = shared.env.blocking(move || mvcc::checksum(&*snapshot, &spans, Timestamp::ZERO)).await;
        match hash {
            Ok(hash) => replica.checksum.set(comparison, Checksum::Is(hash)),
            // A random checksum makes this replica differ from the others.
            Err(storage::Error::Corrupt(what)) => {
                tracing::error!(range = %replica.range, what, "a checksum failed on unreadable data");
                replica.checksum.set(comparison, Checksum::Is(shared.env.random_u64()));
            }
            Err(error) => tracing::debug!(range = %replica.range, %error, "no checksum"),
        }
    });
}
