//! What a replica remembers of consistency checks: its last checksum, and at the leader the results.

use keyspace::ReplicaId;
use parking_lot::Mutex;
use rpc::KvResult;

/// The register that asks for checksums; its value is the number of the comparison.
pub const COMPARED: &[u8] = b"compared";

/// Comparisons whose outcome is kept for those who asked.
const OUTCOMES_MAX: usize = 16;

/// What a comparison found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Replicas that have what a majority of the voters has.
    pub agree: Vec<ReplicaId>,
    /// Those that have something else: out of use from now on.
    pub differ: Vec<ReplicaId>,
    /// They did not answer, or are not that far.
    pub silent: Vec<ReplicaId>,
}

/// The comparisons of a range that others asked for.
#[derive(Debug, Default)]
pub struct Comparisons {
    /// By number; `None`: it is under way.
    asked_for: Mutex<Vec<(u64, Option<KvResult<Comparison>>)>>,
    /// A replica keeps one checksum: one comparison after the other.
    pub turn: tokio::sync::Mutex<()>,
}

impl Comparisons {
    /// `None`: nobody asked for it before, and whoever asks now has to begin it.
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

/// The checksum that a replica took last, and for which comparison.
#[derive(Debug, Default)]
pub struct LastChecksum(Mutex<Option<(u64, Checksum)>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    UnderWay,
    Is(u64),
}

impl LastChecksum {
    /// `None`: this replica has not got so far, or was not there.
    pub fn of(&self, comparison: u64) -> Option<Checksum> {
        self.0.lock().filter(|(id, _)| *id == comparison).map(|(_, checksum)| checksum)
    }

    pub fn set(&self, comparison: u64, checksum: Checksum) {
        *self.0.lock() = Some((comparison, checksum));
    }
}
