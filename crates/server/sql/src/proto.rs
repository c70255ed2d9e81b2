//! The messages generated from `proto/rewrite.proto`.

use bytes::Bytes;
use prost::Message;
use sqlstate::{SqlError, SqlResult};

include!(concat!(env!("OUT_DIR"), "/cairn.rewrite.v1.rs"));

impl RewriteDetails {
    /// Decodes the details of a job.
    pub fn from_stored(details: Bytes) -> SqlResult<RewriteDetails> {
        RewriteDetails::decode(details)
            .map_err(|_| SqlError::new(sqlstate::DATA_CORRUPTED, "the arguments of a rewrite cannot be decoded"))
    }
}
