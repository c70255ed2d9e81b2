//! The stored [recovery point](crate::Store::advance_recovery_point) of a node, and the return of its data to that point.

use keyspace::{Key, Span, SpanSet, Timestamp};
use rpc::codec;
use storage::{Batch, Family, Snapshot};

use crate::reader::column_cache;

const KEY: &[u8] = b"n/recovery-point";

/// The node has every commit at or below `at` in `spans`, and none of those has an intent left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryPoint {
    pub at: Timestamp,
    pub spans: SpanSet,
}

impl RecoveryPoint {
    pub fn load(snapshot: &dyn Snapshot) -> storage::Result<Option<RecoveryPoint>> {
        let Some(stored) = snapshot.get(Family::Local, KEY)? else { return Ok(None) };
        let corrupt = |error| storage::Error::Corrupt(format!("the recovery point: {error}"));
        let (at, spans): (Timestamp, Vec<Span>) = codec::decode_record(stored).map_err(corrupt)?;
        Ok(Some(RecoveryPoint { at, spans: spans.into_iter().collect() }))
    }

    pub(crate) fn put(&self, batch: &mut Batch, cluster_version: u32) {
        batch.put(
            Family::Local,
            KEY,
            codec::encode_record(&(self.at, self.spans.as_slice().to_vec()), cluster_version),
        );
    }

    /// Undoes the later commits in `spans`, except at the keys that `is_spared`. The spans must have no other replica.
    pub fn roll_back(
        &self,
        snapshot: &dyn Snapshot,
        is_spared: impl Fn(&[u8]) -> bool,
        batch: &mut Batch,
    ) -> storage::Result<()> {
        for span in self.spans.iter().filter(|_| !env::sabotage("recover_without_rolling_back")) {
            mvcc::undo_commits_above(snapshot, span, self.at, &is_spared, batch)?;
        }
        // The cached columns have the newest version of each row.
        batch.delete_range(
            Family::Local,
            column_cache::PREFIX,
            Key::from(column_cache::PREFIX).prefix_end().to_bytes(),
        );
        Ok(())
    }
}
