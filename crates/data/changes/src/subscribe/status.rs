//! What a worker reports about itself. Its job stores it as the checkpoint, so that every node can show it.

use jobs::Job;
use prost::Message;

/// Times are in microseconds since 2000. Field numbers are the format.
#[derive(Clone, PartialEq, Message)]
pub struct Status {
    /// The worker's session, while it is connected to the publisher.
    #[prost(uint32, optional, tag = "1")]
    pub session: Option<u32>,
    /// The table that is being copied.
    #[prost(uint32, optional, tag = "2")]
    pub copying: Option<u32>,
    #[prost(uint64, optional, tag = "3")]
    pub received: Option<u64>,
    #[prost(int64, optional, tag = "4")]
    pub sent_at: Option<i64>,
    #[prost(int64, optional, tag = "5")]
    pub received_at: Option<i64>,
    /// The position that was last reported to the publisher.
    #[prost(uint64, optional, tag = "6")]
    pub reported: Option<u64>,
    #[prost(int64, optional, tag = "7")]
    pub reported_at: Option<i64>,
    #[prost(uint64, tag = "8")]
    pub apply_errors: u64,
    #[prost(uint64, tag = "9")]
    pub sync_errors: u64,
    /// The error that stopped the worker, until it makes progress again.
    #[prost(message, optional, tag = "10")]
    pub error: Option<jobs::JobError>,
}

impl Status {
    pub fn of(job: &Job) -> Status {
        Status::decode(job.checkpoint.clone()).unwrap_or_default()
    }

    /// Keeps only what outlasts a connection.
    pub fn disconnect(&mut self) {
        let (apply_errors, sync_errors, error) = (self.apply_errors, self.sync_errors, self.error.take());
        *self = Status { apply_errors, sync_errors, error, ..Status::default() };
    }
}
