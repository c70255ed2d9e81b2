//! What a replica remembers of consistency checks: its last checksum, and at the leader the results.

use env::sync::Mutex;
use keyspace::ReplicaId;
use rpc::KvResult;

/// The metadata key that requests checksums. Its value is a [`ChecksumRequest`].
pub const COMPARED: &[u8] = b"compared";

/// What every replica is asked for in one consistency check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChecksumRequest {
    pub id: u64,
}

/// Follows the id, and says that the versions below the GC threshold count too, some of which branches read.
const ALL_VERSIONS: u8 = 1;

impl ChecksumRequest {
    pub fn encode(self) -> Vec<u8> {
        self.id.to_be_bytes().into_iter().chain([ALL_VERSIONS]).collect()
    }

    /// `None` for another kind of request, in which this replica takes no part.
    pub fn decode(value: &[u8]) -> Option<ChecksumRequest> {
        let (id, rest) = value.split_first_chunk()?;
        (rest == [ALL_VERSIONS]).then_some(ChecksumRequest { id: u64::from_be_bytes(*id) })
    }
}

/// The most results that are kept for callers to fetch.
const OUTCOMES_MAX: usize = 16;

/// The result of a consistency check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Replicas that agree with a majority of the voters.
    pub agree: Vec<ReplicaId>,
    /// Replicas that differ, and are quarantined.
    pub differ: Vec<ReplicaId>,
    /// Replicas that did not respond or have not applied the check yet.
    pub silent: Vec<ReplicaId>,
}

/// The requested consistency checks of a range.
#[derive(Debug, Default)]
pub struct Comparisons {
    /// By id. `None` while the check is running.
    asked_for: Mutex<Vec<(u64, Option<KvResult<Comparison>>)>>,
    /// Serializes the checks, because a replica keeps only one checksum.
    pub turn: tokio::sync::Mutex<()>,
}

impl Comparisons {
    /// The state of a check. `None` if it is new, in which case the caller must start it.
    pub fn look(&self, id: u64) -> Option<Option<KvResult<Comparison>>> {
        let mut asked_for = self.asked_for.lock();
        if let Some((_, outcome)) = asked_for.iter().find(|(known, _)| *known == id) {
            return Some(outcome.clone());
        }
        if asked_for.len() == OUTCOMES_MAX {
            asked_for.remove(0);
        }
        asked_for.push((id, None));
        None
    }

    pub fn end(&self, id: u64, outcome: KvResult<Comparison>) {
        let mut asked_for = self.asked_for.lock();
        if let Some((_, known)) = asked_for.iter_mut().find(|(known, _)| *known == id) {
            *known = Some(outcome);
        }
    }
}

/// A replica's last checksum, with the id of its check.
#[derive(Debug, Default)]
pub struct LastChecksum(Mutex<Option<(u64, Checksum)>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    Running,
    Is(u64),
}

impl LastChecksum {
    /// `None` if this replica has not applied that check.
    pub fn of(&self, comparison: u64) -> Option<Checksum> {
        self.0.lock().filter(|(id, _)| *id == comparison).map(|(_, checksum)| checksum)
    }

    pub fn set(&self, comparison: u64, checksum: Checksum) {
        *self.0.lock() = Some((comparison, checksum));
    }
}
