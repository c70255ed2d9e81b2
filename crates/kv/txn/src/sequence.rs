//! Values of SQL sequences, which are allocated outside of transactions (protocol.md, rule 37).

use rpc::range::{Allocation, RangeBody, RangeReply, SequenceRequest};

use crate::error::unexpected;
use crate::{TxnClient, TxnResult};

impl TxnClient {
    /// [`TxnClient::allocate`], if this node leads the sequence's range and has reserved the values.
    pub fn allocate_now(&self, request: &SequenceRequest) -> Option<Allocation> {
        self.shared.router.local_leader(&request.key)?.allocate(request)
    }

    /// Asks the leader of the sequence's range.
    pub async fn allocate(&self, request: SequenceRequest) -> TxnResult<Allocation> {
        let key = request.key.clone();
        match self.ask(&key, RangeBody::Sequence(request)).await? {
            RangeReply::Allocated(allocation) => Ok(allocation),
            other => Err(unexpected(&other)),
        }
    }
}
