//! Proposing the entries that finish a transaction, which may be [deferred](crate::deferred).

use std::time::Duration;

use env::{buggify, hesitate};
use keyspace::{Key, TxnId};
use rpc::KvResult;
use storage::Batch;

use super::Evaluation;
use crate::proposal::Held;
use crate::replica::leadership::Ticket;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    Now,
    /// With the range's next entry, unless a request waits for the transaction.
    Later,
}

impl Evaluation<'_> {
    /// Like [`Evaluation::propose`], for a command that changes the record of `txn` or resolves its intents at `keys`.
    pub async fn propose_finish(
        &self,
        ticket: &Ticket,
        (txn, keys): (TxnId, &[Key]),
        writes: Batch,
        mut held: Held,
        urgency: Urgency,
    ) -> KvResult<()> {
        if urgency == Urgency::Now {
            return self.propose(ticket, writes, held).await;
        }
        if env::sabotage("defer_without_registration") {
            drop((held.in_flight_write.take(), held.latch.take()));
        }
        hesitate!(&self.shared.env, "hesitated_before_deferring", 0.01);
        if buggify!(&self.shared.env, "deferred_command_lingers", 0.05) {
            Box::pin(self.linger(txn, keys)).await;
        }
        let (Evaluation { shared, replica, .. }, encoded) = (self, self.encode_writes(ticket, writes, &mut held)?);
        self.submit((ticket.term, ticket.epoch), encoded, held, |proposal| {
            shared.deferred.add(&shared.env, proposal);
            // A waiter registers and then hurries the range, so one side sees the other.
            if replica.records.is_watched(txn) || replica.locks.are_awaited(keys) {
                shared.deferred.hurry(replica.range);
            }
            Ok(())
        })
        .await
    }

    /// In a simulation: pauses, but only until another transaction has an intent at one of the keys, which rule 61 prevents.
    async fn linger(&self, txn: TxnId, keys: &[Key]) {
        let is_taken = |key: &Key| self.replica.intents.get(key).is_some_and(|intent| intent.txn != txn);
        let env = &self.shared.env;
        let until = env.now() + Duration::from_millis(200);
        while env.now() < until && !keys.iter().any(is_taken) {
            env.sleep(Duration::from_millis(2)).await;
        }
    }
}
