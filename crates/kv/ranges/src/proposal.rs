//! An evaluated command on its way through the log, with the resources that its writer holds until the outcome is
//! known.
//!
//! The log loop owns it once it is proposed. So the write stays registered as in flight even if the writer's task is
//! dropped, for example by a cancellation.

use std::sync::Arc;

use keyspace::{Epoch, RangeId, TxnId};
use rpc::{KvError, KvResult};
use storage::{Batch, SortedBatch};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::format::command::Run;
use crate::replica::Replica;
use crate::replica::empty_spans::PendingWrite;
use crate::replica::in_flight::InFlightWrite;
use crate::replica::records::Latch;

#[derive(Debug)]
pub struct Proposal {
    pub range: RangeId,
    /// The term in which the command was evaluated.
    pub term: u64,
    pub epoch: Epoch,
    /// The encoded command, without its sequence number.
    pub encoded: Vec<u8>,
    pub completion: Completion,
}

/// The resources to release and the caller to notify when an entry's outcome is known.
#[derive(Debug)]
pub struct Completion {
    pub held: Held,
    pub reply: oneshot::Sender<KvResult<()>>,
}

/// Released in this order: the in-flight write, the record's latch, the locks.
#[derive(Debug, Default)]
pub struct Held {
    pub in_flight_write: Option<InFlightWrite>,
    pub latch: Option<Latch>,
    /// The transaction whose locks are released when the entry is applied.
    pub ends: Option<(Arc<Replica>, TxnId)>,
    /// Keeps scans from remembering the written keys as empty.
    pub pending: Option<PendingWrite>,
    /// The writes that the command encodes, so that the leader need not decode them.
    pub writes: Option<Batch>,
    pub prepared: Option<Box<PreparedRun>>,
}

/// What the proposer of a run has computed, so that the log loop need not do it when it applies the entry.
#[derive(Debug)]
pub struct PreparedRun {
    pub run: Run,
    pub versions: SortedBatch,
    pub _permit: OwnedSemaphorePermit,
}

impl Completion {
    /// The entry is applied.
    pub fn applied(self) {
        let Held { in_flight_write, latch, ends, pending, writes: _, prepared: _ } = self.held;
        drop(pending);
        drop(in_flight_write);
        drop(latch);
        if let Some((replica, txn)) = ends {
            replica.locks.end(txn);
        }
        let _nobody_waits = self.reply.send(Ok(()));
    }

    /// The entry was not applied, or its outcome is unknown.
    pub fn failed(self, error: KvError) {
        let Completion { held, reply } = self;
        drop(held);
        let _nobody_waits = reply.send(Err(error));
    }
}
