//! What garbage collection must keep for branches, however old it is: single snapshots, and deletions that hide inherited rows.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::encoding::take_uint;
use keyspace::{Key, Span, TableId, Timestamp, table_span};

/// The pins of each storage, by its key prefix.
#[derive(Debug, Default)]
pub struct Pins(BTreeMap<Key, Pin>);

#[derive(Debug, Default)]
pub(crate) struct Pin {
    snapshots: BTreeSet<Timestamp>,
    pub keeps_deletions: bool,
}

impl Pins {
    pub fn keep_snapshot(&mut self, storage: TableId, at: Timestamp) {
        self.0.entry(table_span(storage).start).or_default().snapshots.insert(at);
    }

    pub fn keep_deletions(&mut self, storage: TableId) {
        self.0.entry(table_span(storage).start).or_default().keeps_deletions = true;
    }

    /// A hash of the pins that apply to keys of `span`, which is not empty. It is 0 if there are none.
    pub fn fingerprint(&self, span: &Span) -> u64 {
        let first = Key::from(storage_prefix(&span.start).unwrap_or(&span.start));
        let mut hash = 0_u64;
        for (prefix, pin) in self.0.range(first..span.end.clone()) {
            let words = prefix.iter().map(|byte| u64::from(*byte)).chain(pin.snapshots.iter().map(|at| at.0));
            for word in words.chain([u64::from(pin.keeps_deletions)]) {
                hash = (hash.rotate_left(5) ^ word).wrapping_mul(0x0100_0000_01b3);
            }
        }
        hash
    }

    pub(crate) fn of(&self, key: &[u8]) -> Option<&Pin> {
        self.0.get(storage_prefix(key)?)
    }
}

impl Pin {
    /// True if a pinned snapshot sees the version that was written at `at` and replaced at `replaced_at`.
    pub fn sees(&self, at: Timestamp, replaced_at: Timestamp) -> bool {
        self.snapshots.range(at..).next().is_some_and(|snapshot| *snapshot < replaced_at)
    }
}

fn storage_prefix(key: &[u8]) -> Option<&[u8]> {
    let mut rest = key;
    take_uint(&mut rest)?;
    Some(&key[..key.len() - rest.len()])
}
