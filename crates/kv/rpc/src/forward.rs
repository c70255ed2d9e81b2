//! The messages of `proto/forward.proto`: a statement that another node runs for its gateway.

tonic::include_proto!("cairn.forward.v1");

impl ForwardRequest {
    pub fn is_query(&self) -> bool {
        self.txn == 0
    }

    /// The requests that the proxy is expected to make to its own ranges. A write locks its key and commits it.
    pub fn range_requests(&self) -> u64 {
        if self.is_query() { u64::from(self.reads) } else { 2 }
    }
}
